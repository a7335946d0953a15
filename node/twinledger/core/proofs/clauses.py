"""A rule's `when`, and the part of the language of rules that every verifier evaluates.

That part is comparisons of one series with constants and properties, joined by `&&`, `||` and `!`.
It has the ledger's meaning, and is small enough to be written again in each verifier.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.rules.deciding import entry_at
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.operators import UNORDERED, equal, order

NODES_MAX: Final = 64
"""A larger condition is not evaluated, which bounds the work for each reading."""
SERIES: Final = "telemetry/"

_ORDERS: Final = {"<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}
_JOINS: Final = ("&&", "||", "!")
_LEAVES: Final = ("literal", "read")
_FAILS: Final = object()


class Outcome(Enum):
    """The result of a condition. Of several readings with one time, the last of these counts."""

    DROPOUT = auto()
    FALSE = auto()
    HELD = auto()


class Limit(NamedTuple):
    """A comparison of the series with a number: `sign` is 1 if greater readings are worse."""

    number: Any
    sign: int
    is_inclusive: bool


class Clause:
    """The `when` of a rule's version.

    Attributes:
        series: The own series and entries whose values or silence it reads, without `telemetry/`.
        properties: The other paths that it reads.
    """

    def __init__(self, rule: Definition) -> None:
        """Raises PROOF_STATE for a field of another type, which a record in a file can have."""
        self.node = rule.expression
        self.scope = rule.scope
        second = rule.second
        self.duration_us = second.duration_us if second else 0
        self.silent = second.silent if second else ()
        self.in_total = second.in_total if second else False
        self.alarms = [action.name for action in rule.actions if action.kind is ActionKind.RAISE]
        are_texts = all(
            type(name) is str for name in (*self.silent, *self.alarms, *self.node.paths)
        )
        if not (are_texts and type(self.duration_us) is int and type(self.in_total) is bool):
            raise LedgerError(Code.PROOF_STATE, "the record of its rule is malformed")
        paths = sorted({path.removeprefix("before/") for path in (*self.node.paths, *self.silent)})
        self.series = [path.removeprefix(SERIES) for path in paths if path.startswith(SERIES)]
        self.properties = [path for path in self.node.paths if not path.startswith(SERIES)]

    @property
    def is_simple(self) -> bool:
        """Whether verifiers evaluate it, if they have its properties."""
        nodes = [*_walk(self.node)]
        is_own = all(path.startswith(("reported/", "desired/")) for path in self.properties)
        fits = len(self.series) == 1 and not self.silent and len(nodes) <= NODES_MAX
        return is_own and fits and all(map(_is_simple, nodes))

    def reads(self, series: str) -> bool:
        """Returns whether it reads a series, or an entry of its samples."""
        return any(f"{name}/".startswith(f"{series}/") for name in self.series)


class Judge:
    """A simple clause with the values of its properties.

    Attributes:
        path: The series, or the entry of its samples, that the clause reads.
        limits: Its comparisons with numbers, in the order of the text.
    """

    def __init__(self, clause: Clause, series: str, properties: Mapping[str, object]) -> None:
        self._node = clause.node
        self._key = SERIES + series
        self._values = {**properties}
        self.path = SERIES + clause.series[0]
        self.limits = [*self._limits(clause.node, 1)]

    def value_of(self, sample: object) -> Any:
        """Returns the part of a sample that the clause reads, or MISSING."""
        return None if sample is None else entry_at(sample, self._key, self.path)

    def outcome(self, sample: object) -> Outcome:
        """Judges one sample. A failure counts as false, unless the sample is null."""
        self._values[self.path] = value = self.value_of(sample)
        result = self._evaluate(self._node)
        if result is _FAILS and value is None:
            return Outcome.DROPOUT
        return Outcome.HELD if result is True else Outcome.FALSE

    def badness(self, number: float) -> float:
        """Returns a score that is highest for an episode's peak. Halves cannot overflow."""
        return max(
            (limit.sign * (number / 2 - limit.number / 2) for limit in self.limits), default=number
        )

    def _operand(self, node: Node) -> Any:
        return node.content if node.name == "literal" else self._values.get(node.content)

    def _evaluate(self, node: Node) -> object:
        """Returns a bool, MISSING or `_FAILS`."""
        if node.name in _LEAVES:
            value = self._operand(node)
            return value if type(value) is bool or value is MISSING else _FAILS
        if node.name in _JOINS:
            results = [self._evaluate(argument) for argument in node.arguments]
            failure = next((result for result in results if type(result) is not bool), None)
            if node.name == "!":
                return not results[0] if failure is None else failure
            decisive = node.name == "||"
            if any(result is decisive for result in results):
                return decisive
            return not decisive if failure is None else failure
        return self._compare(node)

    def _compare(self, node: Node) -> object:
        left, right = map(self._operand, node.arguments)
        if left is MISSING or right is MISSING:
            return MISSING
        if node.name not in _ORDERS:
            return equal(left, right) == (node.name == "==")
        ordering = order(left, right)
        return _FAILS if ordering == UNORDERED else ordering in _ORDERS[node.name]

    def _limits(self, node: Node, sign: int) -> Iterator[Limit]:
        if node.name not in _ORDERS:
            for argument in node.arguments:
                yield from self._limits(argument, -sign if node.name == "!" else sign)
            return
        is_inclusive = node.name.endswith("=") == (sign == 1)
        left, right = node.arguments
        for own, other, side in ((left, right, 1), (right, left, -1)):
            is_series = own.name == "read" and own.content == self.path
            if is_series and is_number(number := self._operand(other)):
                yield Limit(number, sign * side * (1 if ">" in node.name else -1), is_inclusive)


def is_number(value: object) -> bool:
    """Returns whether a value is an int or a double. A bool is neither."""
    return type(value) in (int, float)


def is_scalar(value: object) -> bool:
    """Returns whether a constant or a property is of a type that verifiers compare."""
    return type(value) in (int, float, str, bool)


def _walk(node: Node) -> Iterator[Node]:
    yield node
    for argument in node.arguments:
        yield from _walk(argument)


def _is_simple(node: Node) -> bool:
    if node.name == "literal":
        return node.content is None or is_scalar(node.content)
    if node.name in (*_ORDERS, "==", "!="):
        operands = [argument.content for argument in node.arguments if argument.name == "read"]
        is_flat = all(argument.name in _LEAVES for argument in node.arguments)
        return is_flat and sum(operand.startswith(SERIES) for operand in operands) <= 1
    return node.name in (*_JOINS, "read")
