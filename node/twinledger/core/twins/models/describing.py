"""Describes registered models for people: their contents, types, units and differences.

Execution never uses this. Names and ids have a grammar, but a model's other texts are its author's,
so they leave this module quoted and short.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.core.ledger.untrusted import legible, legible_quote, printable, shortened
from twinledger.core.twins.models.records import ModelRecord
from twinledger.v1 import model_pb2
from twinledger.v1.model_pb2 import Model

_WORD: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}")
_TEXT_LENGTH_MAX: Final = 60
_LISTED_MAX: Final = 50


class Part(NamedTuple):
    """A content of a model: its path in a twin, and the model that defines it."""

    path: str
    content: model_pb2.Content
    model: Model

    @property
    def kind(self) -> str:
        """One of property, telemetry, command, relationship and component."""
        return self.content.WhichOneof("kind") or ""

    @property
    def type_text(self) -> str:
        """Its type, its request and response, or its target."""
        content = self.content
        if self.kind == "component":
            return content.component
        if self.kind == "relationship":
            most = content.relationship.max_multiplicity
            target = shortened(content.relationship.target, 128) or "any twin"
            fields = [self._field(field, nested=False) for field in content.relationship.properties]
            text = f"to {target}, at most {most}" if most else f"to {target}"
            return f"{text}, with {{{_listed(fields)}}}" if fields else text
        if self.kind == "command":
            ends = (("takes", content.command.request), ("returns", content.command.response))
            texts = [f"{verb} {self._field(end, nested=False)}" for verb, end in ends if end.name]
            return ", ".join(texts)
        return self._schema(self._quantity.schema, nested=False)

    def unit(self, keys: Sequence[str | int] = ()) -> str:
        """Returns the unit of its values, or of a field or entry inside them; empty if none."""
        unit = self.quantity_at(keys).unit
        return unit and _word(unit)

    def quantity_at(self, keys: Sequence[str | int]) -> model_pb2.Quantity:
        """Returns the schema and unit at the path `keys` inside its values; empty if none."""
        quantity = self._quantity
        if self.kind == "relationship" and keys:  # the first key names one of its properties
            named = (
                field.quantity
                for field in self.content.relationship.properties
                if field.name == keys[0]
            )
            quantity = next(named, quantity)
            keys = keys[1:]
        for key in keys:
            if not quantity.schema.HasField("complex"):
                return model_pb2.Quantity()
            schema = self.model.schemas[quantity.schema.complex]
            fields = (field.quantity for field in schema.object.fields if field.name == key)
            item = model_pb2.Quantity(schema=schema.array)
            quantity = item if isinstance(key, int) else next(fields, schema.map)
        return quantity

    def complex_schema(self, quantity: model_pb2.Quantity) -> model_pb2.ComplexSchema:
        """Returns the schema of one of its quantities; empty if that is a standard one."""
        if quantity.schema.HasField("complex"):
            return self.model.schemas[quantity.schema.complex]
        return model_pb2.ComplexSchema()

    @property
    def _quantity(self) -> model_pb2.Quantity:
        is_property = self.kind == "property"
        return self.content.property.quantity if is_property else self.content.telemetry

    def _field(self, field: model_pb2.Field, *, nested: bool) -> str:
        unit = f" in {_word(field.quantity.unit)}" if field.quantity.unit else ""
        return f"{field.name}: {self._schema(field.quantity.schema, nested=nested)}{unit}"

    def _schema(self, schema: model_pb2.Schema, *, nested: bool) -> str:
        """Lists the fields of one object only: schemas are shared, so all could be very many."""
        if not schema.HasField("complex"):
            return schema.standard
        inner = self.model.schemas[schema.complex]
        kind = inner.WhichOneof("kind") or ""
        if kind in ("array", "map"):
            item = inner.array if kind == "array" else inner.map.schema
            return f"{kind} of {self._schema(item, nested=nested)}"
        if nested:
            return kind
        if kind == "enum":
            return f"one of {_listed(map(_enum_value, inner.enum.values))}"
        return f"{{{_listed(self._field(field, nested=True) for field in inner.object.fields)}}}"


def own_parts(model: Model) -> list[Part]:
    """Returns the contents that a model itself defines."""
    return [Part(content.name, content, model) for content in model.contents]


def all_parts(model_id: str, models: Mapping[str, Model]) -> list[Part]:
    """Returns a model's contents, inherited ones first; a component is followed by its own.

    Args:
        model_id: The model.
        models: It, and all that it needs.
    """
    parts = []
    for part in _inherited(model_id, models, set()):
        parts.append(part)
        if part.kind == "component":
            for inner in _inherited(part.content.component, models, set()):
                separator = "." if inner.kind == "relationship" else "/"
                parts.append(inner._replace(path=f"{part.path}{separator}{inner.path}"))
    return parts


def parts_by_path(model_id: str, records: Mapping[str, ModelRecord]) -> dict[str, Part]:
    """Returns `all_parts` by path, given the records of the model and of all that it needs."""
    models = {key: record.model for key, record in records.items()}
    return {part.path: part for part in all_parts(model_id, models)}


def _inherited(model_id: str, models: Mapping[str, Model], seen: set[str]) -> Iterator[Part]:
    if model_id not in seen:
        seen.add(model_id)
        for parent in models[model_id].extends:
            yield from _inherited(parent, models, seen)
        yield from own_parts(models[model_id])


def unit_at(parts: Mapping[str, Part], path: str) -> str:
    """Returns the unit of a twin's property, given its model's parts by path; empty if none."""
    part, keys = part_at(parts, path)
    return part.unit(keys) if part else ""


def part_at(parts: Mapping[str, Part], path: str) -> tuple[Part | None, tuple[str, ...]]:
    """Returns the part that defines a twin's path, if any, and the rest of the path."""
    segments = path.split("/")
    for length in (2, 1):  # in a component, or not
        if part := parts.get("/".join(segments[:length])):
            return part, tuple(segments[length:])
    return None, ()


