"""Lets a correction of a series' latest sample pass a `require` that reads its previous value.

Protocol 2 compares the new latest value with the mistaken one, so a counter that is too high stays
so. The right neighbour is the sample before it, which the ledger does not hold. But its value lies
between the extremes of its hour, so protocol 3 tests the requirement against both.

An extreme may be the latest sample itself, and no value is above itself. For a strict rule, the
adjacent number towards the other extreme then stands in. Totals do not tell whether a second sample
has that extreme too, so such a tie passes.
"""

from __future__ import annotations

from math import inf, nextafter
from typing import Any, Final, NamedTuple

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
        inner: For each bound that stands for the latest sample itself, the adjacent number.
    """

    key: str
    old: object
    new: object
    bounds: tuple[object, object]
    is_replaced: bool
    inner: tuple[float | None, float | None] = (None, None)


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
    is_alone = totals is not None and totals.samples == 1
    if is_alone:
        hour = nearest_filled_hour(
            state, hour, span.earliest_us, lambda: budget.charge(_MONTH_WORK)
        )
        totals = find_totals(state, hour)
    if totals is not None and totals.numbers == totals.samples:
        least, greatest = totals.min, totals.max
        inner = _inner(least, greatest, new), _inner(greatest, least, new)
        mend = Mend(first.name, old, new, (least, greatest), is_replaced)
        return mend if is_alone else mend._replace(inner=inner)
    behind = _behind(new, old)
    return None if is_replaced else Mend(first.name, old, new, (new, new), False, (behind, behind))


def _behind(latest: Any, withdrawn: Any) -> float | None:
    """Returns the double next to the latest value, on the side away from the withdrawn one."""
    if {type(latest), type(withdrawn)} - {int, float} or latest == withdrawn:
        return None
    return nextafter(float(latest), -inf if latest < withdrawn else inf)


def _inner(bound: Any, other: Any, latest: object) -> float | None:
    """Returns the number next to a bound, towards the other, if only it equals the latest."""
    if bound != latest or bound == other:
        return None
    if type(bound) is int and type(other) is int:
        return bound + 1 if bound < other else bound - 1
    return nextafter(float(bound), float(other))


def is_mended(
    condition: Node, mends: list[Mend], moments: Moments, now_us: int, budget: Budget
) -> bool:
    """Returns whether a requirement is true at the end, with the bounds as previous values."""

    def is_true(values: list[object], previous: list[object]) -> bool:
        for each, value, before in zip(mends, values, previous, strict=True):
            moments.suppose(each.key, value, before)
        return holds(condition, moments.read, now_us, budget)

    olds, news, is_any_met = [it.old for it in mends], [it.new for it in mends], False
    for side in (0, 1):
        bounds = [it.bounds[side] for it in mends]
        inner = [it.bounds[side] if it.inner[side] is None else it.inner[side] for it in mends]
        has_inner = any(it.inner[side] is not None for it in mends)
        if is_true(news, bounds) or (has_inner and is_true(news, inner)):
            is_any_met = True
        # What a withdrawal leaves has passed once. So a bound counts only if the old value met it.
        elif any(it.is_replaced for it in mends) or is_true(olds, bounds):
            return False
    return is_any_met or is_true(news, news)
