"""Finds the coordinates of twins among their values.

Coordinates are two numbers named `x` and `y`, or `longitude` and `latitude` (`lon`, `lng`, `lat`),
as properties, as series or as the fields of one value; or they are a GeoJSON point, as DTDL's
schema `point` prescribes.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from twinledger.core.inputs.positions import LATITUDE_MAX, LONGITUDE_MAX, is_in_degrees
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.mirror.graphs.layout import Point
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import Quantity, number_in
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.view import View

_PLANE: Final = ("x", "y")
_PAIRS: Final = (("longitude", "latitude"), ("lon", "lat"), ("lng", "lat"), _PLANE)
_EXAMINED_MAX: Final = 40
"""Of how many properties and series that are not numbers a value is examined for coordinates."""
_SOURCES_MAX: Final = 4
_LIKELY: Final = ("loc", "pos", "geo", "coord", "gps", "point")
_PLAIN_NAMES: Final = ("position", "location", "gps", "coordinates", *(x for x, _ in _PAIRS))
_FARTHEST: Final = 1e15


@dataclass(frozen=True, slots=True)
class Source:
    """The keys of two numbers, or of one value that holds both."""

    keys: tuple[str, ...]
    geographic: bool

    def read(
        self,
        view: View,
        where: Filter,
        limit: int,
        twin_ids: Sequence[str] | None = None,
        time_us: int | None = None,
    ) -> dict[str, Point]:
        """Returns the coordinates by twin id. Values that are no coordinates are left out."""
        first = twins.values_at(
            view, self.keys[0], where, time_us=time_us, limit=limit, twin_ids=twin_ids
        )
        if len(self.keys) == 1:
            points = {twin: self.point([point.value]) for twin, point in first.items()}
        else:
            second = twins.values_at(view, self.keys[1], time_us=time_us, twin_ids=list(first))
            points = {t: self.point([first[t].value, point.value]) for t, point in second.items()}
        return {twin: point for twin, point in points.items() if point}

    def point(self, values: Sequence[CanonicalValue]) -> Point | None:
        """Returns the coordinates in the values of its keys, if these values are coordinates."""
        x, y, geographic = (*values, self.geographic) if values[1:] else _unpacked(values[0])
        return _point(x, y, self.geographic) if geographic == self.geographic else None


def source_in(values: Mapping[str, CanonicalValue]) -> Source | None:
    """Returns where one twin keeps its coordinates, by its values."""
    names = {key.lower(): key for key in values}
    candidates = list[Source]()
    for key in sorted(values, key=preference):
        candidates += [Source((key,), _unpacked(values[key])[2]), *_paired(key, names)]
    valid = (
        candidate
        for candidate in candidates
        if candidate.point([values[key] for key in candidate.keys])
    )
    return max(valid, key=lambda source: source.geographic, default=None)


def preference(key: str) -> tuple[bool, int, bool, str]:
    """Orders keys: `position` before `homePosition` before `origin`; series first, desired last."""
    section, _, path = key.lower().partition("/")
    name = path.partition("/")[0]
    rank = 0 if name in _PLAIN_NAMES else 1 if any(word in path for word in _LIKELY) else 2
    return section == "desired", rank, section != "telemetry", key


def _paired(key: str, keys_by_lower: Mapping[str, str]) -> Iterator[Source]:
    parent, _, name = key.lower().rpartition("/")
    for pair in _PAIRS:
        first_name, second_name = pair
        if name == first_name and (partner := keys_by_lower.get(f"{parent}/{second_name}")):
            yield Source((key, partner), pair != _PLANE)


def sources(view: View, quantities: Sequence[Quantity], where: Filter = EVERY_TWIN) -> list[Source]:
    """Returns where twins keep their coordinates, the preferred ones first.

    The quantities of the most twins come first, so that one twin's names crowd out no others.
    """
    ordered = sorted(quantities, key=lambda quantity: preference(quantity.key))
    chosen = {*islice(_sources(view, quantities, where), _SOURCES_MAX)}
    chosen.update(islice(_sources(view, ordered, where), 1))
    return sorted(chosen, key=lambda source: preference(source.keys[0]))


def _sources(view: View, quantities: Sequence[Quantity], where: Filter) -> Iterator[Source]:
    numbers = {
        quantity.key.lower(): quantity.key for quantity in reversed(quantities) if quantity.numeric
    }
    others = [quantity.key for quantity in quantities if not quantity.numeric][:_EXAMINED_MAX]
    for key in (quantity.key for quantity in quantities):
        if key not in others:
            yield from _paired(key, numbers)
            continue
        for example in twins.values_at(view, key, where, limit=3).values():
            x, y, geographic = _unpacked(example.value)
            if _point(x, y, geographic):
                yield Source((key,), geographic)
                break


def on_globe(value: CanonicalValue) -> Point | None:
    """Returns the longitude and latitude that a value holds; None for any other value."""
    x, y, geographic = _unpacked(value)
    return _point(x, y, geographic) if geographic else None


def _unpacked(value: CanonicalValue) -> tuple[CanonicalValue, CanonicalValue, bool]:
    """Returns the two coordinates in a value, or two Nones, and whether they are geographic.

    The member `crs`, or a `unit` that is not degrees, says that they are not.
    """
    may_be = isinstance(value, dict) and "crs" not in value and is_in_degrees(value)
    match value:
        case {"type": "Point", "coordinates": [longitude, latitude, *_]}:
            return longitude, latitude, may_be
        case dict():
            fields = {name.lower(): item for name, item in value.items()}
            for pair in _PAIRS:
                if fields.keys() >= set(pair):
                    first_name, second_name = pair
                    return fields[first_name], fields[second_name], may_be and pair != _PLANE
    return None, None, False


def _point(x: CanonicalValue, y: CanonicalValue, geographic: bool) -> Point | None:
    first = number_in(x)
    second = number_in(y)
    if first is None or second is None:
        return None
    x_max, y_max = (LONGITUDE_MAX, LATITUDE_MAX) if geographic else (_FARTHEST, _FARTHEST)
    return (first, second) if abs(first) <= x_max and abs(second) <= y_max else None
