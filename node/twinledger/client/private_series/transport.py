"""The calls that carry segments and seals. They go to the nodes of holders, and to no other."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import suppress
from io import SEEK_END, BytesIO
from typing import IO, Any, Final

import grpc.aio

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.holders import Holders, Patience, next_message
from twinledger.client.sending.trusted import trusted_answers
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.segments.files import SEAL, SEGMENT, erased_limits
from twinledger.core.twins.content.rights import holders_of
from twinledger.core.twins.private.collections import EVERY_MEMBER
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, chain_links
from twinledger.core.twins.private.keys import key_range, split_key
from twinledger.system.rpc import RETRYABLE, FinalStatus
from twinledger.v1 import segment_service_pb2 as pb
from twinledger.v1.private_series_pb2 import CommitSegment, SealDay
from twinledger.v1.write_terms_pb2 import GetWriteTermsRequest

_FAULTS_OF_ONE_NODE: Final = RETRYABLE | {
    Code.CONTENT_DAMAGED,
    Code.CONTENT_DISK_FULL,
    Code.CONTENT_QUOTA,
    Code.CONTENT_UNAVAILABLE,
    Code.HOLDER_REFUSED,
}
"""Another holder may do better. After any other refusal, it may not be a reader any more."""


class SegmentTransport:
    """One client's calls about files. A timeout limits how long a transfer may stand still."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._holders = Holders(session)

    async def stage(
        self,
        operation: CommitSegment | SealDay,
        file: bytes | IO[bytes],
        readers: Sequence[str],
        expires_at_us: int,
        *,
        copies: int = 0,
        timeout_seconds: float | None = None,
    ) -> None:
        """Returns once enough holders have a file. Staging it again renews its expiry.

        Args:
            operation: The operation that will commit it, with this identity as first author.
            file: Its bytes, or a file that can seek.
            readers: The readers of its collection, from a source that the caller trusts.
            expires_at_us: When its transaction expires at the latest, within a day.
            copies: How many holders must have it. 0: two, or one if there is no other.
            timeout_seconds: How long it may stand still.

        Raises:
            LedgerError: what the operation would be rejected with; HOLDER_REFUSED, CONTENT_QUOTA.
        """
        source = BytesIO(file) if isinstance(file, bytes) else file
        start = pb.StageSegmentRequest(copies=copies)
        identity = self._session.identity
        start.start.author = identity.name if identity else ""
        start.start.size, start.start.expires_at_us = source.seek(0, SEEK_END), expires_at_us
        if isinstance(operation, SealDay):  # it may hold what the other holders have lost
            start.start.seal.CopyFrom(operation)
            nodes = self._own_nodes()
        else:
            start.start.segment.CopyFrom(operation)
            nodes = self.nodes_of(readers)
        patience = Patience(self._session, timeout_seconds)

        async def upload(node: RemoteNode) -> None:
            if self._holders.member(node) != self._holders.own:
                await self._require_current(start.start.segment, timeout_seconds)
            await _upload(node, start, source, patience)

        await self._first(nodes, upload, patience)

    async def _require_current(self, segment: CommitSegment, seconds: float | None) -> None:
        """Raises COLLECTION_CHANGED by trusted nodes: a former reader's own would not say so."""
        request = GetWriteTermsRequest(collections=[segment.collection], since=segment.as_of)
        first, last = (split_key(key).twin for key in key_range(segment.root))

        async def has_changed(node: RemoteNode, timeout_seconds: float) -> bool:
            answer = await node.segments.GetWriteTerms(request, timeout=timeout_seconds)
            return answer.all_changed or any(first <= changed <= last for changed in answer.changed)

        if any(await trusted_answers(self._session, has_changed, encode, seconds)):
            detail = f"it was written as of block {segment.as_of}"
            raise LedgerError(Code.COLLECTION_CHANGED, detail)

    async def entries(
        self,
        collection: str,
        day: int,
        record: Day,
        after: int = 0,
        digest: bytes = bytes(32),
    ) -> list[SegmentEntry]:
        """Returns the entries that lead from a day's earlier `digest` to its record.

        Raises:
            LedgerError: CONTENT_UNAVAILABLE, SERIES_ERASED, NOT_A_READER; ANSWER_UNPROVEN.
        """
        entries = list[SegmentEntry]()
        while (count := after + len(entries)) < record.segments:
            page = await self._page(collection, day, count, record.height)
            if not page.entries:
                break
            numbers = range(count + 1, record.segments + 1)
            entries += map(SegmentEntry.decode, numbers, page.entries, strict=False)
        if chain_links(digest, (entry.link for entry in entries)) != record.digest:
            raise LedgerError(
                Code.ANSWER_UNPROVEN, "the segments do not lead to their day's digest"
            )
        return entries

    async def used_seal(self, collection: str, day: int, record: Day) -> Seal | None:
        """Returns the seal from which the own node answers. It may lack that seal's segments."""
        page = await self._page(collection, day, record.segments, record.height)
        return next((seal for seal in record.seals if seal.number == page.seal), None)

    async def read(
        self, collection: str, day: int, source: SegmentEntry | Seal, mirror: str
    ) -> AsyncGenerator[bytes]:
        """Yields the pieces of a file from the own member's node. The caller checks its root.

        `mirror` names the mirror that keeps the samples, and that will `confirm` erasures.

        Raises:
            LedgerError: CONTENT_UNAVAILABLE, SERIES_ERASED, NOT_A_READER.
        """
        request = pb.ReadSegmentRequest(
            collection=collection,
            day=day,
            number=source.number,
            seal=isinstance(source, Seal),
            min_height=source.height if isinstance(source, Seal) else source.origin.height,
            mirror=mirror,
        )
        most = erased_limits(SEAL if request.seal else SEGMENT).file_bytes
        size = 0
        nodes = self._own_nodes()
        for node in nodes:
            call = node.segments.ReadSegment(request)
            try:
                while part := await next_message(call, self._session.timeout_seconds):
                    if (size := size + len(part.chunk)) > most:
                        raise LedgerError(Code.CONTENT_MISMATCH, "the file is too long")
                    yield part.chunk
            except (TimeoutError, grpc.aio.AioRpcError) as error:
                if size or node is nodes[-1]:
                    raise self._holders.failure(node, error) from None
            else:
                return
            finally:
                call.cancel()

    async def confirm(
        self, mirror: str, height: int = 0, time_us: int = 0, *, retired: bool = False
    ) -> int:
        """States that a mirror has nothing that was erased by a height, or had expired at a time.

        Returns:
            The time by which the own member's node lets days expire, also on an idle ledger.
        """
        request = pb.ConfirmErasuresRequest(
            mirror=mirror, height=height, time_us=time_us, retired=retired
        )
        times_us = []
        failures = []
        for node in self._own_nodes():
            try:
                answer = await node.segments.ConfirmErasures(request, timeout=ATTEMPT_SECONDS)
                times_us.append(answer.time_us)
            except grpc.aio.AioRpcError as error:
                failures.append(self._holders.failure(node, error))
        if not times_us:
            raise failures[0]
        return min(times_us)

    def nodes_of(self, readers: Sequence[str]) -> list[RemoteNode]:
        """Returns the known nodes of the readers' members, the own first; raises NO_SUCH_NODE."""
        members = set[str](holders_of(reader for reader in readers if reader != EVERY_MEMBER))
        if EVERY_MEMBER in readers:
            members = {self._holders.own, *members}
        nodes = self._holders.nodes(members)
        if nodes := [node for node in nodes if self._holders.member(node) in members]:
            return nodes
        detail = f"the samples are only for {', '.join(sorted(members))}; this client knows none"
        raise LedgerError(Code.NO_SUCH_NODE, f"{detail} of their nodes")

    def _own_nodes(self) -> list[RemoteNode]:
        return self.nodes_of([f"member:{self._holders.own}"])

    async def _page(
        self, collection: str, day: int, after: int, height: int
    ) -> pb.ListSegmentsResponse:
        request = pb.ListSegmentsRequest(
            collection=collection, day=day, after=after, min_height=height
        )
        return await self._first(
            self._own_nodes(),
            lambda node: node.segments.ListSegments(request, timeout=ATTEMPT_SECONDS),
            Patience(self._session, ATTEMPT_SECONDS),
        )

    async def _first[Answer](
        self,
        nodes: list[RemoteNode],
        call: Callable[[RemoteNode], Awaitable[Answer]],
        patience: Patience,
    ) -> Answer:
        """Returns the first answer of any node, and goes round again while waiting can help."""
        while True:
            failures = []
            for node in nodes:
                try:
                    return await call(node)
                except (LedgerError, TimeoutError, grpc.aio.AioRpcError) as error:
                    failures.append(self._holders.failure(node, error))
                if failures[-1].code not in _FAULTS_OF_ONE_NODE:
                    raise failures[-1]
            if not await patience.pause(failures):
                raise min(failures, key=lambda error: error.code is Code.CONNECTION_LOST)


async def _upload(
    node: RemoteNode, start: pb.StageSegmentRequest, file: IO[bytes], patience: Patience
) -> None:
    """Sends a file, but only once the node has accepted its operation."""
    final = FinalStatus()
    seconds = patience.seconds
    call: Any = final.of(node.segments.StageSegment())  # type: ignore[call-arg]
    try:
        # A write fails if the node has ended the call; the next read then says why.
        with suppress(asyncio.InvalidStateError):
            await asyncio.wait_for(call.write(start), seconds)
        if await next_message(call, seconds) is None:
            raise LedgerError(Code.ANSWER_UNPROVEN, "the node ended the staging without an answer")
        file.seek(0)
        with suppress(asyncio.InvalidStateError):
            while chunk := file.read(CHUNK_BYTES):
                await asyncio.wait_for(call.write(pb.StageSegmentRequest(chunk=chunk)), seconds)
            await asyncio.wait_for(call.done_writing(), seconds)
        while await next_message(call, seconds) is not None:
            pass
    except grpc.aio.AioRpcError as error:
        raise final.instead_of(error) from None
    finally:
        call.cancel()
