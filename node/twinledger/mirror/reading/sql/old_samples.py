"""Gives a query the samples that it needs of those that have moved to the lake.

Each query of samples states its `Need`s. If they touch none of the `stretches`, it reads
`sample_rows`. Otherwise it reads `fetched_samples`, which first gets the needed samples of both
the lake and `sample_rows`. That table may have further samples, so the query keeps its conditions.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from functools import cache, partial
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple, TypeAlias

from sqlalchemy import CursorResult, Select, Table, TextClause, func, select, text

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.database.stretches import Stretch
from twinledger.mirror.reading import fetched_samples
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.view import View
from twinledger.system.files.extras import needing_extra

STRETCHES_MAX = 250_000
"""The most stretches that one need may touch."""
FETCHED_MAX = 5_000_000
"""The most samples that one need may take from the lake."""

Twins: TypeAlias = str | tuple[str, ...] | Select[Any] | None
"""One twin's id, several ids, a query for ids, or None for all twins."""


class Kind(StrEnum):
    """The values that a query is about, as a condition on a sample or on a stretch."""

    ANY = "1 = 1"
    NUMBERS = "coalesce(type, 'int') IN ('int', 'double')"
    BOOLEANS = "type = 'bool'"
    NO_NUMBERS = "type NOT IN ('int', 'double', 'null')"
    NO_BOOLEANS = "type NOT IN ('bool', 'null')"


class Take(Enum):
    """Which of each series' matching samples decide a query's result."""

    ALL = auto()
    ANY = auto()
    """Any one."""
    FIRST = auto()
    """The samples of the first `count` times."""
    LAST = auto()
    """The samples of the last `count` times."""
    FIRST_RECORDED = auto()
    """The first `count` by version."""
    ENDS = auto()
    """The first and the last, by time and by version."""


@dataclass(frozen=True, slots=True)
class Need:
    """The samples that decide a query's result.

    Unless it takes all, it must state every condition that the query has on a series' samples.

    Attributes:
        period: From the first time until before the second.
        series: The series' name; None for all.
        height: The last height that counts.
        splits_hour: With `ENDS`, whether all samples of the hour from some time are needed.
    """

    twins: Twins
    period: tuple[int, int] = (INT_MIN, INT_MAX)
    take: Take = Take.ALL
    count: int = 1
    series: str | None = None
    kind: Kind = Kind.ANY
    versions: range = range(INT_MAX)
    height: int = INT_MAX
    splits_hour: Callable[[int], bool] | None = None

    def includes(self, stretch: Stretch) -> bool:
        """Returns whether all of a stretch lies within its bounds."""
        return (
            self.period[0] <= stretch.first_us
            and stretch.last_us < self.period[1]
            and stretch.first_version in self.versions
            and stretch.last_version in self.versions
            and stretch.last_height <= self.height
        )


STORED: Final = Need(())
"""The need of a query that the samples in `sample_rows` answer, whatever has moved."""


def first_and_last(twins: Twins, period: tuple[int, int]) -> tuple[Need, Need]:
    """Returns the needs of a query for the first and the last sample of a period."""
    return Need(twins, period, Take.FIRST), Need(twins, period, Take.LAST)


class _Window(NamedTuple):
    """The times of one series in which the needed samples lie."""

    series_id: int
    from_us: int
    to_us: int


def table_for(view: View, needs: Iterable[Need]) -> Table:
    """Returns `sample_rows`, or a table like it, that has the samples of `needs`.

    Raises:
        LedgerError: LAKE_UNAVAILABLE, LAKE_DAMAGED or QUESTION_TOO_SLOW.
    """
    if view.moved_before_us is None:
        return schema.sample_rows
    wanted = tuple(needs)
    return view.once(wanted, partial(_table_for, view, wanted))


class Extent(NamedTuple):
    """The versions that a set of moved samples lie in, and the bounds of their number."""

    versions: range
    least: int
    most: int


def moved_extent(view: View, need: Need) -> Extent | None:
    """Returns the extent of what a need would take from the lake; None if that is nothing."""
    if not (_may_touch(view, need) and (stretches := _locate(view, need)[1])):
        return None
    return Extent(
        range(
            min(stretch.first_version for stretch in stretches),
            max(stretch.last_version for stretch in stretches) + 1,
        ),
        sum(stretch.samples for stretch in stretches if need.includes(stretch)),
        sum(stretch.samples for stretch in stretches),
    )


def moved_count(view: View, need: Need) -> int:
    """Returns the number of a need's samples that `sample_rows` lacks."""
    if not _may_touch(view, need):
        return 0
    stretches = _stretches(view, need, _windows(view, need))
    cut = [stretch for stretch in stretches if not need.includes(stretch)]
    count = sum(stretch.samples for stretch in stretches if need.includes(stretch))
    return count + sum(int(figure[0]) for figure in _figures(view, need, cut))


def moved_figures(view: View, need: Need) -> list[tuple[Any, ...]]:
    """Returns count, numbers, sum, min and max of parts of the samples that `sample_rows` lacks."""
    if not _may_touch(view, need):
        return []
    return _figures(view, need, _stretches(view, need, _windows(view, need)))


