"""A model's own words for its twins: display names, the names of enum values, and units.

Load a `Vocabulary` within a query; it then needs no database. Where the model has no word, or
the twin no model, the technical name stands in. The words are their author's, and no proof shows
them.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from twinledger.client.internal.writing import from_message
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.twins.models.describing import Part, plain_label, unit_at
from twinledger.mirror.graphs.coordinates import on_globe
from twinledger.mirror.reading.models import models_of, path_label, schema_at
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import atlas, words
from twinledger.v1.model_pb2 import ComplexSchema

_SECTIONS: Final = ("reported", "desired", "telemetry")
_CHOICES_MAX: Final = 50
_FIELDS_MAX: Final = 8
_COORDINATES: Final = 2


@dataclass(frozen=True, slots=True)
class Vocabulary:
    """The words of one model. A `key` is ``reported/PATH``, ``telemetry/SERIES``, or a bare path.

    Attributes:
        model: The model's id, or a free label. A model never changes, so only this is compared.
        label: The model's display name; empty if it has none.
        parts: Its contents by path, with the inherited ones.
    """

    model: str = ""
    label: str = field(default="", compare=False)
    parts: Mapping[str, Part] = field(default_factory=dict, compare=False)

    @property
    def kind(self) -> str:
        """`Battery pack`, or else `Pack`."""
        return self.label or words.model(self.model)

    def name(self, key: str) -> str:
        """Returns `State of health` for `telemetry/soh`, and `Depth (desired)`."""
        if not (name := path_label(self.parts, _path(key))):
            return words.key(key)
        return f"{name} (desired)" if key.startswith("desired/") else name

    def relationship(self, name: str) -> str:
        """Returns a relationship's display name, or else `built into` for `builtInto`."""
        return path_label(self.parts, name) or words.relationship(name)

    def unit(self, key: str) -> str:
        """Returns the unit of DTDL, such as `kilowattHour`; empty if there is none."""
        return unit_at(self.parts, _path(key))

    def value(self, key: str, content: CanonicalValue) -> str:
        """Returns a value for a glance: `6.68 m`, `near Kassel, Germany`, or an enum's name."""
        named = self.enum_name(key, content) or self._object(key, content, self.value)
        return named or words.value(content, self.unit(key))

    def exact(self, key: str, content: CanonicalValue) -> str:
        """Returns a value with all its digits, or with its name: `Original (1)`."""
        stored = self._object(key, content, self.exact) or words.exact(content, self.unit(key))
        name = self.enum_name(key, content)
        if (point := on_globe(content)) and stored == atlas.coordinates(point):
            name = atlas.locality(point)
        return f"{name} ({stored})" if name and name.casefold() != stored.casefold() else stored

    def enum_name(self, key: str, content: CanonicalValue) -> str:
        """Returns the name of a value of an enum; empty for any other value.

        A text without a display name has none: it says enough itself.
        """
        return _enum_name(schema_at(self.parts, _path(key)), content)

    def argument(self, command: str, content: CanonicalValue) -> str:
        """Returns the value that a command carries, as `value` does."""
        if (part := self.parts.get(command)) is None:
            return words.value(content)
        quantity = part.content.command.request.quantity
        name = _enum_name(part.complex_schema(quantity), content)
        return name or words.value(content, quantity.unit)

    def fields(self, key: str) -> dict[str, str]:
        """Returns the display names of an object's fields by their names; each may be empty."""
        fields = schema_at(self.parts, _path(key)).object.fields
        return {
            object_field.name: plain_label(object_field.labels.display_name)
            for object_field in fields
        }

    def choices(self, key: str) -> list[str]:
        """Returns the first values of an enum as `exact` does; none for any other type."""
        values = schema_at(self.parts, _path(key)).enum.values
        first = [self.exact(key, from_message(value.value)) for value in values[:_CHOICES_MAX]]
        return [*first, "…"] if len(values) > _CHOICES_MAX else first

    def is_enum(self, key: str) -> bool:
        """Returns whether a key's values are codes, of which a mean or a scale says nothing."""
        return schema_at(self.parts, _path(key)).HasField("enum")

    def _object(
        self, key: str, content: CanonicalValue, write: Callable[[str, CanonicalValue], str]
    ) -> str:
        """Returns `(Length 13.4 m, Wall Foam)` for a small, flat object of the model; else ""."""
        if not isinstance(content, dict) or not 0 < len(content) <= _FIELDS_MAX:
            return ""
        if len(content) == _COORDINATES and on_globe(content):
            return ""
        labels = self.fields(key)
        if any(
            name not in labels or isinstance(inner, list | dict) for name, inner in content.items()
        ):
            return ""
        texts = (
            f"{label or name} {write(f'{key}/{name}', content[name])}"
            for name, label in labels.items()
            if name in content
        )
        return f"({', '.join(texts)})"


PLAIN: Final = Vocabulary()
"""The words for a twin without a model."""


def _enum_name(schema: ComplexSchema, content: CanonicalValue) -> str:
    for value in schema.enum.values:
        if value.value.HasField("int_value"):
            if type(content) is int and content == value.value.int_value:
                return plain_label(value.labels.display_name) or value.name
        elif content == value.value.string_value:
            return plain_label(value.labels.display_name)
    return ""


def _path(key: str) -> str:
    section, _, path = key.partition("/")
    return path if section in _SECTIONS and path else key


def of_model(view: View, model_id: str) -> Vocabulary:
    """Returns the words of a model or free label. Each model is read once in a query."""
    models = models_of(view)
    return Vocabulary(model_id, models.label(model_id), models.parts(model_id))


def of_models(view: View, model_ids: Iterable[str]) -> dict[str, Vocabulary]:
    """Returns the words of several models, by id."""
    return {model_id: of_model(view, model_id) for model_id in set(model_ids)}


def kinds(view: View, model_ids: Iterable[str]) -> dict[str, str]:
    """Returns the `kind` of several models by id, without reading those that they extend."""
    return {
        model_id: models_of(view).label(model_id) or words.model(model_id)
        for model_id in set(model_ids)
    }


def of_twin(view: View, twin_id: str) -> Vocabulary:
    """Returns the words of the model that a twin has now. Raises TWIN_NOT_FOUND."""
    return of_model(view, view.twin(twin_id).model)
