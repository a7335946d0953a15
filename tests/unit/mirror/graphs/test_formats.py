"""Answers as GraphML and as pictures, and the layouts behind those."""

import json
import math
import random
from dataclasses import replace
from io import BytesIO
from itertools import combinations, pairwise
from xml.etree.ElementTree import Element, fromstring

import networkx as nx
import pytest

from tests.support.mirror.plant import HOSTILE
from twinledger.client.records.twins import TracedRelationship, TracedTwin
from twinledger.mirror.graphs import formats, layout
from twinledger.mirror.graphs.answers import Cut, Graph, Question
from twinledger.mirror.graphs.formats import Format

SVG = "{http://www.w3.org/2000/svg}"
PAIR = Graph(
    Question.DOWNSTREAM,
    "a",
    (),
    7,
    Cut.STEPS,
    (TracedTwin("a", HOSTILE, 0), TracedTwin("b", "nul\0", 1)),
    tuple(TracedRelationship(*each.split()) for each in ("a feeds b", "a cools b", "b feeds a")),
)


def tangle(twins: int, relationships: int) -> Graph:
    chance, ids = random.Random(twins), [f"twin-{number}" for number in range(twins)]
    edges = [
        TracedRelationship(chance.choice(ids), "x", chance.choice(ids))
        for _ in range(relationships)
    ]
    members = tuple(TracedTwin(each, "", 0) for each in ids)
    return Graph(Question.NETWORK, None, (), 1, None, members, tuple(edges))


def parsed(svg: str) -> Element:
    return fromstring(svg)


def test_graphml_comes_back_from_networkx_with_parallel_relationships_and_hostile_text() -> None:
    network = nx.read_graphml(BytesIO(formats.written(PAIR, Format.GRAPHML)))
    assert dict(network.nodes(data=True)) == {
        "a": {"model": HOSTILE, "depth": 0, "retired": False},
        "b": {"model": "nul\\u0000", "depth": 1, "retired": False},
    }
    assert sorted(network.edges(data="name")) == [
        ("a", "b", "cools"),
        ("a", "b", "feeds"),
        ("b", "a", "feeds"),
    ]
    assert network.graph.items() >= {"height": 7, "cut": "steps", "twin": "a"}.items()


def test_json_is_the_projects_dialect() -> None:
    content = json.loads(formats.written(PAIR, Format.JSON))
    assert (content["twin"], content["cut"]) == ("a", "steps")
    assert content["relationships"][0] == {"source": "a", "name": "feeds", "target": "b"}


def test_a_picture_keeps_hostile_text_as_text_and_refers_to_nothing_outside() -> None:
    root = parsed(formats.picture(PAIR))
    tags = {each.tag.removeprefix(SVG) for each in root.iter()}
    assert tags == {"svg", "rect", "marker", "path", "title", "text", "g"}
    assert {f"a ({HOSTILE})", "feeds, cools", Cut.STEPS.sentence} <= set(root.itertext())


def test_a_picture_of_too_many_twins_says_so() -> None:
    root = parsed(formats.picture(tangle(301, 10)))
    assert len(root.findall(f"{SVG}g")) == 300
    assert "The picture shows 300 of 301 twins." in root.itertext()


@pytest.mark.parametrize("size", [(0, 0), (1, 1), (12, 0), (40, 45), (60, 300)])
def test_boxes_lie_inside_the_picture_and_never_overlap(size: tuple[int, int]) -> None:
    root = parsed(formats.picture(tangle(*size)))
    boxes = [
        [float(box.attrib[name]) for name in ("x", "y", "width", "height")]
        for box in root.findall(f"{SVG}g/{SVG}rect")
    ]
    for x, y, width, height in boxes:
        assert 0 < x < float(root.attrib["width"]) - width
        assert 0 < y < float(root.attrib["height"]) - height
    for a, b in combinations(boxes, 2):
        assert abs(a[0] - b[0]) > a[2] or abs(a[1] - b[1]) > a[3]


def test_what_lies_upstream_is_drawn_above() -> None:
    upstream = replace(PAIR, question=Question.UPSTREAM, relationships=PAIR.relationships[2:])
    a, b = parsed(formats.picture(upstream)).findall(f"{SVG}g/{SVG}rect")
    assert float(b.attrib["y"]) < float(a.attrib["y"])


def test_layers_are_sorted_so_that_arrows_do_not_cross() -> None:
    points = layout.layered({"a": 0, "b": 0, "y": 1, "x": 1}, [("a", "x"), ("b", "y")]).twins
    assert (points["a"][0], points["b"][0]) == (points["x"][0], points["y"][0])


def test_a_long_arrow_passes_beside_the_twins_between_its_ends() -> None:
    links = [("a", "b"), ("b", "c"), ("a", "c"), ("c", "a")]
    arranged = layout.layered(layout.flow_layers("abc", links), links)
    assert [layer for _, layer in arranged.routes["c", "a"]] == [2, 1, 0]
    assert abs(arranged.routes["a", "c"][1][0] - arranged.twins["b"][0]) > 0.5


def test_rings_give_every_twin_room_even_in_a_long_chain() -> None:
    chain = [f"link-{number}" for number in range(1_500)]  # deeper than Python recurses
    assert len(set(layout.radial(chain, pairwise(chain)).values())) == len(chain)
    star = [("hub", f"ray-{number}") for number in range(30)]
    points = layout.radial(["hub", "alone", "apart"], star)
    assert min(math.dist(*pair) for pair in combinations(points.values(), 2)) > 0.9
