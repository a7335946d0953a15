"""Taking snapshots of the own chain, and letting old blocks go as the operator has set it.

A snapshot is taken from time to time, so that whoever is far behind, or new, is brought on by it
and not block by block. From then on consensus sees the log only from a little before it. That
deletes nothing: blocks go only by the operator's retention policy, and never one that consensus may
still send or that is above the newest certified height.
"""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Index
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.chain.store import ChainSnapshot, ChainStore
from twinledger.storage.disk.failure import OutOfFiles
from twinledger.storage.heads.book import HeadBook
from twinledger.storage.log.records import Position
from twinledger.storage.log.store import LogStore
from twinledger.storage.snapshots.content import remembered, renewed_bytes, take_snapshot
from twinledger.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.storage.snapshots.format import Manifest, described, first_seen
from twinledger.storage.snapshots.set_certificates import write_certificates

PRUNED_AT_ONCE: Final = 512
"""Blocks, so that nothing else waits long for the disk."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class SnapshotTaking:
    """Takes snapshots and prunes; used by the event loop."""

    chain: ChainStore
    log: LogStore
    book: HeadBook
    folder: SnapshotFolder
    chain_id: bytes
    thread: Executor
    """One thread: snapshots are written in order, and space is given back."""
    disk: Executor
    """The thread that writes the log."""
    execution: Executor
    """The thread that writes the chain."""
    every: int
    """Blocks between two snapshots at least; 0 for none."""
    keep_blocks: int
    """Blocks whose bodies are kept; 0 for all."""
    certified: Callable[[], int]
    """The newest certified height."""
    newest: Manifest | None = None
    """Of the newest snapshot, offered or not yet."""
    _certificates_of: int = -1
    """The height of the newest snapshot that has its certificates beside it."""
    _not_before: int = 0
    """Where it is tried again after there was no room for one."""
    _reclaimed: int = 0
    _remembered: range = range(0)
    """The blocks whose transactions could come again, when that was last asked."""

    async def run(self) -> None:
        """Look after both for ever, a few times a second."""
        while True:
            try:
                await self.look()
            except OutOfFiles as failure:  # nothing waits for a snapshot: the next time, then
                logger.warning("no snapshot is taken", extra={"reason": failure.sentence})
            await asyncio.sleep(0.2)

    async def look(self) -> None:
        """Take a snapshot if it is time, offer the newest if it may be, prune what may go."""
        applied = self.chain.applied_height or 0
        if self._is_due(applied):
            await self._take()
        await self._offer(applied)
        if self.keep_blocks:
            await self._prune(applied)

    def _is_due(self, applied: int) -> bool:
        """Whether as much has happened since the newest snapshot as the next one writes anew.

        So what snapshots write grows with what happens, however large the state is. One that was
        found damaged is replaced at once: nobody who needs it can go on before.
        """
        if not self.every or applied < self._not_before:
            return False
        if self.newest and self.folder.is_damaged(self.newest):
            return True
        height = self.newest.height if self.newest else 0
        if applied - height < self.every:
            return False
        return self.newest is None or self.log.bytes_after(height) >= renewed_bytes(self.newest)

    async def _take(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            with self.chain.snapshot() as pinned:
                taken = await loop.run_in_executor(self.thread, self._taken, pinned)
        except LedgerError as error:
            if error.code is Code.DISK_LOW:
                self._not_before = (self.chain.applied_height or 0) + self.every
                await loop.run_in_executor(self.thread, self.folder.drop_making)
            elif error.code is not Code.OVERLOADED:  # too many reads are open: the next time, then
                raise
            logger.warning("no snapshot is taken", extra={"reason": str(error)})
            return
        self.newest, self._certificates_of = taken.manifest, -1
        logger.info(
            "a snapshot is taken",
            extra={"height": taken.manifest.height, "chunks": len(taken.manifest.chunks)},
        )

    def _taken(self, pinned: ChainSnapshot) -> SnapshotFiles:
        index = Index(pinned.applied_height or 0)
        place = Position(index, self.log.term(index), self.log.hash(index))
        return take_snapshot(self.folder, pinned, self.chain_id, place)

    async def _offer(self, applied: int) -> None:
        """Once its height is certified, so is every change of the witnesses before it."""
        if self.newest is None or self.newest.height > self.certified():
            return
        if self._certificates_of != self.newest.height:
            loop = asyncio.get_running_loop()
            await loop.run_in_executor(self.thread, self._certify, self.newest)
            self._certificates_of = self.newest.height
        self.log.compact(first_seen(self.newest, applied), described(self.newest))

    def _certify(self, manifest: Manifest) -> None:
        last = manifest.height + 1
        certificates = [raw for size, raw in self.book.changes() if size <= last]
        try:
            write_certificates(self.folder.find(manifest.id).path, certificates)
        except LedgerError as error:  # somebody took its folder away
            logger.warning("a snapshot gets no certificates", extra={"reason": str(error)})

    async def _prune(self, applied: int) -> None:
        loop = asyncio.get_running_loop()
        if not self._remembered or applied - self._remembered[-1] >= PRUNED_AT_ONCE:
            # It reads every change of the consortium in a week: each member may make hundreds.
            self._remembered = await loop.run_in_executor(
                self.thread, remembered, self.chain, applied
            )
        oldest = min(
            applied + 1 - self.keep_blocks,
            self.certified() + 1,
            self._remembered.start,
            self.log.first_index(),
        )
        if oldest > self.chain.receipts_from:
            step = min(oldest, self.chain.receipts_from + PRUNED_AT_ONCE)
            await loop.run_in_executor(self.execution, self.chain.prune_receipts, step)
        if oldest > self.log.oldest:
            step = min(oldest, self.log.oldest + PRUNED_AT_ONCE)
            await loop.run_in_executor(self.disk, self.log.prune, Index(step))
        if self.log.oldest >= oldest and oldest - self._reclaimed >= PRUNED_AT_ONCE:
            self._reclaimed = oldest
            await loop.run_in_executor(self.thread, self._reclaim)

    def _reclaim(self) -> None:
        """Have LevelDB give back the room of what was deleted: it does so only when compacting."""
        self.log.reclaim()
        self.chain.reclaim()
