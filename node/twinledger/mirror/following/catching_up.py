"""Derives the changed records that the node has dropped, by having a child execute their blocks.

The blocks are then stored like any others, so the mirror keeps its state and answers from it. The
child first loads that whole state, which takes long. It therefore outlives a broken stream of
blocks, and its results wait here until the next stream brings their blocks again.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror import children
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.following.replay_messages import (
    WORKER,
    Answer,
    CatchUpRequest,
    next_answer,
    pack,
)
from twinledger.system.rpc import cancel_and_wait

ATTEMPTS: Final = 3
"""The children that may fail in a row before the mirror copies the state instead."""

_logger = logging.getLogger(__name__)


class CatchUp:
    """The child of one follower. A call may be cancelled, and then repeated."""

    def __init__(self, database_url: str) -> None:
        self._database_url = database_url
        self._resources = AsyncExitStack()
        self._child: children.Child | None = None
        self._answer: asyncio.Task[Answer] | None = None
        self._sent: deque[bytes] = deque()
        """The hashes of the blocks that the child has received, from `_first_height` on."""
        self._results: deque[ReplayedBlock] = deque()
        """Its results for the first of them."""
        self._first_height = 0
        self._failures = 0

    async def complete(self, blocks: Sequence[CertifiedBlock]) -> list[CertifiedBlock]:
        """Returns the first of the database's next blocks, with their writes.

        After too many failures it returns all as they are, so that the state is copied.

        Raises:
            LedgerError: the child has failed, and the next call starts another.
        """
        try:
            await self._execute(blocks)
        except LedgerError as error:
            await self.stop()
            self._failures += 1
            if self._failures < ATTEMPTS:
                raise
            self._failures = 0
            _logger.warning("cannot catch up by executing blocks: %s", error.summary)
            return list(blocks)
        self._failures = 0
        pairs = zip(blocks, self._results, strict=False)
        return [replace(block, writes=result.writes) for block, result in pairs]

    async def stop(self) -> None:
        """Ends the child, if there is one, which frees its temporary files."""
        if self._answer is not None:
            self._resources.push_async_callback(cancel_and_wait, self._answer)
        self._child = self._answer = None
        self._sent.clear()
        self._results.clear()
        await self._resources.aclose()

    async def _execute(self, blocks: Sequence[CertifiedBlock]) -> None:
        """Waits until there is a result for the first block."""
        height = blocks[0].header.height
        while self._results and self._first_height < height:
            self._results.popleft()
            self._sent.popleft()
            self._first_height += 1
        hashes = [block.header.hash() for block in blocks]
        is_same_chain = all(map(bytes.__eq__, hashes, self._sent, strict=False))
        if self._child is None or self._first_height != height or not is_same_chain:
            self._child = await self._start(height)
        if unsent := blocks[len(self._sent) :]:
            self._child.writer.write(pack([replace(block, writes=None) for block in unsent]))
            self._sent += hashes[-len(unsent) :]
        if not self._results:
            self._answer = self._answer or asyncio.create_task(next_answer(self._child))
            answer = await asyncio.shield(self._answer)
            self._answer = None
            if isinstance(answer, LedgerError):
                raise answer
            self._results += answer

    async def _start(self, height: int) -> children.Child:
        await self.stop()
        _logger.info("catching up by executing blocks", extra={"height": height})
        process = children.running("catch-up", WORKER, niceness=0)  # it must outrun the ledger
        try:
            child = await self._resources.enter_async_context(process)
        except OSError as error:
            raise LedgerError(Code.REPLAY_FAILED, f"its process cannot start: {error}") from None
        child.writer.write(pack(CatchUpRequest(self._database_url)))
        self._first_height = height
        return child
