"""Free disk space, and a reserve for the day the disk is full.

LevelDB cannot be opened on a full disk, because opening replays its log into new files. So a file
of allocated blocks, the reserve, is created in advance. It is deleted when the node starts on a
full disk, and created again when there is space. While it is missing, its size does not count as
free; otherwise the node would fill the space of its own reserve.
"""

import errno
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from twinledger.server.storage.disk.failure import os_failure
from twinledger.system.files import paths, platform
from twinledger.system.files.durable import sync_directory

RESERVE_BYTES: Final = 64 << 20
"""The most that opening both stores may need: two write buffers each, and a margin."""
MIN_FREE_BYTES: Final = 256 << 20

FreeBytes = Callable[[Path], int]


def free_bytes(path: Path) -> int:
    """Returns the free space, for this user, on the disk that holds a path."""
    return shutil.disk_usage(path).free


class DiskRoom:
    """The free space on the disk that holds one folder."""

    def __init__(
        self,
        folder: Path,
        *,
        min_free_bytes: int = MIN_FREE_BYTES,
        reserve_bytes: int = RESERVE_BYTES,
        free: FreeBytes = free_bytes,
    ) -> None:
        """`free` measures the free space. Tests replace it."""
        self._folder = folder
        self._reserve = folder / "reserve"
        self._reserve_bytes = reserve_bytes
        self._min_free_bytes = min_free_bytes
        self._free = free

    @property
    def free_bytes(self) -> int:
        """The usable space: the free bytes minus those that the reserve still needs."""
        return max(0, self._free(self._folder) - self.missing_bytes)

    @property
    def low(self) -> bool:
        """Whether there is too little space to accept new transactions."""
        return self.free_bytes < self._min_free_bytes

    @property
    def nearly_full(self) -> bool:
        """Whether there is too little space for snapshots, which pruning depends on."""
        return self.free_bytes < self._min_free_bytes // 4

    @property
    def missing_bytes(self) -> int:
        """The bytes of the reserve that are not allocated now."""
        held = self._reserve.stat().st_size if paths.exists(self._reserve) else 0
        return max(0, self._reserve_bytes - held)

    def prepare_opening(self) -> None:
        """Deletes the reserve if the stores could not be opened otherwise."""
        if self._free(self._folder) < self._reserve_bytes:
            self._reserve.unlink(missing_ok=True)

    def refill(self) -> bool:
        """Recreates a missing reserve if there is space. Returns whether it is complete.

        Raises:
            StorageFailure: the disk failed for another reason than being full.
        """
        if self.missing_bytes and not self.low:
            self.make_reserve()
        return self.missing_bytes == 0

    def make_reserve(self) -> None:
        """Allocates the whole reserve, or none of it if the disk has too little space.

        Raises:
            StorageFailure: the disk failed for another reason than being full.
        """
        try:
            with self._reserve.open("ab") as file:
                platform.allocate(file.fileno(), self._reserve_bytes)
                platform.sync(file.fileno())
            sync_directory(self._folder)
        except OSError as error:
            self._reserve.unlink(missing_ok=True)
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise os_failure("allocate the disk reserve", error) from error
