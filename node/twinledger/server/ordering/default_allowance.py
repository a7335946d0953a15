"""The allowance that a node applies to every member for which the members have voted none.

A genesis file cannot hold an allowance, and a vote needs admins' keys, which no node has. But only
admission ever refuses for an allowance, so a node can do that by itself: it counts what each member
adds in the blocks that it executes, and refuses its own clients. All nodes execute the same blocks,
so a device gains nothing by asking another node.

The counts are no part of the state, and begin anew at a restart. So nodes may disagree, and a
leader never refuses a forwarded transaction for them: the follower would blame it for censoring.
"""

from typing import Final, NamedTuple

from twinledger.core.consortium.governance.allowances import RESERVE_BYTES, TOTAL, Use
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.execution.metering import INDEX_BYTES, require_room, reserve_for
from twinledger.core.execution.results import Execution
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.state import StateView

MIB_OF_A_NEW_NODE: Final = 16 << 10
"""What the settings of a new node say: over three times what a wide plant writes in a day."""


class _Count(NamedTuple):
    """The bytes that were used by the end of a day, with the excess of earlier days."""

    day: int
    size: int

    def left_on(self, day: int, daily_bytes: int) -> int:
        return max(0, self.size - max(0, day - self.day) * daily_bytes)

    def plus(self, size: int, day: int, daily_bytes: int) -> "_Count":
        return _Count(max(day, self.day), self.left_on(day, daily_bytes) + size)


_NOTHING: Final = _Count(0, 0)


class DefaultAllowance:
    """One node's counts.

    Attributes:
        daily_bytes: The allowance of each member; 0 for none.
    """

    def __init__(self, daily_bytes: int) -> None:
        self.daily_bytes = daily_bytes
        self._totals: dict[str, _Count] = {}
        """By member. Only the executing thread changes it."""
        self._reserves: dict[tuple[str, str], _Count] = {}
        """By member and counter. Only the event loop uses it."""

    def count(self, execution: Execution, before: StateView) -> None:
        """Counts a block for its first authors' members; `before` is the state that it changes."""
        if not self.daily_bytes:
            return
        day = execution.header.time_us // DAY_US
        for work in execution.work:
            size = work.size + max(0, work.growth(execution.writes, before))
            member = work.author.member
            total = self._totals.get(member, _NOTHING)
            self._totals[member] = total.plus(size, day, self.daily_bytes)

    def admit(self, transaction: Transaction, author: IdentityRecord, time_us: int) -> None:
        """Raises ALLOWANCE_USED, or charges a reserve if a transaction passes only by that."""
        total = self._totals.get(author.member)
        if total is None or total.size < self.daily_bytes:
            return
        day = time_us // DAY_US
        used = total.left_on(day, self.daily_bytes)
        if used < self.daily_bytes:
            return
        counter = reserve_for(transaction, author)
        reserve = self._reserves.get((author.member, counter), _NOTHING)
        counters = {TOTAL: used, counter: reserve.left_on(day, RESERVE_BYTES)}
        require_room(Use(self.daily_bytes, day, counters), transaction, author, time_us)
        size = INDEX_BYTES + len(transaction.raw)
        self._reserves[author.member, counter] = reserve.plus(size, day, RESERVE_BYTES)

    def used_bytes(self, time_us: int) -> dict[str, int]:
        """Returns what each member that has written has used of that time's day."""
        day = time_us // DAY_US
        totals = self._totals.copy()
        return {member: total.left_on(day, self.daily_bytes) for member, total in totals.items()}
