"""Computes where to draw twins that have no coordinates.

The layouts of networkx need NumPy, and most take quadratic time. These two take about linear time,
and always give the same picture for the same graph.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from statistics import fmean
from typing import Final, TypeAlias

import networkx as nx

Point: TypeAlias = tuple[float, float]
Link: TypeAlias = tuple[str, str]

_SWEEPS: Final = 7
_ASPECT: Final = 1.4
"""How much wider than high a picture of many separate groups is."""


def flow_layers(twins: Sequence[str], links: Iterable[Link]) -> dict[str, int]:
    """Returns a layer for each twin, such that most relationships point to the next layer."""
    network: nx.DiGraph[str] = nx.DiGraph()
    network.add_nodes_from(twins)
    network.add_edges_from(links)
    either = network.to_undirected(as_view=True)
    layers: dict[str, int] = {}
    for first in twins:
        if first not in layers:
            group = {first: 0}
            for near, far in nx.bfs_edges(either, first, sort_neighbors=sorted):
                group[far] = group[near] + (1 if network.has_edge(near, far) else -1)
            top = min(group.values())
            layers.update({twin: layer - top for twin, layer in group.items()})
    return layers


def layered(layers: Mapping[str, int], links: Iterable[Link]) -> dict[str, Point]:
    """Returns each twin's position along its layer, and that layer; both count from 0.

    Twins of one layer are at least 1 apart. Sweeping down and up, each moves towards the mean of
    its neighbours in the layers behind it: the barycentre heuristic of Sugiyama, Tagawa and Toda.
    """
    neighbours = defaultdict[str, list[str]](list)
    for source, target in links:
        neighbours[source].append(target)
        neighbours[target].append(source)
    rows = defaultdict[int, list[str]](list)
    along: dict[str, float] = {}
    for twin, layer in layers.items():
        along[twin] = len(rows[layer])
        rows[layer].append(twin)
    width = max(map(len, rows.values()), default=1) - 1
    for sweep in range(_SWEEPS):
        sign = -1 if sweep % 2 else 1
        for layer in sorted(rows, reverse=sign < 0):
            wishes = {}
            for twin in rows[layer]:
                behind = [along[n] for n in neighbours[twin] if (layer - layers[n]) * sign > 0]
                wishes[twin] = fmean(behind or [along[twin]])
            along.update(_spread(wishes, width))
    top = min(rows, default=0)
    return {twin: (along[twin], layer - top) for twin, layer in layers.items()}


def _spread(wishes: Mapping[str, float], width: int) -> dict[str, float]:
    """Returns the positions from 0 to `width` that are 1 apart and nearest to the wishes."""
    ordered = sorted(wishes, key=wishes.__getitem__)
    # Without each twin's rank, the positions only must not fall: pool adjacent violators.
    pools: list[tuple[float, int]] = []
    for rank, twin in enumerate(ordered):
        total, count = wishes[twin] - rank, 1
        while pools and pools[-1][0] / pools[-1][1] > total / count:
            previous = pools.pop()
            total, count = total + previous[0], count + previous[1]
        pools.append((total, count))
    slack = width + 1 - len(ordered)
    shifts = [min(max(total / count, 0), slack) for total, count in pools for _ in range(count)]
    return {twin: shifts[rank] + rank for rank, twin in enumerate(ordered)}


def radial(twins: Sequence[str], links: Iterable[Link]) -> dict[str, Point]:
    """Returns positions in which each connected group lies in rings around its busiest twin."""
    network: nx.Graph[str] = nx.Graph()
    network.add_nodes_from(twins)
    network.add_edges_from(links)
    groups = sorted(nx.connected_components(network), key=lambda group: (-len(group), min(group)))
    pictures = [
        _rings(network, max(sorted(group), key=lambda t: len(network[t]))) for group in groups
    ]
    sides = [2 * max(math.hypot(*point) for point in each.values()) + 1 for each in pictures]
    width = math.sqrt(_ASPECT * sum(side * side for side in sides))
    points: dict[str, Point] = {}
    left = top = height = 0.0
    for picture, side in zip(pictures, sides, strict=True):
        if left and left + side > width:
            left, top, height = 0, top + height, 0
        for twin, (x, y) in picture.items():
            points[twin] = (left + side / 2 + x, -(top + side / 2 + y))
        left, height = left + side, max(height, side)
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
    points, first_leaf, radius = {}, {centre: 0}, 0.0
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
