"""Reads a rule from its message, with every check that needs no state."""

from __future__ import annotations

from collections.abc import Sequence

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.rules.definitions import (
    ACTIONS_MAX,
    ASSIGNMENTS_MAX,
    DEFINITION_BYTES_MAX,
    DURATION_US_MAX,
    FAMILY,
    PARTIES_MAX,
    PROTECTABLE,
    READINGS,
    RESULTS,
    SETTINGS,
    SILENT_MAX,
    Action,
    ActionKind,
    Definition,
    Edition2Clauses,
    RuleKind,
    Terms,
    model_scope,
    overlap,
    twin_scope,
)
from twinledger.core.twins.rules.expressions import (
    RELATED,
    Node,
    checked_own_path,
    own_paths,
    read_expression,
    related_path,
)
from twinledger.v1 import rule_pb2


def read_definition(message: rule_pb2.RuleDefinition) -> Definition:
    """Makes every check of a rule. None of them needs the state or the consortium's limits.

    Raises:
        LedgerError: INVALID_RULE, or the code of a malformed name, path or value.
    """
    rule = _read_first(message)
    if not message.HasField("second"):
        needs_second = Feature.SECOND_EDITION.is_in(protocol_of_definition(message))
        is_first = not needs_second and own_paths(rule.paths) == rule.paths
        _check(is_first, "it uses something that only the second edition has")
        return rule
    second = _read_second(message, rule)
    scope = FAMILY + message.model if message.second.subtypes else rule.scope
    definition = Definition(
        rule.name,
        scope,
        rule.kind,
        rule.expression,
        rule.path,
        rule.dead_time_us,
        rule.actions,
        second,
    )
    _check_protection(definition, second)
    return definition


def protocol_of_definition(message: rule_pb2.RuleDefinition) -> int:
    """Returns the first protocol version that has all fields that are set in a rule."""
    when = message.when
    second = message.second
    is_fan_out = any(action.set.each or action.send.each for action in when.actions)
    has_time = when.duration_us != 0 or len(when.silent) > 0
    return max(
        Feature.TOTAL_DURATIONS.needed_if(when.in_total),
        Feature.RULE_PROTECTION.needed_if(len(second.protects) > 0 or second.writes_without_grant),
        Feature.SECOND_EDITION.needed_if(message.HasField("second") or has_time or is_fan_out),
    )


def _read_second(message: rule_pb2.RuleDefinition, rule: Definition) -> Edition2Clauses:
    edition, when = message.second, message.when
    is_registered = message.model.startswith(CHECKED_PREFIX)
    _check(is_registered or not edition.subtypes, "only a registered model has subtypes")
    _check(len(edition.parties) <= PARTIES_MAX, f"it has more than {PARTIES_MAX} parties")
    _check(len(when.silent) <= SILENT_MAX, f"it waits for more than {SILENT_MAX} silent values")
    parties = tuple([str(names.member(party)) for party in edition.parties])
    silent = tuple([checked_own_path(path) for path in when.silent])
    _check(_ascends(parties) and _ascends(silent), "a list is not distinct and ascending")
    days = DURATION_US_MAX // DAY_US
    _check(0 <= when.duration_us <= DURATION_US_MAX, f"a duration is from 0 to {days:,} days")
    _check(when.duration_us > 0 or not silent, "silence needs a duration")
    _check(
        sum([action.each for action in rule.actions]) <= 1, "only one action may be on each twin"
    )
    is_related = all(action.relationship for action in rule.actions if action.each)
    _check(is_related, "an action on each twin needs a relationship")
    # It would go stale, or change with every write to any other property.
    is_plain = rule.kind is not RuleKind.DERIVE or own_paths(rule.paths) == rule.paths
    _check(is_plain, "a derived property cannot depend on a previous value or a related twin")
    if when.in_total:  # only a mirror knows the total, and all that it can do is open an alarm
        _check(when.duration_us > 0, "a total needs a duration")
        _check(not silent and not when.dead_time_us, "a total has neither silence nor a dead time")
        only_raises = all(action.kind is ActionKind.RAISE for action in rule.actions)
        _check(only_raises, "a total can only raise events")
    terms = Terms(edition.follows, parties)
    second = Edition2Clauses(
        terms,
        when.duration_us,
        silent,
        rule.expression,
        rule.actions,
        when.in_total,
        tuple(edition.protects),
        edition.writes_without_grant,
    )
    _check(
        not (second.reads_before and second.duration_us),
        "a comparison with the previous value is true for a moment, not for a duration",
    )
    return second


