"""Takes content from its author, and has it copied to other holders.

The author's rights are checked against fresh state before anything is written, and again after
each block. Chunks that arrived stay when a call breaks off, so the next call continues there.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.reference import Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.rights import holders_of
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.content.authorization import require_staging
from twinledger.server.content.holdings import Holdings
from twinledger.server.content.offering import with_progress
from twinledger.server.content.transfers import Transfers
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Item
from twinledger.v1 import content_service_pb2 as pb
from twinledger.v1.segment_service_pb2 import StageSegmentRequest

MESSAGE_S: Final = 60.0
"""The deadline for each message of the author: enough for a chunk at 150 kbit/s."""
_COPIES: Final = 2
"""The default. One lost disk then loses nothing that was acknowledged."""

Requests = AsyncIterator[pb.StageContentRequest]


async def next_request[Request: (pb.StageContentRequest, StageSegmentRequest)](
    requests: AsyncIterator[Request], part: str
) -> Request:
    """Returns the next message, which must have this part.

    Raises:
        LedgerError: BAD_REQUEST or REQUEST_TIMEOUT.
    """
    try:
        async with asyncio.timeout(MESSAGE_S):
            request = await anext(requests, None)
    except TimeoutError:
        raise LedgerError(Code.REQUEST_TIMEOUT, f"{MESSAGE_S:g} s") from None
    if request is None or request.WhichOneof("part") != part:
        raise LedgerError(Code.BAD_REQUEST, f"a {part} was expected next")
    return request


@dataclass(slots=True)
class Staging:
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
            self.caller.sender, holdings.begin, reference, header, self.staged, self._permit
        )
        self._chunks = await holdings.run(self.caller.sender, lambda: item.chunks)
        yield pb.StageContentResponse(chunks=self._chunks)
        receiving = with_progress(self._receive(item, requests), lambda: self._chunks)
        async with aclosing(receiving) as counts:
            async for count in counts:
                yield pb.StageContentResponse(chunks=count)
        yield pb.StageContentResponse(chunks=self._chunks, holders=[holdings.member])
        if copies > 1:
            async with aclosing(self.transfers.replicate(self.staged, copies)) as progress:
                async for response in progress:
                    yield response

    def _permit(self, state: ChainReader) -> int:
        """Checks the staging, and returns the number of members that would hold the content."""
        visibility = visibility_of(self.caller, state)
        own = self.holdings.member
        require_staging(state, self.staged, visibility.reader, own, visibility.time_us)
        self._checked_height = state.applied_height or 0
        consortium = load_consortium(state)
        return sum(consortium.member(each) is not None for each in holders_of(self.staged.readers))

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


def wanted_copies(wanted: int, holders: int) -> int:
    """Returns how many holders must have something that is staged; 0 asks for the default."""
    if wanted > holders:
        detail = f"{wanted} copies need as many members among the readers, and there are {holders}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return wanted or min(_COPIES, holders)
