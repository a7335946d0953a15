"""A version of a rule as execution holds it, and its forms as a message and in the state."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.rules.expressions import (
    BEFORE,
    RELATED,
    Node,
    node_from_canonical,
    own_paths,
    related_path,
)
from twinledger.v1 import rule_pb2

DEFINITION_BYTES_MAX: Final = 16_384
"""The size of a serialized RuleDefinition."""
ACTIONS_MAX: Final = 8
ASSIGNMENTS_MAX: Final = 32
"""The properties that one action sets."""
PARTIES_MAX: Final = 4
SILENT_MAX: Final = 8
DURATION_US_MAX: Final = 3_660 * DAY_US
FAMILY: Final = "family/"
"""Begins the scope of a rule for a model, its later versions, and the subtypes of all those."""
READINGS: Final = "readings"
SETTINGS: Final = "settings"
RESULTS: Final = "results"
ALARMS: Final = "alarms"
PROTECTABLE: Final = (READINGS, SETTINGS, RESULTS, ALARMS)
"""The words after `protects`, in the order in which they are printed."""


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
        each: Whether it acts on every target of the relationship.
    """

    __slots__ = ("assignments", "each", "kind", "name", "relationship", "timeout_us", "value")

    def __init__(
        self,
        kind: ActionKind,
        relationship: str = "",
        name: str = "",
        value: Node | None = None,
        timeout_us: int = 0,
        assignments: tuple[tuple[str, Node], ...] = (),
        each: bool = False,
    ) -> None:
        self.kind: Final = kind
        self.relationship: Final = relationship
        self.name: Final = name
        self.value: Final = value
        self.timeout_us: Final = timeout_us
        self.assignments: Final = assignments
        self.each: Final = each

    @property
    def expressions(self) -> list[Node]:
        """The values that it computes, in order."""
        nodes = [node for _, node in self.assignments]
        return nodes if self.value is None else [*nodes, self.value]

    def to_canonical(self) -> CanonicalValue:
        """Returns the map that the state holds."""
        fields: dict[str, CanonicalValue] = {
            "assignments": [[path, node.to_canonical()] for path, node in self.assignments],
            "kind": str(self.kind),
            "name": self.name,
            "relationship": self.relationship,
            "timeout_us": self.timeout_us,
            "value": None if self.value is None else self.value.to_canonical(),
        }
        if self.each:
            fields["each"] = True
        return fields

    def to_message(self) -> rule_pb2.RuleAction:
        """Returns the message that it was read from."""
        fields: dict[str, Any] = {
            "relationship": self.relationship,
            "model" if self.kind is ActionKind.CREATE else "name": self.name,
            "timeout_us": self.timeout_us,
            "assignments": [_assignment(path, node) for path, node in self.assignments],
            "each": self.each,
        }
        fields = {name: content for name, content in fields.items() if content}
        if self.value is not None:
            fields["value"] = self.value.to_message()
        choice: dict[str, Any] = {str(self.kind): fields}
        return rule_pb2.RuleAction(**choice)


class Terms:
    """The protection of a rule of the second edition against the owners of its twins.

    Attributes:
        follows: Whether it goes on binding a twin that is transferred.
        parties: The members that must agree to its end, ascending.
        binds: Whether it has either. It then also goes on binding a twin that is migrated.
    """

    __slots__ = ("binds", "follows", "parties")

    def __init__(self, follows: bool = False, parties: tuple[str, ...] = ()) -> None:
        self.follows: Final = follows
        self.parties: Final = parties
        self.binds: Final[bool] = follows or len(parties) > 0


