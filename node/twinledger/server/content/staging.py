"""Takes content from its author, and has it copied to other holders.

The author's rights are checked against fresh state before anything is written, and again after
each block. Chunks that arrived stay when a call breaks off, so the next call continues there.
"""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import dataclass

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.reference import Staged
from twinledger.core.twins.content.rights import holders_of
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.content.authorization import require_staging
from twinledger.server.content.transfers import Transfers
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.offering import with_progress
from twinledger.server.replication.uploads import next_request, wanted_copies
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Item
from twinledger.v1 import content_service_pb2 as pb

Requests = AsyncIterator[pb.StageContentRequest]


@dataclass(slots=True)
class StagingCall:
    """One call that stages content."""

    holdings: Holdings
    transfers: Transfers
    caller: Caller
    staged: Staged
    _checked_height: int = -1
    _chunks: int = 0
    """The number of chunks that this node has."""

    async def run(
        self, header: bytes, copies: int, requests: Requests
    ) -> AsyncGenerator[pb.StageContentResponse]:
        """Yields progress until `copies` holders have the content on disk; 0 is the default."""
        holdings, reference = self.holdings, self.staged.reference
        holdings.check_private_write()
        await holdings.fresh()
        copies = wanted_copies(copies, await holdings.check(self.caller.sender, self._permit))
        item = await holdings.run(
            self.caller.sender,
            self.transfers.held.begin,
            reference,
            header,
            self.staged,
            self._permit,
        )
        self._chunks = await holdings.run(self.caller.sender, lambda: item.chunks)
        yield pb.StageContentResponse(chunks=self._chunks)
        receiving = with_progress(self._receive(item, requests), lambda: self._chunks)
        async with aclosing(receiving) as counts:
            async for count in counts:
                yield pb.StageContentResponse(chunks=count)
        yield pb.StageContentResponse(chunks=self._chunks, holders=[holdings.member])
        if copies > 1:
            async with aclosing(self.transfers.offer(self.staged, copies)) as progress:
                async for response in progress:
                    yield response

    def _permit(self, state: ChainReader) -> int:
        """Checks the staging, and returns the number of members that would hold the content."""
        visibility = visibility_of(self.caller, state)
        own = self.holdings.member
        require_staging(state, self.staged, visibility.reader, own, visibility.time_us)
        self._checked_height = state.applied_height or 0
        consortium = load_consortium(state)
        holders = holders_of(self.staged.readers)
        return sum(consortium.member(holder) is not None for holder in holders)

    async def _receive(self, item: Item, requests: Requests) -> None:
        holdings, sender = self.holdings, self.caller.sender
        for index in range(self._chunks, item.header.chunk_count):
            request = await next_request(requests, "chunk")
            await self._check_again()
            await holdings.run(sender, item.append, index, request.chunk)
            self._chunks = index + 1
        await holdings.run(sender, item.finish)
        await self._check_again()

    async def _check_again(self) -> None:
        if self.holdings.notifier.height > self._checked_height:
            await self.holdings.check(self.caller.sender, self._permit)
