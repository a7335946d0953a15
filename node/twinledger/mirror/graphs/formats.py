"""Writes an answer as JSON, as GraphML and as an SVG picture.

XML is only ever written by a serialiser, never by joining strings, so that no text of the ledger
can become markup. A picture has no script and refers to nothing outside itself.
"""

import json
import textwrap
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from io import BytesIO
from itertools import chain, islice, pairwise
from typing import Final
from xml.etree.ElementTree import Element, SubElement, tostring

import networkx as nx

from twinledger.client import TracedTwin
from twinledger.core.ledger.escapes import name_entry, relationship_name, twin_name, with_own_names
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.graphs import layout
from twinledger.mirror.graphs.answers import DescribedRelationship, Graph, Question
from twinledger.mirror.graphs.layout import LayeredLayout, Link, Point

PICTURE_TWINS_MAX: Final = 300
PICTURE_LINKS_MAX: Final = 1_200

_INK: Final = "#17211e"
_GREY: Final = "#5d6b66"
_STROKES: Final = (
    ("#7b8983", "none"),
    ("#4299d6", "5 3"),
    ("#862a96", "2 2"),
    ("#545cc4", "8 2 2 2"),
    ("#17211e", "1 4"),
)
"""The colour and the dashes of arrows, for the most frequent names of relationships."""
_MARGIN: Final = 16
_BOX_HEIGHT: Final = 28
_LETTER_WIDTH: Final = 6.8
_LABEL_LENGTH: Final = 26
_NOTE_WIDTH: Final = 520
_NOTE_LENGTH: Final = 88
_WARNING_LENGTH_MAX: Final = 2_000
_KEY_WIDTH: Final = 240
_LINE_HEIGHT: Final = 20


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
    """Returns GraphML: twins with `model`, `depth` and `retired`; relationships with `name`.

    A relationship's `properties` are one JSON text, since their types may differ between edges.
    """
    network: nx.MultiDiGraph[str] = nx.MultiDiGraph()
    network.graph.update(question=graph.question.value, height=graph.height)
    if graph.twin_id:
        network.graph["twin"] = graph.twin_id
    if graph.cut:
        network.graph["cut"] = graph.cut.value
    if graph.warnings:
        network.graph["warnings"] = "\n".join(_warnings(graph))
    for twin in graph.twins:
        model = printable(twin.model)
        network.add_node(
            twin.id, model=model, depth=twin.depth, retired=twin.retired, **name_entry(twin.id)
        )
    # The key becomes the edge's id, which must be unique in the whole document.
    for number, link in enumerate(graph.relationships):
        attributes = {"name": link.name}
        if isinstance(link, DescribedRelationship):  # in ASCII, for XML forbids some characters
            attributes["properties"] = json.dumps(link.to_json()["properties"])
        network.add_edge(link.source_id, link.target_id, key=number, **attributes)
    content = BytesIO()
    nx.write_graphml_xml(network, content, named_key_ids=True)
    return content.getvalue()


