"""The registered models as one question sees them: their contents, units and display names."""

from collections.abc import Mapping
from dataclasses import replace

from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.view import View
from twinledger.twins.models import ModelRecord, describing, model_key
from twinledger.twins.models.records import CHECKED_PREFIX
from twinledger.v1.model_pb2 import Model


class Models(dict[str, Model]):
    """The registered models by id, loaded when one question first needs them."""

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
        by_path, path = self.parts(model_id), key.partition("/")[2]
        names = by_path[path].content.labels.display_name if path in by_path else ()
        return self.unit(model_id, key), describing.plain_label(names)

    def described(self, model_id: str, value: Value) -> Value:
        """Returns a value with its unit and display name."""
        unit, label = self.unit_and_label(model_id, value.key)
        return replace(value, unit=unit, label=label) if unit or label else value
