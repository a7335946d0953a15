"""The entries of each day's segments. The state has only their digest, and blocks get pruned.

Wherever entries come from, they are stored and returned only if they lead to that digest.
"""

import threading
from collections import OrderedDict, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Final

from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.twins.operations.segments import committed_segments
from twinledger.core.twins.private.days import Day, SegmentEntry, chain_links
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content import entry_lists
from twinledger.server.storage.content.entry_lists import BEFORE_FIRST, Row, newest_first
from twinledger.server.storage.content.segment_files import DayId
from twinledger.server.storage.content.segment_store import SegmentStore

BLOCKS_AT_ONCE: Final = 256
_NEAR: Final = 64
"""So many entries at the end of a day are read without loading all of it."""
_CACHED_MAX: Final = 65_536
_RECENT_MAX: Final = 16_384


def entries_in(
    header: BlockHeader, transactions: Sequence[bytes], receipts: Sequence[bytes]
) -> dict[DayId, list[SegmentEntry]]:
    """Returns the segments that a block commits, in order, but not numbered."""
    entries = defaultdict[DayId, list[SegmentEntry]](list)
    committed = committed_segments(header.height, header.time_us, transactions, receipts)
    for collection, day, entry in committed:
        entries[DayId(collection, day)].append(entry)
    return entries


def search_blocks(
    state: ChainReader, day: DayId, height: int, count: int
) -> tuple[list[bytes], int]:
    """Returns a day's last entries up to a height, and the height at which to go on.

    It reads a few blocks, and stops once it has `count`. Raises PRUNED if it can read none.
    """
    entries = list[bytes]()
    subject = f"{day.collection}/{day.day}".encode()
    start = height
    with suppress_codes(Code.PRUNED, Code.BLOCK_NOT_FOUND):
        while height > max(start - BLOCKS_AT_ONCE, 0) and len(entries) < count:
            if any(subject in receipt for receipt in state.receipts(height)):
                block = state.block(height)
                transactions = BlockBody.decode_or_empty(block.payload).transactions
                of_block = entries_in(state.header(height), transactions, block.receipts)
                entries[:0] = [entry.encode() for entry in of_block.get(day, ())]
            height -= 1
    if height == start:
        raise LedgerError(Code.PRUNED, f"the block at {height}")
    return entries, height


class Entries:
    """The entries of all days. Thread-safe; all but `executed` may block."""

    def __init__(self, store: SegmentStore) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._recent = OrderedDict[tuple[DayId, int], SegmentEntry]()
        """The entries of executed blocks that may not be stored yet."""
        self._cached = OrderedDict[DayId, list[SegmentEntry]]()
        """The first entries of the days that were read last. A list grows under its day's lock."""

    def executed(self, day: DayId, entry: SegmentEntry) -> None:
        """Notes an entry, so that its block need not be read again."""
        with self._lock:
            self._recent[day, entry.number] = entry
            if len(self._recent) > _RECENT_MAX:
                self._recent.popitem(last=False)

    def between(self, day: DayId, record: Day, after: int, last: int) -> list[SegmentEntry] | None:
        """Returns the stored entries after one number up to another; None if some are lacking."""
        last = min(last, record.segments)
        with self._store.locked(day) as folder:
            cached = self._cached.get(day, [])
            if len(cached) < last:
                if record.segments - after <= _NEAR:
                    newest = _read(folder, record, after)
                    return newest and newest[: max(last - after, 0)]
                if (more := _read(folder, record, len(cached))) is None:
                    return None
                cached += more
                self._cache(day, cached)
            return cached[after:last]

    def catch_up(self, state: ChainReader, day: DayId, record: Day) -> bool:
        """Stores what the newest blocks add to a day; returns whether its end is stored now."""
        with self._store.locked(day) as folder:
            last = _row(folder, record.segments)
            if last.digest == record.digest:
                return True
            with self._lock:
                numbers = range(record.segments, last.number, -1)
                recent = takewhile(
                    bool, (self._recent.pop((day, number), None) for number in numbers)
                )
                entries = [entry.encode() for entry in recent if entry][::-1]
            if len(entries) < len(numbers):
                with suppress_codes(Code.PRUNED):
                    entries, _ = search_blocks(state, day, record.height, len(numbers))
            return self.extend(day, record, entries)

    def extend(self, day: DayId, record: Day, newest: Sequence[bytes]) -> bool:
        """Stores a day's last entries, if they lead from a stored one to its digest."""
        with self._store.locked(day) as folder:
            rows = [_row(folder, record.segments - len(newest))]
            with suppress(LedgerError):
                for raw in newest:
                    rows.append(_next_row(rows[-1], raw))
            if (rows[-1].number, rows[-1].digest) != (record.segments, record.digest):
                return False
            # Another thread may be further by now, and its rows must stay.
            later = [*takewhile(lambda row: row.number > record.segments, newest_first(folder))]
            if _row(folder, record.segments).digest != record.digest:
                later = []
            entry_lists.write_after(folder, rows[0], rows[1:] + later[::-1])
            return True

    def intact(self, day: DayId, record: Day) -> int:
        """Reads a whole day, and returns how many of its first entries seem undamaged."""
        with self._store.locked(day) as folder:
            if _read(folder, record, 0) is not None:
                return record.segments
            return _intact_row(folder, record.segments - 1).number

    def _cache(self, day: DayId, entries: list[SegmentEntry]) -> None:
        with self._lock:
            self._cached.pop(day, None)
            total = len(entries) + sum(map(len, self._cached.values()))
            while self._cached and total > _CACHED_MAX:
                total -= len(self._cached.popitem(last=False)[1])
            self._cached[day] = entries


def _next_row(row: Row, raw: bytes) -> Row:
    return Row(row.number + 1, raw, chain_links(row.digest, [SegmentEntry.decode(0, raw).link]))


def _row(folder: Path, number: int) -> Row:
    """Returns the last stored row up to a number."""
    rows = (row for row in newest_first(folder) if row.number <= number)
    return next(rows, None) or _intact_row(folder, number)


def _intact_row(folder: Path, number: int) -> Row:
    last = BEFORE_FIRST
    with suppress(LedgerError):
        for row in entry_lists.oldest_first(folder):
            if row.number > number or row[:3] != _next_row(last, row.entry)[:3]:
                break
            last = row
    return last


def _read(folder: Path, record: Day, after: int) -> list[SegmentEntry] | None:
    """Returns the entries after a number, if they lead to the record's digest."""
    entries = list[SegmentEntry]()
    with suppress(LedgerError):
        for row in newest_first(folder):
            if row.number > record.segments:
                continue
            if row.number != record.segments - len(entries):
                break
            if row.number <= after:
                entries.reverse()
                digest = chain_links(row.digest, (entry.link for entry in entries))
                return entries if digest == record.digest else None
            entries.append(SegmentEntry.decode(row.number, row.entry))
    return None
