"""Trace: the twins upstream or downstream of a twin, nearest first."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

MAX_DEPTH = 1_000
MAX_TWINS = 100_000

TwinId = str

EdgeSource = Callable[[TwinId], Iterable[tuple[str, TwinId]]]
"""Returns (name, other twin) for each relationship on one side of a twin, in any order."""


class Direction(Enum):
    """The direction in which relationships are followed."""

    DOWNSTREAM = "downstream"
    """From source to target."""
    UPSTREAM = "upstream"
    """From target to source."""


class Edge(NamedTuple):
    """One relationship, from its source to its target whatever the direction of the trace."""

    source: TwinId
    name: str
    target: TwinId


@dataclass(frozen=True, slots=True)
class Neighbourhood:
    """The neighbourhood that a trace reached.

    It does not depend on the order in which an edge source returns its edges.
    """

    depths: dict[TwinId, int]
    """The fewest steps from the start to each twin; nearest first, then by id."""
    relationships: list[Edge]
    """Every relationship between two of the twins, in the order in which it was visited."""
    truncated: bool
    """True if a relationship leads to a twin that a limit left out."""


def trace(
    start: TwinId,
    direction: Direction,
    max_depth: int,
    names: Collection[str],
    max_twins: int,
    outgoing: EdgeSource,
    incoming: EdgeSource,
) -> Neighbourhood:
    """Follows relationships breadth first from a twin.

    Args:
        start: The first twin. It is in the result at depth 0, even if it has no edges.
        direction: DOWNSTREAM from source to target, UPSTREAM from target to source.
        max_depth: How many steps at most, 0 or more.
        names: Follow only relationships of these names; empty: all.
        max_twins: How many twins at most, the start included, 1 or more. When it cuts a level,
            the smallest ids of that level stay.
        outgoing: The (name, target) pairs that leave a twin.
        incoming: The (name, source) pairs that arrive at a twin.

    Raises:
        ValueError: max_depth or max_twins is out of range.
    """
    if not 0 <= max_depth <= MAX_DEPTH:
        raise ValueError(f"max_depth must lie between 0 and {MAX_DEPTH}, not {max_depth}")
    if not 1 <= max_twins <= MAX_TWINS:
        raise ValueError(f"max_twins must lie between 1 and {MAX_TWINS}, not {max_twins}")
    downstream = direction is Direction.DOWNSTREAM

    def edges_of(twin: TwinId) -> list[Edge]:
        if downstream:
            edges = {Edge(twin, name, other) for name, other in outgoing(twin)}
        else:
            edges = {Edge(other, name, twin) for name, other in incoming(twin)}
        return sorted(edge for edge in edges if not names or edge.name in names)

    return _walk(edges_of, start, downstream, max_depth, max_twins)


def _walk(
    edges_of: Callable[[TwinId], list[Edge]],
    start: TwinId,
    downstream: bool,
    max_depth: int,
    max_twins: int,
) -> Neighbourhood:
    depths = {start: 0}
    visited: list[Edge] = []
    level = [start]
    # The edges of the last level are read too: they reveal whether anything was left out, and they
    # may connect twins that were reached.
    for depth in range(1, max_depth + 2):
        edges = [edge for twin in level for edge in edges_of(twin)]
        visited.extend(edges)
        room = max_twins - len(depths) if depth <= max_depth else 0
        reached = {edge.target if downstream else edge.source for edge in edges}
        level = sorted(reached - depths.keys())[:room]
        depths.update(dict.fromkeys(level, depth))
        if not level:
            break
    inside = [edge for edge in visited if edge.source in depths and edge.target in depths]
    return Neighbourhood(depths, inside, truncated=len(inside) < len(visited))
