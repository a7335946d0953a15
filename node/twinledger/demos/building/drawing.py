"""Draws a girder's sheet: where it lies in the house, and its cross-section."""

import io
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from PIL import Image, ImageDraw, ImageFont

from twinledger.demos.building.house import Element, Point

_SIZE: Final = (1400, 560)
_MARGIN: Final = 24
_INK, _FAINT, _TIMBER, _ACCENT = "#1f2937", "#b6bec9", "#8a6d3b", "#d9480f"


def sheet(
    house: Sequence[Element], girder: Element, depth: int, revision: str, dated: datetime
) -> bytes:
    """Returns a PNG of the load-bearing structure, with one girder marked and dimensioned."""
    image = Image.new("RGB", _SIZE, "white")
    pen = ImageDraw.Draw(image)
    _structure(pen, house, girder)

    width, _, length = girder.size
    large = ImageFont.load_default(44)
    small = ImageFont.load_default(30)
    left, top = 860, 200
    pen.text((left, 50), f"{girder.name}, revision {revision}", _INK, large)
    pen.text((left, 112), f"dated {dated.day} {dated:%B %Y}", _INK, small)
    pen.rectangle((left, top, left + width, top + depth), "#ffe8d9", _ACCENT, 4)
    pen.text((left + width + 30, top), f"{width} x {depth} mm", _ACCENT, large)
    pen.text((left + width + 30, top + 62), f"{length} mm long", _INK, small)
    pen.text((left, 490), "House: buildingSMART, CC BY 4.0", "#6b7280", ImageFont.load_default(22))

    file = io.BytesIO()
    image.save(file, "PNG")
    return file.getvalue()


def _structure(pen: ImageDraw.ImageDraw, elements: Sequence[Element], marked: Element) -> None:
    corners = [_project(point) for element in elements for edge in element.edges for point in edge]
    left, top = (min(axis) for axis in zip(*corners, strict=True))
    scale = (_SIZE[1] - 2 * _MARGIN) / (max(y for _, y in corners) - top)
    for element in sorted(elements, key=lambda element: (element is marked, element.is_girder)):
        colour = _ACCENT if element is marked else _TIMBER if element.is_girder else _FAINT
        for edge in element.edges:
            line = [
                (80 + (x - left) * scale, _MARGIN + (y - top) * scale)
                for x, y in map(_project, edge)
            ]
            pen.line(line, colour, 5 if element is marked else 2)


def _project(point: Point) -> tuple[float, float]:
    """Returns a point as seen from above a corner of the house."""
    x, y, z = point
    return 0.8 * x + 0.6 * y, 0.18 * x - 0.24 * y - 0.95 * z
