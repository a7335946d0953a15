"""Converts Python values and arguments to protobuf messages, and values back.

`int` and `float` stay apart: 13 is an int and 13.0 a double, on the ledger as in Python. A
`datetime` with a time zone is written as a timestamp; reads always return a `Timestamp`, which
keeps the microsecond and needs no time zone. Tuples are written as lists, a `date` as its ISO text,
and a `Decimal` as the number that has its digits. An argument that protobuf rejects
becomes a LedgerError.
"""

import math
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeAlias

from google.protobuf.message import Message

from twinledger.core.inputs.times import microseconds, stated_microseconds
from twinledger.core.ledger import values
from twinledger.core.ledger.canonical import MAX_DEPTH, CanonicalValue, Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.system.arguments.forms import UNCHECKED
from twinledger.v1 import operation_pb2, telemetry_pb2, value_pb2

if TYPE_CHECKING:
    from twinledger.core.inputs import digits
else:
    digits = deferred("twinledger.core.inputs.digits")

PropertyValue: TypeAlias = CanonicalValue
"""A value as reads return it."""

Value: TypeAlias = Annotated["_Plain | Sequence[Value] | Mapping[str, Value]", UNCHECKED]
"""A value as writes accept it; `to_message` checks it."""
_Plain: TypeAlias = (
    bool | int | float | str | bytes | Timestamp | datetime | date | Decimal | Enum | None
)

PAGE_SIZE: Final = 500
"""The items that the SDK asks for in one page of any list."""


_READING: Final = Limits(max_value_depth=MAX_DEPTH)
"""A reader accepts any depth that a consortium's limit could have allowed."""


def check_stated_times(operation: operation_pb2.Operation) -> None:
    """Does what `stated_microseconds` does, for an operation whose times were given as numbers."""
    message = getattr(operation, operation.WhichOneof("kind") or "record")
    stated_microseconds(getattr(message, "observed_at_us", 0))
    for batch in operation.record.batches:
        for time_us in batch.times_us:
            stated_microseconds(time_us)


def to_message(value: Value) -> value_pb2.Value:
    """Converts a value to its protobuf message.

    Raises:
        LedgerError: NOT_FINITE, VALUE_TOO_DEEP, or BAD_VALUE for an unsupported type or range.
    """
    return values.to_wire(_canonical(value, MAX_DEPTH))


def fill_scalar(message: value_pb2.Value, value: Any) -> bool:
    """Writes an ordinary number or text into a message, faster than `to_message`; else False."""
    kind = type(value)
    if kind is float and math.isfinite(value):
        message.double_value = value
    elif kind is int and abs(value) < 2**63:
        message.int_value = value
    elif kind is str and value.isascii():
        message.string_value = value
    else:
        return False
    return True


def from_message(message: value_pb2.Value) -> PropertyValue:
    """Converts a protobuf message to its value.

    Raises:
        LedgerError: BAD_VALUE, NOT_FINITE or VALUE_TOO_DEEP when it is not well-formed.
    """
    return values.from_wire(message, _READING)


def batch_values(batch: telemetry_pb2.Batch) -> list[PropertyValue]:
    """Returns a batch's values, from whichever field has them. Raises as `from_message` does."""
    return [*batch.doubles, *batch.ints, *map(from_message, batch.values)]


def _canonical(value: Any, depth_left: int) -> PropertyValue:
    match value:
        case float():
            return _finite(float(value))  # subclasses too, such as NumPy's float64
        case None | int() | str() | bytes() | Timestamp():  # a bool is an int
            return value.value if isinstance(value, Enum) else value
        case datetime():
            return Timestamp(microseconds(value))
        case Mapping():
            _check_depth(depth_left)
            return {_key(key): _canonical(item, depth_left - 1) for key, item in value.items()}
        case list() | tuple():
            _check_depth(depth_left)
            return [_canonical(item, depth_left - 1) for item in value]
    return _canonical(_plain(value), depth_left)


def _plain(value: Any) -> Any:
    """Returns the built-in value that a value of another type stands for."""
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal):
        return _number(value)
    kind = getattr(getattr(value, "dtype", None), "kind", None)
    if kind in ("b", "i", "u", "f") and value.shape == ():  # a number of NumPy, as pandas has them
        return float(value) if kind == "f" else value.item()
    raise LedgerError(Code.BAD_VALUE, f"{type(value).__name__} is no kind of value")


def _number(value: Decimal) -> float:
    if not value.is_finite():
        raise LedgerError(Code.NOT_FINITE, str(value))
    if int(value.as_tuple().exponent) >= 0 and -(2**63) <= value < 2**63:
        return int(value)
    if not digits.fits_double(value):
        detail = f"a double cannot hold all digits of {value}; round it, or write it as a text"
        raise LedgerError(Code.BAD_VALUE, detail)
    return float(value)


def _finite(value: float) -> float:
    if not math.isfinite(value):
        raise LedgerError(Code.NOT_FINITE, repr(value))
    return value


def _key(key: Any) -> str:
    if not isinstance(key, str):
        raise LedgerError(Code.BAD_VALUE, f"a map's key is text, not {type(key).__name__}")
    return key


def _check_depth(depth_left: int) -> None:
    if depth_left <= 0:
        raise LedgerError(Code.VALUE_TOO_DEEP, f"at most {MAX_DEPTH} lists and maps nest")


def request[Kind: Message](kind: type[Kind], **fields: Any) -> Kind:
    """Returns a request message with these fields.

    Raises:
        LedgerError: BAD_REQUEST if a value does not fit its field.
    """
    try:
        return kind(**fields)
    except (ValueError, TypeError) as error:
        raise LedgerError(Code.BAD_REQUEST, f"{kind.__name__}: {error}") from error
