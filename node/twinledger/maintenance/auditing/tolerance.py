"""The allowed differences between a node's chain and a replay that starts at a snapshot.

A node that has pruned old blocks, or caught up by a snapshot, is audited from its newest snapshot.
The replay does not reproduce the records of older blocks, so the node may have them.

Tree pages are named by the height that wrote them, so older pages differ wherever a tree was
rebuilt. Instead, the newest trees are checked against their roots; and in the pages that later
blocks wrote, a reference to any older page counts as one to the start height.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.receipt import decode_refusals, receipts_match
from twinledger.ledger.trees.state_tree_page import (
    HEIGHT_SIZE,
    decode_page,
    page_key,
    rename_branches,
    split_page_key,
)
from twinledger.maintenance.auditing.findings import Finding
from twinledger.storage.chain.proofs import ChainProofs
from twinledger.storage.chain.reader import ChainReader, NoBodies
from twinledger.storage.chain.record_names import name_record
from twinledger.storage.chain.records import (
    KEPT_CHANGES_KEY,
    OLDEST_KEY,
    PAGE_PREFIX,
    RECEIPTS_FROM_KEY,
    decode_list,
    decode_receipts,
    header_key,
)
from twinledger.storage.chain.trees import PageCache
from twinledger.storage.disk.database import View
from twinledger.twins.state_kinds import leaf_position

_OF_TREES = (PAGE_PREFIX, b"g")


@dataclass(frozen=True, slots=True)
class Tolerance:
    """Decides whether the difference in a single record is allowed.

    Attributes:
        expected: The chain that the replay produced.
        start: The height where the replay began; 0 for genesis.
        receipts_from: The oldest height whose receipts the node claims to keep.
    """

    expected: View
    start: int
    receipts_from: int

    def allows(self, key: bytes, value: bytes | None, record: bytes | None) -> bool:
        """Returns whether the node may have `record` where `value` is expected; None is absent."""
        kind, height = key[:1], name_record(key, value or record or b"").height
        old = height is not None and height <= self.start
        if key == RECEIPTS_FROM_KEY:
            return True  # the audit checks this record against the receipts themselves
        if kind == b"r":
            return self._receipts(height or 0, value, record)
        if self.start == 0:
            return False
        if kind in _OF_TREES and not old:
            return self._renamed(key, value) == self._renamed(key, record)
        if kind in _OF_TREES or key in (OLDEST_KEY, KEPT_CHANGES_KEY):
            return True
        return old and value is None and kind in b"tow"

    def _renamed(self, key: bytes, record: bytes | None) -> object:
        """Returns a tree record with the heights of older pages replaced by the start height."""
        if record is None:
            return None
        try:
            if key.startswith(PAGE_PREFIX):
                return rename_branches(decode_page(key[1:], record), self._height)
            return sorted(map(self._key, decode_list(record)))
        except LedgerError:
            return record  # undecodable, so it equals no decoded record

    def _key(self, key: bytes) -> bytes:
        if not key.startswith(PAGE_PREFIX) or len(key) <= 1 + HEIGHT_SIZE:
            return key
        height, prefix, tree = split_page_key(key[1:])
        return PAGE_PREFIX + page_key(self._height(height), prefix, tree)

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
        one, two = (decode_refusals(decode_receipts(each)[1]) for each in (record, other))
    except LedgerError:
        return False
    return [each.index for each in one] == [each.index for each in two]


def tree_faults(expected: View, actual: View, height: int) -> Iterator[Finding]:
    """Checks a node's trees against the expected state.

    Yields a finding for each key whose proof does not lead to the root.
    """
    state = ChainReader(expected, NoBodies(), PageCache())
    proofs = ChainProofs(ChainReader(actual, NoBodies(), PageCache()))
    for key, _ in state.scan(b""):
        try:
            position = leaf_position(key, Code.DATA_DAMAGED)
            if position is None:
                proofs.state(key, height)
            else:
                proofs.twin_property(position.twin_id, position.key, height)
        except LedgerError as error:
            yield Finding(height, "chain", f"the tree of '{key.decode()}'", error.detail)
