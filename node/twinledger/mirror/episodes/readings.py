"""Loads readings by their own times, from the database and the lake, for many twins at once."""
# ruff: noqa: S608 - only numbers and constants become part of a statement

from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.database import schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.values import sample_of, value_of
from twinledger.mirror.episodes.losses import ERASED
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.scanner import DOUBT, LIFE, Reading, Unreadable
from twinledger.mirror.episodes.sources import PRUNED, Inputs, Source
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.sql.bindings import ReadableSeries, slots_of
from twinledger.mirror.reading.sql.old_samples import Need, Take, table_for
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.view import View

OLD_SAMPLES: Final = (Code.LAKE_UNAVAILABLE, Code.LAKE_DAMAGED, Code.MISSING_EXTRA)
"""The errors that say that samples have moved to a lake which cannot be read now."""
_TIES_MAX: Final = 1_000
_CHARACTERS_MAX: Final = 16_384
_JSON: Final = f"CASE WHEN length(json) > {_CHARACTERS_MAX} THEN '' ELSE json END"
CHANGES: Final = f"""SELECT time_us, height, version, removed, {_JSON} FROM changes
    WHERE twin_id = ? AND key = ? AND height <= ?"""
"""The query for the rows that `reading_of` takes of a property or relationship."""
_SERIES_ID: Final = "SELECT series_id FROM series_ids WHERE twin_id = ? AND series = ?"
_MOVED_MAX: Final = 10_000
"""The most samples of a period, among those moved to Iceberg, that are searched for a later one."""
PRIVATE_COLUMNS: Final = f"time_us, height, 0, number, {_JSON}"
_TOO_LARGE: Final = Unreadable(State.FAILED, "a value is too large, or too many have one time")
_FIRST_REACH_US: Final = 15 * MINUTE_US
_WIDENING: Final = 16
_TIME: Final = itemgetter(0)


class Request(NamedTuple):
    """A period of one twin, with its samples as they are corrected or as they were recorded."""

    inputs: Inputs
    from_us: int
    to_us: int
    as_recorded: bool = False
    corrected_by: int = END_US
    """The corrections of later blocks are left out."""


class Lookup(NamedTuple):
    """A period of one source."""

    source: Source
    from_us: int
    to_us: int
    as_recorded: bool
    corrected_by: int = END_US

    def last_correction(self, view: View) -> int:
        """Returns the last block whose corrections count."""
        return 0 if self.as_recorded else min(self.corrected_by, view.height)


def load(view: View, requests: Sequence[Request], count: int) -> list[tuple[list[Reading], int]]:
    """Returns the readings that a new `Scanner` needs for each request, and the end of its period.

    That end is earlier if a source has more than about `count` readings.
    """
    lookups = [
        Lookup(source, *request[1:]) for request in requests for source in request.inputs.sources
    ]
    earlier = iter(
        nearest(view, [lookup._replace(from_us=0, to_us=lookup[1]) for lookup in lookups], -2)
    )
    within = iter(nearest(view, lookups, count + 1))
    missing = _missing(view, lookups)
    result = []
    for inputs, _, wanted_us, *_ in requests:
        readings = [*_marks(view, inputs, missing)]
        to_us = wanted_us
        for source in inputs.sources:
            rows = next(within)
            if len(rows) > count:
                to_us = min(to_us, rows[count][0] + 1)
            readings += _countable(source, next(earlier) + rows)
        result.append(
            (sorted((reading for reading in readings if reading[0] < to_us), key=_TIME), to_us)
        )
    return result


def _countable(source: Source, rows: list[Reading]) -> list[Reading]:
    """Drops the readings of lost periods, and the public ones of reopened periods.

    The value of such a reading would seem to hold through the samples that are gone.
    """
    for from_us, to_us, _ in source.lost:
        rows = [row for row in rows if not from_us <= row[0] < to_us]
    private_since = source.private.bindings[0].begun if source.private else 0
    for from_us, to_us in source.reopened:
        rows = [row for row in rows if row[3] > private_since or not from_us <= row[0] < to_us]
    return rows


