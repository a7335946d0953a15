"""Figures of many private series, each kind with one query to the lake.

A query keeps them by series. So a ranking asks for all its twins first, and the code for one twin
then finds them there.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.reading.answers import Reporters
from twinledger.mirror.reading.sql.bindings import ReadableSeries, slots_of
from twinledger.mirror.reading.sql.counters import CONTEXT
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

SERIES: Final = f"slot >> {SERIES_SHIFT}"
"""The `ReadableSeries.number` of a row."""
ORDER: Final = ("time_us", "slot", "segment", "position")
RECENCY: Final = "(time_us::HUGEINT << 64) + ((slot & 8191) << 50) + (segment << 24) + position"
"""One number that orders the samples of a series as `ORDER` does."""
_WIDENING: Final = 4
_CHANGES_MAX: Final = 500_000
_REPORTS_EXAMINED: Final = 10_000
_ALL_REPORTS_EXAMINED: Final = 200_000


class SampleFilter(StrEnum):
    """The samples that a query is about, as a condition."""

    ALL = "true"
    NUMBERS = "number IS NOT NULL"
    BOOLEANS = "type = 'bool'"
    NO_NUMBERS = "number IS NULL AND type != 'null'"
    NO_BOOLEANS = "type NOT IN ('bool', 'null')"

    @classmethod
    def of(cls, boolean: bool) -> "SampleFilter":
        """Returns the booleans, or else the numbers."""
        return cls.BOOLEANS if boolean else cls.NUMBERS

    @property
    def number(self) -> str:
        """The number of a row, or NULL."""
        return f"if({self}, (text = 'true')::DOUBLE, NULL)" if self is self.BOOLEANS else "number"


class Sums(NamedTuple):
    """The figures of a set of samples. Without `numbers`, `min`, `max` and `sum` are None."""

    samples: int
    numbers: int
    min: float
    max: float
    sum: float
    earliest_us: int
    latest_us: int


class Change(NamedTuple):
    """A correction that met a sample; `target` is that sample's slot, segment and position."""

    time_us: int
    slot: int
    segment: int
    position: int
    withdrawn: bool
    target: list[int]


class Readings(NamedTuple):
    """A counter's last number for each time, in order, with the block that recorded it."""

    times_us: Sequence[int] = ()
    numbers: Sequence[float] = ()
    heights: Sequence[int] = ()


def in_calendar(period: Period) -> Period:
    """Returns the part of a period in which samples can lie."""
    return Period(*(max(0, min(time_us, CALENDAR_END_US)) for time_us in period))


def table(view: View, slots: Sequence[int], period: Period) -> str:
    """Returns the lake's samples at the view's height."""
    return view.lake.samples(slots, *in_calendar(period), height=view.height)


def outermost(
    view: View,
    slots: Sequence[int],
    period: Period,
    count: int,
    condition: str = "true",
    *,
    last: bool = True,
) -> str:
    """Returns a `table` with at least each series' last, or first, samples that meet a condition.

    It tries ever more days, so that a few samples do not cost a series' whole history.
    """
    parts = list[str]()
    length = 2
    while slots and _WIDENING * length < len(days := view.lake.days(slots, *in_calendar(period))):
        if last:
            window = Period((days.stop - length) * DAY_US, period.to_us)
        else:
            window = Period(period.from_us, (days.start + length) * DAY_US)
        query = f"""SELECT {SERIES} FROM {table(view, slots, window)} WHERE {condition}
            GROUP BY 1 HAVING count(*) >= {count:d}"""
        done = {series_id for (series_id,) in view.lake.rows(query)}
        parts.append(table(view, [slot for slot in slots if slot >> SERIES_SHIFT in done], window))
        slots = [slot for slot in slots if slot >> SERIES_SHIFT not in done]
        length = _WIDENING * length
    parts.append(table(view, slots, period))
    return f"(FROM ({' UNION ALL '.join(parts)}) WHERE {condition})"


def changed_later(view: View, period: Period) -> set[int]:
    """Returns the series whose totals in the lake are ahead of the view's height, and others."""
    lake = view.lake
    ends = in_calendar(period)
    recorded = lake.samples(None, *ends, after_height=view.height, as_recorded=True)
    corrected = lake.corrections(None, *ends, after_height=view.height)
    query = f"SELECT {SERIES} FROM {recorded} UNION SELECT {SERIES} FROM {corrected}"
    return view.once(
        (changed_later, query), lambda: {series_id for (series_id,) in lake.rows(query)}
    )


def by_series[Result](
    view: View,
    question: Hashable,
    all_series: Collection[ReadableSeries],
    ask: Callable[[list[int]], Mapping[int, Result]],
) -> dict[int, Result]:
    """Returns the results of ``ask(slots)`` by series number, asking once for each series."""
    known: dict[int, Any] = view.once((by_series, question, view.height), dict)
    if new := [series for series in all_series if series.readable and series.number not in known]:
        results = ask(slots_of(new))
        known.update((series.number, results.get(series.number)) for series in new)
    return {
        series.number: known[series.number] for series in all_series if known.get(series.number)
    }


