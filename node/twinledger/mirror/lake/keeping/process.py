"""The child process that writes the lake. It ends at once when its mirror does."""

import os
import socket
import threading
import time
from concurrent.futures import Future
from itertools import count
from typing import Any, Final, NoReturn

import pyarrow as pa

from twinledger.mirror.children import socket_to_mirror
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.lake.keeping.keeper import Keeper
from twinledger.mirror.lake.keeping.work import without_values
from twinledger.mirror.lake.manifest import lake_errors
from twinledger.mirror.lake.messages import LENGTH_BYTES, Call, News, Start, framed, unframed
from twinledger.system.files import platform

_IDLE_SECONDS: Final = 1.0
_REST_SECONDS: Final = 0.05


class _Mirror:
    """The child's end of the socket."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection
        self._input = connection.makefile("rb")
        self._calls: dict[int, Future[Any]] = {}
        self._numbers = count()
        self._news: News | None = None
        self.has_spoken = threading.Event()
        self.start: Start = self._receive()
        threading.Thread(target=self._listen, daemon=True).start()

    def call(self, method: str, arguments: tuple[object, ...]) -> Future[Any]:
        number = next(self._numbers)
        future = self._calls[number] = Future[Any]()
        self.send(Call(number, method, arguments))
        return future

    def announce(self, news: News) -> None:
        if news != self._news:
            self._news = news
            self.send(news)

    def send(self, message: object) -> None:
        self._socket.sendall(framed(message))

    def _receive(self) -> Any:
        return unframed(self._input.read(int.from_bytes(self._input.read(LENGTH_BYTES))))

    def _listen(self) -> NoReturn:
        try:
            while True:
                if reply := self._receive():
                    if reply.error is None:
                        self._calls.pop(reply.number).set_result(reply.result)
                    else:
                        self._calls.pop(reply.number).set_exception(reply.error)
                self.has_spoken.set()
        finally:
            os._exit(0)


def _keep(mirror: _Mirror) -> NoReturn:
    url, folder, identity, quota_bytes = mirror.start
    with lake_errors(folder):
        folder.mkdir(mode=0o700, exist_ok=True)
        with platform.locked(folder):  # the child of a killed mirror may not have ended yet
            database = Database.open(url)
            clock = LedgerClock(folder.parent)
            keeper = Keeper(
                folder, database, identity, mirror.call, mirror.announce, clock.now_us, quota_bytes
            )
            while True:
                mirror.has_spoken.clear()
                if not keeper.step():
                    pa.default_memory_pool().release_unused()
                    time.sleep(_REST_SECONDS)
                    mirror.has_spoken.wait(_IDLE_SECONDS)


def main() -> None:
    """Keeps the lake that the mirror names, and tells it why if that is impossible."""
    mirror = _Mirror(socket_to_mirror())
    pa.set_cpu_count(1)
    try:
        _keep(mirror)
    except Exception as error:  # noqa: BLE001 - its traceback might quote a sample
        mirror.send(without_values(error))
    finally:
        os._exit(1)