def _marks(view: View, inputs: Inputs, missing: dict[str, list[Period]]) -> Iterator[Reading]:
    """Yields the readings that nobody wrote."""
    if not inputs.condition.needs_values and inputs.created_us < inputs.end_us:
        yield inputs.created_us, LIFE, True, inputs.created_height
    yield inputs.end_us, LIFE, False, 0
    doubts = [(0, inputs.doubt_us, inputs.doubt)] if inputs.doubt else []
    for source in inputs.sources:
        doubts += [(*period, "samples are missing") for period in missing.get(source.twin_id, ())]
        for from_us, _, reason in source.lost:
            yield from_us, source.column, Unreadable(State.UNKNOWN, reason), 0
        # Mark erased samples as unknown, so that their time does not count as a silence.
        for from_us, _ in source.reopened:
            yield from_us, source.column, Unreadable(State.UNKNOWN, ERASED), 0
        if not is_series(source.key):
            yield from _first_value(view, inputs, source)
        elif inputs.doubt == PRUNED and source.key in inputs.condition.paths:
            yield -1, source.column, Unreadable(State.UNKNOWN, PRUNED), 0
    for time_us in {end_us for doubt in doubts for end_us in doubt[:2]}:
        yield (
            time_us,
            DOUBT,
            next((doubt[2] for doubt in doubts if doubt[0] <= time_us < doubt[1]), ""),
            0,
        )


def _first_value(view: View, inputs: Inputs, source: Source) -> Iterator[Reading]:
    """History that is older than its twin was imported, and gets each property's first value."""
    query = f"{CHANGES} ORDER BY time_us, version LIMIT 1"
    for row in all_rows(view.connection, query, source.twin_id, source.key, view.height):
        if row[0] >= inputs.created_us:
            yield -1, source.column, reading_of(source, row)[2], 0
            yield inputs.created_us, source.column, MISSING, 0


def _missing(view: View, lookups: Sequence[Lookup]) -> dict[str, list[Period]]:
    """Returns, by twin, the periods whose private samples have not arrived."""
    result = defaultdict[str, list[Period]](list)
    if series := {lookup.source.private for lookup in lookups if lookup.source.private}:
        period = Period(
            min(lookup.from_us for lookup in lookups), max(lookup.to_us for lookup in lookups)
        )
        for gap, twin_ids in gaps.of_fleet(view, series, period).items():
            for twin_id in twin_ids if gap.kind is GapKind.MISSING else ():
                result[twin_id].append(Period(gap.from_us, gap.to_us))
    return result


def reading_of(source: Source, row: Sequence[Any]) -> Reading:
    """Returns a row of `CHANGES`, or one of a sample, which has its number instead of `removed`."""
    time_us, height, version, number, json = row
    value: object
    if source.key.startswith(SERIES_PREFIX):
        is_plain = type(source) is Source and not source.eras  # a trial has its own kind
        if is_plain and json is None and type(number) is float:  # most samples
            return time_us, source.column, number, height
        value = _TOO_LARGE if json == "" else sample_of(number, json)
    elif number or source.key.startswith(RELATIONSHIP_PREFIX):
        value = MISSING if number else True
    elif json is None:
        value = Unreadable(State.UNKNOWN, PRUNED)
    else:
        value = value_of(json) if json else _TOO_LARGE
    return source.reading(min(max(time_us, 0), CALENDAR_END_US), value, height, version)


def nearest(view: View, lookups: Sequence[Lookup], count: int) -> list[list[Reading]]:
    """Returns at least the first readings of each period, in order, and no time only in part.

    With a negative `count`, they are those of the last times.
    """
    rows = [
        _public(view, lookup, count) if lookup.from_us < lookup.to_us else [] for lookup in lookups
    ]
    groups = defaultdict[tuple[int, int], dict[int, tuple[ReadableSeries, int, int]]](dict)
    for index, lookup in enumerate(lookups):
        source, from_us, to_us = lookup[:3]
        if source.private and source.private.readable and from_us < to_us:
            day = (from_us if count > 0 else to_us) // DAY_US
            groups[day, lookup.last_correction(view)][index] = source.private, from_us, to_us
    for (_, corrected_by), wanted in groups.items():
        for index, private in _private(view, wanted, count, corrected_by):
            rows[index] += private
    return [
        [reading_of(lookup.source, row) for row in sorted(own, key=itemgetter(0, 2))]
        for lookup, own in zip(lookups, rows, strict=True)
    ]


def has_later(view: View, series: Source, period: tuple[int, int], height: int) -> bool:
    """Returns whether a period has a sample that was recorded after a block."""
    name = series.key.removeprefix(SERIES_PREFIX)
    for (series_id,) in all_rows(view.connection, _SERIES_ID, series.twin_id, name):
        query = _samples(view, Lookup(series, *period, False), name, _MOVED_MAX)
        query += " AND time_us >= ? AND time_us < ? AND height > ? LIMIT 1"
        if all_rows(view.connection, query, series_id, view.height, *period, height):
            return True
    if not (series.private and (slots := slots_of([series.private]))):
        return False
    table = view.lake.samples(slots, *period, after_height=height, height=view.height)
    return any(view.lake.rows(f"SELECT 1 FROM {table} LIMIT 1"))


