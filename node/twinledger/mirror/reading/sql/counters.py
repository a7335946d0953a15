"""What a counter's readings mean: how much it rose from each to the next. It is pure.

Readings alone do not say why a counter fell, so each fall is judged by the steps around it. Every
judgement depends on at most `CONTEXT` readings on each side. A step therefore counts the same in
every period that has it, and the increases of adjacent periods add up.

First, bad readings get the value of the last good one. Then the remaining falls and leaps are
explained.
"""

import math
from array import array
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from enum import Enum, auto
from itertools import compress, count, islice
from operator import gt
from statistics import median_high
from typing import Final, NamedTuple

_NEAR: Final = 12
"""So many steps on each side show a counter's pace, and so many bad readings may be in a row."""
CONTEXT: Final = 6 * _NEAR
"""No judgement looks further, even through the judgements that it builds on."""
_JITTER: Final = 0.01
"""The share of its count by which any counter may step back."""
_ROUNDING: Final = 1e-12
"""The share by which a counter may seem to fall because its unit was converted."""
_BRISK: Final = 3
_FAST: Final = 10
_LEAP: Final = 1_000
"""Multiples of the usual step: one that is notable, the most after a reset, and an absurd one."""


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


class Counter:
    """The readings of one counter, in order of time and each time once.

    Attributes:
        levels: The readings, with each bad one replaced by the last good one.
    """

    def __init__(
        self, times_us: Sequence[int], readings: Sequence[float], check_time: Callable[[], None]
    ) -> None:
        """`check_time` is called before each judgement, and may end the work by raising."""
        self._times_us = times_us
        self._check_time = check_time
        self.levels = readings
        self._skipped = dict[int, Event]()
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
        for index in compress(count(1), map(gt, levels, islice(levels, 1, None))):
            if levels[index - 1] - levels[index] > _ROUNDING * abs(levels[index - 1]):
                self._check_time()
                yield index

    def _spikes(self) -> Iterator[tuple[int, float]]:
        """Yields single readings far above neighbours that agree with each other."""
        levels = self.levels
        for after in self._falls():
            if (index := after - 1) and levels[index - 1] > 0:
                near = [*levels[max(index - 2, 0) : index], *levels[after : after + 2]]
                spread = max(max(near) - min(near), _JITTER * min(near))
                if levels[index] - max(near) > _FAST * spread:
                    yield index, levels[index - 1]

    def _dips(self) -> Iterator[tuple[int, float]]:
        """Yields readings far below a level to which the counter returns faster than it rises."""
        levels = self.levels
        for first in self._falls():
            old, fall = levels[first - 1], levels[first - 1] - levels[first]
            # A flag of 0 and 1 always returns, and each time counts.
            end = self._return(first, old - fall / _FAST) if old > 1 else None
            if end is None or fall <= _JITTER * old:
                continue
            rise = levels[end] - levels[end - 1]
            is_sudden = rise >= 2 * (levels[end] - old) and rise > fall / 2
            if is_sudden and rise > _BRISK * self._usual(end):
                yield from ((index, old) for index in range(first, end))

    def _jitter(self) -> Iterator[tuple[int, float]]:
        """Yields readings slightly below a level that the counter regains, or may yet regain."""
        levels = self.levels
        for first in self._falls():
            old = levels[first - 1]
            end = self._return(first, old)
            if end is None and first + _NEAR >= len(levels):
                end = len(levels)
            if end is not None and self._is_slight(first):
                for index in range(first, end):
                    if index > first and levels[index] < 2 * levels[first] - old - _JITTER * old:
                        break  # a greater fall, which is judged by itself
                    yield index, old

    def _return(self, first: int, level: float) -> int | None:
        """Returns the index at which the counter has a level again, if that is near."""
        near = range(first + 1, min(first + _NEAR + 1, len(self.levels)))
        return next((index for index in near if self.levels[index] >= level), None)

    def _is_slight(self, index: int) -> bool:
        old, new = self.levels[index - 1], self.levels[index]
        if old - new <= _JITTER * abs(old):
            return True
        return old - new < new and old - new <= self._usual(index) < new

    def _explain_fall(self, index: int) -> Step:
        old, new = self.levels[index - 1], self.levels[index]
        if self._is_slight(index):
            return Step(Event.STEP_BACK)
        usual = self._usual(index)
        most = _FAST * usual if new <= old / 2 else _BRISK * usual
        if not 0 <= new <= (most if usual else old / _FAST):
            return Step(Event.REPLACEMENT, exact(old) - exact(new))
        for full in (10 ** max(math.ceil(math.log10(old)), 3), 2**16, 2**24, 2**32):
            if 0 < full - old <= _JITTER * full and full - old + new <= 2 * usual:
                return Step(Event.ROLL_OVER, Decimal(full))
        return Step(Event.RESET, exact(old))

    def _leaps(self) -> Iterator[tuple[int, Step]]:
        """Yields absurd rises. One that more than doubles the count is from another meter."""
        levels, last, before = self.levels, len(self.levels) - 1, 0.0
        for index in range(1, len(levels)):
            old, new = levels[index - 1], levels[index]
            if new - old > _LEAP * before and new > old:
                after = levels[min(index + 1, last)] - new
                paces = self._paces(index) if new - old > _LEAP * after else []
                if paces and new - old > _LEAP * max(paces):
                    is_other = new > 2 * old
                    void = Step(Event.REPLACEMENT, exact(old) - exact(new))
                    yield index, void if is_other else Step(Event.LEAP)
            before = new - old

    def _usual(self, index: int) -> float:
        """Returns the rise to expect of a step; 0 if the counter does not rise near it."""
        return median_high(self._paces(index) or [0.0])

    def _paces(self, index: int) -> list[float]:
        """Returns the rises near a step, scaled up if they took less time than it.

        A rise that only makes up for a fall says nothing about the pace.
        """
        self._check_time()
        levels, times_us = self.levels, self._times_us
        length_us, paces, fallen_from = times_us[index] - times_us[index - 1], [], math.inf
        for each in range(max(index - _NEAR, 1), min(index + _NEAR + 1, len(levels))):
            old, new = levels[each - 1], levels[each]
            if new < old:
                fallen_from = old
            elif new > old:
                if each != index and not 0 <= 2 * (new - fallen_from) < new - old:
                    took_us = times_us[each] - times_us[each - 1]
                    paces.append((new - old) * max(length_us / took_us, 1))
                fallen_from = math.inf
        return paces
