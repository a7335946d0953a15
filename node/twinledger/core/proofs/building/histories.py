"""Builds passports and receipts, the claims that need the bodies of blocks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, fields

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt, effect_id, receipt_leaf
from twinledger.core.ledger.transaction import transaction_id
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.ledger.trees.history_tree import SubtreeId, append, inclusion_proof
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.block_paths import sides_of
from twinledger.core.proofs.building.builder import Builder, too_large
from twinledger.core.proofs.building.sources import UpdateLocation
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.claims import (
    DisclosedTransaction,
    HistoryClaim,
    HistoryItem,
    OutcomeProof,
    TransactionClaim,
)
from twinledger.core.twins.records import TwinRecord

_PAGE = 1_000
# The least size of one update in a bundle. A twin with too many updates is refused early.
_ITEM_BYTES = 100

ReadableEffect = Callable[[int, bytes], bool]
"""Returns whether the effect with an id, in the block at a height, may be disclosed."""


def no_effect(_height: int, _effect_id: bytes) -> bool:
    """Discloses no effect."""
    return False


def history_claim(
    builder: Builder,
    twin_id: TwinId,
    height: int | None,
    readable: Callable[[int, int], bool],
    readable_effect: ReadableEffect = no_effect,
) -> HistoryClaim:
    """Returns a twin's passport as of a block.

    Transactions and effects that are pruned, or that may not be disclosed, are left out.

    Raises:
        LedgerError: TWIN_NOT_FOUND, HEIGHT_NOT_REACHED, PROOF_TOO_LARGE; PRUNED if the state of
            that block was pruned.
    """
    whole = builder.twin_claim(twin_id, height)
    version = TwinRecord.decode(twin_id, whole.twin.record).version
    if version * _ITEM_BYTES > MAX_BYTES:
        raise too_large()
    items = _Items(builder, readable, readable_effect)
    after = 0
    while after < version:
        page = builder.chain.updates(twin_id, after, min(_PAGE, version - after))
        if not page:
            raise LedgerError(Code.DATA_DAMAGED, f"the updates of {twin_id} after version {after}")
        for update in page:
            items.add(update)
        after = page[-1].version
    transactions = tuple(items.transactions.values())
    return HistoryClaim(
        twin_id, whole.twin, whole.leaves, tuple(items.updates), transactions, tuple(items.effects)
    )


def transaction_claim(builder: Builder, transaction_id: bytes) -> TransactionClaim:
    """Returns the claim of a transaction and its receipt, which never holds an effect.

    Raises:
        LedgerError: TRANSACTION_NOT_FOUND; HEIGHT_NOT_REACHED if its block is not certified yet;
            PRUNED if the block's body was pruned.
    """
    location = builder.chain.location(transaction_id)
    if location is None:
        raise LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
    height = builder.certified(location.height)
    index = location.transaction_index
    outcome = BlockTrees(builder, height).outcome(index)
    return outcome_claim(builder, height, outcome)


def outcome_claim(builder: Builder, height: int, outcome: OutcomeProof) -> TransactionClaim:
    """Returns an outcome in the block at a height as a claim of its own, without effects."""
    values = {
        field.name: getattr(outcome, field.name)
        for field in fields(outcome)
        if field.name != "effects"
    }
    return TransactionClaim(builder.block(height), **values)


class BlockTrees:
    """A block's transactions and receipts, with their inclusion paths.

    Raises:
        LedgerError: PRUNED if the block's body was pruned.
    """

    def __init__(self, builder: Builder, height: int) -> None:
        self._transactions = builder.chain.transactions(height)
        self._receipts = builder.chain.receipts(height)
        self._height = height
        self._leaves = [receipt_leaf(receipt) for receipt in self._receipts]
        self._trees = [_Leaves.of(items) for items in (self._transactions, self._leaves)]

    def __len__(self) -> int:
        return len(self._transactions)

    def outcome(self, index: int, readable: ReadableEffect = no_effect) -> OutcomeProof:
        """Returns a transaction and its receipt's leaf, with their paths and readable effects."""
        count = len(self)
        receipt = self._receipts[index]
        leaf = self._leaves[index]
        effects = () if receipt == leaf else Receipt.decode(receipt).effects
        paths = [encode_path(inclusion_proof(tree, index, count)) for tree in self._trees]
        return OutcomeProof(
            self._transactions[index],
            paths[0],
            leaf,
            paths[1],
            sides_of(index, count),
            tuple(effect for effect in effects if readable(self._height, effect_id(effect))),
        )


class _Items:
    """Collects the updates of a history, and the transactions and effects to disclose."""

    def __init__(
        self,
        builder: Builder,
        readable: Callable[[int, int], bool],
        readable_effect: ReadableEffect,
    ) -> None:
        self._readable_effect = readable_effect
        self._chain = builder.chain
        self._readable = readable
        self._size = 0
        self.updates: list[HistoryItem] = []
        self.transactions: dict[bytes, DisclosedTransaction] = {}
        self.effects: list[bytes] = []
        self._block_effects: tuple[int, dict[bytes, bytes]] | None = None
        self._block: tuple[int, BlockHeader, list[bytes] | None] | None = None

    def add(self, update: UpdateLocation) -> None:
        """Adds an update."""
        _, header, transactions = self._read(update.height)
        history_id = update.history_id
        time = Timestamp(header.time_us)
        self.updates.append(HistoryItem(history_id, update.operation_index, update.height, time))
        if transactions is None or history_id in self.transactions:
            return
        raw = transactions[update.transaction_index]
        signed = signed_transactions.split(raw)
        if transaction_id(signed.body) == history_id:
            if self._readable(update.height, update.transaction_index):
                self._count(raw)
                self.transactions[history_id] = signed
        elif self._readable_effect(update.height, history_id):
            self.effects.append(self._effect(update.height, history_id))
            self._count(self.effects[-1])

    def _count(self, disclosed: bytes) -> None:
        self._size += len(disclosed)
        if self._size > MAX_BYTES:
            raise too_large()

    def _effect(self, height: int, history_id: bytes) -> bytes:
        if self._block_effects is None or self._block_effects[0] != height:
            receipts = map(Receipt.decode, self._chain.receipts(height))
            effects = {effect_id(raw): raw for receipt in receipts for raw in receipt.effects}
            self._block_effects = height, effects
        if history_id not in self._block_effects[1]:
            raise LedgerError(Code.DATA_DAMAGED, f"an update is not in its block {height}")
        return self._block_effects[1][history_id]

    def _read(self, height: int) -> tuple[int, BlockHeader, list[bytes] | None]:
        if self._block is None or self._block[0] != height:
            header = BlockHeader.decode(self._chain.header_bytes(height))
            self._block = height, header, self._bodies(height)
        return self._block

    def _bodies(self, height: int) -> list[bytes] | None:
        with suppress_codes(Code.PRUNED):
            return list(self._chain.transactions(height))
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
