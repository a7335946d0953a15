"""Builds passports and receipts, the claims that need the bodies of blocks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.names import TwinId
from twinledger.ledger.trees.history_proof import encode_path
from twinledger.ledger.trees.history_tree import SubtreeId, append, inclusion_proof
from twinledger.proofs import signed_transactions
from twinledger.proofs.block_paths import sides_of
from twinledger.proofs.building.builder import Builder, too_large
from twinledger.proofs.building.sources import UpdateLocation
from twinledger.proofs.bundle import MAX_BYTES
from twinledger.proofs.claims import (
    DisclosedTransaction,
    HistoryClaim,
    HistoryItem,
    OutcomeProof,
    TransactionClaim,
)
from twinledger.twins.records import TwinRecord

_PAGE = 1_000
# The least size of one update in a bundle. A twin with too many updates is refused early.
_ITEM_BYTES = 100


def history_claim(
    builder: Builder,
    twin_id: TwinId,
    height: int | None,
    readable: Callable[[int, int], bool],
) -> HistoryClaim:
    """Returns a twin's passport as of a block.

    Transactions that are pruned, or that ``readable`` forbids, are left out.

    Raises:
        LedgerError: TWIN_NOT_FOUND, HEIGHT_NOT_REACHED, PROOF_TOO_LARGE; PRUNED if the state of
            that block was pruned.
    """
    whole = builder.twin_claim(twin_id, height)
    version = TwinRecord.decode(twin_id, whole.twin.record).version
    if version * _ITEM_BYTES > MAX_BYTES:
        raise too_large()
    items = _Items(builder, readable)
    after = 0
    while after < version:
        page = builder.chain.updates(twin_id, after, min(_PAGE, version - after))
        if not page:
            raise LedgerError(Code.DATA_DAMAGED, f"the updates of {twin_id} after version {after}")
        for update in page:
            items.add(update)
        after = page[-1].version
    transactions = tuple(items.transactions.values())
    return HistoryClaim(twin_id, whole.twin, whole.leaves, tuple(items.updates), transactions)


def transaction_claim(builder: Builder, transaction_id: bytes) -> TransactionClaim:
    """Returns the claim of a transaction and its receipt.

    Raises:
        LedgerError: TRANSACTION_NOT_FOUND; HEIGHT_NOT_REACHED if its block is not certified yet;
            PRUNED if the block's body was pruned.
    """
    location = builder.chain.location(transaction_id)
    if location is None:
        raise LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
    height, index = builder.certified(location.height), location.transaction_index
    outcome = BlockTrees(builder, height).outcome(index)
    fields = {name: getattr(outcome, name) for name in OutcomeProof.__slots__}
    return TransactionClaim(builder.block(height), **fields)


class BlockTrees:
    """A block's transactions and receipts, with their inclusion paths.

    Raises:
        LedgerError: PRUNED if the block's body was pruned.
    """

    def __init__(self, builder: Builder, height: int) -> None:
        self._transactions = builder.chain.transactions(height)
        self._receipts = builder.chain.receipts(height)
        self._trees = [_Leaves.of(each) for each in (self._transactions, self._receipts)]

    def __len__(self) -> int:
        return len(self._transactions)

    def outcome(self, index: int) -> OutcomeProof:
        """Returns the transaction at an index and its receipt, with their paths."""
        count = len(self)
        paths = [encode_path(inclusion_proof(tree, index, count)) for tree in self._trees]
        return OutcomeProof(
            self._transactions[index],
            paths[0],
            self._receipts[index],
            paths[1],
            sides_of(index, count),
        )


class _Items:
    """Collects the updates of a history, and those of their transactions that can be disclosed."""

    def __init__(self, builder: Builder, readable: Callable[[int, int], bool]) -> None:
        self._chain = builder.chain
        self._readable = readable
        self._size = 0
        self.updates: list[HistoryItem] = []
        self.transactions: dict[bytes, DisclosedTransaction] = {}
        self._block: tuple[int, BlockHeader, list[bytes] | None] | None = None

    def add(self, update: UpdateLocation) -> None:
        """Adds an update."""
        _, header, transactions = self._read(update.height)
        transaction_id = update.transaction_id
        time = Timestamp(header.time_us)
        self.updates.append(
            HistoryItem(transaction_id, update.operation_index, update.height, time)
        )
        readable = self._readable(update.height, update.transaction_index)
        if transactions is not None and readable and transaction_id not in self.transactions:
            raw = transactions[update.transaction_index]
            self._size += len(raw)
            if self._size > MAX_BYTES:
                raise too_large()
            self.transactions[transaction_id] = signed_transactions.split(raw)

    def _read(self, height: int) -> tuple[int, BlockHeader, list[bytes] | None]:
        if self._block is None or self._block[0] != height:
            header = BlockHeader.decode(self._chain.header_bytes(height))
            self._block = height, header, self._bodies(height)
        return self._block

    def _bodies(self, height: int) -> list[bytes] | None:
        try:
            return list(self._chain.transactions(height))
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            return None


@dataclass
class _Leaves:
    """The tree over the transactions or receipts of one block."""

    hashes: dict[SubtreeId, bytes] = field(default_factory=dict)

    @classmethod
    def of(cls, leaves: Sequence[bytes]) -> _Leaves:
        tree = cls()
        for number, leaf in enumerate(leaves):
            tree.hashes |= append(tree, number, leaf)
        return tree

    def history_hash(self, position: SubtreeId) -> bytes:
        return self.hashes[position]
