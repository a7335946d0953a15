"""Writes an answer as JSON, as GraphML and as an SVG picture.

XML is only ever written by a serialiser, never by joining strings, so that no text of the ledger
can become markup. A picture has no script and refers to nothing outside itself.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from io import BytesIO
from typing import Final
from xml.etree.ElementTree import Element, SubElement, tostring

import networkx as nx

from twinledger.client.records.twins import TracedTwin
from twinledger.ledger.json_form import to_json
from twinledger.ledger.untrusted import printable
from twinledger.mirror.graphs import layout
from twinledger.mirror.graphs.answers import Graph, Question
from twinledger.mirror.graphs.layout import Link, Point

PICTURE_TWINS_MAX: Final = 300
PICTURE_LINKS_MAX: Final = 1_200

_INK: Final = "#17211e"
_GREY: Final = "#5d6b66"
_LINE: Final = "#9aa8a2"
_MARGIN: Final = 16
_BOX_HEIGHT: Final = 28
_LETTER_WIDTH: Final = 7.2
_LABEL_LENGTH: Final = 26
_NOTE_WIDTH: Final = 520
_NOTE_HEIGHT: Final = 20
_NAMED_LINKS_MAX: Final = 40


class Format(StrEnum):
    """The forms of an answer. Each value is also the ending of a file's name."""

    JSON = "json"
    GRAPHML = "graphml"
    SVG = "svg"

    @property
    def media_type(self) -> str:
        """Its name in HTTP."""
        return _MEDIA_TYPES[self]


_MEDIA_TYPES: Final = {
    Format.JSON: "application/json",
    Format.GRAPHML: "application/graphml+xml",
    Format.SVG: "image/svg+xml",
}


def written(graph: Graph, form: Format) -> bytes:
    """Returns an answer as the content of a file."""
    if form is Format.JSON:
        return json.dumps(to_json(graph), separators=(",", ":")).encode() + b"\n"
    return graphml(graph) if form is Format.GRAPHML else picture(graph).encode()


def graphml(graph: Graph) -> bytes:
    """Returns GraphML: twins with `model` and `depth`, and relationships with `name`."""
    network: nx.MultiDiGraph[str] = nx.MultiDiGraph()
    network.graph.update(question=graph.question.value, height=graph.height)
    if graph.twin_id:
        network.graph["twin"] = graph.twin_id
    if graph.cut:
        network.graph["cut"] = graph.cut.value
    for twin in graph.twins:
        network.add_node(twin.id, model=printable(twin.model), depth=twin.depth)
    # The key becomes the edge's id, which must be unique in the whole document.
    for number, each in enumerate(graph.relationships):
        network.add_edge(each.source_id, each.target_id, key=number, name=each.name)
    content = BytesIO()
    nx.write_graphml_xml(network, content, named_key_ids=True)
    return content.getvalue()


def picture(graph: Graph, address_of: Callable[[str], str] | None = None) -> str:
    """Returns an SVG picture of the nearest twins, in layers along their relationships.

    With `address_of`, each twin is a link, and the notes on what is missing are left to the page.
    """
    twins = graph.twins[:PICTURE_TWINS_MAX]
    links = _links(graph)
    links = {link: links[link] for link in list(links)[:PICTURE_LINKS_MAX]}
    named = len(links) <= _NAMED_LINKS_MAX and len(set(links.values())) > 1
    sheet = _Sheet.of(_layers(graph, links), links, named)
    notes = [] if address_of else picture_notes(graph)
    width = max(sheet.width, _NOTE_WIDTH if notes else 0)
    height = sheet.height + _NOTE_HEIGHT * len(notes)
    root = Element("svg", xmlns="http://www.w3.org/2000/svg", role="group")
    root.attrib |= {"width": f"{width:.0f}", "height": f"{height:.0f}", "font-size": "12"}
    root.attrib |= {"viewBox": f"0 0 {width:.0f} {height:.0f}", "aria-label": graph.title}
    root.attrib |= {"font-family": "system-ui, sans-serif"}
    _add(root, "rect", width="100%", height="100%", fill="#fff")
    arrow = _add(root, "marker", id="arrow", viewBox="0 0 8 8", refX=8, refY=4, orient="auto")
    arrow.attrib |= {"markerWidth": "7", "markerHeight": "7"}
    _add(arrow, "path", d="M0 0L8 4L0 8z", fill=_LINE)
    for link, name in links.items():
        _draw_link(root, sheet, link, name, named)
    for twin in twins:
        parent = _add(root, "a", href=address_of(twin.id)) if address_of else _add(root, "g")
        _draw_twin(parent, sheet, twin, chosen=twin.id == graph.twin_id)
    for number, note in enumerate(notes):
        y = sheet.height + _NOTE_HEIGHT * number + 4
        _add(root, "text", x=_MARGIN, y=y, fill=_GREY).text = note
    return tostring(root, encoding="unicode")


def picture_notes(graph: Graph) -> list[str]:
    """Returns sentences on what the picture of an answer lacks."""
    notes = [graph.cut.sentence] if graph.cut else []
    if len(graph.twins) > PICTURE_TWINS_MAX:
        notes.append(f"The picture shows {PICTURE_TWINS_MAX} of {len(graph.twins):,} twins.")
    if len(_links(graph)) > PICTURE_LINKS_MAX:
        notes.append(f"The picture shows only the first {PICTURE_LINKS_MAX:,} arrows.")
    return notes


