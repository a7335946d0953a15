"""Makes a seal from the lake, and compares another member's seal with the lake, page by page."""

import heapq
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import lru_cache, partial
from hashlib import sha256
from itertools import chain, compress
from typing import Final

import pyarrow as pa

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.files import SEAL, SegmentFile
from twinledger.core.segments.leaves import Leaf, Omission, bad_segment
from twinledger.core.segments.merging import first_difference, merge_hours, seal_leaves
from twinledger.core.twins.private.days import Seal, SegmentEntry
from twinledger.core.twins.private.keys import (
    HOURS,
    MISSING_KEY,
    OMITTED_PART,
    PART_MASK,
    key_range,
    slot_of,
)
from twinledger.mirror.database.values import sample_of, value_of
from twinledger.mirror.lake.keeping.compaction import limit_runs
from twinledger.mirror.lake.keeping.intake import OMISSIONS_MAX, Ranges, is_hidden
from twinledger.mirror.lake.keeping.rows import leaves_of, pc
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, SUMMARIZED, DayId, Kind
from twinledger.mirror.lake.node_calls import NodeCalls

_SLICE_ROWS: Final = 1 << 15
_HASHED_BYTES: Final = 1 << 20
_LACKS_SERIES: Final = (
    Code.SERIES_ERASED,
    "the node's copy of the seal lacks a series. If a recovery has undone an erasure, repeat it",
)


class Verdict(Enum):
    """How a seal compares with the lake."""

    SAME = auto()
    FALSE = auto()
    OUTDATED = auto()
    """The seal is true, but omits as missing bytes that the lake has."""
    UNKNOWN = auto()
    """It has bytes that the lake misses."""


def by_segment(omissions: Iterable[Omission]) -> dict[int, Ranges]:
    """Returns the keys that `omissions` stand for, by segment."""
    grouped = defaultdict[int, list[Omission]](list)
    for omission in omissions:
        grouped[omission.segment].append(omission)
    return {segment: Ranges(group) for segment, group in grouped.items()}


def part_of(leaf: Leaf, ranges: dict[int, Ranges], *, inside: bool) -> Leaf:
    """Returns what a seal's hour has within the key `ranges` of segments, or outside them."""
    named = ranges.keys() & {*leaf.segments, *(note[4] for note in leaf.notes)}
    covered = {segment for segment in named if ranges[segment].covers(leaf.key, leaf.key)}
    chosen = [(segment in covered) == inside for segment in leaf.segments]
    times_us, values, segments = (
        list(compress(column, chosen)) for column in (leaf.times_us, leaf.values, leaf.segments)
    )
    notes = [note for note in leaf.notes if (note[4] in covered) == inside]
    return Leaf(leaf.key, times_us, values, segments, notes)


def _covers(ranges: dict[int, Ranges], omission: Omission) -> bool:
    return omission.segment in ranges and ranges[omission.segment].covers(
        omission.first_key, omission.last_key
    )


def _own_omissions(work: Work, at: DayId, segments: int, hidden: set[int]) -> list[Omission]:
    omissions = work.store.manifest.omissions(at, "segment <= ? LIMIT ?", segments, OMISSIONS_MAX)
    if len(omissions) == OMISSIONS_MAX or any(
        omission.hours & SUMMARIZED for omission in omissions
    ):
        raise LedgerError(Code.TOO_LARGE, f"{OMISSIONS_MAX:,} or more of its leaves do not count")
    return [omission for omission in omissions if not is_hidden(omission, hidden)]


@contextmanager
def own_leaves(
    work: Work, at: DayId, segments: int, hidden: set[int], missing: Iterable[Omission] = ()
) -> Iterator[Iterator[Leaf]]:
    """Yields the leaves of a seal of the lake as it is now, as if it lacked the parts `missing`."""
    limit_runs(work, at)
    store = work.store
    omissions = list(missing)
    ranges = by_segment(omissions)
    own = _own_omissions(work, at, segments, hidden)
    omissions += [omission for omission in own if not _covers(ranges, omission)]

    def covered(tables: Iterable[pa.Table]) -> Iterator[pa.Table]:
        for table in tables:
            kept = table.filter(pc.less_equal(table["segment"], segments))
            yield from (
                kept.slice(start, _SLICE_ROWS) for start in range(0, len(kept), _SLICE_ROWS)
            )

    # A correction that arrives in a pause replaces the day's file, so this reads a copy.
    corrections = store.read(store.manifest.files_of(Kind.CORRECTIONS, at))
    copy = store.read(store.write(Kind.CORRECTIONS, at, covered(corrections)))
    notes = _notes(copy, lru_cache(1_024)(partial(store.manifest.entry, at)))
    with store.merging(store.manifest.files_of(Kind.SAMPLES, at)) as tables:
        samples = _bounded(chain.from_iterable(map(leaves_of, work.paced(covered(tables)))))
        hours = merge_hours(heapq.merge(samples, notes, key=lambda leaf: leaf.key))
        if ranges:
            hours = (part_of(hour, ranges, inside=False) for hour in hours)
        held = (
            hour
            for hour in hours
            if (hour.values or hour.notes) and slot_of(hour.key) not in hidden
        )
        yield seal_leaves(held, omissions)


