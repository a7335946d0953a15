"""A fair queue of background work that is repeated, with growing pauses, until it succeeds.

Each party has workers of its own, so one member's content cannot delay another's. A task is only a
key: it is queued at most once, and finds out from the state what is still to do. One that
finds no room is dropped, so its owner must look for such work again now and then.
"""

import asyncio
import logging
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.system.rpc import cancel_and_wait

FIRST_PAUSE_S: Final = 0.2
LAST_PAUSE_S: Final = 120.0
_GROWTH: Final = 1.5
WAITING_MAX: Final = 32_768
"""The tasks of one party that wait or pause. A member can commit to content that never comes."""


logger = logging.getLogger(__name__)


@dataclass(slots=True)
class RetryQueue[Key: Hashable]:
    """The tasks of one kind. Used by the event loop only."""

    work: Callable[[str, Key], Awaitable[bool]]
    """Does a party's task, and returns whether it is done. An exception counts as not done."""
    workers_each: int
    _queues: dict[str, OrderedDict[Key, None]] = field(default_factory=dict)
    _workers: dict[str, set[asyncio.Task[None]]] = field(default_factory=dict)
    _running: dict[Key, bool] = field(default_factory=dict)
    """The tasks under way, and whether each was added again meanwhile."""
    _pauses: dict[Key, tuple[float, asyncio.TimerHandle, str]] = field(default_factory=dict)
    _pausing: Counter[str] = field(default_factory=Counter)
    _closed: bool = False

    def add(self, party: str, key: Key) -> bool:
        """Queues a task, also one that pauses or is under way; returns whether there was room."""
        if self._closed:
            return False
        if key in self._running:
            self._running[key] = True
            return True
        if key not in self._pauses and self.queued(party) + self._pausing[party] >= WAITING_MAX:
            return False
        self._queues.setdefault(party, OrderedDict())[key] = None
        workers = self._workers.setdefault(party, set())
        if len(workers) < self.workers_each:
            workers.add(asyncio.create_task(self._work_for(party), name="content"))
        return True

    def queued(self, party: str) -> int:
        """Returns how many tasks of a party wait for a worker."""
        return len(self._queues.get(party, ()))

    async def close(self) -> None:
        """Ends all work for good."""
        self._closed = True
        for _, timer, _ in self._pauses.values():
            timer.cancel()
        await cancel_and_wait(*(task for tasks in self._workers.values() for task in tasks))

    async def _work_for(self, party: str) -> None:
        queue = self._queues[party]
        while queue:
            key, _ = queue.popitem(last=False)
            if key in self._running:  # for another party
                self._running[key] = True
            else:
                await self._do(party, key)
        self._workers[party] -= {asyncio.current_task()}

    async def _do(self, party: str, key: Key) -> None:
        pause_s = FIRST_PAUSE_S / _GROWTH
        if key in self._pauses:
            pause_s, timer, pausing = self._pauses.pop(key)
            timer.cancel()
            self._pausing[pausing] -= 1
        self._running[key] = False
        done = await succeeds(self.work(party, key))
        if self._running.pop(key):
            self._queues[party][key] = None
        elif not done:
            pause_s = min(pause_s * _GROWTH, LAST_PAUSE_S)
            timer = asyncio.get_running_loop().call_later(pause_s, self.add, party, key)
            self._pauses[key] = pause_s, timer, party
            self._pausing[party] += 1


async def succeeds(work: Awaitable[object]) -> bool:
    """Returns whether work neither failed nor returned False. No fault of it stops the node."""
    try:
        return await work is not False
    except LedgerError as error:
        logger.debug("work on content failed", extra={"code": str(error.code)})
    except Exception:
        logger.exception("unexpected error in work on content")
    return False