def picture(graph: Graph, address_of: Callable[[str], str] | None = None) -> str:
    """Returns an SVG picture of the nearest twins, in layers along their relationships.

    With `address_of`, each twin is a link, and the notes on what is missing are left to the page.
    """
    twins = graph.twins[:PICTURE_TWINS_MAX]
    links = dict(islice(_links(graph).items(), PICTURE_LINKS_MAX))
    layers = {twin.id: twin.depth for twin in twins}
    if graph.question is not Question.PATH:
        layers = layout.flow_layers(list(layers), links)
    arranged = layout.layered(layers, links)
    names = [name for name, _ in Counter(links.values()).most_common()]
    key = names if len(names) <= len(_STROKES) else [*names[: len(_STROKES) - 1], "others"]
    sentences = [] if address_of else [*picture_notes(graph), *_warnings(graph)]
    notes = [line for sentence in sentences for line in textwrap.wrap(sentence, _NOTE_LENGTH)]
    sheet = _Sheet.of(arranged, top=_LINE_HEIGHT * (len(notes) + len(key)))
    root = _root(graph, max(sheet.width, _NOTE_WIDTH if notes else _KEY_WIDTH), sheet.height)
    for number, text in enumerate((*notes, *(printable(name, _LABEL_LENGTH) for name in key))):
        y = _MARGIN + _LINE_HEIGHT * number
        is_key = number >= len(notes)
        if is_key:
            _draw_arrow(root, f"M{_MARGIN} {y}h32", number - len(notes))
        _add(root, "text", x=_MARGIN + (40 if is_key else 0), y=y + 4, fill=_GREY).text = text
    for link, name in links.items():
        stroke = key.index(name) if name in key else len(key) - 1
        arrow = _draw_arrow(root, sheet.path(arranged.routes[link]), stroke)
        source_id, target_id = link
        title = f"{twin_name(source_id)} {name} {twin_name(target_id)}"
        _add(arrow, "title").text = printable(title)
    for twin in twins:
        parent = _add(root, "a", href=address_of(twin.id)) if address_of else _add(root, "g")
        _draw_twin(parent, sheet, twin, arranged.twins[twin.id], chosen=twin.id == graph.twin_id)
    return tostring(root, encoding="unicode")


def picture_notes(graph: Graph) -> list[str]:
    """Returns sentences on what the picture of an answer lacks, and on its marks."""
    notes = [graph.cut.sentence] if graph.cut else []
    if len(graph.twins) > PICTURE_TWINS_MAX:
        notes.append(f"The picture shows {PICTURE_TWINS_MAX} of {len(graph.twins):,} twins.")
    if len(_links(graph)) > PICTURE_LINKS_MAX:
        notes.append(f"The picture shows only the first {PICTURE_LINKS_MAX:,} arrows.")
    if any(twin.retired for twin in graph.twins[:PICTURE_TWINS_MAX]):
        notes.append("A twin whose name is struck through is retired.")
    return notes


def _warnings(graph: Graph) -> list[str]:
    return [printable(warning, _WARNING_LENGTH_MAX) for warning in graph.warnings]


def _links(graph: Graph) -> dict[Link, str]:
    """Returns the names of the relationships from each twin of the picture to each other."""
    drawn = {twin.id for twin in graph.twins[:PICTURE_TWINS_MAX]}
    links: dict[Link, str] = {}
    for relationship in graph.relationships:
        if relationship.source_id in drawn and relationship.target_id in drawn:
            link = relationship.source_id, relationship.target_id
            name = relationship_name(relationship.name)
            links[link] = f"{links[link]}, {name}" if link in links else name
    return links


@dataclass(frozen=True, slots=True)
class _Sheet:
    """Turns the points of a layout into pixels. Layers are rows, or else columns."""

    in_rows: bool
    box: Point
    steps: Point
    corner: Point
    width: float
    height: float

    @classmethod
    def of(cls, arranged: LayeredLayout, top: float) -> "_Sheet":
        """Returns the narrower arrangement, because pages scroll down better than sideways."""
        points = [*arranged.twins.values(), *chain.from_iterable(arranged.routes.values())]
        along, across = (max((point[axis] for point in points), default=0) for axis in (0, 1))
        letters = min(max(map(len, arranged.twins), default=0), _LABEL_LENGTH)
        box = 16 + _LETTER_WIDTH * letters, _BOX_HEIGHT
        in_rows = along * (box[0] + 12) <= max(across * (box[0] + 64), _NOTE_WIDTH)
        steps = (box[0] + 12, box[1] + 28) if in_rows else (box[0] + 64, box[1] + 8)
        columns, rows = (along, across) if in_rows else (across, along)
        x = _MARGIN + box[0] / 2
        y = _MARGIN + box[1] / 2
        width = 2 * x + columns * steps[0]
        height = top + 2 * y + rows * steps[1]
        return cls(in_rows, box, steps, (x, top + y), width + 8, height + 8)

    def pixel(self, point: Point, aside: float = 0, ahead: float = 0) -> Point:
        """Returns a point's pixel, moved along its layer and towards the next one."""
        (u, v), (x, y) = (point, (aside, ahead)) if self.in_rows else (point[::-1], (ahead, aside))
        return self.corner[0] + u * self.steps[0] + x, self.corner[1] + v * self.steps[1] + y

    def path(self, route: Sequence[Point]) -> str:
        """Returns the SVG path from one box's border to another's."""

        def at(point: Point, aside: float, ahead: float) -> str:
            return "{:.0f},{:.0f}".format(*self.pixel(point, aside, ahead))

        first = route[0]
        last = route[-1]
        half, step = (pair[1 if self.in_rows else 0] for pair in (self.box, self.steps))
        half /= 2
        if first[1] == last[1]:
            bend = f"{at(first, -8, half + 24)} {at(last, 8, half + 24)}"
            return f"M{at(first, -8, half)}C{bend} {at(last, 8, half)}"
        # An arrow against the flow runs beside the one that it may answer.
        sign, aside = (1, 0) if last[1] > first[1] else (-1, 8)
        edge = sign * half
        middle = sign * step / 2
        path = f"M{at(first, aside, edge)}"
        for start, end in pairwise(route):
            if start != first:
                path += f"L{at(start, aside, edge)}"
            path += f"C{at(start, aside, middle)} {at(end, aside, -middle * 1.2)}"
            path += f" {at(end, aside, -edge)}"
        return path


