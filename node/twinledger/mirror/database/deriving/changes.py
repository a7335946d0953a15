"""Derives the rows of `changes` from the updates of twins.

An operation does not always say which value the ledger stored: an increment gives only the amount,
and an int may become a double. A block's records have the last value of each property. Any other
follows from the row before it, by the ledger's own rules for numbers.

After a pruned block, the row before may be outdated. The result of an increment is unknown then,
and its row has no value. `stored_changes` fills in the newest values from the state.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import split_leaf
from twinledger.core.twins import numbers, state_keys
from twinledger.core.twins.models import CompiledModel
from twinledger.core.twins.operations.lifecycle import Change, CreateTwin, RetireTwin, UpdateTwin
from twinledger.core.twins.operations.migration import MigrateTwin
from twinledger.core.twins.operations.policy import TransferTwin
from twinledger.core.twins.operations.relationships import Relate, Unrelate
from twinledger.core.twins.records import PROPERTY_FORM, Action, Origin
from twinledger.mirror.database.deriving.history_rows import Update
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.values import (
    NO_VALUE,
    ValueColumns,
    columns,
    origin_columns,
    value_of,
)

Writes: TypeAlias = Mapping[bytes, bytes | None]

_MAY_BECOME_DOUBLES: Final = (int, list, dict)
_CHANGING_PROPERTIES: Final = (UpdateTwin, CreateTwin, MigrateTwin)


class Previous(NamedTuple):
    """The newest known value of a twin's part: its column `json`, which is None if it is absent."""

    json: str | None


ABSENT: Final = Previous(None)


class Past(Protocol):
    """The ledger before the first block whose rows are being derived."""

    def previous(self, twin_id: str, key: str, version: int) -> Previous | None:
        """Returns the value of a twin's part before a version, or None if it is not known."""
        ...

    def model(self, model_id: str) -> CompiledModel | None:
        """Returns a model, or None if that is a free label or is not known."""
        ...


