"""Cuts a period into pieces whose statistics are cheapest to get: days, hours and single samples.

Only ints and doubles count. A property's number that no sample could have, beyond 1e280, does not:
its sums could overflow.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Self

from sqlalchemy import and_, func

from twinledger.ledger.canonical import INT_MAX, INT_MIN
from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Rows, clamped
from twinledger.mirror.reading.view import View
from twinledger.twins.operations.telemetry import SAMPLE_MAGNITUDE_MAX

_TOTALS: Final = (("day", DAY_US), ("hour", HOUR_US))


class Period(NamedTuple):
    """The times from `from_us` until before `to_us`."""

    from_us: int
    to_us: int

    @classmethod
    def of(cls, from_us: int | None, to_us: int | None) -> Self:
        """Returns a period that a database takes; None leaves an end open."""
        return cls(
            INT_MIN if from_us is None else clamped(from_us),
            INT_MAX if to_us is None else clamped(to_us),
        )

    def includes(self, time_us: Sql) -> Sql:
        """Returns the condition that a time lies in it."""
        return and_(time_us >= self.from_us, time_us < self.to_us)


class Piece(NamedTuple):
    """Rows of one key for a period, their time, and their count, min, max and sum of numbers."""

    rows: Rows
    period: Period
    time_us: Sql
    statistics: tuple[Sql, Sql, Sql, Sql]


def pieces(
    view: View, key: str, period: Period, every_us: int = DAY_US, twin_id: str | None = None
) -> Iterator[Piece]:
    """Yields pieces that cover a period. No row of them crosses a multiple of `every_us`.

    Totals are those of the newest height, so in the past they serve only for a given twin whose
    series has not changed since.
    """
    current = is_series(key) and not view.is_past
    if is_series(key) and view.is_past and twin_id is not None:
        series = Rows.current(key)
        current = view.scalar(series.of(twin_id, series.table.c.height <= view.height))
    lengths = [each for each in _TOTALS if current and every_us % each[1] == 0]
    return _cut(view, key, period, lengths)


def _cut(
    view: View, key: str, period: Period, lengths: Sequence[tuple[str, int]]
) -> Iterator[Piece]:
    if period.from_us >= period.to_us:
        return
    if not lengths:
        yield _of_values(view, key, period)
        return
    (name, length_us), *shorter = lengths
    whole = Period(
        -(-period.from_us // length_us) * length_us, period.to_us // length_us * length_us
    )
    if whole.from_us >= whole.to_us:
        yield from _cut(view, key, period, shorter)
        return
    yield from _cut(view, key, Period(period.from_us, whole.from_us), shorter)
    yield _of_totals(key, whole, name)
    yield from _cut(view, key, Period(whole.to_us, period.to_us), shorter)


def _of_values(view: View, key: str, period: Period) -> Piece:
    table, where = Rows.logged(view, key)
    number = table.c.number
    if not is_series(key):
        where = and_(where, func.abs(number) <= SAMPLE_MAGNITUDE_MAX)
    statistics = func.count(number), func.min(number), func.max(number), func.sum(number)
    return Piece(Rows(table, where), period, table.c.time_us, statistics)


def _of_totals(key: str, period: Period, name: str) -> Piece:
    table = alias(schema.totals, "of_totals")
    where = and_(table.c.series == key.removeprefix(SERIES_PREFIX), table.c.period == name)
    statistics = (
        func.sum(table.c.numbers),
        func.min(table.c.min),
        func.max(table.c.max),
        func.sum(table.c.sum),
    )
    return Piece(Rows(table, where), period, table.c.from_us, statistics)
