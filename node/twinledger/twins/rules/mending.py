"""Lets a correction of a series' latest sample pass a `require` that reads its previous value.

Protocol 2 compares the new latest value with the mistaken one, so a counter that is too high stays
so. The right neighbour is the sample before it, which the ledger does not hold. But its value lies
between the extremes of its hour, so protocol 3 tests the requirement against both.

That proves the values between them only for a comparison that the previous value moves in one
direction. So each part of the requirement is tested by itself too, and any other part needs equal
bounds. Late samples may have put low readings just before the latest, so a part must also go on
meeting the extremes of the whole series, where the old value did.

An extreme may be the latest sample itself, and no value is above itself. For a strict rule, the
adjacent number towards the other extreme then stands in. Totals do not tell whether a second sample
has that extreme too, so such a tie passes.
"""

from __future__ import annotations

from math import inf, nextafter
from typing import Any, Final, NamedTuple, final

from twinledger.ledger.names import TwinId
from twinledger.ledger.state import StateView, decode_leaf
from twinledger.twins.change import Detail
from twinledger.twins.records import SeriesSpan
from twinledger.twins.rules.deciding import Budget, truth_of
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.expressions import AND, BEFORE, CHOICE, CONSTANT, HAS, OR, READ, Node
from twinledger.twins.rules.moments import Moments
from twinledger.twins.rules.operators import equal
from twinledger.twins.series.rollup import find_totals, nearest_filled_hour
from twinledger.twins.series.totals import TotalsKey, periods_at

_HOUR_WORK: Final = 100
_MONTH_WORK: Final = 30
_MONOTONE: Final = frozenset(
    {"+", "-", "*", "/", "neg", "min", "max", "floor", "ceil", "round", "int", "double"}
)
"""The functions that one argument moves in one direction. Of `/`, only the first does."""


class Mend(NamedTuple):
    """The end of a series after its latest sample was replaced or withdrawn.

    Attributes:
        key: The series, as a rule's path.
        old: The latest value before the transaction.
        new: The latest value now, or `MISSING`.
        bounds: The least and the greatest value that the sample before that may have.
        is_replaced: Whether the transaction brought the new value. Else it was recorded earlier.
        inner: For each bound that stands for the latest sample itself, the adjacent number.
        extremes: The least and the greatest number of the series, unless that is the latest value.
    """

    key: str
    old: object
    new: object
    bounds: tuple[object, object]
    is_replaced: bool
    inner: tuple[float | None, float | None] = (None, None)
    extremes: tuple[object, ...] = ()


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
    extremes = tuple(
        [each for each in _extremes(state, hour, span, budget) if not equal(each, new)]
    )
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
        mend = Mend(first.name, old, new, (least, greatest), is_replaced, extremes=extremes)
        return mend if is_alone else mend._replace(inner=inner)
    behind = _behind(new, old)
    mend = Mend(first.name, old, new, (new, new), False, (behind, behind), extremes)
    return None if is_replaced else mend


def _extremes(state: StateView, key: TotalsKey, span: SeriesSpan, budget: Budget) -> list[object]:
    """Returns the least and the greatest number of a series, if it has any."""
    numbers, time_us = list[Any](), span.earliest_us
    while time_us <= span.latest_us:
        budget.charge(_MONTH_WORK)
        month = periods_at(time_us)[0]
        totals, time_us = find_totals(state, key._replace(period=month)), month.to_us
        if totals is not None and totals.numbers:
            numbers += totals.min, totals.max
    return [min(numbers), max(numbers)] if numbers else []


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
    """Returns whether a requirement is true at the end, whatever the previous values are."""
    test = _Test(mends, moments, now_us, budget)
    return test.meets_bounds(condition, True, mends) and test.is_sure(condition, True)