class ChangeRows:
    """The rows of consecutive blocks.

    Attributes:
        rows: The rows by twin, key and version.
        changed_twins: The twins whose model, owner or retirement changed, and the new ones.
    """

    def __init__(self, past: Past) -> None:
        self.rows: dict[tuple[str, str, int], Values] = {}
        self.changed_twins: set[str] = set()
        self._past: Past | None = past
        self._find_model = past.model
        self._newest: dict[tuple[str, str], Previous | None] = {}
        self._created: set[str] = set()

    def skip_block(self) -> None:
        """Notes a block without a body, which may have changed anything."""
        self._past = None
        self._newest.clear()
        self._created.clear()

    def add(self, updates: list[Update], writes: Writes | None) -> None:
        """Adds the rows of a block's updates. Its records, if they are known, save lookups."""
        last = {
            (update.twin_id, change.section, change.path): change
            for update in updates
            if type(update.operation) in _CHANGING_PROPERTIES
            for change in update.operation.changes
        }
        for update in updates:
            self._add_other_parts(update)
            if type(update.operation) in _CHANGING_PROPERTIES:
                for change in update.operation.changes:
                    is_last = last[update.twin_id, change.section, change.path] is change
                    self._add_property(update, change, writes if is_last else None)
            if writes is not None and type(update.operation) is MigrateTwin:
                for section, path in update.operation.properties:
                    if (update.twin_id, section, path) not in last:
                        raw = writes.get(
                            state_keys.property_key(update.operation.twin_id, section, path)
                        )
                        self._add_conversion(update, f"{section}/{path}", raw)

    def _add_other_parts(self, update: Update) -> None:
        """Adds the rows of a relationship, or of the twin's own fields."""
        fields: dict[str, CanonicalValue] = {}
        match update.operation:
            case Relate(name=name, target_id=target, properties=properties):
                described = columns(properties) if properties else NO_VALUE
                self._put(update, f"relationship/{name}/{target}", described)
            case Unrelate(name=name, target_id=target):
                self._put(update, f"relationship/{name}/{target}", NO_VALUE, removed=True)
            case CreateTwin(model=model):
                self._created.add(update.twin_id)
                owner = update.origin[1].partition("/")[0]
                fields = {"model": model, "owner": owner, "retired": False}
            case MigrateTwin(model=model):
                fields = {"model": model}
            case TransferTwin(new_owner=owner):
                fields = {"owner": owner}
            case RetireTwin(successor_id=successor):
                fields = {"retired": True, **({"successor": successor} if successor else {})}
        for key, value in fields.items():
            self.changed_twins.add(update.twin_id)
            self._put(update, key, columns(value))

    def _add_property(self, update: Update, change: Change, writes: Writes | None) -> None:
        key = change.rule_path
        if change.kind is Action.DELETE:
            self._put(update, key, NO_VALUE, removed=True)
        elif change.kind is Action.SET and type(change.value) not in _MAY_BECOME_DOUBLES:
            self._put(update, key, columns(change.value))
        else:
            record_key = state_keys.property_key(
                TwinId(update.twin_id), change.section, change.path
            )
            if writes is not None and (raw := writes.get(record_key)):
                self._put(update, key, columns(split_leaf(PROPERTY_FORM, raw)[-1]))
            else:
                self._put(update, key, self._result(update, change))

    def _add_conversion(self, update: Update, key: str, raw: bytes | None) -> None:
        """Adds a value whose ints a migration turned into doubles. It keeps its origin."""
        if raw is not None:
            encoded, _, value = split_leaf(PROPERTY_FORM, raw)
            origin = Origin.read(encoded)
            height = update.origin[4]
            source = (origin.effective_time_us, *origin_columns(origin))
            self._put(update._replace(origin=source), key, columns(value), copied_at_height=height)

    def _result(self, update: Update, change: Change) -> ValueColumns:
        """Returns the value that a change left, as `twins.operations.lifecycle` computes it."""
        value: Any = change.value
        model_id = (self._previous(update, "model") or ABSENT).json
        model = self._find_model(str(value_of(model_id))) if model_id else None
        if change.kind is Action.INCREMENT:
            previous = self._previous(update, change.rule_path)
            current = None if previous is None else value_of(previous.json or "0")
            if model and previous and previous.json:  # a migration may have made it a double
                current = _conformed(model, change, current)
            if (
                not isinstance(current, int | float)
                or (value := numbers.add(current, value)) is None
            ):
                return NO_VALUE
        if model:
            return columns(_conformed(model, change, value))
        if type(value) is int:
            stored = (self._previous(update, change.rule_path) or ABSENT).json
            if stored and type(value_of(stored)) is float:
                return columns(numbers.double_if_equal(value))
        return columns(value)

    def _previous(self, update: Update, key: str) -> Previous | None:
        part = (update.twin_id, key)
        if part not in self._newest:
            if update.twin_id in self._created:
                return ABSENT
            past = self._past
            self._newest[part] = None if past is None else past.previous(*part, update.version)
        return self._newest[part]

    def _put(
        self,
        update: Update,
        key: str,
        value: ValueColumns,
        *,
        removed: bool = False,
        copied_at_height: int | None = None,
    ) -> None:
        # An operation may change one property twice. Its version has only the second value.
        row_key = (update.twin_id, key, update.version)
        self.rows[row_key] = (*row_key, removed, *value, *update.origin, copied_at_height)
        self._newest[update.twin_id, key] = Previous(value[3]) if removed or value[3] else None


def _conformed(model: CompiledModel, change: Change, value: CanonicalValue) -> CanonicalValue:
    """Returns a value as the changed property of this model stores it."""
    with suppress_codes(Code.MODEL_VIOLATION):  # the model is of blocks that a recovery cut off
        return model.property_type(change.section, change.path).conform(value)
    return value
