"""Conversions, rounding and the functions on texts. Each returns a value or a `Failure`.

Python's own parsers accept spaces, underscores and the digits of all scripts, and differ between
versions. So an ASCII pattern of bounded length decides first what a text may be.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Final

from twinledger.core.ledger.canonical import EPOCH, INT_MIN, Timestamp
from twinledger.core.ledger.limits import SECOND_US, UNITS_US
from twinledger.core.twins.rules.operands import WRONG_TYPES, Duration, Failure
from twinledger.core.twins.rules.operators import (
    checked_double,
    checked_duration,
    checked_int,
    checked_timestamp,
)

_MICROSECOND: Final = timedelta(microseconds=1)
_BILLION: Final = 10**9
_LONGEST_TEXT: Final = 40
"""Characters of a number, a timestamp or a duration."""

_INT: Final = re.compile(r"[+-]?[0-9]+")
_DOUBLE: Final = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?")
_TIMESTAMP: Final = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T([01]\d|2[0-3]):(\d\d):(\d\d)(?:\.(\d{1,6})0{0,3})?"
    r"(?:Z|([+-])([01]\d|2[0-3]):([0-5]\d))",
    re.ASCII,
)
_UNITS_NS: Final = {unit: 1_000 * us for unit, us in UNITS_US.items()} | {"ns": 1}
_DURATION: Final = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]{1,9})?(?:ms|us|ns|[dhms])){1,4}")
_DURATION_PART: Final = re.compile(r"([0-9]+)\.?([0-9]*)([a-z]+)")
_BOOLS: Final = {
    **dict.fromkeys(("1", "t", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "false", "False", "FALSE"), False),
}

_NO_BOOL: Final = Failure("a text is no bool")
_NO_NUMBER: Final = Failure("a text is no number of that type")
_NO_TIMESTAMP: Final = Failure(
    "a text is no timestamp like 2026-12-24T18:00:00Z, in whole microseconds"
)
_NO_DURATION: Final = Failure("a text is no duration like 1h30m, in whole microseconds")
_NO_TEXT: Final = Failure("bytes are not UTF-8")


def _match(pattern: re.Pattern[str], text: str) -> re.Match[str] | None:
    return pattern.fullmatch(text) if len(text) <= _LONGEST_TEXT else None


def to_bool(value: object) -> object:
    """Converts a text to a bool."""
    if type(value) is str:
        return _BOOLS.get(value, _NO_BOOL)
    return value if type(value) is bool else WRONG_TYPES


def to_int(value: object) -> object:
    """Converts to an int; a timestamp or a duration gives its whole seconds."""
    if type(value) is float:
        return _whole(value, math.trunc)
    if type(value) is str:
        return checked_int(int(value)) if _match(_INT, value) else _NO_NUMBER
    if type(value) is Timestamp:
        return value.us // SECOND_US
    if type(value) is Duration:
        return abs(value.us) // SECOND_US * (-1 if value.us < 0 else 1)
    return value if type(value) is int else WRONG_TYPES


def to_double(value: object) -> object:
    """Converts to the nearest double; a duration gives its seconds."""
    if type(value) is int or type(value) is float:
        return float(value)
    if type(value) is str:
        return checked_double(float(value)) if _match(_DOUBLE, value) else _NO_NUMBER
    return value.us / SECOND_US if type(value) is Duration else WRONG_TYPES


def to_string(value: object) -> object:
    """Converts to the text that the value's own conversion reads back."""
    writer = _WRITERS.get(type(value))
    return WRONG_TYPES if writer is None else writer(value)


def _decoded(raw: bytes) -> object:
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return _NO_TEXT


def _fraction(us: int) -> str:
    return f".{us % SECOND_US:06}".rstrip("0").rstrip(".")


def _timestamp_text(time: Timestamp) -> object:
    checked = checked_timestamp(time.us)
    if type(checked) is Failure:
        return checked
    return f"{time.to_datetime().isoformat()[:19]}{_fraction(time.us)}Z"


