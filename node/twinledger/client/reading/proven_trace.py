"""Rebuilds a trace from proofs; the node's own trace is only a hint of what to have proven."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TypeAlias

from twinledger.client.reading.proven_records import twins_of
from twinledger.client.records.twins import Trace, TracedRelationship, TracedTwin, Twin
from twinledger.proofs.claims import PartsClaim
from twinledger.v1 import twin_service_pb2

Edges: TypeAlias = dict[str, list[tuple[str, TracedRelationship]]]
"""For each twin, its relationships in the trace's direction, each with the twin it leads to."""


def keys_of(hint: Trace) -> Iterator[tuple[str, str]]:
    """Yields the (twin id, key) pairs to prove; an empty key stands for the twin's own record."""
    for twin in hint.twins:
        yield twin.id, ""
    for each in hint.relationships:
        yield each.source_id, f"relationship/{each.name}/{each.target_id}"


def merge(twins: dict[str, Twin], claim: PartsClaim, height: int) -> None:
    """Adds the twins and relationships that a claim proves to `twins`."""
    for twin_id, twin in twins_of(claim, height).items():
        previous = twins[twin_id].relationships if twin_id in twins else ()
        twins[twin_id] = replace(twin, relationships=(*previous, *twin.relationships))


def walk(
    request: twin_service_pb2.TraceRequest, twins: dict[str, Twin], hint: Trace, height: int
) -> Trace:
    """Returns the trace over the proven twins; `truncated` depends on the node's hint."""
    edges = _edges(request, twins)
    depths = {request.twin_id: 0} if request.twin_id in twins else {}
    level, followed = list(depths), list[TracedRelationship]()
    for depth in range(1, len(twins) + 2):
        leaving = [each for twin_id in level for each in edges.get(twin_id, ())]
        followed.extend(edge for _, edge in leaving)
        within = not request.max_depth or depth <= request.max_depth
        level = sorted({end for end, _ in leaving} - depths.keys()) if within else []
        depths.update(dict.fromkeys(level, depth))
        if not level:
            break
    return Trace(
        tuple(TracedTwin(twin_id, twins[twin_id].model, d) for twin_id, d in depths.items()),
        tuple(e for e in followed if e.source_id in depths and e.target_id in depths),
        hint.truncated or height < hint.height,
        height,
    )


def _edges(request: twin_service_pb2.TraceRequest, twins: dict[str, Twin]) -> Edges:
    down = request.direction == twin_service_pb2.DIRECTION_DOWNSTREAM
    edges: Edges = {}
    for source in twins.values():
        for each in source.relationships:
            wanted = not request.names or each.name in request.names
            if wanted and each.target_id in twins:
                traced = TracedRelationship(source.id, each.name, each.target_id)
                near, far = (source.id, each.target_id) if down else (each.target_id, source.id)
                edges.setdefault(near, []).append((far, traced))
    for leaving in edges.values():
        leaving.sort(key=lambda each: (each[1].name, each[0]))
    return edges
