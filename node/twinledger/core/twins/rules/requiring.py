"""The decision of a `require` of the second edition: it must be true at every moment."""

from __future__ import annotations

from twinledger.core.twins.rules.deciding import Budget, holds
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.moments import NO_TIME, Moments


def violation_us(
    condition: Node, second: Edition2Clauses, moments: Moments, now_us: int, budget: Budget
) -> int | None:
    """Returns None if a requirement is true at every moment; else a sample's time, or `NO_TIME`."""
    read = moments.read
    moments.begin_late()
    time_us = NO_TIME
    while moments.next_us != NO_TIME:
        time_us = moments.next_us
        moments.advance()
        if not holds(condition, read, now_us, budget):
            return time_us
    # The ledger knows no neighbour of a late sample but the series' latest.
    is_late = time_us != NO_TIME and second.reads_before
    if is_late and moments.rejoin() and not holds(condition, read, now_us, budget):
        return time_us
    moments.begin_fresh()
    while moments.next_us != NO_TIME:
        time_us = moments.next_us
        moments.advance()
        if not holds(condition, read, now_us, budget):
            return time_us
        moments.is_first = False
    if moments.is_first or moments.is_corrected:
        moments.end()
        return None if holds(condition, read, now_us, budget) else NO_TIME
    return None