def _root(graph: Graph, width: float, height: float) -> Element:
    root = Element("svg", xmlns="http://www.w3.org/2000/svg", role="group")
    root.attrib |= {"width": f"{width:.0f}", "height": f"{height:.0f}", "font-size": "12"}
    root.attrib |= {
        "viewBox": f"0 0 {width:.0f} {height:.0f}",
        "aria-label": with_own_names(graph.title),
    }
    # A page may shrink it, but only as far as it stays legible.
    root.attrib |= {"font-family": "Roboto, sans-serif", "style": f"min-width:{0.7 * width:.0f}px"}
    _add(root, "rect", width="100%", height="100%", fill="#fff")
    for number, (colour, _) in enumerate(_STROKES):
        head = _add(root, "marker", id=f"head{number}", viewBox="0 0 8 8", refX=8, refY=4)
        head.attrib |= {"markerWidth": "7", "markerHeight": "7", "orient": "auto"}
        _add(head, "path", d="M0 0L8 4L0 8z", fill=colour)
    return root


def _draw_arrow(root: Element, path: str, stroke: int) -> Element:
    colour, dashes = _STROKES[stroke]
    arrow = _add(root, "path", d=path, fill="none", stroke=colour, stroke_dasharray=dashes)
    arrow.set("marker-end", f"url(#head{stroke})")
    return arrow


def _draw_twin(parent: Element, sheet: _Sheet, twin: TracedTwin, at: Point, chosen: bool) -> None:
    x, y = sheet.pixel(at)
    title = printable(f"{twin.name} ({twin.model})" if twin.model else twin.name)
    _add(parent, "title").text = f"{title}, retired" if twin.retired else title
    box = _add(parent, "rect", x=x - sheet.box[0] / 2, y=y - _BOX_HEIGHT / 2, rx=6)
    box.attrib |= {"width": f"{sheet.box[0]:.0f}", "height": str(_BOX_HEIGHT)}
    box.attrib |= {"fill": _INK if chosen else "#f5f7f6", "stroke": _INK if chosen else "#c9d3cf"}
    ink = "#fff" if chosen else _INK
    label = _add(parent, "text", x=x, y=y + 4, text_anchor="middle", fill=ink)
    if twin.retired:
        box.set("stroke-dasharray", "4 3")
        label.set("text-decoration", "line-through")
    # Ids often share a long beginning, so the end is what tells them apart.
    long = len(twin.name) > _LABEL_LENGTH
    label.text = printable("…" + twin.name[1 - _LABEL_LENGTH :] if long else twin.name)


def _add(parent: Element, tag: str, **attributes: str | float) -> Element:
    texts = {
        name.replace("_", "-"): value if isinstance(value, str) else f"{value:.0f}"
        for name, value in attributes.items()
    }
    return SubElement(parent, tag, texts)
