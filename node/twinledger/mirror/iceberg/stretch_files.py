"""Reads the samples of `stretches` from the lake, and raises if any is missing."""

from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from itertools import groupby, islice, repeat
from operator import attrgetter
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
from sqlalchemy import Connection

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.database.connecting import refuse_when_late
from twinledger.mirror.database.lake_index import (
    FILES,
    PUBLIC_SAMPLES,
    LakeFile,
    read_files,
    read_state,
)
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.stretches import Stretch
from twinledger.mirror.iceberg import files
from twinledger.mirror.iceberg.stores import Store, open_store
from twinledger.mirror.lake.keeping.rows import pc

WAIT_SECONDS = 4.0
"""How long a query with a time limit waits for one row group."""
_PATIENT_SECONDS: Final = 60.0
_AHEAD: Final = 4
_CACHED_BYTES_MAX: Final = 32 << 20
_CACHED_GROUPS_MAX: Final = 16
_PART_ROWS: Final = 20_000
_COLUMNS: Final = (
    "slot",
    "time_us",
    "segment",
    "position",
    "type",
    "number",
    "text",
    "json",
    "height",
)
"""The columns of `sample_rows`."""

_threads: Final = ThreadPoolExecutor(2 * _AHEAD, thread_name_prefix="lake-reader")
_overdue: Final = dict[str, Future[Any]]()
"""A store's read that came too late. Until it ends no query waits, lest they take all threads."""


class _Day(NamedTuple):
    """The stretches of a day as columns, by series, and how many samples each still lacks."""

    from_us: int
    slots: Any
    first_us: Any
    last_us: Any
    first_version: Any
    last_version: Any
    lacking: Any


class _Group(NamedTuple):
    """A row group, and those stretches of its day that it may have."""

    file: LakeFile
    number: int
    day: _Day
    stretches: slice


def read(
    connection: Connection, stretches: Iterable[Stretch], cached: dict[Hashable, Any]
) -> Iterator[pa.Table]:
    """Yields the moved samples in parts. Only its end shows that they are complete.

    `cached` keeps the last row groups for the next call.

    Raises:
        LedgerError: LAKE_UNAVAILABLE, LAKE_DAMAGED or QUESTION_TOO_SLOW.
    """
    ordered = sorted(stretches, key=attrgetter("day_us", "series_id"))
    days = [_day(day_us, [*own]) for day_us, own in groupby(ordered, attrgetter("day_us"))]
    if not days:
        return
    if (state := read_state(connection)) is None:
        raise LedgerError(Code.LAKE_UNAVAILABLE, "the mirror's database names no lake")
    groups = (group for day in days for group in _groups(connection, day))
    for group, table in _fetched(connection, open_store(state.location), groups, cached):
        own = _members(group, table)
        yield from (own.slice(start, _PART_ROWS) for start in range(0, len(own), _PART_ROWS))
    for day in days:
        if day.lacking.any():
            raise damaged(day.from_us, "do not have the samples that were moved there")


def rows_of(part: pa.Table) -> list[Values]:
    """Returns a part as rows of `sample_rows`."""

    def values(column: Any) -> Any:
        if column.null_count == len(part):
            return repeat(None, len(part))
        return column.to_pylist() if column.null_count else column.to_numpy().tolist()

    return [*zip(*map(values, part.columns), strict=True)]


def figures_of(part: pa.Table, period: tuple[int, int], height: int) -> Values:
    """Returns the count, numbers, sum, min and max of a part in a period and up to a height."""
    times_us = part["time_us"].to_numpy()
    heights = part["height"].to_numpy()
    counts = (times_us >= period[0]) & (times_us < period[1]) & (heights <= height)
    numbers = part["number"].filter(counts)
    return len(numbers), *(
        aggregate(numbers).as_py() for aggregate in (pc.count, pc.sum, pc.min, pc.max)
    )


