"""Computes one twin's buckets, with one query each: grouping would sort all rows first.

The ledger's totals serve for the whole hours and days in a bucket, and samples for what is left at
its ends, so it is exact wherever it begins. Its first and last number are a step in an index each.
Only a counter's increase needs every sample.
"""

import heapq
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import cache, partial
from itertools import chain, groupby, pairwise, starmap
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import BigInteger, Select, bindparam, func, select, union_all

from twinledger.core.inputs.units import SAME, Conversion
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database.connecting import refuse_when_late
from twinledger.mirror.reading.answers import Bucket, is_series
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.counters import CONTEXT, Counter, CounterKind, Event, exact
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
    Twins,
    first_and_last,
)
from twinledger.mirror.reading.sql.periods import Numbers, Period, Source, pieces
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.log import Log

COUNTER_SAMPLES_MAX: Final = 2_000_000
"""The most samples from which one query computes increases."""
_BATCH: Final = 10_000
_OUTSIDE_SHARE_MAX: Final = 0.25
"""Of the time over which an increase is counted, so much may lie outside its bucket unremarked."""


class Doubts(NamedTuple):
    """Why a counter's increases may mislead.

    Attributes:
        events: Each kind of step that was no plain rise, how often it came, and its first time.
        overreaches: Whether a bucket got much that may have risen outside it.
        is_lone: Whether it has only one reading, and so no step.
    """

    events: Sequence[tuple[Event, int, int]] = ()
    overreaches: bool = False
    is_lone: bool = False


class Reach(NamedTuple):
    """The numbers that bound an increase, the versions with known units, and the counter's kind."""

    period: Period
    versions: range
    kind: CounterKind | None


def buckets_of(
    numbers: Numbers, twin_id: str, period: Period, around: Callable[[int], tuple[int, int]]
) -> Iterator[Bucket]:
    """Yields the buckets that have numbers; `around` returns the ends of a time's bucket."""
    public = _public_buckets(numbers, twin_id, period, around)
    log = Log.of_numbers(numbers, twin_id)
    if log is None:
        yield from public
        return
    start = attrgetter("from_us")
    for _, group in groupby(heapq.merge(public, log.buckets(period, around), key=start), start):
        bucket, *private = group
        yield _with_private(numbers, log, period, bucket, *private) if private else bucket


def joined(one: Bucket, other: Bucket) -> Bucket:
    """Returns a bucket with the count, min, max, sum and mean of two."""
    count = one.count + other.count
    total = one.sum + other.sum
    return Bucket(
        from_us=one.from_us,
        to_us=one.to_us,
        count=count,
        min=min(one.min, other.min),
        max=max(one.max, other.max),
        sum=total,
        mean=total / count,
    )


def _with_private(
    numbers: Numbers, log: Log, period: Period, public: Bucket, private: Bucket
) -> Bucket:
    """Returns a bucket that has both kinds of samples."""
    part = Period(max(public.from_us, period.from_us), min(public.to_us, period.to_us))
    rows, _ = numbers.logged(*first_and_last(log.series.twin_id, part))
    time_us = rows.table.c.time_us
    query = rows.of(log.series.twin_id, func.min(time_us), func.max(time_us))
    first_us, last_us = numbers.view.row(query.where(part.includes(time_us)))
    if first_us is None:  # the mirror has only their totals
        return joined(public, private)
    first = private if log.first(Period(part.from_us, first_us), 1) else public
    last = private if log.first(Period(last_us, part.to_us), 1) else public
    return replace(joined(public, private), first=first.first, last=last.last)


