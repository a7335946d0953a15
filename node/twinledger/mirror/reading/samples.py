"""The values of one twin's series or property over time.

A period includes `from_us` and excludes `to_us`; None leaves it open. A hidden series or property
is answered like one that does not exist: without values.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import BigInteger, Row, bindparam, literal, null, select, tuple_

from twinledger.ledger.canonical import INT_MAX, CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import UNITS_US
from twinledger.ledger.untrusted import excerpt
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import (
    Bucket,
    Chart,
    Page,
    Reporters,
    Sample,
    Span,
    is_series,
)
from twinledger.mirror.reading.filters import keys_of
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.sql import large_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.fetching import Models
from twinledger.mirror.reading.sql.lookups import Moment, Rows, clamped
from twinledger.mirror.reading.sql.periods import Period, Piece, pieces
from twinledger.mirror.reading.view import View
from twinledger.twins.range_totals import Totals, combined, covering_keys, of_periods
from twinledger.twins.records import TwinRecord

PAGE_MAX: Final = 10_000
BUCKETS_MAX: Final = 10_000
REPORTS_EXAMINED: Final = 10_000
"""The most values whose authors are looked up for one twin."""

_EVERY: Final = re.compile(r"([1-9][0-9]{0,4})(ms|s|m|h|d)")
_ROUND_LENGTHS_US: Final[tuple[int, ...]] = tuple(
    count * UNITS_US[unit]
    for unit, counts in {
        "ms": (1, 2, 5, 10, 20, 50, 100, 200, 500),
        "s": (1, 2, 5, 10, 15, 30),
        "m": (1, 2, 5, 10, 15, 30),
        "h": (1, 2, 3, 6, 12),
        "d": [2**power for power in range(28)],
    }.items()
    for count in counts
)


def parse_every(text: str) -> int:
    """Returns the microseconds of a length such as `5m`, or raises BAD_REQUEST."""
    length = _EVERY.fullmatch(text)
    if length is None:
        detail = f"{excerpt(text)} is not a length like 500ms, 30s, 5m, 2h or 1d"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return int(length[1]) * UNITS_US[length[2]]


def page(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    limit: int = 1_000,
    after: str | None = None,
) -> Page[Sample]:
    """Returns samples, or the values that a property was given, by time and then as recorded."""
    check_limit(limit, PAGE_MAX)
    paging = Paging.resume(view, after, (twin_id, path, from_us, to_us), int, int, int)
    key = _readable_key(paging.view, view.twin(twin_id), path)
    if key is None:
        return paging.page([], None)
    rows, update = Rows.logged(paging.view, key), alias(schema.updates, "page")
    table, order = rows.table, rows.order()
    authors = select(update.c.authors).where(
        update.c.twin_id == table.c.twin_id, update.c.version == table.c.version
    )
    author_column = authors.scalar_subquery() if is_series(key) else table.c.authors
    json: Sql = table.c.json
    large: Sql = null()
    if not is_series(key):  # a sample is never much larger than a small value
        json, large = large_values.small(json), large_values.length(json)
    columns = json.label("json"), large.label("large"), author_column.label("authors")
    query = rows.of(twin_id, *order, table.c.number, *columns)
    query = query.where(Period.of(from_us, to_us).includes(table.c.time_us))
    if paging.position:
        start = (literal(each, BigInteger) for each in paging.position[: len(order)])
        query = query.where(table.c.time_us >= paging.position[0], tuple_(*order) > tuple_(*start))
    listed, last = split(
        view.rows(query.order_by(*order).limit(limit + 1)),
        limit,
        lambda row: (row.time_us, row.version, row.position if is_series(key) else 0),
    )

    def value_of(row: Row[Any]) -> CanonicalValue:
        if not row.large:
            return large_values.decode(view, row.json, row.number)
        whole = rows.of(twin_id, table.c.json).where(table.c.version == row.version)
        return large_values.decode(view, large_values.fetch(view, row.large, whole))

    samples = [
        Sample(row.time_us, value_of(row), row.version, tuple(row.authors.split()))
        for row in listed
    ]
    return paging.page(samples, last)


def chart(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    every_us: int | None = None,
    points: int = 300,
) -> Chart:
    """Returns buckets of `every_us`, or else at most `points` buckets of a round length.

    Buckets begin at multiples of their length since 1970, so the first and last may reach beyond
    the period. Only values within it count.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_FILTER, or BAD_REQUEST for too many buckets.
    """
    check_limit(points, BUCKETS_MAX, "points")
    check_limit(1 if every_us is None else every_us, INT_MAX, "the length of a bucket")
    twin, period = view.twin(twin_id), Period.of(from_us, to_us)
    key = _readable_key(view, twin, path)
    if key is None:
        return Chart(
            twin_id, keys_of(path)[0], "", every_us or _ROUND_LENGTHS_US[0], (), view.height
        )
    if every_us is None:
        every_us = _round_length(span_in(view, twin_id, key, period), points)
    buckets: dict[int, Bucket] = {}
    for piece in pieces(view, key, period, every_us, twin_id):
        for bucket in _buckets(view, twin_id, piece, every_us):
            buckets[bucket.from_us] = _merged(buckets.get(bucket.from_us), bucket)
            if len(buckets) > BUCKETS_MAX:
                detail = (
                    f"more than {BUCKETS_MAX:,} buckets; make them longer or the period shorter"
                )
                raise LedgerError(Code.BAD_REQUEST, detail)
    unit = Models(view).unit(twin.model, key)
    ordered = tuple(buckets[start] for start in sorted(buckets))
    return Chart(twin_id, key, unit, every_us, ordered, view.height)


def reporters_in(view: View, twin_id: str, key: str, period: Period) -> Reporters:
    """Returns the authors of a key's values in a period, ignoring rights."""
    rows, update = Rows.logged(view, key), alias(schema.updates, "reporters_in")
    time_us = rows.table.c.time_us
    source = rows.table.c.version if is_series(key) else rows.table.c.authors
    newest = rows.of(twin_id, source).where(period.includes(time_us)).order_by(time_us.desc())
    (column,) = newest.limit(REPORTS_EXAMINED).subquery().c
    query = select(column)
    if is_series(key):
        query = select(update.c.authors).where(
            update.c.twin_id == twin_id, update.c.version.in_(query)
        )
    authors = {author for (text,) in view.rows(query.distinct()) for author in text.split()}
    more = view.row(newest.offset(REPORTS_EXAMINED).limit(1))
    return Reporters(tuple(sorted(authors)), complete=more is None)


