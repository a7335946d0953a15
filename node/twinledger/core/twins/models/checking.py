"""Checking names and values against a compiled model.

Every refusal is a MODEL_VIOLATION that names the model, the path and the rule. It names the kind
of a value, never the value. Which model a twin has is part of its record, so an operation passes
the refusal through `Guard.discreet`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.models.standard import STANDARD
from twinledger.core.twins.models.table import (
    NO_TYPE,
    Table,
    enum_word,
    escaped,
    keys_after,
    lineage_key,
    look_up,
)

_LISTED_MAX: Final = 8
"""The most values of an enum that an error lists, and the most names that it compares at a time."""
_DIFFERENCES_MAX: Final = 2
"""By how many letters a near name may differ, in its length and in its alphabet together."""
_PATH_LENGTH_MAX: Final = 100
_KINDS_OF_VALUES: Final = {
    type(None): "null",
    bool: "a boolean",
    int: "this integer",
    float: "this double",
    str: "this text",
    bytes: "bytes",
    Timestamp: "a timestamp",
    list: "a list",
    dict: "this map",
}
_USES: Final = {
    "property": "is a property; set it with an update",
    "writable": "is a property; set it with an update",
    "telemetry": "is telemetry; use record to add samples",
    "command": "is a command; send it as one",
    "relationship": "is a relationship; use relate",
    "component": "is a component; name one of its parts",
}


class CompiledModel(NamedTuple):
    """A model with all that it inherits and contains. Paths must be valid by ``ledger.names``."""

    id: str
    table: Table

    def property_type(self, section: Section, path: str) -> ValueType:
        """Returns the type of a property or of a part of one, or raises MODEL_VIOLATION."""
        name, words, rest = self._content(path, "/")
        if words[1] != "writable":
            if words[1] != "property":
                raise self.violation(name, _USES[words[1]])
            if section is Section.DESIRED:
                raise self.violation(name, "is not writable, so it cannot have a desired value")
        value_type = ValueType(self, name, words[2])
        for segment in rest:
            value_type = value_type.part(segment)
        return value_type

    def series_type(self, path: str) -> ValueType:
        """Returns the type of the samples of a series, or raises MODEL_VIOLATION."""
        return ValueType(self, path, self._whole("telemetry", path, "/")[0])

    def command_types(self, path: str) -> CommandTypes:
        """Returns the types of a command's request and response, or raises MODEL_VIOLATION."""
        request, response = self._whole("command", path, "/")
        return CommandTypes(
            None if request == NO_TYPE else ValueType(self, f"{path}/request", request),
            None if response == NO_TYPE else ValueType(self, f"{path}/response", response),
        )

    def relationship_rule(self, name: str) -> RelationshipRule:
        """Returns the rule of ``feeds`` or ``motor.drives``, or raises MODEL_VIOLATION."""
        most, target = self._whole("relationship", name, ".")
        return RelationshipRule(
            self, name, None if target == NO_TYPE else target, int(most) or None
        )

    def declarer_of(self, relationship: str) -> str:
        """Returns the id of the model, parent or component that declares a relationship."""
        tag = self._content(relationship, ".")[1][0]
        return (look_up(self.table, f"@{tag}") or "").partition(" ")[0]

    def is_a(self, model_id: str) -> bool:
        """Returns whether it is or extends any version of a model."""
        return look_up(self.table, lineage_key(model_id)) is not None

    def descends_from(self, model_id: str) -> bool:
        """Returns whether it is or extends this version of a model, or a later one."""
        name, _, version = model_id.partition(";")
        tags = re.findall(rf"\n@\w+ {re.escape(name)}(?:;([0-9.]+))? ", self.table)
        return self.is_a(name) and any(_numbers(tag) >= _numbers(version) for tag in tags)

    def lineage(self) -> list[str]:
        """Returns the ids, without versions, of all models that it is or extends."""
        return [key[1:] for key in keys_after(self.table, lineage_key(""), len(self.table))]

    def violation(self, path: str, rule: str) -> LedgerError:
        """Returns the MODEL_VIOLATION for a path; the rule continues the sentence."""
        detail = f"in {self.id}, {shortened(path, _PATH_LENGTH_MAX)} {rule}"
        return LedgerError(Code.MODEL_VIOLATION, detail)

    def _content(self, path: str, separator: str) -> tuple[str, list[str], list[str]]:
        """Returns the content that a path begins with: its name, its words, the other segments."""
        name, *rest = path.split(separator)
        words = self._words("", name, path)
        if rest and words[1] == "component":
            words = self._words(f"{name}/", rest[0], path)
            name = f"{name}{separator}{rest.pop(0)}"
        return name, words, rest

    def _words(self, scope: str, name: str, path: str) -> list[str]:
        value = look_up(self.table, scope + name)
        if value is None:
            raise self.violation(path, _undefined(self.table, scope, name))
        return value.split(" ")

    def _whole(self, kind: str, path: str, separator: str) -> list[str]:
        """Returns the words after the kind, of a content that has no parts with names."""
        name, words, rest = self._content(path, separator)
        if words[1] != kind:
            raise self.violation(name, _USES[words[1]])
        if rest:
            raise self.violation(path, f"is not defined; {name} is only used whole")
        return words[2:]


