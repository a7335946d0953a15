"""Finds the values in an operation, and has a model fit each (``inputs.fitting``). It is pure."""

from collections.abc import Iterator
from copy import deepcopy
from functools import lru_cache
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.samples import batch_message, checked_samples, cut_into_batches
from twinledger.client.wire import PropertyValue, batch_values, from_message, to_message
from twinledger.core.inputs.fitting import NUMERIC, ResolvedModel, Slot
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.twins.models import ValueType
from twinledger.v1.operation_pb2 import SECTION_DESIRED, UpdateTwin
from twinledger.v1.value_pb2 import Value

WITH_CHANGES: Final = frozenset({"create_twin", "update_twin", "migrate_twin"})
WITH_VALUES: Final = WITH_CHANGES | {"record", "relate", "send_command", "answer_command"}
"""The kinds of operations whose values a model describes."""
_WHOLLY: Final = {
    "double": "double_value",
    "string": "string_value",
    "boolean": "bool_value",
    "long": "int_value",
}
"""The types that take every value of one kind."""
_SCALARS: Final = frozenset(_WHOLLY.values())


def fits(operation: Operation, model: ResolvedModel) -> bool:
    """Returns whether the values of an operation are as a model needs them."""
    try:
        for slot, path, message in _values(operation):
            value_type, kind = _type_of(model, slot, path), message.WhichOneof("kind")
            if value_type and kind and _WHOLLY.get(value_type.text) != kind:
                stored = value_type.conform(
                    getattr(message, kind) if kind in _SCALARS else from_message(message)
                )
                # The ledger widens an int to a double, but not that of a relationship.
                if slot is Slot.RELATIONSHIP and to_message(stored) != message:
                    return False
        for batch in operation.record.batches[:] if operation.HasField("record") else ():
            value_type = _type_of(model, Slot.SERIES, batch.series)
            if value_type and not (batch.doubles and value_type.text == "double"):
                numbers = (batch.doubles or batch.ints) if value_type.text in NUMERIC else ()
                for value in (min(numbers), max(numbers)) if numbers else batch_values(batch):
                    value_type.conform(value)
    except LedgerError:
        return False
    return True


def is_routine(update: UpdateTwin, model: ResolvedModel | None) -> bool:
    """Returns whether an update only sets scalars that fit, and has no time, object or position."""
    try:
        for change in update.changes[:]:
            path = change.path
            kind = change.set.WhichOneof("kind") or ""
            if kind not in _SCALARS or "/" in path or degrees_of(path):
                return False
            slot = Slot.DESIRED if change.section == SECTION_DESIRED else Slot.REPORTED
            value_type = model and _type_of(model, slot, path)
            if value_type and _WHOLLY.get(value_type.text) != kind:
                value_type.conform(getattr(change.set, kind))
    except LedgerError:
        return False
    return not update.HasField("observed_at_us")


def fitted(operation: Operation, model: ResolvedModel) -> Operation:
    """Returns an operation with each value as a model needs it. One that cannot fit stays."""
    if fits(operation, model):
        return operation

    def fit(slot: Slot, path: str, value: PropertyValue) -> PropertyValue:
        with suppress_codes(Code.MODEL_VIOLATION):
            return model.fit(slot, path, value) if _type_of(model, slot, path) else value
        return value

    result = deepcopy(operation)
    for slot, path, message in _values(result):
        if message.WhichOneof("kind"):
            message.CopyFrom(to_message(fit(slot, path, from_message(message))))
    if operation.HasField("record"):
        del result.record.batches[:]
    for batch in operation.record.batches:
        values = [
            fit(Slot.SERIES, batch.series, batch_value) for batch_value in batch_values(batch)
        ]
        if not values or len(values) != len(batch.times_us):
            return operation  # nodes say what is wrong with it
        for part in cut_into_batches(checked_samples(batch.times_us[:], values)):
            result.record.batches.append(batch_message(batch.series, part))
    return result


def _values(operation: Operation) -> Iterator[tuple[Slot, str, Value]]:
    """Yields all values but samples. That of an increment is empty."""
    kind = operation.WhichOneof("kind") or ""
    message = getattr(operation, kind)
    if kind in WITH_CHANGES:
        for change in message.changes[:]:
            if not change.HasField("delete"):
                slot = Slot.DESIRED if change.section == SECTION_DESIRED else Slot.REPORTED
                yield slot, change.path, change.set
    elif kind == "relate":
        for entry in message.properties.map_value.entries:
            yield Slot.RELATIONSHIP, f"{message.name}/{entry.key}", entry.value
    elif kind == "send_command":
        yield Slot.REQUEST, message.name, message.value
    elif kind == "answer_command" and message.HasField("result"):
        yield Slot.RESPONSE, message.name, message.result


@lru_cache(16_384)
def _type_of(model: ResolvedModel, slot: Slot, path: str) -> ValueType | None:
    name = path.partition("/")[0].replace(".", "/") if slot is Slot.RELATIONSHIP else path
    names.path(name, WIDEST_LIMITS.max_path_depth)  # a model's table takes no other
    return model.type_of(slot, path)
