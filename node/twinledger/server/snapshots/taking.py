"""Takes snapshots of this node's chain, and prunes old blocks by the operator's retention policy.

Snapshots let a new or lagging node catch up without replaying every block. After one is taken,
consensus sees the log only from shortly before it, but nothing is deleted. Only the retention
policy deletes blocks, and never one that consensus may still send, that is not yet certified, or
that the member's archive has not confirmed.

A recovery begins at the newest certified head, however long ago certification stopped. So the next
snapshot waits until the newest is certified: one of the two that are kept can always serve it.
"""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Index
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.rounds import Rounds
from twinledger.server.snapshots.archive import Archive
from twinledger.server.storage.chain.store import ChainSnapshot
from twinledger.server.storage.disk.failure import OutOfFiles
from twinledger.server.storage.folder.data_folder import Stores
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.content import (
    remembered_blocks,
    renewed_bytes,
    take_snapshot,
)
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import Manifest, first_visible_index, raft_snapshot
from twinledger.server.storage.snapshots.set_certificates import write_certificates

PRUNED_AT_ONCE: Final = 512
"""Blocks pruned in one step, so that other writes never wait long for the disk."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotThreads:
    """The threads in which snapshots are written and blocks are pruned."""

    snapshots: Executor
    """One thread that writes snapshots in order and reclaims space."""
    disk: Executor
    """The thread that writes the log."""
    execution: Executor
    """The thread that writes the chain."""


@dataclass(slots=True, kw_only=True)
class SnapshotTaker:
    """Takes snapshots and prunes blocks. Runs on the event loop."""

    stores: Stores
    folder: SnapshotFolder
    chain_id: bytes
    threads: SnapshotThreads
    every: int
    """The least number of blocks between two snapshots; 0 disables them."""
    keep_blocks: int
    """How many block bodies are retained; 0 for all."""
    archive: Archive
    certified: Callable[[], int]
    """Returns the newest certified height."""
    oldest_needed: Callable[[], int] = lambda: INT_MAX
    """Returns the oldest block with segments whose entries are stored nowhere else."""
    newest: Manifest | None = None
    """The manifest of the newest snapshot, whether or not it is offered yet."""
    _offered: Manifest | None = None
    """The newest snapshot that is certified, and has its certificates beside it."""
    _not_before: int = 0
    """The height at which to try again after a snapshot did not fit on the disk."""
    _reclaimed: int = 0
    _remembered: range = range(0)
    """The blocks whose transactions could still be resubmitted, as last computed."""

    async def run(self, rounds: Rounds) -> None:
        """Calls `look` in every round until it is cancelled."""
        while True:
            oldest = self.stores.log.oldest
            try:
                await self.look()
            except OutOfFiles as failure:  # nothing depends on this snapshot: retry later
                logger.warning("cannot take a snapshot", extra={"reason": failure.sentence})
            if oldest != self.stores.log.oldest:
                rounds.stir()  # there may be more to prune
            await rounds.next()

    async def look(self) -> None:
        """Takes a snapshot if one is due, offers the newest once certified, and prunes."""
        applied = self.stores.chain.applied_height or 0
        if self._is_due(applied):
            await self._take()
        await self._offer(applied)
        if self.keep_blocks:
            await self._prune(applied)

    def _is_due(self, applied: int) -> bool:
        """Returns whether the log has grown by as many bytes as the next snapshot would write.

        So snapshot writes grow with the traffic, not with the size of the state. A damaged snapshot
        is replaced at once, because nodes that need it cannot proceed.
        """
        if not self.every or applied < self._not_before:
            return False
        if self.newest and self.folder.is_damaged(self.newest):
            return True
        height = self.newest.height if self.newest else 0
        if applied - height < self.every or self._offered is not self.newest:
            return False
        return self.newest is None or self.stores.log.bytes_after(height) >= renewed_bytes(
            self.newest
        )

    async def _take(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            with self.stores.chain.snapshot() as pinned:
                pinned.release_past()
                taken = await loop.run_in_executor(
                    self.threads.snapshots, self._write_snapshot, pinned
                )
        except LedgerError as error:
            if error.code is Code.DISK_LOW:
                self._not_before = (self.stores.chain.applied_height or 0) + self.every
                await loop.run_in_executor(self.threads.snapshots, self.folder.drop_unfinished)
            elif error.code is not Code.OVERLOADED:  # too many open reads: retry later
                raise
            logger.warning("cannot take a snapshot", extra={"reason": error.summary})
            return
        self.newest = taken.manifest
        logger.info(
            "took a snapshot",
            extra={"height": taken.manifest.height, "chunks": len(taken.manifest.chunks)},
        )

    def _write_snapshot(self, pinned: ChainSnapshot) -> SnapshotFiles:
        index = Index(pinned.applied_height or 0)
        position = Position(index, self.stores.log.term(index), self.stores.log.hash(index))
        return take_snapshot(self.folder, pinned, self.chain_id, position)

    async def _offer(self, applied: int) -> None:
        """Offers the newest snapshot once it, and so every witness change in it, is certified."""
        if self.newest is None or self.newest.height > self.certified():
            return
        if self._offered is not self.newest:  # not `!=`: it may replace a damaged copy of itself
            loop = asyncio.get_running_loop()
            await loop.run_in_executor(
                self.threads.snapshots, self._store_certificates, self.newest
            )
            self._offered = self.newest
        self.stores.log.compact(
            first_visible_index(self.newest, applied), raft_snapshot(self.newest)
        )

    def _store_certificates(self, manifest: Manifest) -> None:
        last = manifest.height + 1
        certificates = [raw for size, raw in self.stores.heads.changes() if size <= last]
        try:
            write_certificates(self.folder.find(manifest.id).path, certificates)
        except LedgerError as error:  # its folder was deleted
            logger.warning(
                "cannot store a snapshot's certificates", extra={"reason": error.summary}
            )

    async def _prune(self, applied: int) -> None:
        loop = asyncio.get_running_loop()
        chain, log = self.stores.chain, self.stores.log
        if not self._remembered or applied - self._remembered[-1] >= PRUNED_AT_ONCE:
            # This reads a week of consortium changes, and each member may make hundreds.
            self._remembered = await loop.run_in_executor(
                self.threads.snapshots, remembered_blocks, chain, applied
            )
        wanted = min(
            applied + 1 - self.keep_blocks,
            (self._offered.height if self._offered else 0) + 1,
            self._remembered.start,
            log.first_index(),
            self.oldest_needed(),
        )
        oldest = self.archive.limit(min(log.oldest, chain.receipts_from), wanted)
        if oldest > chain.receipts_from:
            step = min(oldest, chain.receipts_from + PRUNED_AT_ONCE)
            await loop.run_in_executor(self.threads.execution, chain.prune_receipts, step)
        if oldest > log.oldest:
            step = min(oldest, log.oldest + PRUNED_AT_ONCE)
            await loop.run_in_executor(self.threads.disk, log.prune, Index(step))
        if log.oldest >= oldest and oldest - self._reclaimed >= PRUNED_AT_ONCE:
            self._reclaimed = oldest
            await loop.run_in_executor(self.threads.snapshots, self._reclaim)

    def _reclaim(self) -> None:
        """Makes LevelDB free the space of deleted records, which it does only when compacting."""
        self.stores.log.reclaim()
        self.stores.chain.reclaim()
