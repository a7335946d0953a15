"""Offers staged content to other holders, until enough of them have it on disk.

Only as many are asked as are needed. Another is asked when one refuses, and also when nothing has
moved for a moment, so a silent holder costs the author little time.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.replication.channels import NEXT_ANSWER_S, HolderChannels, Lane
from twinledger.system.rpc import RETRYABLE, cancel_and_wait
from twinledger.v1.content_service_pb2 import StageContentResponse
from twinledger.v1.holder_service_pb2 import (
    OfferContentRequest,
    OfferContentResponse,
    OfferSegmentRequest,
    OfferSegmentResponse,
)

PROGRESS_S: Final = 1.0
"""How often progress is reported."""
_RETRY_PAUSES_S: Final = (0.2, 0.5, 1.0)
"""Long enough for an election, or for gRPC to dial a node that has just come back."""


async def with_progress[Progress](
    work: Coroutine[Any, Any, None], progress: Callable[[], Progress]
) -> AsyncGenerator[Progress]:
    """Runs `work`, and yields its progress now and then until it is done."""
    task = asyncio.create_task(work, name="content")
    try:
        while not (await asyncio.wait([task], timeout=PROGRESS_S / 2))[0]:
            yield progress()
        task.result()
    finally:
        await cancel_and_wait(task)


@dataclass(slots=True, kw_only=True)
class StagedOffers:
    """The offers of one staged version."""

    channels: HolderChannels
    request: Callable[[], OfferContentRequest | OfferSegmentRequest]
    response: type[OfferContentResponse | OfferSegmentResponse] = OfferContentResponse
    lane: Lane
    chunk_count: int
    own: MemberName
    stall_s: float = NEXT_ANSWER_S
    """How long a holder may answer without having more."""
    _chunks: dict[MemberName, int] = field(default_factory=dict)
    _refusals: dict[MemberName, Code] = field(default_factory=dict)

    async def run(
        self, others: Sequence[MemberName], copies: int
    ) -> AsyncGenerator[StageContentResponse]:
        """Yields progress until `copies` members have the content, this one included.

        Raises:
            LedgerError: HOLDER_REFUSED, with the reason of each holder; STOPPING.
        """
        waiting = list(others)
        holders = [self.own]
        moved = True
        offers: dict[asyncio.Task[bool], MemberName] = {}
        try:
            while (lacking := copies - len(holders)) > 0:
                for _ in range(min(len(waiting), max(lacking - len(offers), int(not moved)))):
                    member = waiting.pop(0)
                    offers[asyncio.create_task(self._offer(member))] = member
                if len(offers) + len(waiting) < lacking:
                    raise self._refused(len(holders), copies)
                before = sum(self._chunks.values())
                done, _pending = await asyncio.wait(
                    offers, timeout=PROGRESS_S, return_when=asyncio.FIRST_COMPLETED
                )
                ended = [(offers.pop(task), task.result()) for task in done]
                holders += [member for member, has_it in ended if has_it]
                moved = bool(done) or sum(self._chunks.values()) > before
                yield StageContentResponse(
                    chunks=self.chunk_count,
                    holders=sorted(holders),
                    copied_chunks=max(self._chunks.values(), default=0),
                )
        finally:
            await cancel_and_wait(*offers)

    async def _offer(self, member: MemberName) -> bool:
        """Returns whether a member has the content now; if not, records its reason."""
        for pause_s in (*_RETRY_PAUSES_S, None):
            try:
                async with self.channels.lane(member, self.lane):
                    await self._offer_once(member)
            except LedgerError as error:
                self._refusals[member] = error.code
                if pause_s is None or error.code not in RETRYABLE:
                    break
                await asyncio.sleep(pause_s)
            else:
                self._refusals.pop(member, None)
                self._chunks[member] = self.chunk_count
                return True
        return False

    async def _offer_once(self, member: MemberName) -> None:
        now_s = asyncio.get_running_loop().time
        moved_s = now_s()
        stream = self.channels.stream(member, self.request(), self.response)
        async with aclosing(stream) as answers:
            async for answer in answers:
                if self._chunks.get(member, 0) < answer.chunks <= self.chunk_count:
                    self._chunks[member], moved_s = answer.chunks, now_s()
                    continue
                if now_s() - moved_s > self.stall_s:
                    raise LedgerError(Code.CONTENT_UNAVAILABLE, f"{member} makes no progress")
                await asyncio.sleep(0.01)  # a flood of empty answers must not occupy the loop

    def _refused(self, count: int, copies: int) -> LedgerError:
        if self.channels.is_closed:  # no holder has refused, and the client may try again
            return LedgerError(Code.STOPPING)
        reasons = [f"{member}: {code}" for member, code in sorted(self._refusals.items())]
        detail = f"{count} of {copies} copies; {', '.join(reasons) or 'there is no other holder'}"
        return LedgerError(Code.HOLDER_REFUSED, detail)
