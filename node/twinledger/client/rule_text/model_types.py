"""The types that a model gives to the paths of a rule."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from twinledger.client.rule_text.expressions import PREVIOUS_WORDS
from twinledger.client.rule_text.problems import cite, suggestion
from twinledger.core.inputs.fitting import ResolvedModel
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.models import ValueType
from twinledger.core.twins.models.describing import unit_at
from twinledger.core.twins.models.table import escaped
from twinledger.core.twins.rules.expressions import BEFORE, RELATED, related_path
from twinledger.core.twins.rules.printing import SECTIONS, print_path
from twinledger.v1.model_pb2 import Model

_SUGGESTIONS_MAX: Final = 20
"""Each goes through all names of a model, and no more problems than these are reported."""
_KINDS: Final = {
    "boolean": "bool",
    "array": "list",
    **dict.fromkeys(("integer", "long"), "int"),
    **dict.fromkeys(("double", "float"), "double"),
    **dict.fromkeys(("string", "date", "time", "duration"), "string"),
    "dateTime": "any",  # a timestamp or a text
}
"""The kinds of value by DTDL's schemas. All others but enums are maps."""


@frozen
class Type:
    """The type of an expression.

    Attributes:
        kind: A type's name in the table of functions; ``any`` if only execution will know.
        item: The type of a list's items or of a map's values, if they are known to have one.
        schema: The model's own type, for a value that is read from a twin.
        constant: Its value alone in a tuple, if it is always the same and no duration.
    """

    kind: str
    item: Type | None = None
    schema: ValueType | None = None
    constant: tuple[CanonicalValue] | None = None

    @property
    def schema_name(self) -> str:
        """The text of its schema, such as ``dateTime``; empty if it has none."""
        return "" if self.schema is None else self.schema.text

    def __str__(self) -> str:
        return self.kind if self.item is None else f"{self.kind} of {self.item}"


ANY: Final = Type("any")


def type_of(schema: ValueType) -> Type:
    """Returns the type of the values that a model's schema allows."""
    term, _, inner = schema.text.partition(":")
    if term == "enum":
        return Type("string" if f'\n#{inner}/"' in schema.model.table else "int", None, schema)
    item = type_of(schema._replace(text=inner)) if term in ("array", "map") else None
    return Type(_KINDS.get(term, "map"), item, schema)


