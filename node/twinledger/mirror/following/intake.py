"""Stores one stream of blocks from the node in the database, until something fails.

It starts from what the database holds and keeps nothing else, so starting again is the cure for
every failure, a kill included::

    prove the node's head -> cut what a recovery cut off -> receive blocks from the next height
      with a state:    verify a batch, store it with its changed records; again
                       (`CatchUp` derives those that the node has dropped)
                       whenever it has caught up, work briefly on the trees of checkpoints
      without a state: store history up to the head, copy the state, go on with the blocks after it
"""

import asyncio
import logging
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager, closing
from pathlib import Path
from typing import Final

from twinledger.client import Ledger, proofs
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.position import Position
from twinledger.mirror.following import streams, verifying
from twinledger.mirror.following.backlog import Backlog
from twinledger.mirror.following.catching_up import CatchUp
from twinledger.mirror.following.link import Link
from twinledger.mirror.following.progress import Tracker
from twinledger.mirror.following.state_file import StateFile
from twinledger.mirror.following.storing import Records, Store
from twinledger.v1 import mirror_service_pb2 as pb

BATCH_BYTES: Final = 2 << 20
"""A batch takes the messages that have arrived, until it has this size."""
BATCH_SECONDS: Final = 0.1
"""The least time between batches that are not full. Each costs a proof and a synced commit."""

_IDLE_SECONDS: Final = 1.0
_TREES_RETRY_SECONDS: Final = 600
_CONFIRM_SECONDS: Final = 10.0
_UNAWAITED_CONFIRM_SECONDS: Final = 50.0

_logger = logging.getLogger(__name__)