def _public_buckets(
    numbers: Numbers, twin_id: str, period: Period, around: Callable[[int], tuple[int, int]]
) -> Iterator[Bucket]:
    totals = numbers.have_totals(twin_id)
    read = partial(_read_buckets, numbers, twin_id, around, totals)
    old_us = numbers.view.moved_before_us if is_series(numbers.key) else None
    if old_us is None or max(period.from_us, 0) >= min(old_us, period.to_us):
        yield from read(period, [STORED])
        return

    def of_one(part: Period) -> list[Need]:
        singles = (Need(twin_id, piece) for name, piece in pieces(part, totals=totals) if not name)
        return [*singles, *first_and_last(twin_id, part)]

    def splits_hour(hour_us: int) -> bool:
        return not totals or around(hour_us)[1] < hour_us + HOUR_US

    # The first and the last old bucket go apart, because those between seldom need the lake.
    second_us = around(max(period.from_us, 0))[1]
    borders = (
        second_us,
        *(max(second_us, edge_us) for edge_us in around(min(old_us, period.to_us) - 1)),
    )
    ends = period.from_us, *(min(border, period.to_us) for border in borders), period.to_us
    first, between, last, recent = starmap(Period, pairwise(ends))
    for part, needs in (
        (first, of_one(first)),
        (between, [Need(twin_id, between, Take.ENDS, splits_hour=splits_hour)]),
        (last, of_one(last)),
        (recent, [STORED]),
    ):
        if part.from_us < part.to_us:
            yield from read(part, needs)


def _read_buckets(
    numbers: Numbers,
    twin_id: str,
    around: Callable[[int], tuple[int, int]],
    totals: bool,
    period: Period,
    needs: Sequence[Need],
) -> Iterator[Bucket]:
    execute = numbers.view.connection.execute
    # Where blocks are missing, an hour may have totals but no samples.
    from_us, to_us = around(0)
    by_hours = totals and numbers.view.history_from > 1 and to_us - from_us >= HOUR_US
    sources = ["", "hour"] if by_hours else [""]
    following = [_following(numbers.source(name, *needs), twin_id, period) for name in sources]
    statement = cache(partial(_statement, numbers, twin_id, needs))
    query = cache(lambda names: statement(names).add_columns(*following))
    times: Sequence[int | None] = execute(select(*following), {"end": period.from_us}).one()
    while known := [time for time in times if time is not None]:
        ends = Period.of(*around(min(known)))
        start = max(ends.from_us, period.from_us)
        end = min(ends.to_us, period.to_us)
        names, parts = zip(*pieces(Period(start, end), totals=totals), strict=True)
        bounds = {"start": start, "end": end}
        for index, part in enumerate(parts):
            bounds |= {f"from_{index}": part.from_us, f"to_{index}": part.to_us}
        count, least, greatest, total, first, last, *times = execute(query(names), bounds).one()
        if count:
            yield Bucket(*ends, int(count), least, greatest, total, total / int(count), first, last)


def _bound(name: str) -> Sql:
    return bindparam(name, type_=BigInteger)


def _following(source: Source, twin_id: str, period: Period) -> Sql:
    time_us = source.time_us
    times = source.rows.of(twin_id, time_us).where(time_us >= _bound("end"), time_us < period.to_us)
    return times.order_by(time_us).limit(1).scalar_subquery()


def _statement(
    numbers: Numbers, twin_id: str, needs: Sequence[Need], names: Sequence[str]
) -> Select[Any]:
    """Returns the query for the figures of a bucket whose pieces come from these sources."""
    sources = (numbers.source(name, *needs) for name in names)
    parts = [
        rows.of(twin_id, *statistics).where(
            time_us >= _bound(f"from_{index}"), time_us < _bound(f"to_{index}")
        )
        for index, (rows, time_us, statistics) in enumerate(sources)
    ]
    counts, minima, maxima, sums = union_all(*parts).subquery().c
    rows, number = numbers.logged(*needs)
    time_us = rows.table.c.time_us
    order = rows.order()
    of_bucket = rows.of(twin_id, number).where(time_us >= _bound("start"), time_us < _bound("end"))
    ends = (of_bucket.order_by(*by).limit(1) for by in (order, [column.desc() for column in order]))
    return select(
        func.sum(counts),
        func.min(minima),
        func.max(maxima),
        func.sum(sums),
        *(end.scalar_subquery() for end in ends),
    )


def in_unit(bucket: Bucket, change: Conversion) -> Bucket:
    """Returns a bucket with converted figures."""
    if change == SAME:
        return bucket
    values = {name: getattr(bucket, name) for name in ("min", "max", "mean", "first", "last")}
    figures: dict[str, Any] = {n: change.value(v) for n, v in values.items() if v is not None}
    if bucket.increase is not None:
        figures["increase"] = change.difference(bucket.increase)
    return replace(bucket, sum=change.sum(bucket.sum, bucket.count), **figures)


