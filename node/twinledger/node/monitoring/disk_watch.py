"""Watches the free space of the data folder, and gives up leadership before it runs out.

A node that is low on disk still follows, votes and serves reads. It refuses only new writes
(DISK_LOW), and resumes by itself when there is room.
"""

import logging
from dataclasses import dataclass

from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.ordering.replica import Replica
from twinledger.storage.disk.room import DiskRoom

_RETRY_AFTER_US = 5_000_000

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class DiskWatch:
    """The state of the disk, as of the last call of `look`."""

    room: DiskRoom
    replica: Replica
    low: bool = False
    free: int = 0

    def look(self) -> None:
        """Measures free space, logs a change, and hands over leadership while space is low."""
        self.free = self.room.free_bytes
        low = self.room.low
        if low != self.low:
            self.low = low
            logger.warning(
                "the disk is nearly full" if low else "the disk has free space again",
                extra={"free_bytes": self.free},
            )
        if low and self.replica.leads:
            self.replica.transfer_leadership()

    def refusal(self) -> LedgerError | None:
        """Returns the error that refuses writes now, or None if there is room."""
        if not self.low:
            return None
        detail = f"{self.free >> 20} MiB are free"
        return LedgerError(Code.DISK_LOW, detail, retry_after_us=_RETRY_AFTER_US)
