"""The room that content may take: a quota for each author's member, and a margin of free disk."""

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from twinledger.files import paths
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.content.files import Label
from twinledger.storage.disk.room import FreeBytes

QUOTA_BYTES: Final = 64 << 30
MARGIN_BYTES: Final = 1 << 30
"""How much more free space content leaves than the node needs to accept transactions."""
_UNIT_BYTES: Final = 8 << 10


def room_for(size: int) -> int:
    """Returns the share of a quota that this many bytes take: whole units, so at least one."""
    return (size // _UNIT_BYTES + 1) * _UNIT_BYTES


class Quotas:
    """Counts the room of each member's items. Thread-safe.

    Nothing is stored: the labels are counted on first use, which must precede every change.
    """

    def __init__(
        self,
        default_bytes: int,
        by_member: Mapping[str, int],
        labels: Callable[[], Iterable[Label]],
    ) -> None:
        self._default_bytes = default_bytes
        self._by_member = dict(by_member)
        self._labels = labels
        self._used: Counter[str] | None = None
        self._lock = threading.Lock()

    def of(self, member: str) -> int:
        """Returns a member's quota in bytes."""
        return self._by_member.get(member, self._default_bytes)

    def usage(self) -> dict[str, int]:
        """Returns the bytes of each member that uses any."""
        with self._lock:
            return dict(+self._counted())

    def reserve(self, label: Label) -> None:
        """Counts a new item.

        Raises:
            LedgerError: CONTENT_QUOTA.
        """
        member = label.reference.member
        with self._lock:
            used = self._counted()
            if used[member] + label.room_bytes > self.of(member):
                detail = f"the node keeps at most {self.of(member) >> 20:,} MiB for {member}"
                raise LedgerError(Code.CONTENT_QUOTA, detail)
            used[member] += label.room_bytes

    def release(self, label: Label) -> None:
        """Stops counting an item that is gone."""
        with self._lock:
            if self._used is not None:
                member = label.reference.member
                self._used[member] = max(0, self._used[member] - label.room_bytes)

    def _counted(self) -> Counter[str]:
        if self._used is None:
            used = Counter[str]()
            for label in self._labels():
                used[label.reference.member] += label.room_bytes
            self._used = used
        return self._used


class Margin:
    """The free space that content leaves on its disk."""

    def __init__(self, min_free_bytes: int, free: FreeBytes) -> None:
        self._min_free_bytes = min_free_bytes
        self._free = free

    def allows(self, folder: Path, size: int) -> bool:
        """Returns whether this many bytes fit into a folder, which need not exist yet."""
        existing = next(each for each in (folder, *folder.parents) if paths.exists(each))
        return self._free(existing) - size >= self._min_free_bytes

    def require(self, folder: Path, size: int) -> None:
        """Raises CONTENT_DISK_FULL unless this many bytes fit into a folder."""
        if not self.allows(folder, size):
            detail = f"the node keeps {self._min_free_bytes >> 20:,} MiB of its disk free"
            raise LedgerError(Code.CONTENT_DISK_FULL, detail)
