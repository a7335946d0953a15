"""The state on which a replay executes, in a temporary SQLite file."""

import sqlite3
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final

from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.trees.state_tree import Change, PageWriter, state_change
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    EMPTY_PAGE,
    HEIGHT_SIZE,
    Branch,
    Page,
    PageKey,
)
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.reading import twins
from twinledger.core.twins.state_kinds import StateLeafKind, kind_of, leaf_records, twin_leaf
from twinledger.core.twins.tree import leaf_change
from twinledger.mirror.database.roots import ScratchTable, page_table

_LEAVES_AT_ONCE: Final = 20_000


class ScratchState:
    """Execution's `StateReader`. It is empty at first.

    Attributes:
        consumed: The ids that the next block has used up, according to its receipts.
    """

    def __init__(self, file: sqlite3.Connection) -> None:
        self.consumed: Container[bytes] = frozenset()
        self._records = ScratchTable[bytes](file, "records", bytes, lambda _, raw: raw, len)
        self._tallies = ScratchTable[int](
            file, "tallies", _encode_tally, lambda _, raw: int.from_bytes(raw), lambda _: 0
        )
        self._pages = page_table(file)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        return self._records.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        return self._records.scan(prefix, prefix + b"\xff")  # keys are ASCII

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns the first `count` keys with a prefix that are greater than `after`."""
        start = max(prefix, after + b"\0")
        return [key for key, _ in self._records.scan(start, prefix + b"\xff", count)]

    def tally(self, key: bytes) -> int:
        """Returns the count at a key."""
        return self._tallies.get(key) or 0

    def seen(self, transaction_id: bytes, expires_at_us: int) -> bool:  # noqa: ARG002
        """Returns whether an earlier block used up the id of one of the next block's transactions.

        Execution asks this last, so only a repeat gets here and is not consumed. Hence a replay
        needs none of the blocks before its start.
        """
        return transaction_id not in self.consumed

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of a tree. The caller checks its hash."""
        return self._pages.get(key[HEIGHT_SIZE:]) or EMPTY_PAGE

    def take(self, execution: Execution) -> None:
        """Becomes the state after a block."""
        for key, value in execution.writes.items():
            self._records.put(key, value)
        self._take_tallies(execution.tallies)
        self._take_pages(execution.tree.pages, execution.tree.stale)

    def add(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        """Adds records of the state from which the replay starts."""
        for key, raw in records:
            self._records.put(key, raw)

    def derive(self, header: BlockHeader) -> None:
        """Builds the trees and tallies of the added records, which must be the state of a block.

        Raises:
            LedgerError: REPLAY_FAILED or DATA_DAMAGED if they are not.
        """
        tree: Branch | None = None
        changes: list[Change] = []
        for key, raw in self.scan(b""):
            kind = kind_of(key, Code.DATA_DAMAGED)
            if kind.count is not None:
                draft = Overlay(self)
                kind.count(draft, key, raw)
                self._take_tallies(draft.tallies)
            if isinstance(kind, StateLeafKind):
                changes.append(state_change(key, raw))
            if len(changes) == _LEAVES_AT_ONCE:
                tree = self._grow(tree, header.height, changes)
                changes = []
        if self._grow(tree, header.height, changes).hash != header.state_root:
            raise LedgerError(
                Code.REPLAY_FAILED, "the stored state before it is not the certified one"
            )
        for twin in twins(self):
            leaves = leaf_records(self.scan, twin.twin_id)
            changes = [leaf_change(*twin_leaf(key, raw)) for key, raw in leaves]
            writer = PageWriter(self, twin.property_height)
            if writer.change_twin(twin.twin_id, EMPTY, 0, changes) != twin.property_root:
                detail = (
                    f"the stored twin {excerpt(twin.twin_id)} before it is not the certified one"
                )
                raise LedgerError(Code.REPLAY_FAILED, detail)
            self._take_pages(writer.pages, ())

    def _grow(self, tree: Branch | None, height: int, changes: list[Change]) -> Branch:
        grown = PageWriter(self, height).finish(tree, changes)
        self._take_pages(grown.pages, grown.stale)
        return Branch(grown.root, height)

    def _take_tallies(self, tallies: Mapping[bytes, int]) -> None:
        for key, count in tallies.items():
            self._tallies.put(key, count or None)

    def _take_pages(self, pages: Mapping[PageKey, Page], stale: Iterable[PageKey]) -> None:
        positions: dict[bytes, Page | None] = {key[HEIGHT_SIZE:]: None for key in stale}
        positions.update({key[HEIGHT_SIZE:]: page for key, page in pages.items()})
        for position, page in positions.items():
            self._pages.put(position, page)


def _encode_tally(count: int) -> bytes:
    return count.to_bytes((count.bit_length() + 7) // 8)