def _figures(view: View, need: Need, stretches: Sequence[Stretch]) -> list[tuple[Any, ...]]:
    if not stretches:
        return []
    lake = _lake()
    row_groups = fetched_samples.contents_of(view.connection).row_groups
    parts = lake.read(view.connection, stretches, row_groups)
    return [lake.figures_of(part, need.period, need.height) for part in parts]


def _table_for(view: View, needs: Sequence[Need]) -> Table:
    located = {need: _locate(view, need) for need in needs if _may_touch(view, need)}
    if not any(stretches for _, stretches in located.values()):
        return schema.sample_rows
    _fetch(view, {stretch for _, stretches in located.values() for stretch in stretches})
    for need in needs:
        windows = located[need][0] if need in located else _windows(view, need)
        copied = _execute(view, _COPY, need, windows).rowcount
        fetched_samples.note_rows(view.connection, copied)
    return fetched_samples.TABLE


def _may_touch(view: View, need: Need) -> bool:
    """Returns False if it is quickly seen that `sample_rows` has all that is needed."""
    from_us, to_us = need.period
    old_us = view.moved_before_us
    if old_us is None or need.twins == () or from_us >= min(to_us, old_us):
        return False
    if need.count > 1 or need.versions != STORED.versions:
        return True
    if need.take in (Take.ANY, Take.FIRST) and (from_us <= 0 or from_us % HOUR_US == 0):
        return False
    if need.take is Take.ANY:
        return _lacks_an_end(view, need)
    if need.take is Take.LAST and (to_us >= old_us or to_us % HOUR_US == 0):
        return need.height < _last_height(view)
    return True


def _lacks_an_end(view: View, need: Need) -> bool:
    """Returns whether a need begins inside a stretch and does not reach its last sample."""
    from_us, to_us = need.period
    if to_us - from_us >= HOUR_US and need.height >= _last_height(view):
        return False
    start = replace(need, period=(from_us, from_us + 1), take=Take.ALL)
    around = _stretches(view, start, _windows(view, start))
    return any(stretch.last_us >= to_us or stretch.last_height > need.height for stretch in around)


def _last_height(view: View) -> int:
    """Returns a height that no stretch goes beyond."""
    query = select(func.max(schema.moved_days.c.last_height))
    return view.once(_last_height, lambda: int(view.scalar(query)))


def _locate(view: View, need: Need) -> tuple[list[_Window], list[Stretch]]:
    windows = _windows(view, need)
    stretches = _stretches(view, need, windows)
    if need.take is Take.ENDS:
        splits = cache(need.splits_hour or (lambda _: False))
        return windows, [
            stretch
            for stretch in stretches
            if not need.includes(stretch) or splits(stretch.hour_us)
        ]
    if need.take is Take.FIRST_RECORDED:
        return windows, _first_recorded(need, stretches)
    if need.count == 1:
        return windows, stretches
    by_id = {window.series_id: window for window in windows}
    for series_id, own in groupby(sorted(stretches), attrgetter("series_id")):
        by_id[series_id] = _narrowed(need, by_id[series_id], [*own])
    return [*by_id.values()], [
        stretch
        for stretch in stretches
        if stretch.last_us > by_id[stretch.series_id].from_us
        and stretch.first_us < by_id[stretch.series_id].to_us
    ]


def _narrowed(need: Need, window: _Window, stretches: Sequence[Stretch]) -> _Window:
    """Returns the part of a window in which the stretches alone have enough times."""
    apart = list[Stretch]()
    for stretch in filter(need.includes, stretches):
        if not apart or stretch.first_us > apart[-1].last_us:  # otherwise they may share times
            apart.append(stretch)
    count = 0
    for stretch in apart if need.take is Take.FIRST else reversed(apart):
        count += stretch.samples + 2
        if count >= need.count:
            if need.take is Take.FIRST:
                return window._replace(to_us=min(window.to_us, stretch.last_us + 1))
            return window._replace(from_us=max(window.from_us, stretch.first_us))
    return window


def _first_recorded(need: Need, stretches: list[Stretch]) -> list[Stretch]:
    count = 0
    for last in sorted(filter(need.includes, stretches), key=attrgetter("last_version")):
        count += last.samples
        if count >= need.count:
            return [stretch for stretch in stretches if stretch.first_version <= last.last_version]
    return stretches


def _windows(view: View, need: Need) -> list[_Window]:
    """Returns each series' period, up to where the stored samples alone would be enough."""
    ids = view.once((_series_ids, need.twins, need.series), partial(_series_ids, view, need))
    from_us, to_us = (max(0, min(time_us, INT_MAX)) for time_us in need.period)
    windows = [_Window(identifier, from_us, to_us) for identifier in ids]
    if need.take is Take.LAST:
        rows = _execute(view, _NTH_TIME.replace("DIRECTION", "DESC"), need, windows)
        return [_Window(series_id, from_us if us is None else us, to_us) for series_id, us in rows]
    if need.take in (Take.ANY, Take.FIRST):
        rows = _execute(view, _NTH_TIME.replace("DIRECTION", "ASC"), need, windows)
        return [
            _Window(series_id, from_us, to_us if us is None else us + 1) for series_id, us in rows
        ]
    return windows


