"""Bounds on what principals can make the mirror remember and do. Used by the event loop only."""

import asyncio
import time
from collections.abc import Callable, Hashable
from typing import Final

from cachetools import FIFOCache

from twinledger.core.ledger.errors import Code, LedgerError

Clock = Callable[[], float]

KEYS_MAX: Final = 16_384
WAITING_MAX: Final = 16


def recent[Key: Hashable, Value]() -> FIFOCache[Key, Value]:
    """Returns a mapping that forgets the key which was set longest ago, beyond `KEYS_MAX`."""
    return FIFOCache(KEYS_MAX)


class TokenBucket:
    """A token bucket for each key: `burst` turns at once, and then one every `interval_s`."""

    def __init__(self, burst: int, interval_s: float, clock_s: Clock = time.monotonic) -> None:
        self._burst = burst
        self._interval_s = interval_s
        self._clock_s = clock_s
        self._full_at_s: FIFOCache[Hashable, float] = recent()

    def wait_s(self, key: Hashable) -> float:
        """Returns the time until a key has a turn; 0 if it has one now."""
        spare_s = (self._burst - 1) * self._interval_s
        return max(0.0, self._full_at_s.get(key, -float("inf")) - spare_s - self._clock_s())

    def take(self, key: Hashable) -> None:
        """Counts one turn."""
        now_s = self._clock_s()
        self._full_at_s[key] = max(now_s, self._full_at_s.get(key, now_s)) + self._interval_s

    def give_back(self, key: Hashable) -> None:
        """Undoes one `take`."""
        if key in self._full_at_s:
            self._full_at_s[key] -= self._interval_s


class SingleFlight[Value]:
    """Runs slow work in a thread, one piece at a time. Callers with the same key share a piece."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._waiting: dict[Hashable, asyncio.Task[Value]] = {}

    def __contains__(self, key: Hashable) -> bool:
        return key in self._waiting

    def start(self, key: Hashable, work: Callable[[], Value]) -> asyncio.Future[Value]:
        """Returns the future of the work's result. Cancelling it leaves the work running.

        Raises:
            LedgerError: OVERLOADED if too many pieces wait already.
        """
        if key not in self._waiting:
            if len(self._waiting) >= WAITING_MAX:
                raise LedgerError(Code.OVERLOADED, "too many are logging in to its mirror")
            self._waiting[key] = asyncio.create_task(self._run(key, work))
        return asyncio.shield(self._waiting[key])

    async def _run(self, key: Hashable, work: Callable[[], Value]) -> Value:
        try:
            async with self._turn:
                return await asyncio.to_thread(work)
        finally:
            del self._waiting[key]
