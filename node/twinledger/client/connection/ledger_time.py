"""The ledger's time, and the expiry of new transactions.

Transactions expire by block time, which never decreases. If most nodes' clocks were ahead for even
one block, the ledger's time stands still until the clocks catch up. A client that counted from its
own clock would then sign transactions that have already expired.
"""

import time
from collections.abc import Callable
from typing import Final

from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.read_token import CLOCK_SKEW_US

LIFETIME_US: Final = 300_000_000
"""The default lifetime of a transaction, if the consortium's limit allows it."""


class LedgerTime:
    """The later of this machine's clock and the newest certified block's time.

    Until a certified head is known, the time that nodes report is used instead.

    Attributes:
        skipped_us: Returns how far a test ledger has been advanced; 0 for any other ledger.
        may_jump: Whether it is a test ledger's.
    """

    __slots__ = ("_block_time_us", "_max_lifetime_us", "_proven", "may_jump", "skipped_us")

    def __init__(self, skipped_us: Callable[[], int] | None = None) -> None:
        self.skipped_us: Callable[[], int] = skipped_us or (lambda: 0)
        self.may_jump: bool = skipped_us is not None
        self._block_time_us = 0
        self._max_lifetime_us = DEFAULT_LIMITS.max_lifetime_us
        self._proven = False

    @property
    def _clock_us(self) -> int:
        """This machine's clock, which follows a test ledger's."""
        return time.time_ns() // 1000 + self.skipped_us()

    def claim(self, block_time_us: int, max_lifetime_us: int) -> None:
        """Records the newest block's time and the maximum lifetime, as reported by nodes."""
        if not self._proven:
            self._block_time_us = block_time_us
            self._max_lifetime_us = max_lifetime_us

    @property
    def is_unproven(self) -> bool:
        """Whether the expiry of a transaction signed now would depend on unproven values."""
        ahead = self._block_time_us > self._clock_us
        shorter = self._max_lifetime_us < DEFAULT_LIMITS.max_lifetime_us
        return not self._proven and (ahead or shorter)

    def prove(self, block_time_us: int, max_lifetime_us: int) -> None:
        """Records the time and the maximum lifetime at the newest certified block."""
        self._proven = True
        self._block_time_us = block_time_us
        self._max_lifetime_us = max_lifetime_us

    @property
    def now_us(self) -> int:
        """Microseconds since 1970."""
        return max(self._clock_us, self._block_time_us)

    def expiry_us(self, lifetime_seconds: float | None = None) -> int:
        """Returns the expiry of a transaction that is signed now.

        The default lifetime is LIFETIME_US, capped by the consortium's limit minus a margin: a node
        whose clock is behind would refuse an expiry right at the limit.
        """
        if lifetime_seconds is not None:
            return self.now_us + round(lifetime_seconds * 1e6)
        margin_us = min(CLOCK_SKEW_US, self._max_lifetime_us // 2)
        return self.now_us + min(LIFETIME_US, self._max_lifetime_us - margin_us)
