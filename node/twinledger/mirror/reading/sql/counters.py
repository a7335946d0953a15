"""Computes how much a counter rose from each reading to the next. It is pure.

Readings alone do not say why a counter fell, so each fall is judged by the steps around it. Every
judgement depends on at most `CONTEXT` readings on each side. A step therefore counts the same in
every period that has it, and the increases of adjacent periods add up.

A fall is a reset and a rise counts, unless the readings or a `CounterKind` show otherwise.
First, bad readings get the value of the last good one. Then the remaining falls and leaps are
explained.
"""

import math
from array import array
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from enum import Enum, StrEnum, auto
from itertools import compress, count, islice, pairwise
from operator import gt
from statistics import median_high
from typing import Final, NamedTuple

_NEAR: Final = 12
"""This many steps on each side show a counter's pace."""
_FAR: Final = 50
"""This many readings on each side show if a counter runs from 0. As many may be bad in a row."""
CONTEXT: Final = 4 * _FAR
"""No judgement looks further, even through the judgements that it builds on."""
_JITTER: Final = 0.01
"""The share of its count by which any counter may step back."""
_STEP_BACK_MAX: Final = 0.2
"""The share by which it may if that is at most a usual step, or 1 in its last decimal."""
_ROUNDING: Final = 1e-12
"""The share by which a counter may seem to fall because its unit was converted."""
_DIGITS: Final = 4
"""A counter that was reset does not hit a count of this many digits again by chance."""
_RESTARTS: Final = 3
"""This many near falls to different low counts show a counter that is often reset."""
_BRISK: Final = 3
_FAST: Final = 10
_LEAP: Final = 100
_ABSURD: Final = 1_000
"""Multiples of the usual step."""


class CounterKind(StrEnum):
    """What a user knows of a counter, and its readings may not show."""

    RESETS = "resets"
    NEVER_RESETS = "never_resets"


class Event(Enum):
    """The explanations of a step that is no plain rise."""

    BAD_READING = auto()
    STEP_BACK = auto()
    RESET = auto()
    ROLL_OVER = auto()
    REPLACEMENT = auto()
    LEAP = auto()


class Step(NamedTuple):
    """An explained step, and what must be added to the difference of its two levels."""

    event: Event
    correction: Decimal = Decimal(0)


def exact(number: float) -> Decimal:
    """Returns a number as it is written, so that 100.1 to 100.3 is 0.2."""
    return Decimal(repr(number))


def _is_jitter(old: float, new: float) -> bool:
    """Returns whether a fall is so small that any counter may show it."""
    if old - new <= _JITTER * abs(old):
        return True
    is_small = old - new < 1 and old - new <= _STEP_BACK_MAX * old
    return is_small and (exact(old) - exact(new)).as_tuple().digits == (1,)


