"""The loop, pauses, cursor and report shared by webhooks that post events and that tell people."""

import asyncio
import logging
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Progress, WebhookReport
from twinledger.mirror.lake.engine import missing_library
from twinledger.mirror.lake.snapshot import Lake
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.view import LakeAccess, View
from twinledger.portal import access_log
from twinledger.portal.webhooks import alarm_states
from twinledger.portal.webhooks.book import Book
from twinledger.portal.webhooks.failures import Failure
from twinledger.portal.webhooks.settings import Hook
from twinledger.portal.webhooks.spans import Mark

BACKOFF_S_MIN: Final = 1.0
BACKOFF_S_MAX: Final = 300.0
RETRY_AFTER_S_MAX: Final = 3_600.0
SAVE_S: Final = 2.0
_OWN_FAULT_S: Final = 2.0
"""The pause after a failure of the mirror itself, whose retries trouble no receiver."""
_POLL_S: Final = 0.1
_ALARMS_S: Final = 0.5
"""Alarms also change without a new block."""
_SKIP: Final = "To go on after another height, set `after` to it."
ADVICE: Final = {
    Code.CURSOR_CUT_OFF: f"Delivered events may be void. {_SKIP}",
    Code.PRUNED: f"Events are missing. {_SKIP}",
}

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The mirror as its webhooks use it.

    Attributes:
        folder: The folder of their cursors.
        readers: Their own threads for queries.
        url: The explorer's address, for links.
        lake: The private samples of `member`.
    """

    database: Database
    chain_id: bytes
    progress: Callable[[], Progress]
    now_us: Callable[[], int]
    folder: Path
    readers: Executor
    clock_s: Callable[[], float] = time.monotonic
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    url: str = ""
    member: str = ""
    lake: Lake | None = None

    def lake_access(self, stack: ExitStack) -> LakeAccess | None:
        """Returns how a query opens the lake, which then stays open as long as the stack."""
        if (lake := self.lake) is None:
            return None
        return LakeAccess(
            self.member,
            lambda view: stack.enter_context(
                lake.snapshot(view.connection, view.visibility.time_us)
            ),
            not missing_library(),
            lake.folder.parent,
        )


def backoff_s(failures: int, retry_after_s: float) -> float:
    """Returns the pause after `failures` failures in a row."""
    longest_s: float = min(BACKOFF_S_MAX, BACKOFF_S_MIN * 2 ** min(failures - 1, 16))
    jittered_s = random.uniform(longest_s / 2, longest_s)  # noqa: S311 - it is no secret
    return max(jittered_s, min(retry_after_s, RETRY_AFTER_S_MAX))


class Runner(ABC):
    """One running webhook. Only `report` may be used by another thread."""

    def __init__(self, hook: Hook, mirror: Surroundings, added_at_us: int | None) -> None:
        """Without `after` and a stored cursor, it begins with the blocks after `added_at_us`.

        That is None unless the webhook is known to be new. It then waits for an `after`.
        """
        self.hook = hook
        self._mirror = mirror
        self._added_at_us = added_at_us
        self._name = hook.entry.name
        self._loaded: Book | None = None
        self._has_marks = False
        self._saved_s = -SAVE_S
        self._problem: str | None = None
        self._posted = self._delivered = self._failures = self._failures_in_a_row = 0
        self._logged = (0, 0)
        """The posts and the deliveries that the log of access has."""
        self._posted_height = 0

    @property
    def report(self) -> WebhookReport:
        """Its state now."""
        book = self._loaded
        newest = self._mirror.progress().height
        if book is None:
            return WebhookReport(self._name, problem=self._problem)
        cursor = book.cursor
        problem = self._problem or book.problem
        height = cursor.position.whole_height if cursor.position else None
        lag = None if height is None or newest is None else max(0, newest - height)
        return WebhookReport(
            *(self._name, height, lag, self._delivered, self._failures, problem),
            set_aside=sum(set_aside.count for set_aside in cursor.set_aside),
            stopped=cursor.gone is not None,
        )

    @property
    def _book(self) -> Book:
        """It is loaded on demand, so that a damaged file stops only this webhook."""
        if self._loaded is None:
            mirror = self._mirror
            self._loaded = Book(mirror.folder, self.hook, mirror.chain_id, self._added_at_us)
        return self._loaded

    async def run(self) -> NoReturn:
        """Delivers until it is cancelled."""
        _logger.info("webhook %s posts to %s", self._name, self.hook.host)
        try:
            while True:
                await self._pause(await self.step())
        finally:
            await self.aclose()

    async def aclose(self) -> None:
        """Stores the position."""
        self._save()

    async def step(self) -> float | None:
        """Delivers a batch. Returns the seconds to wait, or None to wait for the next block."""
        try:
            return await self._step()
        except LedgerError as error:
            self._note_problem(f"{error.summary} {ADVICE.get(error.code, '')}".strip())
            return _OWN_FAULT_S
        except Exception as error:  # noqa: BLE001 - it is logged, and stops only this webhook
            self._note_problem("it failed unexpectedly; see the mirror's log", error)
            return BACKOFF_S_MAX

    @abstractmethod
    async def _deliver(self) -> float | None:
        """Does the work of `step` for a webhook that has a position, and is not stopped."""

    async def _step(self) -> float | None:
        book = self._book
        if book.cursor.position is None:
            if not self._mirror.progress().caught_up:  # it may lack the block to begin at
                return _POLL_S
            book.begin_after(await self._ask(partial(_height_at, time_us=book.cursor.added_at_us)))
        if self.hook.has_alarms and not self._has_marks:
            await self._resume_marks()
            self._has_marks = True
        book.follow_orders()
        pause_s = SAVE_S if book.cursor.gone else await self._deliver()
        book.note_going_on()
        if book.cursor.gone:
            self._note_problem("410 Gone has stopped it until it gets another url, or is resumed")
            return SAVE_S
        return pause_s

    async def _resume_marks(self) -> None:
        async def resumed(marks: tuple[Mark, ...]) -> tuple[Mark, ...]:
            return await self._ask(partial(alarm_states.resumed_marks, marks=marks), has_lake=True)

        book, cursor = self._book, self._book.cursor
        if cursor.marks:
            book.move_marks(await resumed(cursor.marks))
        else:
            book.move_marks(await self._ask(partial(alarm_states.first_marks, cursor=cursor)))
        book.defer(
            [
                replace(deferral, marks=await resumed(deferral.marks))
                for deferral in cursor.deferrals
            ]
        )

    async def _pause(self, pause_s: float | None) -> None:
        self._save_if_due()
        if pause_s is not None:
            if pause_s > SAVE_S:
                self._save()
            while pause_s > SAVE_S:
                await self._mirror.sleep(SAVE_S)
                pause_s -= SAVE_S
                if self._loaded is not None and self._loaded.follow_orders():
                    return
            await self._mirror.sleep(pause_s)
            return
        # It also looks without a new block, to notice a recovery or a revocation.
        for _ in range(round((_ALARMS_S if self.hook.has_alarms else SAVE_S) / _POLL_S)):
            await self._mirror.sleep(_POLL_S)
            if self._mirror.progress().height != self.report.height:
                return

    async def _ask[Answer](
        self, query: Callable[[View], Answer], *, has_lake: bool = False
    ) -> Answer:
        """Only a view that `has_lake` can see anything of private samples."""
        mirror, identity = self._mirror, self.hook.entry.identity

        def answer() -> Answer:
            with mirror.database.reading() as connection, ExitStack() as stack:
                access = mirror.lake_access(stack) if has_lake else None
                return query(View.open(connection, identity, mirror.now_us(), access))

        return await asyncio.get_running_loop().run_in_executor(self._mirror.readers, answer)

    def _count(self, failure: Failure | None, height: int) -> None:
        """Notes how a request has ended."""
        self._posted = self._posted + 1
        self._posted_height = height
        if failure is None:
            self._delivered += 1
        else:
            self._failures += 1
        if failure and failure.status == HTTPStatus.GONE:
            self._book.stop()

    def _note_success(self) -> None:
        if self._problem:
            _logger.info("webhook %s works again", self._name)
        self._problem, self._failures_in_a_row = None, 0

    def _note_failure(self, failure: Failure) -> float:
        self._failures_in_a_row += 1
        self._note_problem(f"{self.hook.host} {failure.reason}")
        return backoff_s(self._failures_in_a_row, failure.retry_after_s)

    def _note_problem(self, problem: str, cause: Exception | None = None) -> None:
        # Some errors name the newest height, and must not be logged again at every block.
        if problem.partition(":")[0] != (self._problem or "").partition(":")[0]:
            _logger.warning("webhook %s waits: %s", self._name, problem, exc_info=cause)
        self._problem = problem

    def _log_posts(self) -> None:
        """Logs the posts since the last time. A receiver may have read those it refused."""
        posted = self._posted - self._logged[0]
        delivered = self._delivered - self._logged[1]
        self._logged, entry = (self._posted, self._delivered), self.hook.entry
        if posted:
            who = {"webhook": self._name, "identity": entry.identity, "address": self.hook.host}
            counts = {"events": delivered, "unaccepted": posted - delivered or None}
            access_log.record("notified", **who, **counts, height=self._posted_height)

    def _save_if_due(self) -> None:
        if self._mirror.clock_s() - self._saved_s >= SAVE_S:
            self._save()

    def _save(self) -> None:
        self._saved_s = self._mirror.clock_s()
        self._log_posts()
        if self._loaded is not None:
            self._loaded.save()


def _height_at(view: View, time_us: int) -> int:
    return 0 if time_us < chain.block(view, 0).time_us else chain.height_at(view, time_us)
