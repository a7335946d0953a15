"""What time it is on the ledger, and how long a transaction may wait there.

A transaction expires by the time of blocks, and that never falls. When the clocks of most nodes
were ahead for a single block, the ledger's time stands still until all clocks have come so far: who
counted from the own clock would sign what has expired already.
"""

import time
from typing import Final

from twinledger.ledger.limits import DEFAULT_LIMITS
from twinledger.ledger.read_token import CLOCK_SKEW_US

LIFETIME_US: Final = 300_000_000
"""How long a transaction stays valid, where the members allow that and the caller says nothing."""


class LedgerTime:
    """The later of this machine's clock and the newest certified block's time.

    Until a certified head is known, nodes' words stand in for it.
    """

    __slots__ = ("_block_time_us", "_max_lifetime_us", "_proven")

    def __init__(self) -> None:
        self._block_time_us = 0
        self._max_lifetime_us = DEFAULT_LIMITS.max_lifetime_us
        self._proven = False

    def claim(self, block_time_us: int, max_lifetime_us: int) -> None:
        """Notes the newest block's time and what the members allow after it, as nodes say."""
        if not self._proven:
            self._block_time_us = block_time_us
            self._max_lifetime_us = max_lifetime_us

    @property
    def rests_on_a_claim(self) -> bool:
        """Whether nodes' words alone decide until when what is signed now is valid."""
        ahead = self._block_time_us > time.time_ns() // 1000
        shorter = self._max_lifetime_us < DEFAULT_LIMITS.max_lifetime_us
        return not self._proven and (ahead or shorter)

    def prove(self, block_time_us: int, max_lifetime_us: int) -> None:
        """Notes those of the newest certified block."""
        self._proven = True
        self._block_time_us = block_time_us
        self._max_lifetime_us = max_lifetime_us

    @property
    def now_us(self) -> int:
        """Microseconds since 1970."""
        return max(time.time_ns() // 1000, self._block_time_us)

    def expiry_us(self, lifetime_seconds: float | None = None) -> int:
        """The expiry of a transaction that is signed now.

        Without `lifetime_seconds` it is as late as the members allow, and no later than is useful:
        what lies too far ahead for a node whose clock is behind is refused as well.
        """
        if lifetime_seconds is not None:
            return self.now_us + round(lifetime_seconds * 1e6)
        margin_us = min(CLOCK_SKEW_US, self._max_lifetime_us // 2)
        return self.now_us + min(LIFETIME_US, self._max_lifetime_us - margin_us)
