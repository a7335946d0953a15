"""The periods of a private series that have other readers, and what they leave of a file's period.

At either end they only shorten the period, which the sender chooses anyway.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.days import Day, day_key
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX

Period = tuple[int, int]

_DAYS_MAX: Final = 62


def _gap(from_us: int, to_us: int, period: Period) -> list[Gap]:
    from_us = max(from_us, period[0])
    to_us = min(to_us, period[1])
    return [Gap(GapKind.PRIVATE, from_us, to_us, is_makers_word=True)] if from_us < to_us else []


def _overhang(binding: SeriesBinding, period: Period) -> list[Gap]:
    """Returns the time after its end, for which it took samples until the block that ended it."""
    return _gap(
        max(binding.from_us, binding.to_us), binding.reach_us + SAMPLE_LEAD_US_MAX + 1, period
    )


def overhang_keys(binding: SeriesBinding, period: Period) -> list[bytes]:
    """Returns the keys of the days that can show its overhang to be empty; none of too many."""
    for gap in _overhang(binding, period):
        days = range(gap.from_us // DAY_US, (gap.to_us - 1) // DAY_US + 1)
        if binding.ended and len(days) <= _DAYS_MAX:
            return [day_key(binding.collection, day) for day in days]
    return []


def is_younger(raw: bytes | None, binding: SeriesBinding) -> bool:
    """Returns whether a day had no segment when a binding was ended."""
    return raw is None or Day.decode(raw).first_height > binding.ended


def shown_period(
    withheld: Sequence[SeriesBinding], period: Period, times_us: Sequence[int]
) -> Period:
    """Returns a period without the withheld ones at its ends. It keeps every reading."""
    from_us, to_us = period
    if times_us:
        first_us = min(times_us)
        last_us = max(times_us)
        for gap in own_gaps(withheld, period):
            if gap.from_us == period[0] and gap.to_us <= first_us:
                from_us = gap.to_us
            if gap.to_us == period[1] and gap.from_us > last_us:
                to_us = gap.from_us
    return from_us, to_us


def own_gaps(withheld: Sequence[SeriesBinding], period: Period) -> tuple[Gap, ...]:
    """Returns their own periods, without any overhang."""
    return merged(
        gap for binding in withheld for gap in _gap(binding.from_us, binding.to_us, period)
    )


def withheld_gaps(
    withheld: Sequence[SeriesBinding], period: Period, days: dict[bytes, bytes | None]
) -> Iterator[Gap]:
    """Yields the times in which `withheld` bindings may have samples, by the records of `days`.

    An overhang stays apart, because an episode must be cut where each period begins.
    """
    yield from own_gaps(withheld, period)
    doubts = []
    for binding in (
        candidate for candidate in withheld if candidate.begun != candidate.ended
    ):  # else it never had one
        keys = overhang_keys(binding, period)
        if not (keys and all(key in days and is_younger(days[key], binding) for key in keys)):
            doubts += _overhang(binding, period)
    yield from merged(doubts)
