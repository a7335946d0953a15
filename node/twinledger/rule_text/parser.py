"""From the text of a rule or an expression to its message."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import escape_relationship, watched_id
from twinledger.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.rule_text.expressions import (
    Positions,
    fill_condition,
    fill_expression,
    name_of,
    path_of,
    twin_path,
)
from twinledger.rule_text.literals import duration_us
from twinledger.rule_text.problems import InvalidRule, TextError, problem_at
from twinledger.rule_text.syntax import Branch, syntax_tree
from twinledger.twins.rules.expressions import own_paths
from twinledger.twins.rules.printing import SECTIONS
from twinledger.twins.rules.well_formed import protocol_of_definition, read_definition
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition, When

SECOND: Final = 2
"""The newest edition, which is also the protocol version that it needs."""


def parse_rule(text: str) -> RuleDefinition:
    """Returns the rule of a text, with every bare name as a reported property.

    It is of the first edition unless the text says `edition 2` or uses something of the second.
    It looks at no model. To add a rule, take the definition that `check_rule` returns.

    Raises:
        InvalidRule: with the first error of syntax or form.
    """
    return parse_with_positions(text)[0]


def outline(text: str) -> RuleDefinition:
    """Returns the rule of a text in any valid reading, to learn which twins and models it names.

    Raises:
        InvalidRule: as `parse_rule` does.
    """
    try:
        return parse_rule(text)
    except InvalidRule:
        with suppress(InvalidRule):
            return parse_with_positions(text, has_before=lambda _scope: True)[0]
        raise


def parse_expression(text: str) -> Expression:
    """Returns the expression of a text, or raises InvalidRule."""
    message = Expression()
    with _reporting(text):
        fill_expression(message, syntax_tree(text, "expression"), Positions())
    return message


def parse_with_positions(
    text: str,
    default_edition: int | None = None,
    has_before: Callable[[RuleDefinition], bool] | None = None,
) -> tuple[RuleDefinition, Positions]:
    """Returns the rule of a text and where its parts stand, or raises InvalidRule.

    Args:
        text: The rule's file.
        default_edition: As in `check_rule`.
        has_before: Whether the twins of a scope have a value that is called `before`.
    """
    definition, positions = RuleDefinition(), Positions()
    with _reporting(text):
        # Some editors begin a file with a byte order mark.
        name, scope, terms, kind = syntax_tree(_without_mark(text), "rule").children
        definition.name = str(name)
        _fill_scope(definition, *scope.children)
        positions.mark(definition, scope.children[1].start_pos)
        _fill_terms(definition, terms, positions)
        if (positions.edition or default_edition) == 1:
            positions.after_before = ()
        elif has_before is not None and has_before(definition):
            positions.after_before = SECTIONS if positions.edition else ()
        if kind.data == "require":
            fill_expression(definition.require, kind.children[0], positions)
        elif kind.data == "derive":
            _fill_assignment(definition.derive, kind.children[0], positions)
        else:
            _fill_when(definition.when, kind, positions)
        if positions.edition is None and (default_edition == SECOND or _needs_second(definition)):
            definition.second.SetInParent()
        with _as_ledger_checks(name.start_pos):
            read_definition(_without_own_reads(definition))
    return definition, positions


def _without_mark(text: str) -> str:
    return f" {text[1:]}" if text.startswith("\ufeff") else text


def _without_own_reads(definition: RuleDefinition) -> RuleDefinition:
    """Returns a derive as a require: it may seem to read itself until bare names are resolved."""
    if not definition.HasField("derive"):
        return definition
    copy = RuleDefinition()
    copy.CopyFrom(definition)
    copy.require.CopyFrom(definition.derive.value)
    return copy


def _needs_second(definition: RuleDefinition) -> bool:
    """Returns whether a rule uses something that only the second edition has."""
    second = RuleDefinition()
    second.CopyFrom(_without_own_reads(definition))
    second.second.SetInParent()
    with suppress(LedgerError):
        paths = read_definition(second).paths
        return protocol_of_definition(definition) > 1 or own_paths(paths) != paths
    return True  # the checks of the second edition name its fault


def _fill_terms(definition: RuleDefinition, tree: Branch, positions: Positions) -> None:
    for each in tree.children:
        keyword, *rest = each.children
        if each.data == "follows":
            definition.second.follows = True
        elif each.data == "ends":
            parties = sorted({*definition.second.parties, *map(str, rest)})
            definition.second.parties[:] = parties
        elif rest[0] in ("1", "2"):
            positions.edition = int(rest[0])
        else:
            raise TextError(keyword.start_pos, "there is no such edition; write 1 or 2")
    if positions.edition == 1 and definition.HasField("second"):
        raise TextError(tree.meta.start_pos, "subtypes and terms need edition 2")
    if positions.edition not in (None, 1):
        definition.second.SetInParent()


@contextmanager
def _reporting(text: str) -> Iterator[None]:
    try:
        yield
    except TextError as error:
        raise InvalidRule([problem_at(text, error.offset, error.message, error.feature)]) from None


@contextmanager
def _as_ledger_checks(offset: int) -> Iterator[None]:
    """Gives a position to the refusal by one of the ledger's own checks."""
    try:
        yield
    except LedgerError as error:
        raise TextError(offset, ledger_words(error)) from None


