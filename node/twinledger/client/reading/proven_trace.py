"""Rebuilds a trace from proofs; the node's own trace is only a hint of what to have proven."""

from dataclasses import replace
from typing import TypeAlias

from twinledger.client import proofs
from twinledger.client.reading.light_client import KEYS_PER_QUESTION, LightClient
from twinledger.client.reading.proven_records import twins_of
from twinledger.client.reading.verified_access import twin_version
from twinledger.client.records.twins import Trace, TracedRelationship, TracedTwin, Twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.v1 import twin_service_pb2

Edges: TypeAlias = dict[str, list[tuple[str, TracedRelationship]]]
"""For each twin, its relationships in the trace's direction, each with the twin it leads to."""


async def prove(
    light: LightClient, request: twin_service_pb2.TraceRequest, hint: Trace, seconds: float
) -> Trace:
    """Returns the trace over those twins and relationships of the hint that are proven."""
    # An empty key stands for the twin's own record.
    keys = [(twin.id, "") for twin in hint.twins]
    keys += [(e.source_id, f"relationship/{e.name}/{e.target_id}") for e in hint.relationships]
    twins: dict[str, Twin] = {}
    height = 0
    for start in range(0, len(keys), KEYS_PER_QUESTION):
        wanted: dict[str, list[str]] = {}
        for twin_id, key in keys[start : start + KEYS_PER_QUESTION]:
            wanted.setdefault(twin_id, []).extend([key] if key else [])
        answer = await light.ask(
            proofs.parts(wanted), seconds, min_height=height, hint_height=hint.height
        )
        height = answer.height
        for twin_id, twin in twins_of(answer.claim, height).items():
            previous = twins[twin_id].relationships if twin_id in twins else ()
            twins[twin_id] = replace(twin, relationships=(*previous, *twin.relationships))
    if request.twin_id not in twins:
        if height < hint.height:  # it may not be certified yet
            await twin_version(light, request.twin_id, seconds)
        raise LedgerError(Code.ANSWER_UNPROVEN, f"no trace of {request.twin_id}")
    return walk(request, twins, hint, height)


def walk(
    request: twin_service_pb2.TraceRequest, twins: dict[str, Twin], hint: Trace, height: int
) -> Trace:
    """Returns the trace over the proven twins; `truncated` depends on the node's hint."""
    edges = _edges(request, twins)
    depths = {request.twin_id: 0} if request.twin_id in twins else {}
    level = list(depths)
    followed = list[TracedRelationship]()
    for depth in range(1, len(twins) + 2):
        leaving = [edge for twin_id in level for edge in edges.get(twin_id, ())]
        followed.extend(edge for _, edge in leaving)
        within = not request.max_depth or depth <= request.max_depth
        level = sorted({end for end, _ in leaving} - depths.keys()) if within else []
        depths.update(dict.fromkeys(level, depth))
        if not level:
            break
    return Trace(
        tuple(
            TracedTwin(twin_id, twins[twin_id].model, d, twins[twin_id].retired)
            for twin_id, d in depths.items()
        ),
        tuple(e for e in followed if e.source_id in depths and e.target_id in depths),
        hint.truncated or height < hint.height,
        height,
    )


def _edges(request: twin_service_pb2.TraceRequest, twins: dict[str, Twin]) -> Edges:
    down = request.direction == twin_service_pb2.DIRECTION_DOWNSTREAM
    edges: Edges = {}
    for source in twins.values():
        for relationship in source.relationships:
            wanted = not request.names or relationship.name in request.names
            if wanted and relationship.target_id in twins:
                traced = TracedRelationship(source.id, relationship.name, relationship.target_id)
                near, far = (
                    (source.id, relationship.target_id)
                    if down
                    else (relationship.target_id, source.id)
                )
                edges.setdefault(near, []).append((far, traced))
    for leaving in edges.values():
        leaving.sort(key=lambda edge: (edge[1].name, edge[0]))
    return edges
