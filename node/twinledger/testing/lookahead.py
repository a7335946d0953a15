"""Finds the next change of a condition that reads `now`, in a span far longer than a mirror's.

A mirror cannot compute that time for some conditions, such as ``dues.exists(d, now > d)``, and
checks their twins each minute. Here only the condition is evaluated for each of those minutes.
"""

from functools import cache
from typing import Final

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.twins.rules.deciding import Budget, Read
from twinledger.core.twins.rules.evaluating import EvaluationError
from twinledger.core.twins.rules.expressions import Node
from twinledger.mirror.triggers.deadlines import next_change_us

COMPARISONS_MAX: Final = 600_000
"""The most minutes that one advance evaluates, for all twins together; a year has 525,600."""


class Lookahead:
    """The searches of one advance.

    Attributes:
        end_us: The end of the advance.
        is_too_far: Whether a condition would need more comparisons up to that end than are left.
    """

    def __init__(self, end_us: int) -> None:
        self.end_us = end_us
        self.is_too_far = False
        self._comparisons_left = COMPARISONS_MAX

    def next_change_us(self, condition: Node, read: Read, now_us: int, budget: Budget) -> int:
        """Returns the time at which a condition changes, or an earlier time to ask again."""
        read = cache(read)

        def mirrors_next_us(time_us: int) -> int:
            horizon_us = self.end_us - time_us + HOUR_US
            return next_change_us(condition, read, time_us, Budget(budget.limit), horizon_us)

        def truth(time_us: int) -> object:
            try:
                return Budget(budget.limit).evaluate(condition, read, time_us)
            except EvaluationError as error:
                return error.reason

        time_us = mirrors_next_us(now_us)
        if time_us != now_us + MINUTE_US or time_us > self.end_us:
            return time_us
        if mirrors_next_us(self.end_us) != self.end_us + MINUTE_US:
            return time_us  # only this minute is crowded, and a later change may be brief
        if (self.end_us - now_us) // MINUTE_US > self._comparisons_left:
            self.is_too_far = True
            return time_us
        # A day at a time, because any change of the twin voids the result.
        until_us = min(self.end_us, now_us + DAY_US)
        with suppress_codes(Code.RULE_TOO_COSTLY):
            present = truth(now_us)
            if truth(time_us) == present:
                while time_us <= until_us and truth(time_us + MINUTE_US) == present:
                    time_us += MINUTE_US
        self._comparisons_left -= (time_us - now_us) // MINUTE_US
        return time_us