def ledger_words(error: LedgerError) -> str:
    """Returns a refusal of the ledger as the message of a problem."""
    if error.code in (Code.INVALID_RULE, Code.MODEL_VIOLATION):
        return error.detail
    return f"{error.message} {error.next_step}".removesuffix(".")


def _fill_scope(
    definition: RuleDefinition, kind: Branch, subject: Branch, subtypes: Branch
) -> None:
    if subtypes is not None:
        definition.second.subtypes = True
    with _as_ledger_checks(subject.start_pos):
        if kind == "twin":
            definition.twin_id = watched_id(name_of(subject))
        else:
            definition.model = names.model(name_of(subject))
    if not (definition.twin_id or definition.model):
        raise TextError(subject.start_pos, "the model is empty; write its id or label")


def _fill_when(when: When, tree: Branch, positions: Positions) -> None:
    condition, duration, dead_time, *actions = tree.children
    fill_condition(when.condition, condition, positions)
    when.silent.extend(sorted({each.read for each in positions.silent}))
    positions.mark(when, tree.meta.start_pos)
    if duration is not None:
        when.duration_us = duration_us(duration.children[-1], duration.children[-1].start_pos)
    if dead_time is not None:
        token = dead_time.children[-1]
        when.dead_time_us = duration_us(token, token.start_pos)
    for each in actions:
        action = when.actions.add()
        positions.mark(action, each.meta.start_pos)
        _FILL_ACTION[each.data](action, positions, *each.children)


def _fill_set(action: RuleAction, positions: Positions, assignments: Branch, on: Branch) -> None:
    action.set.relationship, action.set.each = _target(on)
    for each in assignments.children:
        _fill_assignment(action.set.assignments.add(), each, positions)


def _fill_send(action: RuleAction, positions: Positions, *children: Branch) -> None:
    name, value, on, timeout = children
    send = action.send
    send.name, (send.relationship, send.each) = _path(name), _target(on)
    send.timeout_us = duration_us(timeout, timeout.start_pos)
    if not 0 < send.timeout_us <= DAY_US:
        raise TextError(timeout.start_pos, "a command cannot have this time; write 1s to 1d")
    if value is not None:
        fill_expression(send.value, value, positions)


def _fill_create(action: RuleAction, positions: Positions, *children: Branch) -> None:
    model, relationship, assignments = children
    with _as_ledger_checks(model.start_pos):
        action.create.model = names.model(name_of(model))
    action.create.relationship = _relationship(relationship)
    for each in assignments.children if assignments else ():
        _fill_assignment(action.create.assignments.add(), each, positions)


def _fill_raise(action: RuleAction, positions: Positions, name: Branch, value: Branch) -> None:
    action.raise_event.name = _path(name)
    if value is not None:
        fill_expression(action.raise_event.value, value, positions)


_FILL_ACTION: Final[dict[str, Callable[..., None]]] = {
    "set": _fill_set,
    "send": _fill_send,
    "create": _fill_create,
    "raise": _fill_raise,
}


def _fill_assignment(assignment: Assignment, tree: Branch, positions: Positions) -> None:
    path, value = tree.children
    first, *rest = path.children
    if first == "telemetry":
        raise TextError(first.start_pos, "a rule cannot record telemetry; write a property")
    assignment.path = twin_path(first, [name_of(each) for each in rest])
    with _as_ledger_checks(first.start_pos):
        names.path(assignment.path.partition("/")[2], PATH_DEPTH_MAX)
    positions.mark(assignment, first.start_pos)
    fill_expression(assignment.value, value, positions)


def _path(tree: Branch) -> str:
    return path_of([name_of(each) for each in tree.children], tree.meta.start_pos)


def _target(tree: Branch | None) -> tuple[str, bool]:
    """Returns the relationship of an action, and whether it acts on each of its targets."""
    return (
        ("", False) if tree is None else (_relationship(tree.children[-1]), len(tree.children) > 1)
    )


def _relationship(tree: Branch) -> str:
    with _as_ledger_checks(tree.meta.start_pos):
        parts = (escape_relationship(name_of(each)) for each in tree.children)
        return names.relationship(".".join(parts))