def _check_protection(rule: Definition, second: Edition2Clauses) -> None:
    """Refuses a line that would promise more than it holds: it ends at the rule's own twin."""
    words = second.protects
    is_known = all(word in PROTECTABLE for word in words) and _ascends(words)
    _check(is_known, f"it protects some of {', '.join(sorted(PROTECTABLE))}, in that order")
    has_parties = not words or len(second.terms.parties) > 0
    _check(has_parties, 'only parties can protect something; add "ends only with MEMBER"')
    for relationship, far_path in (
        [related_path(path) for path in rule.paths if path.startswith(RELATED)] if words else []
    ):
        word = READINGS if far_path.startswith("telemetry/") else SETTINGS
        _check(
            word not in words, f"it cannot protect the {word} of the twin related by {relationship}"
        )
    for action in rule.actions:
        is_own = action.kind is not ActionKind.SET or not action.relationship
        fault = f"it cannot protect its {RESULTS} on the twin related by {action.relationship}"
        _check(is_own or RESULTS not in words, fault)
    needs_grant = not second.writes_without_grant or len(rule.protectable(RESULTS)) > 0
    _check(needs_grant, 'it sets no property of its own twin; remove "writes without a grant"')


def _ascends(items: tuple[str, ...]) -> bool:
    return list(items) == sorted(set(items))


def _read_first(message: rule_pb2.RuleDefinition) -> Definition:
    """Reads the parts that both editions have."""
    size = message.ByteSize()
    name = message.name
    _check(size <= DEFINITION_BYTES_MAX, f"it has {size:,} of {DEFINITION_BYTES_MAX:,} bytes")
    _check(
        names.RULE_NAME.fullmatch(name) is not None,
        f"its name {excerpt(name)} must be 1 to 48 of a-z 0-9 - and begin with a letter",
    )
    scope = _read_scope(message)
    kind = message.WhichOneof("kind")
    if kind == "require":
        return Definition(name, scope, RuleKind.REQUIRE, read_expression(message.require))
    if kind == "derive":
        path, value = _read_assignment(message.derive)
        circular = any(overlap(path, read_path) for read_path in value.paths)
        _check(not circular, f"{path} cannot be derived from itself")
        return Definition(name, scope, RuleKind.DERIVE, value, path)
    _check(kind == "when", "it is neither require, nor derive, nor when")
    when = message.when
    _check(when.dead_time_us >= 0, "its dead time is negative")
    _check(1 <= len(when.actions) <= ACTIONS_MAX, f"a when has 1 to {ACTIONS_MAX} actions")
    condition = read_expression(when.condition)
    actions = tuple([_read_action(action) for action in when.actions])
    return Definition(name, scope, RuleKind.WHEN, condition, "", when.dead_time_us, actions)


def _read_scope(message: rule_pb2.RuleDefinition) -> str:
    if message.WhichOneof("scope") == "twin_id":
        return twin_scope(names.twin_id(message.twin_id))
    _check(message.model != "", "it names neither a model nor a twin")
    return model_scope(names.model(message.model))


def _read_action(message: rule_pb2.RuleAction) -> Action:
    kind = message.WhichOneof("kind")
    if kind == "set":
        assignments = _read_assignments(message.set.assignments)
        _check(len(assignments) > 0, "a set names no property")
        target = _target(message.set.relationship)
        return Action(ActionKind.SET, target, assignments=assignments, each=message.set.each)
    if kind == "send":
        send = message.send
        _check(0 < send.timeout_us <= DAY_US, "a command's timeout is above 0 and at most a day")
        name = names.path(send.name, PATH_DEPTH_MAX)
        target = _target(send.relationship)
        return Action(ActionKind.SEND, target, name, _value(send), send.timeout_us, each=send.each)
    if kind == "create":
        create = message.create
        return Action(
            ActionKind.CREATE,
            names.relationship(create.relationship),
            names.model(create.model),
            assignments=_read_assignments(create.assignments),
        )
    _check(kind == "raise_event", "an action is neither set, nor send, nor create, nor raise")
    event = message.raise_event
    return Action(ActionKind.RAISE, "", names.path(event.name, PATH_DEPTH_MAX), _value(event))


def _target(relationship: str) -> str:
    return names.relationship(relationship) if relationship else ""


def _value(message: rule_pb2.SendAction | rule_pb2.RaiseAction) -> Node | None:
    return read_expression(message.value) if message.HasField("value") else None


def _read_assignments(messages: Sequence[rule_pb2.Assignment]) -> tuple[tuple[str, Node], ...]:
    _check(len(messages) <= ASSIGNMENTS_MAX, f"an action sets at most {ASSIGNMENTS_MAX} properties")
    return tuple([_read_assignment(message) for message in messages])


def _read_assignment(message: rule_pb2.Assignment) -> tuple[str, Node]:
    section, _, path = message.path.partition("/")
    _check(
        section in ("reported", "desired"),
        f"{excerpt(message.path)} is neither a reported nor a desired property",
    )
    names.path(path, PATH_DEPTH_MAX)
    return message.path, read_expression(message.value)


def _check(condition: bool, fault: str) -> None:
    if not condition:
        raise LedgerError(Code.INVALID_RULE, fault)
