"""Runs work that takes longer than a query may, such as building the tree of an old height.

A job has a thread and a snapshot of its own, so it holds up no query. A thread cannot be cancelled,
so the job ends itself the next time that it reports progress. Each job may hold the tree of a whole
state, so the limit on their number also bounds their memory.
"""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.reading.mirror import Mirror, end_turn
from twinledger.mirror.reading.view import View

TIME_LIMIT_S: Final = 300.0
_WATCH_SECONDS: Final = 0.25
_TOO_SLOW: Final = "the command line has no time limit for this"


@dataclass(frozen=True, slots=True)
class Stage:
    """How far a job is. A total of 0 means that it is not known."""

    name: str
    done: int = 0
    total: int = 0

    @property
    def fraction(self) -> float | None:
        """The part of this stage that is done, if that is known."""
        return min(self.done / self.total, 1.0) if self.total else None

    def __str__(self) -> str:
        return f"{self.name}: {self.done:,} of {self.total:,}" if self.total else self.name


Watcher = Callable[[Stage], Awaitable[None]]
"""It is awaited in the event loop a few times a second while a job waits or runs. It may raise."""
_watcher: Final = ContextVar[Watcher | None]("watcher", default=None)


@contextmanager
def watched(watcher: Watcher) -> Iterator[None]:
    """Sets the watcher of all jobs that this task begins, for a caller that does not begin them."""
    token = _watcher.set(watcher)
    try:
        yield
    finally:
        _watcher.reset(token)


async def run[Answer](
    mirror: Mirror,
    identity: str,
    work: Callable[[View, OnProgress], Answer],
    watcher: Watcher | None = None,
) -> Answer:
    """Returns ``work(view, progress)``. The job ends if this is cancelled, or `watcher` raises.

    Raises:
        LedgerError: OVERLOADED; QUESTION_TOO_SLOW; an error of `View.open`; or the work's own,
            which is MIRROR_NOT_READY while the mirror is replaying a height that it needs.
    """
    job = _Job()
    watcher = watcher or _watcher.get()
    running = asyncio.create_task(job.run(mirror, identity, work))
    try:
        while not (await asyncio.wait([running], timeout=_WATCH_SECONDS))[0]:
            if watcher:
                await watcher(job.stage)
        return running.result()
    finally:
        job.is_abandoned = True
        if not running.cancel() and not running.cancelled():
            running.exception()  # asyncio would log one that nobody has looked at


class _Job:
    """The state that a job's thread shares with the event loop."""

    def __init__(self) -> None:
        self.stage = Stage("Waiting for earlier proofs")
        self.is_abandoned = False

    async def run[Answer](
        self, mirror: Mirror, identity: str, work: Callable[[View, OnProgress], Answer]
    ) -> Answer:
        turn = await mirror.jobs.take(identity)
        self.stage = Stage("Reading the archive")
        result = Future[Answer]()
        loop = asyncio.get_running_loop()
        result.set_running_or_notify_cancel()

        def in_thread() -> None:
            try:
                result.set_result(self._work(mirror, identity, work))
            except BaseException as error:  # noqa: BLE001 - the future passes it on
                result.set_exception(error)

        ended = asyncio.wrap_future(result, loop=loop)
        ended.add_done_callback(partial(end_turn, turn))  # the turn lasts as long as the thread
        threading.Thread(target=in_thread, name="job", daemon=True).start()
        return await asyncio.shield(ended)

    def _work[Answer](
        self, mirror: Mirror, identity: str, work: Callable[[View, OnProgress], Answer]
    ) -> Answer:
        deadline = time.monotonic() + TIME_LIMIT_S

        def progress(name: str, done: int, total: int) -> None:
            if self.is_abandoned:
                raise LedgerError(Code.STOPPING, "nobody waits for this proof any more")
            if time.monotonic() > deadline:
                raise LedgerError(Code.QUESTION_TOO_SLOW, _TOO_SLOW)
            self.stage = Stage(name, done, total)

        with mirror.database.reading(TIME_LIMIT_S) as connection:
            return work(View.open(connection, identity, mirror.ledger_us()), progress)
