"""Takes from a day's seal those segments that the node no longer has."""

from collections import defaultdict
from collections.abc import Iterator
from functools import lru_cache, partial
from typing import Final

import pyarrow as pa

from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.names import member_of
from twinledger.ledger.state import StateView
from twinledger.mirror.lake.keeping import figures, loans, rows
from twinledger.mirror.lake.keeping.intake import CALLS_MAX, EVERYTHING, note_taken, retry_later
from twinledger.mirror.lake.keeping.seal_files import SealCopy, by_segment, fetched, part_of
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import MISSING, OF_DAY, DayId, File, Kind
from twinledger.segments.judge import Judge
from twinledger.segments.leaves import Leaf, Omission, SealedCorrection, bad_segment
from twinledger.twins.private.bindings import find_binding
from twinledger.twins.private.days import Seal
from twinledger.twins.private.keys import HOURS, MISSING_KEY, PART_MASK, key_range, slot_of

_FOREIGN_WAIT_US: Final = HOUR_US
_ENTRIES_CACHED: Final = 1 << 14


def is_discredited(seal: Seal, member: str) -> bool:
    """Returns whether a seal is disputed, and a member does not vouch for it itself."""
    return bool(seal.disputed) and member not in seal.vouchers


def disputes(seal: Seal, member: str) -> bool:
    """Returns whether a member disputes a seal."""
    return any(member_of(each) == member for each in seal.disputed)


def may_borrow(work: Work, at: DayId, seal: Seal) -> bool:
    """Returns whether to use a seal now. Other members' word must do only if segments are gone."""
    query = f"""SELECT count(*), count(version), count(retry_us), max(missed_us) FROM segments
        WHERE {OF_DAY} AND number <= ?"""
    ((listed, tried, missing, missed_us),) = work.store.manifest.run(query, *at, seal.segments)
    if listed < seal.segments or not missing or is_discredited(seal, work.member):
        return False
    if work.member in seal.vouchers or missing == tried >= min(listed, CALLS_MAX):
        return True
    return bool(tried == listed and work.now_us - missed_us >= _FOREIGN_WAIT_US)


def borrow(work: Work, at: DayId, seal: Seal) -> None:
    """Adds what a seal has, and the lake lacks. Raises BAD_SEGMENT if it is plainly false."""
    work.borrowed = at
    try:
        with fetched(work, at, seal) as copy:
            _Borrowing(copy).run()
    finally:
        work.borrowed = None


class _Borrowing:
    def __init__(self, copy: SealCopy) -> None:
        self._copy, self._work, self._at = copy, copy.work, copy.at
        manifest, count = copy.work.store.manifest, copy.seal.segments
        query = f"SELECT number, height, version FROM segments WHERE {OF_DAY} AND number <= ?"
        segments = manifest.run(query, *copy.at, count)
        self._heights = {number: height for number, height, _ in segments}
        self._entry = lru_cache(_ENTRIES_CACHED)(partial(manifest.entry, copy.at))
        self._missing = manifest.omissions(copy.at, "segment <= ? AND code = ?", count, MISSING)
        self._absent = [
            it.segment
            for it in self._missing
            if (it.first_key, it.last_key) == key_range(self._entry(it.segment).root)
        ]
        whole = [number for number, _, version in segments if not version] + self._absent
        self._wanted = by_segment(self._missing) | dict.fromkeys(whole, EVERYTHING)
        self._wants_all = len(whole) == count
        self._is_foreign = copy.work.member not in copy.seal.vouchers
        self._judge = Judge(copy.at.collection)
        self._omissions: list[Omission] = []
        self._corrections: list[File] = []

    def run(self) -> None:
        work, at, store, seal = self._work, self._at, self._work.store, self._copy.seal
        files = store.write(Kind.SAMPLES, at, self._tables())
        omissions = {number: list[Omission]() for number in self._wanted}
        for each in self._omissions:
            if each.segment in omissions:
                omissions[each.segment] += self._wanted[each.segment].clip(each)
        left_out = sorted(each for group in omissions.values() for each in group)
        if not (files or self._corrections) and left_out == sorted(self._missing):
            return
        totals = [
            new for it in work.paced(files) for new in figures.write_totals(store, at, [], [it])
        ]
        with store.manifest.transaction():
            store.replace([], files + self._corrections + totals)
            figures.sum_day(store, at)
            figures.apply_corrections(work, at.day, files, self._corrections)
            note_taken(work, at, omissions)
            checked = seal.root if self._wants_all else b""
            store.manifest.set_day(at, checked_root=checked)
            whole = self._note_loan(left_out)
            if self._is_foreign and (absent := {*whole} & {*self._absent}):
                retry_later(work, at, min(absent), work.now_us)  # its arrival ends the loan

    def _note_loan(self, left_out: list[Omission]) -> list[int]:
        """Notes all that was wanted and that the seal has, and returns the whole segments."""
        lacking = by_segment(each for each in left_out if each.code == MISSING)

        def has(number: int, first: int, last: int) -> bool:
            return not (number in lacking and lacking[number].covers(first, last))

        whole = [number for number, keys in self._wanted.items() if keys is EVERYTHING]
        whole = [each for each in whole if has(each, *key_range(self._entry(each).root))]
        parts = (each for each in self._missing if self._wanted[each.segment] is not EVERYTHING)
        parts = (each for each in parts if has(each.segment, each.first_key, each.last_key))
        loans.note(self._work, self._at, self._copy.seal, whole, parts)
        return whole

    def _tables(self) -> Iterator[pa.Table]:
        for leaves in self._copy.pages():
            self._copy.add_omissions(leaves, self._omissions)
            hours = [it for it in leaves if it.key != MISSING_KEY and it.key & PART_MASK < HOURS]
            with self._work.state() as state:
                if not (all(map(self._is_well_formed, hours)) and self._count(state, hours)):
                    raise bad_segment("the seal has samples that cannot count")
            if not self._wants_all:
                hours = [part_of(each, self._wanted, inside=True) for each in hours]
            if any(each.notes for each in hours):
                table = rows.correction_table(hours, self._heights)
                self._corrections += self._work.store.write(Kind.CORRECTIONS, self._at, [table])
            if any(each.values for each in hours):
                yield rows.sample_table(hours, self._heights)

    def _is_well_formed(self, leaf: Leaf) -> bool:
        try:
            notes = list(map(SealedCorrection.read, leaf.notes))
        except LedgerError:
            return False
        for numbers in (leaf.segments, [each.segment for each in notes]):
            if numbers != sorted(numbers) or not self._heights.keys() >= set(numbers):
                return False
        times_us = leaf.times_us + [each.change.time_us for each in notes]
        hour = self._at.day * HOURS + (leaf.key & PART_MASK)
        is_within = bool(times_us) and min(times_us) // HOUR_US == hour == max(times_us) // HOUR_US
        return is_within and len(leaf.segments) == len(leaf.values)

    def _count(self, state: StateView, hours: list[Leaf]) -> bool:
        """Returns whether leaves are of this collection, and pass the judge if nobody here did."""
        if not self._is_foreign:
            named = [find_binding(state, slot) for slot in {slot_of(each.key) for each in hours}]
            return all(it and it[2].collection == self._at.collection for it in named)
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
        return not any(judge(self._entry(number), it)[1] for number, it in sorted(segments.items()))
