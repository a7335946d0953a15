"""SegmentService: staging and reading the samples of private series."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar

from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import FIELDS, LISTS, TRANSACTIONS, Audience, rpc
from twinledger.server.replication.holdings import Holdings
from twinledger.server.segments.keeping import Segments
from twinledger.server.segments.reading.excerpts import read_excerpt
from twinledger.server.segments.reading.latest import LatestSearch, RuledOut
from twinledger.server.segments.reading.source import SeriesReads
from twinledger.server.services.blind_rules import BlindRules
from twinledger.server.services.open_legs import OpenLegs
from twinledger.server.services.write_terms import WriteTerms, is_committed
from twinledger.v1 import segment_service_pb2 as pb
from twinledger.v1 import write_terms_pb2


@dataclass(slots=True)
class SegmentService:
    """The handlers of SegmentService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["SegmentService"]

    holdings: Holdings
    segments: Segments
    series: SeriesReads
    _ruled_out: RuledOut = field(default_factory=RuledOut)

    @rpc(Audience.PER_CALLER, LISTS)
    async def read_excerpt(
        self, request: pb.ReadExcerptRequest, caller: Caller
    ) -> pb.ReadExcerptResponse:
        """Returns what a segment has for a watch."""
        return await self.series.run(caller, partial(read_excerpt, request), request.height)

    @rpc(Audience.PER_CALLER, FIELDS)
    async def find_latest(
        self, request: pb.FindLatestRequest, caller: Caller
    ) -> pb.FindLatestResponse:
        """Returns the latest sample of each private series of a twin."""
        search = partial(LatestSearch, request.twin_id, self._ruled_out)
        return await self.series.run(caller, lambda files: search(files).run(), request.min_height)

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    async def get_write_terms(
        self, request: write_terms_pb2.GetWriteTermsRequest, caller: Caller
    ) -> write_terms_pb2.GetWriteTermsResponse:
        """Returns what a writer must know of the requested series."""
        await self.holdings.fresh(request.since)
        caller.recheck()
        return await self.holdings.check(
            caller.sender,
            lambda reader: WriteTerms(reader, request, caller.record, caller.now_us()).answer(),
        )

    @rpc(Audience.PER_CALLER, FIELDS)
    async def find_segment(
        self, request: write_terms_pb2.FindSegmentRequest, caller: Caller
    ) -> write_terms_pb2.FindSegmentResponse:
        """Returns whether a transaction has added a segment."""
        await self.holdings.fresh()
        answer = await self.holdings.check(
            caller.sender, lambda reader: is_committed(reader, self.segments.held, request)
        )
        return write_terms_pb2.FindSegmentResponse(is_committed=answer)

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    async def find_blind_rules(
        self, request: write_terms_pb2.FindBlindRulesRequest, caller: Caller
    ) -> write_terms_pb2.FindBlindRulesResponse:
        """Returns the rules that would read a private series."""
        await self.holdings.fresh()
        return await self.holdings.check(
            caller.sender, lambda reader: BlindRules(visibility_of(caller, reader)).answer(request)
        )

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    async def find_open_legs(
        self, request: write_terms_pb2.FindOpenLegsRequest, caller: Caller
    ) -> write_terms_pb2.FindOpenLegsResponse:
        """Returns the times that the requested legs would give to the wrong former owner."""
        await self.holdings.fresh()
        caller.recheck()
        no_series = write_terms_pb2.GetWriteTermsRequest()
        record, now_us = caller.record, caller.now_us()
        return await self.holdings.check(
            caller.sender,
            lambda reader: OpenLegs(WriteTerms(reader, no_series, record, now_us)).answer(request),
        )

    @rpc(Audience.PER_CALLER, CHUNK_BYTES + FIELDS)
    def stage_segment(
        self, requests: AsyncIterator[pb.StageSegmentRequest], caller: Caller
    ) -> AsyncIterator[pb.StageSegmentResponse]:
        """Stores a segment or a seal here and at another holder."""
        return self.segments.staging.stage(requests, caller)

    @rpc(Audience.PER_CALLER, FIELDS)
    async def list_segments(
        self, request: pb.ListSegmentsRequest, caller: Caller
    ) -> pb.ListSegmentsResponse:
        """Returns a page of a day's entries."""
        return await self.segments.serving.entries(request, caller)

    @rpc(Audience.LEDGER_READERS, FIELDS)
    def read_segment(
        self, request: pb.ReadSegmentRequest, caller: Caller
    ) -> AsyncIterator[pb.ReadSegmentResponse]:
        """Yields a whole file."""
        return self.segments.serving.read(request, caller)

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def confirm_erasures(
        self, request: pb.ConfirmErasuresRequest, caller: Caller
    ) -> pb.ConfirmErasuresResponse:
        """Notes how far a mirror has erased."""
        return await self.segments.serving.confirm(request, caller)

    @rpc(Audience.PER_CALLER, FIELDS)
    async def get_collection_status(
        self, request: pb.GetCollectionStatusRequest, caller: Caller
    ) -> pb.GetCollectionStatusResponse:
        """Returns the statement of each holder."""
        return await self.segments.serving.status(request, caller)
