"""Writes a `Model` as a DTDL document, which `messages` turns into the same model again."""

from collections import Counter
from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import Any

from twinledger.client.dtdl import language
from twinledger.v1 import model_pb2 as pb


def document_of(model: pb.Model) -> dict[str, Any]:
    """Returns the interface of a valid model, ready for `json.dumps`.

    If the model came from DTDL, parsing the result gives an equal model. What the ledger does not
    store is left out, or made up where DTDL requires it: the ids of schemas that are used more
    than once, and the names of a map's key and value.
    """
    return _Writer(model).interface()


def _quantities(model: pb.Model) -> Iterator[pb.Quantity]:
    """Yields every use of a schema."""
    for content in model.contents:
        yield from (content.property.quantity, content.telemetry)
        fields = (content.command.request, content.command.response)
        yield from (field.quantity for field in (*fields, *content.relationship.properties))
    for schema in model.schemas:
        yield from (pb.Quantity(schema=schema.array), schema.map)
        yield from (field.quantity for field in schema.object.fields)


def _labels(labels: pb.Labels) -> dict[str, Any]:
    both = {"displayName": labels.display_name, "description": labels.description}
    return {key: _label(texts) for key, texts in both.items() if texts}


def _label(texts: Iterable[pb.LocalText]) -> str | dict[str, str]:
    by_language = {text.language: text.text for text in texts}
    return by_language["en"] if list(by_language) == ["en"] else by_language


def _without_empty(keys: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in keys.items() if value}


class _Writer:
    """Writes one model. A schema that is used more than once is defined once, under an id."""

    def __init__(self, model: pb.Model) -> None:
        self._model = model
        schemas = (quantity.schema for quantity in _quantities(model))
        uses = Counter(schema.complex for schema in schemas if schema.HasField("complex"))
        # The hash keeps these ids apart from those of every other model and version.
        stem = f"{model.id.partition(';')[0]}:schema_{sha256(model.id.encode()).hexdigest()[:8]}"
        self._ids = {use: f"{stem}_{use};1" for use in sorted(uses) if uses[use] > 1}

    def interface(self) -> dict[str, Any]:
        model = self._model
        context = f"dtmi:dtdl:context;{model.dtdl_version}"
        has_units = any(quantity.semantic_type for quantity in _quantities(model))
        needs_extension = has_units and model.dtdl_version == language.V3
        keys = {
            "@context": [context, language.QUANTITATIVE_TYPES] if needs_extension else context,
            "@id": model.id,
            "@type": "Interface",
            **_labels(model.labels),
            "extends": list(model.extends),
            "contents": [self._content(content) for content in model.contents],
            "schemas": [{"@id": name, **self._complex(at)} for at, name in self._ids.items()],
        }
        return {key: value for key, value in keys.items() if value != []}

    def _content(self, content: pb.Content) -> dict[str, Any]:
        named = {"name": content.name, **_labels(content.labels)}
        match content.WhichOneof("kind"):
            case "property":
                typed = self._typed("Property", named, content.property.quantity)
                return typed | _without_empty({"writable": content.property.writable})
            case "telemetry":
                return self._typed("Telemetry", named, content.telemetry)
            case "command":
                ends = {
                    end.name: self._field(f"Command{end.name.title()}", field)
                    for end, field in content.command.ListFields()
                }
                return {"@type": "Command", **named, **ends}
            case "relationship":
                rule = content.relationship
                keys = {
                    "target": rule.target,
                    "maxMultiplicity": rule.max_multiplicity,
                    "properties": [
                        self._field("Property", declared) for declared in rule.properties
                    ],
                }
                return {"@type": "Relationship", **named, **_without_empty(keys)}
            case _:
                return {"@type": "Component", **named, "schema": content.component}

    def _field(self, class_name: str, field: pb.Field) -> dict[str, Any]:
        named = {"name": field.name, **_labels(field.labels)}
        return self._typed(class_name, named, field.quantity)

    def _typed(self, class_name: str, named: dict[str, Any], of: pb.Quantity) -> dict[str, Any]:
        keys = {**named, "schema": self._schema(of.schema)}
        if of.semantic_type:
            return {"@type": [class_name, of.semantic_type], **keys, "unit": of.unit}
        # DTDL infers the other classes, and its two versions name some of them differently.
        return {"@type": class_name, **keys} if class_name in ("Property", "Telemetry") else keys

    def _schema(self, schema: pb.Schema) -> str | dict[str, Any]:
        if not schema.HasField("complex"):
            return schema.standard
        return self._ids.get(schema.complex) or self._complex(schema.complex)

    def _complex(self, position: int) -> dict[str, Any]:
        schema = self._model.schemas[position]
        match schema.WhichOneof("kind"):
            case "array":
                return {"@type": "Array", "elementSchema": self._schema(schema.array)}
            case "map":
                key = {"name": "key", "schema": "string"}
                value = self._typed("MapValue", {"name": "value"}, schema.map)
                return {"@type": "Map", "mapKey": key, "mapValue": value}
            case "enum":
                return _enum(schema.enum)
            case _:
                fields = [self._field("Field", field) for field in schema.object.fields]
                return {"@type": "Object", "fields": fields}


def _enum(enum: pb.EnumSchema) -> dict[str, Any]:
    has_ints = any(value.value.HasField("int_value") for value in enum.values)
    values = [
        {
            "name": value.name,
            "enumValue": value.value.int_value if has_ints else value.value.string_value,
            **_labels(value.labels),
        }
        for value in enum.values
    ]
    value_schema = "integer" if has_ints else "string"
    return {"@type": "Enum", "valueSchema": value_schema, "enumValues": values}
