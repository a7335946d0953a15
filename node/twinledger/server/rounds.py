"""Schedules a node's periodic checks: often while something happens, rarely when it is idle.

Waking up costs more than most checks do, so they all wake up together.
"""

import asyncio
from dataclasses import dataclass, field
from typing import Final

BRISK_S: Final = 0.2
IDLE_S: Final = 0.8
"""Short enough that a change of the shut-out file counts within a second."""
LINGERING_ROUNDS: Final = 5
"""The brisk rounds after an event, for its consequences: a block's certificate, for example."""


@dataclass(slots=True)
class Rounds:
    """Tells the periodic checks when to run. Used by the event loop only."""

    _brisk_rounds: int = LINGERING_ROUNDS
    _begun: asyncio.Event = field(default_factory=asyncio.Event)
    _timer: asyncio.TimerHandle | None = None

    async def next(self) -> None:
        """Waits for the next round."""
        if self._timer is None:
            self._plan()
        await self._begun.wait()

    def stir(self) -> None:
        """Notes that something happens, so that the next rounds are brisk."""
        self._brisk_rounds = LINGERING_ROUNDS
        timer = self._timer
        if timer is not None and timer.when() > asyncio.get_running_loop().time() + BRISK_S:
            timer.cancel()
            self._plan()

    def _plan(self) -> None:
        pause_s = BRISK_S if self._brisk_rounds else IDLE_S
        self._brisk_rounds = max(0, self._brisk_rounds - 1)
        self._timer = asyncio.get_running_loop().call_later(pause_s, self._begin)

    def _begin(self) -> None:
        self._timer = None
        self._begun.set()
        self._begun.clear()
