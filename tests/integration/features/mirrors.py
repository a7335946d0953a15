"""Runs whole mirrors in the test's process, by the clock of a test ledger.

A mirror's own process costs seconds of imports, and would take the ledger's time for the future.
Only what belongs to a process is replaced: its signals, its explorer, the lock that shows it to be
running, and the child that writes the lake, which is a thread here.
"""

import asyncio
import socket
import threading
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from twinledger.cli.mirror import jobs
from twinledger.client import Profile
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following import private_samples
from twinledger.mirror.following.link import Source
from twinledger.mirror.lake.keeping import process
from twinledger.mirror.lake.keeping.keeper import Keeper
from twinledger.mirror.operating import reader, sealing
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import running
from twinledger.portal.web.settings import Settings
from twinledger.system.rpc import cancel_and_wait


def share_process(patch: pytest.MonkeyPatch, now_us) -> None:
    patch.setattr(running, "_stop_on_signals", asyncio.Event)
    patch.setattr(running.explorer, "mount", lambda _: None)
    patch.setattr(running, "Mirror", partial(Mirror, now_us=now_us))
    children = SimpleNamespace(running=partial(_lake_thread, now_us))
    patch.setattr(private_samples, "children", children)
    for module in (reader, jobs, sealing):
        patch.setattr(module, "read_running", _running_in)


def _running_in(folder):
    return SimpleNamespace(member=folder.name, error=None)


class _LakesEnd(process._Mirror):
    """Notes the end of its socket, at which a child would end its process."""

    has_ended = False

    def _listen(self):
        with suppress(EOFError, OSError):
            while True:
                if reply := self._receive():
                    future = self._calls.pop(reply.number)
                    if reply.error is None:
                        future.set_result(reply.result)
                    else:
                        future.set_exception(reply.error)
                self.has_spoken.set()
        self.has_ended = True
        self.has_spoken.set()
        for future in [*self._calls.values()]:
            future.set_exception(SystemExit())

    def send(self, message):
        with suppress(OSError):
            if not self.has_ended:
                return super().send(message)
        raise SystemExit


def _keep_lake(connection, now_us):
    with connection, suppress(SystemExit, EOFError):
        mirror = _LakesEnd(connection)
        url, folder, identity, _ = mirror.start
        folder.mkdir(mode=0o700, exist_ok=True)
        with closing(mirror._input), closing(Database.open(url)) as database:
            keeper = Keeper(folder, database, identity, mirror.call, mirror.announce, now_us)
            with closing(keeper):
                while not mirror.has_ended:
                    mirror.has_spoken.clear()
                    if not keeper.step():
                        mirror.has_spoken.wait(1)


@asynccontextmanager
async def _lake_thread(now_us, *_, **__):
    near, far = socket.socketpair()
    reader, writer = await asyncio.open_unix_connection(sock=near)
    thread = threading.Thread(target=_keep_lake, args=(far, now_us), daemon=True)
    thread.start()
    try:
        yield SimpleNamespace(reader=reader, writer=writer)
    finally:
        writer.transport.abort()
        await asyncio.to_thread(thread.join)


class SharedMirror:
    """The mirror of the member after which its folder is named. It runs as that member's admin."""

    def __init__(self, ledger, folder: Path) -> None:
        profile_file = ledger.profile_file(folder.name)
        self.folder, self.where = folder, ["--profile", profile_file, "--dir", folder]
        self._source = Source(partial(Profile.load, profile_file), ledger.identity(folder.name))
        self.url, self._task = "", None

    async def start(self) -> None:
        serving = asyncio.get_running_loop().create_future()
        database = str(self.folder / "mirror.sqlite")
        settings = Settings("127.0.0.1:0", is_open=True)
        arguments = self._source, self.folder, database, settings, serving.set_result
        self._task = asyncio.create_task(running.run(*arguments, sends_triggers=False))
        await asyncio.wait([serving, self._task], return_when=asyncio.FIRST_COMPLETED)
        self.url = serving.result() if serving.done() else self._task.result()

    async def stop(self) -> None:
        if self._task and self._task.done():
            self._task.result()
        await cancel_and_wait(*filter(None, [self._task]))
        self._task = None
