"""Trace: the twins upstream or downstream of a twin, nearest first.

A node answers it so that a client knows what to have proven. Its cost has a fixed ceiling; larger
questions go to a mirror (docs/design/mirror.md).
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from enum import Enum
from itertools import islice
from typing import NamedTuple

from twinledger.core.ledger.frozen import frozen

MAX_DEPTH = 1_000
MAX_TWINS = 1_000
MAX_READ = 10_000
"""How many relationships one trace reads, whether or not it follows them."""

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


@frozen
class Neighbourhood:
    """The neighbourhood that a trace reached.

    Unless `MAX_READ` was reached, it does not depend on the order of an edge source's edges.
    """

    depths: dict[TwinId, int]
    """The fewest steps from the start to each twin; nearest first, then by id."""
    relationships: list[Edge]
    """Every relationship between two of the twins, in the order in which it was visited."""
    truncated: bool
    """True if a limit left out a twin, or a relationship was left unread."""


def trace(
    start: TwinId,
    direction: Direction,
    max_depth: int,
    names: Collection[str],
    max_twins: int,
    outgoing: EdgeSource,
    incoming: EdgeSource,
    visible: Callable[[Edge], bool] | None,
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
        visible: Whether the caller may see a relationship and both of its twins; None if
            nothing is hidden from it.

    Raises:
        ValueError: max_depth or max_twins is out of range.
    """
    if not 0 <= max_depth <= MAX_DEPTH:
        raise ValueError(f"max_depth must lie between 0 and {MAX_DEPTH}, not {max_depth}")
    if not 1 <= max_twins <= MAX_TWINS:
        raise ValueError(
            f"max_twins must lie between 1 and {MAX_TWINS}, not {max_twins}; "
            "a mirror answers larger questions"
        )
    downstream = direction is Direction.DOWNSTREAM
    read = 0

    def edges_of(twin: TwinId) -> list[Edge]:
        nonlocal read
        if read > MAX_READ:
            return []
        pairs = list(islice((outgoing if downstream else incoming)(twin), MAX_READ + 1 - read))
        read += len(pairs)
        if read > MAX_READ and visible is not None:
            # Which of its own relationships were still read would tell the caller how many hidden
            # ones sort before them, and so spell out their names.
            return []
        edges = {
            Edge(twin, name, other) if downstream else Edge(other, name, twin)
            for name, other in pairs
            if not names or name in names
        }
        return sorted(filter(visible, edges))

    result = _walk(edges_of, start, downstream, max_depth, max_twins)
    return replace(result, truncated=True) if read > MAX_READ else result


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
