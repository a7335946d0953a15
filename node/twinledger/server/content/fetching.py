"""Fetches or mends a version from other holders; ``replication.retry_queue`` decides on retries.

Nothing is stored before it is checked: the header against the reference, each chunk against the
header. So when a holder lies or falls silent, the next one continues where it stopped. A holder
that sends slowly must let the next one try after a turn.
"""

import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.content.records import find_content, find_version
from twinledger.core.twins.content.rights import may_hold
from twinledger.server.content.authorization import require_peer
from twinledger.server.content.held import HeldVersions
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.fetching import Attempt, fetch_from_holders
from twinledger.server.replication.holdings import Holdings
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Item
from twinledger.v1.content_service_pb2 import ReadContentRequest
from twinledger.v1.holder_service_pb2 import FetchContentRequest, FetchContentResponse
from twinledger.v1.peer_service_pb2 import PeerHello

TURN_S: Final = 60.0
"""How long a slow holder may send before the other holders, and other versions, have their turn."""
_SLOW_S: Final = 1.0
"""A holder is slow if it takes longer than this for each message, on average."""

_LACKING: Final = frozenset(
    {Code.CONTENT_UNAVAILABLE, Code.CONTENT_NOT_FOUND, Code.CONTENT_DAMAGED}
)
"""The answers of a holder that does not have the version."""


logger = logging.getLogger(__name__)


class SourceError(LedgerError):
    """The holder that was asked is at fault, not this node: another holder may do better."""


@dataclass(slots=True, kw_only=True)
class CopyAttempt:
    """One attempt to copy a version from one holder.

    Attributes:
        reference: The version.
        source: The holder.
        staged: Its staging, if it was offered.
        chunks: How many chunks this node has by now.
    """

    reference: Reference
    source: MemberName
    staged: Staged | None = None
    chunks: int = 0
    permitted_at: int = -1
    """The height at which this node last checked that it may hold the version."""
    began_s: float = 0.0
    """When the holder was asked, in its present turn."""
    messages: int = 0
    """The messages that it has sent since."""

    @property
    def slow(self) -> bool:
        """Whether the holder has been slow in this turn."""
        return self.messages > 0 and time.monotonic() - self.began_s > self.messages * _SLOW_S


