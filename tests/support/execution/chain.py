"""A chain in memory: a genesis of two members, blocks executed one on another."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache

import pytest

from twinledger.client.operations import admit_identity
from twinledger.consensus import Configuration, EntryKind, NodeId
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.identities import (
    IdentityRecord,
    endorse_admin,
    find_identity,
    identities_at,
)
from twinledger.core.consortium.members import CONSORTIUM_KEY, Admin, Member, load_consortium
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.execution.results import Block, Execution
from twinledger.core.execution.step import genesis_block, step
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.receipt import Event, EventKind, Firing, Receipt, firings
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import SortedState
from twinledger.core.ledger.transaction import Signer, TransactionId, sign
from twinledger.core.ledger.trees.state_tree_page import Page, PageKey
from twinledger.core.twins.operations.registry import KINDS
from twinledger.v1.operation_pb2 import Operation

START_US = 1_795_305_600_000_000
SECOND_US = 1_000_000


_KEYS: dict[bytes, SigningKey] = {}


@cache
def signer(identity: str) -> Signer:
    """An identity with a key that follows from its name."""
    key = SigningKey.load(identity.encode().ljust(32, b"."))
    _KEYS[key.public_key] = key
    return Signer(IdentityName(identity), key)


def key_proof(public_key: bytes, owner: str) -> bytes:
    """Whose key it is from now on, signed by that key: one of `signer`'s."""
    return prove_key(_KEYS[public_key], owner)


UTILITY = signer("utility/admin")
MAKER = signer("maker/admin")


def member(name: str, port: int) -> Member:
    admin = Admin("admin", signer(f"{name}/admin").key.public_key)
    return Member(MemberName(name), (admin,), (node(f"{name}-1", port),))


def node(node_id: str, port: int) -> Node:
    """A node with keys that follow from its name; nothing here reads its certificate."""
    return Node(
        NodeId(node_id),
        f"127.0.0.1:{port}",
        f"127.0.0.1:{port + 1}",
        voter=True,
        witness_key=signer(f"{node_id} witness").key.public_key,
        log_key=signer(f"{node_id} log").key.public_key,
        certificates=(NodeCertificate(f"certificate of {node_id}".encode(), START_US * 2),),
    )


def two_members(limits: Limits = DEFAULT_LIMITS) -> Genesis:
    members = [member("utility", 7000), member("maker", 7100)]
    genesis = Genesis.parse(build("two members", START_US, members, limits))
    return genesis.signed_by(UTILITY).signed_by(MAKER)


def identities(state: SortedState) -> list[IdentityRecord]:
    """All identities, in the order of their names."""
    names = identities_at(key for key, _ in state.scan(b"identity/"))
    return [record for name in names if (record := find_identity(state, name))]


@dataclass
class MemoryState:
    """The plainest state there can be."""

    leaves: dict[bytes, bytes] = field(default_factory=dict)
    used: set[TransactionId] = field(default_factory=set)
    pages: dict[PageKey, Page] = field(default_factory=dict)
    tallies: dict[bytes, int] = field(default_factory=dict)

    def get(self, key: bytes) -> bytes | None:
        return self.leaves.get(key)

    def tally(self, key: bytes) -> int:
        return self.tallies.get(key, 0)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        return iter(sorted(item for item in self.leaves.items() if item[0].startswith(prefix)))

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        return sorted(key for key in self.leaves if key.startswith(prefix) and key > after)[:count]

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        return transaction_id in self.used

    def tree_page(self, key: PageKey) -> Page:
        return self.pages[key]

    def take(self, execution: Execution) -> None:
        for key, value in execution.writes.items():
            if value is None:
                self.leaves.pop(key, None)
            else:
                self.leaves[key] = value
        self.tallies |= execution.tallies
        self.used.update(item.transaction_id for item in execution.consumed)
        self.pages |= execution.tree.pages
        for page in execution.tree.stale:
            del self.pages[page]


@dataclass(frozen=True)
class Judged:
    """What became of a transaction, with what the executing node found besides.

    Attributes:
        receipt: The receipt that is hashed.
        outcome: COMMITTED, or the code of the error that refused it.
        failed_operation: Which operation failed, if one did.
        firings: The rules that fired or failed after it.
    """

    receipt: Receipt
    outcome: str
    failed_operation: int | None
    firings: tuple[Firing, ...] = ()

    @property
    def transaction_id(self) -> bytes:
        return self.receipt.transaction_id

    @property
    def committed(self) -> bool:
        return self.receipt.committed

    @property
    def events(self) -> tuple[Event, ...]:
        return self.receipt.events


