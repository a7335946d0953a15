"""Turns the payload of a message into a reading, or into the answer to a command."""

import math
from collections.abc import Mapping
from typing import Any, Final

from twinledger.client.typed_times import parse_time
from twinledger.connectors import Answer, Kind, Reading
from twinledger.connectors.mqtt.settings import ReadingMapping
from twinledger.connectors.mqtt.topics import fill
from twinledger.ledger import json_form
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt

PAYLOAD_BYTES_MAX: Final = 64 << 10

_NANOSECONDS: Final = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_NUMBER_MAX: Final = 1e30


def content_of(payload: bytes) -> Any:
    """Returns a payload as JSON if it is JSON, else as a number if it is one, else as text.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or an error of `json_form.parse`.
    """
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise _unreadable(f"it has {len(payload):,} bytes, and {PAYLOAD_BYTES_MAX:,} are allowed")
    try:
        text = payload.decode("utf-8-sig").strip()
    except UnicodeDecodeError:
        raise _unreadable("it is not text in UTF-8") from None
    if not text:
        raise _unreadable("it is empty")
    try:
        return json_form.parse(text)
    except LedgerError as error:
        if error.code is not Code.BAD_REQUEST:
            raise
        if text[0] in '{["':
            raise _unreadable(error.detail) from error
    try:
        return float(text)  # as C prints them: +1.5, .5, nan
    except ValueError:
        return text


def reading_of(
    mapping: ReadingMapping, parts: Mapping[str, str], content: Any, arrival_us: int
) -> Reading:
    """Returns the reading that a mapping takes from a message.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or the error of a name or value that no ledger takes.
    """
    value = json_form.value_from_json(_at(content, mapping.value_at))
    if mapping.numeric:
        value = _number(value)
    time_us = _time_us(_at(content, mapping.time_at), mapping) if mapping.time_at else arrival_us
    unit = _at(content, mapping.unit_at) if mapping.unit_at else mapping.unit or ""
    if not isinstance(unit, str):
        raise _unreadable(f"its unit at {mapping.unit_at} is not a text")
    name = fill(mapping.series or mapping.property or "", parts)
    kind = Kind.SAMPLE if mapping.series else Kind.PROPERTY
    return Reading(fill(mapping.twin, parts), name, time_us, value, kind, unit)


def answer_of(twin_id: str, content: Any) -> Answer:
    """Returns the answer in a message, which repeats the name and the number of its request.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or the error of a name or value that no ledger takes.
    """
    name, number = _at(content, "name"), _at(content, "number")
    error = content.get("error")
    if not (isinstance(name, str) and type(number) is int and isinstance(error, str | None)):
        raise _unreadable("in an answer, name and error are texts, and number is a whole number")
    return Answer(twin_id, name, number, json_form.value_from_json(content.get("result")), error)


def _at(content: Any, path: str | None) -> Any:
    """Returns the part of a JSON document at a path such as `data.values.0`."""
    for key in path.split(".") if path else ():
        if isinstance(content, dict) and key in content:
            content = content[key]
        elif isinstance(content, list) and key.isdecimal() and int(key) < len(content):
            content = content[int(key)]
        else:
            raise _unreadable(f"it has nothing at {path}")
    return content


def _number(value: object) -> float:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    if not isinstance(value, str):
        raise _unreadable("its value is not a number")
    try:
        return float(value)
    except ValueError:
        raise _unreadable(f"{excerpt(value)} is not a number") from None


def _time_us(time: Any, mapping: ReadingMapping) -> int:
    try:
        if isinstance(time, str) and not mapping.time_unit and not time.lstrip("-").isdecimal():
            return parse_time(time)[0]
        number = json_form.parse(time) if isinstance(time, str) else time
    except (ValueError, OverflowError, LedgerError):
        raise _unreadable(f"{excerpt(time)} is not a time") from None
    if type(number) not in (int, float) or not abs(number) < _NUMBER_MAX:
        raise _unreadable(f"it has no time at {mapping.time_at}")
    if not mapping.time_unit:
        raise _unreadable("its time is a number, and the mapping has no time_unit")
    factor = _NANOSECONDS[mapping.time_unit]
    fraction, whole = math.modf(number) if isinstance(number, float) else (0, number)
    return int(whole) * factor // 1000 + round(fraction * factor / 1000)


def _unreadable(detail: str) -> LedgerError:
    return LedgerError(Code.PAYLOAD_UNREADABLE, detail)
