"""Fits a value to a model: gives it the type and the unit that the ledger stores at its path.

A value that fits stays as it is. Any other gets the form that means the same, if there is one:
an enum's value for its name, an integer for 3.0, RFC 3339 for another time with a zone. Only a
value that was read from untyped text may change its kind, since that kind was a guess.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from twinledger.core.inputs.times import rfc_3339
from twinledger.core.inputs.values import BOOLEANS
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import value_from_json
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import printable
from twinledger.core.ledger.values import from_wire
from twinledger.core.twins.models import CompiledModel, ValueType, compile_model, read_model
from twinledger.core.twins.models.definition import relationship_lines
from twinledger.core.twins.models.describing import Part, all_parts, part_at
from twinledger.core.twins.models.standard import STANDARD
from twinledger.core.twins.models.table import Table, escaped, look_up, table_of
from twinledger.v1.model_pb2 import ComplexSchema, Model, Quantity, Schema

if TYPE_CHECKING:
    from twinledger.core.inputs import numerals, units
else:
    numerals = deferred("twinledger.core.inputs.numerals")
    units = deferred("twinledger.core.inputs.units")

NUMERIC: Final = ("double", "float", "integer", "long")
_EXACT_MAX: Final = 2**53
"""A larger double may be whole only because it was rounded."""
_PATHS_KEPT: Final = 1024


class Slot(StrEnum):
    """The places in a model that take a value."""

    REPORTED = "reported"
    DESIRED = "desired"
    SERIES = "series"
    REQUEST = "request"
    RESPONSE = "response"
    RELATIONSHIP = "relationship"
    """A property of a relationship, whose path is NAME/KEY."""


class Target(NamedTuple):
    """One place that takes a value: a path of a model, or a field of a form.

    Attributes:
        path: Its path, whose name may say that a temperature is a difference.
        unit: Its unit; empty if it has none.
        schema: Its schema, which may refer to the `schemas` of its model.
        conform: Returns a value as it is stored, or raises if it does not fit as it is.
    """

    path: str
    unit: str
    schema: Schema
    schemas: Sequence[ComplexSchema]
    conform: Callable[[CanonicalValue], CanonicalValue]

    @classmethod
    def standard(cls, kind: str, path: str, unit: str, misfit: Code) -> "Target":
        """Returns the target of a standard schema, which needs no model."""

        def conform(value: CanonicalValue) -> CanonicalValue:
            if (stored := STANDARD[kind].fit(value)) is None:
                raise LedgerError(misfit, f"it is not {STANDARD[kind].expected}")
            return stored

        return cls(path, unit, Schema(standard=kind), (), conform)

    def fit(
        self, value: CanonicalValue, unit: str = "", text: str = "", *, quotes: bool = False
    ) -> CanonicalValue:
        """See `ResolvedModel.fit`.

        The error names the converted number only with `quotes`, or if the unit was in the text.
        Otherwise it names no value, so that the rows of a table can be counted under one cause.
        """
        if text and value == text and self.schema.standard in NUMERIC:
            value, own_unit = _measure(text, takes_unit=bool(self.unit))
            unit = own_unit or unit
            quotes = bool(own_unit)
        if unit:
            value = units.converted_at(self.path, value, unit, self.unit)
        try:
            return self.conform(value)
        except LedgerError:
            value = _adapted(value, self.schema, self.schemas, text)
        try:
            return self.conform(value)
        except LedgerError as error:
            if not (quotes and unit):
                raise
            fields = {**error.fields, "converted": f"{value!r} {self.unit}"}
            detail = f"{error.detail}. It comes to {fields['converted']}"
            raise LedgerError(error.code, detail, fields=fields) from None


class ResolvedModel:
    """A model with all that it inherits and contains, ready to fit values."""

    def __init__(
        self, model_id: str, models: Mapping[str, Model], known: dict[str, CompiledModel]
    ) -> None:
        """`models` has the model and all that it needs. `known` caches their compiled forms.

        Raises:
            LedgerError: as the ledger would if the model were registered.
        """
        begun = set[str]()  # a model that is not registered yet may need itself

        def compiled(needed_id: str) -> CompiledModel | None:
            if needed_id in models and needed_id not in known and needed_id not in begun:
                begun.add(needed_id)
                known[needed_id] = compile_model(read_model(models[needed_id]), compiled)
            return known.get(needed_id)

        compiled(model_id)
        self.compiled: CompiledModel = known[model_id]
        self.parts: Mapping[str, Part] = {part.path: part for part in all_parts(model_id, models)}
        self._relationship_tables: dict[str, Table] = {}
        self.type_of: Callable[[Slot, str], ValueType | None] = lru_cache(_PATHS_KEPT)(
            self._type_of
        )
        self.unit_of: Callable[[Slot, str], str] = lru_cache(_PATHS_KEPT)(self._unit_of)
        self._targets = lru_cache(_PATHS_KEPT)(self._target)

    def _type_of(self, slot: Slot, path: str) -> ValueType | None:
        """Returns the type at a path, or raises MODEL_VIOLATION. A command may have none."""
        match slot:
            case Slot.SERIES:
                return self.compiled.series_type(path)
            case Slot.REQUEST:
                return self.compiled.command_types(path).request
            case Slot.RESPONSE:
                return self.compiled.command_types(path).response
            case Slot.RELATIONSHIP:
                return self._relationship_type(*path.split("/", 1))
        return self.compiled.property_type(Section(slot.value), path)

    def _relationship_type(self, name: str, key: str) -> ValueType:
        self.compiled.relationship_rule(name)
        part = self.parts[name]
        path = f"{name}/{escaped(key)}"
        tables = self._relationship_tables
        if part.model.id not in tables:
            tables[part.model.id] = table_of(relationship_lines(part.model))
        text = look_up(tables[part.model.id], f"{part.content.name}/{escaped(key)}")
        if text is None:
            raise self.compiled.violation(path, "is not defined as a property of this relationship")
        return ValueType(self.compiled, path, text)

    def _unit_of(self, slot: Slot, path: str) -> str:
        """Returns the unit at a path; empty if it has none."""
        return printable(_declared(self.parts, slot, path)[0].unit, 64)

    def word_kind(self, slot: Slot, path: str) -> type | None:
        """Returns str for a string, and the type of an enum's values; None for other schemas."""
        quantity, schemas = _declared(self.parts, slot, path)
        if not quantity.schema.HasField("complex"):
            return str if quantity.schema.standard == "string" else None
        entries = schemas[quantity.schema.complex].enum.values
        return type(from_wire(entries[0].value, WIDEST_LIMITS)) if entries else None

    def lost_text(self, slot: Slot, path: str, value: CanonicalValue) -> str:
        """Returns a text for `fit` where the real one is gone; empty if its digits may differ."""
        is_flag = type(value) is float and value in (0, 1) and not self.word_kind(slot, path)
        return str(value) if is_flag or type(value) in (int, Timestamp) else ""

    def takes(self, slot: Slot, path: str, value: CanonicalValue) -> bool:
        """Returns whether the ledger accepts a value as it is."""
        try:
            if value_type := self.type_of(slot, path):
                value_type.conform(value)
        except LedgerError:
            return False
        return True

    def fit(
        self, slot: Slot, path: str, value: CanonicalValue, *, unit: str = "", text: str = ""
    ) -> CanonicalValue:
        """Returns a value as the ledger stores it at a path.

        Args:
            slot: The kind of path.
            path: The path.
            value: The value.
            unit: The unit that its source states. It is converted if the model has one too.
            text: The untyped text that it was read from, such as an argument or a cell.

        Raises:
            LedgerError: MODEL_VIOLATION or UNIT_MISMATCH.
        """
        target = self._targets(slot, path)
        return target.fit(value, unit, text) if target else value

    def _target(self, slot: Slot, path: str) -> Target | None:
        if (value_type := self.type_of(slot, path)) is None:
            return None
        quantity, schemas = _declared(self.parts, slot, path)
        unit = quantity.unit and self.unit_of(slot, path)
        return Target(path, unit, quantity.schema, schemas, value_type.conform)


