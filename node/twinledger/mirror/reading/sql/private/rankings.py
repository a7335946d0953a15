"""The private series among the twins of a ranking."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, Self

from sqlalchemy import Select

from twinledger.mirror.reading.answers import Bucket, UnrankedReason
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.sql.private.fleet import SampleFilter
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

_MIXED_EXAMINED: Final = 20


class Entrants(NamedTuple):
    """The twins for which a ranking's path is a private series, by id."""

    view: View
    series: Mapping[str, ReadableSeries]

    @classmethod
    def of(cls, view: View, holders: Mapping[str, Select[Any]]) -> Self:
        """Returns those among the twins that hold each key."""
        all_series = (
            series for key, ids in holders.items() for series in bindings.of_twins(view, key, ids)
        )
        return cls(view, {series.twin_id: series for series in all_series})

    def among(self, twin_ids: Iterable[str]) -> Self:
        """Returns only the private series of `twin_ids`."""
        return self._replace(
            series={twin_id: self.series[twin_id] for twin_id in twin_ids if twin_id in self.series}
        )

    def sums(self, period: Period, boolean: bool = False) -> dict[str, fleet.Sums]:
        """Returns the figures of those with readable samples in a period."""
        sums = fleet.sums(self.view, self.series.values(), period, boolean=boolean)
        return {
            name: sums[series.number]
            for name, series in self.series.items()
            if series.number in sums
        }

    def figures(self, period: Period, boolean: bool) -> dict[str, Bucket]:
        """Returns the figures of those with numbers."""
        return {
            name: Bucket(
                *period, sums.numbers, sums.min, sums.max, sums.sum, sums.sum / sums.numbers
            )
            for name, sums in self.sums(period, boolean).items()
            if sums.numbers
        }

    def load_details(self, period: Period) -> None:
        """Asks for all at once what a ranking shows of each."""
        self.sums(period)
        fleet.changes(self.view, self.series.values())
        fleet.reporters(self.view, self.series.values(), period)

    def twin_with_others(self, period: Period, boolean: bool) -> str | None:
        """Returns one that has values in a period which do not count, or None."""
        mixed = sorted(
            name for name, sums in self.sums(period, boolean).items() if sums.samples > sums.numbers
        )
        for name in islice(mixed, _MIXED_EXAMINED):
            if Log(self.view, self.series[name], SampleFilter.of(boolean)).has_others(period):
                return name
        return None

    def absentees(self, period: Period, boolean: bool) -> dict[UnrankedReason, list[str]]:
        """Returns those without private numbers in a period, by reason."""
        view = self.view
        sums = self.sums(period, boolean)
        result = defaultdict(list)
        empty = [series for name, series in self.series.items() if name not in sums]
        changes = fleet.changes(view, empty)
        result[UnrankedReason.NO_NUMBERS] = [
            name for name, own_sums in sums.items() if not own_sums.numbers
        ]
        for empty_series in empty:
            reason = UnrankedReason.NO_VALUES
            if empty_series.number in changes and Log(view, empty_series).changes(period):
                reason = UnrankedReason.WITHDRAWN
            if gaps.is_closed(view, empty_series, period) or any(
                gaps.overlaps(binding, period) for binding in empty_series.hidden
            ):
                reason = UnrankedReason.PRIVATE
            result[reason].append(empty_series.twin_id)
        return result
