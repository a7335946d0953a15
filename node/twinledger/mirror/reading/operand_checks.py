"""Finds the values that a condition cannot be compared with: it refuses, or returns warnings.

Each statement rests on a twin that the reader may see. The index, which ignores rights, only says
where to look, so a path whose values are all of the operand's kind costs no further query.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final

from twinledger.core.inputs.steps import Steps
from twinledger.core.inputs.units import SAME, conversion
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.mirror.database.deriving.typed_values import Kind, fold, typed, typed_text
from twinledger.mirror.reading.filtering import declarations
from twinledger.mirror.reading.filtering.filters import Condition, Operand, Operator
from twinledger.mirror.reading.filtering.predicates import (
    ORDERINGS,
    Comparison,
    Predicate,
    beginning_of,
    predicate_of,
)
from twinledger.mirror.reading.sql import typed_lookups
from twinledger.mirror.reading.sql.selecting import Selection

_KINDS: Final = {
    Kind.NUMBER: ("numbers", "write one like 5.5, or with a unit like the model's"),
    Kind.TIME: ("times", "write one like 2027-03-01T08:00Z or now-2h"),
    Kind.TRUTH: ("truth values", "write true or false"),
    Kind.TEXT: ("texts", 'write one in double quotes, like "5"'),
    Kind.BYTES: ("bytes", "they have only the test exists"),
    Kind.MAP: ("objects", "name a field, like site/town"),
}
_DATE: Final = re.compile(r"[0-9]{4}(-[0-9]{2}){0,2}")
_CALENDAR: Final = (("year", "1y"), ("month", "1mo"), ("day", "1d"))
"""The period that `2026`, `2026-03` or `2026-03-01` names, indexed by the number of hyphens."""
_EAST_US_MAX: Final = 14 * HOUR_US
_WEST_US_MAX: Final = 12 * HOUR_US


def kinds_to_try(scope: Selection, path: str, *, is_empty: bool) -> list[Kind]:
    """Returns the kinds that a path may have. The index knows only those of the present."""
    if scope.view.is_past and is_empty:
        return list(Kind)
    return sorted(
        {k for own_kinds in typed_lookups.in_use(scope.view, path).values() for k in own_kinds}
    )


def of_condition(
    scope: Selection, condition: Condition, predicate: Predicate, *, is_empty: bool
) -> Iterator[str]:
    """Yields the warnings about one condition.

    Args:
        scope: The twins that the filter selects by their own fields.
        condition: The condition.
        predicate: Its meaning.
        is_empty: Whether the answer has no twin.

    Raises:
        LedgerError: BAD_FILTER.
    """
    path, comparisons = condition.path, predicate.comparisons
    if not comparisons:
        return
    yield from _of_kinds(scope, condition, predicate, is_empty=is_empty)
    if condition.operator in ORDERINGS:
        yield from of_order(scope, path)
    elif condition.operator is not Operator.CONTAINS:
        yield from [*_of_enums(scope, condition)] or _of_alternatives(scope, condition)
    if condition.operator is not Operator.CONTAINS:
        _require_clear_dates(scope, condition)
    if is_empty and condition.operator in (Operator.EQ, Operator.IN):
        yield from _of_case(scope, condition, predicate)


def require_units(scope: Selection, selection: Selection) -> None:
    """Raises UNIT_MISMATCH if a bare number is compared with values in several units."""
    unclear = {
        predicate: condition
        for condition, predicate in zip(
            selection.where.conditions, selection.predicates, strict=True
        )
        if any(
            comparison.kind is Kind.NUMBER and not comparison.models
            for comparison in predicate.comparisons
        )
        and not _is_clear(condition, scope.units(predicate.path))
    }
    rest = scope.having(
        *(predicate for predicate in selection.predicates if predicate not in unclear)
    )
    for bare in unclear.values():
        if units := rest.units(bare.path):
            example = printable(
                f"{bare.path}.{bare.operator}={bare.operands[0].text}{min(units)}",
                200,
            )
            detail = f"{bare.path} is in {' and in '.join(units)}; name the unit, as in {example}"
            raise LedgerError(Code.UNIT_MISMATCH, detail)


def _is_clear(condition: Condition, units: Collection[str]) -> bool:
    """Returns whether a bare number means the same in all `units`, as 0 does but for degrees."""
    if any(operand.value != 0 for operand in condition.operands):
        return not units
    return not any((conversion(unit, "kelvin") or SAME).offset for unit in units)


def of_order(scope: Selection, path: str) -> Iterator[str]:
    """Yields a warning if the order of a path's values is not that of their meaning."""
    holders = scope.having(Predicate.of_kind(path, Kind.TEXT))
    for declaration, models in declarations.of_path(scope.view, path, scope.models).items():
        if declaration.type == "duration" and replace(holders, models=models).count(1):
            yield f"The durations at {path} are compared as texts, so PT10M comes before PT5M."


