"""The consortium with its identities and models, as reads return them."""

from collections.abc import Sequence
from dataclasses import field, replace
from typing import TYPE_CHECKING

from twinledger.client.records.twins import origin_from_message
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.changes import Change, ChangeProtocol
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.proposals import Proposal, Status
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL, Protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.models import ModelRecord, read_model
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.credentials.profile import TrustedNode
from twinledger.v1 import consortium_service_pb2

if TYPE_CHECKING:
    from twinledger.core.consortium.governance import plan as plan_module
else:
    plan_module = deferred("twinledger.core.consortium.governance.plan")


@checked_methods
@frozen
class ConsortiumState:
    """The consortium's record and the protocol version at one height.

    Attributes:
        consortium: Members, admins, nodes, limits and rules.
        protocol: The protocol's version. None if the nodes would not prove it, which can happen
            to operators and devices until it first changes.
        height: The height at which they were read.
        reported_by: The nodes that reported this state without a proof; empty if it is certified.
    """

    consortium: Consortium
    protocol: Protocol | None
    height: int = field(compare=False)
    reported_by: tuple[str, ...] = field(default=(), compare=False)

    @classmethod
    def from_message(
        cls, message: consortium_service_pb2.GetConsortiumResponse, node: str
    ) -> "ConsortiumState":
        """Converts the unproven answer of `node`."""
        protocol = Protocol.decode(message.protocol) if message.protocol else GENESIS_PROTOCOL
        consortium = Consortium.decode(message.record)
        # The names are validated because they appear in output and in commands that people copy.
        for member, peer in consortium.peers:
            names.member(member)
            names.member(peer.node_id)
        return cls(consortium, protocol, message.height, (node,))

    @property
    def protocol_in_force(self) -> int:
        """The protocol version of the next block."""
        return (self.protocol or GENESIS_PROTOCOL).at(self.height + 1)

    @property
    def basis(self) -> str:
        """A phrase for people that says whether this state is certified, or who reported it."""
        if not self.reported_by:
            return f"certified at height {self.height}"
        return (
            f"not certified: height {self.height} as {self.reported_by[0]} says; "
            f"{len(self.reported_by)} of {len(self.consortium.members)} members' nodes say the same"
        )

    @property
    def trusted_nodes(self) -> tuple[TrustedNode, ...]:
        """The members' nodes in the form that a profile stores."""
        return tuple(TrustedNode.of(node) for _, node in self.consortium.nodes)

    def plan(self, change: Change) -> "plan_module.Plan":
        """Plans a change as if the next block decided it.

        Execution uses the same function, so the plan displayed before a vote is what would happen.

        Raises:
            LedgerError: the error that proposing the change would cause; ACCESS_DENIED if the
                protocol is not known.
        """
        if self.protocol is None:
            raise LedgerError(Code.ACCESS_DENIED, "planning is for admins and auditors")
        if allowances.settings_in(change):
            self.protocol.require(Feature.ALLOWANCES.since, self.height + 1)
        return plan_module.plan(self.consortium, self.protocol, change, self.height + 1)

    def plan_of(self, proposal: Proposal) -> "plan_module.Plan":
        """Plans an open proposal as `plan` does; the plan's hash is the one that a vote names."""
        return replace(self.plan(proposal.change), ground=proposal.ground)

    def status_of(self, proposal: Proposal, now_us: int) -> str:
        """Returns a proposal's status, or why it cannot pass although it is open.

        That is "expired", "ground moved" or "height passed". `now_us` is `Ledger.now_us`.
        """
        return proposal.status_in(self.consortium, self.protocol, self.height, now_us)

    def voided_by(
        self, planned: "plan_module.Plan", proposals: Sequence[Proposal], now_us: int
    ) -> list[Proposal]:
        """Returns those of the proposals that can pass now, but not after a planned change."""
        protocol = self.protocol or GENESIS_PROTOCOL
        if isinstance(planned.change, ChangeProtocol):
            protocol = protocol.changed(planned.change, self.height + 1)
        return [
            proposal
            for proposal in proposals
            if self.status_of(proposal, now_us) == Status.OPEN
            and not proposal.stands_on(planned.after, protocol)
        ]


def identity_from_message(message: consortium_service_pb2.IdentityRecord) -> IdentityRecord:
    """Converts an identity's protobuf message."""
    return IdentityRecord(
        names.IdentityName(message.identity),
        message.public_key,
        Role(message.role),
        revoked=message.revoked,
        valid_from_us=message.valid_from_us,
        valid_until_us=message.valid_until_us,
    )


def model_from_message(message: consortium_service_pb2.ModelRecord) -> ModelRecord:
    """Converts an unproven model. It is validated, because its names appear in output."""
    read_model(message.model)
    return ModelRecord(message.model, origin_from_message(message.origin))
