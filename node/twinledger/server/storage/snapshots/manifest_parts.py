"""Splits a snapshot's manifest for sending, and joins it again: it may exceed any one message."""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from twinledger.server.storage.snapshots.format import CHUNK_BYTES, snapshot_invalid

WHOLE_BYTES_MAX: Final = 48 << 20
"""Up to this size it is one message. That includes all that releases 1.0.0 and 1.1.0 accept."""
PART_BYTES: Final = 1 << 20
_ENTRY_BYTES: Final = 33
"""A chunk's kind and hash."""
_MEMORY_SHARE: Final = 32
"""Decoding it and comparing it with others takes many times its size."""
_CONTAINER_LIMITS: Final = (
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
)


def split(manifest: bytes) -> Iterator[dict[str, Any]]:
    """Yields the fields of the messages that carry a manifest."""
    start = 0
    while len(manifest) > WHOLE_BYTES_MAX and len(manifest) - start > PART_BYTES:
        yield {"manifest_part": manifest[start : start + PART_BYTES]}
        start += PART_BYTES
    yield {"manifest": manifest[start:]}


class ManifestParts:
    """Joins the parts. Their sender may lie, so they must fit this machine."""

    def __init__(self, folder: Path) -> None:
        """`folder` is on the disk that will take the snapshot."""
        self._folder = folder
        self._received = bytearray()

    def add(self, part: bytes) -> None:
        """Adds a part, or raises SNAPSHOT_INVALID."""
        size = len(self._received) + len(part)
        if size > WHOLE_BYTES_MAX:
            # Two successive chunks of a kind hold more than one could.
            if size // _ENTRY_BYTES * CHUNK_BYTES // 2 > shutil.disk_usage(self._folder).total:
                raise snapshot_invalid("it is larger than this disk")
            if size * _MEMORY_SHARE > _memory_bytes():
                raise snapshot_invalid("its manifest is too large for this machine's memory")
        self._received += part

    def finish(self, last: bytes) -> bytes:
        """Adds the last part, and returns the manifest."""
        self.add(last)
        whole = bytes(self._received)
        self._received = bytearray()
        return whole


def _memory_bytes() -> int:
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    for name in _CONTAINER_LIMITS:
        with suppress(OSError, ValueError):
            limits.append(int(Path(name).read_bytes()))
    return min(limits)
