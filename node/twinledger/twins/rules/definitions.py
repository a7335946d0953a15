"""A version of a rule as execution holds it: read from its message, stored as a canonical value."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Any, Final

from twinledger.ledger import names
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.ledger.untrusted import excerpt
from twinledger.twins.rules.expressions import Node, node_from_canonical, read_expression
from twinledger.v1 import rule_pb2

DEFINITION_BYTES_MAX: Final = 16_384
"""The size of a serialized RuleDefinition."""
ACTIONS_MAX: Final = 8
ASSIGNMENTS_MAX: Final = 32
"""The properties that one action sets."""


class RuleKind(StrEnum):
    """The kinds of rule, by their fields in ``RuleDefinition.kind``."""

    DERIVE = "derive"
    WHEN = "when"
    REQUIRE = "require"


class ActionKind(StrEnum):
    """The kinds of action, by their fields in ``RuleAction.kind``."""

    SET = "set"
    SEND = "send"
    CREATE = "create"
    RAISE = "raise_event"


class Action:
    """One action of a `when`. A field that its kind does not have is empty, 0 or None.

    Attributes:
        kind: Its kind.
        relationship: The relationship to the twin that it acts on, or from the one it creates.
        name: The command, the event, or the model of the new twin.
        value: The value of the command or event.
        timeout_us: The time from the block's time to the command's deadline.
        assignments: The paths and values of the properties that it sets.
    """

    __slots__ = ("assignments", "kind", "name", "relationship", "timeout_us", "value")

    def __init__(
        self,
        kind: ActionKind,
        relationship: str = "",
        name: str = "",
        value: Node | None = None,
        timeout_us: int = 0,
        assignments: tuple[tuple[str, Node], ...] = (),
    ) -> None:
        self.kind: Final = kind
        self.relationship: Final = relationship
        self.name: Final = name
        self.value: Final = value
        self.timeout_us: Final = timeout_us
        self.assignments: Final = assignments

    def to_canonical(self) -> CanonicalValue:
        """Returns the map that the state holds."""
        return {
            "assignments": [[path, node.to_canonical()] for path, node in self.assignments],
            "kind": str(self.kind),
            "name": self.name,
            "relationship": self.relationship,
            "timeout_us": self.timeout_us,
            "value": None if self.value is None else self.value.to_canonical(),
        }

    def to_message(self) -> rule_pb2.RuleAction:
        """Returns the message that it was read from."""
        fields: dict[str, Any] = {
            "relationship": self.relationship,
            "model" if self.kind is ActionKind.CREATE else "name": self.name,
            "timeout_us": self.timeout_us,
            "assignments": [_assignment(path, node) for path, node in self.assignments],
        }
        fields = {name: content for name, content in fields.items() if content}
        if self.value is not None:
            fields["value"] = self.value.to_message()
        choice: dict[str, Any] = {str(self.kind): fields}
        return rule_pb2.RuleAction(**choice)


class Definition:
    """A well-formed version of a rule, without its member and number.

    Attributes:
        name: Its name among its member's rules.
        scope: The twins that it can bind: ``model/MODEL`` or ``twin/ID``.
        kind: Its kind.
        expression: The requirement, the derived value or the condition.
        path: The property that a `derive` keeps; else empty.
        dead_time_us: The least time between two firings of a `when` for one twin.
        actions: The actions of a `when`.
    """

    __slots__ = ("actions", "dead_time_us", "expression", "kind", "name", "path", "scope")

    def __init__(
        self,
        name: str,
        scope: str,
        kind: RuleKind,
        expression: Node,
        path: str = "",
        dead_time_us: int = 0,
        actions: tuple[Action, ...] = (),
    ) -> None:
        self.name: Final = name
        self.scope: Final = scope
        self.kind: Final = kind
        self.expression: Final = expression
        self.path: Final = path
        self.dead_time_us: Final = dead_time_us
        self.actions: Final = actions

    @property
    def expressions(self) -> list[Node]:
        """All its expressions, those of its actions included."""
        nodes = [self.expression]
        for action in self.actions:
            nodes += [node for _, node in action.assignments]
            if action.value is not None:
                nodes.append(action.value)
        return nodes

    @property
    def paths(self) -> tuple[str, ...]:
        """All paths that they read, ascending."""
        return tuple(sorted({path for node in self.expressions for path in node.paths}))

    @property
    def creates(self) -> bool:
        """Whether an action creates a twin."""
        return any(action.kind is ActionKind.CREATE for action in self.actions)

    def to_canonical(self) -> CanonicalValue:
        """Returns the map that the state holds beside the scope."""
        return {
            "actions": [action.to_canonical() for action in self.actions],
            "dead_time_us": self.dead_time_us,
            "expression": self.expression.to_canonical(),
            "kind": str(self.kind),
            "name": self.name,
            "path": self.path,
        }

    def to_message(self) -> rule_pb2.RuleDefinition:
        """Returns the message that it was read from."""
        sort, _, subject = self.scope.partition("/")
        fields: dict[str, Any] = {"model" if sort == "model" else "twin_id": subject}
        if self.kind is RuleKind.REQUIRE:
            fields["require"] = self.expression.to_message()
        elif self.kind is RuleKind.DERIVE:
            fields["derive"] = _assignment(self.path, self.expression)
        else:
            fields["when"] = rule_pb2.When(
                condition=self.expression.to_message(),
                dead_time_us=self.dead_time_us,
                actions=[action.to_message() for action in self.actions],
            )
        return rule_pb2.RuleDefinition(name=self.name, **fields)


def _assignment(path: str, node: Node) -> rule_pb2.Assignment:
    return rule_pb2.Assignment(path=path, value=node.to_message())


def model_scope(model: str) -> str:
    """Returns the scope of the rules for every twin with exactly this model or label."""
    return f"model/{model}"


def twin_scope(twin_id: str) -> str:
    """Returns the scope of the rules for one twin."""
    return f"twin/{twin_id}"


def rule_name(text: str) -> str:
    """Checks a rule's full name, member/name, or raises INVALID_RULE."""
    member, _, name = text.partition("/")
    if not names.is_name(member) or not names.RULE_NAME.fullmatch(name):
        raise LedgerError(
            Code.INVALID_RULE, f"{excerpt(text)} is not a rule's name like acme/service"
        )
    return text


