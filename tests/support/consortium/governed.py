"""A consortium in memory whose members propose and vote. A failed operation changes nothing."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any, Self

from tests.support.execution.chain import START_US, member, node, signer
from twinledger.consensus import Configuration
from twinledger.core.consortium.configuration import CONFIGURATION_KEY, agreed_nodes, with_votes
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.files.join_file import LOG_LINE, WITNESS_LINE, JoinFile, build_join
from twinledger.core.consortium.governance.changes import AdmitMember, Change, RemoveMember
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import Proposal, find_proposal
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import endorse_admin, find_identity
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, Member, load_consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.governance import Propose, Vote
from twinledger.core.consortium.operations.identities import AdmitIdentity, RotateKey
from twinledger.core.consortium.operations.nodes import (
    BringNode,
    ReplaceNode,
    UpdateNode,
    endorse_witness,
)
from twinledger.core.consortium.rules import DEFAULT_RULES, Rules
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.receipt import Event
from twinledger.core.ledger.state import Record
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.rules.deciding import transaction_budget

DAY_US = 86_400_000_000


@cache
def join_of(name: str, port: int, node_id: str = "") -> bytes:
    """The join file of a member with keys that follow from its names."""
    joining = member(name, port)
    if node_id:
        joining = replace(joining, nodes=(node(node_id, port),))
    return join_with(joining)


def join_with(joining: Member) -> bytes:
    """The join file of a member, signed by the keys that follow from its names."""
    (of_node,) = joining.nodes
    signers = {
        **{
            f"{joining.name}/{a.name}": signer(f"{joining.name}/{a.name}").key
            for a in joining.admins
        },
        LOG_LINE: signer(f"{of_node.node_id} log").key,
        WITNESS_LINE: signer(f"{of_node.node_id} witness").key,
    }
    return build_join(joining, signers)


@dataclass
class World:
    """The state, a clock and a height."""

    leaves: dict[bytes, bytes] = field(default_factory=dict)
    chain_id: bytes = bytes(32)
    time_us: int = START_US
    height: int = 0

    @classmethod
    def of(cls, count: int, rules: Rules = DEFAULT_RULES) -> Self:
        """So many members: a, b, c, ..."""
        members = [member(name, 1000 + 10 * i) for i, name in enumerate("abcdefghij"[:count])]
        genesis = Genesis.parse(build("world", START_US, members, rules=rules))
        return cls(dict(genesis.writes()), genesis.chain_id)

    def get(self, key: bytes) -> bytes | None:
        return self.leaves.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        return iter(sorted(item for item in self.leaves.items() if item[0].startswith(prefix)))

    def put(self, key: bytes, value: bytes | Record) -> None:
        assert isinstance(value, bytes)
        self.leaves[key] = value

    def delete(self, key: bytes) -> None:
        self.leaves.pop(key, None)

    def tally(self, key: bytes) -> int:
        raise NotImplementedError  # only twins are counted

    def count(self, key: bytes, by: int) -> int:
        raise NotImplementedError

    @property
    def consortium(self) -> Consortium:
        return load_consortium(self)

    @property
    def names(self) -> list[str]:
        return [each.name for each in self.consortium.members]

    @property
    def ground(self) -> bytes:
        return agreed_terms_hash(self.consortium, load_protocol(self))

    def proposal(self, number: int) -> Proposal:
        proposal = find_proposal(self, number)
        assert proposal is not None
        return proposal

    def act(self, identity: str, operation: Any) -> Event:
        """The operation in a block of its own, by an identity: member/admin unless told whole.

        A witness's or an admin's key is endorsed by whoever acts, if nobody did.
        """
        name = IdentityName(identity if "/" in identity else f"{identity}/admin")
        author = find_identity(self, name)
        assert author is not None, name
        self.height += 1
        endorsable = UpdateNode | ReplaceNode | RotateKey | AdmitIdentity
        if isinstance(operation, endorsable) and operation.endorsement is None:
            operation = replace(operation, endorsement=self.endorsement(name, operation))
        before = dict(self.leaves)
        agreed, unused = load_consortium(self), TransactionId(bytes(32))
        position = (self.chain_id, agreed, self.height, self.time_us)
        budget = transaction_budget(agreed.limits)
        context = Context(*position, unused, bytes(16), (author,), 0, 0, budget)
        kind_name = "ReplaceNode" if isinstance(operation, BringNode) else type(operation).__name__
        (kind,) = [kind for kind in KINDS.values() if kind.message.__name__ == kind_name]
        try:
            return kind.apply(self, operation, context)
        except LedgerError:
            self.leaves = before  # execution drops the draft of what failed
            raise

    def endorsement(
        self, admin: IdentityName, operation: UpdateNode | ReplaceNode | RotateKey | AdmitIdentity
    ) -> KeyEndorsement | None:
        """What an admin signs of an operation that changes the keys of its member, or None."""
        if isinstance(operation, RotateKey | AdmitIdentity):
            key, consortium = operation.public_key, self.consortium
            return endorse_admin(consortium, self.chain_id, signer(admin), operation.identity, key)
        if all(node.node_id != operation.node_id for _, node in self.consortium.nodes):
            return None
        by, node_id = signer(admin), operation.node_id
        if isinstance(operation, ReplaceNode):
            try:
                (new,) = JoinFile.parse(operation.join_file).member.nodes
            except LedgerError:
                return None  # there is no key to endorse
            key, successor_id = new.witness_key, new.node_id
        elif operation.witness_key is None:
            return None
        else:
            key, successor_id = operation.witness_key, node_id
        return endorse_witness(self.consortium, self.chain_id, by, node_id, key, successor_id)

    def everybody_votes(self) -> None:
        """The configuration that records every node's vote, as the reconfigurer brings it about."""
        self.order(Configuration(tuple(sorted(agreed_nodes(self.consortium)))))

    def order(self, configuration: Configuration) -> None:
        """The block that records who orders from here on."""
        self.put(CONFIGURATION_KEY, encode(configuration.encode()))
        after = with_votes(self.consortium, configuration)
        self.put(CONSORTIUM_KEY, after.encode())

    def propose(self, by: str, change: Change) -> Event:
        return self.act(by, Propose(self.ground, change))

    def vote(self, by: str, number: int, approve: bool = True) -> Event:
        return self.act(by, Vote(number, self.proposal(number).plan, approve))

    def pass_(self, change: Change) -> None:
        """Lets members propose and approve, in order, until it has passed."""
        first, *others = self.names
        kind = self.propose(first, change).kind
        number = max(int(key[-10:]) for key, _ in self.scan(b"proposal/"))
        for name in others:
            if kind == "PROPOSAL_PASSED":
                return
            kind = self.vote(name, number).kind
        assert kind == "PROPOSAL_PASSED"


def admit(name: str, port: int = 5000) -> AdmitMember:
    return AdmitMember(join_of(name, port))


def remove(name: str) -> RemoveMember:
    return RemoveMember(MemberName(name))
