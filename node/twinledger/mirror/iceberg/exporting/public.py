"""Updates the public tables from the blocks: rebuilds damaged days, appends, and merges."""

import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator
from itertools import chain, pairwise
from typing import Any, Final

import pyarrow as pa

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.database.lake_index import PUBLIC_CORRECTIONS, PUBLIC_SAMPLES, LakeFile
from twinledger.mirror.database.position import read_position
from twinledger.mirror.iceberg import files, public_rows
from twinledger.mirror.iceberg.exporting.draft import TURN_SECONDS, Draft
from twinledger.mirror.lake.keeping.rows import in_order, merged, pc

_BATCH_BYTES: Final = 48 << 20
_REBUILT_DAYS: Final = 4
_FACTOR: Final = 8
_SMALL_ROWS: Final = 1 << 12
_LARGE_ROWS: Final = 1 << 20
_MERGE_ROWS: Final = 1 << 14


def export_public(draft: Draft) -> bool:
    """Commits one turn's work, and returns whether more is ready."""
    with draft.site.reading() as connection:
        notes = {"history-from": read_position(connection).history_from}
    if damaged := sorted({file.day for file in draft.files if file.damaged}):
        _rebuild(draft, damaged)
        draft.commit(draft.state.public_height, notes)
        return True
    first = draft.state.public_height + 1
    end_s = time.monotonic() + TURN_SECONDS
    left = range(first, draft.newest + 1)
    samples, left = _batch(draft, left, end_s)
    height = left.start - 1
    slots = defaultdict[int, list[int]](list)
    with draft.site.reading() as connection:
        for day, slot in sorted(public_rows.corrected_slots(connection, range(first, height + 1))):
            slots[day].append(slot)
    for day, day_slots in slots.items():
        _correct(draft, day, day_slots, height)
    _append(draft, samples, height)
    draft.commit(height, notes)
    end_s = time.monotonic() + TURN_SECONDS
    is_late = False
    for day in list(draft.days):
        while not is_late and (runs := _runs_to_merge(draft, day)):
            _merge(draft, day, runs)
            is_late = time.monotonic() > end_s
    draft.commit(height, notes, merges=True)
    return bool(left) or is_late


def _batch(draft: Draft, heights: range, end_s: float) -> tuple[pa.Table, range]:
    """Returns the samples of as many blocks as fit, and the heights left."""
    tables = [files.SAMPLES.empty_table()]
    while heights:
        with draft.site.reading() as connection:
            table, heights = public_rows.recorded(connection, heights)
        tables.append(table)
        if sum(table.nbytes for table in tables) > _BATCH_BYTES or time.monotonic() > end_s:
            break
    return pa.concat_tables(tables), heights


def _append(
    draft: Draft, recorded: pa.Table, height: int, only: Container[int] | None = None
) -> None:
    (samples,) = _at_height(draft, [recorded], height)
    days = pc.divide(samples["time_us"], DAY_US).combine_chunks()
    order = pc.sort_indices(days)
    samples = samples.combine_chunks()
    runs = pc.run_end_encode(days.take(order))
    spans = pairwise([0, *runs.run_ends.to_pylist()])
    for day, (start, end) in zip(runs.values.to_pylist(), spans, strict=True):
        if only is None or day in only:
            rows = _narrowed(in_order([_widened(samples.take(order[start:end]))]))
            draft.days[day] += draft.upload(files.encode(PUBLIC_SAMPLES, day, [rows]))


def _at_height(draft: Draft, tables: Iterable[pa.Table], height: int) -> Iterator[pa.Table]:
    for table in tables:
        with draft.site.reading() as connection:
            result = public_rows.at_height(connection, table, height)
        yield result


def _correct(draft: Draft, day: int, slots: list[int], height: int) -> None:
    """Rewrites a day's corrections, and its files that may have any of the ascending `slots`."""
    for file in _of_day(draft, day, PUBLIC_SAMPLES):
        if bisect_left(slots, file.first_slot) < bisect_left(slots, file.last_slot + 1):
            rows = _at_height(draft, files.read_whole(draft.site.store, file), height)
            new = draft.upload(files.encode(PUBLIC_SAMPLES, day, rows, file.run, divides=False))
            draft.replace(
                day, [file], [lake_file._replace(position=file.position) for lake_file in new]
            )
    with draft.site.reading() as connection:
        changes = public_rows.corrections(connection, range(height + 1), day)
        encoded = list(files.encode(PUBLIC_CORRECTIONS, day, changes))
    draft.replace(day, _of_day(draft, day, PUBLIC_CORRECTIONS), draft.upload(encoded))


