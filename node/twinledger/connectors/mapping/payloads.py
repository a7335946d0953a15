"""Finds the values, times and units in the payload of a message."""

import math
import re
from typing import Any, Final, NamedTuple

from twinledger.connectors.mapping.clocks import Clocks, Series
from twinledger.connectors.mapping.settings import PayloadMapping
from twinledger.connectors.readings import NUMBER_OR_TEXT
from twinledger.core.inputs.digits import is_in_doubt, number_in
from twinledger.core.inputs.times import counted_ns, microseconds, read_iso
from twinledger.core.inputs.values import ONLY_DOUBLES, PAYLOAD_NUMBERS, read_number, read_value
from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt

PAYLOAD_BYTES_MAX: Final = 64 << 10

_NUMBER_MAX: Final = 1e30
_MISSING: Final = object()
_STRING: Final = r'"(?:[^"\\]|\\.)*+"?'
"""Comes first in the next two, so that nothing within quotes is replaced."""
_NOT_FINITE: Final = re.compile(
    rf"{_STRING}|([-+]?\b(?:nan|inf|infinity)\b)", re.IGNORECASE | re.DOTALL
)
_NUMBER: Final = re.compile(rf"{_STRING}|(-?[0-9][0-9.eE+-]*)", re.DOTALL)


class _InDoubt(NamedTuple):
    """A bare payload that may be a number or a text, such as 0071 or 12,5."""

    text: str


def content_of(payload: bytes, *, as_text: bool = False) -> Any:
    """Returns a payload as JSON if it is JSON, else as a number if it is one, else as text.

    With `as_text`, every number in it is a text, as it is written.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or an error of `json_form.parse`.
    """
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise unreadable(f"it has {len(payload):,} bytes, and {PAYLOAD_BYTES_MAX:,} are allowed")
    try:
        text = payload.decode("utf-8-sig").strip()
    except UnicodeDecodeError:
        raise unreadable("it is not text in UTF-8") from None
    if not text:
        raise unreadable("it is empty")
    is_document = text[0] in '{["'
    if as_text:
        quoted = _NUMBER.sub(lambda match: f'"{match[1]}"' if match[1] else match[0], text)
        try:
            return _document(quoted) if is_document else text
        except LedgerError:
            return text  # such as [E12] overheated
    if is_document:
        return _document(text)
    number = read_number(
        text, PAYLOAD_NUMBERS
    )  # one that cannot be stored is refused with its mapping
    return read_value(text) if number is None else number


def entries_of(mapping: PayloadMapping, payload: bytes, content: Any) -> list[tuple[int, Any]]:
    """Does as `numbered_entries`, but keeps the digits of a bare payload that is in doubt."""
    if mapping.is_bare() and not isinstance(content, dict | list):
        text = payload.decode("utf-8-sig").strip()
        if is_in_doubt(text, content, is_measured=bool(mapping.series)):
            return [(0, _InDoubt(text))]
    return numbered_entries(mapping, content)


def numbered_entries(mapping: PayloadMapping, content: Any) -> list[tuple[int, Any]]:
    """Returns the parts of a message that hold one reading each: itself, or those of its list.

    Each comes with its index in that list, in which entries without a value count too.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE.
    """
    path = mapping.value_at
    if mapping.each_at:
        if mapping.optional and is_absent(content, mapping.each_at):
            return []
        if not isinstance(entries := part_at(content, mapping.each_at), list):
            raise unreadable(f"it has no list at {mapping.each_at}")
    elif isinstance(content, list) and path and not path.partition(".")[0].isdecimal():
        entries = content
    else:
        entries = [content]
    return [
        (index, entry)
        for index, entry in enumerate(entries)
        if not (mapping.optional and is_absent(entry, path))
    ]