def reach_of(numbers: Numbers, twin_id: str, period: Period) -> Period:
    """Returns the times of the numbers that bound the increase in a period.

    Raises:
        LedgerError: ANSWER_INCOMPLETE if the reading from which it counts may lie in a gap.
    """
    counted = Period.of(*(time_us + _lag_us(numbers) for time_us in period))
    rows, _ = numbers.logged(Need(twin_id, Period.of(None, counted.from_us), Take.LAST))
    time_us = rows.table.c.time_us
    earlier = rows.of(twin_id, time_us).where(time_us < counted.from_us)
    previous_us = numbers.view.scalar(earlier.order_by(time_us.desc()).limit(1))
    if log := Log.of_numbers(numbers, twin_id):
        check_counter_samples(sums.numbers if (sums := log.sums(period)) else 0)
        times_us = log.readings(period).times_us
        if index := bisect_left(times_us, counted.from_us):
            previous_us = max(previous_us or 0, times_us[index - 1])
        if previous_us is not None and numbers.view.must_be_whole:
            skipped = gaps.of_series(numbers.view, log.series, Period(previous_us, period.from_us))
            gaps.check_figures(numbers.view, skipped, [twin_id])
    return Period(period.from_us if previous_us is None else previous_us, counted.to_us)


def has_numbers(numbers: Numbers, twin_id: str, period: Period) -> bool:
    """Returns whether the mirror has any of a twin's numbers in a period."""
    if (log := Log.of_numbers(numbers, twin_id)) and (sums := log.sums(period)) and sums.numbers:
        return True
    rows, _ = numbers.logged(Need(twin_id, period, Take.ANY))
    time_us = rows.table.c.time_us
    query = rows.of(twin_id, time_us).where(period.includes(time_us))
    return numbers.view.scalar(query.order_by(time_us.desc()).limit(1)) is not None


def _lag_us(numbers: Numbers) -> int:
    """A counter shows what rose before its time, but a boolean turns true at its time."""
    return 0 if numbers.boolean else 1


def check_counter_samples(count: int) -> None:
    """Raises BAD_REQUEST if increases would have to be computed from too many samples."""
    if count > COUNTER_SAMPLES_MAX:
        detail = (
            f"an increase is computed from at most {COUNTER_SAMPLES_MAX:,} samples, and the period"
            f" has {count:,}; divide it: the increases of its parts add up"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)


def with_increases(
    numbers: Numbers,
    twin_id: str,
    reach: Reach,
    buckets: Sequence[Bucket],
    period: Period,
    around: Callable[[int], tuple[int, int]],
) -> tuple[list[Bucket], Doubts]:
    """Returns buckets with the increase of a counter.

    Each step counts in the bucket in which it ends, and a reading on a border closes the bucket
    before it. If that has no numbers, it is added with the count 0. `counters` explains the falls.
    Of several numbers for one time the last counts, so that no correction passes for a reset.

    Args:
        numbers: The counter.
        twin_id: The twin.
        reach: With the period that `reach_of` returns.
        buckets: The buckets of the period that have numbers.
        period: The period itself.
        around: Returns the ends of a time's bucket.
    """
    count = sum(bucket.count for bucket in buckets)
    check_counter_samples(count)
    times_us, readings = _readings(numbers, twin_id, reach, is_long=count > _BATCH)
    if log := Log.of_numbers(numbers, twin_id):
        by_time = dict(chain(zip(times_us, readings, strict=True), _private(log, period, reach)))
        times_us = sorted(by_time)
        readings = [by_time[time_us] for time_us in times_us]
    first, end = (bisect_left(times_us, time_us) for time_us in reach.period)
    if first == end:
        return [*buckets], Doubts()
    ends = range(first + 1, end)
    levels, corrections, events = _explained(numbers, times_us, readings, ends, reach.kind)
    # Earlier buckets have only totals: the mirror lacks their samples.
    by_start = {
        bucket.from_us: replace(bucket, increase=0.0) if bucket.to_us > times_us[first] else bucket
        for bucket in buckets
    }
    base = first
    lag_us = _lag_us(numbers)
    overreaches = False
    while base + 1 < end:
        from_us, to_us = Period.of(*around(times_us[base + 1] - lag_us))
        last = bisect_left(times_us, to_us + lag_us, base + 1, end) - 1
        increase = exact(levels[last]) - exact(levels[base])
        while corrections and corrections[-1][0] <= last:
            increase += corrections.pop()[1]
        closing = readings[last]
        base_us = times_us[base]
        last_us = times_us[last]
        bucket = by_start.get(from_us) or Bucket(from_us, to_us, 0, closing, closing, 0.0, closing)
        by_start[from_us] = replace(bucket, increase=float(increase))
        inside_us = last_us - max(base_us, from_us, period.from_us)
        overreaches |= bool(increase) and inside_us < (1 - _OUTSIDE_SHARE_MAX) * (last_us - base_us)
        base = last
    doubts = Doubts() if numbers.boolean else Doubts(events, overreaches, end - first == 1)
    return [by_start[start_us] for start_us in sorted(by_start)], doubts