def _declared(
    parts: Mapping[str, Part], slot: Slot, path: str
) -> tuple[Quantity, Sequence[ComplexSchema]]:
    """Returns the schema and unit at a path, and the schemas that it may refer to."""
    part, keys = part_at(parts, path)
    if part is None:
        return Quantity(), ()
    command = part.content.command
    field = command.response if slot is Slot.RESPONSE else command.request
    return field.quantity if part.kind == "command" else part.quantity_at(keys), part.model.schemas


def _measure(text: str, *, takes_unit: bool) -> tuple[CanonicalValue, str]:
    """Reads a text that must be a number, such as +5, 12,5 or 212 °F. Any other stays a text."""
    measure = numerals.read_measure(text, takes_comma=True)
    if measure:
        number, unit = measure
        if takes_unit or not unit:
            return value_from_json(number), unit
    return text, ""


def _adapted(
    value: CanonicalValue, schema: Schema, schemas: Sequence[ComplexSchema], text: str = ""
) -> CanonicalValue:
    """Returns a value in the form that a schema asks for, at any depth, or else unchanged."""
    if not schema.HasField("complex"):
        return _standard_form(_retyped(value, schema.standard, text), schema.standard)
    inner = schemas[schema.complex]
    if isinstance(value, list):
        return [_adapted(item, inner.array, schemas) for item in value]
    if isinstance(value, dict):
        fields = {field.name: field.quantity.schema for field in inner.object.fields}
        return {
            key: _adapted(item, fields.get(key, inner.map.schema), schemas)
            for key, item in value.items()
        }
    named = {entry.name: from_wire(entry.value, WIDEST_LIMITS) for entry in inner.enum.values}
    word = _retyped(value, "string", text)
    # A text that is one value of an enum and the name of another is the value.
    if isinstance(word, str) and (word in named or word in named.values()):
        return word if word in named.values() else named[word]
    if value == text:
        value, _ = _measure(text, takes_unit=False)
    return _standard_form(value, "integer")


def _standard_form(value: CanonicalValue, kind: str) -> CanonicalValue:
    """Returns a value in the form that a standard schema asks for, or else unchanged."""
    if kind in ("integer", "long") and isinstance(value, float):
        return int(value) if value.is_integer() and abs(value) <= _EXACT_MAX else value
    if kind == "time" and isinstance(value, str) and re.fullmatch(r"\d?\d:\d\d", value):
        return f"{value:0>5}:00"
    if kind == "dateTime" and isinstance(value, str):
        is_count = value.removeprefix("-").isdecimal()
        if not is_count and not STANDARD[kind].fit(value):
            return rfc_3339(value) or value
    return value


def _retyped(value: CanonicalValue, kind: str, text: str) -> CanonicalValue:
    """Returns what an untyped text means, now that the kind of its value is known."""
    match kind if text else None, value:
        case "string", int() | float():  # booleans too; not null, which is an attempt to delete
            return text
        case "boolean", 0 | 1:
            return bool(value)
        case "boolean", str():
            return BOOLEANS.get(text.lower(), value)
        case "dateTime", str(quoted):  # also microseconds in quotes
            return rfc_3339(quoted) or value
        case "date", Timestamp() as time:  # a spreadsheet has no type for dates
            return time.isoformat().removesuffix("T00:00:00Z")
    return value