def span_in(view: View, twin_id: str, key: str, period: Period) -> Span | None:
    """Returns the first and last time of a key's values in a period, ignoring rights."""
    rows = Rows.logged(view, key)
    time_us = rows.table.c.time_us
    times = rows.of(twin_id, time_us).where(period.includes(time_us)).limit(1)
    ends = (times.order_by(order).scalar_subquery() for order in (time_us, time_us.desc()))
    ((earliest_us, latest_us),) = view.rows(select(*ends))
    return None if earliest_us is None else Span(earliest_us, latest_us)


def _readable_key(view: View, twin: TwinRecord, path: str) -> str | None:
    """Returns the key that has a value, or else one that had values; None if there is neither."""
    keys = [key for key in keys_of(path) if view.visibility.reads(twin.twin_id, key)]
    moment, twin_id = Moment.of(view), literal(twin.twin_id)
    present = (key for key in keys if view.scalar(select(moment.has(twin_id, [key]))))
    former = (key for key in keys if span_in(view, twin.twin_id, key, Period.of(None, None)))
    return next(present, None) or next(former, None)


def _round_length(span: Span | None, points: int) -> int:
    first_us, last_us = (0, 0) if span is None else (span.earliest_us, span.latest_us)
    fitting = (each for each in _ROUND_LENGTHS_US if last_us // each - first_us // each < points)
    return next(fitting, _ROUND_LENGTHS_US[-1])


def _buckets(view: View, twin_id: str, piece: Piece, every_us: int) -> Iterator[Bucket]:
    """Yields a piece's buckets, with one query each: grouping would sort all rows first."""
    time_us, period = piece.time_us, piece.period
    start, end = (bindparam(name, type_=BigInteger) for name in ("start", "end"))
    following = piece.rows.of(twin_id, time_us).where(time_us >= end, time_us < period.to_us)
    next_time = following.order_by(time_us).limit(1).correlate(None)
    query = piece.rows.of(twin_id, *piece.statistics, next_time.scalar_subquery())
    query = query.where(time_us >= start, time_us < end)
    execute = view.connection.execute
    first_us = execute(next_time, {"end": period.from_us}).scalar()
    while first_us is not None:
        from_us = first_us - first_us % every_us
        bounds = {"start": first_us, "end": min(from_us + every_us, period.to_us)}
        count, least, greatest, total, first_us = execute(query, bounds).one()
        if count:
            ends = clamped(from_us), clamped(from_us + every_us)
            yield Bucket(*ends, int(count), least, greatest, total, total / int(count))


def _merged(first: Bucket | None, second: Bucket) -> Bucket:
    if first is None:
        return second
    count, total = first.count + second.count, first.sum + second.sum
    least, greatest = min(first.min, second.min), max(first.max, second.max)
    return Bucket(first.from_us, first.to_us, count, least, greatest, total, total / count)


@dataclass(frozen=True, slots=True)
class SeriesTotals:
    """The totals that the ledger itself keeps of a series.

    Attributes:
        totals: Those of the whole range.
        periods: The months, days and hours that make it up, in order.
        height: The height at which they were read.
    """

    twin_id: str
    series: str
    totals: Totals
    periods: tuple[Totals, ...]
    height: int


def totals(
    view: View, twin_id: str, series: str, from_us: int, to_us: int, hourly: bool
) -> SeriesTotals:
    """Returns the totals from one full hour until before another, or raises ACCESS_DENIED."""
    keys = covering_keys(twin_id, series, from_us, to_us, hourly=hourly)
    if not view.visibility.reads_series(view.twin(twin_id).twin_id, series):
        detail = f"telemetry/{series} of {twin_id} is hidden from this identity"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    periods = tuple(of_periods(keys, view.state.get))
    return SeriesTotals(twin_id, series, combined(periods), periods, view.height)
