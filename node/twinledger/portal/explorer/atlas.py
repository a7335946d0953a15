"""The towns and outlines that ship with the explorer. Nothing is downloaded.

``scripts/atlas_generator.py`` makes the files in ``data``, whose numbers are hundredths of a
degree. The towns are four lists: names, countries, longitudes and latitudes, largest town first.
An outline is a list of steps, east and north in turn, from the point (0, 0).
"""

import json
import lzma
import math
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from importlib import resources
from itertools import accumulate, islice
from typing import Any, Final, NamedTuple

from twinledger.mirror.graphs.layout import Point

CREDIT: Final = "Natural Earth, GeoNames"
KM_PER_DEGREE: Final = 111.2
_NEAR_KM: Final = 10
_REACH_KM: Final = 100
"""Less than a degree of latitude, so that a search needs only the cells around a position."""
_CELLS_ASIDE: Final = range(-3, 4)
"""At the northernmost towns, `_REACH_KM` are three degrees of longitude."""
_BEARINGS: Final = (
    "north", "north-east", "east", "south-east", "south", "south-west", "west", "north-west",
)  # fmt: skip
_TURN: Final = 36_000
_Box = tuple[int, int, int, int]


class Town(NamedTuple):
    """A town of 15,000 people or more."""

    name: str
    country: str
    point: Point


def locality(point: Point) -> str:
    """Returns `near Kassel, Germany` or `40 km west of Kassel, Germany`; empty far from any."""
    x = round(point[0])
    y = round(point[1])
    cells = (((x + dx) % 360, y + dy) for dx in _CELLS_ASIDE for dy in (-1, 0, 1))
    around = [town for cell in cells for town in _towns_by_cell().get(cell, ())]
    if not around:
        return ""
    town = min(around, key=lambda candidate: math.hypot(*_offset_km(candidate.point, point)))
    east, north = _offset_km(town.point, point)
    distance_km = math.hypot(east, north)
    if distance_km > _REACH_KM:
        return ""
    name = town.name if town.name == town.country else f"{town.name}, {town.country}"
    if distance_km <= _NEAR_KM:
        return f"near {name}"
    bearing = _BEARINGS[round(math.degrees(math.atan2(east, north)) / 45) % len(_BEARINGS)]
    return f"{distance_km:.0f}\N{NO-BREAK SPACE}km {bearing} of {name}"


def coordinates(point: Point, decimals: int = 12) -> str:
    """Returns `51.3167° N, 9.5° E`."""
    longitude, latitude = point
    sides = (latitude, "NS"), (longitude, "EW")
    return ", ".join(
        f"{abs(degrees):.{decimals}f}".rstrip("0").rstrip(".")
        + f"°\N{NO-BREAK SPACE}{letters[degrees < 0]}"
        for degrees, letters in sides
    )


def towns_in(corners: tuple[Point, Point], limit: int) -> list[Town]:
    """Returns the largest towns between a south-western and a north-eastern corner."""
    (west, south), (east, north) = corners
    inside = (
        town
        for town in _towns()
        if west <= town.point[0] <= east and south <= town.point[1] <= north
    )
    return [*islice(inside, limit)]


def outlines_in(corners: tuple[Point, Point], tolerance: float) -> str:
    """Returns the countries between two corners as an SVG path, in hundredths of a degree.

    Points closer than `tolerance` degrees to the previous one are left out.
    """
    west, south, east, north = (
        round(100 * coordinate) for corner in corners for coordinate in corner
    )
    rings = [
        [*_thinned(ring, (west - turn, south, east - turn, north), 100 * tolerance, turn)]
        for ring, (left, bottom, right, top) in _outlines()
        for turn in (-_TURN, 0, _TURN)
        if left + turn < east and right + turn > west and bottom < north and top > south
    ]
    return "".join(f"M{ring[0]}l{' '.join(ring[1:])}z" for ring in rings if ring[2:])


def _thinned(steps: list[int], box: _Box, tolerance: float, shift: int) -> Iterator[str]:
    """Yields the steps of an outline. Points outside the box are moved onto its edge."""
    (west, south, east, north), last = box, None
    for longitude, latitude in zip(accumulate(steps[::2]), accumulate(steps[1::2]), strict=True):
        x = min(max(longitude, west), east)
        y = min(max(latitude, south), north)
        if last is None:
            yield f"{x + shift} {y}"
        elif abs(x - last[0]) + abs(y - last[1]) > tolerance:
            yield f"{x - last[0]} {y - last[1]}"
        else:
            continue
        last = x, y


@cache
def _outlines() -> list[tuple[list[int], _Box]]:
    result = []
    for steps in _read("outlines.json.xz"):
        xs = [*accumulate(steps[::2])]
        ys = [*accumulate(steps[1::2])]
        result.append((steps, (min(xs), min(ys), max(xs), max(ys))))
    return result


def _offset_km(origin: Point, point: Point) -> Point:
    """Returns how far east and north a point lies from another that is close by."""
    origin_longitude, origin_latitude = origin
    longitude, latitude = point
    east = (longitude - origin_longitude + 180) % 360 - 180
    squeeze = math.cos(math.radians((origin_latitude + latitude) / 2))
    return east * squeeze * KM_PER_DEGREE, (latitude - origin_latitude) * KM_PER_DEGREE


@cache
def _towns() -> list[Town]:
    rows = zip(*_read("towns.json.xz"), strict=True)
    return [Town(name, country, (x / 100, y / 100)) for name, country, x, y in rows]


@cache
def _towns_by_cell() -> dict[tuple[int, int], list[Town]]:
    cells = defaultdict(list)
    for town in _towns():
        longitude, latitude = town.point
        cells[round(longitude) % 360, round(latitude)].append(town)
    return cells


def _read(name: str) -> Any:
    return json.loads(lzma.decompress((resources.files(__package__) / "data" / name).read_bytes()))
