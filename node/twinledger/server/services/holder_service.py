"""HolderService: the calls with which other nodes offer and fetch content, and ask for statements.

A caller is known by its certificate, and stands for the member whose node the ledger says it is.
Bytes leave only after this node has confirmed that its state is fresh, so that a member that was
removed gets nothing from a node that has not heard of it yet.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import Reference, Staged, content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.cpu_quota import CpuQuota
from twinledger.server.calls.methods import FIELDS, Audience, rpc
from twinledger.server.content.authorization import require_offer
from twinledger.server.content.fetching import CopyAttempt
from twinledger.server.content.store_diff import TwinPath
from twinledger.server.content.transfers import Transfers
from twinledger.server.replication.channels import FIRST_ANSWER_S
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.offering import with_progress
from twinledger.server.resources import Resources
from twinledger.server.segments.keeping import Segments
from twinledger.server.services.peer_service import recognize
from twinledger.v1 import holder_service_pb2 as pb
from twinledger.v1.peer_service_pb2 import PeerHello

_CALL_COST_S: Final = 300e-6
"""The price of a call on the event loop, in CPU time. The threads are shared by turns."""


@dataclass(slots=True)
class HolderService:
    """The handlers of HolderService. Each takes the caller's certificate, as in PeerService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["HolderService"]

    resources: Resources
    holdings: Holdings
    transfers: Transfers
    segments: Segments
    quota: CpuQuota = field(default_factory=CpuQuota)

    @rpc(Audience.NODES, FIELDS)
    async def offer_content(
        self, request: pb.OfferContentRequest, certificate: bytes | None
    ) -> AsyncIterator[pb.OfferContentResponse]:
        """Fetches staged content from the caller, for as long as the caller waits for that."""
        holdings, hello = self.holdings, request.hello
        member = await self._admit(hello, certificate, request.min_height, fresh=True)
        staged = Staged.from_message(request.content)
        now_us = holdings.clock.now_us()
        with holdings.stream(member):
            await holdings.check(
                member, lambda state: require_offer(state, staged, member, holdings.member, now_us)
            )
            copying = CopyAttempt(reference=staged.reference, source=member, staged=staged)
            yield pb.OfferContentResponse()
            fetching = with_progress(self.transfers.fetcher.copy(copying), lambda: copying.chunks)
            async with aclosing(fetching) as counts:
                async for count in counts:
                    yield pb.OfferContentResponse(chunks=count)

    @rpc(Audience.NODES, FIELDS)
    async def fetch_content(
        self, request: pb.FetchContentRequest, certificate: bytes | None
    ) -> AsyncIterator[pb.FetchContentResponse]:
        """Sends a version's header and chunks, while the caller's member may hold it."""
        holdings, read = self.holdings, request.read
        member = await self._admit(request.hello, certificate, read.min_height, fresh=True)
        reference = Reference.from_message(read.reference)
        with holdings.stream(member):
            permit = self.transfers.held.permit_peer(reference, member)
            stream = self.transfers.held.parts(member, reference, read.first_chunk, permit)
            async with aclosing(stream) as parts:
                yield pb.FetchContentResponse(header=await anext(parts))
                async for chunk in parts:
                    self._member_of(request.hello, certificate)  # it may be removed or shut out
                    yield pb.FetchContentResponse(chunk=chunk)

    @rpc(Audience.NODES, FIELDS)
    async def get_statement(
        self, request: pb.GetStatementRequest, certificate: bytes | None
    ) -> pb.GetStatementResponse:
        """Returns this node's statement. It names its height, so its state need not be fresh."""
        about = request.about
        member = await self._admit(request.hello, certificate, about.min_height, fresh=False)
        path = TwinPath(names.twin_id(about.twin_id), content_path(about.path))
        with self.holdings.stream(member):
            signed = await self.transfers.statements.own(path)
        return pb.GetStatementResponse(statement=signed)

    @rpc(Audience.NODES, FIELDS)
    async def offer_segment(
        self, request: pb.OfferSegmentRequest, certificate: bytes | None
    ) -> AsyncIterator[pb.OfferSegmentResponse]:
        """Fetches a staged segment or seal from the caller, while the caller waits for that."""
        member = await self._admit(request.hello, certificate, request.min_height, fresh=True)
        with self.holdings.stream(member):
            async with aclosing(self.segments.staging.take(request.staged, member)) as progress:
                async for response in progress:
                    yield response

    @rpc(Audience.NODES, FIELDS)
    async def fetch_segment(
        self, request: pb.FetchSegmentRequest, certificate: bytes | None
    ) -> AsyncIterator[pb.FetchSegmentResponse]:
        """Sends a segment or a seal, without what the caller's member has lost."""
        member = await self._admit(request.hello, certificate, request.min_height, fresh=True)
        exchange = self.segments.exchange
        with self.holdings.stream(member):
            copy = await self.holdings.check(member, partial(exchange.copy_for, request, member))
            yield pb.FetchSegmentResponse()
            async with aclosing(exchange.send(member, copy, member)) as chunks:
                async for chunk in chunks:
                    self._member_of(request.hello, certificate)
                    yield pb.FetchSegmentResponse(chunk=chunk)

    @rpc(Audience.NODES, FIELDS)
    async def fetch_entries(
        self, request: pb.FetchEntriesRequest, certificate: bytes | None
    ) -> pb.FetchEntriesResponse:
        """Returns entries of a day's segments."""
        member = await self._admit(request.hello, certificate, request.height, fresh=False)
        with self.holdings.stream(member):
            answer = partial(self.segments.exchange.entries_for, request)
            return await self.holdings.check(member, answer)

    @rpc(Audience.NODES, FIELDS)
    async def get_collection_statement(
        self, request: pb.GetCollectionStatementRequest, certificate: bytes | None
    ) -> pb.GetCollectionStatementResponse:
        """Returns this node's statement on a collection."""
        member = await self._admit(request.hello, certificate, request.min_height, fresh=False)
        with self.holdings.stream(member):
            signed = await self.segments.statements.own(request.collection)
        return pb.GetCollectionStatementResponse(statement=signed)

    async def _admit(
        self, hello: PeerHello, certificate: bytes | None, min_height: int, *, fresh: bool
    ) -> MemberName:
        """Returns the caller's member, once it is its turn and this node has caught up."""
        await self.quota.turn(recognize(self.resources, hello, certificate), _CALL_COST_S)
        try:
            async with asyncio.timeout(FIRST_ANSWER_S):
                await (self.holdings.fresh if fresh else self.holdings.notifier.reached)(min_height)
        except TimeoutError:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, "it is still catching up") from None
        return self._member_of(hello, certificate)

    def _member_of(self, hello: PeerHello, certificate: bytes | None) -> MemberName:
        """Returns the member of a node. One that is leaving the consortium has none."""
        node_id = recognize(self.resources, hello, certificate)
        for member, node in load_consortium(self.holdings.chain.newest).nodes:
            if node.node_id == node_id:
                return member
        raise LedgerError(Code.PEER_UNKNOWN, node_id)
