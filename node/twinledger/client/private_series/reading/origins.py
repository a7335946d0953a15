"""Finds the transactions that recorded private samples."""

from functools import partial
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.pages import require
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.series.result import ProvenSample
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.records import Origin
from twinledger.v1.segment_service_pb2 import ListSegmentsRequest

_KEPT_MAX: Final = 100_000


class SegmentOrigins:
    """The origins of segments. For a sealed one, a holder reports the origin unverified."""

    def __init__(self, calls: HolderCalls) -> None:
        self._calls = calls
        self._sealed: dict[tuple[str, int, int], Origin] = {}

    async def of(self, record: PrivateSeries, sample: ProvenSample) -> Origin:
        """Returns the transaction of a sample's segment."""
        binding = record.bindings[sample.binding]
        day = sample.time_us // DAY_US
        if origin := sample.origin or self._sealed.get((binding.collection, day, sample.segment)):
            return origin
        request = ListSegmentsRequest(
            collection=binding.collection, day=day, after=sample.segment - 1
        )
        entries = await self._calls.best(binding.readers, partial(_entries, request))
        if len(self._sealed) > _KEPT_MAX:
            self._sealed.clear()
        self._sealed |= {(binding.collection, day, entry.number): entry.origin for entry in entries}
        return entries[0].origin


async def _entries(
    request: ListSegmentsRequest, node: RemoteNode, seconds: float
) -> tuple[list[SegmentEntry], int]:
    page = await node.segments.ListSegments(request, timeout=seconds)
    require(page.entries, "it lists no segment of a sealed sample")
    return [
        SegmentEntry.decode(*numbered) for numbered in enumerate(page.entries, request.after + 1)
    ], 0
