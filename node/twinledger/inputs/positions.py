"""Refuses positions that the ledger would accept and keep, though they are not on the globe."""

from collections.abc import Mapping
from typing import Any, Final

from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.twins.models.standard import STANDARD

LONGITUDE_MAX: Final = 180
LATITUDE_MAX: Final = 90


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
        for each in coordinates:
            _check_coordinates(each)
    elif abs(coordinates[0]) > LONGITUDE_MAX or abs(coordinates[1]) > LATITUDE_MAX:
        detail = (
            f"the position {coordinates[:2]} is outside the globe. The longitude comes first"
            " (-180 to 180), then the latitude (-90 to 90). For other coordinates, add the"
            " member crs or unit"
        )
        raise LedgerError(Code.BAD_VALUE, detail)
