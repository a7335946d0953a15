"""Answers the calls of mirrors, and of those who ask how far the holders are."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.private.bindings import private_series_of, reads_collection
from twinledger.core.twins.private.collections import find_collection
from twinledger.core.twins.private.days import find_day
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import MAX_PAGE
from twinledger.server.replication.holdings import Holdings
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import HeldSegments, Source
from twinledger.server.segments.mirrors import MirrorWord
from twinledger.server.segments.policy import SegmentPolicy
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import Copy, DayId
from twinledger.v1 import segment_service_pb2 as pb


@dataclass(slots=True)
class SegmentCalls:
    """The calls of one node. Used by the event loop only."""

    holdings: Holdings
    held: HeldSegments
    exchange: Exchange
    policy: SegmentPolicy

    async def entries(
        self, request: pb.ListSegmentsRequest, caller: Caller
    ) -> pb.ListSegmentsResponse:
        """Returns a page of a day's entries."""
        day = DayId(request.collection, request.day)

        def page(state: ChainReader) -> pb.ListSegmentsResponse:
            visibility = visibility_of(caller, state)
            collection = find_collection(state, day.collection)
            is_allowed = visibility.sees_all or reads_collection(visibility.reader, collection)
            if day.collection and not is_allowed:  # an empty name is everybody's SERIES_NOT_BOUND
                raise LedgerError(Code.ACCESS_DENIED, "only its readers may list a collection")
            self.held.require(state, day)
            entries = self.held.entries(state, *day, request.after, request.after + MAX_PAGE)
            seal = self.held.seal(state, *day)
            encoded = [entry.encode() for entry in entries]
            return pb.ListSegmentsResponse(entries=encoded, seal=seal.number if seal else 0)

        await self.holdings.notifier.reached(request.min_height)
        return await self._patiently(caller, day, page)

    async def read(
        self, request: pb.ReadSegmentRequest, caller: Caller
    ) -> AsyncGenerator[pb.ReadSegmentResponse]:
        """Yields a committed file."""
        day = DayId(request.collection, request.day)

        def find(state: ChainReader) -> Copy:
            self.held.require(state, day)
            copy = self.held.copy(day, self._source(state, day, request))
            if request.mirror:
                self.policy.mirrors.add(request.mirror, caller.record.identity)
            return copy

        self._require_own(caller)
        with self.holdings.stream(caller.sender):
            await self.holdings.notifier.reached(request.min_height)
            copy = await self._patiently(caller, day, find)
            sending = self.exchange.send(caller.sender, copy, self.holdings.member)
            async with aclosing(sending) as chunks:
                async for chunk in chunks:
                    yield pb.ReadSegmentResponse(chunk=chunk)

    async def confirm(
        self, request: pb.ConfirmErasuresRequest, caller: Caller
    ) -> pb.ConfirmErasuresResponse:
        """Notes a mirror's word. A node that holds no collection has no use for it."""
        self._require_own(caller)
        if request.retired and caller.record.role is not Role.ADMIN:
            raise LedgerError(Code.ACCESS_DENIED, "only an admin may retire a mirror")
        holdings, policy = self.holdings, self.policy
        time_us = await holdings.run(caller.sender, self.held.time_us)
        if request.retired or policy.erased or not policy.has_passed:
            await holdings.notifier.reached(request.height)  # nobody confirms in advance
            await holdings.check(caller.sender, partial(self._require_mirror, request, caller))
            word = MirrorWord(caller.record.identity, request.height, min(request.time_us, time_us))
            kept = None if request.retired else word
            await holdings.run(caller.sender, policy.mirrors.set, request.mirror, kept)
            for name in [name for name, late in policy.late_mirrors.items() if late]:
                policy.schedule_collection(name)
        return pb.ConfirmErasuresResponse(time_us=time_us)

    def _require_mirror(
        self, request: pb.ConfirmErasuresRequest, caller: Caller, state: ChainReader
    ) -> None:
        """Refuses an auditor that speaks for the mirror of another valid identity."""
        word = self.policy.mirrors.words().get(request.mirror)
        own = caller.record
        known = find_identity(state, names.IdentityName(word.identity)) if word else None
        if (
            known
            and not known.revoked
            and known.identity != own.identity
            and own.role is not Role.ADMIN
        ):
            detail = f"the mirror {request.mirror} is {known.identity}, until an admin retires it"
            raise LedgerError(Code.ACCESS_DENIED, detail)

    async def status(
        self, request: pb.GetCollectionStatusRequest, caller: Caller
    ) -> pb.GetCollectionStatusResponse:
        """Returns the statement of each holder."""

        def permit(state: ChainReader) -> None:
            if (visibility := visibility_of(caller, state)).sees_all:
                return
            twin_id = visibility.load(names.twin_id(request.twin_id)).twin_id
            for series in private_series_of(state, twin_id):
                is_in_it = any(
                    binding.collection == request.collection for binding in series.bindings
                )
                if is_in_it and visibility.reads_series(twin_id, series.name):
                    return
            raise LedgerError(Code.SERIES_NOT_BOUND, f"{twin_id} has no series in that collection")

        with self.holdings.stream(caller.sender):
            await self.holdings.notifier.reached(request.min_height)
            await self.holdings.check(caller.sender, permit)
            answers = await self.policy.replicator.statements.gather(request.collection)
        return pb.GetCollectionStatusResponse(holders=answers)

    def _require_own(self, caller: Caller) -> None:
        """Refuses other members: their own nodes could not vouch for what they take from here."""
        if caller.record.member != self.holdings.member:
            raise LedgerError(Code.ACCESS_DENIED, f"ask the node of {caller.record.member}")

    def _source(self, state: ChainReader, day: DayId, request: pb.ReadSegmentRequest) -> Source:
        record = find_day(state, *day)
        number = request.number
        if record is None or not (request.seal or 0 < number <= record.segments):
            raise LedgerError(Code.BAD_REQUEST, "the day has no such segment or seal")
        if not request.seal:
            return self.held.entries(state, *day, number - 1, number)[0]
        if seal := next((seal for seal in record.seals if seal.number == number), None):
            return seal
        raise self.held.lacking(f"seal {number}")

    async def _patiently[Result](
        self, caller: Caller, day: DayId, read: Callable[[ChainReader], Result]
    ) -> Result:
        """Runs a read; if something is lacking, again after an attempt to fetch it."""
        with suppress_codes(Code.CONTENT_UNAVAILABLE):
            return await self.holdings.check(caller.sender, read)
        await self.policy.obtain(day)
        return await self.holdings.check(caller.sender, read)