def _bounded(pieces: Iterable[Leaf]) -> Iterator[Leaf]:
    key = count = 0
    for piece in pieces:
        key, count = piece.key, len(piece.values) + (count if piece.key == key else 0)
        if count > SEAL.page_samples:
            raise LedgerError(Code.TOO_LARGE, "one hour of a series exceeds a seal's page")
        yield piece


def _notes(tables: Iterable[pa.Table], entry: Callable[[int], SegmentEntry]) -> Iterator[Leaf]:
    for row in chain.from_iterable(table.to_pylist() for table in tables):
        new = [] if row["withdrawn"] else [sample_of(row["number"], row["json"])]
        note = [row["time_us"], value_of(row["old_json"]), new, row["reason"], row["segment"]]
        key = row["slot"] | row["time_us"] // HOUR_US % HOURS
        yield Leaf(key, notes=[[*note, entry(row["segment"]).details]])


@dataclass(frozen=True, slots=True)
class SealCopy:
    """A seal's file from the node.

    Reading it raises BAD_SEGMENT for its sealer's faults, and SERIES_ERASED for this copy's.
    """

    work: Work
    at: DayId
    seal: Seal
    file: SegmentFile
    is_original: Callable[[], bool]
    hidden: set[int]

    def pages(self) -> Iterator[list[Leaf]]:
        """Yields the leaves that the member may hold."""
        for node, page in self.work.paced(self.file.pages()):
            first, last = map(slot_of, key_range(node))
            if first == last and first in self.hidden:
                continue
            leaves = (
                [leaf for leaf in page.leaves if slot_of(leaf.key) not in self.hidden]
                if page
                else []
            )
            if page is None or any(leaf.blank for leaf in leaves):
                raise _unreadable(True) if self.is_original() else LedgerError(*_LACKS_SERIES)
            yield leaves

    def add_omissions(self, leaves: Iterable[Leaf], omissions: list[Omission]) -> None:
        """Adds the omissions in `leaves` to a list. Each must name a segment and its author."""
        for leaf in leaves:
            if leaf.key == MISSING_KEY or leaf.key & PART_MASK == OMITTED_PART:
                for omission in map(Omission.read, leaf.notes):
                    is_known = (
                        0 < omission.segment <= self.seal.segments
                        and omission.code in Code.__members__
                    )
                    entry = (
                        self.work.store.manifest.entry(self.at, omission.segment)
                        if is_known
                        else None
                    )
                    if entry is None or entry.origin.authors[0] != omission.author:
                        raise bad_segment("a seal's omission is false")
                    omissions.append(omission)
        if len(omissions) > OMISSIONS_MAX:
            raise LedgerError(Code.TOO_LARGE, "the seal has too many omissions")


def _unreadable(is_original: bool) -> LedgerError:
    code = Code.BAD_SEGMENT if is_original else Code.CONTENT_UNAVAILABLE
    return LedgerError(code, "a part of the seal cannot be read")


@contextmanager
def fetched(work: Work, at: DayId, seal: Seal) -> Iterator[SealCopy]:
    """Yields a seal whose digest is that of the lake's entries. Raises as a `SealCopy` does."""
    manifest = work.store.manifest
    if manifest.digest(at, seal.segments) != seal.digest:
        raise bad_segment("the seal's digest is not its day's")
    with work.store.temporary() as path, path.open("rb") as source:
        work.finish(work.start(NodeCalls.download, at, seal, path))
        size = path.stat().st_size

        def read(start: int, length: int) -> bytes:
            return os.pread(source.fileno(), length, start)

        def is_original() -> bool:  # asked again after a fault, which could be this disk's
            digest = sha256()
            for start in work.paced(range(0, size, _HASHED_BYTES)):
                digest.update(read(start, _HASHED_BYTES))
            return digest.digest() == seal.file

        try:
            file = SegmentFile(read, size, seal.root, SEAL, is_original=is_original())
        except LedgerError:
            raise _unreadable(is_original()) from None
        yield SealCopy(work, at, seal, file, is_original, set(manifest.hidden(at.collection)))


def compare(work: Work, at: DayId, seal: Seal) -> Verdict:
    """Compares a seal with the lake, whose hidden slots must be those of its block or later."""
    try:
        with fetched(work, at, seal) as copy:
            if _is_same(copy, []):
                return Verdict.SAME
            omissions: list[Omission] = []
            for leaves in copy.pages():
                copy.add_omissions(leaves, omissions)
            missing = [omission for omission in omissions if omission.code == MISSING]
            own = _own_omissions(work, at, seal.segments, copy.hidden)
            ranges = by_segment(missing)
            lacking = [omission for omission in own if omission.code == MISSING]
            if not all(_covers(ranges, omission) for omission in lacking):
                return Verdict.UNKNOWN
            if not _is_same(copy, missing):  # late bytes may have come since the first comparison
                return Verdict.FALSE
            return Verdict.SAME if sorted(missing) == sorted(lacking) else Verdict.OUTDATED
    except LedgerError as error:
        if error.code is not Code.BAD_SEGMENT:
            raise
        return Verdict.FALSE


def _is_same(copy: SealCopy, missing: list[Omission]) -> bool:
    with own_leaves(copy.work, copy.at, copy.seal.segments, copy.hidden, missing) as own:
        sealed = chain.from_iterable(copy.pages())
        return first_difference(sealed, own, copy.hidden.__contains__) is None