def _public(view: View, lookup: Lookup, count: int) -> list[Any]:
    source, from_us, to_us = lookup[:3]
    query = CHANGES
    key = [source.twin_id, source.key, view.height]
    if is_series(source.key):
        name = source.key.removeprefix(SERIES_PREFIX)
        if not (known := all_rows(view.connection, _SERIES_ID, source.twin_id, name)):
            return []
        query, key = _samples(view, lookup, name, count), [known[0][0], view.height]
    query += " AND time_us >= ? AND time_us < ? ORDER BY time_us"

    def rows(start_us: int, end_us: int, rest: str) -> list[Any]:
        # A property may state a time before 1970.
        return all_rows(view.connection, f"{query} {rest}", *key, start_us or -END_US, end_us)

    def ties(time_us: int) -> list[Any]:
        if not is_series(source.key):
            return rows(time_us, time_us + 1, "DESC, version DESC LIMIT 1")
        tied = rows(time_us, time_us + 1, f"LIMIT {_TIES_MAX}")
        return tied if len(tied) < _TIES_MAX else [(*tied[0][:3], None, "")]

    if count > 0:
        result = rows(from_us, to_us, f"LIMIT {count}")
        # This may repeat readings of the last time. The scanner ignores duplicates.
        return result if len(result) < count else result + ties(result[-1][0])
    result = []
    for _ in range(-count):
        if last := rows(from_us, to_us, "DESC LIMIT 1"):
            result += ties(to_us := last[0][0])
    return result


def _samples(view: View, lookup: Lookup, name: str, count: int) -> str:
    """Returns the query for a series' samples up to a height."""
    take = Take.FIRST if count > 0 else Take.LAST
    period = (lookup.from_us, lookup.to_us)
    need = Need(lookup.source.twin_id, period, take, abs(count), name, height=view.height)
    table = table_for(view, [need]).name
    height = lookup.last_correction(view)
    if sample_values.corrected_height(view) > height:
        value = ", ".join(
            f"CASE WHEN r.series_id IS NULL THEN s.{column} ELSE r.{column} END AS {column}"
            for column in ("type", "number", "json")
        )
        table = f"""(SELECT s.series_id, s.time_us, s.height, s.version, {value} FROM {table} s
            LEFT JOIN replaced_samples r ON r.series_id = s.series_id AND r.time_us = s.time_us
            AND r.version = s.version AND r.position = s.position AND r.corrected_height > {height}
            AND (r.since_version = r.version OR r.since_height <= {height})) earlier"""
    return f"""SELECT time_us, height, version, number, {_JSON} FROM {table}
        WHERE series_id = ? AND height <= ? AND coalesce(type, '') != '{schema.WITHDRAWN}'"""


def _private(
    view: View, wanted: dict[int, tuple[ReadableSeries, int, int]], count: int, corrected_by: int
) -> Iterator[tuple[int, list[Any]]]:
    """Looks ever further from one end of each period, so a few samples cost no whole history."""
    lake, reach_us = view.lake, _FIRST_REACH_US
    series, starts, ends = zip(*wanted.values(), strict=True)
    days = lake.days(slots_of(series), min(starts), max(ends))
    first_us = days.start * DAY_US
    last_us = days.stop * DAY_US
    periods = {
        at: (max(request[1], first_us), min(request[2], last_us)) for at, request in wanted.items()
    }
    while periods and days:
        near = {
            at: (start, min(end, start + reach_us))
            if count > 0
            else (max(start, end - reach_us), end)
            for at, (start, end) in periods.items()
        }
        starts, ends = zip(*near.values(), strict=True)
        slots = {*slots_of(wanted[at][0] for at in near)}
        table = lake.samples(
            slots, min(starts), max(ends), height=view.height, corrected_by=corrected_by
        )
        listed = ",".join(f"({at},{wanted[at][0].number},{a},{b})" for at, (a, b) in near.items())
        query = f"""SELECT lookup, {PRIVATE_COLUMNS} FROM {table}
            JOIN (VALUES {listed}) w(lookup, series, from_us, to_us)
            ON slot >> {SERIES_SHIFT} = series AND time_us >= from_us AND time_us < to_us
            QUALIFY {"rank" if count > 0 else "dense_rank"}() OVER (PARTITION BY lookup
                ORDER BY time_us {"ASC" if count > 0 else "DESC"}) <= {abs(count)}"""
        rows = defaultdict[int, list[Any]](list)
        for row in lake.rows(query):
            rows[row[0]].append(row[1:])
        for at, period in near.items():
            enough = rows[at] if count > 0 else {*map(_TIME, rows[at])}
            if period == periods[at] or len(enough) >= abs(count):
                del periods[at]
                yield at, rows[at]
        reach_us *= _WIDENING
