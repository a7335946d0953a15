"""What the manual says that each member may read, in plain lists. It uses nothing of the product.

A sample gets its readers when it is recorded, from the period of its own time. Only unsharing and
erasing change them afterwards.
"""

from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

MINUTE_US = 60_000_000
HOUR_US = 60 * MINUTE_US
DAY_US = 24 * HOUR_US
FOREVER = 1 << 62
CUSTODIAN = "custodian"
RULED = "temperature"
"""The series that rules read."""


@dataclass(eq=False)
class Sample:
    """`values` has the recorded value and each correction; None withdraws it."""

    time_us: int
    values: list[float | None]
    step: int
    terms: "Period | None"
    """A copy of the period that took it. None if it is public."""
    corrected_step: int = -1
    is_corrected_while_private: bool = False

    @property
    def value(self):
        return self.values[-1]

    def is_for(self, member):
        return self.terms is None or member in self.terms.readers


@dataclass(eq=False)
class Period:
    """Who gets the private samples that are dated in it."""

    from_us: int
    owner: str
    named: set[str]
    carrier: str | None = None
    """The member whose leg it is, unless that was unshared."""
    to_us: int = FOREVER
    is_erased: bool = False
    sold_model: int = 0
    """The version of the twin's model at the sale that ended its owner's time, if any."""

    @property
    def is_sold(self):
        return bool(self.sold_model)

    @property
    def readers(self):
        everybody = {self.owner, self.carrier, *self.named} - {CUSTODIAN, None}
        return set() if self.is_erased else everybody

    def copy(self, **changes):
        return replace(self, named={*self.named}, **changes)


@dataclass(eq=False)
class Series:
    """It is public while it has no periods."""

    samples: list[Sample] = field(default_factory=list)
    periods: list[Period] = field(default_factory=list)
    former: list[Period] = field(default_factory=list)
    """Legs as they were before a hand-over that stated an earlier time."""

    @property
    def current(self):
        return next((it for it in self.periods if it.to_us == FOREVER), None)

    @property
    def end_us(self):
        return max((it.to_us for it in self.periods), default=0)

    def period_at(self, time_us):
        return next((it for it in self.periods if it.from_us <= time_us < it.to_us), None)

    def of(self, member):
        """Returns the samples that a member may read, with the withdrawn ones, by time."""
        return sorted((it for it in self.samples if it.is_for(member)), key=lambda it: it.time_us)

    def pairs(self, member):
        return sorted((it.time_us, it.value) for it in self.of(member) if it.value is not None)

    def hidden(self, member):
        """Returns the spans that a member may be told it lacks. Each has ten minutes beyond it."""
        others = (it for it in (*self.periods, *self.former) if member not in it.readers)
        return [(it.from_us, it.to_us + 10 * MINUTE_US + 1) for it in others]

    def record(self, time_us, value, step):
        terms = self.period_at(time_us).copy() if self.periods else None
        self.samples.append(Sample(time_us, [value], step, terms))

    def end(self, time_us):
        if self.current:
            self.current.to_us = time_us

    def unshare(self, owner, reader):
        for period in self._all_terms(owner):
            period.named.discard(reader)
            if reader in (CUSTODIAN, period.carrier):
                period.carrier = None

    def erase(self, owner, time_us):
        if self.current and self.current.owner == owner:
            self.end(time_us)
        for period in self._all_terms(owner):
            period.is_erased = True

    def _all_terms(self, owner):
        every = *self.periods, *self.former, *(it.terms for it in self.samples)
        return [it for it in every if it and it.owner == owner]

    def hand_over(self, giver, receiver, time_us, block_us):
        for period in [*self.periods]:
            start_us = max(time_us, period.from_us)
            is_cut = CUSTODIAN in period.named and not period.is_erased and period.to_us > start_us
            if is_cut and (not period.is_sold or period.carrier in (giver, None)):
                self.periods.append(period.copy(from_us=start_us, carrier=receiver))
                self.former.append(period.copy(to_us=min(period.to_us, block_us)))
                period.to_us = start_us


class Rule(NamedTuple):
    """`when temperature > limit for duration then raise warm`."""

    version: str
    limit: int
    duration_us: int

    @property
    def name(self):
        return self.version.partition("@")[0]


@dataclass(eq=False)
class Twin:
    """`legs` has each custodian with the time from which it had the twin."""

    id: str
    owner: str
    legs: list[tuple[int, str]]
    model: int = 1
    series: dict[str, Series] = field(default_factory=dict)
    first_giver: int | None = None
    """The leg that the first hand-over ended. As a reader, its custodian has all earlier ones."""
    is_restricted: bool = False
    """Whether a series was erased or unshared. Then a new one does not get its model's readers."""

    @property
    def custodian(self):
        return self.legs[-1][1]

    def refuses(self, series, time_us, *, is_pruned):
        """Whether a sample would, or might, give a former owner the time of an earlier one."""
        period = series.period_at(time_us)
        if self.first_giver is None or not period or period.carrier in (None, period.owner):
            return False
        (bought_us, _), (handed_us, _) = self.legs[self.first_giver : self.first_giver + 2]
        return time_us < handed_us and (is_pruned or (self.first_giver and time_us < bought_us))

    def shares(self, from_us, to_us):
        """Yields each custodian with its part of a span, if it has one."""
        for (start_us, member), (end_us, _) in pairwise([*self.legs, (FOREVER, "")]):
            if (span := (max(start_us, from_us), min(end_us, to_us)))[0] < span[1]:
                yield member, *span

    def name_readers(self, series, named, time_us):
        """Begins a period where the last one ends."""
        series.end(time_us)
        parts = [(None, series.end_us, FOREVER)]
        if CUSTODIAN in named:
            (_, first), *later = self.legs[-1 if self.first_giver is None else self.first_giver :]
            parts = [*replace(self, legs=[(0, first), *later]).shares(series.end_us, FOREVER)]
        for carrier, from_us, to_us in parts:
            series.periods.append(Period(from_us, self.owner, {*named}, carrier, to_us))

    def hand_over(self, receiver, time_us, block_us):
        for series in self.series.values():
            series.hand_over(self.custodian, receiver, time_us, block_us)
        if self.first_giver is None:
            self.first_giver = len(self.legs) - 1
        self.legs.append((time_us, receiver))

    def sell(self, buyer, time_us):
        for series in self.series.values():
            series.end(time_us)
            for period in (*series.periods, *(it.terms for it in series.samples if it.terms)):
                period.sold_model = period.sold_model or self.model
        if self.custodian == self.owner:
            self.legs.append((time_us, buyer))
        self.owner = buyer


class Episode(NamedTuple):
    """`end_us` is None while its last value holds. `last_us` is its last reading."""

    start_us: int
    end_us: int | None
    peak: float
    last_us: int

    @property
    def until_us(self):
        return self.last_us if self.end_us is None else self.end_us

    def lasts(self, rule, now_us):
        return (now_us if self.end_us is None else self.end_us) - self.start_us >= rule.duration_us

    def meets(self, from_us, to_us):
        return self.start_us <= to_us and from_us <= (self.end_us or FOREVER)


def episodes(pairs, limit):
    """Returns the spells above a limit, of readings with different times in ascending order."""
    result = []
    for time_us, value in pairs:
        last = result.pop() if result and result[-1].end_us is None else None
        if value > limit:
            start_us, peak = (last.start_us, max(last.peak, value)) if last else (time_us, value)
            result.append(Episode(start_us, None, peak, time_us))
        elif last:
            result.append(last._replace(end_us=time_us))
    return result
