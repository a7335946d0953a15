"""A model's own words for its twins: display names, the names of enum values, and units.

Load a `Vocabulary` within a question; it then needs no database. Where the model has no word, or
the twin no model, the technical name stands in. The words are their author's, and no proof shows
them.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from twinledger.client.wire import from_message
from twinledger.ledger.canonical import CanonicalValue
from twinledger.mirror.explorer import words
from twinledger.mirror.reading.units import models_of
from twinledger.mirror.reading.view import View
from twinledger.twins.models.describing import Part, part_at, plain_label, unit_at
from twinledger.v1.model_pb2 import ComplexSchema

_SECTIONS: Final = ("reported", "desired", "telemetry")
_CHOICES_MAX: Final = 50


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
        segments = _path(key).split("/")
        labels = [self._label(segments[: end + 1]) for end in range(len(segments))]
        if not any(labels):
            return words.key(key)
        name = " / ".join(label or each for label, each in zip(labels, segments, strict=True))
        return f"{name} (desired)" if key.startswith("desired/") else name

    def relationship(self, name: str) -> str:
        """Returns a relationship's display name, or else `built into` for `builtInto`."""
        return self._label([name]) or words.relationship(name)

    def unit(self, key: str) -> str:
        """Returns the unit of DTDL, such as `kilowattHour`; empty if there is none."""
        return unit_at(self.parts, _path(key))

    def value(self, key: str, content: CanonicalValue) -> str:
        """Returns a value for a glance: `6.68 m`, or `Original` for a value of an enum."""
        return self.enum_name(key, content) or words.value(content, self.unit(key))

    def exact(self, key: str, content: CanonicalValue) -> str:
        """Returns a value with all its digits, or with its name: `Original (1)`."""
        stored, name = words.exact(content, self.unit(key)), self.enum_name(key, content)
        return f"{name} ({stored})" if name and name.casefold() != stored.casefold() else stored

    def enum_name(self, key: str, content: CanonicalValue) -> str:
        """Returns the name of a value of an enum; empty for any other value.

        A text without a display name has none: it says enough itself.
        """
        for each in self._schema(_path(key)).enum.values:
            if each.value.HasField("int_value"):
                if type(content) is int and content == each.value.int_value:
                    return plain_label(each.labels.display_name) or each.name
            elif content == each.value.string_value:
                return plain_label(each.labels.display_name)
        return ""

    def choices(self, key: str) -> list[str]:
        """Returns the first values of an enum as `exact` does; none for any other type."""
        values = self._schema(_path(key)).enum.values
        first = [self.exact(key, from_message(each.value)) for each in values[:_CHOICES_MAX]]
        return [*first, "…"] if len(values) > _CHOICES_MAX else first

    def is_enum(self, key: str) -> bool:
        """Returns whether a key's values are codes, of which a mean or a scale says nothing."""
        return self._schema(_path(key)).HasField("enum")

    def _label(self, segments: list[str]) -> str:
        """Returns the display name of a content, or of a field of an object."""
        if part := self.parts.get("/".join(segments)):
            return plain_label(part.content.labels.display_name)
        fields = self._schema("/".join(segments[:-1])).object.fields
        named = (each.labels.display_name for each in fields if each.name == segments[-1])
        return plain_label(next(named, ()))

    def _schema(self, path: str) -> ComplexSchema:
        part, keys = part_at(self.parts, path)
        if part is None or not (schema := part.quantity_at(keys).schema).HasField("complex"):
            return ComplexSchema()
        return part.model.schemas[schema.complex]


PLAIN: Final = Vocabulary()
"""The words for a twin without a model."""


def _path(key: str) -> str:
    section, _, path = key.partition("/")
    return path if section in _SECTIONS and path else key


def of_model(view: View, model_id: str) -> Vocabulary:
    """Returns the words of a model or free label. Each model is read once in a question."""
    models = models_of(view)
    return Vocabulary(model_id, models.label(model_id), models.parts(model_id))


def of_models(view: View, model_ids: Iterable[str]) -> dict[str, Vocabulary]:
    """Returns the words of several models, by id."""
    return {each: of_model(view, each) for each in set(model_ids)}


def kinds(view: View, model_ids: Iterable[str]) -> dict[str, str]:
    """Returns the `kind` of several models by id, without reading those that they extend."""
    return {each: models_of(view).label(each) or words.model(each) for each in set(model_ids)}


def of_twin(view: View, twin_id: str) -> Vocabulary:
    """Returns the words of the model that a twin has now. Raises TWIN_NOT_FOUND."""
    return of_model(view, view.twin(twin_id).model)
