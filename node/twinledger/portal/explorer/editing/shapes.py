"""The shape of a value, from a model or from the value itself. It decides a form's fields."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from twinledger.client.internal.writing import from_message
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.untrusted import legible, printable
from twinledger.core.twins.models import describing
from twinledger.core.twins.models.standard import STANDARD
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.v1.model_pb2 import ComplexSchema, EnumValue, Labels, Model, Quantity, Schema

PLAIN_KINDS: Final = {
    "string": "Text",
    "double": "Number",
    "long": "Whole number",
    "boolean": "Yes or no",
    "dateTime": "Date and time",
    "json": "JSON",
}
"""The kinds among which somebody chooses for a value without a model."""
_KINDS_OF_TYPES: Final[dict[type, str]] = {
    str: "string",
    float: "double",
    int: "long",
    bool: "boolean",
    Timestamp: "dateTime",
}
_SCALARS: Final = frozenset({*_KINDS_OF_TYPES.values(), "integer", "float", "date", "time"})
_YES_OR_NO: Final = (("Yes", True), ("No", False))
_EXAMPLES: Final = {
    "string": "text",
    "boolean": True,
    "double": 1.5,
    "float": 1.5,
    "date": "2026-03-01",
    "time": "08:30:00",
    "dateTime": "2026-03-01T08:30:00Z",
    "duration": "PT2H",
}
_EXAMPLE_DEPTH: Final = 3
_EXAMPLE_MAX: Final = 200
_ROOM: Final = 1_000
_FIELD_COST: Final = 10
_NAME_MAX: Final = 60


@dataclass(frozen=True, slots=True)
class Shape:
    """The values that a field, or a group of fields, takes.

    Attributes:
        kind: A standard schema of DTDL without parts, `choice`, `object` or `json`.
        label: Its name for people.
        description: The model's description.
        unit: Its unit in DTDL.
        expected: For JSON, what the model wants.
        choices: The words and the value of each option.
        fields: An object's fields, by name.
        misfit: The code of a value that is of another kind.
        path: The path of a whole value in its model.
    """

    kind: str
    label: str
    description: str = ""
    unit: str = ""
    expected: str = ""
    choices: tuple[tuple[str, CanonicalValue], ...] = ()
    fields: Mapping[str, "Shape"] = field(default_factory=dict)
    misfit: Code = Code.BAD_VALUE
    path: str = ""


def plain(kind: str, label: str) -> Shape:
    """Returns the shape of a kind that needs no definition."""
    return Shape("choice", label, choices=_YES_OR_NO) if kind == "boolean" else Shape(kind, label)


def kind_of(value: CanonicalValue) -> str:
    """Returns the one of `PLAIN_KINDS` that keeps a value's type."""
    return _KINDS_OF_TYPES.get(type(value), "json")


class Shapes:
    """Makes the shapes of one form.

    A model's schemas are shared, so a small one can describe millions of fields. Once the form is
    full, objects and enums are therefore entered as JSON.
    """

    def __init__(self, model: Vocabulary) -> None:
        self._model, self._room = model, _ROOM

    def of_key(self, key: str) -> Shape | None:
        """Returns the shape of `reported/PATH` or `telemetry/SERIES`; None if it is undefined."""
        part, keys = describing.part_at(self._model.parts, path := key.partition("/")[2])
        if part is None or not (quantity := part.quantity_at(keys)).schema.WhichOneof("kind"):
            return None
        shape = replace(self._of_quantity(part.model, quantity, self._model.name(key)), path=path)
        return shape if keys else _with_description(shape, part.content.labels)

    def of_request(self, command: describing.Part) -> Shape | None:
        """Returns the shape of a command's value; None if it takes none."""
        request = command.content.command.request
        if not request.name:
            return None
        label = describing.plain_label(request.labels.display_name) or request.name
        shape = self._of_quantity(command.model, request.quantity, label)
        return _with_description(replace(shape, path=command.path), request.labels)

    def of_value(self, value: CanonicalValue, label: str) -> Shape:
        """Returns the shape that keeps the types in a value without a model."""
        if isinstance(value, dict) and value and self._takes(_FIELD_COST * len(value)):
            fields = {
                name: self.of_value(inner_value, printable(name, _NAME_MAX) or "(no name)")
                for name, inner_value in value.items()
            }
            return Shape("object", label, fields=fields)
        return plain(kind_of(value), label)

    def _of_quantity(self, model: Model, quantity: Quantity, label: str) -> Shape:
        name = quantity.schema.standard
        unit = printable(quantity.unit, _NAME_MAX)
        if quantity.schema.HasField("complex"):
            return self._of_complex(model, model.schemas[quantity.schema.complex], label)
        if name in _SCALARS or name == "duration":
            return replace(plain(name, label), unit=unit, misfit=Code.MODEL_VIOLATION)
        return Shape("json", label, expected=STANDARD[name].expected)

    def _of_complex(self, model: Model, schema: ComplexSchema, label: str) -> Shape:
        values, fields = schema.enum.values, schema.object.fields
        if values and self._takes(len(values)):
            return Shape("choice", label, choices=tuple(map(_choice, values)))
        if fields and self._takes(_FIELD_COST * len(fields)):
            shapes = {}
            for object_field in fields:
                name = describing.plain_label(object_field.labels.display_name) or object_field.name
                shape = self._of_quantity(model, object_field.quantity, name)
                shapes[object_field.name] = _with_description(shape, object_field.labels)
            return Shape("object", label, fields=shapes)
        kind = {"array": "a list", "enum": "a value"}.get(schema.WhichOneof("kind") or "", "a map")
        example = json.dumps(_example(model, schema, _EXAMPLE_DEPTH), ensure_ascii=False)
        return Shape("json", label, expected=f"{kind} like {printable(example, _EXAMPLE_MAX)}")

    def _takes(self, cost: int) -> bool:
        fits = cost <= self._room
        self._room -= cost if fits else 0
        return fits


def _example(model: Model, schema: ComplexSchema, depth: int) -> object:
    """Returns a short value of a schema, as JSON has it."""

    def of(inner: Schema) -> object:
        if not inner.HasField("complex"):
            return _EXAMPLES.get(inner.standard, 1)
        return _example(model, model.schemas[inner.complex], depth - 1) if depth else "…"

    match schema.WhichOneof("kind"):
        case "array":
            return [of(schema.array)]
        case "enum":
            return next((from_message(value.value) for value in schema.enum.values), "…")
        case "map":
            return {"name": of(schema.map.schema)}
    return {map_field.name: of(map_field.quantity.schema) for map_field in schema.object.fields[:2]}


def description_of(labels: Labels) -> str:
    """Returns a model's description of something, without the quotes that a terminal needs."""
    return describing.label(labels.description)[1:-1]


def _with_description(shape: Shape, labels: Labels) -> Shape:
    return replace(shape, description=description_of(labels))


def _choice(entry: EnumValue) -> tuple[str, CanonicalValue]:
    words = describing.plain_label(entry.labels.display_name) or legible(entry.name)
    return words, from_message(entry.value)
