"""Runs questions in a few threads, so that neither they nor their askers can hold up the rest.

An identity may use all threads but one. It joins the line for a thread only with those few
questions, so another identity's question waits for a few of its questions at most.
"""

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

from twinledger.mirror.database.connecting import Database

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.reading.view import View

Answer = TypeVar("Answer")

THREADS: Final = 4
QUESTIONS_OF_ONE_MAX: Final = 128
"""The most questions of one identity, running or waiting."""
QUESTIONS_MAX: Final = 512
"""With so many questions in all, only an identity that has none may add one."""
WAITING_S_MAX: Final = 15.0
_RETRY_AFTER_US: Final = 1_000_000


def _wall_clock_us() -> int:
    return time.time_ns() // 1_000


@dataclass(slots=True)
class _Share:
    """One identity's questions, and the threads that they may occupy."""

    questions: int = 0
    threads: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(THREADS - 1))


class Mirror:
    """A running mirror, as its REST interface and its explorer use it, from one event loop.

    Attributes:
        database: Its database.
        follower: Its connection to the node.
        now_us: Returns the time at which identities and rules expire.
    """

    def __init__(
        self, database: Database, follower: Follower, now_us: Callable[[], int] = _wall_clock_us
    ) -> None:
        self.database = database
        self.follower = follower
        self.now_us = now_us
        self._pool = ThreadPoolExecutor(THREADS, thread_name_prefix="question")
        self._threads = asyncio.Semaphore(THREADS)
        self._shares: dict[str, _Share] = {}

    @property
    def questions(self) -> int:
        """The number of questions that are running or waiting."""
        return sum(share.questions for share in self._shares.values())

    async def ask(
        self,
        identity: str,
        question: Callable[..., Answer],
        /,
        *args: Any,
        at: int | None = None,
        **kwargs: Any,
    ) -> Answer:
        """Returns ``question(view, *args, **kwargs)`` for an identity's view of the height `at`.

        Raises:
            LedgerError: OVERLOADED; an error of `View.open`, `View.at` or `Database.reading`, which
                limits the time; or the question's own.
        """

        def answer() -> Answer:
            with self.database.reading() as connection:
                view = View.open(connection, identity, self.now_us())
                return question(view if at is None else view.at(at), *args, **kwargs)

        turn = await self._turn(identity)
        running = asyncio.get_running_loop().run_in_executor(self._pool, answer)
        # A thread cannot be cancelled, so it keeps its turn even if the asker has left.
        running.add_done_callback(partial(_end, turn))
        return await asyncio.shield(running)

    def close(self) -> None:
        """Waits for the running questions. The database stays open."""
        self._pool.shutdown()

    async def _turn(self, identity: str) -> ExitStack:
        """Waits for a thread, and returns the stack whose closing gives it back."""
        share = self._shares.get(identity) or _Share()
        if share.questions >= (QUESTIONS_OF_ONE_MAX if self.questions < QUESTIONS_MAX else 1):
            raise LedgerError(Code.OVERLOADED, "too many questions wait", _RETRY_AFTER_US)
        self._shares[identity] = share
        share.questions += 1
        with ExitStack() as turn:
            turn.callback(self._leave, identity)
            try:
                async with asyncio.timeout(WAITING_S_MAX):
                    for threads in (share.threads, self._threads):
                        await threads.acquire()
                        turn.callback(threads.release)
            except TimeoutError:
                detail = "earlier questions take too long"
                raise LedgerError(Code.OVERLOADED, detail, _RETRY_AFTER_US) from None
            return turn.pop_all()

    def _leave(self, identity: str) -> None:
        self._shares[identity].questions -= 1
        if not self._shares[identity].questions:
            del self._shares[identity]


def _end(turn: ExitStack, running: asyncio.Future[Any]) -> None:
    turn.close()
    if not running.cancelled():
        running.exception()  # if the asker has left, asyncio would log its refusal as a fault
