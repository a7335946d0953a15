"""Lets a correction of a series' latest sample pass a `require` that reads its previous value.

Protocol 2 compares the new latest value with the mistaken one, so a counter that is too high stays
so. The right neighbour is the sample before it, which the ledger does not hold. But its value lies
between the extremes of its hour, so protocol 3 tests the requirement against both.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from twinledger.ledger.names import TwinId
from twinledger.ledger.state import StateView, decode_leaf
from twinledger.twins.change import Detail
from twinledger.twins.records import SeriesSpan
from twinledger.twins.rules.deciding import Budget, holds
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.expressions import Node
from twinledger.twins.rules.moments import Moments
from twinledger.twins.series.rollup import find_totals, nearest_filled_hour
from twinledger.twins.series.totals import TotalsKey, periods_at

_HOUR_WORK: Final = 100
_MONTH_WORK: Final = 30


class Mend(NamedTuple):
    """The end of a series after its latest sample was replaced or withdrawn.

    Attributes:
        key: The series, as a rule's path.
        old: The latest value before the transaction.
        new: The latest value now, or `MISSING`.
        bounds: The least and the greatest value that the sample before that may have.
        is_replaced: Whether the transaction brought the new value. Else it was recorded earlier.
    """

    key: str
    old: object
    new: object
    bounds: tuple[object, object]
    is_replaced: bool


def find_mend(state: StateView, details: list[Detail], budget: Budget) -> Mend | None:
    """Returns what a transaction's details of one series did to its end, if the ledger can tell."""
    first, earlier = details[0], details[0].span
    if earlier is None or not all(each.is_correction for each in details):
        return None
    budget.charge(_HOUR_WORK)
    twin_id, series, old = first.twin_id, first.name.partition("/")[2], decode_leaf(earlier.value)
    raw = state.get(f"telemetry/{twin_id}/{series}".encode())
    if raw is None:
        return Mend(first.name, old, MISSING, (MISSING, MISSING), False)
    span = SeriesSpan.decode(raw)
    if span.latest_us == earlier.latest_us and span.value == earlier.value:
        return None
    new, is_replaced = decode_leaf(span.value), any(span.latest_us in it.times_us for it in details)
    if span.samples == 1:
        return Mend(first.name, old, new, (MISSING, MISSING), is_replaced)
    hour = TotalsKey(TwinId(twin_id), series, periods_at(span.latest_us)[-1])
    totals = find_totals(state, hour)
    if totals is not None and totals.samples == 1:
        hour = nearest_filled_hour(
            state, hour, span.earliest_us, lambda: budget.charge(_MONTH_WORK)
        )
        totals = find_totals(state, hour)
    if totals is not None and totals.numbers == totals.samples:
        return Mend(first.name, old, new, (totals.min, totals.max), is_replaced)
    return None if is_replaced else Mend(first.name, old, new, (new, new), False)


def is_mended(
    condition: Node, mends: list[Mend], moments: Moments, now_us: int, budget: Budget
) -> bool:
    """Returns whether a requirement is true at the end, with the bounds as previous values."""

    def is_true(side: int, is_old: bool) -> bool:
        for each in mends:
            moments.suppose(each.key, each.old if is_old else each.new, each.bounds[side])
        return holds(condition, moments.read, now_us, budget)

    if any(each.is_replaced for each in mends):
        return is_true(0, False) and is_true(1, False)
    # What is left has passed once. So a bound counts only if the withdrawn value met it too.
    if not all(is_true(side, False) or not is_true(side, True) for side in (0, 1)):
        return False
    for each in mends:
        moments.suppose(each.key, each.new, each.new)
    return holds(condition, moments.read, now_us, budget)
