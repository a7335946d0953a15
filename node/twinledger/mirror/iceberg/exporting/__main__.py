"""The child process that writes the tables. It ends at once when its mirror does.

The mirror sends its settings. The child sends a `Commit`, which the mirror answers with an error or
None, and after each step the list of its errors.
"""

import os
import queue
import threading
import time
from typing import Any, Final, NoReturn

import pyarrow as pa

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.children import socket_to_mirror
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import Commit
from twinledger.mirror.iceberg.exporting.exporter import Exporter
from twinledger.mirror.lake.messages import LENGTH_BYTES, framed, unframed

_LOOK_SECONDS: Final = 1.0
_RETRY_SECONDS_MAX: Final = 30.0


def _main() -> NoReturn:
    connection = socket_to_mirror()
    received = queue.SimpleQueue[Any]()

    def listen() -> NoReturn:
        stream = connection.makefile("rb")
        try:
            while True:
                received.put(unframed(stream.read(int.from_bytes(stream.read(LENGTH_BYTES)))))
        finally:
            os._exit(0)

    def commit(change: Commit) -> None:
        connection.sendall(framed(change))
        if error := received.get():
            raise error

    threading.Thread(target=listen, daemon=True).start()
    pa.set_cpu_count(1)
    url, folder, location, member, every_seconds = received.get()
    exporter = Exporter(
        Database.open(url), folder, location, member, commit, LedgerClock(folder).now_us
    )
    retry_seconds = _LOOK_SECONDS
    while True:
        is_busy = exporter.step()
        connection.sendall(
            framed([LedgerError(error.code, error.detail) for error in exporter.errors])
        )
        pa.default_memory_pool().release_unused()
        due_s = time.monotonic() + (retry_seconds if exporter.errors else every_seconds)
        longer_seconds = min(2 * retry_seconds, _RETRY_SECONDS_MAX)
        retry_seconds = longer_seconds if exporter.errors else _LOOK_SECONDS
        while not is_busy and time.monotonic() < due_s:
            time.sleep(_LOOK_SECONDS)
            is_busy = exporter.is_urgent()


if __name__ == "__main__":
    _main()
