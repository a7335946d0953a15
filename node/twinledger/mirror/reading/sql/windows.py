"""The figures of many twins, each in periods of its own, with a few queries for all.

As for one period, the ledger's totals serve for whole days and hours, and samples for the rest.
"""
# ruff: noqa: S608 - only numbers and constants become part of a statement

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

from sqlalchemy import BigInteger, Subquery, Text, cast, func, select
from sqlalchemy.dialects.postgresql import JSON

from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.reading.answers import Bucket
from twinledger.mirror.reading.sql.bindings import ReadableSeries, slots_of
from twinledger.mirror.reading.sql.buckets import joined
from twinledger.mirror.reading.sql.old_samples import STORED, Need
from twinledger.mirror.reading.sql.periods import Numbers, Period, pieces
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.view import View

Window: TypeAlias = tuple[str, Period]
"""A twin and a period."""
_Piece: TypeAlias = tuple[int, str, int, int]
"""A window's position, its twin, and the ends of a part of its period."""

_COLUMNS: Final = {"n": BigInteger, "twin_id": Text, "from_us": BigInteger, "to_us": BigInteger}


def figures(
    numbers: Numbers, windows: Sequence[Window], private: Mapping[str, ReadableSeries]
) -> dict[Window, Bucket]:
    """Returns the figures of the windows that have numbers. The caller has checked access rules."""
    result = dict[Window, Bucket]()
    rows = (*_public(numbers, windows), *_private(numbers, windows, private))
    for position, count, least, greatest, total in rows:
        if count:
            _, period = window = windows[position]
            part = Bucket(
                period.from_us, period.to_us, int(count), least, greatest, total, total / int(count)
            )
            result[window] = joined(result[window], part) if window in result else part
    return result


def _public(numbers: Numbers, windows: Sequence[Window]) -> Iterator[Any]:
    view = numbers.view
    has_totals = numbers.have_totals()
    by_source = defaultdict[tuple[str, bool], list[_Piece]](list)
    old = defaultdict[Period, list[str]](list)
    for position, (twin_id, period) in enumerate(windows):
        for name, part in pieces(period, totals=has_totals):
            is_old = not name and max(part.from_us, 0) < min(view.moved_before_us or 0, part.to_us)
            by_source[name, is_old].append((position, twin_id, *part))
            if is_old:
                old[part].append(twin_id)
    for (name, is_old), own in by_source.items():
        needs = [Need(tuple(ids), part) for part, ids in old.items()] if is_old else [STORED]
        rows, time_us, statistics = numbers.source(name, *needs)
        piece = _listed(view, own).c
        within = time_us >= piece.from_us, time_us < piece.to_us
        lookups = (
            rows.of(piece.twin_id, statistic).where(*within).scalar_subquery()
            for statistic in statistics
        )
        yield from view.rows(select(piece.n, *lookups))


def _listed(view: View, parts: Sequence[_Piece]) -> Subquery:
    """Returns pieces as a table. They are one parameter, however many they are."""
    if is_sqlite(view.connection):
        value = func.json_each(json.dumps(parts)).table_valued("value").c.value
        cells: list[Any] = [func.json_extract(value, f"$[{n}]") for n in range(len(_COLUMNS))]
    else:
        value = func.json_array_elements(cast(parts, JSON)).table_valued("value").c.value
        cells = [cast(value, JSON)[n].astext.cast(kind) for n, kind in enumerate(_COLUMNS.values())]
        cells[1] = cells[1].collate("C")
    columns = (cell.label(name) for cell, name in zip(cells, _COLUMNS, strict=True))
    return select(*columns).offset(0).subquery()  # otherwise each cell would be parsed at each use


def _private(
    numbers: Numbers, windows: Sequence[Window], private: Mapping[str, ReadableSeries]
) -> Iterator[Any]:
    view = numbers.view
    series = {twin_id: private[twin_id] for twin_id, _ in windows if twin_id in private}
    own = [
        (position, series[twin_id].number, *fleet.in_calendar(period))
        for position, (twin_id, period) in enumerate(windows)
        if twin_id in series
    ]
    if not (slots := slots_of(series.values())):
        return
    positions, numbered, starts, ends = map(list, zip(*own, strict=True))
    table = fleet.table(view, slots, Period(min(starts), max(ends)))
    number = fleet.SampleFilter.of(numbers.boolean).number
    query = f"""SELECT n, count(x), min(x), max(x), sum(x)
        FROM (SELECT {fleet.SERIES} AS series, time_us, {number} AS x FROM {table})
        JOIN (SELECT unnest(?::BIGINT[]) AS n, unnest(?::BIGINT[]) AS series,
            unnest(?::BIGINT[]) AS from_us, unnest(?::BIGINT[]) AS to_us) USING (series)
        WHERE time_us >= from_us AND time_us < to_us GROUP BY n"""
    yield from view.lake.rows(query, (positions, numbered, starts, ends))
