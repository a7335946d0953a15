"""Computes the bindings, days and keys that a period covers, for both builder and checker."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.tree import meets
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding, narrowed
from twinledger.core.twins.private.collections import Collection
from twinledger.core.twins.private.keys import ALL_HOURS, HOURS, KeyParts
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.series.range_totals import check_range

DETAILS: Final = ("totals", "hours", "samples")


class Span(NamedTuple):
    """A binding, its number and slot, and the part of a period in which it can have samples.

    Attributes:
        hides_to_us: The end of the gap that it leaves if it is withheld; `to_us` or earlier.
    """

    number: int
    slot: int
    binding: SeriesBinding
    from_us: int
    to_us: int
    hides_to_us: int

    def hours(self, day: int) -> int:
        """Returns its hours of a day, as bits."""
        first = max(self.from_us // HOUR_US - day * HOURS, 0)
        end = min((self.to_us - 1) // HOUR_US + 1 - day * HOURS, HOURS)
        return (1 << end) - (1 << first) if first < end else 0

    def keys(self, day: int, hours: int = ALL_HOURS) -> list[int]:
        """Returns the keys of its hours of a day, limited to the bit mask `hours`."""
        hours &= self.hours(day)
        return [self.slot | hour for hour in range(hours.bit_length()) if hours >> hour & 1]


class DayScope(NamedTuple):
    """A day of a collection, and the spans that have hours in it, ascending."""

    day: int
    collection: str
    spans: list[Span]

    @property
    def keep_days(self) -> int:
        """The retention of the collection."""
        return self.spans[0].binding.keep_days

    def keys_in(self, root: bytes, hours: int) -> list[int]:
        """Returns the keys to look for in a segment, ascending; none if it cannot have any."""
        keys = [key for span in self.spans for key in span.keys(self.day, hours)]
        return keys if meets(root, keys) else []


class Scope(NamedTuple):
    """A period of whole hours, and one of `DETAILS`."""

    from_us: int
    to_us: int
    detail: str

    def check(self) -> None:
        """Raises BAD_REQUEST for other bounds or another detail."""
        check_range(self.from_us, self.to_us)
        if self.detail not in DETAILS:
            raise LedgerError(Code.BAD_REQUEST, "the detail is totals, hours or samples")

    def sums_up(self, from_us: int, to_us: int) -> bool:
        """Returns whether the totals of a day or a month may stand for its hours."""
        return self.detail == "totals" and self.from_us <= from_us and to_us <= self.to_us

    def sums_up_day(self, day: int) -> bool:
        """Returns what `sums_up` does, for a day that is counted from 1970."""
        return self.sums_up(day * DAY_US, (day + 1) * DAY_US)

    def spans(self, record: PrivateSeries, twin_number: int) -> Iterator[Span]:
        """Yields the span of each binding that can have samples in the period."""
        pairs = zip(record.bindings, narrowed(record.bindings), strict=True)
        for number, (binding, cut) in enumerate(pairs):
            from_us = max(self.from_us, binding.from_us)
            to_us = min(self.to_us, binding.reach_us + SAMPLE_LEAD_US_MAX + 1)
            if from_us < to_us:
                slot = KeyParts(twin_number, record.number, number).key
                hides_to_us = min(to_us, cut.reach_us + SAMPLE_LEAD_US_MAX + 1)
                yield Span(number, slot, binding, from_us, to_us, hides_to_us)


def day_scopes(spans: list[Span], collections: Iterable[Collection]) -> list[DayScope]:
    """Returns the days with a segment in which spans have hours, by day and then by collection."""
    scopes = []
    for collection in collections:
        name = collection.id
        own = [span for span in spans if span.binding.collection == name]
        days = (
            DayScope(day, name, [span for span in own if span.hours(day)])
            for day in collection.days
        )
        scopes += [scope for scope in days if scope.spans]
    return sorted(scopes, key=lambda scope: (scope.day, scope.collection))
