"""Reads the elements of the published house from its IFC files (ISO 16739, in STEP text).

It knows only what these three files use. A project would take IfcOpenShell, which is 55 MB.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from twinledger.demos.stage import read_data

Point = tuple[float, ...]
"""x, y and z in millimetres."""

FILES: Final = {
    "architect": "Building-Architecture.ifc",
    "structure": "Building-Structural.ifc",
    "services": "Building-Hvac.ifc",
}
"""The file of each designing firm."""

_KINDS: Final = {
    "IFCAIRTERMINAL": "terminal",
    "IFCBEAM": "girder",
    "IFCCHIMNEY": "chimney",
    "IFCDISCRETEACCESSORY": "shoe",
    "IFCDUCTSEGMENT": "duct",
    "IFCFOOTING": "footing",
    "IFCFURNITURE": "furniture",
    "IFCROOF": "roof",
    "IFCSLAB": "slab",
    "IFCSPACE": "room",
    "IFCWALL": "wall",
}
_ENTITY: Final = re.compile(r"^(#\d+)=(\w+)(\(.*\));$", re.MULTILINE)
_WORD: Final = re.compile(r"'(?:[^']|'')*'|[()]|[^(),]+")


@dataclass(frozen=True)
class Element:
    """A part of the house.

    Attributes:
        id: Its twin, such as `girder-2`.
        author: The first firm whose file has it.
        whole: The twin that it is a part of.
        guid: Its IFC GlobalId, the same in every file.
        size: Its extents along its own axes in whole millimetres, smallest first; () if shapeless.
        edges: Its outline, in the site's coordinates.
    """

    id: str
    author: str
    whole: str
    guid: str
    name: str
    size: tuple[int, ...]
    edges: tuple[tuple[Point, Point], ...]

    @property
    def is_girder(self) -> bool:
        """Whether it is one of the roof's girders."""
        return self.id.startswith("girder-")


def published(firm: str) -> bytes:
    """Returns a firm's IFC file."""
    return read_data("building", f"{FILES[firm]}.gz")


def elements() -> list[Element]:
    """Returns the elements of all files. One that several files have is returned once."""
    by_guid: dict[str, Element] = {}
    numbers = Counter[str]()
    for firm in FILES:
        file = _File(published(firm).decode("ascii"))
        wholes = {part: each[4] for _, each in file.all("IFCRELAGGREGATES") for part in each[5]}
        for entity_type, kind in _KINDS.items():
            for key, (guid, _, name, _, _, placement, shape, *_) in file.all(entity_type):
                if guid in by_guid:
                    continue
                numbers[kind] += 1
                in_roof = key in wholes and file.types[wholes[key]] == "IFCROOF"
                edges = list(file.edges(shape))
                axes = zip(*(point for edge in edges for point in edge), strict=True)
                by_guid[guid] = Element(
                    id=f"{kind}-{numbers[kind]}",
                    author=firm,
                    whole="roof-1" if in_roof else "house",
                    guid=guid,
                    name=name,
                    size=tuple(sorted(round(max(axis) - min(axis)) for axis in axes)),
                    edges=tuple(
                        (file.on_site(start, placement), file.on_site(end, placement))
                        for start, end in edges
                    ),
                )
    return list(by_guid.values())


class _File:
    """The entities of one file by their keys, such as `#52`."""

    def __init__(self, text: str) -> None:
        entities = _ENTITY.findall(text)
        self.types = {key: entity_type for key, entity_type, _ in entities}
        self._attributes = {key: _parse(attributes) for key, _, attributes in entities}

    def all(self, entity_type: str) -> list[tuple[str, list[Any]]]:
        return [each for each in self._attributes.items() if self.types[each[0]] == entity_type]

    def edges(self, shape: str) -> Iterator[tuple[Point, Point]]:
        """Yields the borders of a shape's faces: the edges that only one triangle has."""
        for representation in self._attributes[shape][2] if shape != "$" else ():
            for item in self._attributes[representation][3]:
                if self.types[item] != "IFCTRIANGULATEDFACESET":
                    continue
                point_list, _, _, triangles, *_ = self._attributes[item]
                points = [tuple(map(float, each)) for each in self._attributes[point_list][0]]
                sides = (side for a, b, c in triangles for side in ((a, b), (b, c), (c, a)))
                for (start, end), uses in Counter(tuple(sorted(each)) for each in sides).items():
                    if uses == 1:
                        yield points[int(start) - 1], points[int(end) - 1]

    def on_site(self, point: Point, placement: str) -> Point:
        """Returns a point of an element in the site's coordinates."""
        parent, axes = self._attributes[placement]
        if parent == "$":
            return point
        origin, z, x = (
            tuple(map(float, self._attributes[each][0])) for each in self._attributes[axes]
        )
        y = tuple(z[i - 2] * x[i - 1] - z[i - 1] * x[i - 2] for i in range(3))
        moved = (origin[i] + point[0] * x[i] + point[1] * y[i] + point[2] * z[i] for i in range(3))
        return self.on_site(tuple(moved), parent)


def _parse(attributes: str) -> list[Any]:
    """Returns text such as `('a',(#1,2.))` as nested lists of texts."""
    lists: list[list[Any]] = [[]]
    for word in _WORD.findall(attributes):
        if word == "(":
            lists.append([])
        elif word == ")":
            closed = lists.pop()
            lists[-1].append(closed)
        else:
            lists[-1].append(word.strip("'"))
    return list(lists[0][0])