def overlap(path: str, other: str) -> bool:
    """Returns whether two paths are equal, or one lies below the other."""
    return path == other or path.startswith(other + "/") or other.startswith(path + "/")


def definition_from_canonical(scope: str, fields: Any) -> Definition:
    """Reads what `Definition.to_canonical` returned, or raises DATA_DAMAGED."""
    try:
        return Definition(
            fields["name"],
            scope,
            RuleKind(fields["kind"]),
            node_from_canonical(fields["expression"]),
            fields["path"],
            fields["dead_time_us"],
            tuple([_action_from_canonical(each) for each in fields["actions"]]),
        )
    except (LookupError, TypeError, ValueError, LedgerError):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a rule") from None


def _action_from_canonical(fields: Any) -> Action:
    return Action(
        ActionKind(fields["kind"]),
        fields["relationship"],
        fields["name"],
        None if fields["value"] is None else node_from_canonical(fields["value"]),
        fields["timeout_us"],
        tuple([(each[0], node_from_canonical(each[1])) for each in fields["assignments"]]),
    )


def read_definition(message: rule_pb2.RuleDefinition) -> Definition:
    """Makes every check of a rule. None of them needs the state or the consortium's limits.

    Raises:
        LedgerError: INVALID_RULE, or the code of a malformed name, path or value.
    """
    size, name = message.ByteSize(), message.name
    _check(size <= DEFINITION_BYTES_MAX, f"it has {size:,} of {DEFINITION_BYTES_MAX:,} bytes")
    _check(
        names.RULE_NAME.fullmatch(name) is not None,
        f"its name {excerpt(name)} must be 1 to 48 of a-z 0-9 - and begin with a letter",
    )
    scope, kind = _read_scope(message), message.WhichOneof("kind")
    if kind == "require":
        return Definition(name, scope, RuleKind.REQUIRE, read_expression(message.require))
    if kind == "derive":
        path, value = _read_assignment(message.derive)
        circular = any(overlap(path, each) for each in value.paths)
        _check(not circular, f"{path} cannot be derived from itself")
        return Definition(name, scope, RuleKind.DERIVE, value, path)
    _check(kind == "when", "it is neither require, nor derive, nor when")
    when = message.when
    _check(when.dead_time_us >= 0, "its dead time is negative")
    _check(1 <= len(when.actions) <= ACTIONS_MAX, f"a when has 1 to {ACTIONS_MAX} actions")
    condition = read_expression(when.condition)
    actions = tuple([_read_action(each) for each in when.actions])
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
        return Action(ActionKind.SET, _target(message.set.relationship), assignments=assignments)
    if kind == "send":
        send = message.send
        _check(0 < send.timeout_us <= DAY_US, "a command's timeout is above 0 and at most a day")
        name = names.path(send.name, PATH_DEPTH_MAX)
        return Action(
            ActionKind.SEND, _target(send.relationship), name, _value(send), send.timeout_us
        )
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
    return tuple([_read_assignment(each) for each in messages])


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