def _links(graph: Graph) -> dict[Link, str]:
    """Returns the names of the relationships from each twin of the picture to each other."""
    drawn = {twin.id for twin in graph.twins[:PICTURE_TWINS_MAX]}
    links: dict[Link, str] = {}
    for each in graph.relationships:
        if each.source_id in drawn and each.target_id in drawn:
            link = each.source_id, each.target_id
            links[link] = f"{links[link]}, {each.name}" if link in links else each.name
    return links


def _layers(graph: Graph, links: Mapping[Link, str]) -> dict[str, int]:
    twins = graph.twins[:PICTURE_TWINS_MAX]
    if graph.twin_id is None or graph.question is Question.AROUND:
        return layout.flow_layers([twin.id for twin in twins], links)
    sign = -1 if graph.question is Question.UPSTREAM else 1
    return {twin.id: sign * twin.depth for twin in twins}


@dataclass(frozen=True, slots=True)
class _Sheet:
    """The size of a picture, and the centres of its boxes. Layers are rows or columns."""

    centres: dict[str, Point]
    box_width: float
    in_rows: bool
    width: float
    height: float

    @classmethod
    def of(cls, layers: Mapping[str, int], links: Mapping[Link, str], named: bool) -> "_Sheet":
        """Returns the narrower arrangement, because pages scroll down better than sideways."""
        points = layout.layered(layers, links)
        box = 16 + _LETTER_WIDTH * min(max(map(len, layers), default=0), _LABEL_LENGTH)
        along = max((point[0] for point in points.values()), default=0)
        across = max((point[1] for point in points.values()), default=0)
        row_steps = box + 12, _BOX_HEIGHT + (44 if named else 26)
        column_steps = box + (96 if named else 56), _BOX_HEIGHT + 8
        in_rows = along * row_steps[0] <= max(across * column_steps[0], _NOTE_WIDTH)
        step_x, step_y = row_steps if in_rows else column_steps
        left, top = 2 * _MARGIN + box / 2, 2 * _MARGIN + _BOX_HEIGHT / 2
        centres = {}
        for twin, point in points.items():
            x, y = point if in_rows else point[::-1]
            centres[twin] = left + x * step_x, top + y * step_y
        columns, rows = (along, across) if in_rows else (across, along)
        return cls(centres, box, in_rows, 2 * left + columns * step_x, 2 * top + rows * step_y)

    def curve(self, link: Link) -> list[Point]:
        """Returns the four points of the Bézier curve from one box's border to another's."""
        # With rows, u runs along a layer and v across; with columns they are y and x.
        order = 1 if self.in_rows else -1
        (u1, v1), (u2, v2) = (self.centres[twin][::order] for twin in link)
        half = (_BOX_HEIGHT if self.in_rows else self.box_width) / 2
        if v1 == v2:
            u1, u2, edge = u1 - 8, u2 + 8, v1 + half
            points = [(u1, edge), (u1, edge + 24), (u2, edge + 24), (u2, edge)]
        else:
            # An arrow against the flow runs beside the one that it may answer.
            sign, aside = (1, 0) if v2 > v1 else (-1, 10)
            u1, u2, v1, v2 = u1 + aside, u2 + aside, v1 + sign * half, v2 - sign * half
            points = [(u1, v1), (u1, (v1 + v2) / 2), ((u1 + 7 * u2) / 8, (v1 + v2) / 2), (u2, v2)]
        return [(u, v) if self.in_rows else (v, u) for u, v in points]


def _draw_link(root: Element, sheet: _Sheet, link: Link, name: str, named: bool) -> None:
    points = sheet.curve(link)
    path = "M{} C{} {} {}".format(*(f"{x:.0f},{y:.0f}" for x, y in points))
    line = _add(root, "path", d=path, fill="none", stroke=_LINE, marker_end="url(#arrow)")
    _add(line, "title").text = printable(f"{link[0]} {name} {link[1]}")
    if named:
        x, y = ((a + 3 * b + 3 * c + d) / 8 for a, b, c, d in zip(*points, strict=True))
        label = _add(root, "text", x=x, y=y + 3, text_anchor="middle", font_size=10, fill=_GREY)
        label.attrib |= {"stroke": "#fff", "stroke-width": "4", "paint-order": "stroke"}
        label.text = printable(name, _LABEL_LENGTH)


def _draw_twin(parent: Element, sheet: _Sheet, twin: TracedTwin, chosen: bool) -> None:
    x, y = sheet.centres[twin.id]
    _add(parent, "title").text = printable(f"{twin.id} ({twin.model})" if twin.model else twin.id)
    box = _add(parent, "rect", x=x - sheet.box_width / 2, y=y - _BOX_HEIGHT / 2, rx=6)
    box.attrib |= {"width": f"{sheet.box_width:.0f}", "height": str(_BOX_HEIGHT)}
    box.attrib |= {"fill": _INK if chosen else "#f5f7f6", "stroke": _INK if chosen else "#c9d3cf"}
    ink = "#fff" if chosen else _INK
    label = _add(parent, "text", x=x, y=y + 4, text_anchor="middle", fill=ink)
    # Ids often share a long beginning, so the end is what tells them apart.
    long = len(twin.id) > _LABEL_LENGTH
    label.text = printable("…" + twin.id[1 - _LABEL_LENGTH :] if long else twin.id)


def _add(parent: Element, tag: str, **attributes: str | float) -> Element:
    texts = {
        name.replace("_", "-"): value if isinstance(value, str) else f"{value:.0f}"
        for name, value in attributes.items()
    }
    return SubElement(parent, tag, texts)