class Edition2Clauses:
    """The clauses that the second edition adds to a rule, and what follows from its expressions.

    Attributes:
        terms: Its terms.
        duration_us: How long the condition of a `when` must be true.
        silent: The properties and series that must not be written during that time.
        in_total: Whether mirrors add up all stretches in which it is true. Execution ignores it.
        protects: The words of `PROTECTABLE` for what only all its parties may change, ascending.
        writes_without_grant: Whether it sets its properties whatever the twin's policy says.
        condition_paths: The twin's own paths that the requirement or condition reads, ascending.
        series_paths: The paths of series that any expression reads, ascending.
        series_segments: The number of their segments.
        active_paths: `condition_paths` as a set.
        relationships: The names through which the requirement or condition reads, ascending.
        reads_before: Whether the requirement or condition reads a previous value.
        is_restless: Whether the condition of a `when` can become true without a write to its twin.
        is_timed: Whether it is a `when` that can become due, and so remembers if it is true.
    """

    def __init__(
        self,
        terms: Terms,
        duration_us: int,
        silent: tuple[str, ...],
        condition: Node,
        actions: tuple[Action, ...],
        in_total: bool = False,
        protects: tuple[str, ...] = (),
        writes_without_grant: bool = False,
    ) -> None:
        paths = condition.paths
        computed = [p for action in actions for node in action.expressions for p in node.paths]
        related = {related_path(path)[0] for path in paths if path.startswith(RELATED)}
        self.terms: Final = terms
        self.duration_us: Final = duration_us
        self.silent: Final = silent
        self.in_total: Final = in_total
        self.protects: Final = protects
        self.writes_without_grant: Final = writes_without_grant
        self.condition_paths: Final[tuple[str, ...]] = own_paths(paths)
        self.series_paths: Final[list[str]] = [
            path for path in own_paths([*paths, *computed]) if path.startswith("telemetry/")
        ]
        self.series_segments: Final[int] = sum([path.count("/") + 1 for path in self.series_paths])
        self.active_paths: Final[frozenset[str]] = frozenset(self.condition_paths)
        self.relationships: Final[list[str]] = sorted(related)
        self.reads_before: Final[bool] = any(path.startswith(BEFORE) for path in paths)
        self.is_restless: Final[bool] = len(actions) > 0 and (
            len(silent) > 0 or len(related) > 0 or condition.reads_now
        )
        self.is_timed: Final[bool] = self.is_restless or duration_us > 0

    def to_canonical(self) -> CanonicalValue:
        """Returns the map that the state holds."""
        fields: dict[str, CanonicalValue] = {
            "duration_us": self.duration_us,
            "follows": self.terms.follows,
            "parties": [*self.terms.parties],
            "silent": [*self.silent],
        }
        if self.in_total:
            fields["in_total"] = True
        if self.protects:
            fields["protects"] = [*self.protects]
        if self.writes_without_grant:
            fields["writes_without_grant"] = True
        return fields


