"""The allowed differences between a node's chain and a replay that starts at a snapshot.

A node that has pruned old blocks, or caught up by a snapshot, is audited from its newest snapshot.
The replay does not reproduce the records of older blocks, so the node may have them.

A page carries the height that wrote it, and those of the pages below it. They differ wherever a
tree was rebuilt, so every height before the start counts as the start height.
"""

from dataclasses import dataclass

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Receipt, decode_refusals, receipts_match
from twinledger.core.ledger.trees.state_tree_page import (
    HEIGHT_SIZE,
    decode_page,
    page_key,
    rename_branches,
    split_page_key,
)
from twinledger.server.storage.chain.record_names import name_record
from twinledger.server.storage.chain.records import (
    EXPIRY_KEY,
    OLDEST_KEY,
    PAGE_PREFIX,
    RECEIPTS_FROM_KEY,
    block_updates_key,
    decode_block_updates,
    decode_receipts,
    encode_height,
    header_key,
    receipts_key,
)
from twinledger.server.storage.disk.database import View


@dataclass(frozen=True, slots=True)
class Tolerance:
    """Decides whether the difference in a single record is allowed.

    Attributes:
        expected: The chain that the replay produced.
        start: The height where the replay began; 0 for genesis.
        receipts_from: The oldest height whose receipts the node claims to keep.
        latest_expiry_us: The latest expiry of the replayed transactions.
    """

    expected: View
    start: int
    receipts_from: int = 0
    latest_expiry_us: int = 0

    def allows(self, key: bytes, value: bytes | None, record: bytes | None) -> bool:
        """Returns whether the node may have `record` where `value` is expected; None is absent."""
        kind = key[:1]
        height = name_record(key, value or record or b"").height
        old = height is not None and height <= self.start
        if key == RECEIPTS_FROM_KEY:
            return True  # the audit checks this record against the receipts themselves
        if kind == b"r":
            return self._receipts(height or 0, value, record)
        if key == EXPIRY_KEY:
            # Any later time is as good, and a node estimates one if the record is missing.
            earliest = encode_height(self.latest_expiry_us)
            return record is None or (len(record) == len(earliest) and record >= earliest)
        if self.start == 0:
            return False
        if kind == PAGE_PREFIX and value is not None and record is not None:
            expected, stored = (
                self.replaced(kind + version[:HEIGHT_SIZE] + key[1:], version[HEIGHT_SIZE:])
                for version in (value, record)
            )
            return expected == stored
        return key == OLDEST_KEY or (
            old
            and kind == b"t"
            and (value is None or (record is None and self._may_be_effect(key[1:], height or 0)))
        )

    def _may_be_effect(self, history_id: bytes, height: int) -> bool:
        """Returns whether an id may be an effect's, which a snapshot takes for a transaction's.

        The first update of an approval or a trigger is an effect, and so follows an operation. An
        id that a receipt has is a transaction's, and its record keeps that from being repeated.
        """
        record = self.expected.get(receipts_key(height))
        receipts = decode_receipts(record)[0] if record else ()
        if any(Receipt.decode(receipt).transaction_id == history_id for receipt in receipts):
            return False
        record = self.expected.get(block_updates_key(height))
        updates = decode_block_updates(height, record) if record else ()
        positions = [at.operation_index for _, at in updates if at.history_id == history_id]
        return min(positions, default=0) > 0

    def replaced(self, key: bytes, record: bytes) -> tuple[bytes, object]:
        """Returns a record of the journal `replaced` in the form in which it is compared."""
        if not self.start or not key.startswith(PAGE_PREFIX):
            return key, record
        height, prefix, tree = split_page_key(key[1:])
        renamed = PAGE_PREFIX + page_key(self._height(height), prefix, tree)
        try:
            return renamed, rename_branches(decode_page(key[1:], record), self._height)
        except LedgerError:
            return renamed, record  # undecodable, so it equals no decoded record

    def _height(self, height: int) -> int:
        return max(height, self.start)

    def _receipts(self, height: int, value: bytes | None, record: bytes | None) -> bool:
        if record is None:
            return height < self.receipts_from
        receipts, _ = decode_receipts(record)
        if value is not None:
            return receipts == decode_receipts(value)[0] and _same_refusals(record, value)
        header = self.expected.get(header_key(height))
        if height > self.start or header is None:
            return False
        return receipts_match(receipts, BlockHeader.decode(header).receipts_root)


def _same_refusals(record: bytes, other: bytes) -> bool:
    """Returns whether the same transactions were refused; the reasons may differ by version."""
    try:
        first, second = (
            decode_refusals(decode_receipts(receipts)[1]) for receipts in (record, other)
        )
    except LedgerError:
        return False
    return [refusal.index for refusal in first] == [refusal.index for refusal in second]
