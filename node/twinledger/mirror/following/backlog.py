"""Messages that have arrived from the node and wait for the database.

While a mirror copies the state or executes blocks, the ledger goes on, and the node drops the
oldest changed records. If the mirror asked for the next blocks only afterwards, their records might
be gone too. So it keeps receiving, and what does not fit into memory goes to files.
"""

import asyncio
import os
import shutil
import struct
import tempfile
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code
from twinledger.system.files.user_files import errors_naming

MEMORY_BYTES_MAX: Final = 16 << 20
MESSAGES_MAX: Final = 500_000
DISK_SHARE: Final = 0.25
"""The part of the free space that the files may take."""
SEGMENT_BYTES_MIN: Final = 64 << 20
_SEGMENTS: Final = 8
"""A file grows to this part of the whole, so few are open, and their space is soon free again."""
_LENGTH: Final = struct.Struct(">I")


class _Segment:
    """A file of messages, each after its length."""

    def __init__(self, folder: Path) -> None:
        self.file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        self.size = self.taken = 0

    def append(self, message: bytes) -> None:
        raw = _LENGTH.pack(len(message)) + message
        done = 0
        while done < len(raw):
            done += os.pwrite(self.file.fileno(), raw[done:], self.size + done)
        self.size += done

    def take(self) -> bytes:
        (length,) = _LENGTH.unpack(os.pread(self.file.fileno(), _LENGTH.size, self.taken))
        self.taken += _LENGTH.size + length
        return os.pread(self.file.fileno(), length, self.taken - length)


class Backlog:
    """A bounded queue of byte strings, for one task that puts and one that takes.

    Attributes:
        has_overflowed: Whether its files have been full since it was last empty.
    """

    def __init__(self, folder: Path, memory_bytes_max: int = MEMORY_BYTES_MAX) -> None:
        """The files lie in `folder` and have no name, so they vanish however the process ends."""
        self.has_overflowed: bool = False
        self._folder = folder
        self._memory_bytes_max = memory_bytes_max
        self._memory: deque[bytes] = deque()
        self._memory_bytes = 0
        self._segments: deque[_Segment] = deque()
        """Their messages are newer than those in memory."""
        self._may_spill = self._is_putting = False
        self._changed = asyncio.Event()

    def __bool__(self) -> bool:
        return bool(self._memory or self._segments)

    def spill(self, *, allowed: bool) -> None:
        """Allows the files, or ends that. Messages that are in them stay until they are taken."""
        self._may_spill = allowed
        self._changed.set()

    async def put(self, message: bytes) -> None:
        """Appends a message, waiting for room.

        Raises:
            LedgerError: DISK_FULL if a file cannot be written.
        """
        with errors_naming(self._folder, Code.DISK_FULL):
            self._is_putting = True
            await self._until(lambda: self._has_memory() or self._has_disk())
            self._is_putting = False
            if self._has_memory():
                self._memory.append(message)
                self._memory_bytes += len(message)
            else:
                self._write(message)
        self._changed.set()

    async def wait(self, timeout_seconds: float) -> bool:
        """Returns whether there is a message, waiting at most that long for one."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                await self._until(self.__bool__)
        return bool(self)

    async def take(self) -> bytes:
        """Removes and returns the oldest message, waiting for one.

        Raises:
            LedgerError: DISK_FAILED if the file cannot be read.
        """
        await self._until(self.__bool__)
        self._changed.set()
        if self._memory:
            message = self._memory.popleft()
            self._memory_bytes -= len(message)
        else:
            message = self._read()
        if not (self or self._is_putting):
            self.has_overflowed = False
        return message

    def close(self) -> None:
        """Frees the files."""
        while self._segments:
            self._segments.pop().file.close()

    @property
    def _file_bytes(self) -> int:
        return sum(segment.size for segment in self._segments)

    def _has_memory(self) -> bool:
        has_room = self._memory_bytes < self._memory_bytes_max and len(self._memory) < MESSAGES_MAX
        return has_room and not self._segments

    def _has_disk(self) -> bool:
        if not self._may_spill:
            return False
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        held = self._file_bytes
        has_room = held < DISK_SHARE * (held + shutil.disk_usage(self._folder).free)
        self.has_overflowed |= not has_room
        return has_room

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    def _write(self, message: bytes) -> None:
        size_max = max(SEGMENT_BYTES_MIN, self._file_bytes // _SEGMENTS)
        if not self._segments or self._segments[-1].size >= size_max:
            self._segments.append(_Segment(self._folder))
        self._segments[-1].append(message)

    def _read(self) -> bytes:
        oldest = self._segments[0]
        with errors_naming(self._folder, Code.DISK_FAILED):
            message = oldest.take()
        if oldest.taken == oldest.size:
            self._segments.popleft().file.close()
        return message
