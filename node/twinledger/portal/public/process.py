"""The public server's process. Its standard input is the channel to the mirror that started it.

It reads the mirror's database, but has no key: the mirror fetches its proofs. Bad settings and a
taken port do not end it. It reports them, serves nothing, and tries again.
"""

import asyncio
import os
import socket
from collections import deque
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.mirror import children
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.portal.public import routes, settings
from twinledger.portal.public.channel import LINE_BYTES_MAX, Channel
from twinledger.portal.public.editions import Editions
from twinledger.portal.public.settings import PublicSettings
from twinledger.portal.web import server

_WATCH_S: Final = 0.5
_RETRY_S: Final = 2.0


class _Server:
    def __init__(self, channel: Channel, start: Mapping[str, Any], database: Database) -> None:
        self._channel = channel
        self._path = Path(start["folder"]) / settings.FILE_NAME
        self._owner = start["chain_id"], member_of(start["identity"])
        clock = LedgerClock(Path(start["folder"]))
        self._editions = Editions(database, start["identity"], self._prove, clock.now_us)
        self._questions = deque[asyncio.Future[dict[str, Any]]]()

    async def listen_to_mirror(self) -> None:
        """Returns when the mirror has ended."""
        while message := await self._channel.receive():
            if "confirmed" in message:
                height, time_us = message["confirmed"]
                self._editions.confirmed = height, time_us
            elif not (question := self._questions.popleft()).cancelled():
                question.set_result(message)

    async def keep_serving(self) -> NoReturn:
        """Serves as the settings say, whenever they and the port allow it."""
        while True:
            try:
                await self._serve_until_moved()
            except LedgerError as error:
                await self._channel.send(url=None, problem=error.summary)
                await asyncio.sleep(_RETRY_S)

    async def _serve_until_moved(self) -> None:
        current = self._read_settings()
        if current is None:
            await self._channel.send(url=None, problem=None)
            await asyncio.sleep(_WATCH_S)
            return
        where = _where(current)
        with server.Port(current.for_server()) as port:
            serving = asyncio.create_task(server.serve(routes.application(self._editions), port))
            try:
                await self._channel.send(url=current.base_url, problem=None)
                while (current := self._read_settings()) and _where(current) == where:
                    if (await asyncio.wait([serving], timeout=_WATCH_S))[0]:
                        break
            finally:
                self._editions.settings = None
                serving.cancel()
                with suppress(asyncio.CancelledError):
                    await serving

    def _read_settings(self) -> PublicSettings | None:
        """Puts the file in force and returns it; None if the port stays closed."""
        current = settings.read(self._path)
        if current and (current.chain_id, current.company) != self._owner:
            detail = (
                f"{self._path} is for the company {current.company} on chain {current.chain_id}"
            )
            raise LedgerError(Code.CONFIG_INVALID, f"{detail}, and this mirror is not")
        self._editions.settings = current if current and current.opens_port else None
        return self._editions.settings

    async def _prove(self, height: int, keys: Mapping[str, list[str]]) -> bytes:
        self._questions.append(question := asyncio.get_running_loop().create_future())
        await self._channel.send(height=height, keys=keys)
        answer = await question
        if "error" in answer:
            raise LedgerError(Code(answer["error"]), answer["detail"])
        return bytes.fromhex(answer["proof"])


def _where(current: PublicSettings) -> tuple[object, ...]:
    """Returns all that the port depends on. A renewed certificate is a change too."""
    changed_ns = 0
    with suppress(OSError):
        changed_ns = current.tls_certificate.stat().st_mtime_ns if current.tls_certificate else 0
    return current.listen, current.base_url, current.tls_certificate, current.tls_key, changed_ns


async def _run(mirror: socket.socket) -> None:
    channel = Channel(*await asyncio.open_unix_connection(sock=mirror, limit=LINE_BYTES_MAX))
    if start := await channel.receive():
        with closing(Database.open(start["database"])) as database:
            public = _Server(channel, start, database)
            parts = [public.listen_to_mirror(), public.keep_serving()]
            tasks = [asyncio.create_task(part) for part in parts]
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            ended.pop().result()
            os._exit(0)  # it has nothing to save, and the next mirror needs the port at once


if __name__ == "__main__":
    asyncio.run(_run(children.socket_to_mirror()))