class TwinModel:
    """A twin's model, asked with the paths of rules. Its methods raise MODEL_VIOLATION."""

    def __init__(self, model_id: str, models: Mapping[str, Model]) -> None:
        """Compiles a model from `models`, which has all that it needs."""
        resolved = ResolvedModel(model_id, models, {})
        self.compiled: Final = resolved.compiled
        self._parts: Final = resolved.parts
        self._suggestions_left = _SUGGESTIONS_MAX
        self._models: Final = models
        self._targets: Final[dict[str, TwinModel]] = {}

    def has(self, name: str) -> bool:
        """Returns whether it has a property, a series or a component of this name."""
        return name in self._parts and self._parts[name].kind not in ("command", "relationship")

    def target_id(self, relationship: str) -> str:
        """Returns the model that a relationship names for its targets; empty if there is none."""
        part = self._parts.get(relationship)
        return part.content.relationship.target if part else ""

    def target(self, relationship: str) -> TwinModel | None:
        """Returns that model, if it is known."""
        model_id = self.target_id(relationship)
        if model_id in self._models and model_id not in self._targets:
            self._targets[model_id] = TwinModel(model_id, self._models)
        return self._targets.get(model_id)

    def series(self) -> list[str]:
        """Returns the paths of its telemetry."""
        return [path for path, part in self._parts.items() if part.kind == "telemetry"]

    def unit(self, path: str) -> str:
        """Returns the unit at a path with its section; empty if it has none."""
        return unit_at(self._parts, path.partition("/")[2])

    def read_type(self, path: str) -> Type:
        """Returns the type of what a rule reads at a path with its section."""
        section, _, rest = path.partition("/")
        name, keys = self._content(rest, "property", "telemetry")
        is_series = self._parts[name].kind == "telemetry"
        if is_series != (section == "telemetry"):
            kind, right = ("telemetry", "telemetry") if is_series else ("a property", "reported")
            raise self._violation(name, f"is {kind}; write {print_path(f'{right}/{rest}')}")
        if is_series:
            result = type_of(self.compiled.series_type(name))
        else:
            result = type_of(self.compiled.property_type(Section(section), name))
        for key in keys:
            result = part_type(result, key)
        return result

    def written_schema(self, path: str) -> ValueType:
        """Returns the schema of a property that a rule sets."""
        section, _, rest = path.partition("/")
        self._content(rest, "property")
        return self.compiled.property_type(Section(section), rest)

    def request_schema(self, command: str) -> ValueType | None:
        """Returns the schema of a command's value; None if it takes none."""
        self._content(command, "command")
        return self.compiled.command_types(command).request

    def require_relationship(self, name: str) -> None:
        """Raises unless the model has this relationship."""
        self._content(name, "relationship")

    def change_in(self, other: TwinModel, path: str) -> str:
        """Returns words such as ``lacks flow`` if one of its paths differs in another model."""
        old = self.meaning(path)
        new = other.meaning(path)
        if old in ("", new):
            return ""
        name = print_path(path)
        return f"has {name} as {new}, not as {old}" if new else f"lacks {name}"

    def meaning(self, path: str) -> str:
        """Returns the type and unit at a path, as far as they concern a rule; else nothing."""
        section, _, name = path.partition("/")
        with suppress(LedgerError):
            if section == "relationship":
                self.require_relationship(name)
                return section
            if section == "command":
                schema = self.request_schema(name)
                return f"a command with {schema.text.partition(':')[0] if schema else 'no value'}"
            if section in SECTIONS:
                unit = self.unit(path)
                in_unit = f" in {unit}" if unit else ""
                return shortened(f"{self.read_type(path)}{in_unit}", 100)
        return ""

    def _content(self, path: str, *kinds: str) -> tuple[str, list[str]]:
        """Returns the content of one of these kinds that a path begins with, and the rest."""
        name, *rest = path.split("/")
        if rest and name in self._parts and self._parts[name].kind == "component":
            name = f"{name}/{rest.pop(0)}"
        part = self._parts.get(name)
        if part is not None and part.kind in kinds:
            return name, rest
        known = [path.replace("/", ".") for path, part in self._parts.items() if part.kind in kinds]
        listed = shortened(", ".join(known), 200)
        if part is None and "telemetry" in kinds:  # a value is expected, as in `state == off`
            listed += ", or a text in quotes"
        self._suggestions_left -= 1
        hint = suggestion(name.replace("/", "."), known if self._suggestions_left >= 0 else ()) or (
            f"; write one of {listed}" if known else "; the model has none"
        )
        wanted = " or ".join(kinds)
        fault = f"is no {wanted}" if part is None else f"is its {part.kind}, not a {wanted}"
        raise self._violation(name, fault + hint)

    def _violation(self, name: str, rule: str) -> LedgerError:
        return self.compiled.violation(name.replace("/", "."), rule)


def own_path(read: str) -> str:
    """Returns the path of a read inside its twin: without ``before/`` or ``related/NAME/``."""
    return related_path(read)[1] if read.startswith(RELATED) else read.removeprefix(BEFORE)


def relationship_of(read: str) -> str:
    """Returns the relationship through which a value is read; empty for the twin's own."""
    return related_path(read)[0] if read.startswith(RELATED) else ""


def previous_advice(read: str, *, is_second: bool) -> str:
    """Returns words to add if a read looks like a try at a previous value, such as ``old.x``."""
    section, first, *rest = read.split("/")
    if section != "reported" or first not in PREVIOUS_WORDS or not rest:
        return ""
    path = "/".join(rest)
    if first != "before" and is_second:
        return f"; for the previous value write before.{print_path(path)}"
    needs = '"edition 2"' if is_second else '"edition 2", which needs protocol 2,'
    whole = path if rest[0] in SECTIONS or not is_second else f"reported/{path}"
    return f"; for the previous value write {needs} and before.{print_path(whole)}"


def part_type(whole: Type, key: str) -> Type:
    """Returns the type of a field or entry, or raises MODEL_VIOLATION."""
    if whole.schema is not None and whole.schema.text.startswith("object:"):
        return type_of(whole.schema.part(escaped(key)))
    if whole.kind not in ("map", "any"):
        detail = f"a value of type {whole} has no field {cite(key)}; only a map has fields"
        raise LedgerError(Code.MODEL_VIOLATION, detail)
    return whole.item or ANY
