"""Fetches segments and stores their valid parts. Authors and collections take turns."""

import logging
import time
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field
from functools import reduce
from hashlib import sha256
from itertools import accumulate
from operator import or_
from typing import Final

import pyarrow as pa
from cachetools import FIFOCache

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.ledger.names import member_of
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.segments.merging import as_sealed
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import slot_of
from twinledger.mirror.lake.keeping import figures, rows
from twinledger.mirror.lake.keeping.work import WAIT_SECONDS, Work, without_values
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, SUMMARIZED, DayId, Kind
from twinledger.mirror.lake.node_calls import NodeCalls

OMISSIONS_MAX: Final = 500_000
"""A day's further omissions are summarized, and then it cannot be sealed."""
CALLS_MAX: Final = 8
_OF_AUTHOR_MAX: Final = 4
_RETRIES_MAX: Final = 2
_ROUND_SECONDS: Final = 1.0
_ROUND_BYTES: Final = 32 << 20
_OMISSION_WEIGHT: Final = 256
"""An omission counts as this many bytes of a round."""
_LISTED_MAX: Final = 256
_CHUNK_SAMPLES: Final = 16_384
_JUDGES_MAX: Final = 256
_JOB: Final = "take in"
_NOT_THERE: Final = (Code.CONTENT_UNAVAILABLE, Code.CONTENT_DAMAGED, Code.CONTENT_MISMATCH)
_WAITING: Final = """SELECT collection, day, number FROM segments WHERE version IS NULL
    ORDER BY row_number() OVER (PARTITION BY +collection, author ORDER BY height, number), height"""
_RETRIES: Final = (
    "SELECT collection, day, number FROM segments WHERE retry_us <= ? ORDER BY retry_us"
)

_logger = logging.getLogger(__name__)


