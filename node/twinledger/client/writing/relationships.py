"""The types that a model gives to the properties of its relationships. It is pure."""

from collections.abc import Mapping

from twinledger.twins.models import CompiledModel, ValueType
from twinledger.twins.models.definition import relationship_lines
from twinledger.twins.models.describing import Part
from twinledger.twins.models.table import Table, escaped, look_up, table_of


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