def judged(execution: Execution) -> list[Judged]:
    """What became of each transaction of a block."""
    refusals = {refusal.index: refusal for refusal in execution.refusals}
    results = []
    for index, receipt in enumerate(map(Receipt.decode, execution.receipts)):
        refusal = refusals.get(index)
        if receipt.committed:
            own = [each for each in execution.refusals if each.index == index]
            fired = tuple(firings(receipt.events, own))
            deferred = [
                position
                for position, event in enumerate(receipt.events)
                if event.kind is EventKind.APPROVAL_DEFERRED
            ]
            failed = [f.position for f in fired if f.failed or f.has_left_out]
            assert [each.failed_operation for each in own] == deferred + failed
            results.append(Judged(receipt, str(receipt.outcome), None, fired))
            continue
        no_room = index >= len(execution.receipts) - len(execution.left_over)
        outcome = "BLOCK_FULL" if no_room else refusal.code if refusal else str(receipt.outcome)
        results.append(Judged(receipt, outcome, refusal.failed_operation if refusal else None))
    return results


def replace_effect(
    monkeypatch: pytest.MonkeyPatch, field: str, apply: Callable[..., Event]
) -> None:
    """Gives a kind of operation another effect until the test ends."""
    monkeypatch.setitem(KINDS, field, replace(KINDS[field], apply=apply))


class Chain:
    """Executes blocks and keeps the state, as a node would."""

    def __init__(self, limits: Limits = DEFAULT_LIMITS, genesis: Genesis | None = None) -> None:
        self.genesis = genesis or two_members(limits)
        self.state = MemoryState()
        self.newest = genesis_block(self.genesis)
        self.state.take(self.newest)
        self._salt = 0

    @property
    def now_us(self) -> int:
        return self.newest.header.time_us

    def sign(
        self,
        *operations: Operation,
        by: Sequence[Signer] = (UTILITY,),
        expires_in_us: int = SECOND_US,
    ) -> bytes:
        """A signed transaction that lives a second of block time."""
        self._salt += 1
        salt = self._salt.to_bytes(16, "big")
        return sign(self.genesis.chain_id, by, operations, self.now_us + expires_in_us, salt)

    def payload(self, *transactions: bytes, time_us: int | None = None) -> bytes:
        """A block body with the clock at the newest block, unless another time is given."""
        return encode_body(self.now_us if time_us is None else time_us, transactions)

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        """Executes a payload on the newest block, without keeping anything."""
        block = Block.decode(term, kind, payload)
        return step(self.newest.as_parent(), self.state, block, self.genesis.chain_id)

    def configure(self, configuration: Configuration) -> None:
        """Executes a block that records who orders, and keeps it."""
        self.newest = self.execute(configuration.encode(), kind=EntryKind.CONFIGURATION)
        self.state.take(self.newest)

    def limit(self, limits: Limits) -> None:
        """Puts limits in force without a vote, and without asking whether they may be so."""
        changed = replace(load_consortium(self.state), limits=limits)
        self.state.leaves[CONSORTIUM_KEY] = changed.encode()

    def append(self, *transactions: bytes, time_us: int | None = None) -> list[Judged]:
        """Executes a block of these transactions, keeps it, and returns what became of each."""
        self.newest = self.execute(self.payload(*transactions, time_us=time_us))
        self.state.take(self.newest)
        return judged(self.newest)

    def submit(self, *operations: Operation, by: Sequence[Signer] = (UTILITY,)) -> Judged:
        """One transaction in a block of its own."""
        (receipt,) = self.append(self.sign(*operations, by=by))
        return receipt

    def admit_admin(self, identity: str, public_key: bytes, by: Signer = UTILITY) -> Operation:
        """What admits an admin, endorsed by one that its member has."""
        name, consortium = IdentityName(identity), load_consortium(self.state)
        made = endorse_admin(consortium, self.genesis.chain_id, by, name, public_key)
        proof = key_proof(public_key, identity)
        return admit_identity(identity, public_key, Role.ADMIN, endorsement=made, key_proof=proof)

    def outcome(self, *operations: Operation, by: Sequence[Signer] = (UTILITY,)) -> str:
        return self.submit(*operations, by=by).outcome
