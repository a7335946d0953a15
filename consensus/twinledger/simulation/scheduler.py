"""Virtual time: one heap of scheduled actions, which alone decides what happens next."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

Action = Callable[[Any], None]


class Scheduler:
    """Future actions by virtual microsecond; equal times run in the order of scheduling."""

    __slots__ = ("_heap", "_scheduled", "now")

    def __init__(self) -> None:
        """Starts at time zero with nothing scheduled."""
        self.now = 0
        self._scheduled = 0
        self._heap: list[tuple[int, int, Action, Any]] = []

    def after(self, delay_us: int, action: Action, argument: Any = None) -> None:
        """Schedules an action for `delay_us` from now."""
        self._scheduled += 1
        heappush(self._heap, (self.now + delay_us, self._scheduled, action, argument))

    def at(self, time_us: int, action: Action, argument: Any = None) -> None:
        """Schedules an action for a time that is not in the past."""
        self._scheduled += 1
        heappush(self._heap, (time_us, self._scheduled, action, argument))

    def step(self, count: int = 1) -> None:
        """Advances to the next action's time and runs it, `count` times."""
        heap = self._heap
        for _ in range(count):
            self.now, _, action, argument = heappop(heap)
            action(argument)
