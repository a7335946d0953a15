"""Triggers the rules that are due: a thread finds them, and one batch is sent at a time."""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, NoReturn

from twinledger.client import Rejected
from twinledger.client.internal.writing import sender_of
from twinledger.client.operations import trigger_rule
from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.ledger.names import member_of
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.progress import Phase, TriggerReport
from twinledger.mirror.triggers.finding import Finder
from twinledger.mirror.triggers.schedule import Entry
from twinledger.system.files import platform
from twinledger.system.rpc import end_if_cancelled

_REST_FACTOR: Final = 2
"""A rest lasts this many times as long as its step, so triggers take a third of a core at most."""
_POLL_S: Final = 0.2
_IDLE_POLL_S: Final = 1.0
_RETRY_S: Final = 3.0
_SLEEP_S_MAX: Final = 5.0
_SKEW_US_MAX: Final = MINUTE_US
"""A node refuses a client whose clock is further off."""
_LOGGED_MAX: Final = 1_000
_FULL: Final = "Too many twins have timed rules to keep them all in memory, so some are late."

_logger = logging.getLogger(__name__)


class Triggers:
    """Triggers what is due. Its methods belong to the follower's event loop.

    Attributes:
        report: Its state; replaced as a whole, so any thread may read it.
    """

    def __init__(
        self, database: Database, follower: Follower, clock_us: Callable[[], int] = platform.now_us
    ) -> None:
        self.report = TriggerReport()
        self._follower, self._clock_us = follower, clock_us
        self._finder = Finder(database, member_of(follower.identity))
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="triggers")
        self._skew_us = 0
        self._sent = self._in_vain = self._failures = 0
        self._error: LedgerError | None = None
        self._logged: set[tuple[Code, str]] = set()

    def close(self) -> None:
        """Waits for the running step."""
        self._thread.shutdown()

    async def run(self) -> NoReturn:
        """Runs until it is cancelled. No failure of its own ends the mirror."""
        while True:
            await self._rest(await self.step())

    async def step(self) -> float:
        """Checks a batch of twins, sends at most one transaction, and returns seconds to rest."""
        progress = self._follower.progress
        if not progress.caught_up or progress.phase is not Phase.FOLLOWING:
            self.report = self._new_report()
            return _IDLE_POLL_S
        try:
            seconds = await self._find_and_send()
        except Exception as raised:  # noqa: BLE001 - a node's records can provoke any exception
            end_if_cancelled()
            seconds = _RETRY_S
            self._failures = self._failures + 1
            self._error = as_ledger_error(raised)
            self._log_once(self._error, "")
        self.report = self._new_report()
        return seconds

    async def _find_and_send(self) -> float:
        finder = self._finder
        clock_us = self._now_us()
        node = self._follower.progress.node
        node_time_us = None if node is None else node.block_time_us

        def find() -> tuple[list[Entry], float]:
            started_s = time.thread_time()
            return finder.step(clock_us, node_time_us), time.thread_time() - started_s

        batch, spent_s = await asyncio.get_running_loop().run_in_executor(self._thread, find)
        if batch:
            await self._send(batch)
        if batch or not finder.schedule.has_ready:
            self._error = None
        if batch or finder.has_work:
            return _REST_FACTOR * spent_s
        return max(_REST_FACTOR * spent_s, _POLL_S if finder.is_needed else _IDLE_POLL_S)

    async def _rest(self, seconds: float) -> None:
        """Rests for `seconds`, and then until a block or a timer gives the finder work."""
        await asyncio.sleep(seconds)
        finder = self._finder
        while not (finder.has_work or finder.schedule.has_ready or self._error):
            wake_us = finder.wake_us
            left_s = _SLEEP_S_MAX if wake_us is None else (wake_us - self._now_us()) / SECOND_US
            if left_s <= 0 or self._follower.progress.height != finder.height:
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, _SLEEP_S_MAX)):
                    await self._follower.wait_beyond(finder.height)
            self.report = self._new_report()

    def _now_us(self) -> int:
        """Returns the time that a block would get now."""
        return self._clock_us() + self._skew_us

    async def _send(self, batch: Sequence[Entry]) -> None:
        ledger = await self._follower.ledger()
        schedule = self._finder.schedule
        before_us = self._now_us()
        rejection = None
        try:
            receipt = await sender_of(ledger).commit(
                [trigger_rule(entry.outlook.rule, entry.twin_id) for entry in batch]
            )
        except Rejected as error:
            receipt, rejection = error.receipt, error
        # The block got its time between the sending and the answer, or else this clock is off.
        time_us = receipt.block_time_us
        skew_us = self._skew_us + time_us - min(max(time_us, before_us), self._now_us())
        self._skew_us = min(max(skew_us, -_SKEW_US_MAX), _SKEW_US_MAX)
        now_us = max(self._now_us(), time_us)
        if rejection is None:
            self._sent += len(batch)
            schedule.note_committed(batch, receipt.height, now_us)
            return
        schedule.note_rejected(batch, rejection, receipt.height, now_us)
        if batch[0] in schedule.failing:
            self._failures += 1
            self._log_once(rejection, batch[0].outlook.rule, batch[0].twin_id)
        elif rejection.code is Code.RULE_NOT_DUE:
            self._in_vain += len(batch)

    def _log_once(self, error: LedgerError, rule: str, twin_id: str = "") -> None:
        """Logs each kind of error once for each rule, until nothing fails any more."""
        if (error.code, rule) not in self._logged and len(self._logged) < _LOGGED_MAX:
            self._logged.add((error.code, rule))
            cause = error.__cause__ if error.code is Code.INTERNAL else None
            text = _problem(error, rule, twin_id)
            _logger.warning("%s", text, extra={"code": error.code}, exc_info=cause)

    def _new_report(self) -> TriggerReport:
        finder = self._finder
        schedule = self._finder.schedule
        problem = None
        if error := self._error or finder.damage:
            self._log_once(error, "")
            problem = _problem(error)
        elif schedule.failing:
            entry, error = next(iter(schedule.failing.items()))
            problem = _problem(error, entry.outlook.rule, entry.twin_id, len(schedule.failing) - 1)
        else:
            self._logged.clear()
            problem = _FULL if schedule.is_full else None
        oldest = next(iter(schedule.due), None)
        now_us = self._now_us()
        since_us = (oldest and oldest.outlook.at_us) or now_us
        return TriggerReport(
            watched=len(schedule),
            unchecked=finder.unchecked,
            due=len(schedule.due),
            overdue_seconds=max(0, now_us - since_us) / SECOND_US,
            sent=self._sent,
            in_vain=self._in_vain,
            failures=self._failures,
            problem=problem,
        )


def _problem(error: LedgerError, rule: str = "", twin_id: str = "", others: int = 0) -> str:
    subject = f"{rule} for {twin_id}" if rule else "rules"
    if others:
        subject += f" and {others:,} more"
    return f"Cannot trigger {subject}: {error.summary}"
