"""Finds the episodes of an alarm into which another author may have inserted a reading.

The sender chooses whose recordings a file proves. So wherever the order of recording allows a later
insertion, an episode is in doubt unless the file shows its readings to have one author.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from operator import attrgetter, itemgetter
from typing import NamedTuple

from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.excursions.episodes import Episode
from twinledger.core.proofs.excursions.readings import Readings
from twinledger.core.twins.series.range_totals import Totals


class Reason(Enum):
    """Why an episode is in doubt."""

    OTHER_END = auto()
    """Other authors recorded the good reading that ends it."""
    OTHERS = auto()
    """The readings around that time have several authors."""
    LATE = auto()
    """Readings came after newer ones, and the file does not show whose."""
    UNNAMED = auto()
    """It ends in the last hour, whose order no later one shows, and an author is unknown."""


class Insertion(NamedTuple):
    """A time that is in doubt, with the authors of the episode and the others, if proven."""

    reason: Reason
    time_us: int
    usual: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


def insertions(readings: Readings, episodes: list[Episode]) -> Iterator[Insertion]:
    """Yields at most one of each episode's private readings, and one of its public ones."""
    private = _Private(readings)
    public = _Public(readings, episodes)
    for episode in episodes:
        yield from private.insertion(episode)
        yield from public.insertion(episode)


def late_hours(versions: Mapping[int, tuple[int, int]], times_us: Iterable[int]) -> set[int]:
    """Returns the beginnings of the hours that got a recording after newer readings had come.

    Args:
        versions: The first and the last version of each hour with samples, by its beginning.
        times_us: The times of the samples, hour by hour in the order of recording.
    """
    result = set[int]()
    least = float("inf")
    newest_us = 0
    for hour_us, (first, last) in sorted(versions.items(), reverse=True):
        if last > least:
            result.add(hour_us)
        least = min(least, first)
    for time_us in times_us:
        if time_us < newest_us and len({*versions[_hour_of(time_us)]}) > 1:
            result.add(_hour_of(time_us))
        newest_us = max(time_us, newest_us)
    return result


def _hour_of(time_us: int) -> int:
    return time_us - time_us % HOUR_US


def _without(authors: tuple[str, ...], usual: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(who for who in authors if who not in usual)


class _Private:
    """The private readings that have authors. A sealed one has none."""

    def __init__(self, readings: Readings) -> None:
        samples = readings.private.samples if readings.private else ()
        signed = [(sample.time_us, sample.origin.authors) for sample in samples if sample.origin]
        self._signed = sorted(signed, key=itemgetter(0))
        self._times_us = [time_us for time_us, _ in self._signed]

    def insertion(self, episode: Episode) -> Iterator[Insertion]:
        """Yields an episode's first reading with an author that its very first one lacks."""
        times_us = self._times_us
        own = self._signed[
            bisect_left(times_us, episode.start_us) : bisect_right(times_us, episode.until_us)
        ]
        foreign = [
            Insertion(Reason.OTHERS, time_us, own[0][1], others)
            for time_us, authors in own
            if (others := _without(authors, own[0][1]))
        ]
        if foreign and foreign[-1].time_us == episode.until_us and not episode.is_open:
            yield foreign[-1]._replace(reason=Reason.OTHER_END)
        else:
            yield from foreign[:1]


class _Public:
    """The order in which the public readings were recorded."""

    def __init__(self, readings: Readings, episodes: list[Episode]) -> None:
        self._readings = readings
        self._hours = {totals.from_us: totals for totals in readings.hours if totals.count}
        times_us = [
            us for us, _ in readings.current[: sum(totals.count for totals in readings.hours)]
        ]
        versions = {
            us: (totals.first_version, totals.last_version) for us, totals in self._hours.items()
        }
        self._late_us = sorted(late_hours(versions, times_us))
        self._last_us = {_hour_of(us): us for us in times_us}
        self._usual = self._by(min((first for first, _ in versions.values()), default=0))
        self._final = max(episodes, key=attrgetter("start_us"), default=None)

    def _by(self, version: int) -> tuple[str, ...]:
        recording = self._readings.recordings.get(version)
        return recording.authors if recording else ()

    def _is_all_by(self, hour_us: int) -> bool:
        """Returns whether an hour is all by those who made the period's first recording."""
        hour = self._hours[hour_us]
        authors = self._usual
        return all(
            version in self._readings.other_versions
            or (self._by(version) and {*self._by(version)} <= {*authors})
            for version in range(hour.first_version, hour.last_version + 1)
        )

    def insertion(self, episode: Episode) -> Iterator[Insertion]:
        """Yields what puts an episode in doubt."""
        first_us = _hour_of(episode.start_us)
        last_us = _hour_of(episode.until_us)
        late_us = self._late_us
        opening = self._hours.get(first_us)
        closing = self._hours.get(last_us)
        if not (opening and closing):
            return
        warm = self._by(opening.first_version)
        ending = self._by(closing.last_version)
        own_us = late_us[bisect_left(late_us, first_us) : bisect_right(late_us, last_us)]
        doubted_us = [us for us in own_us if not (ending and self._is_all_by(us))]
        if warm and (others := _without(ending, warm)):
            is_last = self._last_us[last_us] == episode.until_us and not closing.corrections
            is_end = not episode.is_open and (
                is_last or closing.first_version == closing.last_version
            )
            reason = Reason.OTHER_END if is_end else Reason.OTHERS
            yield Insertion(reason, episode.until_us, warm, others)
        elif doubted_us and self._usual and (others := _without(warm, self._usual)):
            yield Insertion(Reason.OTHERS, episode.start_us, self._usual, others)
        elif doubted_us:
            yield Insertion(Reason.LATE, doubted_us[-1])
        elif episode is self._final and self._is_unnamed(episode, opening, closing):
            yield Insertion(Reason.UNNAMED, episode.until_us)

    def _is_unnamed(self, episode: Episode, opening: Totals, closing: Totals) -> bool:
        """Nothing was inserted afterwards if its beginning and its end came in one block."""
        versions = opening.first_version, closing.last_version
        if episode.is_open or closing.from_us < max(self._hours) or versions[0] == versions[1]:
            return False
        first, last = map(self._readings.recordings.get, versions)
        is_shown = first and last and (first.height == last.height or all(map(self._by, versions)))
        return not is_shown