@final
class _Test:
    """Evaluates the parts of a requirement with supposed previous values."""

    def __init__(self, mends: list[Mend], moments: Moments, now_us: int, budget: Budget) -> None:
        self._mends: Final = mends
        self._moments: Final = moments
        self._now_us: Final = now_us
        self._budget: Final = budget

    def is_sure(self, node: Node, truth: bool) -> bool:  # noqa: PLR0911 - one for each kind
        """Returns whether a part has this truth also between the bounds."""
        self._budget.charge(len(self._mends) * (1 + len(node.paths)))
        mends, parts = [it for it in self._mends if _looks_back(node, [it])], node.arguments
        if not mends:
            return self._is(node, truth, [], [], [])
        if node.name == "!":
            return self.is_sure(parts[0], not truth)
        if node.case == (AND if truth else OR):
            return all(self.is_sure(each, truth) for each in parts)
        if node.case == (OR if truth else AND):
            return any(self.is_sure(each, truth) for each in parts)
        if node.case == CHOICE:
            if self.is_sure(parts[0], True):
                return self.is_sure(parts[1], truth)
            return self.is_sure(parts[0], False) and self.is_sure(parts[2], truth)
        is_exact = all(it.bounds[0] == it.bounds[1] for it in mends)
        if not (is_exact or _is_interval(node, truth, mends)):
            return False
        return self.meets_bounds(node, truth, mends) and self._meets_extremes(node, truth, mends)

    def meets_bounds(self, node: Node, truth: bool, mends: list[Mend]) -> bool:
        """Returns whether a part has this truth with the bounds as previous values."""
        olds, news, is_any_met = [it.old for it in mends], [it.new for it in mends], False
        for side in (0, 1):
            bounds = [it.bounds[side] for it in mends]
            inner = [it.bounds[side] if it.inner[side] is None else it.inner[side] for it in mends]
            has_inner = any(it.inner[side] is not None for it in mends)
            if self._is(node, truth, mends, news, bounds) or (
                has_inner and self._is(node, truth, mends, news, inner)
            ):
                is_any_met = True
            # What a withdrawal leaves has passed once, so only bounds that the old value met count.
            elif any(it.is_replaced for it in mends) or self._is(node, truth, mends, olds, bounds):
                return False
        return is_any_met or self._is(node, truth, mends, news, news)

    def _meets_extremes(self, node: Node, truth: bool, mends: list[Mend]) -> bool:
        olds, news = [it.old for it in mends], [it.new for it in mends]
        for mend in mends:
            for extreme in mend.extremes:
                far = [extreme if it.key == mend.key else it.bounds[0] for it in mends]
                is_met = self._is(node, truth, mends, news, far)
                if not is_met and self._is(node, truth, mends, olds, far):
                    return False
        return True

    def _is(
        self, node: Node, truth: bool, mends: list[Mend], values: list[object], before: list[object]
    ) -> bool:
        self._moments.end()
        for each, value, previous in zip(mends, values, before, strict=True):
            self._moments.suppose(each.key, value, previous)
        return truth_of(node, self._moments.read, self._now_us, self._budget) is truth


def _looks_back(node: Node, mends: list[Mend]) -> bool:
    """Returns whether an expression reads the previous value of one of these series."""
    return any(f"{path}/".startswith(f"{BEFORE}{it.key}/") for it in mends for path in node.paths)


def _is_interval(node: Node, truth: bool, mends: list[Mend]) -> bool:
    """Returns whether the previous numbers that give a part this truth have no gap."""
    if node.case == HAS:
        return node.arguments[0].case == READ
    moving = _moving(node, mends)
    if moving is None:
        return False
    if node.name in ("==", "!="):
        is_null = any(it.case == CONSTANT and it.operand is None for it in node.arguments)
        return (is_null or truth == (node.name == "==")) and _is_monotone(moving, mends)
    if node.name not in ("<", "<=", ">", ">="):
        return False
    is_less = node.name.startswith("<") == (moving is node.arguments[0])
    is_distance = moving.name == "abs" and is_less == truth
    return _is_monotone(moving.arguments[0] if is_distance else moving, mends)


def _is_monotone(node: Node, mends: list[Mend]) -> bool:
    if node.case == READ:
        return True
    moving = _moving(node, mends)
    if moving is None or node.name not in _MONOTONE:
        return False
    return (node.name != "/" or moving is node.arguments[0]) and _is_monotone(moving, mends)


def _moving(node: Node, mends: list[Mend]) -> Node | None:
    """Returns the argument that reads a previous value, if exactly one does."""
    moving = [each for each in node.arguments if _looks_back(each, mends)]
    return moving[0] if len(moving) == 1 else None
