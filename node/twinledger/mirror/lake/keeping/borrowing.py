"""Recovers from a day's seal the segments that the node no longer has."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from typing import Final

import pyarrow as pa

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import member_of
from twinledger.core.ledger.state import StateView
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf, Omission, SealedCorrection, bad_segment
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.days import Seal
from twinledger.core.twins.private.keys import HOURS, MISSING_KEY, PART_MASK, key_range, slot_of
from twinledger.mirror.lake.keeping import figures, loans, rows
from twinledger.mirror.lake.keeping.intake import (
    CALLS_MAX,
    EVERYTHING,
    NOTHING,
    Ranges,
    note_taken,
    retry_later,
)
from twinledger.mirror.lake.keeping.seal_files import SealCopy, by_segment, fetched, part_of
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, DayId, File, Kind
from twinledger.mirror.lake.statements import among

_FOREIGN_WAIT_US: Final = HOUR_US
_ENTRIES_CACHED: Final = 1 << 14


def is_discredited(seal: Seal, member: str) -> bool:
    """Returns whether a seal is disputed, and a member does not vouch for it itself."""
    return bool(seal.disputed) and member not in seal.vouchers


def disputes(seal: Seal, member: str) -> bool:
    """Returns whether a member disputes a seal."""
    return any(member_of(identity) == member for identity in seal.disputed)


def may_borrow(work: Work, at: DayId, seal: Seal) -> bool:
    """Returns whether to use a seal now. Other members' word must do only if segments are gone."""
    query = f"""SELECT count(*), count(version), count(retry_us), max(missed_us),
        max(retry_us IS NOT NULL AND missed_us IS NULL)
        FROM segments WHERE {OF_DAY} AND number <= ?"""
    (counts,) = work.store.manifest.run(query, *at, seal.segments)
    listed, tried, missing, missed_us, is_unasked = counts  # for a part that was just given back
    if listed < seal.segments or is_unasked or is_discredited(seal, work.member):
        return False
    if work.member in seal.vouchers:
        return True
    if not missing:  # repeats are not asked for, so the lake lacks nothing else
        return False
    if missing == tried >= min(listed, CALLS_MAX):
        return True
    return bool(tried == listed and work.now_us - missed_us >= _FOREIGN_WAIT_US)


def borrow(work: Work, at: DayId, seal: Seal) -> None:
    """Adds what a seal has, and the lake lacks.

    Raises:
        LedgerError: BAD_SEGMENT if it is plainly false; CONTENT_QUOTA.
    """
    work.borrowed = at
    try:
        with fetched(work, at, seal) as copy:
            _SealBorrower(copy).run()
    finally:
        work.borrowed = None


