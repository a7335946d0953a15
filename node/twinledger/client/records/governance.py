"""Reading what the members agreed on and what they vote on.

The records are the ledger's own values, and the plan of a change is made from them here, by the
function that judges it in execution: what is shown before a vote is what would happen.
"""

from dataclasses import dataclass, field
from typing import Final

from twinledger.client import wire
from twinledger.client.connection.nodes import Node
from twinledger.client.records.consortium import ask_consortium
from twinledger.consortium.changes import Change
from twinledger.consortium.members import Consortium
from twinledger.consortium.plan import Plan, plan
from twinledger.consortium.proposals import Proposal
from twinledger.consortium.protocol import GENESIS_PROTOCOL, Protocol
from twinledger.ledger import names
from twinledger.v1 import consortium_service_pb2

PROPOSALS_MAX: Final = 1_000


@dataclass(frozen=True, slots=True)
class Governed:
    """What the members agreed on, at a height.

    Attributes:
        consortium: Members, admins, nodes, limits and rules.
        protocol: The protocol's version.
        height: The height it was read at.
        nodes: The nodes whose word it is, as long as it is not certified; none when it is.
    """

    consortium: Consortium
    protocol: Protocol
    height: int = field(compare=False)
    nodes: tuple[str, ...] = field(default=(), compare=False)

    @property
    def basis(self) -> str:
        """What it rests on, for people."""
        if not self.nodes:
            return f"certified at height {self.height}"
        return (
            f"not certified: height {self.height} as {self.nodes[0]} says; {len(self.nodes)} of "
            f"{len(self.consortium.members)} members' nodes say the same"
        )

    def plan(self, change: Change) -> Plan:
        """Plans a change, as if the next block decided it.

        Raises:
            LedgerError: the code that proposing it would earn.
        """
        return plan(self.consortium, self.protocol, change, self.height + 1)


async def read_governed(node: Node, seconds: float) -> Governed:
    """Asks one node for what the members agreed on."""
    response = await ask_consortium(node, seconds)
    protocol = Protocol.decode(response.protocol) if response.protocol else GENESIS_PROTOCOL
    consortium = Consortium.decode(response.record)
    # Names go into what people read and into commands that they copy.
    for member, each in consortium.peers:
        names.member(member)
        names.member(each.node_id)
    said_by = (node.endpoint.node_id or node.address,)
    return Governed(consortium, protocol, response.height, said_by)


async def read_proposals(node: Node, seconds: float) -> tuple[int, list[Proposal]]:
    """Asks one node for its height and the newest proposals, at most a thousand, newest first."""
    request = wire.request(consortium_service_pb2.ListProposalsRequest, page_size=PROPOSALS_MAX)
    response = await node.consortium.ListProposals(request, timeout=seconds)
    found = [Proposal.decode(each.number, each.record) for each in response.proposals]
    for each in found:
        # A vote signs the change, but not whose it is: that must not hide the change from people.
        names.identity(each.proposer)
    return response.height, found