class Definition:
    """A well-formed version of a rule, without its member and number.

    Attributes:
        name: Its name among its member's rules.
        scope: The twins that it can bind: ``model/MODEL``, ``family/MODEL`` or ``twin/ID``.
        kind: Its kind.
        expression: The requirement, the derived value or the condition.
        path: The property that a `derive` keeps; else empty.
        dead_time_us: The least time between two firings of a `when` for one twin.
        actions: The actions of a `when`.
        second: What the second edition adds; None for a rule of the first.
        fan_out: Its action on each related twin, if it has one.
    """

    def __init__(
        self,
        name: str,
        scope: str,
        kind: RuleKind,
        expression: Node,
        path: str = "",
        dead_time_us: int = 0,
        actions: tuple[Action, ...] = (),
        second: Edition2Clauses | None = None,
    ) -> None:
        self.name: Final = name
        self.scope: Final = scope
        self.kind: Final = kind
        self.expression: Final = expression
        self.path: Final = path
        self.dead_time_us: Final = dead_time_us
        self.actions: Final = actions
        self.second: Final = second
        self.fan_out: Final[Action | None] = next(
            (action for action in actions if action.each), None
        )

    @property
    def expressions(self) -> list[Node]:
        """All its expressions, those of its actions included."""
        return [self.expression, *[node for action in self.actions for node in action.expressions]]

    @property
    def paths(self) -> tuple[str, ...]:
        """All paths that they read, ascending; also those of previous and related values."""
        return tuple(sorted({path for node in self.expressions for path in node.paths}))

    @property
    def watched_paths(self) -> tuple[str, ...]:
        """The twin's own paths whose values or silence it reads, ascending."""
        return own_paths([*self.paths, *(self.second.silent if self.second else ())])

    @property
    def relationships(self) -> list[str]:
        """The twin's relationships through which it reads or acts, ascending."""
        read = {related_path(path)[0] for path in self.paths if path.startswith(RELATED)}
        acted = {
            action.relationship for action in self.actions if action.kind is not ActionKind.CREATE
        }
        return sorted((read | acted) - {""})

    def protectable(self, word: str) -> tuple[str, ...]:
        """Returns the own twin's paths, or the alarms, that one of `PROTECTABLE` means."""
        if word == ALARMS:
            return tuple(
                sorted({action.name for action in self.actions if action.kind is ActionKind.RAISE})
            )
        if word == RESULTS:
            own = [
                action
                for action in self.actions
                if action.kind is ActionKind.SET and not action.relationship
            ]
            paths = {path for action in own for path, _ in action.assignments}
            return tuple(sorted((paths | {self.path}) - {""}))
        wants_series = word == READINGS
        return tuple(
            [path for path in self.watched_paths if path.startswith("telemetry/") == wants_series]
        )

    @property
    def creates(self) -> bool:
        """Whether an action creates a twin."""
        return any(action.kind is ActionKind.CREATE for action in self.actions)

    @property
    def only_raises(self) -> bool:
        """Whether it is a `when` that only raises alarms, which mirrors judge by the readings."""
        return self.kind is RuleKind.WHEN and all(
            action.kind is ActionKind.RAISE for action in self.actions
        )

    def to_canonical(self) -> CanonicalValue:
        """Returns the map that the state holds beside the scope."""
        fields: dict[str, CanonicalValue] = {
            "actions": [action.to_canonical() for action in self.actions],
            "dead_time_us": self.dead_time_us,
            "expression": self.expression.to_canonical(),
            "kind": str(self.kind),
            "name": self.name,
            "path": self.path,
        }
        if self.second is not None:
            fields["second"] = self.second.to_canonical()
        return fields

    def to_message(self) -> rule_pb2.RuleDefinition:
        """Returns the message that it was read from."""
        sort, _, subject = self.scope.partition("/")
        fields: dict[str, Any] = {"twin_id" if sort == "twin" else "model": subject}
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
        if (second := self.second) is not None:
            fields["second"] = rule_pb2.SecondEdition(
                subtypes=self.scope.startswith(FAMILY),
                follows=second.terms.follows,
                parties=second.terms.parties,
                protects=second.protects,
                writes_without_grant=second.writes_without_grant,
            )
            if self.kind is RuleKind.WHEN:
                fields["when"].duration_us = second.duration_us
                fields["when"].in_total = second.in_total
                fields["when"].silent.extend(second.silent)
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
        expression = node_from_canonical(fields["expression"])
        second = None
        actions = tuple([_action_from_canonical(item) for item in fields["actions"]])
        if more := fields.get("second"):
            terms = Terms(more["follows"], tuple(more["parties"]))
            second = Edition2Clauses(
                terms,
                more["duration_us"],
                tuple(more["silent"]),
                expression,
                actions,
                more.get("in_total", False),
                tuple(more.get("protects", ())),
                more.get("writes_without_grant", False),
            )
        name = fields["name"]
        kind = RuleKind(fields["kind"])
        dead_time_us = fields["dead_time_us"]
        path: str = fields["path"]
        return Definition(name, scope, kind, expression, path, dead_time_us, actions, second)
    except LookupError, TypeError, ValueError, AttributeError, LedgerError:
        raise LedgerError(Code.DATA_DAMAGED, "the record of a rule") from None


def _action_from_canonical(fields: Any) -> Action:
    return Action(
        ActionKind(fields["kind"]),
        fields["relationship"],
        fields["name"],
        None if fields["value"] is None else node_from_canonical(fields["value"]),
        fields["timeout_us"],
        tuple([(pair[0], node_from_canonical(pair[1])) for pair in fields["assignments"]]),
        fields.get("each", False),
    )


def newest_edition(protocol: int) -> int:
    """Returns the newest edition of rules that a protocol version has."""
    return 2 if Feature.SECOND_EDITION.is_in(protocol) else 1