class _SealBorrower:
    def __init__(self, copy: SealCopy) -> None:
        self._copy = copy
        self._work = copy.work
        self._at = copy.at
        manifest, count = copy.work.store.manifest, copy.seal.segments
        query = f"SELECT number, height, version FROM segments WHERE {OF_DAY} AND number <= ?"
        segments = manifest.run(query, *copy.at, count)
        self._heights = {number: height for number, height, _ in segments}
        self._entry = lru_cache(_ENTRIES_CACHED)(partial(manifest.entry, copy.at))
        self._missing = manifest.omissions(copy.at, "segment <= ? AND code = ?", count, MISSING)
        self._absent = [
            omission.segment
            for omission in self._missing
            if (omission.first_key, omission.last_key)
            == key_range(self._entry(omission.segment).root)
        ]
        whole = [number for number, _, version in segments if not version] + self._absent
        self._wanted = by_segment(self._missing) | dict.fromkeys(whole, EVERYTHING)
        self._wants_all = len(whole) == count
        self._is_foreign = copy.work.member not in copy.seal.vouchers
        self._judge = Judge(copy.at.collection)
        self._omissions: list[Omission] = []
        self._corrections: list[File] = []
        self._sealer = member_of(copy.seal.sealer)
        self._weight = 0
        self._room_bytes = None
        if self._is_foreign:  # the own member has vouched only for what fitted into a lake
            self._room_bytes = copy.work.quotas.room_bytes(self._sealer, copy.work.now_us)

    def _use_room(self, size: int) -> None:
        if self._room_bytes is not None:
            self._room_bytes -= size
            if self._room_bytes <= 0:
                message = f"It exceeds the room for {self._sealer}, which --series-quota-mib sets."
                raise LedgerError(Code.CONTENT_QUOTA, message=message)

    def _write(self, kind: Kind, tables: Iterable[pa.Table]) -> list[File]:
        def weighed() -> Iterator[pa.Table]:
            for table in tables:
                self._weight += table.nbytes
                yield table

        return self._work.store.write(
            kind, self._at, weighed(), lambda file: self._use_room(file.size)
        )

    def run(self) -> None:
        work = self._work
        at = self._at
        store = self._work.store
        seal = self._copy.seal
        self._use_room(0)
        files = self._write(Kind.SAMPLES, self._tables())
        omissions = {number: list[Omission]() for number in self._wanted}
        clipped = [
            part
            for omission in self._omissions
            if omission.segment in omissions
            for part in self._wanted[omission.segment].clip(omission)
        ]
        whole, parts = self._lent(
            by_segment(omission for omission in clipped if omission.code == MISSING)
        )
        lent = by_segment(parts) | dict.fromkeys(whole, EVERYTHING)
        self._require_within(lent, files + self._corrections)
        for omission in clipped:
            if omission.code == MISSING or (
                omission.segment in lent and any(lent[omission.segment].clip(omission))
            ):
                omissions[omission.segment].append(omission)
        left_out = sorted(omission for group in omissions.values() for omission in group)
        if not (files or self._corrections) and left_out == sorted(self._missing):
            return
        totals = [
            new for file in work.paced(files) for new in figures.write_totals(store, at, [], [file])
        ]
        with store.manifest.transaction():
            store.replace([], files + self._corrections + totals)
            figures.sum_day(store, at)
            figures.apply_corrections(work, at.day, files, self._corrections)
            checked = seal.root if self._wants_all else b""
            store.manifest.set_day(at, checked_root=checked)
            work.quotas.charge(at, self._sealer, self._weight, len(left_out))
            loans.note(work, at, seal, whole, parts)
            note_taken(work, at, omissions)  # it goes on asking for the segments of those parts
            if self._is_foreign and (absent := {*whole} & {*self._absent}):
                retry_later(work, at, min(absent), work.now_us)  # its arrival ends the loan

    def _lent(self, lacking: dict[int, Ranges]) -> tuple[list[int], list[Omission]]:
        """Returns the whole segments, and the parts of others, that are wanted and in the seal."""
        whole = [number for number, keys in self._wanted.items() if keys is EVERYTHING]
        wanted = [
            omission
            for omission in self._missing
            if self._wanted[omission.segment] is not EVERYTHING
        ]
        entries = map(self._entry, lacking.keys() & whole)
        wanted += (
            Omission.of_node(entry, Code.CONTENT_UNAVAILABLE, entry.root) for entry in entries
        )
        parts = [
            omission._replace(first_key=first, last_key=last)
            for omission in wanted
            for first, last in lacking.get(omission.segment, NOTHING).outside(
                omission.first_key, omission.last_key
            )
        ]
        return [segment for segment in whole if segment not in lacking], parts

    def _require_within(self, lent: dict[int, Ranges], files: list[File]) -> None:
        """Raises BAD_SEGMENT for a row outside the loan, which no dispute would drop."""
        store = self._work.store
        partly = sorted(segment for segment in self._wanted if lent.get(segment) is not EVERYTHING)
        leaves = f"SELECT DISTINCT segment, slot + time_us // {HOUR_US} % {HOURS}"
        for file in self._work.paced(files if partly else []):
            scanned = store.scan(Kind(file.kind), [file], among("segment", partly))
            for number, key in store.rows(f"{leaves} FROM {scanned}"):
                if not lent.get(number, NOTHING).covers(key, key):
                    raise bad_segment("the seal has samples that it calls missing")

    def _tables(self) -> Iterator[pa.Table]:
        for leaves in self._copy.pages():
            self._copy.add_omissions(leaves, self._omissions)
            hours = [
                leaf for leaf in leaves if leaf.key != MISSING_KEY and leaf.key & PART_MASK < HOURS
            ]
            with self._work.state() as state:
                if not (all(map(self._is_well_formed, hours)) and self._count(state, hours)):
                    raise bad_segment("the seal has samples that cannot count")
            if not self._wants_all:
                hours = [part_of(hour, self._wanted, inside=True) for hour in hours]
            if any(hour.notes for hour in hours):
                table = rows.correction_table(hours, self._heights)
                self._corrections += self._write(Kind.CORRECTIONS, [table])
            if any(hour.values for hour in hours):
                yield rows.sample_table(hours, self._heights)

    def _is_well_formed(self, leaf: Leaf) -> bool:
        try:
            notes = list(map(SealedCorrection.read, leaf.notes))
        except LedgerError:
            return False
        for numbers in (leaf.segments, [note.segment for note in notes]):
            if numbers != sorted(numbers) or not self._heights.keys() >= set(numbers):
                return False
        times_us = leaf.times_us + [note.change.time_us for note in notes]
        hour = self._at.day * HOURS + (leaf.key & PART_MASK)
        is_within = bool(times_us) and min(times_us) // HOUR_US == hour == max(times_us) // HOUR_US
        return is_within and len(leaf.segments) == len(leaf.values)

    def _count(self, state: StateView, hours: list[Leaf]) -> bool:
        """Returns whether leaves are of this collection, and pass the judge if nobody here did."""
        if not self._is_foreign:
            named = [find_binding(state, slot) for slot in {slot_of(hour.key) for hour in hours}]
            return all(
                binding and binding[2].collection == self._at.collection for binding in named
            )
        segments = defaultdict[int, list[Leaf]](list)
        for leaf in hours:
            parts = defaultdict[int, Leaf](partial(Leaf, leaf.key))
            for time_us, value, number in zip(
                leaf.times_us, leaf.values, leaf.segments, strict=True
            ):
                parts[number].times_us.append(time_us)
                parts[number].values.append(value)
            for note in leaf.notes:
                parts[note[4]].notes.append(note[:4])
            for number, part in parts.items():
                segments[number].append(part)
        judge = partial(self._judge.leaves, state, self._at.day)
        return not any(
            judge(self._entry(number), leaves)[1] for number, leaves in sorted(segments.items())
        )
