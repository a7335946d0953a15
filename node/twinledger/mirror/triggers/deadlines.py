"""Finds the time at which a condition that reads `now` changes, while its twin does not.

A condition may change and change back, so it cannot be bisected itself. Its *probes* can: they are
expressions whose values, once changed, never return, and between whose changes the condition stays
the same. Those of ``now > due`` are ``now < due`` and ``now > due``; a remainder adds its quotient.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Final

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.twins.rules.deciding import Budget, Read
from twinledger.core.twins.rules.evaluating import EvaluationError
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.functions import FUNCTIONS

HORIZON_US: Final = HOUR_US
_STEP_US: Final = MINUTE_US
"""How often a condition is compared whose probes change all the time, as `string(now)` does."""
_PRECISION_US: Final = 10_000
_PROBE_CHANGES_MAX: Final = 4
_CONDITIONS_CACHED: Final = 256
_COMPARISONS: Final = frozenset({"<", "<=", ">", ">=", "==", "!="})
_MONOTONIC: Final = frozenset(
    {"+", "-", "*", "neg", "int", "double", "timestamp", "floor", "ceil", "round", "min", "max"}
)
"""The functions whose value moves in one direction if a single argument does."""


def next_change_us(
    condition: Node,
    read: Read,
    now_us: int,
    budget: Budget,
    horizon_us: int = HORIZON_US,
    precision_us: int = _PRECISION_US,
) -> int:
    """Returns the time at which a condition's value changes, or an earlier time to ask again."""

    def value(node: Node, time_us: int) -> object:
        try:
            return budget.evaluate(node, read, time_us)
        except EvaluationError as error:
            return error.reason

    def truth(time_us: int) -> object:
        return value(condition, time_us)

    def probed(time_us: int) -> object:
        return [value(probe, time_us) for probe in _probes(condition)]

    with suppress_codes(Code.RULE_TOO_COSTLY):
        time_us, present = now_us, truth(now_us)
        for _ in range(_PROBE_CHANGES_MAX):
            time_us = _first_change_us(probed, time_us, now_us + horizon_us, precision_us)
            if time_us >= now_us + min(_STEP_US, horizon_us) or truth(time_us) != present:
                return time_us
        return _first_change_us(truth, time_us, now_us + _STEP_US, precision_us)
    return now_us + _STEP_US


def _first_change_us(
    value: Callable[[int], object], from_us: int, until_us: int, precision_us: int
) -> int:
    """Bisects a value that never changes back; returns `until_us` if it stays the same."""
    present = value(from_us)
    if value(until_us) != present:
        while until_us - from_us > precision_us:
            middle_us = (from_us + until_us) // 2
            if value(middle_us) == present:
                from_us = middle_us
            else:
                until_us = middle_us
    return until_us


@lru_cache(_CONDITIONS_CACHED)
def _probes(condition: Node) -> list[Node]:
    probes: list[Node] = []
    _add_probes(condition, probes)
    return probes


def _add_probes(node: Node, probes: list[Node]) -> bool:
    """Returns whether a node's value still moves, in one direction, while its probes stand."""
    name, arguments = node.name, node.arguments
    if name in ("exists", "all"):  # its parts have no value without its variable
        probes += [_call("now")] if node.reads_now else []
        return False
    moving = [argument for argument in arguments if _add_probes(argument, probes)]
    if not moving:
        return name == "now"
    if name == "?:" or (len(moving) == 1 and name in _MONOTONIC):
        return True
    if len(moving) == 1 and name in _COMPARISONS:
        probes += [_call("<", *arguments), _call(">", *arguments)]
        return False
    if moving == arguments[:1] and name in ("/", "%", "abs"):
        if name == "%":
            probes.append(_call("/", *arguments))
        elif name == "abs":
            probes.append(_call("==", node, *arguments))
        return True
    probes += [_call("string", node) for node in moving]  # a duration cannot be a result
    return False


def _call(name: str, *arguments: Node) -> Node:
    return Node(name, len(arguments), [*arguments], FUNCTIONS[name].apply)