class Ranges:
    """The keys of one segment that its omissions stand for."""

    def __init__(self, omissions: Iterable[Omission]) -> None:
        spans = sorted((omission.first_key, omission.last_key) for omission in omissions)
        self._firsts = [first for first, _ in spans]
        self._lasts = list(accumulate((last for _, last in spans), max))

    def covers(self, first: int, last: int) -> bool:
        """Returns whether one of them has all keys of a range."""
        position = bisect_right(self._firsts, first)
        return position > 0 and last <= self._lasts[position - 1]

    def outside(self, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yields the parts of a range that none of them has."""
        for at in range(bisect_right(self._lasts, first - 1), bisect_right(self._firsts, last)):
            if first < self._firsts[at]:
                yield first, self._firsts[at] - 1
            first = max(self._firsts[at], self._lasts[at] + 1)
        if first <= last:
            yield first, last

    def clip(self, omission: Omission) -> Iterator[Omission]:
        """Yields the parts of an omission that lie within them; a slot's refusal stays whole."""
        start = bisect_right(self._lasts, omission.first_key - 1)
        end = bisect_right(self._firsts, omission.last_key)
        if (
            start < end
            and omission.code != MISSING
            and slot_of(omission.first_key) == slot_of(omission.last_key)
        ):
            yield omission
            return
        for first, last in zip(self._firsts[start:end], self._lasts[start:end], strict=True):
            yield omission._replace(
                first_key=max(first, omission.first_key), last_key=min(last, omission.last_key)
            )


EVERYTHING: Final = Ranges([Omission(0, "", MISSING, 0, INT_MAX, 0)])
NOTHING: Final = Ranges([])


def is_hidden(omission: Omission, hidden: set[int]) -> bool:
    """Returns whether an omission concerns only a binding that the member has lost."""
    slot = slot_of(omission.first_key)
    return slot in hidden and slot == slot_of(omission.last_key)


def note_taken(work: Work, at: DayId, omissions: dict[int, list[Omission]]) -> None:
    """Marks segments as looked at, in a transaction. The omissions replace what was missing."""
    manifest, now_us = work.store.manifest, work.now_us
    version = manifest.next_version()
    for number, left_out in omissions.items():
        query = f"DELETE FROM omissions WHERE {OF_DAY} AND segment = ? AND code = ?"
        manifest.run(query, *at, number, MISSING)
        for omission in left_out:
            manifest.insert("omissions", (*at, *omission))
        where = f"WHERE {OF_DAY} AND number = ?"
        manifest.run(f"UPDATE segments SET version = ? {where}", version, *at, number)
        if any(omission.code == MISSING for omission in left_out) or manifest.foreign_parts(
            at, number
        ):
            retry_later(work, at, number, now_us)
        else:
            manifest.run(f"UPDATE segments SET retry_us = NULL {where}", *at, number)
    work.changed.add(at)


def retry_later(work: Work, at: DayId, number: int, now_us: int) -> None:
    """Asks for a segment again after a quarter of the time for which it has been missing."""
    manifest = work.store.manifest
    where = f"WHERE {OF_DAY} AND number = ?"
    if manifest.is_repeat(at, number):  # it has not been asked for, and will not be
        manifest.run(f"UPDATE segments SET retry_us = NULL {where}", *at, number)
        return
    missed_us = manifest.value(f"SELECT missed_us FROM segments {where}", *at, number) or now_us
    retry_us = now_us + min(max((now_us - missed_us) // 4, SECOND_US), HOUR_US)
    query = f"UPDATE segments SET missed_us = ?, retry_us = ? {where}"
    manifest.run(query, missed_us, retry_us, *at, number)


@dataclass(slots=True, repr=False)
class _Batch:
    """The rows and omissions that one transaction adds to a day."""

    hidden: set[int]
    samples: list[pa.Table] = field(default_factory=list)
    corrections: list[pa.Table] = field(default_factory=list)
    omissions: dict[int, list[Omission]] = field(default_factory=dict)
    charges: list[tuple[str, int, int]] = field(default_factory=list)
    """The member of each segment, the weight of its rows, and the number of its omissions."""
    has_late_bytes: bool = False
    drop: Callable[[set[int]], None] | None = None
    """If its segments are taken anew, this drops what the lake had of them."""


class Intake:
    """Fetches and stores the segments that the manifest lists as waiting or missing."""

    def __init__(self, work: Work) -> None:
        self._work, self._manifest = work, work.store.manifest
        self._judges: FIFOCache[str, Judge] = FIFOCache(_JUDGES_MAX)
        self._calls: dict[Future[bytes], tuple[DayId, SegmentEntry, str]] = {}
        """Each with its author and collection, or with nothing if it is a retry."""

    def run(self) -> bool:
        """Works for about a second at most; returns whether any call has ended."""
        work = self._work
        batches = dict[DayId, _Batch]()
        size = 0
        queue = self._queue()
        end_s = time.monotonic() + _ROUND_SECONDS
        while time.monotonic() < end_s and size < _ROUND_BYTES:
            seconds = WAIT_SECONDS if self._start_calls(queue) or batches else 0
            done = wait(self._calls, seconds, FIRST_COMPLETED).done if self._calls else ()
            if (call := next((future for future in self._calls if future in done), None)) is None:
                break
            at, entry, _ = self._calls.pop(call)
            if at not in batches:
                batches[at] = _Batch(set(self._manifest.hidden(at.collection)))
            with work.attempt("fetch a segment of", at):
                size += self._take(at, entry, call, batches[at])
        for at, batch in batches.items():
            if batch.omissions:
                with work.attempt(_JOB, at):
                    self._commit(at, batch)
        return bool(batches)

    def retake(self, at: DayId, arrived: set[int], drop: Callable[[set[int]], None]) -> set[int]:
        """Replaces the segments of which the node has all that counts, and returns their numbers.

        After about a second, it leaves the rest as arrived.
        """
        work = self._work
        batch = _Batch(set(self._manifest.hidden(at.collection)), drop=drop)
        left = sorted(arrived)
        size = 0
        end_s = time.monotonic() + _ROUND_SECONDS
        while left and time.monotonic() < end_s and size < _ROUND_BYTES:
            entry = self._manifest.entry(at, left.pop())
            size += self._take(at, entry, self._fetch(at, entry), batch)
        if left:
            work.arrived.setdefault(at, set()).update(left)
            work.changed.add(at)
        if batch.omissions:
            self._commit(at, batch)
        return {*batch.omissions}

    def _is_open(self, at: DayId) -> bool:
        work = self._work
        has_waited = work.may_try(_JOB, at) and work.may_try("fetch a segment of", at)
        return has_waited and at != work.borrowed

    def _queue(self) -> list[tuple[DayId, SegmentEntry, str]]:
        queue = list[tuple[DayId, SegmentEntry, str]]()
        manifest = self._manifest
        running = {(at, entry.number) for at, entry, _ in self._calls.values()}
        retries = manifest.run(f"{_RETRIES} LIMIT {_LISTED_MAX // 4}", self._work.now_us)
        for position, (collection, day, number) in enumerate(retries + manifest.run(_WAITING)):
            at = DayId(collection, day)
            if len(queue) < _LISTED_MAX and (at, number) not in running and self._is_open(at):
                entry = manifest.entry(at, number)
                turn = "" if position < len(retries) else collection + entry.origin.authors[0]
                queue.append((at, entry, turn))
        return queue

    def _start_calls(self, queue: list[tuple[DayId, SegmentEntry, str]]) -> bool:
        turns = [turn for _, _, turn in self._calls.values()]
        before = len(queue)
        for item in list(queue):
            at, entry, turn = item
            has_room = turns.count(turn) < (_OF_AUTHOR_MAX if turn else _RETRIES_MAX)
            if len(turns) < CALLS_MAX and has_room and self._is_open(at):
                self._calls[self._fetch(at, entry)] = item
                turns.append(turn)
                queue.remove(item)
        return len(queue) < before

    def _fetch(self, at: DayId, entry: SegmentEntry) -> Future[bytes]:
        """Asks the node for a segment. One beyond the lake's limits does not arrive."""
        work = self._work
        has_room = work.quotas.has_room(member_of(entry.origin.authors[0]), work.now_us)
        if has_room and not self._manifest.is_repeat(at, entry.number):
            return work.start(NodeCalls.segment, at, entry)
        left_out = Future[bytes]()
        left_out.set_exception(LedgerError(Code.CONTENT_UNAVAILABLE))
        return left_out

    def _take(self, at: DayId, entry: SegmentEntry, call: Future[bytes], batch: _Batch) -> int:
        """Adds to a batch what the lake lacks of a segment, all or nothing; returns its size."""
        work, number = self._work, entry.number
        query = f"SELECT version, retry_us FROM segments WHERE {OF_DAY} AND number = ?"
        version, retry_us = (self._manifest.run(query, *at, number) or [(1, None)])[0]
        if batch.drop:
            version = None
        if at == work.borrowed or (version and not retry_us):  # its seal or its expiry came first
            return 0
        missing = self._manifest.omissions(at, "segment = ? AND code = ?", number, MISSING)
        file, fault = _open(entry, call)
        omissions = [Omission.of_node(entry, fault, entry.root)]
        is_final = fault is Code.BAD_SEGMENT or is_hidden(omissions[0], batch.hidden)
        if version and file is not None and self._ends_loan(at, number, file, missing, is_final):
            work.arrived.setdefault(at, set()).add(number)  # better than another member's seal
            work.changed.add(at)
        wanted = Ranges(missing) if version else EVERYTHING
        tables = list[pa.Table]()
        if file is not None:
            try:
                tables, omissions = self._judge(at, entry, (file, fault), wanted, batch.hidden)
            except (ArithmeticError, LookupError, RecursionError, TypeError, ValueError) as error:
                _logger.warning("cannot read a segment: %s", without_values(error).summary)
                omissions = [Omission.of_node(entry, Code.CONTENT_UNAVAILABLE, entry.root)]
        omissions = [part for omission in omissions for part in wanted.clip(omission)]
        omissions = [omission for omission in omissions if not is_hidden(omission, batch.hidden)]
        if batch.drop and any(omission.code == MISSING for omission in omissions):
            return 0
        if version and not tables and sorted(omissions) == sorted(missing):
            retry_later(work, at, number, work.now_us)
            return 0
        if len(omissions) > 1 and len(omissions) + self._omitted(at, batch) > OMISSIONS_MAX:
            omissions = _summarized(omissions, fault is Code.BAD_SEGMENT)
        (batch.corrections if entry.corrects else batch.samples).extend(tables)
        batch.omissions[number] = omissions
        batch.has_late_bytes |= bool(version)
        weight = sum(table.nbytes for table in tables)
        batch.charges.append((member_of(entry.origin.authors[0]), weight, len(omissions)))
        return weight + len(omissions) * _OMISSION_WEIGHT

    def _ends_loan(
        self, at: DayId, number: int, file: SegmentFile, missing: list[Omission], is_final: bool
    ) -> bool:
        """Returns whether a copy has any of what the lake took from a seal in its place."""
        if parts := self._manifest.foreign_parts(at, number):
            return is_final or _has_a_leaf(file, Ranges(parts))
        return not missing and (is_final or _has_a_leaf(file, EVERYTHING))

    def _omitted(self, at: DayId, batch: _Batch) -> int:
        stored: int = self._manifest.value(f"SELECT count(*) FROM omissions WHERE {OF_DAY}", *at)
        return stored + sum(map(len, batch.omissions.values()))

    def _judge(
        self,
        at: DayId,
        entry: SegmentEntry,
        opened: tuple[SegmentFile, Code],
        wanted: Ranges,
        hidden: set[int],
    ) -> tuple[list[pa.Table], list[Omission]]:
        judge = self._judges.get(at.collection) or Judge(at.collection)
        self._judges[at.collection] = judge
        (file, fault), tables, omissions = opened, [], list[Omission]()
        heights = {entry.number: entry.origin.height}
        for chunk, unreadable in _chunks(file):
            omissions += [Omission.of_node(entry, fault, node) for node in unreadable]
            leaves = (
                [leaf for leaf in chunk if slot_of(leaf.key) not in hidden] if hidden else chunk
            )
            if wanted is not EVERYTHING:
                leaves = [leaf for leaf in leaves if wanted.covers(leaf.key, leaf.key)]
            with self._work.state() as state:
                counted, refused = judge.leaves(state, at.day, entry, leaves)
            # A blank in the author's own file never arrives.
            omissions += (
                omission._replace(code=fault.value) if omission.code == MISSING else omission
                for omission in refused
            )
            if counted and entry.corrects:
                sealed = [as_sealed(leaf, entry) for leaf in counted]
                tables.append(rows.correction_table(sealed, heights))
            elif counted:
                tables.append(rows.sample_table(counted, heights, entry.number))
        return tables, omissions

    def _commit(self, at: DayId, batch: _Batch) -> None:
        store, samples = self._work.store, batch.samples
        if samples and len(batch.omissions) > 1:
            samples = [rows.in_order(samples)]
        files = store.write(Kind.SAMPLES, at, samples)
        corrections = store.write(Kind.CORRECTIONS, at, batch.corrections)
        with self._manifest.transaction():
            if batch.drop:
                batch.drop({*batch.omissions})
            store.replace([], [file._replace(is_summed=False) for file in files] + corrections)
            figures.apply_corrections(self._work, at.day, files, corrections)
            note_taken(self._work, at, batch.omissions)
            for charge in batch.charges:
                self._work.quotas.charge(at, *charge)
            if batch.has_late_bytes:
                self._manifest.set_day(at, checked_root=b"")


def _summarized(omissions: list[Omission], is_original: bool) -> list[Omission]:
    """Returns one omission for each code. What another copy may yet bring stays exact."""
    exact = []
    by_code = defaultdict[str, list[Omission]](list)
    for omission in omissions:
        if omission.code == MISSING and not is_original:
            exact.append(omission)
        else:
            by_code[Code.BAD_SEGMENT.value if omission.code == MISSING else omission.code].append(
                omission
            )
    for code, group in by_code.items():
        keys = (
            min(omission.first_key for omission in group),
            max(omission.last_key for omission in group),
        )
        hours = reduce(or_, (omission.hours for omission in group), SUMMARIZED)
        exact.append(Omission(group[0].segment, group[0].author, code, *keys, hours))
    return exact


def _open(entry: SegmentEntry, call: Future[bytes]) -> tuple[SegmentFile | None, Code]:
    """Returns a segment's file, if it can be read, and the code for what cannot be read of it."""
    try:
        raw = call.result()
    except LedgerError as error:
        if error.code is Code.BAD_SEGMENT:
            return None, error.code
        if error.code not in _NOT_THERE:
            raise
        return None, Code.CONTENT_UNAVAILABLE
    is_original = sha256(raw).digest() == entry.file
    fault = Code.BAD_SEGMENT if is_original else Code.CONTENT_UNAVAILABLE
    try:
        return SegmentFile.of(raw, entry.root, is_original=is_original), fault
    except LedgerError:
        return None, fault


def _has_a_leaf(file: SegmentFile, keys: Ranges) -> bool:
    leaves = (leaf for _, page in file.pages() if page for leaf in page.leaves)
    return any(not leaf.blank and keys.covers(leaf.key, leaf.key) for leaf in leaves)


def _chunks(file: SegmentFile) -> Iterator[tuple[list[Leaf], list[bytes]]]:
    """Yields the leaves of a few pages at a time, with the nodes of those that cannot be read."""
    leaves = list[Leaf]()
    unreadable = list[bytes]()
    weight = 0
    for row, (node, page) in zip(file.rows, file.pages(), strict=True):
        if page is None:
            unreadable.append(node)
        else:
            leaves += page.leaves
        if (weight := weight + row.samples + row.leaves + row.expanded // 16) >= _CHUNK_SAMPLES:
            yield leaves, unreadable
            leaves = []
            unreadable = []
            weight = 0
    if weight:
        yield leaves, unreadable