def _series_ids(view: View, need: Need) -> list[int]:
    ids, twins = schema.series_ids.c, need.twins
    query = select(ids.series_id)
    if need.series is not None:
        query = query.where(ids.series == need.series)
    if isinstance(twins, str):
        query = query.where(ids.twin_id == twins)
    elif twins is not None:
        listed = listed_ids(view, twins) if isinstance(twins, tuple) else twins
        query = query.where(ids.twin_id.in_(listed))
    return sorted(view.connection.scalars(query))


def _stretches(view: View, need: Need, windows: Sequence[_Window]) -> list[Stretch]:
    rows = _execute(view, f"{_STRETCHES} LIMIT {STRETCHES_MAX + 1}", need, windows)
    result = [*map(Stretch._make, rows)]
    if len(result) > STRETCHES_MAX:
        raise _too_many()
    return result


def _fetch(view: View, stretches: Iterable[Stretch]) -> None:
    connection = view.connection
    contents = fetched_samples.contents_of(view.connection)
    new = [stretch for stretch in stretches if stretch[:2] not in contents.stretches]
    if sum(stretch.samples for stretch in new) > FETCHED_MAX:
        raise _too_many()
    try:
        for part in _lake().read(connection, new, contents.row_groups):
            fetched_samples.note_rows(connection, len(part))
            bulk.insert(connection, fetched_samples.TABLE, _lake().rows_of(part))
    except LedgerError as error:
        contents.failure = LedgerError(error.code, error.detail)  # without the frames
        raise
    contents.stretches.update(stretch[:2] for stretch in new)


def _lake() -> Any:
    with needing_extra("lake"):
        from twinledger.mirror.iceberg import stretch_files  # noqa: PLC0415 - it loads pyarrow
    return stretch_files


def _too_many() -> LedgerError:
    return LedgerError(Code.QUESTION_TOO_SLOW, "it needs too many single samples from the lake")


# These run for each twin of a ranking, and their order of joins is fixed. So they are plain SQL.
_MATCHES: Final = """r.series_id = w.series_id AND r.time_us >= w.from_us AND r.time_us < w.to_us
    AND r.version >= :start AND r.version < :stop AND r.height <= :height"""
# A corrected sample does not count, because it may have had any value or none.
_NTH_TIME: Final = f"""SELECT w.series_id, (SELECT DISTINCT time_us FROM sample_rows r
    WHERE {_MATCHES} AND {{kind}} AND (SELECT 1 FROM replaced_samples c
        WHERE c.series_id = r.series_id AND c.time_us = r.time_us LIMIT 1) IS NULL
    ORDER BY time_us DIRECTION LIMIT 1 OFFSET :skipped) FROM {{windows}}"""
_STRETCHES: Final = f"""SELECT r.* FROM {{windows}} {{join}} moved_stretches r
    WHERE r.series_id = w.series_id AND r.first_us > w.from_us - {HOUR_US}
    AND r.first_us < w.to_us - 1 AND r.last_us > w.from_us AND r.last_version >= :start
    AND r.first_version < :stop AND r.first_height <= :height AND {{kind}} {{end}}"""
_COPY: Final = f"""INSERT INTO {fetched_samples.TABLE.name} SELECT r.* FROM {{windows}} {{join}}
    sample_rows r WHERE {_MATCHES} {{end}} ON CONFLICT DO NOTHING"""
_SQLITE: Final = {
    "windows": """(SELECT json_extract(value, '$[0]') AS series_id,
        json_extract(value, '$[1]') AS from_us, json_extract(value, '$[2]') AS to_us
        FROM json_each(:windows) LIMIT -1 OFFSET 0) w""",
    "join": "CROSS JOIN",
    "end": "",
}
_POSTGRESQL: Final = {
    "windows": """(SELECT (value->>0)::int8 AS series_id, (value->>1)::int8 AS from_us,
        (value->>2)::int8 AS to_us FROM json_array_elements(CAST(:windows AS json)) OFFSET 0) w""",
    "join": "CROSS JOIN LATERAL (SELECT * FROM",
    "end": "OFFSET 0) r",
}


def _execute(
    view: View, sql: str, need: Need, windows: Sequence[_Window]
) -> CursorResult[*tuple[Any, ...]]:
    parameters = {
        "windows": json.dumps(windows),
        "start": need.versions.start,
        "stop": min(need.versions.stop, INT_MAX),
        "height": need.height,
        "skipped": need.count - 1,
    }
    statement = _statement(sql, need.kind, is_sqlite(view.connection))
    return view.connection.execute(statement, parameters)


@cache
def _statement(sql: str, kind: Kind, sqlite: bool) -> TextClause:
    return text(sql.format(kind=kind, **(_SQLITE if sqlite else _POSTGRESQL)))
