"""Converts the arguments that the builders of several kinds of operations share."""

from collections.abc import Iterable, Mapping
from decimal import Decimal
from typing import Final, TypeAlias

from twinledger.client.wire import Value, fill_scalar, to_message
from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import Section
from twinledger.system.arguments.forms import Time
from twinledger.v1 import operation_pb2, value_pb2

Operation: TypeAlias = operation_pb2.Operation
Change: TypeAlias = operation_pb2.PropertyChange

SECTIONS: Final = {
    Section.REPORTED: operation_pb2.SECTION_REPORTED,
    Section.DESIRED: operation_pb2.SECTION_DESIRED,
}


def property_changes(
    reported: Mapping[str, Value] | None = None,
    desired: Mapping[str, Value] | None = None,
    delete: Iterable[str] = (),
    increment: Mapping[str, float | Decimal] | None = None,
) -> list[Change]:
    """Returns changes in the standard order: deletions, values, increments, desired values."""
    changes = [
        Change(path=path, section=operation_pb2.SECTION_REPORTED, delete=True) for path in delete
    ]
    for path, value in reported.items() if reported else ():
        change = Change()
        change.path, change.section = path, operation_pb2.SECTION_REPORTED
        if not fill_scalar(change.set, value):
            change.set.CopyFrom(value_message(value, "set", path))
        changes.append(change)
    for path, value in increment.items() if increment else ():
        message = value_message(value, "increment", path)
        changes.append(Change(path=path, section=operation_pb2.SECTION_REPORTED, increment=message))
    for path, value in desired.items() if desired else ():
        message = value_message(value, "desired", path)
        changes.append(Change(path=path, section=operation_pb2.SECTION_DESIRED, set=message))
    return changes


def value_message(value: Value, argument: str, key: str | None = None) -> value_pb2.Value:
    """Converts a value; an error names the argument that it came from."""
    try:
        return to_message(value)
    except LedgerError as error:
        source = argument if key is None else f"{argument}[{key!r}]"
        raise LedgerError(error.code, f"{source}: {error.detail}") from None


def optional_us(time: Time | None) -> int | None:
    return None if time is None else stated_microseconds(time)
