"""Queries for a chart of a value over time: its buckets, its readings, and how they arrived."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, tzinfo
from itertools import islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, select

from twinledger.core.inputs.units import SAME, conversion
from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Chart, is_series
from twinledger.mirror.reading.series import arrivals, corrections, samples, units
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import ALWAYS, Numbers, Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.changes import newest
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

POINTS_MAX: Final = 500
"""The most readings that are drawn one by one."""
EXAMINED_MAX: Final = 20_000
"""The most readings of which each one's arrival is examined."""
_OVERTAKEN_MAX: Final = 50
_REPLACED_MAX: Final = 100


class Reading(NamedTuple):
    """A number in its chart's unit, with the marks of a `Sample`."""

    time_us: int
    number: float
    recorded_us: int
    out_of_order: bool = False
    repeated: bool = False

    @property
    def late(self) -> bool:
        """Whether it was recorded more than a day after its time."""
        return self.recorded_us - self.time_us > arrivals.LATE_US

    @property
    def irregular(self) -> bool:
        """Whether it is out of order or repeated."""
        return self.out_of_order or self.repeated


class Replaced(NamedTuple):
    """A changed sample with its old and its new number in its chart's unit, where it has one."""

    change: CorrectedSample
    old: float | None
    new: float | None


@dataclass(frozen=True, slots=True)
class Plot:
    """A chart, and single readings of it.

    Attributes:
        points: All readings if they are few; else none, and the buckets stand for them.
        marked: The irregular and the late ones. Without `points`, at most one in each bucket.
        irregular: The number of irregular readings.
        late: The number of late ones.
        examined: False for too many readings. Then only some irregular ones are known.
        replaced: The corrections of the latest samples; the chart has the number of all.
    """

    chart: Chart
    points: tuple[Reading, ...] = ()
    marked: tuple[Reading, ...] = ()
    irregular: int = 0
    late: int = 0
    examined: bool = True
    replaced: tuple[Replaced, ...] = ()


def plot(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    zone: tzinfo = UTC,
    unit: str = "",
) -> Plot:
    """Returns the plot of a series or property. It raises as `samples.chart` does."""
    chart = samples.chart(view, twin_id, path, from_us=from_us, to_us=to_us, zone=zone, unit=unit)
    count = sum(bucket.count for bucket in chart.buckets)
    period = Period.of(from_us, to_us)
    replaced = _replaced(view, chart, period) if chart.corrections else ()
    if not count:
        return Plot(chart, replaced=replaced)
    examined = count <= EXAMINED_MAX
    readings = (_every if examined else _overtaken)(view, chart, period)
    points = readings if len(readings) == count <= POINTS_MAX else []
    marked = [reading for reading in readings if reading.irregular or reading.late]
    return Plot(
        chart,
        tuple(points),
        tuple(marked if points else _one_in_each_bucket(chart, marked)),
        sum(reading.irregular for reading in marked),
        sum(reading.late for reading in marked),
        examined,
        replaced,
    )


def plot_or_gaps(
    view: View, twin_id: str, key: str, *, from_us: int | None, to_us: int | None, zone: tzinfo
) -> Plot:
    """Like `plot`, but a period that is private or erased as a whole has only gaps and warnings."""
    series = bindings.find(view, twin_id, key)
    period = Period.of(from_us, to_us)
    try:
        return plot(view, twin_id, key, from_us=from_us, to_us=to_us, zone=zone)
    except LedgerError as error:
        if series is None or error.code not in gaps.REFUSALS:
            raise
    lacking = gaps.of_series(view, series, period)
    return Plot(
        Chart(twin_id, key, "", 0, (), view.height, warnings=gaps.warnings(lacking), gaps=lacking)
    )


def _replaced(view: View, chart: Chart, period: Period) -> tuple[Replaced, ...]:
    where = corrections.within(view, chart.twin_id, chart.key, period)
    changes, _ = corrections.first_of(view, corrections.readable(view).where(*where), _REPLACED_MAX)
    if log := Log.of(view, chart.twin_id, chart.key):
        private = newest(view, [log.series], period, None, _REPLACED_MAX)
        changes += [corrections.of_private(view, correction) for _, correction in private]
        changes = sorted(changes, key=lambda sample: -sample.time_us)[:_REPLACED_MAX]

    def number(change: CorrectedSample, value: object) -> float | None:
        converting = conversion(change.unit, chart.unit)
        if converting is None or not isinstance(value, int | float):
            return None
        return converting.value(float(value)) if isinstance(value, bool) == chart.boolean else None

    return tuple(
        Replaced(sample, number(sample, sample.old), number(sample, sample.new))
        for sample in changes
    )


