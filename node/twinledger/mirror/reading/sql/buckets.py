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
from typing import Any, Final

from sqlalchemy import BigInteger, Select, bindparam, func, select, union_all

from twinledger.dtdl.conversion import SAME, Conversion
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.mirror.reading.answers import Bucket
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.periods import Numbers, Period, Source, pieces

COUNTER_SAMPLES_MAX: Final = 2_000_000
"""The most samples from which one question computes increases."""
_BATCH: Final = 10_000
_ROUNDING: Final = 1e-12
"""The share by which a counter may seem to fall because its unit was converted."""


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


def with_previous(numbers: Numbers, twin_id: str, period: Period) -> Period:
    """Returns a period that begins with the last number before it, if there is one."""
    rows, _ = numbers.logged()
    time_us = rows.table.c.time_us
    earlier = rows.of(twin_id, time_us).where(time_us < period.from_us)
    previous_us = numbers.view.scalar(earlier.order_by(time_us.desc()).limit(1))
    return period if previous_us is None else Period(previous_us, period.to_us)


def check_counter_samples(count: int) -> None:
    """Raises BAD_REQUEST if increases would have to be computed from too many samples."""
    if count > COUNTER_SAMPLES_MAX:
        detail = (
            f"an increase is computed from at most {COUNTER_SAMPLES_MAX:,} samples, and the period"
            f" has {count:,}; divide it: the increases of its parts add up"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)


def with_increases(
    numbers: Numbers, twin_id: str, reach: Period, buckets: Sequence[Bucket], from_us: int
) -> tuple[list[Bucket], int]:
    """Returns buckets with the increase of a counter, and the number of its resets.

    Each step counts in the bucket in which it ends. A counter that falls has begun again at 0. Of
    several numbers for one time the last counts, or a correction would pass for a reset.

    Args:
        numbers: The counter.
        twin_id: The twin.
        reach: The period, as `with_previous` returns it.
        buckets: Those of the period.
        from_us: The beginning of the period itself.
    """
    count = sum(each.count for each in buckets)
    check_counter_samples(count)
    rows, number = numbers.logged()
    time_us = rows.table.c.time_us
    query = rows.of(twin_id, time_us, number).where(reach.includes(time_us)).order_by(*rows.order())
    options = {"yield_per": _BATCH} if count > _BATCH else {}
    with numbers.view.connection.execute(query, execution_options=options) as result:
        readings = _last_of_each_time(chain.from_iterable(result.partitions(_BATCH)))
        tolerance = _ROUNDING if numbers.conversions else 0.0
        return _increases(readings, buckets, from_us, tolerance)


def _last_of_each_time(rows: Iterable[Any]) -> Iterator[tuple[int, float]]:
    return (row for row, after in pairwise(chain(rows, [(None,)])) if row[0] != after[0])


def _increases(
    readings: Iterator[tuple[int, float]], buckets: Sequence[Bucket], from_us: int, tolerance: float
) -> tuple[list[Bucket], int]:
    reading = next(readings, None)
    if reading is None:
        return [*buckets], 0
    previous, resets, result = reading[1], 0, []
    if reading[0] < from_us:
        reading = next(readings, None)
    for bucket in buckets:
        base, lost, has_samples = previous, 0.0, False
        while reading is not None and reading[0] < bucket.to_us:
            number, has_samples = reading[1], True
            if number < previous and previous - number > tolerance * abs(previous):
                lost, resets = lost + previous - min(number, 0.0), resets + 1
            previous, reading = number, next(readings, None)
        # In decimals, so that 100.1 to 100.3 is 0.2.
        increase = float(Decimal(repr(previous)) - Decimal(repr(base)) + Decimal(repr(lost)))
        result.append(replace(bucket, increase=increase) if has_samples else bucket)
    return result, resets
