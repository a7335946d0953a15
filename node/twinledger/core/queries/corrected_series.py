"""Follows a series through its corrections, for a reader who rebuilds a twin without its totals."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from twinledger.core.ledger.canonical import encode
from twinledger.core.twins.records import SeriesSpan
from twinledger.core.twins.series.corrections import Corrector, SampleChange


class CorrectedSeries:
    """The samples of the times that get corrected, and only the span of all others."""

    def __init__(self, times_us: Collection[int]) -> None:
        self._times_us = times_us
        self._kept: dict[int, list[Any]] = {}
        self._kept_count = 0
        self._others: SeriesSpan | None = None

    def add(self, times_us: Sequence[int], values: Sequence[Any]) -> None:
        """Takes a batch as it was recorded."""
        others = []
        for time_us, value in zip(times_us, values, strict=True):
            if time_us in self._times_us:
                self._kept.setdefault(time_us, []).append(value)
                self._kept_count += 1
            else:
                others.append((time_us, value))
        if others:
            self._others = SeriesSpan.after(self._others, [at for at, _ in others], others[-1][1])

    def correct(self, changes: Sequence[SampleChange]) -> SeriesSpan | None:
        """Applies a correction, and returns the series with its last value as it was signed."""
        corrector = Corrector(changes)
        for time_us in {each.time_us for each in changes}:
            before = self._kept.pop(time_us, [])
            _, after = corrector.apply([time_us] * len(before), before)
            self._kept_count -= len(before) - len(after)
            if after:
                self._kept[time_us] = after
        others = self._others
        if not self._kept:
            return others
        first_us, last_us = min(self._kept), max(self._kept)
        kept = SeriesSpan(self._kept_count, first_us, last_us, encode(self._kept[last_us][-1]))
        if others is None:
            return kept
        return (kept if last_us > others.latest_us else others)._replace(
            samples=kept.samples + others.samples, earliest_us=min(first_us, others.earliest_us)
        )
