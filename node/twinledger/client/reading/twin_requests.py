"""Builds the requests about twins that plain and proven reads both take."""

from collections.abc import Iterable
from datetime import date
from typing import TYPE_CHECKING, Final

from twinledger.client.records.twins import TwinSummary
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.names import twin_id_prefix
from twinledger.core.queries.trace import Direction
from twinledger.core.twins.series.range_totals import check_range
from twinledger.v1 import twin_service_pb2

if TYPE_CHECKING:
    from twinledger.core.inputs import steps as calendar
    from twinledger.core.inputs import zones
else:
    calendar = deferred("twinledger.core.inputs.steps")
    zones = deferred("twinledger.core.inputs.zones")

_DIRECTIONS: Final = {
    Direction.DOWNSTREAM: twin_service_pb2.DIRECTION_DOWNSTREAM,
    Direction.UPSTREAM: twin_service_pb2.DIRECTION_UPSTREAM,
}


def totals(
    twin_id: str, series: str, from_us: int, to_us: int
) -> twin_service_pb2.GetTotalsRequest:
    """Returns the request for totals; BAD_REQUEST unless the bounds are full hours."""
    check_range(from_us, to_us)
    return twin_service_pb2.GetTotalsRequest(
        twin_id=twin_id, series=series, from_us=from_us, to_us=to_us
    )


def calendar_periods(
    twin_id: str, series: str, bounds: Iterable[date | Timestamp | int], every: str, tz: str
) -> list[twin_service_pb2.GetTotalsRequest]:
    """Returns a request for each step of a zone's calendar between two bounds."""
    steps = calendar.Steps.parse(every, zones.zone_named(tz))
    from_us, to_us = (
        zones.local_microseconds(bound, steps.zone)
        if isinstance(bound, date)
        else microseconds(bound)
        for bound in bounds
    )
    return [totals(twin_id, series, *hour) for hour in steps.whole_hours(from_us, to_us)]


def history(twin_id: str, after_version: int) -> twin_service_pb2.GetHistoryRequest:
    """Returns the request for the first page of a history."""
    return twin_service_pb2.GetHistoryRequest(
        twin_id=twin_id, after_version=after_version, page_size=PAGE_SIZE
    )


def listing(
    prefix: str, owner: str, model: str, only_active: bool, after: str
) -> twin_service_pb2.ListTwinsRequest:
    """Returns the request for the first page of a list."""
    return twin_service_pb2.ListTwinsRequest(
        prefix=twin_id_prefix(prefix),
        owner=owner,
        model=model,
        only_active=only_active,
        page_size=PAGE_SIZE,
        after_id=after,
    )


def trace(
    twin_id: str, direction: Direction, max_depth: int, names: Iterable[str], max_twins: int
) -> twin_service_pb2.TraceRequest:
    """Returns the request for a trace."""
    return twin_service_pb2.TraceRequest(
        twin_id=twin_id,
        direction=_DIRECTIONS[direction],
        max_depth=max_depth,
        names=names,
        max_twins=max_twins,
    )


def matches(twin: TwinSummary, request: twin_service_pb2.ListTwinsRequest) -> bool:
    """Returns whether a twin passes the filters of a list."""
    return (
        twin.id.startswith(request.prefix)
        and (not request.owner or twin.owner == request.owner)
        and (not request.model or twin.model == request.model)
        and not (request.only_active and twin.retired)
    )
