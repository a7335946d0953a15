"""The questions about relationships. Each is a function over a `View`, for `Mirror.ask`.

A relationship points from its source to its target, and the target is *downstream*. Every question
about a twin raises TWIN_NOT_FOUND if that twin is missing or hidden.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import islice, pairwise
from typing import Final, TypeAlias

import networkx as nx

from twinledger.client import TracedRelationship, TracedTwin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.graphs.answers import (
    TWINS_MAX,
    DescribedRelationship,
    Graph,
    Part,
    Question,
    Scope,
)
from twinledger.mirror.graphs.loading import Direction, Search
from twinledger.mirror.reading import twins, warnings
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.sql import link_properties
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View

CYCLES_MAX: Final = 100
"""How many cycles an answer spells out. Its twins and relationships cover the others too."""
UNFILTERED: Final = (Question.PATH, Question.CYCLES, Question.PARTS)
"""The questions in whose answers a filter would leave gaps."""

_EVERYTHING: Final = Scope()
_Network: TypeAlias = "nx.DiGraph[str]"


def downstream(view: View, twin_id: str, scope: Scope = _EVERYTHING) -> Graph:
    """Returns the twins that a twin's relationships lead to, directly or through others."""
    search = Search(view, scope).walk(twin_id, Direction.DOWN)
    return _answer(Question.DOWNSTREAM, twin_id, search)


def upstream(view: View, twin_id: str, scope: Scope = _EVERYTHING) -> Graph:
    """Returns the twins whose relationships lead to a twin, directly or through others."""
    return _answer(Question.UPSTREAM, twin_id, Search(view, scope).walk(twin_id, Direction.UP))


def around(view: View, twin_id: str, scope: Scope = _EVERYTHING) -> Graph:
    """Returns the twins that are connected to a twin, whichever direction relationships have."""
    return _answer(Question.AROUND, twin_id, Search(view, scope).walk(twin_id, Direction.BOTH))


def impact(view: View, twin_id: str, scope: Scope = _EVERYTHING) -> Graph:
    """Returns the twins that lose their supply if a twin fails.

    They are downstream of it, and no twin that is not can reach them except through it. If the
    scope names no relationships, supply is whatever the failed twin's own are called: otherwise a
    sensor that measures a twin would count as its second supplier. A cut answer may lack twins.
    A retired twin neither supplies, nor passes on, nor loses anything, and a twin that only retired
    ones supply is no supplier.
    """
    scope = replace(scope, skip_retired=True)
    if not scope.names:
        scope = replace(scope, names=Search(view, scope).names_leaving(twin_id))
    search = Search(view, scope).walk(twin_id, Direction.DOWN)
    arriving = search.arriving()
    if arriving is None:  # then no twin can be said to have no other supplier
        return _answer(Question.IMPACT, twin_id, search, {twin_id})
    suppliers = {source for source, _, target in arriving if target != twin_id}
    unsupplied, notes = _unsupplied(view, scope, suppliers - search.depths.keys())
    supplied = {target for source, _, target in arriving if source not in unsupplied} - {twin_id}
    remaining = _network_of(search)
    remaining.remove_node(twin_id)
    supplied = _reached(remaining, supplied)
    answer = _answer(Question.IMPACT, twin_id, search, search.depths.keys() - supplied)
    return replace(answer, warnings=(*answer.warnings, *notes))


def _unsupplied(view: View, scope: Scope, twin_ids: set[str]) -> tuple[set[str], tuple[str, ...]]:
    """Returns the twins among `twin_ids` that retirements have left unsupplied, and warnings."""
    if not twin_ids:
        return set(), ()
    search = Search(view, Scope(scope.names, twins=TWINS_MAX, time_us=scope.time_us))
    if not search.has_retired_source():
        return set(), ()
    if search.spread(sorted(twin_ids), Direction.UP).cut:
        text = "too much lies upstream to tell if only retired twins supply their other suppliers"
        return set(), (f"Twins may be missing: {text}.",)
    upstream = _network_of(search)
    retired = search.retired([*search.depths])
    affected = _reached(upstream, retired)
    parts = nx.condensation(nx.DiGraph(upstream))
    closed = (
        parts.nodes[component]["members"] for component, entering in parts.in_degree if not entering
    )
    never_entered = set[str]().union(*closed)
    upstream.remove_nodes_from(retired)
    # A loop that nothing enters, such as a heating circuit, has its source inside. It may still
    # run if a part of it is still a loop, but no relationship says which twin was the source.
    loops = nx.strongly_connected_components(upstream.subgraph(never_entered))
    circulating = _reached(upstream, {member for loop in loops if len(loop) > 1 for member in loop})
    in_doubt = twin_ids - _reached(upstream, set(upstream) - affected)
    unsupplied = in_doubt - circulating
    notes = {
        "These twins supply nothing, as only retired twins supply them": unsupplied,
        "These twins count as suppliers, unless the retired twin of their loop was its source": (
            in_doubt - unsupplied
        ),
    }
    return unsupplied, tuple(
        f"{text}: {warnings.abridge(ids)}." for text, ids in notes.items() if ids
    )


