"""Turns a filter's condition into comparisons of typed values. It is pure.

One operand can have several meanings. ``58213`` is a number, and a text for twins whose model says
so. ``30°C`` is a text, and another number for each unit that models declare. A twin meets the
condition if one of its values at the path passes one of the comparisons.
"""

import operator
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from datetime import datetime
from time import time_ns
from typing import Any, Final, NamedTuple

from twinledger.core.inputs.durations import FROM_NOW
from twinledger.core.inputs.numerals import read_measure
from twinledger.core.inputs.times import missing_zone, read_time, wall_time
from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.deriving.typed_values import (
    Item,
    Kind,
    TypedValue,
    fold,
    instant_of,
    typed,
    typed_text,
)
from twinledger.mirror.reading.filtering.declarations import Declaration, Declared
from twinledger.mirror.reading.filtering.filters import Condition, Operand, Operator

ORDERINGS: Final[dict[Operator, Callable[[Any, Any], Any]]] = {
    Operator.GT: operator.gt,
    Operator.GTE: operator.ge,
    Operator.LT: operator.lt,
    Operator.LTE: operator.le,
}
_LOST_PLUS: Final = re.compile(r"(now|.*:[0-9.]+) (?=[0-9])")
"""A URL turns + into a space."""
_YEAR_START: Final = "0000-01-01T00:00"
_PARTIAL_TIME: Final = re.compile(r"[0-9]{4}(-[0-9]{2})?")


class Comparison(NamedTuple):
    """A test of the values of one kind.

    Attributes:
        kind: Their kind.
        operator: `EQ` for any of the operands, an ordering, `CONTAINS`, or `EXISTS` for all.
        operands: Values of that kind, or the text that is contained.
        models: If not None, it is only for twins of these models.
        only_members: Whether it is only for what is inside a list.
        ignores_case: Whether `EQ` compares folded texts.
    """

    kind: Kind
    operator: Operator = Operator.EXISTS
    operands: tuple[TypedValue, ...] = ()
    models: frozenset[str] | None = None
    only_members: bool = False
    ignores_case: bool = False

    def passes(self, item: Item, model: str) -> bool:
        """Returns what `sql.typed_lookups` says of the same row."""
        value = item.value
        if value.kind is not self.kind or (self.only_members and item.position < 1):
            return False
        if self.models is not None and model not in self.models:
            return False
        if self.operator is Operator.CONTAINS:
            return value.folded is not None and str(self.operands[0].folded) in value.folded
        if self.ignores_case:
            return any(value.folded == operand.folded for operand in self.operands)
        compare: Callable[[Any, Any], Any] = ORDERINGS.get(self.operator, operator.eq)
        return not self.operands or any(compare(_order(value), _order(e)) for e in self.operands)


class Predicate(NamedTuple):
    """A condition on a twin.

    Attributes:
        path: The path.
        comparisons: One of them must pass. Without any, the path must exist.
        negated: Whether the path must exist and none pass; without any, whether it must be absent.
    """

    path: str
    comparisons: tuple[Comparison, ...] = ()
    negated: bool = False

    @classmethod
    def of_kind(cls, path: str, kind: Kind) -> "Predicate":
        """Returns the condition that a twin has a value of the given kind at a path."""
        return cls(path, (Comparison(kind),))


def predicate_of(condition: Condition, declared: Declared) -> Predicate:
    """Returns a condition's meaning, given what models declare of its path."""
    path, wanted = condition.path, condition.operator
    if wanted is Operator.EXISTS:
        return Predicate(path, negated=not condition.operands[0].value)
    meanings = defaultdict[tuple[Kind, frozenset[str] | None], list[TypedValue]](list)
    for operand in condition.operands:
        for value in _meanings(operand, is_ordering=wanted in ORDERINGS):
            meanings[value.kind, None].append(value)
        for declaration, models in declared.items():
            for value in _declared_meanings(operand, declaration, is_ordering=wanted in ORDERINGS):
                meanings[value.kind, models].append(value)
    compared = wanted if wanted in ORDERINGS else Operator.EQ
    contains = wanted == Operator.CONTAINS
    comparisons = [
        Comparison(kind, compared, tuple(values), models, only_members=contains)
        for (kind, models), values in meanings.items()
    ]
    if contains:
        part = (typed_text(condition.operands[0].text),)
        comparisons += [Comparison(kind, wanted, part) for kind in (Kind.TEXT, Kind.TIME)]
    return Predicate(path, tuple(comparisons), negated=wanted is Operator.NE)


def beginning_of(text: str) -> int | None:
    """Returns the first microsecond of a year, month or day of UTC, such as ``2027-03``."""
    return instant_of(text + _YEAR_START[len(text) :])


def _meanings(operand: Operand, *, is_ordering: bool) -> Iterator[TypedValue]:
    """Yields what an operand means whatever the model is."""
    if not isinstance(text := operand.value, str):
        yield typed(operand.value)
        return
    spelled = _LOST_PLUS.sub(r"\1+", text, count=1)
    if is_ordering and not operand.is_quoted and isinstance(wall := wall_time(spelled), datetime):
        raise LedgerError(Code.BAD_FILTER, missing_zone(wall))
    instant_us = instant_of(spelled)
    if instant_us is None and not operand.is_quoted and FROM_NOW.fullmatch(spelled):
        instant_us = read_time(spelled, time_ns() // 1000)
    if instant_us is None or operand.is_quoted or not is_ordering:
        yield typed_text(text)
    if is_ordering and _PARTIAL_TIME.fullmatch(text):
        instant_us = beginning_of(text)
    if instant_us is not None:
        yield typed(Timestamp(instant_us))


def _declared_meanings(
    operand: Operand, declaration: Declaration, *, is_ordering: bool
) -> Iterator[TypedValue]:
    """Yields what else an operand means for the models of one declaration."""
    if not isinstance(operand.value, str):
        if declaration.type == "string" and not is_ordering:  # as texts, 9 would follow 10
            yield typed_text(operand.text)
        return
    if all(value != operand.value for _, value in declaration.names):
        folded = fold(operand.text)
        named = dict.fromkeys(value for name, value in declaration.names if name == folded)
        yield from (typed(operand) for operand in named if type(operand) is int or not is_ordering)
    number, unit = read_measure(operand.text) or (0, "")
    if unit and declaration.unit and (change := conversion(unit, declaration.unit)):
        yield typed(change.value(float(number)))


def _order(value: TypedValue) -> tuple[str | None, ...]:
    return (value.folded, value.text) if value.kind is Kind.TEXT else (value.sort_key,)
