"""Applies the operator's retention setting to the samples in the SQL database."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib import import_module
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Tracker
from twinledger.mirror.following.storing import Store
from twinledger.system.files import platform
from twinledger.system.rpc import end_if_cancelled

_REST_SECONDS_MAX: Final = 5.0

_logger = logging.getLogger(__name__)


class SqlRetention:
    """Moves older samples to the lake, and brings others back. No failure of it ends the mirror."""

    def __init__(
        self, database: Database, store: Store, tracker: Tracker, keep_us: int | None
    ) -> None:
        """Without `keep_us` the database gets all samples."""
        self._database = database
        self._store = store
        self._tracker = tracker
        self._keep_us = keep_us

    async def run(self, every_seconds: float) -> NoReturn:
        """Runs until it is cancelled."""
        while True:
            await self._tracker.wait_until_caught_up()
            problem = None
            try:
                await self.apply(platform.now_us())
            except Exception as raised:  # noqa: BLE001 - it is reported, and tried again
                end_if_cancelled()
                problem = f"Old samples stay where they are: {as_ledger_error(raised).summary}"
                if problem != self._tracker.progress.retention_problem:
                    _logger.warning("%s", problem)
            self._tracker.note_retention(problem)
            if self._keep_us is None and problem is None:
                await asyncio.Event().wait()
            await asyncio.sleep(every_seconds)

    async def apply(self, now_us: int) -> None:
        """Does all that is due. A damaged day holds up no other; its error is raised at the end."""
        from_us = 0 if self._keep_us is None else max(0, now_us - self._keep_us)
        has_more = True
        while has_more:
            async with _rest_afterwards():
                has_more = await self._store.return_samples(from_us)
        if from_us:
            await self._move(from_us)

    async def _move(self, before_us: int) -> None:
        moves = await asyncio.to_thread(import_module, "twinledger.mirror.iceberg.moves")  # pyarrow
        damage = None
        for day in await asyncio.to_thread(moves.due_days, self._database, before_us):
            steps = moves.moves_of(self._database, day)
            has_more = True
            try:
                while has_more:
                    async with _rest_afterwards():
                        move = await asyncio.to_thread(next, steps, None)
                        has_more = move is not None and await self._store.move_samples(move)
            except LedgerError as error:
                if error.code is not Code.LAKE_DAMAGED:
                    raise
                damage = damage or error
        if damage:
            raise damage


@asynccontextmanager
async def _rest_afterwards() -> AsyncIterator[None]:
    """Rests for as long as a step took, because blocks and queries share the interpreter."""
    start = time.monotonic()
    yield
    await asyncio.sleep(min(time.monotonic() - start, _REST_SECONDS_MAX))