class Counter:
    """The readings of one counter, in order of time and each time once.

    Attributes:
        levels: The readings, with each bad one replaced by the last good one.
    """

    def __init__(
        self,
        times_us: Sequence[int],
        readings: Sequence[float],
        check_time: Callable[[], None],
        kind: CounterKind | None = None,
    ) -> None:
        """`check_time` is called before each judgement, and may end the work by raising."""
        self._times_us = times_us
        self._check_time = check_time
        self._kind = kind
        self.levels = readings
        self._skipped = dict[int, Event]()
        if kind is CounterKind.RESETS:
            return
        for bad, event in (
            (self._spikes, Event.BAD_READING),
            (self._dips, Event.BAD_READING),
            (self._jitter, Event.STEP_BACK),
        ):
            held = array("d", self.levels)
            for index, level in bad():
                is_first = held[index] == self.levels[index]
                held[index] = level if is_first else max(level, held[index])
                self._skipped.setdefault(index, event)
            self.levels = held

    def steps(self) -> Iterator[tuple[int, Step]]:
        """Yields all steps but plain rises, each with the index of the reading that ends it."""
        yield from ((index, Step(event)) for index, event in self._skipped.items())
        yield from ((index, self._explain_fall(index)) for index in self._falls())
        yield from self._leaps()

    def _falls(self) -> Iterator[int]:
        levels = self.levels
        for index in compress(count(1), map(gt, levels, islice(levels, 1, None), strict=False)):
            if levels[index - 1] - levels[index] > _ROUNDING * abs(levels[index - 1]):
                self._check_time()
                yield index

    def _spikes(self) -> Iterator[tuple[int, float]]:
        """Yields readings far above a count from which the counter goes on."""
        levels = self.levels
        for end in self._falls():
            earlier = range(end - 1, max(end - 1 - _NEAR, 0), -1)
            first = next((index for index in earlier if levels[index - 1] <= levels[end]), 0)
            if first and levels[first - 1] > 0:
                near = [*levels[max(first - 2, 0) : first], *levels[end : end + 2]]
                high = {*levels[first:end]}
                spread = max(near) - min(near)
                least = _JITTER * min(near)
                # Readings that differ may be a cycle of a counter that starts over.
                is_total = self._kind is CounterKind.NEVER_RESETS or 0 < spread <= least
                margin = max(_FAST * spread, least if is_total else _FAST * least)
                if (len(high) == 1 or is_total) and min(high) - max(near) > margin:
                    yield from ((index, levels[first - 1]) for index in range(first, end))

    def _dips(self) -> Iterator[tuple[int, float]]:
        """Yields readings far below a count from which the counter goes on."""
        levels = self.levels
        for first in self._falls():
            old = levels[first - 1]
            low = levels[first]
            if old - low > _JITTER * old:
                later = range(first + 1, min(first + _FAR + 1, len(levels)))
                end = next((index for index in later if levels[index] > (old + low) / 2), first)
                if levels[end] >= old and self._goes_on(first, end):
                    yield from ((index, old) for index in range(first, end))

    def _goes_on(self, first: int, end: int) -> bool:
        """Returns whether the count after a dip is the old one, and no new one of a like size."""
        if self._kind is CounterKind.NEVER_RESETS:
            return True
        old = self.levels[first - 1]
        low = self.levels[first]
        new = self.levels[end]
        lows = {*self.levels[first:end]}
        if len(lows) > 1 and not 0 < _LEAP * self._usual(first) < min(lows):
            return False  # it may be counting from 0
        if self._keeps_resetting(first, (old + low) / 2):
            return False
        is_only_dip = self._stays_above((old + low) / 2, range(first, end))
        if usual := median_high([*self._paces(first), *self._paces(end)] or [0.0]):
            keeps_pace = new - old <= max(_FAST * usual * (end - first + 1), _JITTER * old)
            is_sudden = old - low > _BRISK * usual
            return keeps_pace and is_sudden and (is_only_dip or old > _LEAP * usual)
        is_same = new == old or (is_only_dip and new - old <= _JITTER * old)
        return is_same and len(exact(old).normalize().as_tuple().digits) >= _DIGITS

    def _keeps_resetting(self, index: int, floor: float) -> bool:
        """Returns whether the readings above a floor go up and down near a step, and get nowhere.

        A counter does so if it is reset about as often as it is read, such as a day's yield. Its
        falls are resets however small they are.
        """
        if self._kind is CounterKind.NEVER_RESETS or floor <= 0:
            return False
        near = self.levels[max(index - 1 - _NEAR, 0) : index + 1 + _NEAR]
        if min(near) >= (1 - _JITTER) * max(near):
            return False
        if 2 * sum(abs(new - old) > _JITTER * old for old, new in pairwise(near)) < len(near):
            return False  # a steady total with a few bad readings
        restarts = {new for old, new in pairwise(near) if new < old / 2}
        if len(restarts) >= _RESTARTS and not _is_jitter(*self.levels[index - 1 : index + 1]):
            return True
        steps = [(old, new) for old, new in pairwise(near) if old > floor and new > floor]
        falls = [(old, new) for old, new in steps if new < old and not _is_jitter(old, new)]
        risen = sum(new - old for old, new in steps if new > old)
        is_flicker = len({new for _, new in falls}) <= 1
        return not is_flicker and 2 * sum(old - new for old, new in falls) > risen

    def _stays_above(self, level: float, around: range) -> bool:
        """Returns whether all readings on either side of the range `around` are above a level."""
        before = self.levels[max(around.start - _FAR, 0) : around.start]
        return min(*before, *self.levels[around.stop : around.stop + _FAR], math.inf) > level

    def _jitter(self) -> Iterator[tuple[int, float]]:
        """Yields readings slightly below a level that the counter regains, or may yet regain."""
        levels = self.levels
        for first in self._falls():
            old = levels[first - 1]
            end = self._return(first, old)
            if end is None and first + _NEAR >= len(levels):
                end = len(levels)
            if end is None or self._keeps_resetting(first, levels[first] / 2):
                continue
            if self._is_slight(first):
                for index in range(first, end):
                    if index > first and levels[index] < 2 * levels[first] - old - _JITTER * old:
                        break  # a greater fall, which is judged by itself
                    yield index, old

    def _return(self, first: int, level: float) -> int | None:
        """Returns the index at which the counter has a level again, if that is near."""
        near = range(first + 1, min(first + _NEAR + 1, len(self.levels)))
        return next((index for index in near if self.levels[index] >= level), None)

    def _is_slight(self, index: int) -> bool:
        old = self.levels[index - 1]
        new = self.levels[index]
        if _is_jitter(old, new):
            return True
        return old - new <= _STEP_BACK_MAX * old and old - new <= self._usual(index) < new

    def _explain_fall(self, index: int) -> Step:
        old = self.levels[index - 1]
        new = self.levels[index]
        if self._kind is CounterKind.RESETS or self._keeps_resetting(index, new / 2):
            return Step(Event.RESET, exact(old))
        if self._is_slight(index):
            return Step(Event.STEP_BACK)
        replacement = Step(Event.REPLACEMENT, exact(old) - exact(new))
        if new < 0:
            return replacement
        usual = self._usual(index)
        is_long = min(self.levels[max(index - _NEAR, 0) : index]) > 0  # and so is no batch
        for full in (10 ** max(math.ceil(math.log10(old)), 3), 2**16, 2**24, 2**32):
            if is_long and 0 < full - old <= _JITTER * full and full - old + new <= 2 * usual:
                return Step(Event.ROLL_OVER, Decimal(full))
        if self._kind is CounterKind.NEVER_RESETS or (
            0 < _FAST * usual < new and self._stays_above(new / 2, range(index, index))
        ):
            return replacement
        return Step(Event.RESET, exact(old))

    def _leaps(self) -> Iterator[tuple[int, Step]]:
        """Yields the rises that dwarf those around them."""
        levels = self.levels
        last = len(self.levels) - 1
        before = 0.0
        for index in range(1, len(levels)):
            old = levels[index - 1]
            new = levels[index]
            if new > old:
                beside = max(before, levels[min(index + 1, last)] - new)
                if new - old > _FAST * beside and (step := self._explain_rise(index)):
                    yield index, step
            before = new - old

    def _explain_rise(self, index: int) -> Step | None:
        old = self.levels[index - 1]
        new = self.levels[index]
        paces = self._paces(index)
        if new <= 2 * old:
            is_rebound = max(self.levels[max(index - _FAR, 0) : index]) > (old + new) / 2
            pace = (median_high if is_rebound else max)(paces or [math.inf])
            return Step(Event.LEAP) if new - old > _LEAP * pace else None
        usual = median_high(paces or [0.0])
        if new - old <= _FAST * (usual or old) or (old, new) == (0, 1):
            return None
        if self._kind is CounterKind.NEVER_RESETS:
            is_other = old <= 0 or 0 < _LEAP * usual < new - old
        else:
            is_other = self._kind is None and 0 < _ABSURD * max(paces, default=0) < old
            is_other = is_other and self._stays_above(old / 2, range(index, index))
        if is_other:
            return Step(Event.REPLACEMENT, exact(old) - exact(new))
        is_only_step = index == 1 == len(self.levels) - 1
        return None if is_only_step else Step(Event.LEAP)

    def _usual(self, index: int) -> float:
        """Returns the rise to expect of a step; 0 if the counter does not rise near it."""
        return median_high(self._paces(index) or [0.0])

    def _paces(self, index: int) -> list[float]:
        """Returns the rises near a step, scaled up if they took less time than it.

        A rise that only makes up for a fall says nothing about the pace.
        """
        self._check_time()
        levels, times_us = self.levels, self._times_us
        length_us = times_us[index] - times_us[index - 1]
        paces = []
        fallen_from = math.inf
        for position in range(max(index - _NEAR, 1), min(index + _NEAR + 1, len(levels))):
            old = levels[position - 1]
            new = levels[position]
            if new < old:
                fallen_from = old
            elif new > old:
                if position != index and not 0 <= 2 * (new - fallen_from) < new - old:
                    took_us = times_us[position] - times_us[position - 1]
                    paces.append((new - old) * max(length_us / took_us, 1))
                fallen_from = math.inf
        return paces