def label(texts: Sequence[model_pb2.LocalText]) -> str:
    """Returns a display name or description in English, or else in its first language, quoted."""
    return legible_quote(shortened(preferred_text(texts), 5 * _TEXT_LENGTH_MAX)) if texts else ""


def plain_label(texts: Sequence[model_pb2.LocalText]) -> str:
    """Returns a display name as `label` does, but short and unquoted, for a heading of its own."""
    return legible(printable(preferred_text(texts), _TEXT_LENGTH_MAX)) if texts else ""


def preferred_text(texts: Sequence[model_pb2.LocalText]) -> str:
    """Returns the English one of `texts`, or else the first, as its author wrote it."""
    english = (text for text in texts if text.language.partition("-")[0] == "en")
    return next(english, texts[0]).text


def difference(old: Model, new: Model) -> str:
    """Returns how a model differs from another, as the words that follow its name."""
    before, after = (
        {part.path: _meaning(part) for part in own_parts(model)} for model in (old, new)
    )
    paths = {
        "adds": [path for path in after if path not in before],
        "lacks": [path for path in before if path not in after],
        "changes": [path for path in after if before.get(path, after[path]) != after[path]],
    }
    clauses = [f"{verb} {_listed(verb_paths)}" for verb, verb_paths in paths.items() if verb_paths]
    if old.extends != new.extends:
        clauses.append("extends other models")
    return " and ".join(clauses) or "differs in texts, order, nested schemas or the DTDL version"


def _meaning(part: Part) -> tuple[object, ...]:
    return part.kind, part.type_text, part.unit(), part.content.property.writable


def _enum_value(entry: model_pb2.EnumValue) -> str:
    if entry.value.HasField("int_value"):
        return f"{entry.value.int_value} ({entry.name})"
    return legible_quote(shortened(entry.value.string_value, _TEXT_LENGTH_MAX))


def _word(text: str) -> str:
    return text if _WORD.fullmatch(text) else legible_quote(shortened(text, _TEXT_LENGTH_MAX))


def _listed(texts: Iterable[str]) -> str:
    items = list(texts)
    more = f" and {len(items) - _LISTED_MAX} more" if len(items) > _LISTED_MAX else ""
    return ", ".join(items[:_LISTED_MAX]) + more