class BlockIntake:
    """Receives blocks from one client of the node."""

    def __init__(
        self,
        ledger: Ledger,
        link: Link,
        store: Store,
        tracker: Tracker,
        folder: Path,
        catch_up: CatchUp | None,
    ) -> None:
        """`folder` takes a state that is copied, and the blocks that arrive meanwhile."""
        self._folder, self._catch_up = folder, catch_up
        self._is_executing = False
        self._ledger, self._link = ledger, link
        self._store, self._tracker = store, tracker
        self._backlog = Backlog(folder)
        self._received: deque[verifying.ReceivedBlock] = deque()
        self._checkpoint = b""
        self._position: Position
        self._assembler: verifying.Assembler
        self._state_file: StateFile
        self._epoch = 0
        self._trees_due = 0.0

    async def run(self) -> None:
        """Follows the node; returns only if the database was changed by somebody else.

        Raises:
            ExceptionGroup: with the LedgerError of the node, of a check or of the database.
        """
        with closing(self._backlog):
            async with asyncio.TaskGroup() as tasks:
                await self._begin()
                others = [tasks.create_task(work) for work in (self._receive(), self._confirm())]
                await self._store_all()
                for task in others:
                    task.cancel()

    async def _begin(self) -> None:
        self._position = await self._store.position()
        head = await self._ledger.prove(proofs.head())
        height = head.proven.claim.header.height
        self._epoch = verifying.epoch_of_proof(head.raw)
        await self._follow_recovery(head)
        self._tracker.note_head(height)
        newest = self._position.newest
        if newest is not None and height < newest.height:
            detail = f"it has certified block {height}, and the mirror has {newest.height}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        if newest is not None and height == newest.height and head.proven.claim.header != newest:
            raise LedgerError(Code.HEAD_CONFLICT, f"it has another block {height} than the mirror")
        self._assembler = verifying.Assembler(self._position.next_height)
        self._state_file = StateFile(self._folder, self._epoch)
        lacks_state = self._position.height is None and newest is not None
        usable = range(self._position.next_height - 1, height + 1)
        if not (lacks_state and (self._state_file.height or -1) in usable):
            await asyncio.to_thread(self._state_file.discard)

    async def _follow_recovery(self, head: proofs.Proof) -> None:
        """Cuts off the blocks that a proven recovery has cut off. Nothing else removes a block."""
        epoch = verifying.epoch_of_proof(self._position.proof)
        newest = self._position.newest
        fork = await asyncio.to_thread(verifying.fork_since, epoch, head.proven)
        if fork is None or newest is None or newest.height <= fork:
            return
        # A cut leaves no proof, so the mirror may have been through these recoveries already.
        has_height = newest.height <= head.proven.claim.header.height
        if has_height and (await self._prove(newest.height)).proven.claim.header == newest:
            return
        text = "a recovery goes on from height %d; removing the blocks from there up to %d"
        _logger.warning(text, fork, newest.height)
        self._position = await self._store.cut(fork)

    async def _prove(self, height: int) -> proofs.Proof:
        proof = await self._ledger.prove(proofs.block_transactions(height))
        if verifying.epoch_of_proof(proof.raw) != self._epoch:
            raise LedgerError(Code.ANSWER_UNPROVEN, "it has changed its epoch while it ran")
        return proof

    async def _receive(self) -> None:
        async with aclosing(streams.blocks(self._ledger, self._position.next_height)) as messages:
            async for message in messages:
                await self._backlog.put(message.SerializeToString())

    async def _confirm(self) -> None:
        """Tells the node what it may prune. It is repeated, as the node may have lost its note."""
        has_warned = False
        while True:
            await asyncio.sleep(_CONFIRM_SECONDS)
            if (newest := self._position.newest) is None:
                continue
            try:
                if not await streams.confirm_archived(self._ledger, newest):
                    await asyncio.sleep(_UNAWAITED_CONFIRM_SECONDS - _CONFIRM_SECONDS)
            except LedgerError as error:  # no reason to give up a copy that is under way
                if not has_warned:
                    _logger.warning("cannot tell the node what it may prune: %s", error.summary)
                has_warned = True

    async def _store_all(self) -> None:
        while True:
            if self._position.height is None and self._position.newest is not None:
                await self._copy_state()
            elif await self._has_news():
                await self._store_batch()
            elif await self._store.position() != self._position:
                _logger.warning("the database was deleted or replaced; starting from what it has")
                return

    async def _has_news(self) -> bool:
        if self._received or self._backlog:
            return True
        self._backlog.spill(allowed=False)
        while not self._backlog and await self._advance_trees():
            pass
        return await self._backlog.wait(_IDLE_SECONDS)

    async def _advance_trees(self) -> bool:
        """Returns whether more is to do. Trees only speed up proofs, so a failure stops nothing."""
        if time.monotonic() < self._trees_due:
            return False
        try:
            if await self._store.advance_trees(BATCH_SECONDS):
                return True
            self._trees_due = time.monotonic() + _IDLE_SECONDS
        except LedgerError as error:
            text = "cannot store the tree for proofs of the past; trying again in %d minutes: %s"
            _logger.warning(text, _TREES_RETRY_SECONDS // 60, error.summary)
            self._trees_due = time.monotonic() + _TREES_RETRY_SECONDS
        return False

    async def _copy_state(self) -> None:
        """Fetches history up to a height that is fixed now, so that it ends under any load."""
        await self._stop_executing()
        if self._state_file.height is None:
            await self._store_until(self._tracker.progress.certified_height or 0)
        self._backlog.spill(allowed=True)
        if (height := self._state_file.height or await self._download_state()) is not None:
            self._tracker.note_success()
            await self._store_until(height)
            self._position = await self._store.load_state(height, self._state_file)
        else:
            async with self._state() as (height, messages), aclosing(_records(messages)) as parts:
                await self._store_until(height)
                self._position = await self._store.replace_state(height, parts)
        self._tracker.note_success()

    async def _download_state(self) -> int | None:
        """Returns its height, or None if the folder is too small, as it may be with PostgreSQL."""
        try:
            async with self._state() as (height, messages):
                await self._state_file.download(height, messages)
        except LedgerError as error:
            if error.code is not Code.DISK_FULL:
                raise
            _logger.warning("an interrupted copy of the state will start over: %s", error.detail)
            return None
        return height

    @asynccontextmanager
    async def _state(self) -> AsyncIterator[tuple[int, AsyncIterator[pb.StreamStateResponse]]]:
        """Yields the height and the messages of the node's newest state."""
        async with aclosing(streams.state(self._ledger)) as others:
            first = await anext(others, None)
            if first is None or first.height < self._position.next_height - 1:
                raise LedgerError(Code.HEIGHT_NOT_REACHED, "its state is older than its blocks")
            self._tracker.note_success()
            async with aclosing(_joined(first, others)) as messages:
                yield first.height, messages

    async def _store_until(self, height: int) -> None:
        while self._position.next_height <= height:
            await self._store_batch(height)

    async def _store_batch(self, height_max: int | None = None) -> None:
        """Verifies and stores the blocks that have arrived, waiting for one message if need be."""
        started = time.monotonic()
        size = 0
        while size < BATCH_BYTES and (self._backlog or not (size or self._received)):
            size += self._unpack(await self._backlog.take())
        count = len(self._received)
        if height_max is not None:
            count = min(count, height_max + 1 - self._position.next_height)
        if count:
            await self._append([self._received.popleft() for _ in range(count)])
        self._tracker.note_success()
        if count and size < BATCH_BYTES:
            await self._advance_trees()
            await asyncio.sleep(started + BATCH_SECONDS - time.monotonic())

    def _unpack(self, raw: bytes) -> int:
        message = pb.StreamCertifiedBlocksResponse.FromString(raw)
        self._received += self._assembler.add(message.parts)
        self._checkpoint = message.checkpoint or self._checkpoint
        return len(raw) + 1

    async def _append(self, batch: list[verifying.ReceivedBlock]) -> None:
        last = batch[-1].header
        previous = self._position.newest
        proof = await self._prove(last.height)
        self._tracker.note_certified(proof.proven.certificate.checkpoint.height)
        blocks = await asyncio.to_thread(verifying.verified, batch, previous, proof.proven)
        while blocks:
            ready = await self._with_writes(blocks)
            blocks = blocks[len(ready) :]
            self._tracker.note_storing()
            await self._commit(
                ready, await self._prove(ready[-1].header.height) if blocks else proof
            )

    async def _with_writes(self, blocks: list[CertifiedBlock]) -> list[CertifiedBlock]:
        """Returns the first of the next blocks, with their writes if those can be derived."""
        catch_up = self._catch_up
        has_input = self._position.height is not None and all(block.body for block in blocks)
        # After an overflow more writes may be missing, and a new child would load the state again.
        goes_on = self._is_executing and self._backlog.has_overflowed
        is_needed = goes_on or any(block.writes is None for block in blocks)
        if catch_up is None or not has_input or not is_needed:
            await self._stop_executing()
            return blocks
        self._backlog.spill(allowed=True)
        if not self._is_executing:
            self._is_executing = True
            self._tracker.note_behind()
        self._tracker.note_success()
        return await catch_up.complete(blocks)

    async def _stop_executing(self) -> None:
        self._is_executing = False
        if self._catch_up is not None:
            await self._catch_up.stop()

    async def _commit(self, blocks: list[CertifiedBlock], proof: proofs.Proof) -> None:
        last = blocks[-1].header
        previous = self._position.newest
        checkpoint = self._take_checkpoint(last, proof)
        self._position = await self._store.append(blocks, checkpoint, proof.raw)
        if previous is not None and previous.consortium_hash != last.consortium_hash:
            # The node may present a new certificate long before the client would ask by itself.
            await self._ledger.head()
            await self._link.learn(self._ledger)

    def _take_checkpoint(self, last: BlockHeader, proof: proofs.Proof) -> bytes | None:
        """Returns the node's newest head if it is certified, once the blocks reach it."""
        if not self._checkpoint or head_of(self._checkpoint).height > last.height:
            return None
        checkpoint, self._checkpoint = self._checkpoint, b""
        return checkpoint if verifying.is_certified(checkpoint, proof.proven) else None


async def _joined(
    first: pb.StreamStateResponse, others: AsyncIterator[pb.StreamStateResponse]
) -> AsyncGenerator[pb.StreamStateResponse]:
    yield first
    async for message in others:
        yield message


async def _records(
    messages: AsyncIterator[pb.StreamStateResponse],
) -> AsyncGenerator[Records]:
    async for message in messages:
        yield [(record.key, record.value) for record in message.records]
