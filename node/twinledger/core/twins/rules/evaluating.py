"""Evaluates an expression: a pure function of the tree, the values that it reads, and a time.

Every piece of work is charged to a meter before it is done, so an evaluation takes at most a fixed
time for each step. ``docs/formats``, "Rules", specifies the results and the steps.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.canonical import MAX_DEPTH, CanonicalValue, Timestamp
from twinledger.core.twins.rules import expressions as tree
from twinledger.core.twins.rules import operators
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.operands import (
    CHARACTERS_PER_STEP,
    MAX_STEPS,
    WRONG_TYPES,
    Duration,
    Failure,
    Meter,
    OutOfSteps,
    type_name,
    weigh,
)

__all__ = ["MAX_STEPS", "MISSING", "EvaluationError", "Meter", "OutOfSteps", "evaluate"]

MISSING: Final = object()
"""The answer of ``read`` for a path that has no value."""

_KEY_STEPS: Final = 4
"""Sorting one key of a map."""
_FAILURE_STEPS: Final = 4
"""Wording a failure that names types."""
_PAIRS_PER_STEP: Final = 128
"""A search may compare every character of the text with every one of the part."""

_TOO_DEEP: Final = Failure(f"more than {MAX_DEPTH} lists and maps nest")
_BAD_KEY: Final = Failure("a map's key is no text, or occurs twice")


class EvaluationError(Exception):
    """An expression has no value.

    Attributes:
        reason: The cause, for a person. It may name paths and types, but never a value.
        missing: Whether the cause is an absent property, series or key.
    """

    def __init__(self, reason: str, missing: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.missing = missing


def evaluate(
    node: Node, read: Callable[[str], object], now_us: int, meter: Meter
) -> CanonicalValue:
    """Returns an expression's value, which may share lists and maps with what it read.

    Args:
        node: The expression.
        read: Returns the canonical value at one of ``node.paths``, or `MISSING`. A call counts as
            one step; if it does more, it charges the meter. What it raises ends the evaluation.
        now_us: The value of ``now``.
        meter: Counts the steps, also those before an error.

    Raises:
        EvaluationError: The expression has no value.
        OutOfSteps: The meter ran out. No operator ignores that.
    """
    result: Any = _Evaluation(read, now_us, meter).value(node)
    if result is not True and result is not False:
        if isinstance(result, Failure):
            raise EvaluationError(result.reason, result.missing)
        weigh(result, meter)
        if _holds_duration(result):
            raise EvaluationError("a duration cannot be a result; convert it with int or string")
    value: CanonicalValue = result
    return value


def _holds_duration(value: object) -> bool:
    if isinstance(value, list):
        return any(_holds_duration(item) for item in value)
    if isinstance(value, dict):
        return any(_holds_duration(item) for item in value.values())
    return isinstance(value, Duration)


@final
class _Evaluation:
    """One evaluation. Its methods return a value or a `Failure`."""

    __slots__ = ("meter", "now_us", "read", "variables")

    def __init__(self, read: Callable[[str], object], now_us: int, meter: Meter) -> None:
        self.read: Final = read
        self.now_us: Final = now_us
        self.meter: Final = meter
        self.variables: Final[list[object]] = []

    def value(self, node: Node) -> object:  # noqa: PLR0911 - one branch for each case
        """Evaluates a node."""
        self.meter.charge(node.steps)
        case = node.case
        if case == tree.CONSTANT:
            return node.operand
        if case == tree.READ:
            value = self.read(node.operand)
            return Failure(f"{node.operand} is missing", True) if value is MISSING else value
        if case >= tree.LESS:
            return self._operator(node)
        if case == tree.VARIABLE:
            level: int = node.operand
            return self.variables[level]
        if case >= tree.SIZE:
            return self._call(node)
        if case == tree.NOW:
            return Timestamp(self.now_us)
        if case <= tree.OR:
            return self._logic(node, case == tree.OR)
        if case == tree.CHOICE:
            return self._choice(node)
        if case == tree.HAS:
            return self._has(node.arguments[0])
        return self._quantifier(node, case == tree.EXISTS)

    def _wrong_types(self, node: Node, values: list[object]) -> Failure:
        self.meter.charge(_FAILURE_STEPS)
        types = " and ".join([type_name(value) for value in values[:3]])
        return Failure(f"{node.name} cannot take {types}")

    def _no_bool(self, node: Node, value: object) -> Failure:
        return value if isinstance(value, Failure) else self._wrong_types(node, [value])

    def _operator(self, node: Node) -> object:
        left = self.value(node.arguments[0])
        if isinstance(left, Failure):
            return left
        right = self.value(node.arguments[1])
        if isinstance(right, Failure):
            return right
        case = node.case
        weigh(left if case == tree.IN and isinstance(right, dict) else right, self.meter)
        result = _operate(case, left, right)
        return self._wrong_types(node, [left, right]) if result is WRONG_TYPES else result

    def _call(self, node: Node) -> object:
        values: list[object] = []
        for argument in node.arguments:
            value = self.value(argument)
            if isinstance(value, Failure):
                return value
            values.append(value)
        result = operators.size(values[0]) if node.case == tree.SIZE else self._apply(node, values)
        return self._wrong_types(node, values) if result is WRONG_TYPES else result

    def _apply(self, node: Node, values: list[object]) -> object:
        depth, case = 0, node.case
        for value in values:
            depth = max(depth, weigh(value, self.meter))
        if case == tree.LIST or case == tree.MAP:  # noqa: PLR1714 - compiled, a tuple is slower
            return (
                _TOO_DEEP if depth >= MAX_DEPTH else values if case == tree.LIST else _map(values)
            )
        if case == tree.CONTAINS:
            text, part = values
            if isinstance(text, str) and isinstance(part, str):
                self.meter.charge(len(text) * len(part) // _PAIRS_PER_STEP)
        return node.operand(*values)

    def _logic(self, node: Node, decisive: bool) -> object:
        failure: Failure | None = None
        for argument in node.arguments:
            value = self.value(argument)
            if value is decisive:
                return decisive
            if failure is None and not isinstance(value, bool):
                failure = self._no_bool(node, value)
        return (not decisive) if failure is None else failure

    def _choice(self, node: Node) -> object:
        condition = self.value(node.arguments[0])
        if isinstance(condition, bool):
            return self.value(node.arguments[1 if condition else 2])
        return self._no_bool(node, condition)

    def _has(self, node: Node) -> object:
        self.meter.charge(1)
        if node.case == tree.READ:
            return self.read(node.operand) is not MISSING
        target = self.value(node.arguments[0])
        if isinstance(target, Failure):
            return target
        key = self.value(node.arguments[1])
        weigh(key, self.meter)
        return key in target if isinstance(target, dict) else self._wrong_types(node, [target, key])

    def _quantifier(self, node: Node, decisive: bool) -> object:
        items = self.value(node.arguments[0])
        if isinstance(items, dict):
            for key in items:
                self.meter.charge(_KEY_STEPS + len(key) // CHARACTERS_PER_STEP)
            items = sorted(items)
        if not isinstance(items, list):
            return self._no_bool(node, items)
        failure: Failure | None = None
        for item in items:
            offer_interpreter_lock()
            self.variables.append(item)
            value = self.value(node.arguments[2])
            self.variables.pop()
            if value is decisive:
                return decisive
            if failure is None and not isinstance(value, bool):
                failure = self._no_bool(node, value)
        return (not decisive) if failure is None else failure


def function_refusing_null(reason: str) -> str | None:
    """Returns the function that failed on a null argument, if that is a failure's reason."""
    name, _, types = reason.partition(" cannot take ")
    return name if type_name(None) in types.split(" and ") else None


def _operate(case: int, left: object, right: object) -> object:
    if case <= tree.AT_LEAST:
        ordering = operators.order(left, right)
        if ordering == operators.UNORDERED:
            return WRONG_TYPES
        if case <= tree.AT_MOST:
            return ordering < 0 if case == tree.LESS else ordering <= 0
        return ordering > 0 if case == tree.GREATER else ordering >= 0
    if case <= tree.UNEQUAL:
        return operators.equal(left, right) == (case == tree.EQUAL)
    return operators.is_in(left, right) if case == tree.IN else operators.index(left, right)


def _map(values: list[object]) -> object:
    entries: dict[str, object] = {}
    for position in range(0, len(values), 2):
        key = values[position]
        if not isinstance(key, str) or key in entries:
            return _BAD_KEY
        entries[key] = values[position + 1]
    return entries
