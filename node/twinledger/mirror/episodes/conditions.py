"""The condition of a `when`, judged at one moment by the ledger's evaluator."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.deciding import Budget, Read, is_true
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import (
    BEFORE,
    READ,
    Node,
    path_in_twin,
)
from twinledger.mirror.reading.answers import is_series

_SIGNS: Final = {">": 1, ">=": 1, "<": -1, "<=": -1}


class Condition:
    """A rule's condition, with what follows from its text.

    Attributes:
        paths: The own and related paths whose values or silence it reads.
        is_plain: Whether the present values alone decide it.
        is_simple: Whether the present value of one path does, under the second edition.
        has_samples: Whether samples confirm it. Those of a silence or a property do not.
        peak_path: The path whose worst value is an episode's peak; empty if it has none.
        names: The events that the rule raises.
    """

    def __init__(self, rule: Definition) -> None:
        second, node = rule.second, rule.expression
        self.rule = rule
        self.node = node
        self.reads_now = node.reads_now
        self.duration_us = second.duration_us if second else 0
        self.silent = second.silent if second else ()
        self.in_total = bool(second and second.in_total)
        self.reads_before = bool(second and second.reads_before)
        self.has_clock = bool(self.silent) or self.reads_now
        self.is_plain = not (self.has_clock or self.reads_before)
        self.paths = sorted({path.removeprefix(BEFORE) for path in (*node.paths, *self.silent)})
        self.is_simple = self.is_plain and len(self.paths) == 1 and second is not None
        self.has_samples = not self.silent and any(map(is_sampled, self.paths))
        self.names = sorted(
            {action.name for action in rule.actions if action.kind is ActionKind.RAISE}
        )
        comparisons = [] if self.silent else [*_comparisons(node, 1)]
        compared = [
            path
            for comparison, _ in comparisons
            for side in comparison.arguments
            for path in side.paths
        ]
        paths = (
            [] if self.silent else [path for path in compared if path in self.paths] + self.paths
        )
        self.peak_path = min(paths, key=lambda path: not is_sampled(path), default="")
        self._limits = [
            comparison for comparison in comparisons if self.peak_path in comparison[0].paths
        ]
        self._sign = 0 if self._limits else 1
        if len(self._limits) == 1:
            limit, sign = self._limits[0]
            for side, factor in zip(limit.arguments, (1, -1), strict=True):
                if side.case == READ and side.content == self.peak_path:
                    self._sign = sign * factor

    @property
    def needs_values(self) -> bool:
        """Whether it is always false for a twin that has no value."""
        with suppress(EvaluationError, LedgerError):
            return not (self.has_clock or is_true(self.node, lambda _: MISSING, 0, Budget(INT_MAX)))
        return False

    def peak(self, read: Read, time_us: int, budget: Budget) -> tuple[float, float] | None:
        """Returns how bad a moment is, and its number; None if it has no number."""
        value: Any = read(self.peak_path) if self.peak_path else None
        if type(value) not in (int, float):
            return None
        excesses = []
        if not self._sign:
            for limit, sign in self._limits:
                with suppress(EvaluationError, LedgerError):  # the condition did not need this part
                    sides: Any = [
                        budget.evaluate(argument, read, time_us) for argument in limit.arguments
                    ]
                    if {*map(type, sides)} <= {int, float}:
                        excesses.append(
                            sign * (sides[0] / 2 - sides[1] / 2)
                        )  # halves cannot overflow
        return float(max(excesses, default=(self._sign or 1) * value)), float(value)


def is_sampled(path: str) -> bool:
    """Returns whether an own or related path is in a series."""
    return is_series(path_in_twin(path))


def _comparisons(node: Node, sign: int) -> Iterator[tuple[Node, int]]:
    """Yields the comparisons, with 1 if a greater left side is worse, and else -1."""
    if node.name in _SIGNS:
        yield node, sign * _SIGNS[node.name]
    elif node.name not in ("exists", "all"):
        for argument in node.arguments:
            yield from _comparisons(argument, -sign if node.name == "!" else sign)
