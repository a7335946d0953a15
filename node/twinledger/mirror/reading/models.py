"""The registered models as one query sees them: their contents, units and display names."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from twinledger.core.twins.models import ModelRecord, describing, model_key
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.view import View
from twinledger.v1.model_pb2 import ComplexSchema, Labels, Model


class Models(dict[str, Model]):
    """The registered models by id, loaded when one query first needs them."""

    def __init__(self, view: View) -> None:
        super().__init__()
        self._view = view
        self._parts: dict[str, Mapping[str, describing.Part]] = {}

    def __missing__(self, model_id: str) -> Model:
        checked = model_id.startswith(CHECKED_PREFIX)
        raw = self._view.state.get(model_key(model_id)) if checked else None
        self[model_id] = Model() if raw is None else ModelRecord.decode(raw).model
        return self[model_id]

    def label(self, model_id: str) -> str:
        """Returns a model's display name; empty if it has none, or is a free label."""
        return describing.plain_label(self[model_id].labels.display_name)

    def parts(self, model_id: str) -> Mapping[str, describing.Part]:
        """Returns all contents of a model by their paths; a free label has none."""
        if model_id not in self._parts:
            parts = describing.all_parts(model_id, self)
            self._parts[model_id] = {part.path: part for part in parts}
        return self._parts[model_id]

    def unit(self, model_id: str, key: str) -> str:
        """Returns the unit of a property or series; empty if it has none."""
        return describing.unit_at(self.parts(model_id), key.partition("/")[2])

    def unit_and_label(self, model_id: str, key: str) -> tuple[str, str]:
        """Returns the unit and the display name of a property or series; each may be empty."""
        by_path = self.parts(model_id)
        path = key.partition("/")[2]
        label = _label(by_path, path) if path in by_path else path_label(by_path, path)
        return self.unit(model_id, key), label

    def described(self, model_id: str, value: Value) -> Value:
        """Returns a value with its unit and display name."""
        unit, label = self.unit_and_label(model_id, value.key)
        return replace(value, unit=unit, label=label) if unit or label else value


def models_of(view: View) -> Models:
    """Returns the registered models, each of which is loaded once in a query."""
    return view.once(Models, lambda: Models(view))


def path_label(parts: Mapping[str, describing.Part], path: str) -> str:
    """Returns `Box / Inner length` for `box/len`; empty if no segment has a display name."""
    segments = path.split("/")
    labels = [_label(parts, "/".join(segments[: end + 1])) for end in range(len(segments))]
    if not any(labels):
        return ""
    return " / ".join(label or segment for label, segment in zip(labels, segments, strict=True))


def _label(parts: Mapping[str, describing.Part], path: str) -> str:
    return describing.plain_label(labels_at(parts, path.split("/")).display_name)


def labels_at(parts: Mapping[str, describing.Part], segments: Sequence[str]) -> Labels:
    """Returns the labels of a content, or of a field of an object."""
    if part := parts.get("/".join(segments)):
        return part.content.labels
    fields = schema_at(parts, "/".join(segments[:-1])).object.fields
    return next((field.labels for field in fields if field.name == segments[-1]), Labels())


def schema_at(parts: Mapping[str, describing.Part], path: str, *keys: str | int) -> ComplexSchema:
    """Returns the schema at a path and the `keys` below it; an empty one unless it is complex."""
    part, inner = describing.part_at(parts, path)
    if part and (schema := part.quantity_at([*inner, *keys]).schema).HasField("complex"):
        return part.model.schemas[schema.complex]
    return ComplexSchema()