def damaged(day_us: int, problem: str) -> LedgerError:
    """Returns the error for the files of a day."""
    day = Timestamp(day_us).isoformat().partition("T")[0]
    return LedgerError(Code.LAKE_DAMAGED, f"the files of {day} {problem}")


def _day(from_us: int, stretches: Sequence[Stretch]) -> _Day:
    return _Day(
        from_us, *np.array([(*stretch[:5], stretch.samples) for stretch in stretches], np.int64).T
    )


def _groups(connection: Connection, day: _Day) -> Iterator[_Group]:
    listed = read_files(
        connection, FILES.table_name == PUBLIC_SAMPLES, FILES.day == day.from_us // DAY_US
    )
    if any(lake_file.damaged for lake_file in listed):
        raise damaged(day.from_us, "must be written again")
    for file in listed:
        for number, (first, last) in enumerate(files.group_slots(file)):
            start, end = np.searchsorted(day.slots, [first, last + 1])
            if start < end:
                yield _Group(file, number, day, slice(start, end))


def _fetched(
    connection: Connection, store: Store, groups: Iterator[_Group], cached: dict[Hashable, Any]
) -> Iterator[tuple[_Group, pa.Table]]:
    """Yields row groups, while other threads fetch the next few."""

    def begin(group: _Group) -> tuple[_Group, Future[pa.Table]]:
        if future := cached.pop((group.file.digest, group.number), None):
            return group, future
        if (overdue := _overdue.get(store.url)) and not overdue.done():
            raise _too_slow(store)
        return group, _threads.submit(files.read_group, store, group.file, group.number, _COLUMNS)

    is_limited = connection.get_execution_options().get("deadline") is not None
    pending = deque(map(begin, islice(groups, _AHEAD)))
    try:
        while pending:
            group, future = pending.popleft()
            if not wait([future], WAIT_SECONDS if is_limited else _PATIENT_SECONDS).done:
                _overdue[store.url] = future
                raise _too_slow(store)
            refuse_when_late(connection)
            yield group, future.result()
            cached[group.file.digest, group.number] = future
            _shrink(cached)
            pending.extend(map(begin, islice(groups, 1)))
    finally:
        for _, future in pending:
            future.cancel()


def _shrink(cached: dict[Hashable, Any]) -> None:
    size = 0
    for count, (key, future) in enumerate(reversed([*cached.items()]), 1):
        size += future.result().get_total_buffer_size()
        if size > _CACHED_BYTES_MAX or count > _CACHED_GROUPS_MAX:
            del cached[key]


def _too_slow(store: Store) -> LedgerError:
    return LedgerError(Code.LAKE_UNAVAILABLE, f"{store.url} does not answer in time")


def _members(group: _Group, table: pa.Table) -> pa.Table:
    """Returns the rows of a group that lie inside its stretches, and counts them."""
    own = _Day(group.day.from_us, *(column[group.stretches] for column in group.day[1:]))
    slots, times_us = table["slot"].to_numpy(), table["time_us"].to_numpy()
    in_time = (times_us > own.first_us.min()) & (times_us < own.last_us.max())
    near = np.flatnonzero((slots >= own.slots[0]) & (slots <= own.slots[-1]) & in_time)

    def keys(slots: Any, times_us: Any) -> Any:
        return (slots - own.slots[0]) * DAY_US + (times_us - own.from_us)

    stored = keys(slots[near], times_us[near])
    order = np.argsort(stored, kind="stable")  # an hour is in the order of recording
    starts = np.searchsorted(stored, keys(own.slots, own.first_us), "right", order)
    counts = np.searchsorted(stored, keys(own.slots, own.last_us), "left", order) - starts
    owners = np.repeat(np.arange(len(counts)), counts)
    rows = near[order[np.arange(len(owners)) + (starts - np.cumsum(counts) + counts)[owners]]]
    versions = table["segment"].to_numpy()[rows]
    is_member = (versions >= own.first_version[owners]) & (versions <= own.last_version[owners])
    own.lacking[:] -= np.bincount(owners[is_member], minlength=len(counts))
    return table.take(rows[is_member])
