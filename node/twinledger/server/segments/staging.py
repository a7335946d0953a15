"""Takes a file before its transaction: from its author, or from the holder that the author chose.

Both check the operation against fresh state before they store anything. Only the file's hash and
its directory are checked here; what its pages hold is for readers to judge.
"""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, closing
from dataclasses import dataclass
from functools import partial
from typing import Final

from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger import names
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.segments.files import SEAL, SEGMENT
from twinledger.core.twins.operations.segments import check_commit, check_seal
from twinledger.server.calls.authentication import Caller
from twinledger.server.replication.channels import NEXT_ANSWER_S, Lane
from twinledger.server.replication.offering import StagedOffers, with_progress
from twinledger.server.replication.uploads import next_request, require_expiry, wanted_copies
from twinledger.server.segments.exchange import Exchange, party_of
from twinledger.server.segments.repairing import Days
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import CopyLabel, DayId, Draft, FileId
from twinledger.v1 import segment_service_pb2 as pb
from twinledger.v1.holder_service_pb2 import OfferSegmentRequest, OfferSegmentResponse

_SEARCHING_S: Final = 1.0
"""How long a holder may look through each chunk of a seal for bindings that it has lost."""


@dataclass(slots=True)
class SegmentStager:
    """The stagings of one node. Used by the event loop only."""

    exchange: Exchange
    days: Days

    async def stage(
        self, requests: AsyncIterator[pb.StageSegmentRequest], caller: Caller
    ) -> AsyncGenerator[pb.StageSegmentResponse]:
        """Yields progress until enough holders have an author's file on disk."""
        holdings, sender = self.exchange.holdings, caller.sender
        with holdings.stream(sender):
            first = await next_request(requests, "start")
            staged = first.start
            if staged.author != caller.record.identity:
                raise LedgerError(Code.ACCESS_DENIED, "only its author may stage a file")
            if not staged.HasField("seal"):
                holdings.check_private_write()
            await holdings.fresh()
            admit = partial(self._admit, staged, caller.record.member, holdings.member)
            label, others, draft = await holdings.check(sender, admit)
            with closing(draft):
                copies = wanted_copies(first.copies, len(others) + 1)
                yield pb.StageSegmentResponse()
                while draft.size < label.size:
                    chunk = (await next_request(requests, "chunk")).chunk
                    if len(chunk) != min(CHUNK_BYTES, label.size - draft.size):
                        raise LedgerError(Code.BAD_REQUEST, "a chunk has 1 MiB, or the file's rest")
                    await holdings.run(sender, draft.write, chunk)
                keeping = holdings.run(sender, self._keep, draft, label)
                async with aclosing(with_progress(keeping, pb.StageSegmentResponse)) as progress:
                    async for response in progress:
                        yield response
            self.days.note_staged(label)
            if copies == 1:
                yield pb.StageSegmentResponse(holders=[holdings.member])
            others = self.exchange.channels.reliable_first(others)
            async with aclosing(self._offering(staged).run(others, copies)) as steps:
                async for step in steps:
                    yield pb.StageSegmentResponse(holders=step.holders)

    async def take(
        self, staged: pb.StagedSegment, member: MemberName
    ) -> AsyncGenerator[OfferSegmentResponse]:
        """Fetches a file from the holder that offers it, and charges it to that holder."""
        exchange, holdings = self.exchange, self.exchange.holdings
        label, _, draft = await holdings.check(member, partial(self._admit, staged, member, member))

        async def fetch() -> None:
            copy = await exchange.download(member, label, draft)
            is_seal = label.id.is_seal
            self.days.note_staged(label)
            # The writer does not wait while every page of a seal is checked.
            accept = partial(exchange.copies.accept, copy, check_later=is_seal)
            if not await holdings.run(party_of(label), accept) and not is_seal:
                raise LedgerError(Code.CONTENT_MISMATCH, f"{member} sent only a part")

        with closing(draft):
            async with aclosing(with_progress(fetch(), lambda: draft.size)) as sizes:
                async for size in sizes:
                    yield OfferSegmentResponse(chunks=size // CHUNK_BYTES)

    def _admit(
        self, staged: pb.StagedSegment, payer: str, holder: str, state: ChainReader
    ) -> tuple[CopyLabel, list[MemberName], Draft]:
        """Refuses a file whose transaction would be refused, apart from its sign-offs."""
        held = self.exchange.held
        height = state.applied_height or 0
        now_us = max(held.holdings.clock.now_us(), state.header(height).time_us)
        author = find_identity(state, names.identity(staged.author))
        is_seal = staged.HasField("seal")
        if author is None or author.revoked:
            raise LedgerError(Code.ACCESS_DENIED, f"{staged.author} is unknown or revoked")
        require_expiry(staged.expires_at_us, now_us)
        if is_seal:
            check_seal(state, staged.seal, author, now_us)
        else:
            check_commit(state, staged.segment, [author], height + 1, now_us, sign_offs=False)
        if is_seal and holder != author.member:
            raise LedgerError(Code.ACCESS_DENIED, "a seal is staged at its owner's node")
        if not 0 < staged.size <= (SEAL if is_seal else SEGMENT).file_bytes:
            raise LedgerError(Code.BAD_SEGMENT, "its file is empty or too long")
        message = staged.seal if is_seal else staged.segment
        file = FileId(
            DayId(message.collection, message.day),
            author.identity,
            message.root,
            message.file,
            is_seal,
        )
        held.require(state, file.day, holder)
        as_of, expires_at_us = staged.segment.as_of, staged.expires_at_us
        label = CopyLabel(file, payer, as_of, expires_at_us, height, size=staged.size)
        return label, self.exchange.other_holders(file.day, state), held.store.draft(label)

    def _keep(self, draft: Draft, label: CopyLabel) -> None:
        copy = draft.finish(label)
        if not copy.label.is_original:
            raise LedgerError(Code.CONTENT_MISMATCH, "the file differs from its operation's hash")
        self.exchange.held.opened(copy)
        self.exchange.copies.accept(copy)

    def _offering(self, staged: pb.StagedSegment) -> StagedOffers:
        exchange = self.exchange
        chunks = staged.size // CHUNK_BYTES
        return StagedOffers(
            channels=exchange.channels,
            request=lambda: OfferSegmentRequest(
                hello=exchange.hello(), staged=staged, min_height=exchange.holdings.notifier.height
            ),
            response=OfferSegmentResponse,
            lane=Lane.OFFER_FILE if staged.HasField("seal") else Lane.OFFER_VALUE,
            chunk_count=chunks,
            own=exchange.holdings.member,
            stall_s=NEXT_ANSWER_S + chunks * _SEARCHING_S,
        )
