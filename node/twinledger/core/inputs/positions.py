"""Refuses positions that the ledger would accept and keep, though they are not on the globe."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.models.standard import STANDARD

LONGITUDE_MAX: Final = 180
LATITUDE_MAX: Final = 90
_DEGREES: Final = {
    **dict.fromkeys(("latitude", "lat"), ("latitude", LATITUDE_MAX)),
    **dict.fromkeys(("longitude", "lon", "lng"), ("longitude", LONGITUDE_MAX)),
}
"""The names that a mirror's map reads as degrees."""


@lru_cache(4096)
def degrees_of(path: str) -> tuple[str, int] | None:
    """Returns the coordinate that a path names and its largest value; None for other paths."""
    return _DEGREES.get(path.rpartition("/")[2].lower())


def may_hold_position(encoded: bytes) -> bool:
    """Returns whether the bytes of a value or an operation are worth decoding for a check."""
    folded = encoded.lower()
    return b"lat" in folded or b"lon" in folded or b"lng" in folded or b"coordinates" in folded


def impossible_degrees(values: Mapping[str, CanonicalValue]) -> str | None:
    """Returns the path of a latitude or longitude that is out of range, at any depth, or None.

    One is left alone if `crs`, or a `unit` that is not degrees, stands beside it.
    """
    for path, value in values.items():
        parent = path[: path.rfind("/") + 1]
        unit = values.get(f"{parent}unit", "degrees")
        is_geographic = f"{parent}crs" not in values and is_in_degrees({"unit": unit})
        if wrong := _impossible_in(path, value, is_geographic=is_geographic):
            return wrong
    return None


def _impossible_in(path: str, value: CanonicalValue, *, is_geographic: bool) -> str | None:
    if isinstance(value, dict):
        wrong = None if "crs" in value else impossible_degrees(value)
        return wrong and f"{path}/{wrong}"
    if isinstance(value, list):
        paths = (_impossible_in(path, item, is_geographic=is_geographic) for item in value)
        return next(filter(None, paths), None)
    degrees = degrees_of(path) if is_geographic else None
    return path if degrees and isinstance(value, int | float) and abs(value) > degrees[1] else None


def check_positions(value: CanonicalValue) -> None:
    """Raises BAD_VALUE if a value holds a GeoJSON geometry that lies outside the globe.

    A map with the member `crs`, and a geometry whose `unit` is not degrees, are left alone.
    """
    if isinstance(value, dict) and "crs" not in value:
        name = value.get("type")
        schema = STANDARD.get(name[:1].lower() + name[1:]) if isinstance(name, str) else None
        if schema and schema.fit({"type": name, "coordinates": value.get("coordinates")}):
            if is_in_degrees(value):
                _check_coordinates(value["coordinates"])
        else:
            check_positions([*value.values()])
    elif isinstance(value, list):
        for item in value:
            check_positions(item)


def is_in_degrees(geometry: Mapping[str, CanonicalValue]) -> bool:
    """Returns whether a geometry names no unit other than degrees."""
    return str(geometry.get("unit", "degrees")).lower().startswith(("deg", "°"))


def _check_coordinates(coordinates: Any) -> None:
    if not coordinates or isinstance(coordinates[0], list):
        for coordinate in coordinates:
            _check_coordinates(coordinate)
    elif abs(coordinates[0]) > LONGITUDE_MAX or abs(coordinates[1]) > LATITUDE_MAX:
        detail = (
            f"the position {coordinates[:2]} is outside the globe. The longitude comes first"
            " (-180 to 180), then the latitude (-90 to 90). For other coordinates, add the"
            " member crs or unit"
        )
        raise LedgerError(Code.BAD_VALUE, detail)
