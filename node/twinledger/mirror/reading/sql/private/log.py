"""Reads the samples of one private series that the reader may see."""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter
from typing import Any, Final, NamedTuple, Self

from sqlalchemy import select

from twinledger.core.inputs.units import Conversion
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Bucket
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import ReadableSeries, slots_of
from twinledger.mirror.reading.sql.periods import Numbers, Period
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.sql.private.fleet import (
    ORDER,
    RECENCY,
    Change,
    Readings,
    SampleFilter,
    Sums,
)
from twinledger.mirror.reading.view import View

ARRIVALS: Final = 1 << 62
"""Private samples are ordered as if their versions began here: all public ones came earlier."""
_POSITION_BITS: Final = 24
_CELLS_MAX: Final = 40_000
_DENSE_CELLS_MAX: Final = 10_000
"""Listing this many buckets, even empty ones, costs less than reading the samples once more."""


class PrivateSample(NamedTuple):
    """A private sample. They sort by time and then as recorded."""

    time_us: int
    slot: int
    segment: int
    position: int
    height: int
    number: float
    json: str | None

    @property
    def cursor(self) -> tuple[int, int, int]:
        """Its position in a list, in the form of a public sample's."""
        return self.time_us, ARRIVALS + self.slot, self.segment << _POSITION_BITS | self.position

    @property
    def arrival(self) -> tuple[int, int, bool]:
        """Its form for `arrivals.marks`."""
        return self.time_us, ARRIVALS + self.height, True


