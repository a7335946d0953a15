"""Delivers one webhook's events in order: reads a batch, posts it, and stores the position.

The position never passes an event that the receiver has not accepted. It is stored every few
seconds, so a kill repeats some events. A batch is dropped after a failure and when it is old: a
webhook that waits holds no event, and one whose identity has lost a right sends nothing by it.
"""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from dataclasses import astuple, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, NoReturn, TypeVar

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror import access_log
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Progress, WebhookReport
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.view import View
from twinledger.mirror.webhooks import cursors
from twinledger.mirror.webhooks.cursors import StoredCursor
from twinledger.mirror.webhooks.events import Position, batch_after
from twinledger.mirror.webhooks.receiver import Failure, Receiver
from twinledger.mirror.webhooks.settings import Hook

Answer = TypeVar("Answer")

BACKOFF_S_MIN: Final = 1.0
BACKOFF_S_MAX: Final = 300.0
RETRY_AFTER_S_MAX: Final = 3_600.0
BATCH_AGE_S_MAX: Final = 2.0
BATCH_EVENTS_MAX: Final = 512
SAVE_S: Final = 2.0
_OWN_FAULT_S: Final = 2.0
"""The pause after a failure of the mirror itself, whose retries trouble no receiver."""
_POLL_S: Final = 0.1
_SKIP: Final = "To go on after another height, set `after` to it."
_ADVICE: Final = {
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
    """

    database: Database
    chain_id: bytes
    progress: Callable[[], Progress]
    now_us: Callable[[], int]
    folder: Path
    readers: Executor
    clock_s: Callable[[], float] = time.monotonic
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep


def backoff_s(failures: int, retry_after_s: float) -> float:
    """Returns the pause after so many failures in a row."""
    longest_s: float = min(BACKOFF_S_MAX, BACKOFF_S_MIN * 2 ** min(failures - 1, 16))
    jittered_s = random.uniform(longest_s / 2, longest_s)  # noqa: S311 - it is no secret
    return max(jittered_s, min(retry_after_s, RETRY_AFTER_S_MAX))


class Courier:
    """One running webhook. Only `report` may be used by another thread."""

    def __init__(self, hook: Hook, mirror: Surroundings, added_at_us: int) -> None:
        """Without `after` and a stored cursor, it begins with the blocks after `added_at_us`."""
        self.hook, self._mirror, self._added_at_us = hook, mirror, added_at_us
        self._name = hook.entry.name
        self._path = mirror.folder / f"{self._name}.json"
        self._cursor: StoredCursor | None = None
        self._saved: tuple[object, ...] = ()
        self._receiver: Receiver | None = None
        self._saved_s = -SAVE_S
        self._limit = BATCH_EVENTS_MAX
        """About as many events as its receiver takes before a batch is dropped."""
        self._problem: str | None = None
        self._disk_problem: str | None = None
        self._posted = self._delivered = self._failures = self._failures_in_a_row = 0
        self._logged = (0, 0)
        """The posts and the deliveries that the log of access has."""
        self._posted_height = 0

    @property
    def report(self) -> WebhookReport:
        """Its state now."""
        cursor, newest = self._cursor, self._mirror.progress().height
        height = cursor.position.whole_height if cursor and cursor.position else None
        lag = None if height is None or newest is None else max(0, newest - height)
        problem = self._problem or self._disk_problem
        return WebhookReport(self._name, height, lag, self._delivered, self._failures, problem)

    async def run(self) -> NoReturn:
        """Delivers until it is cancelled."""
        _logger.info("webhook %s posts to %s", self._name, self.hook.entry.host)
        try:
            while True:
                await self._pause(await self.step())
        finally:
            await self.aclose()

    async def aclose(self) -> None:
        """Stores the position, and closes the connection."""
        self._save()
        if self._receiver is not None:
            await self._receiver.aclose()

    async def step(self) -> float | None:
        """Delivers a batch. Returns the seconds to wait, or None to wait for the next block."""
        try:
            return await self._deliver()
        except LedgerError as error:
            self._note_problem(f"{error.summary} {_ADVICE.get(error.code, '')}".strip())
            return _OWN_FAULT_S
        except Exception as error:  # noqa: BLE001 - it is logged, and stops only this webhook
            self._note_problem("it failed unexpectedly; see the mirror's log", error)
            return BACKOFF_S_MAX

    async def _deliver(self) -> float | None:
        receiver = self._receiver = self._receiver or Receiver(self.hook)
        position = await self._position()
        if position is None:
            return _POLL_S
        caught_up = self._mirror.progress().lag == 0
        batch = await self._ask(
            partial(
                batch_after,
                hook=self.hook,
                position=position,
                limit=self._limit,
                caught_up=caught_up,
            )
        )
        read_s = self._mirror.clock_s()
        for count, delivery in enumerate(batch.deliveries, 1):
            self._posted, self._posted_height = self._posted + 1, delivery.position.height
            if failure := await receiver.post(delivery):
                self._limit = count
                return self._note_failure(failure)
            self._delivered += 1
            self._advance(delivery.position)
            self._note_success()
            if self._mirror.clock_s() - read_s > BATCH_AGE_S_MAX:
                self._limit = count
                return 0
        self._limit = min(2 * self._limit, BATCH_EVENTS_MAX)
        self._advance(batch.end)
        if batch.complete or not self._failures_in_a_row:  # else the refused event is yet to come
            self._note_success()
        return None if batch.complete else 0

    async def _pause(self, seconds: float | None) -> None:
        self._save_if_due()
        if seconds is not None:
            if seconds > SAVE_S:
                self._save()
            await self._mirror.sleep(seconds)
            return
        # It also looks without a new block, to notice a recovery or a revocation.
        for _ in range(round(SAVE_S / _POLL_S)):
            await self._mirror.sleep(_POLL_S)
            if self._mirror.progress().height != self.report.height:
                return

    async def _ask(self, query: Callable[[View], Answer]) -> Answer:
        def answer() -> Answer:
            with self._mirror.database.reading() as connection:
                return query(View.open(connection, self.hook.entry.identity, self._mirror.now_us()))

        return await asyncio.get_running_loop().run_in_executor(self._mirror.readers, answer)

    async def _position(self) -> Position | None:
        """Returns the position, or None while the mirror lacks the block at which it begins."""
        if self._cursor is None:
            self._cursor = self._resume()
            self._save()
        cursor = self._cursor
        if cursor.position is None and self._mirror.progress().caught_up:
            height = await self._ask(lambda view: _height_at(view, cursor.added_at_us))
            _logger.info("webhook %s begins after block %d", self._name, height)
            self._advance(Position(height))
            self._save()
        return self._cursor.position

    def _resume(self) -> StoredCursor:
        """Returns the stored cursor, unless there is none or the entry has a new `after`."""
        stored, after = cursors.load(self._path), self.hook.entry.after
        chain_id = self._mirror.chain_id.hex()
        if after is not None and (stored is None or stored.after != after):
            if stored is not None and stored.position is not None:
                before = stored.position.whole_height
                _logger.warning("webhook %s moves from block %d to %d", self._name, before, after)
            return StoredCursor(chain_id, after, self._added_at_us, Position(after))
        if stored is None:
            return StoredCursor(chain_id, None, self._added_at_us, None)
        if stored.chain_id != chain_id:
            detail = f"{self._path} is of another ledger; delete it to begin anew"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        return replace(stored, after=after)

    def _advance(self, position: Position) -> None:
        self._cursor = self._cursor and replace(self._cursor, position=position)

    def _note_success(self) -> None:
        if self._problem:
            _logger.info("webhook %s works again", self._name)
        self._problem, self._failures_in_a_row = None, 0

    def _note_failure(self, failure: Failure) -> float:
        self._failures, self._failures_in_a_row = self._failures + 1, self._failures_in_a_row + 1
        self._note_problem(f"{self.hook.entry.host} {failure.reason}")
        return backoff_s(self._failures_in_a_row, failure.retry_after_s)

    def _note_problem(self, problem: str, cause: Exception | None = None) -> None:
        # Some errors name the newest height, and must not be logged again at every block.
        if problem.partition(":")[0] != (self._problem or "").partition(":")[0]:
            _logger.warning("webhook %s waits: %s", self._name, problem, exc_info=cause)
        self._problem = problem

    def _log_posts(self) -> None:
        """Logs the posts since the last time. A receiver may have read those it refused."""
        posted, delivered = self._posted - self._logged[0], self._delivered - self._logged[1]
        self._logged, entry = (self._posted, self._delivered), self.hook.entry
        if posted:
            who = {"webhook": self._name, "identity": entry.identity, "address": entry.host}
            counts = {"events": delivered, "unaccepted": posted - delivered or None}
            access_log.record("notified", **who, **counts, height=self._posted_height)

    def _save_if_due(self) -> None:
        if self._mirror.clock_s() - self._saved_s >= SAVE_S:
            self._save()

    def _save(self) -> None:
        """Stores the cursor. If the disk refuses, delivery goes on, and a restart repeats more."""
        cursor, self._saved_s = self._cursor, self._mirror.clock_s()
        self._log_posts()
        if cursor is None or astuple(cursor) == self._saved:
            return
        try:
            cursors.save(self._path, cursor)
        except LedgerError as error:
            if self._disk_problem is None:
                _logger.warning(
                    "webhook %s cannot store its position: %s", self._name, error.detail
                )
            self._disk_problem = f"it cannot store its position: {error.detail}"
        else:
            self._saved, self._disk_problem = astuple(cursor), None


def _height_at(view: View, time_us: int) -> int:
    return 0 if time_us < chain.block(view, 0).time_us else chain.height_at(view, time_us)