def _duration_text(duration: Duration) -> str:
    us = abs(duration.us)
    return f"{'-' if duration.us < 0 else ''}{us // SECOND_US}{_fraction(us)}s"


_WRITERS: Final[dict[type, Callable[..., object]]] = {
    bool: lambda value: "true" if value else "false",
    int: str,
    float: lambda value: repr(value).removesuffix(".0"),
    str: str,
    bytes: _decoded,
    Timestamp: _timestamp_text,
    Duration: _duration_text,
}


def to_bytes(value: object) -> object:
    """Converts a text to its UTF-8 bytes."""
    if type(value) is str:
        return value.encode()
    return value if type(value) is bytes else WRONG_TYPES


def to_timestamp(value: object) -> object:
    """Converts seconds since 1970, or a text of RFC 3339, to a timestamp."""
    if type(value) is int:
        return checked_timestamp(value * SECOND_US)
    if type(value) is not str:
        return value if type(value) is Timestamp else WRONG_TYPES
    if not (match := _match(_TIMESTAMP, value)):
        return _NO_TIMESTAMP
    *calendar, fraction, sign, hours, minutes = match.groups("0")
    year, month, day, hour, minute, second = map(int, calendar)
    try:
        local = datetime(year, month, day, hour, minute, second, int(fraction.ljust(6, "0")), UTC)
    except ValueError:
        return _NO_TIMESTAMP
    offset_us = (int(hours) * 60 + int(minutes)) * 60 * SECOND_US
    local_us = (local - EPOCH) // _MICROSECOND
    return checked_timestamp(local_us + offset_us if sign == "-" else local_us - offset_us)


def to_duration(value: object) -> object:
    """Converts a text like ``1h30m`` to a duration."""
    if type(value) is not str:
        return value if type(value) is Duration else WRONG_TYPES
    if not _match(_DURATION, value):
        return _NO_DURATION
    billionths_ns = 0
    for whole, fraction, unit in _DURATION_PART.findall(value):
        billionths_ns += int(whole + fraction.ljust(9, "0")) * _UNITS_NS[unit]
    us, rest = divmod(billionths_ns, 1_000 * _BILLION)
    return _NO_DURATION if rest else checked_duration(-us if value[0] == "-" else us)


def _whole(value: object, rounding: Callable[[float], int]) -> object:
    if type(value) is float:
        # As in CEL, the least int counts as out of range: it may stand for a lesser number.
        return checked_int(rounding(value) if abs(value) < -INT_MIN else -INT_MIN)
    return value if type(value) is int else WRONG_TYPES


def floor(value: object) -> object:
    """Returns the greatest int that is not above a number."""
    return _whole(value, math.floor)


def ceil(value: object) -> object:
    """Returns the least int that is not below a number."""
    return _whole(value, math.ceil)


def nearest(value: object) -> object:
    """Returns the int nearest to a number; halves go away from zero."""
    return _whole(value, lambda number: math.trunc(2 * number) - math.trunc(number))


def contains(text: object, part: object) -> object:
    """Returns whether a text has this part."""
    return part in text if type(text) is str and type(part) is str else WRONG_TYPES


def starts_with(text: object, part: object) -> object:
    """Returns whether a text begins with this part."""
    return text.startswith(part) if type(text) is str and type(part) is str else WRONG_TYPES


def ends_with(text: object, part: object) -> object:
    """Returns whether a text ends with this part."""
    return text.endswith(part) if type(text) is str and type(part) is str else WRONG_TYPES


def lower_ascii(text: object) -> object:
    """Returns a text with a to z in place of A to Z."""
    return text.encode().lower().decode() if type(text) is str else WRONG_TYPES


def upper_ascii(text: object) -> object:
    """Returns a text with A to Z in place of a to z."""
    return text.encode().upper().decode() if type(text) is str else WRONG_TYPES
