"""The mirror's child processes, which replay its past, write its lake and serve its public pages.

A child runs at low priority and cannot reach the mirror's keys through its environment. Its
standard input is a socket to the mirror, since a database's password must not be an argument, and
all that it prints goes into the mirror's log. Signals are for the mirror, which ends the child. If
the mirror is killed, the child reads the end of its socket, and must then end itself.
"""

import asyncio
import logging
import os
import shutil
import signal
import socket
import sys
from asyncio.subprocess import PIPE, STDOUT, Process
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.deferred import import_deferred

NICENESS: Final = 10
"""A tenth of a busy core. With less, it could hold a snapshot so long that the writer waits."""
_ENDING_S: Final = 5.0
_CHUNK_BYTES: Final = 1 << 16

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Child:
    """A process, and the mirror's end of its socket."""

    process: Process
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def status(self) -> int:
        """Returns the exit status of a child that has closed its socket; kills one that lingers."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_ENDING_S):
                return await self.process.wait()
        return await _kill(self.process)


@asynccontextmanager
async def running(
    name: str,
    arguments: Sequence[str],
    line_bytes_max: int = _CHUNK_BYTES,
    niceness: int = NICENESS,
) -> AsyncIterator[Child]:
    """Runs Python with these arguments, and kills it at the end. `name` marks its output.

    Raises:
        OSError: the process cannot start.
    """
    # Through `nice`, the child's imports and all of its threads have the low priority too.
    nice = shutil.which("nice") or "/usr/bin/nice", "-n", str(niceness)
    async with AsyncExitStack() as stack:
        near, far = socket.socketpair()
        with far:
            reader, writer = await asyncio.open_unix_connection(sock=near, limit=line_bytes_max)
            stack.callback(writer.transport.abort)
            process = await asyncio.create_subprocess_exec(
                *nice,
                sys.executable,
                "-P",
                *arguments,
                stdin=far.fileno(),
                stdout=PIPE,
                stderr=STDOUT,
                env={key: text for key, text in os.environ.items() if not _leads_to_a_key(key)},
                process_group=0,  # so it gets no Ctrl-C from the terminal
            )
        logging_task = asyncio.create_task(_log_output(name, process))
        try:
            yield Child(process, reader, writer)
        finally:
            await _kill(process)
            await logging_task


def socket_to_mirror() -> socket.socket:
    """Prepares the process of a child, which calls this first, and returns its socket."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # systemd sends it to all of a service
    logging.basicConfig(format="%(message)s", level=logging.WARNING)  # the mirror adds the rest
    import_deferred()
    return socket.socket(fileno=0)


def _leads_to_a_key(variable: str) -> bool:
    return "PASSPHRASE" in variable or variable == "SSH_AUTH_SOCK"


async def _kill(process: Process) -> int:
    with suppress(ProcessLookupError):
        process.kill()
    return await process.wait()


async def _log_output(name: str, process: Process) -> None:
    while process.stdout and (output := await process.stdout.read(_CHUNK_BYTES)):
        _logger.warning("%s: %s", name, output.decode(errors="replace").rstrip())
