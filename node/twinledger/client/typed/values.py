"""Converts between the types of generated classes and the ledger's values. It is pure.

A write is converted by its values, and a read by its annotations. A read checks everything, because
the ledger does not convert private values or old samples, and a class may differ from its model.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, fields
from datetime import date, datetime, time, timedelta
from enum import Enum
from fractions import Fraction
from typing import Any, Final, Literal, get_args, get_origin

from twinledger.client.wire import PropertyValue, Value
from twinledger.core.inputs.times import read_iso
from twinledger.core.ledger.canonical import MAX_DEPTH, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.models.standard import STANDARD

_DAY_SECONDS: Final = 86_400
_SECONDS: Final = {"W": 7 * _DAY_SECONDS, "D": _DAY_SECONDS, "TH": 3600, "TM": 60, "TS": 1}


@dataclass(frozen=True, kw_only=True)
class Fields:
    """The base of a DTDL object's class. A field that is None is absent."""


def declared(kind: Any) -> Iterator[tuple[str, str, Any]]:
    """Yields each field of a generated class: its attribute, its name in DTDL, and its type."""
    for field in fields(kind):
        annotation: Any = field.type
        is_optional = type(None) in get_args(annotation)
        # A name that Python cannot use gets an underscore, with which no name of DTDL ends.
        name = field.name.removesuffix("_")
        yield field.name, name, get_args(annotation)[0] if is_optional else annotation


def to_ledger(value: Any, depth_left: int = MAX_DEPTH) -> Value:
    """Returns a value as the SDK's untyped calls take it."""
    if depth_left < 0:
        raise LedgerError(Code.VALUE_TOO_DEEP, f"at most {MAX_DEPTH} lists and maps nest")
    if isinstance(value, Fields):
        all_fields = {name: getattr(value, attribute) for attribute, name, _ in declared(value)}
        value = {name: item for name, item in all_fields.items() if item is not None}
    match value:
        case Mapping():
            return {key: to_ledger(item, depth_left - 1) for key, item in value.items()}
        case list() | tuple():
            return [to_ledger(item, depth_left - 1) for item in value]
        case timedelta():
            return _duration_text(value)
        case time():
            if value.tzinfo and value.utcoffset() is None:
                raise LedgerError(Code.BAD_VALUE, "a time of day needs a fixed offset, or no zone")
            return value.isoformat()
    plain: Value = value
    return plain


def _duration_text(duration: timedelta) -> str:
    size = abs(duration)
    minutes, seconds = divmod(size.seconds, 60)
    exact = f"{seconds}.{size.microseconds:06}".rstrip("0").rstrip(".")
    amounts = zip((*map(str, divmod(minutes, 60)), exact), "HMS", strict=True)
    clock = "".join(amount + unit for amount, unit in amounts if amount != "0")
    text = (f"{size.days}D" if size.days else "") + (f"T{clock}" if clock else "")
    return f"{'-' if duration.days < 0 else ''}P{text or 'T0S'}"


def from_ledger(kind: Any, value: PropertyValue, path: str) -> Any:
    """Returns a value as an instance of a generated annotation.

    Raises:
        LedgerError: WRONG_CLASS, which names the path but never the value.
    """
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is list and isinstance(value, list):
        return [from_ledger(arguments[0], item, f"{path}[{n}]") for n, item in enumerate(value)]
    if origin is dict and isinstance(value, dict):
        return {
            key: from_ledger(arguments[1], item, f"{path}/{key}") for key, item in value.items()
        }
    try:
        if origin is None:
            return _instance(kind, value, path)
        if origin is Literal and value in arguments:
            return value
    except ValueError, TypeError, OverflowError:
        pass  # not chained, because its text may quote a private value
    raise LedgerError(
        Code.WRONG_CLASS, f"{printable(path, 200)} has a value that is no {kind.__name__}"
    )


def _instance(kind: type, value: Any, path: str) -> Any:
    if issubclass(kind, Fields) and isinstance(value, dict):
        known = {name: (attribute, inner) for attribute, name, inner in declared(kind)}
        if value.keys() - known.keys():  # writing it back would drop them
            raise ValueError
        items = {
            key: from_ledger(known[key][1], item, f"{path}/{key}") for key, item in value.items()
        }
        return kind(**{known[key][0]: item for key, item in items.items()})
    if issubclass(kind, Enum) and type(value) in (int, str):
        return kind(value)
    if kind in _CONVERTED:
        schema, convert = _CONVERTED[kind]
        if STANDARD[schema].fit(value) is not None:
            return convert(value)
    elif type(value) is kind:
        return value
    raise ValueError


def _datetime(value: Timestamp | str) -> datetime:
    if isinstance(value, Timestamp):
        return value.to_datetime()
    return read_iso(value.upper())


def _duration(text: str) -> timedelta:
    days, _, clock = text.partition("T")
    seconds = Fraction()
    for prefix, part in (("", days), ("T", clock)):
        for amount, unit in re.findall(r"([0-9.]+)([A-Z])", part):
            if Fraction(amount) and prefix + unit not in _SECONDS:
                raise ValueError  # years and months have no fixed length
            seconds += Fraction(amount) * _SECONDS.get(prefix + unit, 0)
    return timedelta(microseconds=int(seconds * 10**6) * (-1 if text.startswith("-") else 1))


_CONVERTED: Final[dict[type, tuple[str, Callable[[Any], object]]]] = {
    float: ("double", float),
    date: ("date", date.fromisoformat),
    time: ("time", lambda text: time.fromisoformat(text.upper())),
    datetime: ("dateTime", _datetime),
    timedelta: ("duration", _duration),
}
