"""The schemas that DTDL defines: the primitive ones and the geospatial ones.

The grammars are spelled out in ASCII, because Python's own parsers differ between versions.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.twins.numbers import as_double

_FLOAT_MAX: Final = 3.4028235e38
"""The largest number of 32 bits, as programs print it."""
_DAY: Final = r"([0-9]{4})-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])"
_CLOCK: Final = r"(?:[01][0-9]|2[0-3]):[0-5][0-9]:(?:[0-5][0-9]|60)(?:\.[0-9]{1,18})?"
_OFFSET: Final = r"(?:[Zz]|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])"
_AMOUNT: Final = r"[0-9]{1,18}(?:\.[0-9]{1,18}(?=.\Z))?"  # only the last may have a fraction
_DATE: Final = lazy_pattern(_DAY)
_TIME: Final = lazy_pattern(rf"{_CLOCK}{_OFFSET}?")
_DATE_TIME: Final = lazy_pattern(rf"{_DAY}[Tt]{_CLOCK}{_OFFSET}")
_DURATION: Final = lazy_pattern(
    rf"-?P(?=.)(?:{_AMOUNT}Y)?(?:{_AMOUNT}M)?(?:{_AMOUNT}W)?(?:{_AMOUNT}D)?"
    rf"(?:T(?=.)(?:{_AMOUNT}H)?(?:{_AMOUNT}M)?(?:{_AMOUNT}S)?)?"
)

_Fit = Callable[[CanonicalValue], CanonicalValue]


class StandardSchema(NamedTuple):
    """A schema that needs no definition.

    Attributes:
        fit: Returns the value to store, or None if the value does not fit. Null fits no schema.
        expected: What fits, in words.
    """

    fit: _Fit
    expected: str


def _exactly(kind: type, value: CanonicalValue) -> CanonicalValue:
    return value if type(value) is kind else None


def _integer(value: CanonicalValue) -> CanonicalValue:
    return value if type(value) is int and -(2**31) <= value < 2**31 else None


def _float(value: CanonicalValue) -> CanonicalValue:
    double = as_double(value)
    return double if double is not None and abs(double) <= _FLOAT_MAX else None


def _text(grammar: re.Pattern[str], value: CanonicalValue) -> CanonicalValue:
    return value if type(value) is str and grammar.fullmatch(value) else None


def _dated(grammar: re.Pattern[str], value: CanonicalValue) -> CanonicalValue:
    match = grammar.fullmatch(value) if type(value) is str else None
    if match is None:
        return None
    year = int(match[1])
    month = int(match[2])
    day = int(match[3])
    february = 29 if year % 4 == 0 and (year % 100 != 0 or year % 400 == 0) else 28
    days = (31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
    return value if day <= days[month - 1] else None


def _date_time(value: CanonicalValue) -> CanonicalValue:
    return value if type(value) is Timestamp else _dated(_DATE_TIME, value)


def _list_of(fit: _Fit, length_min: int, value: CanonicalValue) -> list[CanonicalValue] | None:
    if type(value) is not list or len(value) < length_min:
        return None
    items = [fit(item) for item in value]
    return None if None in items else items


_position: Final = partial(_list_of, as_double, 2)
_line: Final = partial(_list_of, _position, 2)


def _ring(value: CanonicalValue) -> CanonicalValue:
    positions = _list_of(_position, 4, value)
    return positions if positions is not None and positions[0] == positions[-1] else None


_polygon: Final = partial(_list_of, _ring, 0)


def _geometry(name: str, coordinates: _Fit, described: str) -> StandardSchema:
    """Returns the schema of one GeoJSON geometry (RFC 7946, section 3.1)."""
    members: dict[str, _Fit] = {
        "type": lambda value: name if value == name else None,
        "coordinates": coordinates,
        "bbox": partial(_list_of, as_double, 4),
    }

    def fit(value: CanonicalValue) -> CanonicalValue:
        if type(value) is not dict or value.keys() - {"bbox"} != {"type", "coordinates"}:
            return None
        fitted = {key: members[key](item) for key, item in value.items()}
        return None if None in fitted.values() else fitted

    return StandardSchema(fit, f'GeoJSON like {{"type": "{name}", "coordinates": {described}}}')


STANDARD: Final[dict[str, StandardSchema]] = {
    "boolean": StandardSchema(partial(_exactly, bool), "true or false"),
    "date": StandardSchema(partial(_dated, _DATE), "a date like 2026-11-22"),
    "dateTime": StandardSchema(_date_time, "a timestamp, or a text like 2026-11-22T08:30:00Z"),
    "double": StandardSchema(as_double, "a double"),
    "duration": StandardSchema(partial(_text, _DURATION), "a duration like P1DT2H30M"),
    "float": StandardSchema(_float, "a float (a double between -3.4e38 and 3.4e38)"),
    "integer": StandardSchema(_integer, "an integer of 32 bits"),
    "long": StandardSchema(partial(_exactly, int), "an integer of 64 bits"),
    "string": StandardSchema(partial(_exactly, str), "a text"),
    "time": StandardSchema(partial(_text, _TIME), "a time like 08:30:00"),
    "point": _geometry("Point", _position, "[longitude, latitude]"),
    "multiPoint": _geometry("MultiPoint", partial(_list_of, _position, 0), "[positions]"),
    "lineString": _geometry("LineString", _line, "[2 or more positions]"),
    "multiLineString": _geometry("MultiLineString", partial(_list_of, _line, 0), "[lines]"),
    "polygon": _geometry("Polygon", _polygon, "[closed rings of 4 or more positions]"),
    "multiPolygon": _geometry("MultiPolygon", partial(_list_of, _polygon, 0), "[polygons]"),
}
"""The schemas by their DTDL terms."""
