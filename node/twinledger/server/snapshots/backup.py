"""Streams a backup of a running node's chain, in parts of bounded size.

Committed entries never change, so the commit height at the start of a backup is a consistent end
point, whatever is written meanwhile. Each part is read separately: a slow caller keeps no LevelDB
iterator open. A backup holds nothing else of the node: no term, no vote, no record of signed heads,
no keys.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from twinledger.consensus import Index
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.admission_control import Gate
from twinledger.server.clock import machine_us
from twinledger.server.storage.folder.data_folder import Stores
from twinledger.server.storage.heads.records import size_of
from twinledger.server.storage.log.records import encode_entry, entry_key
from twinledger.server.storage.snapshots import manifest_parts
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import CHUNK_BYTES, encode_chunks, manifest_id
from twinledger.server.storage.snapshots.set_certificates import encode_certificates
from twinledger.system.files import durable
from twinledger.v1.operator_service_pb2 import BackupRequest, BackupResponse

MAX_BACKUPS: Final = 2
"""Backups being sent at the same time."""

logger = logging.getLogger(__name__)


def snapshot_to_back_up(
    snapshots: SnapshotFolder, oldest: int, certificate: bytes | None
) -> SnapshotFiles | None:
    """Returns the newest snapshot; a certified one if the log, which begins at `oldest`, allows.

    A recovery can begin only from a snapshot at or below the backup's certified head.
    """
    certified = snapshots.newest(size_of(certificate) - 1) if certificate else None
    if certified is not None and certified.manifest.height >= oldest - 1:
        return certified
    return snapshots.newest()


@dataclass(slots=True)
class BackupSender:
    """Sends the node's chain to callers. Runs on the event loop."""

    stores: Stores
    snapshots: SnapshotFolder
    genesis: bytes
    """The signed genesis file."""
    record: Path
    """The file with the time of the last whole backup. It is only advice, and may be absent."""
    unsaved_certificate: Callable[[], bytes | None]
    """Returns a certificate newer than the book's. Without it a recovery would lose its blocks."""
    is_current: Callable[[], bool]
    """Returns whether the node keeps up with the ledger. If not, a backup's time is not noted."""
    sent_at_us: int = 0
    """The time in `record`; 0 if there was none."""
    _gate: Gate = field(default_factory=lambda: Gate(MAX_BACKUPS))

    def __post_init__(self) -> None:
        with suppress(OSError, ValueError):
            self.sent_at_us = max(0, min(int(self.record.read_bytes()), machine_us()))

    async def parts(self, request: BackupRequest) -> AsyncIterator[BackupResponse]:
        """Yields the parts of a backup, in the order in which `BackupResponse` lists them.

        Raises:
            LedgerError: OVERLOADED; SNAPSHOT_GONE; PRUNED when blocks were pruned during the
                backup: the parts already sent stay valid, and the next backup continues after them.
            StorageFailure: the disk cannot be read.
        """
        with self._gate:
            # The certificate first, so that the blocks reach its head.
            unsaved = self.unsaved_certificate()
            newest = unsaved or await asyncio.to_thread(lambda: self.stores.heads.newest)
            log = self.stores.log
            last = self.stores.committed
            is_current = self.is_current()
            yield BackupResponse(genesis=self.genesis)
            yield BackupResponse(certificates=await asyncio.to_thread(self._certificates, last))
            needed = 1
            if log.oldest > 1:
                snapshot = await asyncio.to_thread(
                    snapshot_to_back_up, self.snapshots, log.oldest, newest
                )
                if snapshot is None:
                    raise LedgerError(Code.SNAPSHOT_GONE, "the node has no snapshot to begin with")
                async for part in self._snapshot(snapshot, request.snapshot_id):
                    yield part
                needed = snapshot.manifest.height + 1
            # Blocks that were pruned meanwhile may be skipped only if the snapshot covers them.
            low = max(request.after_height + 1, min(log.oldest, needed))
            while low <= last:
                low, chunks = await asyncio.to_thread(self._blocks, low, last)
                for chunk in chunks:
                    yield BackupResponse(blocks=chunk)
            if newest is not None:
                yield BackupResponse(newest_certificate=newest)
            if is_current:
                self.sent_at_us = machine_us()
                await asyncio.to_thread(self._save_time)
            yield BackupResponse(height=last)

    def _save_time(self) -> None:
        try:
            durable.replace(self.record, b"%d\n" % self.sent_at_us)
        except OSError as error:  # a full disk must not spoil the backup
            logger.warning("cannot save the time of a backup", extra={"reason": error.strerror})

    def _certificates(self, last: int) -> bytes:
        return encode_certificates(
            raw for size, raw in self.stores.heads.changes() if size <= last + 1
        )

    async def _snapshot(self, newest: SnapshotFiles, known: bytes) -> AsyncIterator[BackupResponse]:
        """Yields the snapshot that a pruned log needs, without chunks the caller has.

        `known` is the id of the caller's newest snapshot. Successive snapshots share most chunks.
        """
        manifest = await asyncio.to_thread(newest.manifest.encode)
        if await asyncio.to_thread(manifest_id, manifest) == known:
            return
        for fields in manifest_parts.split(manifest):
            yield BackupResponse(**fields)
        shared = set[bytes]()
        with suppress(LedgerError):  # this node does not have the caller's snapshot
            shared.update((await asyncio.to_thread(self.snapshots.find, known)).manifest.chunks)
        for number, wanted in enumerate(newest.manifest.chunks):
            if wanted not in shared:
                yield BackupResponse(chunk=await asyncio.to_thread(newest.served_chunk, number))

    def _blocks(self, low: int, last: int) -> tuple[int, list[bytes]]:
        """Returns the index to continue at, and up to one chunk's worth of entries."""
        try:
            self._check_not_pruned(low)
            entries = self.stores.log.entries(Index(low), Index(last + 1), CHUNK_BYTES)
        except LedgerError:
            self._check_not_pruned(low)  # it may have been pruned during the read
            raise
        pairs = ((entry_key(entry.index), encode_entry(entry)) for entry in entries)
        return entries[-1].index + 1, list(encode_chunks(pairs))

    def _check_not_pruned(self, index: int) -> None:
        oldest = self.stores.log.oldest
        if index < oldest:
            raise LedgerError(Code.PRUNED, f"the oldest block it keeps is {oldest}")
