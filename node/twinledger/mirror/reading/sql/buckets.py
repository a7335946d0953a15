"""Computes one twin's buckets, with one query each: grouping would sort all rows first.

The ledger's totals serve for the whole hours and days in a bucket, and samples for what is left at
its ends, so it is exact wherever it begins. Its first and last number are a step in an index each.
Only a counter's increase needs every sample.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import cache, partial
from itertools import chain, pairwise
from typing import Any, Final, NamedTuple, TypeAlias

from sqlalchemy import BigInteger, Select, bindparam, func, select, union_all

from twinledger.dtdl.conversion import SAME, Conversion
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.mirror.reading.answers import Bucket
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.periods import Numbers, Period, Source, pieces

COUNTER_SAMPLES_MAX: Final = 2_000_000
"""The most samples from which one query computes increases."""
_BATCH: Final = 10_000
_ROUNDING: Final = 1e-12
"""The share by which a counter may seem to fall because its unit was converted."""
_OUTSIDE_SHARE_MAX: Final = 0.25
"""Of the time over which an increase is counted, so much may lie outside its bucket unremarked."""

_Reading: TypeAlias = tuple[int, float]


class Doubts(NamedTuple):
    """Why a counter's increases may mislead.

    Attributes:
        resets: How often it fell.
        overreaches: Whether a bucket got much that may have risen outside it.
    """

    resets: int = 0
    overreaches: bool = False


class _Rise(NamedTuple):
    """A counter's increase in a bucket, from the reading `base` to the reading `last`."""

    ends: Period
    base: _Reading
    last: _Reading
    increase: float
    resets: int


def buckets_of(
    numbers: Numbers, twin_id: str, period: Period, around: Callable[[int], tuple[int, int]]
) -> Iterator[Bucket]:
    """Yields the buckets that have numbers; `around` returns the ends of a time's bucket."""
    totals, execute = numbers.have_totals(twin_id), numbers.view.connection.execute
    # Where blocks are missing, an hour may have totals but no samples.
    from_us, to_us = around(0)
    by_hours = totals and numbers.view.history_from > 1 and to_us - from_us >= HOUR_US
    sources = ["", "hour"] if by_hours else [""]
    following = [_following(numbers.source(name), twin_id, period) for name in sources]
    statement = cache(partial(_statement, numbers, twin_id))
    query = cache(lambda names: statement(names).add_columns(*following))
    times: Sequence[int | None] = execute(select(*following), {"end": period.from_us}).one()
    while known := [each for each in times if each is not None]:
        ends = Period.of(*around(min(known)))
        start, end = max(ends.from_us, period.from_us), min(ends.to_us, period.to_us)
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


def _statement(numbers: Numbers, twin_id: str, names: Sequence[str]) -> Select[Any]:
    """Returns the query for the figures of a bucket whose pieces come from these sources."""
    parts = [
        rows.of(twin_id, *statistics).where(
            time_us >= _bound(f"from_{index}"), time_us < _bound(f"to_{index}")
        )
        for index, (rows, time_us, statistics) in enumerate(map(numbers.source, names))
    ]
    counts, minima, maxima, sums = union_all(*parts).subquery().c
    rows, number = numbers.logged()
    time_us, order = rows.table.c.time_us, rows.order()
    one = rows.of(twin_id, number).where(time_us >= _bound("start"), time_us < _bound("end"))
    ends = (one.order_by(*by).limit(1) for by in (order, [each.desc() for each in order]))
    figures = func.sum(counts), func.min(minima), func.max(maxima), func.sum(sums)
    return select(*figures, *(each.scalar_subquery() for each in ends))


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
    """Returns the times of the numbers that bound the increase in a period."""
    counted = Period.of(*(each + _lag_us(numbers) for each in period))
    rows, _ = numbers.logged()
    time_us = rows.table.c.time_us
    earlier = rows.of(twin_id, time_us).where(time_us < counted.from_us)
    previous_us = numbers.view.scalar(earlier.order_by(time_us.desc()).limit(1))
    return Period(period.from_us if previous_us is None else previous_us, counted.to_us)


def has_numbers(numbers: Numbers, twin_id: str, period: Period) -> bool:
    """Returns whether the mirror has any of a twin's numbers in a period."""
    rows, _ = numbers.logged()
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
    reach: Period,
    buckets: Sequence[Bucket],
    period: Period,
    around: Callable[[int], tuple[int, int]],
) -> tuple[list[Bucket], Doubts]:
    """Returns buckets with the increase of a counter.

    Each step counts in the bucket in which it ends, and a reading on a border closes the bucket
    before it. If that has no numbers, it is added with the count 0. A counter that falls has begun
    again at 0. Of several numbers for one time the last counts, or a correction would pass for a
    reset.

    Args:
        numbers: The counter.
        twin_id: The twin.
        reach: The period, as `reach_of` returns it.
        buckets: Those of the period that have numbers.
        period: The period itself.
        around: Returns the ends of a time's bucket.
    """
    count = sum(each.count for each in buckets)
    check_counter_samples(count)
    rows, number = numbers.logged()
    time_us = rows.table.c.time_us
    query = rows.of(twin_id, time_us, number).where(reach.includes(time_us)).order_by(*rows.order())
    options = {"yield_per": _BATCH} if count > _BATCH else {}
    with numbers.view.connection.execute(query, execution_options=options) as result:
        readings = _last_of_each_time(chain.from_iterable(result.partitions(_BATCH)))
        if (first := next(readings, None)) is None:
            return [*buckets], Doubts()
        rises = [*_rises(numbers, first, readings, around)]
    # Earlier buckets have only totals: the mirror lacks their samples.
    by_start = {b.from_us: replace(b, increase=0.0) if b.to_us > first[0] else b for b in buckets}
    overreaches = False
    for (from_us, to_us), (base_us, _), (last_us, last), increase, _ in rises:
        bucket = by_start.get(from_us) or Bucket(from_us, to_us, 0, last, last, 0.0, last)
        by_start[from_us] = replace(bucket, increase=increase)
        inside_us = last_us - max(base_us, from_us, period.from_us)
        overreaches |= bool(increase) and inside_us < (1 - _OUTSIDE_SHARE_MAX) * (last_us - base_us)
    doubts = Doubts(sum(each.resets for each in rises), overreaches)
    return [by_start[each] for each in sorted(by_start)], Doubts() if numbers.boolean else doubts


def _last_of_each_time(rows: Iterable[Any]) -> Iterator[_Reading]:
    return (row for row, after in pairwise(chain(rows, [(None,)])) if row[0] != after[0])


def _rises(
    numbers: Numbers,
    previous: _Reading,
    readings: Iterator[_Reading],
    around: Callable[[int], tuple[int, int]],
) -> Iterator[_Rise]:
    """Yields the rise in each bucket in which a step ends."""
    tolerance, lag_us = _ROUNDING if numbers.conversions else 0.0, _lag_us(numbers)
    reading = next(readings, None)
    while reading is not None:
        ends, base, lost, resets = Period.of(*around(reading[0] - lag_us)), previous, 0.0, 0
        while reading is not None and reading[0] - lag_us < ends.to_us:
            old, new = previous[1], reading[1]
            if new < old and old - new > tolerance * abs(old):
                lost, resets = lost + old - min(new, 0.0), resets + 1
            previous, reading = reading, next(readings, None)
        # In decimals, so that 100.1 to 100.3 is 0.2.
        increase = Decimal(repr(previous[1])) - Decimal(repr(base[1])) + Decimal(repr(lost))
        yield _Rise(ends, base, previous, float(increase), resets)
