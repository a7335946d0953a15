"""Computes episodes from readings, as a mirror does (docs/alarms.md), and divides them into legs.

A value holds until the next reading. A null neither ends an episode nor confirms it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Final

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.proofs.clauses import Judge, Outcome, is_number
from twinledger.core.proofs.excursions.legs import Leg
from twinledger.core.proofs.excursions.readings import Reading

GAP_US: Final = 15 * MINUTE_US
"""A longer time between two readings is a gap, as is one with a null in it."""


@dataclass(slots=True)
class Episode:
    """A stretch in which the condition held.

    Attributes:
        start_us: Its first reading.
        until_us: The first reading that does not meet the condition; if it `is_open`, its last.
        previous_us: The last reading before it that did not meet the condition, if any is shown.
        is_open: Whether the file shows no end of it.
        peak: Its worst value, if it has numbers.
        gaps: The times without readings within it.
        is_cut_before: Whether it may have begun before what the file shows.
    """

    start_us: int
    until_us: int
    previous_us: int | None = None
    is_open: bool = True
    peak: float | None = None
    gaps: list[tuple[int, int]] = field(default_factory=list)
    is_cut_before: bool = False

    @property
    def held_us(self) -> int:
        """Its length."""
        return self.until_us - self.start_us

    def reach(self, time_us: int, *, is_dropped: bool) -> None:
        """Lets it last until a later reading."""
        if is_dropped or time_us - self.until_us > GAP_US:
            self.gaps.append((self.until_us, time_us))
        self.until_us = time_us


@dataclass(frozen=True, slots=True)
class Share:
    """The part of an episode in one leg. `gap_us` of it lie in the episode's gaps."""

    leg: Leg
    from_us: int
    held_us: int
    gap_us: int
    is_start: bool


def scan(judge: Judge, readings: Sequence[Reading], holes_us: Sequence[int]) -> list[Episode]:
    """Returns the episodes of `readings`. At each of `holes_us`, readings may be missing."""
    episodes: list[Episode] = []
    current = None
    previous_us = None
    is_dropped = False
    holes = 0
    for time_us, alike in groupby(sorted(readings, key=itemgetter(0)), itemgetter(0)):
        if holes < (holes := bisect_right(holes_us, time_us)):
            current = previous_us = None
        judged = [(judge.outcome(sample), judge.value_of(sample)) for _, sample in alike]
        if values := [value for outcome, value in judged if outcome is Outcome.HELD]:
            if current is None:
                episodes.append(current := Episode(time_us, time_us, previous_us))
            else:
                current.reach(time_us, is_dropped=is_dropped)
            numbers = sorted((float(value) for value in values if is_number(value)), reverse=True)
            current.peak = worst(judge, [current.peak, *numbers])
            is_dropped = False
        elif any(outcome is Outcome.FALSE for outcome, _ in judged):
            if current is not None:
                current.reach(time_us, is_dropped=is_dropped)
                current.is_open = False
            current, previous_us = None, time_us
        else:
            is_dropped = True
    return episodes


def worst(judge: Judge | None, peaks: Sequence[float | None]) -> float | None:
    """Returns the first worst of `peaks`. Without a judge, only a single peak is comparable."""
    numbers = [peak for peak in peaks if peak is not None]
    if judge is None:
        return numbers[0] if len(numbers) == 1 else None
    return max(numbers, key=judge.badness, default=None)


def leg_at(legs: Sequence[Leg], time_us: int) -> int:
    """Returns the position of the leg that has a time of the period."""
    return bisect_right(legs, time_us, key=attrgetter("from_us")) - 1


def shares_of(episode: Episode, legs: Sequence[Leg]) -> Iterator[Share]:
    """Yields an episode's parts, in order. An episode without length has one."""
    first = leg_at(legs, episode.start_us)
    last = leg_at(legs, max(episode.start_us, episode.until_us - 1))
    for at in range(first, last + 1):
        from_us = max(legs[at].from_us, episode.start_us)
        to_us = episode.until_us if at == last else legs[at + 1].from_us
        gap_us = sum(max(min(end, to_us) - max(start, from_us), 0) for start, end in episode.gaps)
        if at == first or from_us < to_us:
            yield Share(legs[at], from_us, to_us - from_us, gap_us, at == first)
