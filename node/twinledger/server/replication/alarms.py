"""The faults of content that an operator must hear of, as warnings in the status and in the log.

Everyone on the staff of any member may read a node's status. So a warning has only counts and the
catalogue's sentences, never an error's detail, which may name a twin.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError

ALARM_S: Final = 600.0
"""How long a fault is reported after it last occurred. One that persists recurs sooner."""
_ALARMING: Final = frozenset(
    {Code.CONTENT_QUOTA, Code.CONTENT_DISK_FULL, Code.CONTENT_DAMAGED, Code.CONTENT_MISMATCH}
)

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class ContentAlarms:
    """The recent faults, and the counts of the last comparison of store and state."""

    clock_s: Callable[[], float] = time.monotonic
    missing: int = 0
    """The versions that this node should hold, and could not fetch yet."""
    lost: int = 0
    """The versions that it should hold, and that no remaining member has."""
    undestroyed: int = 0
    """The versions that it should have destroyed, and could not."""
    _last_s: dict[Code, float] = field(default_factory=dict)

    def refused(self, error: LedgerError) -> None:
        """Raises the alarm for an error, if it is one for the operator. Logs only a new alarm."""
        if error.code not in _ALARMING:
            return
        if error.code not in self._recent():
            logger.warning("a fault of content", extra={"code": str(error.code)})
        self._last_s[error.code] = self.clock_s()

    def warnings(self) -> list[str]:
        """Returns a sentence for each alarm."""
        errors = [LedgerError(code) for code in self._recent()]
        counts = (
            ("that this node should hold and lacks; it keeps asking the holders", self.missing),
            ("that this node should hold, and that no remaining member has", self.lost),
            ("that this node could not destroy; check its disks and its log", self.undestroyed),
        )
        return [f"{error.message} {error.next_step}" for error in errors] + [
            f"Private values and files {words}: {count}." for words, count in counts if count
        ]

    def _recent(self) -> list[Code]:
        since_s = self.clock_s() - ALARM_S
        return [code for code, last_s in self._last_s.items() if last_s > since_s]
