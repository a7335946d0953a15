"""The types that a model gives to the properties of its relationships. It is pure."""

from collections.abc import Mapping, Sequence
from enum import Enum

from twinledger.inputs.times import rfc_3339
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.ledger.names import Section
from twinledger.ledger.values import from_wire
from twinledger.twins.models import CompiledModel, ModelRecord, ValueType, compile_model, read_model
from twinledger.twins.models.definition import relationship_lines
from twinledger.twins.models.describing import Part, part_at, parts_by_path
from twinledger.twins.models.standard import STANDARD
from twinledger.twins.models.table import Table, escaped, look_up, table_of
from twinledger.v1 import model_pb2


class RelationshipTypes:
    """Looks up those types as the ledger does, given a model and its parts by path."""

    def __init__(self, model: CompiledModel, parts: Mapping[str, Part]) -> None:
        self._model = model
        self._parts = parts
        self._tables: dict[str, Table] = {}

    def type_of(self, name: str, key: str) -> ValueType:
        """Returns the type of one property of a relationship, or raises MODEL_VIOLATION."""
        self._model.relationship_rule(name)
        part, path = self._parts[name], f"{name}/{escaped(key)}"
        if part.model.id not in self._tables:
            self._tables[part.model.id] = table_of(relationship_lines(part.model))
        text = look_up(self._tables[part.model.id], f"{part.content.name}/{escaped(key)}")
        if text is None:
            raise self._model.violation(path, "is not defined as a property of this relationship")
        return ValueType(self._model, path, text)


class Slot(Enum):
    """The places in a model that take a value."""

    REPORTED = "reported"
    DESIRED = "desired"
    SERIES = "series"
    REQUEST = "request"
    RESPONSE = "response"
    RELATIONSHIP = "relationship"
    """A property of a relationship, whose path is NAME/KEY."""


class ResolvedModel:
    """A model with all that it inherits and contains, ready to fit values."""

    def __init__(self, parts: Mapping[str, Part], compiled: CompiledModel) -> None:
        self.parts = parts
        self.compiled = compiled
        self._relationships = RelationshipTypes(compiled, parts)

    @classmethod
    def of(cls, model_id: str, records: Mapping[str, ModelRecord]) -> "ResolvedModel":
        """Builds it from its record and those that it needs, the needed first."""
        compiled: dict[str, CompiledModel] = {}
        for key, record in records.items():
            compiled[key] = compile_model(read_model(record.model), compiled.get)
        return cls(parts_by_path(model_id, records), compiled[model_id])

    def type_of(self, slot: Slot, path: str) -> ValueType | None:
        """Returns the type at a path, or raises MODEL_VIOLATION. A command may have none."""
        match slot:
            case Slot.SERIES:
                return self.compiled.series_type(path)
            case Slot.REQUEST:
                return self.compiled.command_types(path).request
            case Slot.RESPONSE:
                return self.compiled.command_types(path).response
            case Slot.RELATIONSHIP:
                return self._relationships.type_of(*path.split("/", 1))
        return self.compiled.property_type(Section(slot.value), path)

    def fit(self, slot: Slot, path: str, value: CanonicalValue) -> CanonicalValue:
        """Returns a value as the ledger stores it at a path, or raises MODEL_VIOLATION."""
        if (value_type := self.type_of(slot, path)) is None:
            return value
        named = enum_values(value, self.parts, path, is_answer=slot is Slot.RESPONSE)
        return value_type.conform(named)


def enum_values(
    value: CanonicalValue, parts: Mapping[str, Part], path: str, *, is_answer: bool = False
) -> CanonicalValue:
    """Returns a value of a property, series or command with values for names, at any depth.

    A text that is one value of an enum and the name of another stays as it is.
    """
    part, keys = part_at(parts, path)
    if part is None:
        return value
    command = part.content.command
    field = command.response if is_answer else command.request
    quantity = field.quantity if part.kind == "command" else part.quantity_at(keys)
    return _translated(value, quantity.schema, part.model.schemas)


def _translated(
    value: CanonicalValue, schema: model_pb2.Schema, schemas: Sequence[model_pb2.ComplexSchema]
) -> CanonicalValue:
    if schema.standard == "dateTime" and isinstance(value, str):
        stays = STANDARD["dateTime"].fit(value) or value.removeprefix("-").isdecimal()
        return value if stays else rfc_3339(value) or value
    if not schema.HasField("complex"):
        return value
    inner = schemas[schema.complex]
    if isinstance(value, list):
        return [_translated(item, inner.array, schemas) for item in value]
    if isinstance(value, dict):
        fields = {each.name: each.quantity.schema for each in inner.object.fields}
        return {
            key: _translated(item, fields.get(key, inner.map.schema), schemas)
            for key, item in value.items()
        }
    if not isinstance(value, str):
        return value
    named = {each.name: from_wire(each.value, WIDEST_LIMITS) for each in inner.enum.values}
    return value if value in named.values() else named.get(value, value)