def measurement_of(
    mapping: PayloadMapping, series: Series, entry: Any, arrival_us: int, clocks: Clocks
) -> tuple[int, Any, str]:
    """Returns the time, the value and the unit in an entry.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or the error of a value that no ledger takes.
    """
    if isinstance(entry, _InDoubt):
        if mapping.unit:  # only a number has one
            return arrival_us, _number(entry.text), mapping.unit
        return arrival_us, entry.text, NUMBER_OR_TEXT
    value = part_at(entry, mapping.value_at)
    if isinstance(value, float) and not math.isfinite(value):
        raise LedgerError(Code.NOT_FINITE, mapping.value_at or "the payload")
    value = json_form.value_from_json(value)
    if mapping.numeric:
        value = _number(value)
    time_us = arrival_us
    if mapping.time_at:
        time = part_at(entry, mapping.time_at)
        time_us = time_of(time, mapping, series, arrival_us, clocks)
    unit = part_at(entry, mapping.unit_at) if mapping.unit_at else mapping.unit or ""
    if not isinstance(unit, str):
        raise unreadable(f"its unit at {mapping.unit_at} is not a text")
    return time_us, value, unit


def _document(text: str) -> Any:
    """Parses JSON in which a failed sensor may have put NaN. Only that value is then refused."""
    try:
        try:
            return json_form.parse(text)
        except LedgerError:
            overflowing = _NOT_FINITE.sub(lambda match: "1e999" if match[1] else match[0], text)
            return json_form.parse(overflowing)
    except LedgerError as error:
        if error.code is Code.BAD_REQUEST:
            raise unreadable(error.detail) from error
        raise


def part_at(content: Any, path: str | None) -> Any:
    """Returns the part of a JSON document at a path such as `data.values.0`."""
    if (part := _find(content, path)) is _MISSING:
        raise unreadable(f"it has nothing at {path}")
    return part


def is_absent(content: Any, path: str | None) -> bool:
    """Returns whether a document has nothing, or null, at a path."""
    if path and not isinstance(content, dict | list | None):
        return False  # it is no document, which is an error
    return (part := _find(content, path)) is _MISSING or part is None


def _find(content: Any, path: str | None) -> Any:
    if path and "." not in path and type(content) is dict:  # as most are
        return content.get(path, _MISSING)
    return _descend(content, path.split(".")) if path else content


def _descend(content: Any, steps: list[str]) -> Any:
    """A key may have dots, as pm2.5 has. The shortest key that leads to a value is taken."""
    if not steps:
        return content
    if isinstance(content, list) and steps[0].isdecimal() and int(steps[0]) < len(content):
        return _descend(content[int(steps[0])], steps[1:])
    for count in range(1, len(steps) + 1) if isinstance(content, dict) else ():
        key = ".".join(steps[:count])
        if key in content and (part := _descend(content[key], steps[count:])) is not _MISSING:
            return part
    return _MISSING


def _number(value: object) -> float:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    if not isinstance(value, str):
        raise unreadable("its value is not a number")
    if (number := read_number(value, ONLY_DOUBLES)) is not None:
        return number
    if "," not in value or (number := number_in(value)) is None:
        raise unreadable(f"{excerpt(value)} is not a number")
    return number


def time_of(
    time: Any, mapping: PayloadMapping, series: Series, arrival_us: int, clocks: Clocks
) -> int:
    """Returns the microseconds of a time in a payload.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or as `Clocks.local_time_us`.
    """
    if isinstance(time, str) and not mapping.time_unit and not time.lstrip("-").isdecimal():
        try:
            if (stated := read_iso(time)).tzinfo is not None:
                return microseconds(stated)
            return clocks.local_time_us(series, stated, mapping.time_zone, arrival_us)
        except ValueError, OverflowError:
            raise unreadable(f"{excerpt(time)} is not a time") from None
    try:
        number = json_form.parse(time) if isinstance(time, str) else time
    except LedgerError:
        raise unreadable(f"{excerpt(time)} is not a time") from None
    if type(number) not in (int, float) or not abs(number) < _NUMBER_MAX:
        raise unreadable(f"it has no time at {mapping.time_at}")
    if not mapping.time_unit:
        raise unreadable("its time is a number, and the mapping has no time_unit")
    return counted_ns(number, mapping.time_unit) // 1000


def unreadable(detail: str) -> LedgerError:
    """Returns the error for a payload."""
    return LedgerError(Code.PAYLOAD_UNREADABLE, detail)
