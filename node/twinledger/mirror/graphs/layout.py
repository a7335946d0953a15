"""Computes where to draw twins that have no coordinates.

The layouts of networkx need NumPy, and most take quadratic time. These two take about linear time,
and always give the same picture for the same graph.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from statistics import fmean
from typing import Final, TypeAlias

import networkx as nx

Point: TypeAlias = tuple[float, float]
Link: TypeAlias = tuple[str, str]

_SWEEPS: Final = 7
_LANE: Final = 0.15
_POINTS_MAX: Final = 3_000
"""Beyond this many twins and lanes, links run straight to their targets."""
_ROOMY: Final = 4
"""A picture that is narrower than this many twins gets room for one more."""
_ASPECT: Final = 1.4
"""How much wider than high a picture of many separate groups is."""


@dataclass(frozen=True, slots=True)
class LayeredLayout:
    """Twins in layers. A point is a position along a layer, and that layer; both count from 0.

    Attributes:
        twins: The point of each twin. Those of one layer are at least 1 apart.
        routes: For each link, its points from source to target. It passes between other twins.
    """

    twins: dict[str, Point]
    routes: dict[Link, list[Point]]


def flow_layers(twins: Sequence[str], links: Iterable[Link]) -> dict[str, int]:
    """Returns a layer for each twin, such that only links that close a cycle point backwards."""
    network: nx.DiGraph[str] = nx.DiGraph()
    network.add_nodes_from(twins)
    network.add_edges_from(links)
    ordered = list(nx.dfs_postorder_nodes(network))[::-1]
    rank = {twin: number for number, twin in enumerate(ordered)}
    network.remove_edges_from([(s, t) for s, t in network.edges if rank[s] >= rank[t]])
    layers: dict[str, int] = {}
    for twin in ordered:
        layers[twin] = max((layers[source] + 1 for source in network.pred[twin]), default=0)
    for twin in reversed(ordered):  # moving these down shortens more links than it lengthens
        if len(network.succ[twin]) > len(network.pred[twin]):
            layers[twin] = min(layers[target] for target in network.succ[twin]) - 1
    return {twin: layers[twin] for twin in twins}


def layered(layers: Mapping[str, int], links: Iterable[Link]) -> LayeredLayout:
    """Arranges twins within their layers, by the method of Sugiyama, Tagawa and Toda.

    A link gets a narrow lane in each layer that it crosses. Sweeping down and up, twins and lanes
    move towards the mean of their neighbours in the layer behind them.
    """
    layer_of = dict(layers)
    paths = dict[Link, list[str]]()
    neighbours = defaultdict[str, list[str]](list)
    for source, target in links:
        crossed = range(
            layers[source], layers[target], 1 if layers[source] < layers[target] else -1
        )
        room = len(layer_of) + len(crossed) <= _POINTS_MAX
        lanes = {f"{source} {target} {layer}": layer for layer in crossed[1:] if room}
        layer_of.update(lanes)
        paths[source, target] = [source, *lanes, target]
        for first, second in pairwise(paths[source, target]):
            neighbours[first].append(second)
            neighbours[second].append(first)
    rows = defaultdict[int, dict[str, float]](dict)
    for vertex, layer in layer_of.items():
        rows[layer][vertex] = 1 if vertex in layers else _LANE
    width = max((sum(row.values()) for row in rows.values()), default=1)
    width = max(width, min(width + 1, _ROOMY))
    along = dict.fromkeys(layer_of, width / 2)
    for sweep in range(_SWEEPS):
        sign = -1 if sweep % 2 else 1
        for layer in sorted(rows, reverse=sign < 0):
            wishes = {}
            for vertex in rows[layer]:
                behind = [along[n] for n in neighbours[vertex] if (layer - layer_of[n]) * sign > 0]
                wishes[vertex] = fmean(behind or [along[vertex]])
            along.update(_spread(wishes, rows[layer], width))
    left = min(along.values(), default=0)
    top = min(rows, default=0)
    points: dict[str, Point] = {
        vertex: (along[vertex] - left, layer - top) for vertex, layer in layer_of.items()
    }
    routes = {link: [points[vertex] for vertex in path] for link, path in paths.items()}
    return LayeredLayout({twin: points[twin] for twin in layers}, routes)


def _spread(
    wishes: Mapping[str, float], sizes: Mapping[str, float], width: float
) -> dict[str, float]:
    """Returns the centres nearest to the wishes at which things fit side by side into a width."""
    ordered = sorted(wishes, key=wishes.__getitem__)
    ends = accumulate(sizes[vertex] for vertex in ordered)
    packed = {vertex: end - sizes[vertex] / 2 for vertex, end in zip(ordered, ends, strict=True)}
    # Their shifts from the packed row must never fall from left to right: pool adjacent violators.
    pools: list[tuple[float, int]] = []
    for vertex in ordered:
        total = wishes[vertex] - packed[vertex]
        count = 1
        while pools and pools[-1][0] / pools[-1][1] > total / count:
            previous = pools.pop()
            total = total + previous[0]
            count = count + previous[1]
        pools.append((total, count))
    slack = width - sum(sizes.values())
    shifts = [min(max(total / count, 0), slack) for total, count in pools for _ in range(count)]
    return {vertex: packed[vertex] + shift for vertex, shift in zip(ordered, shifts, strict=True)}


def radial(twins: Sequence[str], links: Iterable[Link]) -> dict[str, Point]:
    """Returns positions in which each connected group lies in rings around its busiest twin."""
    network: nx.Graph[str] = nx.Graph()
    network.add_nodes_from(twins)
    network.add_edges_from(links)
    groups = sorted(nx.connected_components(network), key=lambda group: (-len(group), min(group)))
    pictures = [
        _rings(network, max(sorted(group), key=lambda t: len(network[t]))) for group in groups
    ]
    sides = [2 * max(math.hypot(*point) for point in picture.values()) + 1 for picture in pictures]
    width = math.sqrt(_ASPECT * sum(side * side for side in sides))
    points: dict[str, Point] = {}
    left = top = height = 0.0
    for picture, side in zip(pictures, sides, strict=True):
        if left and left + side > width:
            left = 0
            top = top + height
            height = 0
        for twin, (x, y) in picture.items():
            points[twin] = (left + side / 2 + x, -(top + side / 2 + y))
        left = left + side
        height = max(height, side)
    return points


def _rings(network: "nx.Graph[str]", centre: str) -> dict[str, Point]:
    """Returns a breadth-first tree around (0, 0), in which each leaf has an equal angle."""
    children = dict(nx.bfs_successors(network, centre, sort_neighbors=sorted))
    rings = [[centre]]
    while outer := [child for twin in rings[-1] for child in children.get(twin, ())]:
        rings.append(outer)
    leaves: dict[str, int] = {}
    for ring in reversed(rings):
        leaves.update({t: sum(leaves[child] for child in children.get(t, ())) or 1 for t in ring})
    points = {}
    first_leaf = {centre: 0}
    radius = 0.0
    for depth, ring in enumerate(rings):
        radius = max(radius + 1, len(ring) / math.tau) if depth else 0
        for twin in ring:
            angle = math.tau * (first_leaf[twin] + leaves[twin] / 2) / leaves[centre]
            points[twin] = (radius * math.cos(angle), radius * math.sin(angle))
            taken = first_leaf[twin]
            for child in children.get(twin, ()):
                first_leaf[child] = taken
                taken += leaves[child]
    return points
