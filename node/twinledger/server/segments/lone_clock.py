"""The clock by which a ledger with a single node decides that days of private samples expire.

No other clock can tell it a wrong date from a long pause. So after a leap of more than a day its
time stands still for a day, in which the operator can set the clock.
"""

import threading
from contextlib import suppress

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.server.storage.content.segment_store import SegmentStore


class LoneClock:
    """Thread-safe; every method may block.

    Attributes:
        doubted_us: The first reading after a leap that is not believed yet, or 0.
    """

    def __init__(self, store: SegmentStore) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._believed_us = self.doubted_us = 0
        self._saved = 0, 0

    def believed_us(self, now_us: int) -> int:
        """Returns a reading of the clock, or the last one before its leap."""
        with self._lock:
            if not self._believed_us:
                self._believed_us, self.doubted_us = self._store.note("clock") or (now_us, 0)
            if now_us <= self._believed_us + DAY_US or 0 < self.doubted_us <= now_us - DAY_US:
                self._believed_us, self.doubted_us = now_us, 0
            else:
                self.doubted_us = min(self.doubted_us or now_us, now_us)
            return self._believed_us

    def save(self) -> None:
        """Keeps the reading for the next start. It writes about once an hour."""
        with self._lock, suppress(LedgerError):
            if (news := (self._believed_us // HOUR_US, self.doubted_us)) != self._saved:
                self._store.write_note("clock", [self._believed_us, self.doubted_us])
                self._saved = news