def sums(
    view: View, series: Collection[ReadableSeries], period: Period, *, boolean: bool = False
) -> dict[int, Sums]:
    """Returns the figures of the series that have samples in a period."""
    (from_us, to_us), number = in_calendar(period), SampleFilter.of(boolean).number
    first_day = -(-from_us // DAY_US)
    end_day = to_us // DAY_US
    days = Period(first_day * DAY_US, end_day * DAY_US)

    def of_samples(slots: Sequence[int], part: Period) -> str:
        return f"""SELECT slot, count(*), count({number}), min({number}), max({number}),
            sum({number}), min(time_us), max(time_us) FROM {table(view, slots, part)} GROUP BY 1"""

    def ask(slots: list[int]) -> dict[int, Sums]:
        parts = []
        pieces = [(slots, period)]
        if first_day < end_day and not boolean:
            later = changed_later(view, days)
            summed = [slot for slot in slots if slot >> SERIES_SHIFT not in later]
            totals = view.lake.totals(summed, first_day, end_day - 1)
            parts = [
                f"SELECT slot, samples, numbers, min, max, sum, first_us, time_us FROM {totals}"
            ]
            pieces = [(slots, Period(from_us, days.from_us)), (slots, Period(days.to_us, to_us))]
            pieces.append(([*{*slots} - {*summed}], days))
        parts += [
            of_samples(piece_slots, span)
            for piece_slots, span in pieces
            if piece_slots and span.from_us < span.to_us
        ]
        query = f"""SELECT {SERIES}, sum(samples)::BIGINT, sum(numbers)::BIGINT, min(min), max(max),
                sum(sum), min(earliest_us), max(latest_us)
            FROM ({" UNION ALL ".join(parts)}) AS parts(slot, {", ".join(Sums._fields)})
            GROUP BY 1"""
        return {row[0]: Sums(*row[1:]) for row in view.lake.rows(query) if row[1]}

    return by_series(view, (sums, period, boolean), series, ask) if from_us < to_us else {}


def changes(view: View, series: Collection[ReadableSeries]) -> dict[int, list[Change]]:
    """Returns all corrections of `series` in order, or raises ANSWER_TOO_LARGE."""

    def ask(slots: list[int]) -> dict[int, list[Change]]:
        rows = view.lake.rows(
            f"""SELECT {", ".join(ORDER)}, withdrawn, [target_slot, target_segment, target_position]
            FROM {view.lake.corrections(slots, height=view.height)}
            WHERE target_slot IS NOT NULL LIMIT {_CHANGES_MAX + 1}"""
        )
        if len(rows) > _CHANGES_MAX:
            detail = f"its private series have more than {_CHANGES_MAX:,} corrections"
            raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
        result = defaultdict(list)
        for change in map(Change._make, sorted(rows)):
            result[change.slot >> SERIES_SHIFT].append(change)
        return result

    return by_series(view, changes, series, ask)


def reporters(
    view: View, all_series: Collection[ReadableSeries], period: Period
) -> dict[int, Reporters]:
    """Returns the authors of the latest samples of each series in a period."""

    def ask(slots: list[int]) -> dict[int, Reporters]:
        most = min(_REPORTS_EXAMINED, _ALL_REPORTS_EXAMINED // len(all_series))
        origin = view.lake.origin
        collections = {
            series.bindings[at].collection for series in all_series for at in series.readable
        }
        if len(all_series) > 1 and (
            authors := view.lake.sole_authors(collections, *in_calendar(period))
        ):
            figures = sums(view, all_series, period).items()
            return {
                number: Reporters(authors, own_sums.samples <= most) for number, own_sums in figures
            }
        segment = f"[slot, time_us - time_us % {DAY_US}, segment]"
        query = f"""SELECT {SERIES}, list_distinct(arg_max({segment}, time_us, {most})),
            count(*) <= {most} FROM {outermost(view, slots, period, most + 1)} GROUP BY 1"""
        return {
            number: Reporters(
                (*{name for segment in segments for name in origin(*segment).authors},), is_all
            )
            for number, segments, is_all in view.lake.rows(query)
        }

    return by_series(view, (reporters, period), all_series, ask)


def readings(
    view: View, series: Collection[ReadableSeries], period: Period, *, boolean: bool
) -> dict[int, Readings]:
    """Returns counters in a period and `CONTEXT` beyond their reach. The caller bounds them."""
    counted, (from_us, to_us), beyond = SampleFilter.of(boolean), in_calendar(period), CONTEXT + 2

    def ask(slots: list[int]) -> dict[int, Readings]:
        # Twice as many, since a time can have several samples.
        before = outermost(view, slots, Period(0, from_us), 2 * beyond, counted)
        after = outermost(view, slots, Period.of(to_us, None), 2 * beyond, counted, last=False)
        all_samples = f"{before} UNION ALL {table(view, slots, period)} UNION ALL {after}"
        samples = f"(SELECT {SERIES} AS series, * FROM ({all_samples}) WHERE {counted})"
        query = f"""
            WITH reach AS (
                SELECT series,
                    list_min(max(time_us, {2 * beyond}) FILTER (time_us < {from_us})) AS low,
                    list_max(min(time_us, {2 * beyond}) FILTER (time_us >= {to_us})) AS high
                FROM {samples} GROUP BY 1)
            SELECT series, list(time_us), list(number), list(height) FROM (
                SELECT series, time_us, {counted.number} AS number, height
                FROM {samples} JOIN reach USING (series)
                WHERE time_us BETWEEN coalesce(low, {from_us}) AND coalesce(high, {to_us})
                QUALIFY 1 = row_number() OVER (
                    PARTITION BY series, time_us ORDER BY slot DESC, segment DESC, position DESC)
            ) GROUP BY 1"""
        return {number: _by_time(*lists) for number, *lists in view.lake.rows(query)}

    return by_series(view, (readings, period, boolean), series, ask)


def _by_time(*columns: list[Any]) -> Readings:
    order = sorted(range(len(columns[0])), key=columns[0].__getitem__)
    return Readings(*([column[index] for index in order] for column in columns))
