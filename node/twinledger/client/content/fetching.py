"""Reads a file from its holders, chunk by chunk, and saves it.

No byte is passed on before its chunk is checked. When a holder fails or lies, the next one
continues at the same chunk.
"""

import asyncio
import os
import stat
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from pathlib import Path
from typing import IO, Any

import grpc.aio

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.holders import Holders, Patience, most_telling, next_message
from twinledger.client.records.content import OpenedContent, Phase, Progress
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header, open_header
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform
from twinledger.v1.content_service_pb2 import ReadContentRequest


class Download:
    """One read of one version, from the own member's node or else from those of `members`."""

    def __init__(
        self,
        session: Session,
        holders: Holders,
        reference: Reference,
        members: frozenset[str],
        timeout_seconds: float | None,
    ) -> None:
        self._session = session
        self._holders = holders
        self._reference = reference
        self._members = members
        self._patience = Patience(session, timeout_seconds)

    async def chunks(self, index: int = 0) -> AsyncGenerator[bytes]:
        """Yields the checked chunks from `index` on.

        Raises:
            LedgerError: the own node's refusal, CONTENT_MISMATCH or CONTENT_UNAVAILABLE.
        """
        lies: dict[RemoteNode, LedgerError] = {}
        self._patience.note_progress()
        while True:
            failures = list(lies.values())
            start = index
            refusal = None
            nodes = self._holders.nodes(self._members)
            for node in [remote_node for remote_node in nodes if remote_node not in lies]:
                if refusal and not self._holders.is_own(node):
                    break
                try:
                    async with aclosing(self._from(node, index)) as chunks:
                        async for chunk in chunks:
                            yield chunk
                            index += 1
                            self._patience.note_progress()
                except (LedgerError, TimeoutError, grpc.aio.AioRpcError) as error:
                    failures.append(self._holders.failure(node, error))
                else:
                    return
                if self._holders.is_final(node, failures[-1]):
                    refusal = failures[-1]
                if failures[-1].code is Code.CONTENT_MISMATCH:
                    lies[node] = failures[-1]
            if refusal or (index == start and not await self._patience.pause(failures)):
                raise refusal or most_telling(self._reference, failures)

    async def _from(self, node: RemoteNode, first: int) -> AsyncGenerator[bytes]:
        request = ReadContentRequest(
            reference=self._reference.to_message(),
            first_chunk=first,
            min_height=self._session.seen.height,
        )
        call = node.content.ReadContent(request)
        try:
            raw = (await self._next(call, node, ATTEMPT_SECONDS)).header
            header = open_header(self._session.chain_id, self._reference, raw)
            for index in range(first, header.chunk_count):
                chunk = (await self._next(call, node, self._patience.seconds)).chunk
                header.check_chunk(index, chunk)
                yield chunk
        finally:
            call.cancel()

    async def _next(self, call: Any, node: RemoteNode, seconds: float) -> Any:
        part = await next_message(call, min(seconds, self._patience.seconds))
        if part is None:
            raise LedgerError(Code.ANSWER_UNPROVEN, f"{node.endpoint} left out the end")
        return part

    async def save(
        self, opened: OpenedContent, destination: Path, report: Callable[[Progress], None] | None
    ) -> None:
        """Writes the file beside its destination, and renames it when it is complete.

        Raises:
            LedgerError: as `chunks`; BAD_REQUEST if it cannot be written.
        """
        header = Header.decode(opened.header)
        partial = destination.parent / f"{destination.name}.part"
        try:
            with await asyncio.to_thread(_open_partial, partial, destination) as file:
                try:
                    await self._complete(file, header, report)
                finally:
                    if header.size and not file.seek(0, os.SEEK_END):
                        file.close()  # Windows removes no open file
                        await asyncio.to_thread(partial.unlink)
            await asyncio.to_thread(platform.rename, partial, destination)
        except OSError as error:
            detail = f"cannot write {destination}: {error.strerror}"
            raise LedgerError(Code.BAD_REQUEST, detail) from error

    async def _complete(
        self, file: IO[bytes], header: Header, report: Callable[[Progress], None] | None
    ) -> None:
        kept = 0
        with suppress(LedgerError):  # the first chunk that is missing, or of another version
            while True:
                header.check_chunk(kept, await asyncio.to_thread(file.read, CHUNK_BYTES))
                kept += 1
        done = file.truncate(file.seek(min(header.size, kept * CHUNK_BYTES)))
        if kept < header.chunk_count:
            async with aclosing(self.chunks(kept)) as chunks:
                async for chunk in chunks:
                    done += await asyncio.to_thread(file.write, chunk)
                    if report is not None:
                        report(Progress(Phase.FETCHING, done, header.size))
        file.flush()
        await asyncio.to_thread(platform.sync, file.fileno())


def _open_partial(partial: Path, destination: Path) -> IO[bytes]:
    """Opens or creates the partial file, for its owner only, and never through a link."""
    if destination.exists() and not destination.is_file():
        raise LedgerError(Code.BAD_REQUEST, f"{destination} is not a regular file")
    with suppress(FileExistsError):
        return os.fdopen(platform.create(partial, platform.PRIVATE), "r+b")
    descriptor = platform.reopen(partial)
    status = os.fstat(descriptor)
    # In a shared folder another user may have made it, and may be holding it open.
    if (
        not stat.S_ISREG(status.st_mode)
        or status.st_nlink > 1
        or not platform.is_private(descriptor)
    ):
        os.close(descriptor)
        raise LedgerError(Code.BAD_REQUEST, f"others can read {partial}: remove it first")
    return os.fdopen(descriptor, "r+b")
