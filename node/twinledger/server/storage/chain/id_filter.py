"""Tells in memory that a transaction is in no block, which is true of nearly all that are asked.

Ids are random, so a lookup in LevelDB consults every level. The filter is a table of fixed size:
each slot holds the latest expiry of the executed transactions whose ids fall into it. An id covers
its transaction's expiry. So a transaction that expires later than its slot says was not executed.
New transactions usually expire after the old ones, so the table never has to be emptied.

The table is not stored. It starts with every slot at the latest expiry on the chain.
"""

from array import array
from typing import Final

SLOTS: Final = 1 << 19
_EXPIRY_US_MAX: Final = 2**63 - 1


class IdFilter:
    """The filter of one chain. One thread adds; any thread may ask."""

    def __init__(self, latest_us: int = _EXPIRY_US_MAX, slots: int = 1) -> None:
        """`latest_us` is not before the expiry of any executed transaction."""
        self.latest_us = min(latest_us, _EXPIRY_US_MAX)
        self._slots = array("q", [self.latest_us]) * slots

    def add(self, transaction_id: bytes, expires_at_us: int) -> None:
        """Adds an executed transaction. Call it before its block is stored."""
        slot = hash(transaction_id) % len(self._slots)
        if expires_at_us > self._slots[slot]:
            self._slots[slot] = expires_at_us
            self.latest_us = max(self.latest_us, expires_at_us)

    def may_hold(self, transaction_id: bytes, expires_at_us: int) -> bool:
        """Returns False only for a transaction that is in no stored block."""
        return expires_at_us <= self._slots[hash(transaction_id) % len(self._slots)]
