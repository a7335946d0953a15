"""Trace against a naive model, and its limits one by one."""

import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from twinledger.core.queries.trace import MAX_READ, Direction, Edge, Neighbourhood, trace

TWINS = [f"t{number}" for number in range(8)]
EDGES = st.sets(
    st.builds(
        Edge,
        source=st.sampled_from(TWINS),
        name=st.sampled_from(["feeds", "holds"]),
        target=st.sampled_from(TWINS),
    ),
    max_size=24,
)
NAMES = st.sampled_from([(), ("feeds",), ("holds",), ("feeds", "holds"), ("absent",)])


class Graph:
    """An edge source that remembers which twins it was asked about."""

    def __init__(self, edges: Iterable[Edge], backwards: bool = False) -> None:
        self.edges = sorted(edges, reverse=backwards)
        self.asked: list[str] = []

    def outgoing(self, twin: str) -> list[tuple[str, str]]:
        self.asked.append(twin)
        return [(edge.name, edge.target) for edge in self.edges if edge.source == twin]

    def incoming(self, twin: str) -> list[tuple[str, str]]:
        self.asked.append(twin)
        return [(edge.name, edge.source) for edge in self.edges if edge.target == twin]


def ask(
    graph: Graph,
    start: str = "t0",
    direction: Direction = Direction.DOWNSTREAM,
    max_depth: int = 100,
    names: tuple[str, ...] = (),
    max_twins: int = 1_000,
) -> Neighbourhood:
    sources = graph.outgoing, graph.incoming
    return trace(start, direction, max_depth, names, max_twins, *sources, lambda _: True)


def naive_depths(
    edges: Iterable[Edge], start: str, direction: Direction, max_depth: int
) -> dict[str, int]:
    """The distances, by relaxing every edge until nothing changes."""
    pairs = [
        (edge.source, edge.target)
        if direction is Direction.DOWNSTREAM
        else (edge.target, edge.source)
        for edge in edges
    ]
    depths = {start: 0}
    changed = True
    while changed:
        changed = False
        for near, far in pairs:
            if near in depths and depths[near] < depths.get(far, max_depth + 1) - 1:
                depths[far] = depths[near] + 1
                changed = True
    return depths


def leads_out(edges: Iterable[Edge], inside: set[str], direction: Direction) -> bool:
    if direction is Direction.DOWNSTREAM:
        return any(edge.source in inside and edge.target not in inside for edge in edges)
    return any(edge.target in inside and edge.source not in inside for edge in edges)


@given(EDGES, st.sampled_from(list(Direction)), st.integers(0, 6), NAMES)
def test_a_trace_agrees_with_the_naive_model(
    edges: set[Edge], direction: Direction, max_depth: int, names: tuple[str, ...]
) -> None:
    wanted = {edge for edge in edges if not names or edge.name in names}
    expected = naive_depths(wanted, "t0", direction, max_depth)
    result = ask(Graph(edges), direction=direction, max_depth=max_depth, names=names)
    assert list(result.depths.items()) == sorted(expected.items(), key=lambda item: item[::-1])
    inside = {edge for edge in wanted if edge.source in expected and edge.target in expected}
    assert len(result.relationships) == len(inside)
    assert set(result.relationships) == inside
    assert result.truncated == leads_out(wanted, set(expected), direction)


@given(EDGES, st.integers(1, 8))
def test_max_twins_keeps_the_nearest_twins(edges: set[Edge], max_twins: int) -> None:
    whole = ask(Graph(edges))
    result = ask(Graph(edges), max_twins=max_twins)
    assert list(result.depths.items()) == list(whole.depths.items())[:max_twins]
    assert result.truncated == (len(whole.depths) > max_twins)


@given(EDGES, st.sampled_from(list(Direction)), st.integers(1, 8))
def test_the_answer_does_not_depend_on_the_order_of_the_edges(
    edges: set[Edge], direction: Direction, max_twins: int
) -> None:
    forwards = ask(Graph(edges), direction=direction, max_twins=max_twins)
    backwards = ask(Graph(edges, backwards=True), direction=direction, max_twins=max_twins)
    assert forwards == backwards
    assert list(forwards.depths) == list(backwards.depths)


def chain(length: int) -> list[Edge]:
    return [Edge(f"n{i:05}", "feeds", f"n{i + 1:05}") for i in range(length)]


def test_a_small_neighbourhood_never_asks_for_the_rest_of_the_graph() -> None:
    graph = Graph(chain(300))
    result = ask(graph, start="n00100", max_depth=2)
    assert graph.asked == ["n00100", "n00101", "n00102"]
    assert result.depths == {"n00100": 0, "n00101": 1, "n00102": 2}
    assert result.truncated


def test_a_chain_that_ends_at_the_last_level_is_not_truncated() -> None:
    assert not ask(Graph(chain(3)), start="n00000", max_depth=3).truncated
    assert ask(Graph(chain(3)), start="n00000", max_depth=2).truncated


@pytest.mark.parametrize(("names", "visible"), [((), False), (("other",), True)])
def test_relationships_that_are_not_followed_cannot_make_a_trace_expensive(
    names: tuple[str, ...], visible: bool
) -> None:
    read = list[int]()

    def crowd(_twin: str) -> Iterator[tuple[str, str]]:
        for number in range(3 * MAX_READ):
            read.append(number)
            yield "feeds", f"t{number}"

    result = trace("hub", Direction.UPSTREAM, 5, names, 10, crowd, crowd, lambda _: visible)
    assert result == Neighbourhood({"hub": 0}, [], truncated=True)
    assert len(read) == MAX_READ + 1


def test_the_limit_does_not_tell_whether_a_hidden_twin_sorts_before_a_visible_one() -> None:
    def upstream(hidden: str, visible: Callable[[Edge], bool] | None) -> Neighbourhood:
        pairs = [("adds", f"t{number}") for number in range(MAX_READ)]
        pairs += sorted([("feeds", "m"), ("feeds", hidden)])

        def edges(twin: str) -> list[tuple[str, str]]:
            return pairs if twin == "hub" else []

        return trace("hub", Direction.UPSTREAM, 1, ["feeds"], 10, edges, edges, visible)

    first, last = (upstream(hidden, lambda edge: edge.source == "m") for hidden in "az")
    assert first == last
    assert "m" in upstream("z", None).depths


def test_a_twin_nobody_relates_to_is_alone_in_its_trace() -> None:
    assert ask(Graph([]), start="lonely") == Neighbourhood({"lonely": 0}, [], truncated=False)


@pytest.mark.parametrize(("max_depth", "max_twins"), [(-1, 5), (1_001, 5), (5, 0), (5, 1_001)])
def test_limits_out_of_range_are_refused(max_depth: int, max_twins: int) -> None:
    with pytest.raises(ValueError, match="must lie between"):
        ask(Graph([]), max_depth=max_depth, max_twins=max_twins)


@pytest.mark.slow
def test_a_node_that_traces_never_loads_networkx() -> None:
    """In a process of its own: this one has it."""
    code = "import sys, twinledger.server.main; print('networkx' in sys.modules)"
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    assert run.stdout.strip() == b"False"
