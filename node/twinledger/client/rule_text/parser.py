"""Parses the text of a rule or an expression into its protobuf message."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from twinledger.client.rule_text.expressions import (
    Positions,
    fill_condition,
    fill_expression,
    name_of,
    nodes_of,
    path_of,
    twin_path,
)
from twinledger.client.rule_text.literals import duration_us
from twinledger.client.rule_text.problems import InvalidRule, TextError, cite, problem_at
from twinledger.client.rule_text.syntax import Branch, syntax_tree
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_relationship, watched_id
from twinledger.core.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.core.twins.models.naming import AmbiguousModel, ModelNames
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.rules.definitions import (
    DURATION_US_MAX,
    PARTIES_MAX,
    PROTECTABLE,
    SILENT_MAX,
)
from twinledger.core.twins.rules.expressions import BEFORE, RELATED
from twinledger.core.twins.rules.printing import NOTHING, SECTIONS
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition, When

SECOND: Final = 2
"""The newest edition, which is also the protocol version that it needs."""
_NO_MODELS: Final = ModelNames(())


class Heading(NamedTuple):
    """The name of a rule, and the texts by which it names models other than as a `label`."""

    name: str
    models: list[str]


def heading(text: str) -> Heading:
    """Returns what can be read of a text before its models are known, or raises InvalidRule."""
    with _reporting(text):
        name, scope, _, kind = syntax_tree(_without_mark(text), "rule").children
        tokens = [scope.children[1]] if scope.children[0] == "model" else []
        creations = [child.children for child in kind.children[3:] if child.data == "create"]
        tokens += [model for label, model, *_ in creations if label is None]
        return Heading(str(name), [name_of(token) for token in tokens])


def parse_rule(text: str) -> RuleDefinition:
    """Returns the rule of a text, with every bare name as a reported property.

    It is of the first edition unless the text says `edition 2` or uses something of the second.
    It looks at no model, and protects only what the text names. To add a rule, take the definition
    that `check_rule` returns.

    Raises:
        InvalidRule: with the first error of syntax or form.
    """
    return parse_with_positions(text)[0]


def outline(text: str, model_names: ModelNames = _NO_MODELS) -> RuleDefinition:
    """Returns the rule of a text in any valid reading, to learn which twins and models it names.

    Raises:
        InvalidRule: as `parse_rule` does.
    """
    try:
        return parse_with_positions(text, model_names=model_names)[0]
    except InvalidRule:
        with suppress(InvalidRule):
            return parse_with_positions(text, None, lambda _scope: True, model_names)[0]
        raise


def parse_expression(text: str) -> Expression:
    """Returns the expression of a text, or raises InvalidRule."""
    message = Expression()
    with _reporting(text):
        fill_expression(message, syntax_tree(text, "expression"), Positions(_NO_MODELS))
    return message


def parse_with_positions(
    text: str,
    default_edition: int | None = None,
    has_before: Callable[[RuleDefinition], bool] | None = None,
    model_names: ModelNames = _NO_MODELS,
) -> tuple[RuleDefinition, Positions]:
    """Returns the rule of a text and where its parts stand, or raises InvalidRule.

    Args:
        text: The rule's file.
        default_edition: As in `check_rule`.
        has_before: Whether the twins of a scope have a value that is called `before`.
        model_names: What the short names of models stand for.
    """
    definition = RuleDefinition()
    positions = Positions(model_names)
    with _reporting(text):
        # Some editors begin a file with a byte order mark.
        name, scope, terms, kind = syntax_tree(_without_mark(text), "rule").children
        definition.name = str(name)
        _fill_scope(definition, scope, positions)
        _fill_terms(definition, terms, positions)
        if (positions.edition or default_edition) == 1:
            positions.after_before = ()
        elif has_before is not None and has_before(definition):
            positions.after_before = SECTIONS if positions.edition else ()
        if kind.data == "require":
            fill_expression(definition.require, kind.children[0], positions)
        elif kind.data == "derive":
            _fill_derive(definition.derive, kind.children[0], positions)
        else:
            _fill_when(definition.when, kind, positions)
        _settle_edition(definition, positions, default_edition)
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
    if copy.second.writes_without_grant:  # a require has nothing to write
        copy.second.writes_without_grant = False
    return copy


def _settle_edition(
    definition: RuleDefinition, positions: Positions, default_edition: int | None
) -> None:
    if positions.edition == 1 and positions.novelties:
        offset, words = min(positions.novelties)
        raise TextError(offset, f'edition 1 has no "{words}"; write "edition 2"')
    if positions.novelties or (positions.edition or default_edition) == SECOND:
        definition.second.SetInParent()


def _fill_terms(definition: RuleDefinition, tree: Branch, positions: Positions) -> None:
    for child in tree.children:
        keyword, *rest = child.children
        if child.data == "follows":
            definition.second.follows = True
            positions.novelties.append((keyword.start_pos, "follows the twin"))
        elif child.data == "ends":
            _add_parties(rest, positions)
            definition.second.parties[:] = sorted(positions.parties)
            positions.novelties.append((keyword.start_pos, "ends only with"))
        elif child.data == "protects":
            _add_protected(definition, rest, positions)
            positions.novelties.append((keyword.start_pos, "protects"))
        elif child.data == "writes":
            definition.second.writes_without_grant = True
            positions.novelties.append((keyword.start_pos, "writes without a grant"))
        elif positions.edition is not None:
            raise TextError(keyword.start_pos, "the edition is named twice; remove one")
        elif rest[0] in ("1", "2"):
            positions.edition = int(rest[0])
        else:
            raise TextError(rest[0].start_pos, "there is no such edition; write 1 or 2")


def _add_protected(definition: RuleDefinition, tokens: list[Branch], positions: Positions) -> None:
    for token in tokens:
        if token not in (*PROTECTABLE, NOTHING):
            fault = f"a rule protects {', '.join(PROTECTABLE[:-1])} or {PROTECTABLE[-1]}"
            advice = f"write some of these, with commas, or {NOTHING}"
            raise TextError(token.start_pos, f"{fault}; {advice}")
        positions.protected[str(token)] = token
        positions.mark(token, token.start_pos)
        if NOTHING in positions.protected and len(positions.protected) > 1:
            fault = f'"protects {NOTHING}" stands alone; remove it, or the other words'
            raise TextError(token.start_pos, fault)
    definition.second.protects[:] = sorted(positions.protected.keys() - {NOTHING})


def _add_parties(tokens: list[Branch], positions: Positions) -> None:
    for token in tokens:
        with _as_ledger_checks(token.start_pos):
            positions.parties[names.member(str(token))] = token
        positions.mark(token, token.start_pos)
        if len(positions.parties) > PARTIES_MAX:
            raise TextError(
                token.start_pos, f"a rule has at most {PARTIES_MAX} parties; name fewer"
            )


def _refuse_in(message: Expression, prefix: str, positions: Positions, fault: str) -> None:
    """Raises TextError at the first read of a previous or of a related value."""
    if read := next((node for node in nodes_of(message) if node.read.startswith(prefix)), None):
        raise TextError(positions.of(read), fault)


def _fill_derive(derive: Assignment, tree: Branch, positions: Positions) -> None:
    _fill_assignment(derive, tree, positions)
    for prefix, source in ((BEFORE, "a previous value"), (RELATED, "a related twin")):
        fault = f"a derived property cannot depend on {source}; set it in a when instead"
        _refuse_in(derive.value, prefix, positions, fault)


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


def _fill_scope(definition: RuleDefinition, tree: Branch, positions: Positions) -> None:
    kind, subject, subtypes = tree.children
    positions.mark(definition, subject.start_pos)
    with _as_ledger_checks(subject.start_pos):
        if kind == "twin":
            definition.twin_id = watched_id(name_of(subject))
        else:
            definition.model = _model(subject, positions, is_label=kind == "label")
    if not (definition.twin_id or definition.model):
        raise TextError(subject.start_pos, "the model is empty; write its id or label")
    if subtypes is not None:
        if not definition.model.startswith(CHECKED_PREFIX):
            fault = f"{'one twin' if definition.twin_id else 'a free label'} has no subtypes"
            advice = 'name a registered model, like for model "dtmi:maker:Pump;1"'
            raise TextError(subtypes.start_pos, f"{fault}; {advice}")
        definition.second.subtypes = True
        positions.novelties.append((subtypes.start_pos, "and subtypes"))


def _model(token: Branch, positions: Positions, *, is_label: bool) -> str:
    """Returns the id or free label that a name in quotes stands for."""
    with _as_ledger_checks(token.start_pos):
        name = names.model(name_of(token))
    if is_label and name.startswith(CHECKED_PREFIX):
        raise TextError(token.start_pos, "this is the id of a model, and not a free label")
    try:
        return name if is_label else positions.model_names.resolve(name)
    except AmbiguousModel as error:
        advice = f"write the model's id, or label {cite(name)} for the label"
        raise TextError(token.start_pos, f"{error.detail}; {advice}") from None


def _fill_when(when: When, tree: Branch, positions: Positions) -> None:
    condition, duration, dead_time, *actions = tree.children
    fill_condition(when.condition, condition, positions)
    positions.mark(when, tree.meta.start_pos)
    if duration is not None:
        _fill_duration(when, duration, positions)
    _fill_silent(when, positions)
    if dead_time is not None:
        token = dead_time.children[-1]
        when.dead_time_us = duration_us(token, token.start_pos)
    has_each = False
    for action_tree in actions:
        action = when.actions.add()
        offset = action_tree.meta.start_pos
        positions.mark(action, offset)
        _FILL_ACTION[action_tree.data](action, positions, *action_tree.children)
        if action.set.each or action.send.each:
            if has_each:
                advice = "set several properties in one action, or write a second rule"
                raise TextError(offset, f'only one action can be "on each"; {advice}')
            has_each = True
            positions.novelties.append((offset, "on each"))
    if when.in_total:
        _check_total(positions, dead_time, actions)


def _check_total(positions: Positions, dead_time: Branch, actions: list[Branch]) -> None:
    if positions.silent:
        fault = 'silences are not added up; leave out "in total"'
        raise TextError(positions.of(positions.silent[0]), fault)
    if dead_time is not None:
        fault = 'a total is reached only once; leave out "at most once in"'
        raise TextError(dead_time.meta.start_pos, fault)
    if other := next((action for action in actions if action.data != "raise"), None):
        fault = f"a total is added up by mirrors, which cannot {other.data} anything"
        raise TextError(other.meta.start_pos, f'{fault}; write "raise", or leave out "in total"')


def _fill_duration(when: When, tree: Branch, positions: Positions) -> None:
    token, in_total = tree.children
    when.in_total = in_total is not None
    when.duration_us = duration_us(token, token.start_pos)
    positions.novelties.append((tree.meta.start_pos, "for"))
    if not 0 < when.duration_us <= DURATION_US_MAX:
        advice = f"write 1s to {DURATION_US_MAX // DAY_US}d"
        raise TextError(token.start_pos, f"a rule cannot wait for this time; {advice}")
    fault = "a change from the previous value lasts only for a moment"
    _refuse_in(when.condition, BEFORE, positions, f'{fault}; leave out "for" and its duration')


def _fill_silent(when: When, positions: Positions) -> None:
    when.silent.extend(sorted({expression.read for expression in positions.silent}))
    if when.silent and not when.duration_us:
        advice = 'end the condition with a duration, like "for 1h"'
        raise TextError(positions.of(positions.silent[0]), f"a silence needs a length; {advice}")
    if len(when.silent) > SILENT_MAX:
        fault = f"a rule waits for at most {SILENT_MAX} silent values; name fewer"
        raise TextError(positions.of(positions.silent[-1]), fault)


def _fill_set(action: RuleAction, positions: Positions, assignments: Branch, on: Branch) -> None:
    action.set.relationship, action.set.each = _target(on)
    for child in assignments.children:
        _fill_assignment(action.set.assignments.add(), child, positions)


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
    label, model, relationship, assignments = children
    action.create.model = _model(model, positions, is_label=label is not None)
    action.create.relationship = _relationship(relationship)
    for child in assignments.children if assignments else ():
        _fill_assignment(action.create.assignments.add(), child, positions)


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
    assignment.path = twin_path(first, [name_of(token) for token in rest])
    with _as_ledger_checks(first.start_pos):
        names.path(assignment.path.partition("/")[2], PATH_DEPTH_MAX)
    positions.mark(assignment, first.start_pos)
    fill_expression(assignment.value, value, positions)


def _path(tree: Branch) -> str:
    return path_of([name_of(child) for child in tree.children], tree.meta.start_pos)


def _target(tree: Branch | None) -> tuple[str, bool]:
    """Returns the relationship of an action, and whether it acts on each of its targets."""
    return (
        ("", False) if tree is None else (_relationship(tree.children[-1]), len(tree.children) > 1)
    )


def _relationship(tree: Branch) -> str:
    with _as_ledger_checks(tree.meta.start_pos):
        parts = (escape_relationship(name_of(child)) for child in tree.children)
        return names.relationship(".".join(parts))
