"""Gives the consensus core its ticks, but wakes up only for those that must come on time.

The ticks in between are made up for when the core gets other input, or at the next wake-up. So a
leader wakes once for each heartbeat, and a follower that hears its leader never wakes for a tick.

However late a wake-up is, it counts only the ticks that were planned. A paused node must not take
the pause for silence of the others, and a busy leader must not put off its heartbeat further.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass


@dataclass(slots=True)
class Ticker:
    """The timer of one core. It does nothing unless it is `running`."""

    tick_s: float
    tick: Callable[[], None]
    """Passes one tick to the core."""
    on_due: Callable[[], None]
    """Called at a wake-up. It must call `ring`, and then `wake_after`."""
    _loop: asyncio.AbstractEventLoop | None = None
    _counted_s: float = 0.0
    """The time of the last tick that the core got."""
    _planned: int = 0
    """The ticks from then up to the wake-up; 0 if none is planned."""
    _timer: asyncio.TimerHandle | None = None

    @contextmanager
    def running(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        """Counts time while the context is open."""
        self._loop, self._counted_s = loop, loop.time()
        try:
            yield
        finally:
            self._loop, self._planned = None, 0
            if self._timer is not None:
                self._timer.cancel()

    def wake_after(self, ticks: int) -> None:
        """Plans the wake-up for this many ticks after the last one that the core got."""
        if self._loop is None or ticks == self._planned:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._planned = ticks
        self._timer = self._loop.call_at(self._counted_s + ticks * self.tick_s, self.on_due)

    def catch_up(self) -> None:
        """Passes on the ticks that have passed, except the one that the wake-up is for."""
        if self._loop is None or self._planned <= 1:
            return
        passed = int((self._loop.time() - self._counted_s) / self.tick_s)
        for _ in range(min(passed, self._planned - 1)):
            self._counted_s += self.tick_s
            self._planned -= 1
            self.tick()

    def ring(self) -> None:
        """Passes on all planned ticks, and counts time anew from now."""
        if self._loop is not None:
            ticks, self._planned, self._counted_s = self._planned, 0, self._loop.time()
            for _ in range(ticks):
                self.tick()
