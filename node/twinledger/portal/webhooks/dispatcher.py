"""Runs the webhooks of a file, and follows changes of that file.

They have a thread and an event loop of their own. So a slow disk or name server holds up no
request to the mirror, and takes none of the threads that its answers need.
"""

import asyncio
import logging
import os
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.following.progress import WebhookReport
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.webhooks.cursors import CURSORS_FOLDER
from twinledger.portal.webhooks.delivery import Courier
from twinledger.portal.webhooks.messenger import Messenger
from twinledger.portal.webhooks.runner import Runner, Surroundings
from twinledger.portal.webhooks.settings import WEBHOOKS_FILE, WEBHOOKS_MAX, Form, Hook, read_hooks

_WATCH_S: Final = 0.5
_READERS: Final = 2

_logger = logging.getLogger(__name__)


class Dispatcher:
    """The webhooks of one mirror. Any thread may read `reports` and `problem`.

    Attributes:
        problem: Why the changed file is not used; None if it is.
    """

    def __init__(self, mirror: Mirror, folder: Path, file: Path | None, url: str) -> None:
        """Reads `file`, or the one in the mirror's folder if it exists. Links lead to `url`.

        Raises:
            LedgerError: CONFIG_INVALID or MISSING_EXTRA.
        """
        self._file = file or folder / WEBHOOKS_FILE
        self._is_optional = file is None
        hooks = self._read()
        self._last_read: dict[str, Hook] | str = hooks
        self._known_names = set(hooks)
        """Only a webhook that is added while the mirror runs is new. Any other may have run before,
        and have lost its position."""
        self._started_us = mirror.now_us()
        self._mirror = Surroundings(
            *(mirror.database, mirror.follower.chain_id, lambda: mirror.follower.progress),
            *(mirror.ledger_us, folder / CURSORS_FOLDER, ThreadPoolExecutor(_READERS, "webhook")),
            url=url,
            member=mirror.member,
            lake=mirror.follower.lake,
        )
        self._running: dict[str, tuple[Runner, asyncio.Task[None]]] = {}
        self.problem: str | None = None

    @property
    def reports(self) -> tuple[WebhookReport, ...]:
        """The state of each webhook."""
        return tuple(courier.report for courier, _ in self._running.copy().values())

    async def run(self) -> None:
        """Runs until it is cancelled, and then waits until the positions are stored."""
        stop: Future[None] = Future()
        with ThreadPoolExecutor(1, "webhooks") as thread:
            running = asyncio.wrap_future(thread.submit(lambda: asyncio.run(self._watch(stop))))
            try:
                await asyncio.shield(running)
            finally:
                stop.set_result(None)
                await running

    async def _watch(self, stop: Future[None]) -> None:
        # Each webhook has a thread for looking up its host, which cannot be cancelled.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2 * WEBHOOKS_MAX))
        stopping = asyncio.wrap_future(stop)
        try:
            while not stopping.done():
                await self.refresh()
                await asyncio.wait([stopping], timeout=_WATCH_S)
        finally:
            await self.close()

    async def refresh(self) -> None:
        """Reads the file, and uses it if it is the same as the last time.

        A half-written file could be valid, and lack a filter.
        """
        previous = self._last_read
        try:
            self._last_read = self._read()
        except LedgerError as error:
            self._last_read = error.detail
        if self._last_read != previous:
            return
        if isinstance(self._last_read, dict):
            self.problem = None
            await self._apply(self._last_read)
        elif (problem := f"The webhooks stay as they were: {self._last_read}") != self.problem:
            self.problem = problem
            _logger.warning("%s", problem)

    async def close(self) -> None:
        """Stops every webhook."""
        await self._apply({})
        self._mirror.readers.shutdown()

    def _read(self) -> dict[str, Hook]:
        is_absent = self._is_optional and not os.path.lexists(self._file)
        return {} if is_absent else read_hooks(self._file)

    async def _apply(self, hooks: dict[str, Hook]) -> None:
        for name, (courier, task) in self._running.copy().items():
            if courier.hook != hooks.get(name):
                while not task.done():  # httpx can swallow a cancellation as a request fails
                    task.cancel()
                    await asyncio.wait([task], timeout=_WATCH_S)
                del self._running[name]
                _logger.info("webhook %s has stopped", name)
        for name, hook in hooks.items():
            if name not in self._running:
                runner = Messenger if hook.entry.form is Form.MESSAGE else Courier
                added_at_us = None if name in self._known_names else self._added_at_us()
                self._known_names.add(name)
                courier = runner(hook, self._mirror, added_at_us)
                self._running[name] = courier, asyncio.create_task(courier.run())

    def _added_at_us(self) -> int:
        """Returns when the file was saved, so that nothing falls into the time to notice it."""
        saved_us = 0
        with suppress(OSError):
            saved_us = self._file.stat().st_mtime_ns // 1_000
        return max(self._started_us, min(saved_us, self._mirror.now_us()))
