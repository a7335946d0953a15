"""Cuts a period into pieces whose statistics are cheapest to get: days, hours and single values.

Only ints and doubles count, or else only booleans. A property's number that no sample could have,
beyond 1e280, does not: its sums could overflow.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Self

from sqlalchemy import Double, and_, case, false, func, literal

from twinledger.core.inputs.units import Conversion
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.records import SAMPLE_MAGNITUDE_MAX
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Rows, clamped
from twinledger.mirror.reading.sql.old_samples import (
    Kind,
    Need,
    Take,
    Twins,
)
from twinledger.mirror.reading.view import View

TINY: Final = 1e-280
"""A number below this is not scaled: PostgreSQL refuses a result that underflows."""
_TOTALS: Final = (("day", DAY_US), ("hour", HOUR_US))
_MONTH_US_MAX: Final = 31 * DAY_US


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

    def within(self, other: "Period") -> "Period | None":
        """Returns the times that both have, or None."""
        part = Period(max(self.from_us, other.from_us), min(self.to_us, other.to_us))
        return part if part.from_us < part.to_us else None

    def includes(self, time_us: Sql) -> Sql:
        """Returns the condition that a time lies in it."""
        return and_(time_us >= self.from_us, time_us < self.to_us)


ALWAYS: Final = Period.of(None, None)


class Source(NamedTuple):
    """Rows of one key, their time, and their count, min, max and sum of numbers."""

    rows: Rows
    time_us: Sql
    statistics: tuple[Sql, Sql, Sql, Sql]


@dataclass(frozen=True, slots=True)
class Numbers:
    """The values of a key that count, as numbers.

    Attributes:
        view: The view.
        key: The property or series.
        boolean: Whether booleans count, as 1 and 0, instead of numbers.
        conversions: For one twin whose unit changed: from which version each applies, in order.
    """

    view: View
    key: str
    boolean: bool = False
    conversions: tuple[tuple[int, Conversion], ...] = ()

    def logged(self, *needs: Need) -> tuple[Rows, Sql]:
        """Returns the rows that count, and the number of each. It takes at least one need."""
        kind = Kind.BOOLEANS if self.boolean else Kind.NUMBERS
        rows = Rows.logged(self.view, self.key, *(replace(need, kind=kind) for need in needs))
        column = rows.table.c
        number: Sql = column.number
        counts: Sql = number.is_not(None)
        if self.boolean:
            counts = column.type == "bool"
            number = case((column.text == "true", literal(1.0, Double)), else_=0.0)
        elif not is_series(self.key):
            counts = func.abs(number) <= SAMPLE_MAGNITUDE_MAX
        if self.conversions:
            number = converted(number, column.version, self.conversions)
        return rows._replace(where=and_(rows.where, counts)), number

    def has_others(self, twin_id: Sql | str, among: Twins, period: Period) -> Sql:
        """Returns the condition that a twin has values of another type in a period, but null."""
        kind = Kind.NO_BOOLEANS if self.boolean else Kind.NO_NUMBERS
        rows = Rows.logged(self.view, self.key, Need(among, period, Take.ANY, kind=kind))
        column = rows.table.c
        other = column.type != "bool" if self.boolean else column.number.is_(None)
        others = rows.of(twin_id, column.time_us).where(other, column.type != "null")
        exists = (
            others.where(period.includes(column.time_us)).limit(1).scalar_subquery().is_not(None)
        )
        if self.boolean or not is_series(self.key):
            return exists
        # The totals of months spare reading the samples of a series that has only numbers.
        table = alias(schema.totals, "has_others")
        month = table.c
        series = self.key.removeprefix(SERIES_PREFIX)
        months = Rows(table, and_(month.series == series, month.period == "month"))
        near = Period.of(period.from_us - _MONTH_US_MAX, period.to_us).includes(month.from_us)
        mixed = months.of(twin_id, month.from_us).where(near, month["count"] > month.numbers)
        return case((mixed.limit(1).scalar_subquery().is_not(None), exists), else_=false())

    def have_totals(self, twin_id: str | None = None) -> bool:
        """Returns whether the ledger's totals are those of these numbers.

        They are of the newest height, so in the past they serve only for a given twin whose series
        has not changed since.
        """
        if self.boolean or self.conversions or not is_series(self.key):
            return False
        if not self.view.is_past or twin_id is None:
            return not self.view.is_past
        series = Rows.current(self.key)
        return bool(self.view.scalar(series.of(twin_id, series.table.c.height <= self.view.height)))

    def source(self, name: str, *needs: Need) -> Source:
        """Returns the totals of each `day` or `hour`, or for no name the needed values."""
        if not name:
            rows, number = self.logged(*needs)
            statistics = func.count(), func.min(number), func.max(number), func.sum(number)
            return Source(rows, rows.table.c.time_us, statistics)
        table = alias(schema.totals, "source")
        column = table.c
        series = self.key.removeprefix(SERIES_PREFIX)
        where = and_(column.series == series, column.period == name, column.numbers > 0)
        count = func.sum(column.numbers)
        total = func.sum(column.sum)
        figures = count, func.min(column.min), func.max(column.max), total
        return Source(Rows(table, where), column.from_us, figures)


def converted(number: Sql, version: Sql, conversions: Sequence[tuple[int, Conversion]]) -> Sql:
    """Returns a number after the last of the conversions that began no later than its version."""
    scalable = case((func.abs(number) < TINY, 0.0), else_=number)
    first, *later = (
        (version >= since, scalable * float(conversion.factor) + float(conversion.offset))
        for since, conversion in conversions
    )
    return case(*later[::-1], else_=first[1]) if later else first[1]


def pieces(period: Period, *, totals: bool) -> list[tuple[str, Period]]:
    """Returns the pieces that cover a period, each with the name of its `Numbers.source`."""
    return [*_cut(period, _TOTALS if totals else ())]


def _cut(period: Period, lengths: Sequence[tuple[str, int]]) -> Iterator[tuple[str, Period]]:
    if period.from_us >= period.to_us:
        return
    if not lengths:
        yield "", period
        return
    (name, length_us), *shorter = lengths
    whole = Period(
        -(-period.from_us // length_us) * length_us, period.to_us // length_us * length_us
    )
    if whole.from_us >= whole.to_us:
        yield from _cut(period, shorter)
        return
    yield from _cut(Period(period.from_us, whole.from_us), shorter)
    yield name, whole
    yield from _cut(Period(whole.to_us, period.to_us), shorter)
