"""The published house: its IFC files, and the shapes that the story draws, from IfcOpenShell."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

import ifcopenshell
import ifcopenshell.geom
import ifcopenshell.util.placement
import numpy as np

from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.demos.stage import read_data

Point = tuple[float, ...]
"""x, y and z in millimetres."""

FILES: Final = {
    "architect": "Building-Architecture.ifc",
    "structure": "Building-Structural.ifc",
    "services": "Building-Hvac.ifc",
}
"""The file of each designing firm."""


@dataclass(frozen=True)
class Element:
    """A part of the load-bearing structure.

    Attributes:
        id: Its twin, which the import names by its GlobalId.
        name: What the story calls it, such as `girder-2`.
        size: Its extents along its own axes in whole millimetres, smallest first.
        edges: Its outline, in the building's coordinates.
    """

    id: str
    name: str
    size: tuple[int, ...]
    edges: tuple[tuple[Point, Point], ...]

    @property
    def is_girder(self) -> bool:
        """Whether it is one of the roof's girders."""
        return self.name.startswith("girder-")


def published(firm: str) -> bytes:
    """Returns a firm's IFC file."""
    return read_data("building", f"{FILES[firm]}.gz")


def _model(firm: str) -> Any:
    return ifcopenshell.file.from_string(published(firm).decode("ascii"))


def count_objects() -> int:
    """Counts the objects of all files. One that several files have counts once."""
    models = [_model(firm) for firm in FILES]
    return len(
        {entity.GlobalId for model in models for entity in model.by_type("IfcObjectDefinition")}
    )


def structure() -> list[Element]:
    """Returns the structural engineer's elements that have a shape."""
    model = _model("structure")
    placement = ifcopenshell.util.placement.get_local_placement
    to_building = np.linalg.inv(placement(model.by_type("IfcBuilding")[0].ObjectPlacement))
    settings = ifcopenshell.geom.settings()  # type: ignore[no-untyped-call]
    elements = []
    for kind in ("IfcBeam", "IfcWall", "IfcFooting", "IfcDiscreteAccessory"):
        for number, entity in enumerate(
            sorted(model.by_type(kind), key=lambda product: product.id()), 1
        ):
            shape: Any = ifcopenshell.geom.create_shape(settings, entity)
            corners = np.reshape(shape.geometry.verts, (-1, 3)) * 1000
            matrix = to_building @ placement(entity.ObjectPlacement)
            points = [tuple(corner) for corner in corners @ matrix[:3, :3].T + matrix[:3, 3]]
            creases = _creases(corners, np.reshape(shape.geometry.faces, (-1, 3)))
            size = tuple(sorted(map(round, np.ptp(corners, axis=0))))
            edges = tuple((points[start], points[end]) for start, end in creases)
            elements.append(
                Element(escape_twin_id(entity.GlobalId), f"{entity.Name}-{number}", size, edges)
            )
    return elements


def _creases(corners: Any, triangles: Any) -> Iterator[tuple[int, int]]:
    """Yields the sides of triangles, except for those within a flat face."""
    normals: dict[tuple[int, int], list[Any]] = {}
    for a, b, c in triangles:
        normal = np.cross(corners[b] - corners[a], corners[c] - corners[a])
        for side in ((a, b), (b, c), (c, a)):
            normals.setdefault((min(side), max(side)), []).append(normal / np.linalg.norm(normal))
    for side, (first, *others) in normals.items():
        if not (others and np.allclose(first, others, atol=0.01)):
            yield side
