"""Turns the server's values into readings, or into the reason why they are none."""

import math
import struct
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple

from asyncua import ua
from asyncua.ua.status_codes import StatusCodes

from twinledger.client import Value
from twinledger.connectors.readings import Reading
from twinledger.core.inputs.times import SECONDS_OR_MILLISECONDS
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.opcua.variables import Variable
from twinledger.system.files import platform

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_YEARS: Final = range(1602, 9999)
# The bits of a status code: OPC 10000-4, StatusCode.
_NOT_GOOD: Final = 0xC000_0000
_MEANING: Final = 0xFFFF_0000
_OVERFLOW: Final = 0x0480
NO_SUCH_NODE: Final = (StatusCodes.BadNodeIdUnknown, StatusCodes.BadNodeIdInvalid)
"""The standard gives the first for a variable that was deleted, and node-opcua the second."""
_FLOAT: Final = struct.Struct("<f")
_TYPE: Final = ua.VariantType
_PLAIN: Final = frozenset(
    {_TYPE.Boolean, _TYPE.Double, _TYPE.String, _TYPE.ByteString}
    | {_TYPE.SByte, _TYPE.Int16, _TYPE.Int32, _TYPE.Int64}
    | {_TYPE.Byte, _TYPE.UInt16, _TYPE.UInt32, _TYPE.UInt64}
)


def _shortest(number: float) -> float:
    """Returns 0.1 for the 32-bit number that is nearest to it, and not 0.10000000149011612."""
    for digits in (6, 7, 8):
        short = float(f"{number:.{digits}g}")
        if abs(short) < 3.4e38 and _FLOAT.pack(short) == _FLOAT.pack(number):  # noqa: PLR2004 - else it may overflow
            return short
    return float(f"{number:.9g}")


_CONVERSIONS: Final[dict[ua.VariantType, Any]] = {
    _TYPE.Float: _shortest,
    _TYPE.DateTime: lambda time: time.isoformat().replace("+00:00", "Z"),
    _TYPE.LocalizedText: lambda text: text.Text or "",
    _TYPE.Guid: str,
}


class Change(NamedTuple):
    """A value of a variable, as the server gave it.

    Attributes:
        time_us: Its source time, or else the server's, or else that of its arrival.
        has_source_time: Whether it is the first of these.
        server_us: When the server got it, or last knew it to be right; 0 if it does not say.
        status: Its status code, without the flags.
        follows_overflow: Whether the server has dropped values just before it.
        outcome: The reading, or the reason why there is none. That never quotes the value.
        unusable_text: A value that the server calls good and that is no reading, as text.
    """

    time_us: int
    has_source_time: bool
    server_us: int
    status: int
    follows_overflow: bool
    outcome: Reading | LedgerError
    unusable_text: str = ""

    @property
    def is_deletion(self) -> bool:
        """Whether it says that the server has no such variable."""
        return self.status in NO_SUCH_NODE


def microseconds_of(time: datetime | None) -> int | None:
    """Returns None for the first and the last year, by which OPC UA says that there is none."""
    return None if time is None or time.year not in _YEARS else (time - _EPOCH) // _MICROSECOND


def datetime_of(time_us: int) -> datetime:
    """Is the reverse of `microseconds_of`."""
    return _EPOCH + time_us * _MICROSECOND


def change_of(variable: Variable, data: ua.DataValue, arrival_us: int) -> Change:
    """Reads one value of a subscription or of the history."""
    source_us = microseconds_of(data.SourceTimestamp)
    server_us = microseconds_of(data.ServerTimestamp) or 0
    time_us = source_us or server_us or arrival_us
    status = data.StatusCode.value if data.StatusCode is not None else 0
    outcome: Reading | LedgerError
    text = ""
    if status & _MEANING in NO_SUCH_NODE:
        outcome = refusal_of(status)
    elif status & _NOT_GOOD:
        outcome = LedgerError(Code.VALUE_NOT_GOOD, status_name(status))
    else:
        variant = data.Value or ua.Variant()
        outcome = _reading(variable, time_us, variant)
        if isinstance(outcome, LedgerError) and not _is_blank(variant.Value):
            text = repr(variant.Value)
    overflows = status & _OVERFLOW == _OVERFLOW
    return Change(time_us, bool(source_us), server_us, status & _MEANING, overflows, outcome, text)


def _is_blank(value: object) -> bool:
    """Returns whether a value only says that there is none, as a bad status does."""
    return value is None or (isinstance(value, float) and not math.isfinite(value))


def status_name(status: int) -> str:
    """Returns a status code's name, such as BadSensorFailure, or its number if it has none."""
    name, _ = ua.status_codes.code_to_name_doc.get(status & _MEANING, (f"{status:#010x}", ""))
    return str(name)


def refusal_of(status: int) -> LedgerError:
    """Returns the error for a variable that the server does not serve."""
    return LedgerError(Code.VARIABLE_UNUSABLE, f"the server answers {status_name(status)}")


def lasting_error(variable: Variable, data: ua.DataValue) -> LedgerError | None:
    """Returns why a variable's present value is no reading, unless that is likely to pass."""
    outcome = change_of(variable, data, platform.now_us()).outcome
    passing = Code.VALUE_NOT_GOOD, Code.NOT_FINITE
    return outcome if isinstance(outcome, LedgerError) and outcome.code not in passing else None


def _type_error(variant: ua.Variant) -> LedgerError | None:
    """Returns the reason why no value of this type is recorded, if there is one."""
    if (kind := variant.VariantType) in _PLAIN or kind in _CONVERSIONS or kind is _TYPE.Null:
        return None
    detail = f"its type is {kind.name}"
    if kind is _TYPE.ExtensionObject:
        detail = "it is a structure; map its fields, if the server has them as variables"
    return LedgerError(Code.VARIABLE_UNUSABLE, detail)


def _reading(variable: Variable, time_us: int, variant: ua.Variant) -> Reading | LedgerError:
    if error := _type_error(variant):
        return error
    if (value := variant.Value) is None:
        return LedgerError(Code.VALUE_NOT_GOOD, "it is null, though its status is good")
    if conversion := _CONVERSIONS.get(variant.VariantType):
        value = _converted(value, conversion)
    if time_us < SECONDS_OR_MILLISECONDS.stop:
        detail = f"its source time is {datetime_of(time_us):%Y-%m-%d}, so its clock is not set"
        return LedgerError(Code.BAD_SAMPLE_TIME, detail, next_step="Set the device's clock.")
    mapping = variable.mapping
    name = mapping.series or mapping.property or ""
    try:
        return Reading(
            mapping.twin,
            name,
            time_us,
            value,
            variable.kind,
            variable.unit,
            mapping.readers,
            mapping.keep,
        )
    except LedgerError as refusal:
        return LedgerError(refusal.code)  # the detail could quote a private value


def _converted(value: Any, conversion: Any) -> Value:
    is_array = isinstance(value, list)
    return [_converted(item, conversion) for item in value] if is_array else conversion(value)
