"""The room that content may take: a quota for each author's member, and a margin of free disk."""

import os
import threading
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.content.files import Label
from twinledger.server.storage.disk.room import FreeBytes
from twinledger.system.files import paths

QUOTA_BYTES: Final = 64 << 30
MARGIN_BYTES: Final = 1 << 30
"""How much more free space content leaves than the node needs to accept transactions."""
_BLOCK_BYTES: Final = 4 << 10
_BLOCKS_BESIDE: Final = 4
"""An item's key and staging, and the two folders of its path."""
_FREE_INODES_PART: Final = 20
"""Content leaves a twentieth of the inodes: small items use them up before the bytes."""
_KEYS_MARGIN_PART: Final = 4
"""On a small volume of their own, the keys leave a quarter free instead of the margin."""


def room_for(size: int) -> int:
    """Returns the share of a quota that an item of this many bytes takes, with all its files."""
    return (size // _BLOCK_BYTES + 1 + _BLOCKS_BESIDE) * _BLOCK_BYTES


class Quotas:
    """Counts the room of each member's items. Thread-safe.

    Nothing is stored: the labels are counted once, group by group. A caller holds the lock of the
    group that it names, and reserves only once all groups are counted.
    """

    def __init__(self, default_bytes: int, by_member: Mapping[str, int]) -> None:
        self._default_bytes = default_bytes
        self._by_member = dict(by_member)
        self._used = Counter[str]()
        self._counted = set[str]()
        self._lock = threading.Lock()

    def count(self, group: str, labels: Iterable[Label]) -> None:
        """Counts the items of a group, unless that is done."""
        if group not in self._counted:
            used = Counter[str]()
            for label in labels:
                used[label.reference.member] += label.room_bytes
            with self._lock:
                self._used.update(used)
                self._counted.add(group)

    def of(self, member: str) -> int:
        """Returns a member's quota in bytes."""
        return self._by_member.get(member, self._default_bytes)

    def usage(self) -> dict[str, int]:
        """Returns the bytes of each member that uses any."""
        with self._lock:
            return dict(+self._used)

    def reserve(self, label: Label) -> None:
        """Counts a new item.

        Raises:
            LedgerError: CONTENT_QUOTA.
        """
        member = label.reference.member
        with self._lock:
            used = self._used
            if used[member] + label.room_bytes > self.of(member):
                detail = f"the node keeps at most {self.of(member) >> 20:,} MiB for {member}"
                raise LedgerError(Code.CONTENT_QUOTA, detail)
            used[member] += label.room_bytes

    def release(self, group: str, label: Label) -> None:
        """Stops counting an item that is gone."""
        with self._lock:
            if group in self._counted:
                member = label.reference.member
                self._used[member] = max(0, self._used[member] - label.room_bytes)


class Margin:
    """The free space that content leaves on its disk."""

    def __init__(self, min_free_bytes: int, free: FreeBytes) -> None:
        self._min_free_bytes = min_free_bytes
        self._free = free

    def require(self, folder: Path, size: int, *, keys: bool = False) -> None:
        """Raises CONTENT_DISK_FULL unless this many bytes fit into a folder, existing or not."""
        existing = next(path for path in (folder, *folder.parents) if paths.exists(path))
        disk = os.statvfs(existing)
        margin = self._min_free_bytes
        if keys:
            margin = min(margin, disk.f_blocks * disk.f_frsize // _KEYS_MARGIN_PART)
        if self._free(existing) - size < margin:
            detail = f"the node keeps {margin >> 20:,} MiB of its disk free"
            raise LedgerError(Code.CONTENT_DISK_FULL, detail)
        if disk.f_favail < disk.f_files // _FREE_INODES_PART:
            raise LedgerError(Code.CONTENT_DISK_FULL, "the node's disk has few inodes left")
