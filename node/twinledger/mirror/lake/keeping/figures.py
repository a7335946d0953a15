"""Derives the lake's totals, and the sample to which each correction applies.

All of it runs within the caller's transaction, so no query sees a correction without its effect.
"""

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.core.twins.series.totals import sample_bytes
from twinledger.mirror.database.values import sample_of, value_of
from twinledger.mirror.lake.keeping.rows import ORDER, table_of
from twinledger.mirror.lake.keeping.store import Store
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import OF_DAY, DayId, File, Kind
from twinledger.mirror.lake.statements import TARGET, among, corrected, summed, widest

SPANS: Final = (16, 256)
"""The days of wider totals. With them, the latest values of ten years are in about 30 files."""
_PART_ROWS: Final = 50_000
_MOMENT: Final = f"slot >> {SERIES_SHIFT} AS series, time_us AS moment"
_AT_MOMENT: Final = f"ON slot >> {SERIES_SHIFT} = series AND time_us = moment"


def apply_corrections(work: Work, day: int, samples: list[File], corrections: list[File]) -> None:
    """Matches anew the corrections at the series and times of new files, which count already.

    A correction and its sample can be in two collections, and can arrive in any order.
    """
    store = work.store
    if not (files := store.manifest.files("kind = ? AND day = ?", Kind.CORRECTIONS, day)):
        return
    all_corrections = store.scan(Kind.CORRECTIONS, files)
    moments = f"""(SELECT {_MOMENT} FROM {store.scan(Kind.CORRECTIONS, corrections)} UNION
        SELECT {_MOMENT} FROM {store.scan(Kind.SAMPLES, samples)}
        SEMI JOIN (SELECT {_MOMENT} FROM {all_corrections}) {_AT_MOMENT})"""
    touched = f"(FROM {all_corrections} SEMI JOIN {moments} {_AT_MOMENT})"
    parts = -(-store.rows(f"SELECT count(*) FROM {touched}")[0][0] // _PART_ROWS)
    matched = defaultdict[DayId, list[File]](list)
    slots = defaultdict[DayId, set[int]](set)
    for part in range(parts):
        part_query = (
            f"(FROM {touched} WHERE hash(slot >> {SERIES_SHIFT}, time_us) % {parts} = {part})"
        )
        for at, rows in _match_part(work, day, part_query, slots).items():
            matched[at] += store.write(Kind.CORRECTIONS, at, [table_of(Kind.CORRECTIONS, rows)])
    for at, new in matched.items():
        old = store.manifest.files_of(Kind.CORRECTIONS, at)
        kept = f"FROM {store.scan(Kind.CORRECTIONS, old)} ANTI JOIN {moments} {_AT_MOMENT}"
        query = f"FROM ({kept} UNION ALL {store.scan(Kind.CORRECTIONS, new)}) ORDER BY {ORDER}"
        store.replace(old, store.write_query(Kind.CORRECTIONS, at, query))
    for at, changed in slots.items():
        sum_day(store, at, sorted(changed))


def _match_part(
    work: Work, day: int, query: str, slots: dict[DayId, set[int]]
) -> dict[DayId, list[Any]]:
    """Returns a query's corrections with their targets, and adds slots that may have changed."""
    store = work.store
    result = defaultdict[DayId, list[Any]](list)
    if not (corrections := store.rows(f"FROM {query} ORDER BY {ORDER}")):
        return result
    first = corrections[0][0] >> SERIES_SHIFT << SERIES_SHIFT
    last = corrections[-1][0]
    near = "kind = ? AND day = ? AND last_slot >= ? AND first_slot <= ?"
    files = store.manifest.files(near, Kind.SAMPLES, day, first, last)
    recorded = store.scan(Kind.SAMPLES, files, f"slot BETWEEN {first} AND {last}")
    moments = f"(SELECT {_MOMENT} FROM {query})"
    samples = store.rows(f"FROM {recorded} SEMI JOIN {moments} {_AT_MOMENT} ORDER BY {ORDER}")
    with work.state() as state:

        @cache
        def binding(slot: int) -> tuple[DayId, object]:
            if (named := find_binding(state, slot)) is None:
                raise LedgerError(Code.DATA_DAMAGED, "a sample has no binding")
            binding = named[2]
            group = slot >> SERIES_SHIFT, binding.from_us, binding.is_held_by(work.member)
            return DayId(binding.collection, day), group

        for row in _matched(samples, corrections, lambda slot: binding(slot)[1]):
            result[binding(row[0])[0]].append(row)
        for slot, *_ in samples:
            slots[binding(slot)[0]].add(slot)
    return result


def _matched(
    samples: list[Any], corrections: list[Any], group_of: Callable[[int], object]
) -> Iterator[tuple[Any, ...]]:
    """Yields corrections with their targets, by the rule of `segments.merging.corrected`."""
    heaps = defaultdict[object, list[Any]](list)
    for slot, time_us, segment, position, height, _, number, _, json in samples:
        value = sample_bytes(time_us, sample_of(number, json))
        heaps[group_of(slot), value].append((slot, segment, position, height))
    for row in corrections:
        slot, time_us, segment, _, _, _, number, _, json, withdrawn, old, *_ = row
        candidates = heaps[group_of(slot), sample_bytes(time_us, value_of(old))]
        target = (None,) * len(TARGET)
        if candidates and candidates[0][:2] <= (slot, segment):
            target = heapq.heappop(candidates)
            if not withdrawn:
                value = sample_bytes(time_us, sample_of(number, json))
                heapq.heappush(heaps[group_of(slot), value], target)
        yield *row[: -len(TARGET)], *target


def write_totals(
    store: Store, at: DayId, totals: Sequence[File], samples: Sequence[File]
) -> list[File]:
    """Writes the totals over the given files, without corrections."""
    query = summed(store.scan(Kind.TOTALS, totals), store.scan(Kind.SAMPLES, samples))
    return store.write_query(Kind.TOTALS, at, f"FROM {query} ORDER BY slot")


def sum_day(store: Store, at: DayId, recounted: Sequence[int] = ()) -> None:
    """Adds a day's new samples to its totals, and counts the ascending slots `recounted` afresh."""
    manifest = store.manifest
    chosen = among("slot", recounted)
    files = manifest.files_of(Kind.SAMPLES, at)
    fresh = [file for file in files if not file.is_summed]
    samples = store.scan(Kind.SAMPLES, fresh, f"NOT {chosen}")
    if recounted:
        near = [
            file
            for file in files
            if file.first_slot <= recounted[-1] and file.last_slot >= recounted[0]
        ]
        changes = manifest.files("kind = ? AND day = ?", Kind.CORRECTIONS, at.day)
        effects = store.scan(Kind.CORRECTIONS, changes, among("target_slot", recounted))
        anew = corrected(store.scan(Kind.SAMPLES, near, chosen), effects)
        samples = f"({samples} UNION ALL BY NAME {anew})"
    earlier = store.scan(Kind.TOTALS, manifest.files_of(Kind.TOTALS, at), f"NOT {chosen}")
    new = store.write_query(Kind.TOTALS, at, f"FROM {summed(earlier, samples)} ORDER BY slot")
    store.replace(totals_with(store, at), new)
    for file in fresh:
        manifest.run("UPDATE files SET is_summed = 1 WHERE id = ?", file.id)


def totals_with(store: Store, at: DayId) -> list[File]:
    """Returns the files of totals that include a day."""
    starts = ", ".join(str(at.day - at.day % span) for span in (1, *SPANS))
    condition = f"kind = ? AND day IN ({starts}) AND collection = ? AND last_day >= ?"
    return store.manifest.files(condition, Kind.TOTALS, *at)


def sum_span(store: Store, start: DayId, span: int) -> None:
    """Writes the totals of a span of days, unless one run has them already."""
    last = start.day + span - 1
    if store.manifest.files(f"kind = ? AND {OF_DAY} AND last_day = ?", Kind.TOTALS, *start, last):
        return
    condition = "kind = ? AND collection = ? AND day BETWEEN ? AND ? AND last_day <= ?"
    files = widest(store.manifest.files(condition, Kind.TOTALS, *start, last, last))
    if len({file.run for file in files}) > 1:
        new = write_totals(store, start, files, [])
        store.replace([], [file._replace(last_day=last) for file in new])
