"""The ledger's time, by which a mirror lets samples, rights and approvals expire.

A mirror's own clock may be wrong, and an idle ledger writes no block. But the members sign its head
again every ten seconds. So the time is that of the newest signatures, and runs on by the monotonic
clock, also while the node is down. The mirror's other processes read it from a file.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.system.files import durable, platform

FILE_NAME: Final = "ledger-time"
_LEAD_US_MAX: Final = 2 * MINUTE_US
"""The signatures and the file are a few seconds old. A local clock within this lead dates them."""
_READ_EVERY_US: Final = 5 * SECOND_US


def _monotonic_us() -> int:
    return time.monotonic_ns() // 1_000


class LedgerClock:
    """The ledger's time as one process of a mirror knows it. Any thread may read it.

    It begins where the mirror last stopped; in a new folder at 0, until a head is noted.
    """

    def __init__(
        self,
        mirror_folder: Path,
        own_us: Callable[[], int] = platform.now_us,
        monotonic_us: Callable[[], int] = _monotonic_us,
    ) -> None:
        self._path = mirror_folder / FILE_NAME
        self._own_us, self._monotonic_us = own_us, monotonic_us
        self._offset_us = -monotonic_us()
        """What to add to the monotonic clock for a time that the ledger has surely reached."""
        self._read_at_us = 0
        self._read()

    def now_us(self) -> int:
        """Returns the time, in microseconds since 1970."""
        if self._monotonic_us() - self._read_at_us >= _READ_EVERY_US:
            self._read()
        reached_us = self._reached_us()
        own_us = self._own_us()
        return own_us if reached_us <= own_us <= reached_us + _LEAD_US_MAX else reached_us

    @property
    def is_behind_own_clock(self) -> bool:
        """Whether the own clock is far ahead: it is wrong, or no recent head is known."""
        return self._own_us() > self._reached_us() + _LEAD_US_MAX

    def note(self, time_us: int) -> None:
        """Notes a time that the ledger has reached. An earlier one changes nothing."""
        self._offset_us = max(self._offset_us, time_us - self._monotonic_us())

    def save(self) -> None:
        """Leaves the time for the mirror's other processes and its next start; raises OSError."""
        durable.replace(self._path, str(self._reached_us()).encode(), sole_writer=True)

    def _reached_us(self) -> int:
        return self._monotonic_us() + self._offset_us

    def _read(self) -> None:
        self._read_at_us = self._monotonic_us()
        with suppress(OSError, ValueError):  # the next head tells the time too
            self.note(int(self._path.read_bytes()))
