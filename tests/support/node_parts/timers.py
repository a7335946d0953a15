"""The timers of an event loop, with a clock that the test moves."""

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass
class Timer:
    """A planned call."""

    at_s: float
    call: Callable[[], None]
    is_planned: bool = True

    def when(self) -> float:
        """The time of the call."""
        return self.at_s

    def cancel(self) -> None:
        """Drop the call."""
        self.is_planned = False


@dataclass
class Timers:
    """Stands in for an event loop, and records when it woke up."""

    now_s: float = 0.0
    woke_s: list[float] = field(default_factory=list)
    _timers: list[Timer] = field(default_factory=list)

    def time(self) -> float:
        """The time now."""
        return self.now_s

    def call_at(self, at_s: float, call: Callable[[], None]) -> Timer:
        """Plan a call for a time."""
        self._timers.append(Timer(at_s, call))
        return self._timers[-1]

    def call_later(self, pause_s: float, call: Callable[[], None]) -> Timer:
        """Plan a call for after a pause."""
        return self.call_at(self.now_s + pause_s, call)

    def run_until(self, end_s: float) -> None:
        """Let time pass, and make the calls that are due. Overdue ones are made first."""
        while due := [each for each in self._timers if each.is_planned and each.at_s <= end_s]:
            timer = min(due, key=Timer.when)
            timer.cancel()
            self.now_s = max(self.now_s, timer.at_s)
            self.woke_s.append(self.now_s)
            timer.call()
        self.now_s = end_s
