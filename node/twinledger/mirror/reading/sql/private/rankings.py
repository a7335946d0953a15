"""The private series among the twins of a ranking."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, Self

from sqlalchemy import Select

from twinledger.mirror.reading.answers import Bucket, UnrankedReason
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import Bound
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.sql.private.fleet import Counted
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

_MIXED_EXAMINED: Final = 20


class Entrants(NamedTuple):
    """The twins for which a ranking's path is a private series, by id."""

    view: View
    series: Mapping[str, Bound]

    @classmethod
    def of(cls, view: View, holders: Mapping[str, Select[Any]]) -> Self:
        """Returns those among the twins that hold each key."""
        every = (it for key, ids in holders.items() for it in bindings.of_twins(view, key, ids))
        return cls(view, {each.twin_id: each for each in every})

    def among(self, twin_ids: Iterable[str]) -> Self:
        """Returns those of some twins."""
        return self._replace(series={it: self.series[it] for it in twin_ids if it in self.series})

    def sums(self, period: Period, boolean: bool = False) -> dict[str, fleet.Sums]:
        """Returns the figures of those with readable samples in a period."""
        sums = fleet.sums(self.view, self.series.values(), period, boolean=boolean)
        return {name: sums[it.number] for name, it in self.series.items() if it.number in sums}

    def figures(self, period: Period, boolean: bool) -> dict[str, Bucket]:
        """Returns the figures of those with numbers."""
        return {
            name: Bucket(*period, it.numbers, it.min, it.max, it.sum, it.sum / it.numbers)
            for name, it in self.sums(period, boolean).items()
            if it.numbers
        }

    def load_details(self, period: Period) -> None:
        """Asks for all at once what a ranking shows of each."""
        self.sums(period)
        fleet.changes(self.view, self.series.values())
        fleet.reporters(self.view, self.series.values(), period)

    def twin_with_others(self, period: Period, boolean: bool) -> str | None:
        """Returns one that has values in a period which do not count, or None."""
        mixed = sorted(
            name for name, it in self.sums(period, boolean).items() if it.samples > it.numbers
        )
        for name in islice(mixed, _MIXED_EXAMINED):
            if Log(self.view, self.series[name], Counted.of(boolean)).has_others(period):
                return name
        return None

    def absentees(self, period: Period, boolean: bool) -> dict[UnrankedReason, list[str]]:
        """Returns those without private numbers in a period, by reason."""
        view, sums, result = self.view, self.sums(period, boolean), defaultdict(list)
        empty = [it for name, it in self.series.items() if name not in sums]
        changes = fleet.changes(view, empty)
        result[UnrankedReason.NO_NUMBERS] = [name for name, it in sums.items() if not it.numbers]
        for each in empty:
            reason = UnrankedReason.NO_VALUES
            if each.number in changes and Log(view, each).changes(period):
                reason = UnrankedReason.WITHDRAWN
            if gaps.is_closed(view, each, period) or any(
                gaps.overlaps(it, period) for it in each.hidden
            ):
                reason = UnrankedReason.PRIVATE
            result[reason].append(each.twin_id)
        return result