class ValueType(NamedTuple):
    """The values that a model allows at a path.

    Attributes:
        model: The model.
        path: The path, for errors.
        text: The type as the table has it, such as ``double`` or ``array:integer``.
    """

    model: CompiledModel
    path: str
    text: str

    def conform(self, value: CanonicalValue) -> CanonicalValue:
        """Returns the value to store, with doubles for ints where the model has doubles.

        Raises:
            LedgerError: MODEL_VIOLATION.
        """
        try:
            return _conform(self.model.table, self.text, value)
        except _MisfitError as misfit:
            raise self.model.violation(self.path + misfit.below, misfit.rule) from None

    def part(self, key: str) -> ValueType:
        """Returns the type of an object's field or a map's entry, or raises MODEL_VIOLATION."""
        kind, _, inner = self.text.partition(":")
        path = f"{self.path}/{key}"
        if kind == "map":
            return ValueType(self.model, path, inner)
        if kind != "object":
            raise self.model.violation(path, "is not defined; only objects and maps have parts")
        text = look_up(self.model.table, f"#{inner}/{key}")
        if text is None:
            raise self.model.violation(path, _undefined(self.model.table, f"#{inner}/", key))
        return ValueType(self.model, path, text)


class CommandTypes(NamedTuple):
    """The types of the values that a command's request and answer carry; None: no value."""

    request: ValueType | None
    response: ValueType | None


class RelationshipRule(NamedTuple):
    """A model's rule for its relationships of one name.

    Attributes:
        model: The model.
        name: The name.
        target: The model that every target is or extends, in any version; None: any twin.
        max_multiplicity: The most targets; None: no limit of its own.
    """

    model: CompiledModel
    name: str
    target: str | None
    max_multiplicity: int | None

    def check_target(self, target_id: str, target_model: CompiledModel | None) -> None:
        """Raises MODEL_VIOLATION unless a twin may be a target. It never names its model."""
        if self.target is not None and not (target_model and target_model.is_a(self.target)):
            wanted = shortened(self.target.partition(";")[0], 128)
            rule = f"needs a twin whose model is or extends {wanted}, which {target_id} is not"
            raise self.model.violation(self.name, rule)

    def check_count(self, count: int) -> None:
        """Raises MODEL_VIOLATION if a twin may not have `count` targets under this name."""
        if self.max_multiplicity is not None and count > self.max_multiplicity:
            rule = f"would have too many targets; its maxMultiplicity is {self.max_multiplicity}"
            raise self.model.violation(self.name, rule)


class _MisfitError(Exception):
    """A value that does not fit. Each list and map around it adds its step to the path."""

    def __init__(self, rule: str) -> None:
        self.rule = rule
        self.below = ""


def _misfit(expected: str, value: CanonicalValue) -> _MisfitError:
    return _MisfitError(f"must be {expected}, not {_KINDS_OF_VALUES[type(value)]}")


def _conform(table: Table, text: str, value: CanonicalValue) -> CanonicalValue:
    standard = STANDARD.get(text)
    if standard is None:
        kind, _, inner = text.partition(":")
        return _COMPLEX[kind](table, inner, value)
    fitted = standard.fit(value)
    if fitted is None:
        raise _misfit(standard.expected, value)
    return fitted


def _conform_array(table: Table, item_type: str, value: CanonicalValue) -> CanonicalValue:
    if type(value) is not list:
        raise _misfit("a list", value)
    items: list[CanonicalValue] = []
    try:
        for item in value:
            items.append(_conform(table, item_type, item))  # noqa: PERF401 - an error needs the count
    except _MisfitError as misfit:
        misfit.below = f"[{len(items)}]{misfit.below}"
        raise
    return items


def _conform_map(table: Table, item_type: str, value: CanonicalValue) -> CanonicalValue:
    return _conform_entries(table, lambda _key: item_type, value)


def _conform_object(table: Table, name: str, value: CanonicalValue) -> CanonicalValue:
    def field_type(key: str) -> str:
        text = look_up(table, f"#{name}/{escaped(key)}")
        if text is None:
            raise _MisfitError(_undefined(table, f"#{name}/", escaped(key)))
        return text

    return _conform_entries(table, field_type, value)


def _conform_entries(
    table: Table, type_at: Callable[[str], str], value: CanonicalValue
) -> CanonicalValue:
    if type(value) is not dict:
        raise _misfit("a map", value)
    entries: dict[str, CanonicalValue] = {}
    for key, item in value.items():
        try:
            entries[key] = _conform(table, type_at(key), item)
        except _MisfitError as misfit:
            misfit.below = f"/{escaped(key)}{misfit.below}"
            raise
    return entries


def _conform_enum(table: Table, name: str, value: CanonicalValue) -> CanonicalValue:
    scope = f"#{name}/"
    if (type(value) is int or type(value) is str) and look_up(
        table, scope + enum_word(value)
    ) == "":
        return value
    words = [shortened(key[len(scope) :], 40) for key in keys_after(table, scope, _LISTED_MAX + 1)]
    words[_LISTED_MAX:] = ["..."] * len(words[_LISTED_MAX:])
    raise _misfit(f"one of [{shortened(', '.join(words), 160)}]", value)


_COMPLEX: Final[dict[str, Callable[[Table, str, CanonicalValue], CanonicalValue]]] = {
    "array": _conform_array,
    "map": _conform_map,
    "object": _conform_object,
    "enum": _conform_enum,
}


def _undefined(table: Table, scope: str, name: str) -> str:
    """Returns the rule for an unknown name, with a near one among the few that begin alike."""
    letters = set(name.lower())
    for start in (name[:2], name[:1].swapcase() + name[1:2], name[:1]):
        for key in keys_after(table, scope + start, _LISTED_MAX):
            other = key[len(scope) :]
            slack = _DIFFERENCES_MAX - abs(len(other) - len(name))
            if slack >= 0 and "/" not in other and len(letters ^ set(other.lower())) <= slack:
                return f"is not defined (did you mean {other}?)"
    return "is not defined"


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".") if part]