def counter_needs(twins: Twins, period: Period, versions: range) -> list[Need]:
    """Returns the needs for the readings of a period, and for those that explain them."""
    return [
        Need(twins, Period.of(None, period.from_us), Take.LAST, CONTEXT, versions=versions),
        Need(twins, period),
        Need(twins, Period.of(period.to_us, None), Take.FIRST, CONTEXT, versions=versions),
    ]


def _readings(
    numbers: Numbers, twin_id: str, reach: Reach, *, is_long: bool
) -> tuple[Sequence[int], Sequence[float]]:
    """Returns the last number of each time in a reach, and of the `CONTEXT` times on each side."""
    rows, number = numbers.logged(*counter_needs(twin_id, reach.period, reach.versions))
    time_us, version, (from_us, to_us) = rows.table.c.time_us, rows.table.c.version, reach.period
    known = version >= reach.versions.start, version < reach.versions.stop
    times = rows.of(twin_id, time_us).where(*known).distinct().limit(CONTEXT)
    earlier = times.where(time_us < from_us).order_by(time_us.desc()).subquery()
    later = times.where(time_us >= to_us).order_by(time_us).subquery()
    ends = select(func.min(*earlier.c)), select(func.max(*later.c))
    first_us, last_us = numbers.view.row(select(*(end.scalar_subquery() for end in ends)))
    wide = Period(
        from_us if first_us is None else first_us, to_us if last_us is None else last_us + 1
    )
    query = rows.of(twin_id, time_us, number).where(wide.includes(time_us), *known)
    times_us = array("q")
    readings = array("d")
    with numbers.view.connection.execute(
        query.order_by(*rows.order()), execution_options={"yield_per": _BATCH} if is_long else {}
    ) as result:
        for at_us, reading in chain.from_iterable(result.partitions(_BATCH)):
            if times_us and times_us[-1] == at_us:
                readings[-1] = reading
            else:
                times_us.append(at_us)
                readings.append(reading)
    return times_us, readings


def _private(log: Log, period: Period, reach: Reach) -> Iterator[tuple[int, float]]:
    """Yields what `_readings` returns, for private samples."""

    @cache
    def scaling(height: int) -> tuple[float, float] | None:
        version = log.model_version(height)
        change = [SAME, *(conversion for since, conversion in log.conversions if since <= version)][
            -1
        ]
        return (float(change.factor), float(change.offset)) if version in reach.versions else None

    for time_us, number, height in zip(*log.readings(period), strict=True):
        if line := scaling(height):
            yield time_us, number * line[0] + line[1]


def _explained(
    numbers: Numbers,
    times_us: Sequence[int],
    readings: Sequence[float],
    ends: range,
    kind: CounterKind | None,
) -> tuple[Sequence[float], list[tuple[int, Decimal]], list[tuple[Event, int, int]]]:
    """Returns a counter's levels, and the corrections (last first) and events of its steps."""
    if numbers.boolean:
        falls = (index for index in reversed(ends) if readings[index] < readings[index - 1])
        return readings, [(index, Decimal(1)) for index in falls], []
    counter = Counter(times_us, readings, partial(refuse_when_late, numbers.view.connection), kind)
    corrections = []
    indexes = {event: list[int]() for event in Event}
    for index, (event, correction) in counter.steps():
        if index in ends:
            indexes[event].append(index)
            corrections += [(index, correction)] if correction else []
    events = [
        (event, len(positions), times_us[min(positions)])
        for event, positions in indexes.items()
        if positions
    ]
    return counter.levels, sorted(corrections, reverse=True), events