def time_of_recent(view: View, twin_id: str, path: str, count: int) -> int | None:
    """Returns the time from which on a path has `count` values; None if it has fewer."""
    key = samples.readable_key(view, view.twin(twin_id), path)
    if key is None:
        return None
    rows = Rows.logged(view, key, Need(twin_id, ALWAYS, Take.LAST, count))
    times = rows.of(twin_id, rows.table.c.time_us).order_by(rows.table.c.time_us.desc())
    if log := Log.of(view, twin_id, key):
        recent: list[int] = [
            row[0] for row in (*log.last(ALWAYS, count), *view.rows(times.limit(count)))
        ]
        return sorted(recent)[-count] if len(recent) >= count else None
    time_us: int | None = view.scalar(times.offset(count - 1).limit(1))
    return time_us


def _numbers(view: View, chart: Chart, period: Period) -> Numbers:
    """Returns a chart's numbers in its unit."""
    numbers = Numbers(view, chart.key, chart.boolean)
    twin_id = chart.twin_id
    used = units.eras_in(numbers, twin_id, units.eras_of(view, twin_id, chart.key), period)
    numbers, change = units.numbers_in(chart.unit, numbers, twin_id, used)
    return numbers if change == SAME else replace(numbers, conversions=((0, change),))


def _query(numbers: Numbers, twin_id: str, period: Period) -> Select[Any]:
    """Returns the query for `arrivals.columns`, the number and the time of recording."""
    (rows, number), block = numbers.logged(Need(twin_id, period)), schema.blocks
    recorded = select(block.c.time_us).where(block.c.height == rows.table.c.height)
    query = rows.of(twin_id, *arrivals.columns(rows), number, recorded.scalar_subquery())
    return query.where(period.includes(rows.table.c.time_us)).order_by(*rows.order())


def _every(view: View, chart: Chart, period: Period) -> list[Reading]:
    numbers = _numbers(view, chart, period)
    rows = [*view.rows(_query(numbers, chart.twin_id, period))]
    if log := Log.of_numbers(numbers, chart.twin_id):
        private = log.first(period, EXAMINED_MAX)
        rows += [
            (*sample.arrival, sample.number, log.origin(sample).block_time_us) for sample in private
        ]
        rows.sort(key=itemgetter(0))
    marks = arrivals.marks(view, chart.twin_id, chart.key, rows)
    return [
        Reading(time_us, number, recorded_us, *mark)
        for (time_us, _, _, number, recorded_us), mark in zip(rows, marks, strict=True)
    ]


def _overtaken(view: View, chart: Chart, period: Period) -> list[Reading]:
    """Returns a sample out of order from each of the last hours that have one."""
    if not is_series(chart.key):
        return []
    numbers = _numbers(view, chart, period)
    readings = []
    drawn = Period(chart.buckets[0].from_us, chart.buckets[-1].to_us)
    hours = arrivals.overtaken(view, chart.twin_id, chart.key, drawn)
    for hour, version in islice(hours, _OVERTAKEN_MAX):
        part = Period(max(hour.from_us, period.from_us), min(hour.to_us, period.to_us))
        query = _query(numbers, chart.twin_id, part).limit(1)
        if row := view.row(query.where(query.selected_columns.version > version)):
            time_us, _, _, number, recorded_us = row
            readings.append(Reading(time_us, number, recorded_us, out_of_order=True))
    return readings[::-1]


def _one_in_each_bucket(chart: Chart, marked: Sequence[Reading]) -> list[Reading]:
    """Prefers an irregular reading, and then the one that was recorded last."""
    ends = [bucket.to_us for bucket in chart.buckets]
    ranked = sorted(marked, key=lambda reading: (reading.irregular, reading.recorded_us))
    return sorted({bisect_right(ends, reading.time_us): reading for reading in ranked}.values())