def _reached(network: _Network, starts: Collection[str]) -> set[str]:
    """Returns the twins `starts`, and all twins that are downstream of them."""
    return set[str]().union(*nx.bfs_layers(network, sorted(starts)))


def shortest_path(
    view: View, twin_id: str, target_id: str, scope: Scope = _EVERYTHING, *, directed: bool = True
) -> Graph:
    """Returns a path with the fewest steps. If there is none, `paths` is empty.

    Unless it is `directed`, it may also follow relationships backwards.
    """
    search = Search(view, scope)
    search.require(target_id)
    search.walk(twin_id, Direction.DOWN if directed else Direction.BOTH, until=target_id)
    if target_id not in search.depths:
        return _answer(Question.PATH, twin_id, search, {twin_id})
    network = _network_of(search)
    path = nx.shortest_path(
        network if directed else network.to_undirected(as_view=True), twin_id, target_id
    )
    steps = {frozenset(step) for step in pairwise(path)}
    answer = _answer(Question.PATH, twin_id, search, set(path))
    used = [link for link in answer.relationships if {link.source_id, link.target_id} in steps]
    return replace(answer, cut=None, relationships=tuple(used), paths=(tuple(path),))


def cycles(view: View, twin_id: str | None = None, scope: Scope = _EVERYTHING) -> Graph:
    """Returns the twins that lie on cycles: those through one twin, or all.

    Cycles can be exponentially many, so `paths` has examples: for each relationship that leaves
    the twin (or the first twin of each tangle of cycles), the shortest cycle that begins with it.
    """
    search = Search(view, scope)
    network = _network_of(search.walk(twin_id, Direction.DOWN) if twin_id else search.load_all())
    tangles = {
        twin_id or min(tangle): tangle
        for tangle in nx.strongly_connected_components(network)
        if (not twin_id or twin_id in tangle)
        and (len(tangle) > 1 or network.has_edge(*tangle, *tangle))
    }
    examples = (
        cycle for first in sorted(tangles) for cycle in _cycles_from(network, first, tangles[first])
    )
    members = set[str]().union(*tangles.values(), [twin_id] if twin_id else [])
    answer = _answer(Question.CYCLES, twin_id, search, members)
    return replace(answer, paths=tuple(islice(examples, CYCLES_MAX)))


def _cycles_from(network: _Network, first: str, tangle: set[str]) -> Iterator[tuple[str, ...]]:
    backwards = network.subgraph(tangle).reverse(copy=False)
    edges = nx.bfs_edges(backwards, first, sort_neighbors=sorted)
    towards_first = {far: near for near, far in edges}
    for second in sorted(tangle.intersection(network[first])):
        cycle = [first, second]
        while cycle[-1] != first:
            cycle.append(towards_first[cycle[-1]])
        yield tuple(cycle)


def parts(view: View, twin_id: str, scope: Scope = _EVERYTHING, *, reverse: bool = False) -> Graph:
    """Returns a twin's parts list: a tree in which a shared part is counted and unfolded once.

    Relationships point from the whole to the part, as `contains` does. With `reverse` they point
    from the part to the whole, as `partOf` does.
    """
    search = Search(view, scope).walk(twin_id, Direction.UP if reverse else Direction.DOWN)
    network = _network_of(search)
    if reverse:
        network = network.reverse(copy=False)
    lines = list[Part]()
    listed = set[str]()
    pending = [(twin_id, 0)]
    while pending:
        part, depth = pending.pop()
        lines.append(Part(part, depth, len(network.pred[part]), repeated=part in listed))
        if part not in listed:
            listed.add(part)
            pending.extend((inner, depth + 1) for inner in sorted(network[part], reverse=True))
    return replace(_answer(Question.PARTS, twin_id, search), parts=tuple(lines))


def network(view: View, scope: Scope = _EVERYTHING) -> Graph:
    """Returns all twins that have relationships, and these relationships."""
    return _answer(Question.NETWORK, None, Search(view, scope).load_all())


def answer(
    view: View,
    question: Question,
    twin_id: str | None,
    scope: Scope = _EVERYTHING,
    *,
    target_id: str | None = None,
    backwards: bool = False,
) -> Graph:
    """Answers a question that a principal chose.

    `backwards` lets a path follow relationships backwards too, and reverses a parts list.

    Raises:
        LedgerError: BAD_REQUEST if the question needs a twin or a target that is not given.
    """
    graph = _answer_by_kind(view, question, twin_id, scope, target_id, backwards=backwards)
    if unused := set(scope.names) - {link.name for link in graph.relationships}:
        search = Search(view, replace(scope, skip_retired=False))
        if unknown := next((name for name in sorted(unused) if not search.has_name(name)), None):
            warning = f"No relationship that you may see is called {unknown}."
            return replace(graph, warnings=(*graph.warnings, warning))
    return graph