@dataclass(frozen=True, slots=True)
class Log:
    """Some samples of a series that has a readable binding. `conversions` are as in `Numbers`."""

    view: View
    series: ReadableSeries
    counted: SampleFilter = SampleFilter.ALL
    conversions: tuple[tuple[int, Conversion], ...] = ()

    @classmethod
    def of(
        cls, view: View, twin_id: str, key: str, counted: SampleFilter = SampleFilter.ALL
    ) -> Self | None:
        """Returns a series' private samples; None if the reader can have none."""
        series = bindings.find(view, twin_id, key)
        return cls(view, series, counted) if series and series.readable else None

    @classmethod
    def of_numbers(cls, numbers: Numbers, twin_id: str) -> Self | None:
        """Returns the private part of a twin's numbers, or None."""
        log = cls.of(numbers.view, twin_id, numbers.key, SampleFilter.of(numbers.boolean))
        return log and replace(log, conversions=numbers.conversions)

    def first(
        self, period: Period, limit: int, after: Sequence[int] | None = None
    ) -> list[PrivateSample]:
        """Returns the first samples of a period, or the first after a `PrivateSample.cursor`."""
        if not after:
            return self._listed(period, "true", "ASC", limit)
        time_us, version, rest = after
        start = (time_us, max(version - ARRIVALS, 0), *divmod(rest, 1 << _POSITION_BITS))
        period = Period(max(period.from_us, time_us), period.to_us)
        return self._listed(period, f"({', '.join(ORDER)}) > {start}", "ASC", limit)

    def last(self, period: Period, limit: int, recorded_by: int = INT_MAX) -> list[PrivateSample]:
        """Returns the last samples of a period that were recorded by a height, the last first."""
        return self._listed(period, f"height <= {recorded_by:d}", "DESC", limit)

    def sums(self, period: Period) -> Sums | None:
        """Returns the figures of a period as they were recorded; None without samples."""
        boolean = self.counted is SampleFilter.BOOLEANS
        return fleet.sums(self.view, [self.series], period, boolean=boolean).get(self.series.number)

    def has_others(self, period: Period) -> bool:
        """Returns whether a period has values that do not count, other than null."""
        others = (
            SampleFilter.NO_BOOLEANS
            if self.counted is SampleFilter.BOOLEANS
            else SampleFilter.NO_NUMBERS
        )
        sums = self.sums(period)
        is_mixed = sums is not None and sums.samples > sums.numbers
        return is_mixed and bool(replace(self, counted=others).first(period, 1))

    def heights(self, period: Period) -> list[int]:
        """Returns the first and the last block that recorded a period's samples, if it has any."""
        (row,) = self._rows("min(height), max(height)", period)
        return [height for height in row if height is not None]

    def first_heights(self, period: Period) -> list[int]:
        """Returns the first of `heights`, without reading the files of later blocks."""
        if not (first := self.first(period, 1)):
            return []
        lake = self.view.lake
        slots = slots_of([self.series])
        ends = fleet.in_calendar(period)
        samples = lake.samples(slots, *ends, height=self.view.height, recorded_by=first[0].height)
        return [*lake.rows(f"SELECT min(height) FROM {samples} WHERE {self.counted}")[0]]

    def buckets(self, period: Period, around: Callable[[int], tuple[int, int]]) -> list[Bucket]:
        """Returns the buckets that have numbers. Raises BAD_REQUEST for far too many."""
        if (sums := self.sums(period)) is None or not sums.numbers:
            return []
        first = Period.of(*around(sums.earliest_us))
        ends = dict([first])
        if first.to_us <= sums.latest_us:
            # Cells of about a bucket's length show where there are samples.
            length_us = max(end - start for start, end in (first, around(first.to_us)))
            grouping = f"GROUP BY time_us // {length_us} LIMIT {_CELLS_MAX + 1}"
            cells = [(sums.earliest_us, sums.latest_us)]
            if sums.latest_us - sums.earliest_us > length_us * min(sums.numbers, _DENSE_CELLS_MAX):
                cells = self._rows("min(time_us), max(time_us)", period, grouping)
            if len(cells) > _CELLS_MAX:
                detail = "far too many buckets; make them longer or the period shorter"
                raise LedgerError(Code.BAD_REQUEST, detail)
            for earliest_us, latest_us in cells:
                to_us = earliest_us
                while to_us <= latest_us:
                    from_us, to_us = Period.of(*around(to_us))
                    ends[from_us] = to_us
        return [
            Bucket(start, ends[start], count, least, greatest, total, total / count, *outer)
            for start, _, count, least, greatest, total, *outer in self.between([*ends], period)
        ]

    def between(self, starts_us: Sequence[int], period: Period) -> list[Any]:
        """Returns start, samples, numbers, min, max, sum, first and last of a period's parts."""
        query = f"""
            SELECT start_us, count(*), count(n), min(n), max(n), sum(n),
                arg_min(n, recency), arg_max(n, recency)
            FROM ({self._select(f"time_us, {self._number()} AS n, {RECENCY} AS recency", period)})
            ASOF JOIN (SELECT unnest(string_split(?, ','))::BIGINT AS start_us)
                ON time_us >= start_us
            GROUP BY 1"""
        return sorted(self.view.lake.rows(query, [",".join(map(str, starts_us))]))

    def readings(self, period: Period) -> Readings:
        """Returns a counter's numbers in and around a period, as they were recorded."""
        boolean = self.counted is SampleFilter.BOOLEANS
        by_series = fleet.readings(self.view, [self.series], period, boolean=boolean)
        return by_series.get(self.series.number, Readings())

    def changes(self, period: Period) -> list[Change]:
        """Returns the corrections of a period's samples."""
        all_changes = fleet.changes(self.view, [self.series]).get(self.series.number, [])
        return all_changes[
            slice(*(bisect_left(all_changes, end, key=itemgetter(0)) for end in period))
        ]

    def origin(self, row: PrivateSample | Change) -> Origin:
        """Returns the transaction that recorded a sample or made a correction."""
        return self.view.lake.origin(row.slot, row.time_us, row.segment)

    def corrector(self, row: PrivateSample) -> Origin | None:
        """Returns the transaction that last corrected a sample, or None."""
        changes = reversed(self.changes(Period(row.time_us, row.time_us + 1)))
        return next(
            (self.origin(change) for change in changes if change.target == [*row[1:4]]), None
        )

    def model_version(self, height: int) -> int:
        """Returns the twin's version that set the model under which a block's samples count."""
        return max((version for version, at in self._models().items() if at < height), default=0)

    def _models(self) -> dict[int, int]:
        """Returns the height of each version that gave the twin a model."""
        change, twin_id = schema.changes.c, self.series.twin_id

        def load() -> dict[int, int]:
            query = select(change.version, change.height).filter_by(twin_id=twin_id, key="model")
            return dict(self.view.rows(query))

        return self.view.once(("models of", twin_id), load)

    def _number(self) -> str:
        result = number = self.counted.number
        for index, (version, conversion) in enumerate(self.conversions):
            scaled = f"{number} * {float(conversion.factor):.17e} + {float(conversion.offset):.17e}"
            result = (
                f"if(height > {self._models()[version]}, {scaled}, {result})" if index else scaled
            )
        return result

    def _listed(
        self, period: Period, condition: str, direction: str, limit: int
    ) -> list[PrivateSample]:
        columns = f"{', '.join(ORDER)}, height, {self._number()}, json"
        order = ", ".join(f"{column} {direction}" for column in ORDER)
        slots = slots_of([self.series])
        wanted = f"{self.counted} AND {condition}"
        samples = fleet.outermost(self.view, slots, period, limit, wanted, last=direction == "DESC")
        query = f"SELECT {columns} FROM {samples} ORDER BY {order} LIMIT {limit:d}"
        return [*map(PrivateSample._make, self.view.lake.rows(query))]

    def _select(self, columns: str, period: Period) -> str:
        samples = fleet.table(self.view, slots_of([self.series]), period)
        return f"SELECT {columns} FROM {samples} WHERE {self.counted}"

    def _rows(self, columns: str, period: Period, rest: str = "") -> list[Any]:
        return self.view.lake.rows(f"{self._select(columns, period)} {rest}")


def recorded_after(
    view: View, series: Sequence[ReadableSeries], height: int, limit: int
) -> list[PrivateSample]:
    """Returns samples as they were recorded after a height, in order; any `limit` of more."""
    table = view.lake.samples(
        slots_of(series), after_height=height, height=view.height, as_recorded=True
    )
    query = f"SELECT {', '.join(PrivateSample._fields)} FROM {table} LIMIT {limit:d}"
    return sorted(map(PrivateSample._make, view.lake.rows(query)))