def _blocks_of(draft: Draft, day: int) -> Iterator[tuple[int, int]]:
    """Yields the first and last heights of ranges that have all samples of a day."""
    height = draft.state.public_height
    for file in draft.days[day]:
        # A cut may have undone the withdrawal of a sample that no file has any more.
        is_undone = file.table_name == PUBLIC_CORRECTIONS and file.last_height > height
        if (first := 0 if is_undone else file.first_height) <= height:
            yield first, min(file.last_height, height)


def _rebuild(draft: Draft, damaged: list[int]) -> None:
    """Derives the first damaged days from their blocks again, and all that need no other blocks."""
    spans = {span for day in damaged[:_REBUILT_DAYS] for span in _blocks_of(draft, day)}
    start = min(spans, default=(0, 0))[0]
    end = max((last for _, last in spans), default=0)
    days = set[int]()
    height = draft.state.public_height
    for day in damaged:
        own = list(_blocks_of(draft, day))
        if all(start <= first and last <= end for first, last in own):
            spans.update(own)
            days.add(day)
            del draft.days[day]
            _correct(draft, day, [], height)
    left = range(0)
    for first, last in sorted(spans):
        left = range(max(first, left.stop), max(last + 1, left.stop))
        while left:
            samples, left = _batch(draft, left, time.monotonic() + TURN_SECONDS)
            _append(draft, samples, height, days)


def _runs_to_merge(draft: Draft, day: int) -> list[list[LakeFile]]:
    """Returns eight runs of about one size, or the smallest of a day that has been quiet."""
    samples = _of_day(draft, day, PUBLIC_SAMPLES)
    by_name = defaultdict[str, list[LakeFile]](list)
    for file in sorted(samples, key=lambda lake_file: lake_file.position):
        by_name[file.run].append(file)
    runs = sorted(by_name.values(), key=_rows)
    tiers = defaultdict[int, list[Any]](list)
    for run in runs:
        tiers[tier := len(f"{max(_rows(run), _SMALL_ROWS):o}")].append(run)
        if len(tiers[tier]) == _FACTOR:
            return tiers[tier]
    quiet_ms = (draft.site.clock_us() - HOUR_US) // 1_000
    if not runs or any(sample.revision > quiet_ms for sample in samples):
        return []
    if _rows(runs[-1]) > max(_FACTOR * sum(map(_rows, runs[:-1])), _LARGE_ROWS):
        runs.pop()
    return runs[:_FACTOR] if len(runs) > 1 else []


def _merge(draft: Draft, day: int, runs: list[list[LakeFile]]) -> None:
    def rows(run: list[LakeFile]) -> Iterator[pa.Table]:
        groups = chain.from_iterable(files.read_groups(draft.site.store, file) for file in run)
        for group in map(_widened, groups):
            yield from (group[at : at + _MERGE_ROWS] for at in range(0, len(group), _MERGE_ROWS))

    new = draft.upload(files.encode(PUBLIC_SAMPLES, day, map(_narrowed, merged(map(rows, runs)))))
    draft.replace(day, chain.from_iterable(runs), new)


def _widened(rows: pa.Table) -> pa.Table:
    """Leaves room for the hours between two slots, as `in_order` and `merged` expect."""
    return rows.set_column(0, "slot", pc.multiply(rows["slot"], DAY_US // HOUR_US))


def _narrowed(rows: pa.Table) -> pa.Table:
    return rows.set_column(0, "slot", pc.divide(rows["slot"], DAY_US // HOUR_US))


def _of_day(draft: Draft, day: int, table_name: str) -> list[LakeFile]:
    return [file for file in draft.days[day] if file.table_name == table_name]


def _rows(run: list[LakeFile]) -> int:
    return sum(file.row_count for file in run)
