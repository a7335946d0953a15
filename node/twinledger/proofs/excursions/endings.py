"""Finds a good reading that ends an episode, and may be by another author than the bad ones.

The sender chooses whose recordings a file proves. But the totals show the order of recording in any
case, so a reading that came late is named unless its author is shown to be the same.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from twinledger.ledger.limits import HOUR_US
from twinledger.proofs.excursions.episodes import Episode
from twinledger.proofs.excursions.readings import Readings
from twinledger.twins.series.range_totals import Totals


class Ending(NamedTuple):
    """The end of an episode, which is in doubt.

    Attributes:
        time_us: The time of the good reading.
        authors: The other authors; empty if readings came late, and the file does not show whose.
        is_exact: Whether they recorded this very reading, and not only some of its hour.
    """

    time_us: int
    authors: tuple[str, ...]
    is_exact: bool


def doubtful_endings(readings: Readings, episodes: list[Episode]) -> Iterator[Ending]:
    """Yields them in the order of the episodes. A sealed private reading has no author."""
    public, private = _Public(readings), defaultdict[int, set[str]](set)
    for sample in readings.private.samples if readings.private else ():
        private[sample.time_us].update(sample.origin.authors if sample.origin else ())
    for it in (each for each in episodes if not each.is_open):
        if it.until_us not in private:
            yield from public.ending(it)
        elif (first := private.get(it.start_us)) and (own := private[it.until_us] - first):
            yield Ending(it.until_us, tuple(sorted(own)), is_exact=True)


class _Public:
    """The order in which the public readings were recorded."""

    def __init__(self, readings: Readings) -> None:
        self._readings, self._overtaken = readings, _overtaken(readings.hours)
        self._hours = {it.from_us // HOUR_US: it for it in readings.hours if it.count}
        self._last_us, self._unordered_us, newest_us = dict[int, int](), set[int](), 0
        for time_us, _ in readings.current[: sum(it.count for it in readings.hours)]:
            self._last_us[time_us // HOUR_US], newest_us = time_us, max(time_us, newest_us)
            if time_us < newest_us:
                self._unordered_us.add(time_us)

    def _by(self, version: int) -> tuple[str, ...]:
        recording = self._readings.recordings.get(version)
        return recording.authors if recording else ()

    def _is_all_by(self, hour: Totals, authors: tuple[str, ...]) -> bool:
        return all(
            it in self._readings.other_versions or (self._by(it) and {*self._by(it)} <= {*authors})
            for it in range(hour.first_version, hour.last_version + 1)
        )

    def ending(self, it: Episode) -> Iterator[Ending]:
        """Yields the end of an episode, if it is in doubt."""
        time_us, at = it.until_us, it.until_us // HOUR_US
        hour, opening = self._hours.get(at), self._hours.get(it.start_us // HOUR_US)
        if not (hour and opening):
            return
        is_single = hour.last_version == hour.first_version
        is_exact = is_single or (self._last_us[at] == time_us and not hour.corrections)
        ending, warm = self._by(hour.last_version), self._by(opening.first_version)
        is_late = not is_single and time_us in self._unordered_us
        if not (ending and warm):
            is_late = is_late or hour.from_us in self._overtaken
        elif others := tuple(who for who in ending if who not in warm):
            yield Ending(time_us, others, is_exact)
            return
        elif is_exact or self._is_all_by(hour, warm):
            return
        if is_late:
            yield Ending(time_us, (), is_exact=False)


def _overtaken(hours: list[Totals]) -> set[int]:
    """Returns the hours that got a recording after a later hour had its first."""
    result, least = set[int](), float("inf")
    for it in reversed(hours):
        if it.last_version > least:
            result.add(it.from_us)
        least = min(least, it.first_version)
    return result
