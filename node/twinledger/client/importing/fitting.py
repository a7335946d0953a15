"""Gives imported values the types that a model asks for, where that changes no meaning."""

from collections.abc import Hashable, Iterator, Mapping
from typing import Any, NamedTuple

from twinledger.inputs.fitting import RelationshipTypes, enum_values
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import LedgerError
from twinledger.twins.models import CompiledModel, ValueType
from twinledger.twins.models.describing import Part


class KnownModel(NamedTuple):
    """A model that is registered, or that the import will register."""

    compiled: CompiledModel
    parts: Mapping[str, Part]
    relationships: RelationshipTypes

    def fitted(self, value_type: ValueType, path: str, value: Any, is_from_table: bool) -> Any:
        """Returns a value as the ledger will store it, or raises MODEL_VIOLATION."""
        try:
            return value_type.conform(value)
        except LedgerError:
            for other in self._other_forms(value_type, path, value, is_from_table):
                try:
                    return value_type.conform(other)
                except LedgerError:
                    continue
            raise

    def _other_forms(
        self, value_type: ValueType, path: str, value: Any, is_from_table: bool
    ) -> Iterator[Any]:
        yield enum_values(value, self.parts, path)
        if type(value) is float and value.is_integer() and abs(value) <= 2**53:
            yield int(value)
        if not is_from_table:
            return
        # A cell has no type. Only an int has a single spelling, so only an int can become a text.
        if type(value) is int:
            yield str(value)
        if value_type.text == "boolean" and type(value) in (int, float) and value in (0, 1):
            yield bool(value)
        if value_type.text == "date" and isinstance(value, Timestamp):
            yield value.isoformat().removesuffix("T00:00:00Z")


def identity(value: Any) -> Hashable:
    """Returns what equal values share: 5 equals 5.0, but not true."""
    if type(value) is list:
        return list, tuple(map(identity, value))
    if type(value) is dict:
        return dict, frozenset((key, identity(item)) for key, item in value.items())
    if type(value) is Timestamp:
        return Timestamp, value.us
    hashable: Hashable = (bool, value) if type(value) is bool else value
    return hashable
