"""Messages that have arrived from the node and wait for the database.

While a mirror copies the state, the ledger goes on, and the node drops the oldest changed records.
If the mirror asked for the next blocks only after the copy, their records might be gone, and it
would copy again for ever. So it keeps receiving, and what does not fit into memory goes to a file.
"""

import asyncio
import os
import tempfile
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, NamedTuple

from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code

MEMORY_BYTES_MAX: Final = 16 << 20
FILE_BYTES_MAX: Final = 4 << 30
MESSAGES_MAX: Final = 500_000


class _Spilled(NamedTuple):
    offset: int
    size: int


class Backlog:
    """A bounded queue of byte strings, for one task that puts and one that takes."""

    def __init__(self, folder: Path, memory_bytes_max: int = MEMORY_BYTES_MAX) -> None:
        """The file lies in `folder` and has no name, so it vanishes however the process ends."""
        self._folder = folder
        self._memory_bytes_max = memory_bytes_max
        self._entries: deque[bytes | _Spilled] = deque()
        self._memory_bytes = 0
        self._file: IO[bytes] | None = None
        self._file_bytes = 0
        self._spilled = 0
        self._may_spill = False
        self._changed = asyncio.Event()

    def __bool__(self) -> bool:
        return bool(self._entries)

    def spill(self, *, allowed: bool) -> None:
        """Allows the file, or ends that. Messages that are in it stay until they are taken."""
        self._may_spill = allowed
        self._changed.set()

    async def put(self, message: bytes) -> None:
        """Appends a message, waiting for room.

        Raises:
            LedgerError: DISK_FULL if the file cannot be written.
        """
        await self._until(lambda: self._has_memory() or self._has_file())
        if self._has_memory():
            self._entries.append(message)
            self._memory_bytes += len(message)
        else:
            self._entries.append(self._write(message))
        self._changed.set()

    async def wait(self, seconds: float) -> bool:
        """Returns whether there is a message, waiting at most that long for one."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._until(self.__bool__)
        return bool(self)

    async def take(self) -> bytes:
        """Removes and returns the oldest message, waiting for one.

        Raises:
            LedgerError: DISK_FAILED if the file cannot be read.
        """
        await self._until(self.__bool__)
        entry = self._entries.popleft()
        self._changed.set()
        if isinstance(entry, _Spilled):
            return self._read(entry)
        self._memory_bytes -= len(entry)
        return entry

    def close(self) -> None:
        """Frees the file."""
        if self._file is not None:
            self._file.close()
        self._file, self._file_bytes = None, 0

    def _has_memory(self) -> bool:
        return self._memory_bytes < self._memory_bytes_max and len(self._entries) < MESSAGES_MAX

    def _has_file(self) -> bool:
        has_room = self._file_bytes < FILE_BYTES_MAX and len(self._entries) < MESSAGES_MAX
        return self._may_spill and has_room

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    def _opened(self) -> IO[bytes]:
        if self._file is None:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._file = tempfile.TemporaryFile(dir=self._folder, buffering=0)  # noqa: SIM115
        return self._file

    def _write(self, message: bytes) -> _Spilled:
        entry = _Spilled(self._file_bytes, len(message))
        with errors_naming(self._folder, Code.DISK_FULL):
            while (done := self._file_bytes - entry.offset) < entry.size:
                descriptor = self._opened().fileno()
                self._file_bytes += os.pwrite(descriptor, message[done:], self._file_bytes)
        self._spilled += 1
        return entry

    def _read(self, entry: _Spilled) -> bytes:
        with errors_naming(self._folder, Code.DISK_FAILED):
            message = os.pread(self._opened().fileno(), entry.size, entry.offset)
        self._spilled -= 1
        if not self._spilled:
            self.close()
        return message