def _of_kinds(
    scope: Selection, condition: Condition, predicate: Predicate, *, is_empty: bool
) -> Iterator[str]:
    path = condition.path
    others = dict[Kind, Selection]()
    for kind in kinds_to_try(scope, path, is_empty=is_empty):
        fitting = [comparison for comparison in predicate.comparisons if comparison.kind is kind]
        if kind not in _KINDS or any(
            not (comparison.models or comparison.only_members) for comparison in fitting
        ):
            continue
        holders = scope.having(Predicate.of_kind(path, kind))
        if fitting:
            holders = holders.having(Predicate(path, _whatever_operand(fitting), negated=True))
        if holders.count(1):
            others[kind] = holders
    if not others:
        return
    names = " and ".join(_KINDS[kind][0] for kind in others)
    operand = _written(condition.operands)
    advice = _KINDS[min(others)][1]
    if condition.operator is Operator.CONTAINS:
        advice = "contains is for texts and lists"
    declared = declarations.of_path(scope.view, path, scope.models)
    if enum := next((declaration.names for declaration in declared if declaration.names), None):
        advice = f"its model names {printable(', '.join(dict(enum)), 200)}"
    modelled = frozenset(model for model_ids in declared.values() for model in model_ids)
    # Without a model, a path that has only numbers now may well have the text "off" later.
    is_mistake = condition.operator in ORDERINGS or not any(
        replace(other, excluded=modelled).count(1) for other in others.values()
    )
    comparable = scope.having(Predicate(path, _whatever_operand(predicate.comparisons)))
    if is_mistake and not comparable.count(1):
        detail = f"{operand} cannot be compared with the {names} at {path}; {advice}"
        raise LedgerError(Code.BAD_FILTER, detail)
    effect = "count as different" if predicate.negated else "do not match"
    yield f"The {names} at {path} cannot be compared with {operand}, and {effect}; {advice}."


def _of_enums(scope: Selection, condition: Condition) -> Iterator[str]:
    """Yields a warning for operands that neither an enum nor a twin has."""
    path = condition.path
    declared = declarations.of_path(scope.view, path, scope.models)
    enums = [declaration for declaration in declared if declaration.names]
    known = {fold(str(word)) for enum in enums for pair in enum.names for word in pair}
    unknown = tuple(operand for operand in condition.operands if fold(operand.text) not in known)
    if not enums or not unknown:
        return
    holders = scope.having(Predicate(path))
    used = next((e for e in enums if replace(holders, models=declared[e]).count(1)), None)
    if used and not scope.having(predicate_of(_one_of(path, unknown), declared)).count(1):
        names = printable(", ".join(dict(used.names)), 200)
        yield f"{_written(unknown)} is no value of {path}; its model names {names}."


def _of_alternatives(scope: Selection, condition: Condition) -> Iterator[str]:
    """Yields a warning for those operands of `in` that fit no value, if others do."""
    path = condition.path
    by_kinds = defaultdict[tuple[Comparison, ...], list[Operand]](list)
    declared = declarations.of_path(scope.view, path, scope.models)
    for operand in condition.operands:
        meaning = predicate_of(_one_of(path, [operand]), declared)
        by_kinds[_whatever_operand(meaning.comparisons)].append(operand)
    if len(by_kinds) == 1:
        return
    unfit = [kinds for kinds in by_kinds if not scope.having(Predicate(path, kinds)).count(1)]
    if 0 < len(unfit) < len(by_kinds):
        operands = _written(operand for kinds in unfit for operand in by_kinds[kinds])
        yield f"{operands} cannot be compared with any value at {path}."


def _one_of(path: str, operands: Iterable[Operand]) -> Condition:
    return Condition(path, Operator.IN, tuple(operands))


def _written(operands: Iterable[Operand]) -> str:
    return excerpt(",".join(operand.text for operand in operands))


def _whatever_operand(comparisons: Iterable[Comparison]) -> tuple[Comparison, ...]:
    return tuple(
        comparison._replace(operator=Operator.EXISTS, operands=()) for comparison in comparisons
    )


def _require_clear_dates(scope: Selection, condition: Condition) -> None:
    """Raises if the answer for a day, month or year depends on its zone, or on its later times.

    So a date is compared with dates, and with times that are far from it.
    """
    path = condition.path
    texts = (operand.value for operand in condition.operands if isinstance(operand.value, str))
    for text in dict.fromkeys(texts):
        if not _DATE.fullmatch(text) or (start_us := beginning_of(text)) is None:
            continue
        word, length = _CALENDAR[text.count("-")]
        doubtful = [(start_us - _EAST_US_MAX, start_us), (start_us, start_us + _WEST_US_MAX)]
        if condition.operator not in (Operator.LT, Operator.GTE):
            end_us = Steps.parse(length).around(start_us)[1]
            doubtful += [(start_us, end_us), (end_us, end_us + _WEST_US_MAX)]
        if any(_has_time_between(scope, path, *span) for span in doubtful):
            example = Timestamp(start_us).isoformat()
            detail = (
                f"{text} has no time of day and no zone, and {path} has times in or near that"
                f" {word}: write a time like {example}, or with an offset such as +01:00. For a"
                f" whole {word}, use gte with its beginning and lt with its end"
            )
            raise LedgerError(Code.BAD_FILTER, detail)


def _has_time_between(scope: Selection, path: str, after_us: int, before_us: int) -> bool:
    limits = (
        Predicate(path, (Comparison(Kind.TIME, operator, (typed(Timestamp(limit_us)),)),))
        for operator, limit_us in ((Operator.GT, after_us), (Operator.LT, before_us))
    )
    return bool(scope.having(*limits).count(1))


def _of_case(scope: Selection, condition: Condition, predicate: Predicate) -> Iterator[str]:
    path = condition.path
    texts = tuple(typed_text(operand.text) for operand in condition.operands)
    alike = Predicate(path, (Comparison(Kind.TEXT, Operator.EQ, texts, ignores_case=True),))
    differing = Predicate(
        path, (*predicate.comparisons, Comparison(Kind.TEXT, Operator.EQ, texts)), negated=True
    )
    if scope.having(alike, differing).count(1):
        yield f"Twins have this text at {path} in another case; {path}.contains ignores case."