@dataclass(slots=True, kw_only=True)
class Fetcher:
    """Copies versions into this node's store. Used by the event loop only."""

    holdings: Holdings
    held: HeldVersions
    channels: HolderChannels
    hello: Callable[[], PeerHello]
    _liars: set[MemberName] = field(default_factory=set)

    async def fetch(self, reference: Reference, *, urgent: bool = False) -> None:
        """Returns once this node has a committed version. An `urgent` fetch waits for no lane.

        Raises:
            LedgerError: CONTENT_LOST, CONTENT_UNAVAILABLE or CONTENT_MISMATCH, with each holder's
                reason; or this node's own fault, such as CONTENT_QUOTA.
        """
        holdings = self.holdings
        reasons = dict[MemberName, Code]()
        listing = await holdings.run(reference.member, holdings.store.find, reference)
        if listing is not None and listing.complete and reference not in self.held.damaged:
            return
        others = await holdings.check(reference.member, partial(self._other_holders, reference))
        lane = Lane.FETCH_FILE if reference.is_file else Lane.FETCH_VALUE

        async def ask(holder: MemberName) -> Attempt:
            try:
                is_complete = await self._take_turn(CopyAttempt(reference=reference, source=holder))
            except SourceError as error:
                reasons[holder] = error.code
                return Attempt.FAULTY
            return Attempt.COMPLETE if is_complete else Attempt.TURN_OVER

        if not await fetch_from_holders(
            self.channels, others, ask, author=reference.member, lane=None if urgent else lane
        ):
            raise _unobtainable(reference, reasons)

    async def copy(self, copying: CopyAttempt) -> None:
        """Copies what this node lacks of a version from one holder, and makes it durable.

        Raises:
            SourceError: the holder refused, stalled or lied.
            LedgerError: this node may not hold the version, or cannot store it.
        """
        while not await self._take_turn(copying):
            pass

    async def _take_turn(self, copying: CopyAttempt) -> bool:
        """Copies as `copy` does, but a slow holder's turn ends. Returns whether all is here."""
        holdings, reference = self.holdings, copying.reference
        async with self.held.writing(reference):
            await self._require_permit(copying)
            item = await holdings.run(reference.member, self._resume, copying)
            damaged = await self._damaged_chunks(item) if item is not None else []
            if item is None or damaged or copying.chunks < item.header.chunk_count:
                item = await self._receive(copying, item, damaged)
                if copying.slow:
                    self.channels.failed(copying.source)
                if item is None:
                    return False
            await holdings.run(reference.member, item.finish)
            self.held.damaged.discard(reference)
            await self._require_permit(copying)
            return True

    def _other_holders(self, reference: Reference, state: ChainReader) -> list[MemberName]:
        """Returns the other remaining members that may hold a version. Nobody else is asked."""
        require_peer(state, reference, self.holdings.member, None)
        content = find_content(state, reference.twin_id, reference.path)
        version = find_version(state, reference)
        if content is None or version is None:
            return []
        others = [m.name for m in load_consortium(state).members if m.name != self.holdings.member]
        return [member for member in others if may_hold(content, member, version.number)]

    async def _require_permit(self, copying: CopyAttempt) -> None:
        """Checks after every block that this member may still hold the version."""
        holdings = self.holdings
        if copying.permitted_at != holdings.notifier.height:
            copying.permitted_at = holdings.notifier.height
            await holdings.check(copying.reference.member, partial(self._permit, copying))

    def _permit(self, copying: CopyAttempt, state: ChainReader) -> None:
        require_peer(state, copying.reference, self.holdings.member, copying.staged)

    def _begin(self, copying: CopyAttempt, header: bytes) -> Item:
        permit = partial(self._permit, copying)
        return self.held.begin(copying.reference, header, copying.staged, permit)

    def _resume(self, copying: CopyAttempt) -> Item | None:
        """Returns the item that an earlier attempt left, with its staging renewed. Blocks."""
        store = self.holdings.store
        try:
            header = store.open(copying.reference).raw_header
        except LedgerError as error:
            if error.code in (Code.CONTENT_NOT_FOUND, Code.CONTENT_DAMAGED):
                return None
            raise
        item = self._begin(copying, header)
        copying.chunks = item.chunks
        return item

    async def _damaged_chunks(self, item: Item) -> list[int]:
        """Returns the chunks that no longer decrypt, of an item that was reported as damaged."""
        run, party = self.holdings.run, item.reference.member
        if item.reference not in self.held.damaged:
            return []
        count = await run(party, lambda: item.chunks)
        return [index for index in range(count) if not await run(party, _is_intact, item, index)]

    async def _receive(
        self, copying: CopyAttempt, item: Item | None, damaged: list[int]
    ) -> Item | None:
        """Returns the item with all its chunks; None if the holder's turn has ended before."""
        copying.began_s = time.monotonic()
        copying.messages = 0
        holdings, reference = self.holdings, copying.reference
        first = damaged[0] if damaged else copying.chunks
        read = ReadContentRequest(
            reference=reference.to_message(), first_chunk=first, min_height=holdings.notifier.height
        )
        request = FetchContentRequest(hello=self.hello(), read=read)
        stream = self.channels.stream(copying.source, request, FetchContentResponse)
        async with aclosing(stream) as parts:
            header = await self._next(copying, parts, "header")
            if item is None:
                item = await self._store(copying, self._begin, copying, header)
            count = item.header.chunk_count
            had = copying.chunks
            to_mend = set(damaged)
            for index in range(first, damaged[-1] + 1 if damaged and had == count else count):
                if index > first and copying.slow and time.monotonic() - copying.began_s > TURN_S:
                    return None
                chunk = await self._next(copying, parts, "chunk")
                if index >= had or index in to_mend:
                    write = item.append if index >= had else item.repair
                    await self._store(copying, write, index, chunk)
                    copying.chunks = max(had, index + 1)
        return item

    async def _next(
        self, copying: CopyAttempt, parts: AsyncIterator[FetchContentResponse], kind: str
    ) -> bytes:
        """Returns the holder's next part, which must be of this kind."""
        try:
            part = await anext(parts, None)
        except LedgerError as error:
            raise SourceError(error.code, error.detail) from None
        if part is None or part.WhichOneof("part") != kind:
            raise self._lie(copying.source)
        copying.messages += 1
        return part.header if kind == "header" else part.chunk

    async def _store[Result, *Arguments](
        self, copying: CopyAttempt, write: Callable[[*Arguments], Result], *arguments: *Arguments
    ) -> Result:
        """Stores a part, which the store checks."""
        try:
            result = await self.holdings.run(copying.reference.member, write, *arguments)
        except LedgerError as error:
            if error.code is Code.CONTENT_MISMATCH:
                raise self._lie(copying.source) from None
            raise
        await self._require_permit(copying)
        return result

    def _lie(self, source: MemberName) -> SourceError:
        error = SourceError(Code.CONTENT_MISMATCH, f"{source} sent something else")
        self.holdings.alarms.refused(error)
        if source not in self._liars:
            self._liars.add(source)
            logger.warning("a holder sent wrong content", extra={"member": source})
        return error


def _is_intact(item: Item, index: int) -> bool:
    """Returns whether a stored chunk still decrypts. Blocks."""
    try:
        item.read(index)
    except LedgerError as error:
        if error.code is Code.CONTENT_DAMAGED:
            return False
        raise
    return True


def _unobtainable(reference: Reference, reasons: dict[MemberName, Code]) -> LedgerError:
    """Returns the error for a version that no holder sent. It is lost only if all have answered."""
    codes = set(reasons.values())
    code = Code.CONTENT_LOST if codes <= _LACKING else Code.CONTENT_UNAVAILABLE
    if Code.CONTENT_MISMATCH in codes:
        code = Code.CONTENT_MISMATCH
    answers = ", ".join(f"{member}: {reason}" for member, reason in sorted(reasons.items()))
    return LedgerError(code, f"{reference}; {answers or 'it has no other holder'}")
