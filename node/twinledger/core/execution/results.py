"""The input and the output of execution."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from twinledger.consensus import Entry, EntryKind
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.block import EMPTY, BlockBody
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Refusal
from twinledger.core.ledger.state import PagedState, StateView
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.trees.state_tree import PageReader, TreeUpdate


class JudgedState(PagedState, Protocol):
    """The agreed state exactly after the parent block: all that judging a transaction reads."""

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        """Returns whether a block up to the parent used up the id of a transaction.

        The answer must be right for ids used up in blocks younger than ``max_lifetime_us``. For
        older ones it does not matter, because those transactions have expired.
        """
        ...


class StateReader(JudgedState, PageReader, Protocol):
    """That state, and the pages of its trees."""


@dataclass(frozen=True, slots=True)
class Block:
    """A log entry, decoded for execution.

    Attributes:
        term: The entry's term.
        body: Its time and transactions; empty for a configuration entry.
        configuration: The payload of a configuration entry, which records who votes; else None.
    """

    term: int
    body: BlockBody
    configuration: bytes | None = None

    @classmethod
    def decode(cls, term: int, kind: EntryKind, payload: bytes) -> Block:
        """Decodes an entry. A payload that is no valid BlockBody gives an empty block."""
        if kind is EntryKind.BLOCK:
            return cls(term, BlockBody.decode_or_empty(payload))
        return cls(term, EMPTY, payload)

    @classmethod
    def of(cls, entry: Entry) -> Block:
        """Decodes an entry of the log, as `decode` does."""
        return cls.decode(entry.term, entry.kind, entry.payload)

    def within(self, limits: Limits) -> tuple[bytes, ...]:
        """Returns the leading transactions that fit the limits on number and bytes.

        The rest is never parsed: a leader that ignores the limits must not cost anybody time.
        """
        transactions = self.body.transactions
        return transactions[: _count_within_size(transactions, limits)]


class Consumed(NamedTuple):
    """A transaction that used up its id, with its position in the block."""

    transaction_id: TransactionId
    transaction_index: int


class Update(NamedTuple):
    """One update of one twin, with the operation that made it; `effect_id` if a rule did."""

    twin_id: TwinId
    version: int
    transaction_index: int
    operation_index: int
    effect_id: bytes = b""


@dataclass(init=False, slots=True)
class AuthorWork:
    """The work of the transactions that one first author has in a block, and of their rules.

    The work of replacing large records counts with the rules: it too is known only afterwards.

    Attributes:
        author: The first author.
        own: The work of the transactions.
        rules: The work of their rules.
        size: The lasting bytes of the transactions and their receipts.
        keys: The keys of the state that they changed.
    """

    author: IdentityRecord
    own: int
    rules: int
    size: int
    keys: set[bytes]

    def __init__(
        self,
        author: IdentityRecord,
        own: int = 0,
        rules: int = 0,
        size: int = 0,
        keys: set[bytes] | None = None,
    ) -> None:
        self.author = author
        self.own = own
        self.rules = rules
        self.size = size
        self.keys = set() if keys is None else keys

    def growth(self, writes: Mapping[bytes, bytes | None], before: StateView) -> int:
        """Returns by how much a block's `writes` lengthen the records of `keys`."""
        growth, stored = 0, before.get
        for key in self.keys:
            if (new := writes[key]) is not None:
                growth += len(key) + len(new)
            if (old := stored(key)) is not None:
                growth -= len(key) + len(old)
        return growth


class Fault(NamedTuple):
    """Content of a block that this program did not foresee, for the node's log.

    Attributes:
        transaction_id: The transaction's id; empty for a configuration, and for bytes without an
            id.
        error: EXECUTION_FAULT, with the original exception as its cause.
    """

    transaction_id: bytes
    error: LedgerError


@dataclass(frozen=True, slots=True)
class Parent:
    """The values of the previous block that execution needs.

    Attributes:
        height: The parent's height.
        header_hash: The parent's header hash.
        time_us: The parent's block time.
        state_root: The parent's state root.
        consortium_hash: The consortium after the parent.
    """

    height: int
    header_hash: bytes
    time_us: int
    state_root: bytes
    consortium_hash: bytes

    @classmethod
    def of(cls, header: BlockHeader) -> Parent:
        """Returns the parent that a header describes."""
        return cls(
            header.height,
            header.hash(),
            header.time_us,
            header.state_root,
            header.consortium_hash,
        )


@dataclass(frozen=True, slots=True)
class Execution:
    """The result of executing a block.

    Attributes:
        header: The derived header.
        header_bytes: Its 185 bytes.
        header_hash: Their hash.
        transactions: The serialized transactions, in order.
        receipts: The canonical receipts, one for each transaction.
        writes: The changes to the state, keys ascending by bytes; None deletes.
        tallies: The changed counts beside the state, keys ascending by bytes.
        tree: The changes to the state tree and to the trees of twins.
        consumed: The transactions that used up their ids.
        expiries: The expiry of each of those.
        updates: The updates of twins, in the order they happened.
        left_over: The trailing transactions for which the block had no room. They were not
            executed, and may be included in a later block.
        refusals: The reasons why transactions had no effect, in order. No hash covers them.
        faults: The refusals with EXECUTION_FAULT; each is a bug in this program.
        work: The work of the transactions that used up their ids, for planning later blocks.
    """

    header: BlockHeader
    header_bytes: bytes
    header_hash: bytes
    transactions: tuple[bytes, ...]
    receipts: tuple[bytes, ...]
    writes: Mapping[bytes, bytes | None]
    tree: TreeUpdate
    consumed: tuple[Consumed, ...]
    updates: tuple[Update, ...]
    expiries: tuple[int, ...] = ()
    refusals: tuple[Refusal, ...] = ()
    tallies: Mapping[bytes, int] = field(default_factory=dict)
    left_over: tuple[bytes, ...] = ()
    faults: tuple[Fault, ...] = field(default=(), compare=False)
    work: tuple[AuthorWork, ...] = field(default=(), compare=False)

    def as_parent(self) -> Parent:
        """Returns this block as the parent of the next."""
        return Parent(
            self.header.height,
            self.header_hash,
            self.header.time_us,
            self.header.state_root,
            self.header.consortium_hash,
        )


def _count_within_size(transactions: Iterable[bytes], limits: Limits) -> int:
    """Returns how many leading transactions fit a block's limits on number and bytes."""
    count = size = 0
    for raw in transactions:
        # An oversized transaction is refused unparsed, and must not keep out those after it.
        size += len(raw) if len(raw) <= limits.max_transaction_bytes else 0
        if count == limits.max_block_transactions or size > limits.max_block_bytes:
            break
        count += 1
    return count