def _answer_by_kind(
    view: View,
    question: Question,
    twin_id: str | None,
    scope: Scope,
    target_id: str | None,
    *,
    backwards: bool,
) -> Graph:
    if question is Question.NETWORK:
        return network(view, scope)
    if question is Question.CYCLES:
        return cycles(view, twin_id or None, scope)
    if not twin_id:
        raise LedgerError(Code.BAD_REQUEST, "name the twin that the question is about")
    if question is Question.PARTS:
        return parts(view, twin_id, scope, reverse=backwards)
    if question is Question.PATH:
        if not target_id:
            raise LedgerError(Code.BAD_REQUEST, "name the twin to which the path leads")
        return shortest_path(view, twin_id, target_id, scope, directed=not backwards)
    return _ABOUT_ONE_TWIN[question](view, twin_id, scope)


_ABOUT_ONE_TWIN: Final = {
    Question.DOWNSTREAM: downstream,
    Question.UPSTREAM: upstream,
    Question.AROUND: around,
    Question.IMPACT: impact,
}


def _network_of(search: Search) -> _Network:
    result: _Network = nx.DiGraph()
    result.add_nodes_from(search.depths)
    result.add_edges_from((source, target) for source, _, target in search.edges)
    return result


def filtered(view: View, graph: Graph, scope: Scope, where: Filter) -> Graph:
    """Returns an answer with only the twins that meet a filter, and the relationships among them.

    Raises:
        LedgerError: BAD_REQUEST if the answer would lose its meaning, or BAD_FILTER.
    """
    if graph.question in UNFILTERED:
        raise LedgerError(Code.BAD_REQUEST, f"a filter would leave gaps in the {graph.question}")
    if scope.time_us is not None:
        raise LedgerError(
            Code.BAD_REQUEST, "a filter tests the values of a block: use at, not time"
        )
    reached = [twin.id for twin in graph.others]
    kept = twins.among(view, where, reached)
    links = (link for link in graph.relationships if {link.source_id, link.target_id} <= kept)
    chosen = (twin for twin in graph.twins if twin.id in kept)
    notes = (*graph.warnings, *warnings.of_filter(view, where, is_empty=not kept, within=reached))
    return replace(graph, twins=tuple(chosen), relationships=tuple(links), warnings=notes)


def with_properties(view: View, graph: Graph, time_us: int | None) -> Graph:
    """Returns an answer whose relationships have their properties, as of an effective time."""
    links = graph.relationships
    keys = [
        (link.source_id, f"{RELATIONSHIP_PREFIX}{link.name}/{link.target_id}") for link in links
    ]
    by_key = link_properties.of_links(Moment.of(view, time_us), keys)
    described = tuple(
        DescribedRelationship(link.source_id, link.name, link.target_id, by_key[key])
        if key in by_key
        else link
        for link, key in zip(links, keys, strict=True)
    )
    notes = graph.warnings
    if left_out := sum(properties is None for properties in by_key.values()):
        text = f"The properties of {plural(left_out, 'relationship')} are left out."
        notes += (f"{text} Ask a narrower question.",)
    return replace(graph, relationships=described, warnings=notes)


def _answer(
    question: Question, twin_id: str | None, search: Search, only: Collection[str] | None = None
) -> Graph:
    """Returns the twins and relationships of a search, limited to the twins `only` if given."""
    kept = search.depths if only is None else only
    ids = sorted(kept)
    models, retired = search.fields(ids)
    ids.sort(key=search.depths.__getitem__)
    links = [
        TracedRelationship(source, name, target)
        for source, name, target in search.edges
        if source in kept and target in kept
    ]
    return Graph(
        question,
        twin_id,
        search.scope.names,
        search.view.height,
        search.cut,
        tuple(
            [TracedTwin(twin, models[twin], search.depths[twin], twin in retired) for twin in ids]
        ),
        tuple(links),
        warnings=_retirement_warnings(twin_id, search.scope, retired, links),
    )


def _retirement_warnings(
    twin_id: str | None, scope: Scope, retired: set[str], links: list[TracedRelationship]
) -> tuple[str, ...]:
    """Says where a retired twin shapes an answer beyond its own entry, which is marked."""
    if not retired:
        return ()
    if scope.skip_retired:  # then only the twin that was asked about can be
        return (f"{twin_id} is retired, so none of its relationships counts.",)
    ends = Counter(end for link in links for end in {link.source_id, link.target_id} & retired)
    passed = sorted(end for end, count in ends.items() if count > 1 and end != twin_id)
    if not passed:
        return ()
    more = f" and {len(passed) - 1:,} more" if len(passed) > 1 else ""
    advice = "You can leave retired twins out (skip_retired=true)."
    return (f"Some twins may be connected only through a retired one: {passed[0]}{more}. {advice}",)
