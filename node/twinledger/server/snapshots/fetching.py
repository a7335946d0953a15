"""Catches up by a snapshot: downloads it from the leader, verifies it, and installs it.

Downloaded chunks survive a restart, so a long download resumes. The node's own data does not change
until everything is verified and the new chain is built. Then one synced file commits the switch,
and the node reopens its folder.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from concurrent.futures import Executor
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import Final

from twinledger.consensus import NodeId, SnapshotToInstall
from twinledger.core.ledger.errors import Code, LedgerError, summary_of
from twinledger.server.ordering.replica import Replica
from twinledger.server.peers.transport import Peer
from twinledger.server.snapshots.certifying import check_certified
from twinledger.server.storage.disk.failure import OutOfFiles, StorageFailure
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.server.storage.snapshots.format import Manifest, matches, snapshot_invalid
from twinledger.server.storage.snapshots.manifest_parts import ManifestParts
from twinledger.server.storage.snapshots.set_certificates import write_certificates
from twinledger.server.storage.snapshots.switch import commit_switch, prepare_switch
from twinledger.v1.peer_service_pb2 import FetchSnapshotResponse

_PAUSE_S: Final = 0.5
"""Pause after a failed snapshot. It doubles while offers of the same leader keep failing."""
_PAUSE_MAX_S: Final = 10.0
_PAUSE_FULL_S: Final = 60.0
"""Pause after running out of disk: the next snapshot is as large, and starts from the beginning."""
_STALL_LIMIT_S: Final = 20.0
"""How long a leader may send nothing.

Received bytes earn time back at `_SLOWEST_BYTES_PER_S`. Otherwise an occasional byte would keep
this node downloading, and it does not stand for election meanwhile.
"""
_SLOWEST_BYTES_PER_S: Final = 50_000
_SILENT_S: Final = 2.0
"""The same limit once another node leads: silence is the only sign that the sender lost power."""

_RESUMABLE: Final = frozenset(
    {
        Code.CONNECTION_LOST,
        Code.HEIGHT_NOT_REACHED,
        Code.OVERLOADED,
        Code.PEER_UNKNOWN,
        Code.SNAPSHOT_GONE,
    }
)
"""Errors after which the downloaded chunks are kept for the next attempt."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class SnapshotFetcher:
    """Downloads and installs the snapshots that leaders offer. Runs on the event loop."""

    replica: Replica
    folder: DataFolder
    thread: Executor
    """One thread that verifies the snapshot and builds the chain."""
    disk: Executor
    """The thread that writes the log, so that the switch is committed after all pending writes."""
    switched: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the node must reopen its folder."""
    _offer: SnapshotToInstall | None = None
    _new_offer: asyncio.Event = field(default_factory=asyncio.Event)
    _failed: tuple[NodeId | None, float] = (None, _PAUSE_S)
    """The sender of the last snapshot that failed, and the pause that followed."""

    def offered(self, offer: SnapshotToInstall) -> None:
        """Records an offer. Another leader's offer of the same snapshot only changes the source."""
        self._offer = offer
        self._new_offer.set()

    async def run(self) -> None:
        """Handles offers until it is cancelled."""
        while True:
            await self._new_offer.wait()
            self._new_offer.clear()
            while (offer := self._offer) is not None and not self.switched.is_set():
                if not self._wanted(offer):
                    self._offer = None
                    break
                await asyncio.sleep(await self._attempt(offer))

    def _wanted(self, offer: SnapshotToInstall) -> bool:
        return self.replica.core.pending_snapshot == offer.snapshot

    async def _attempt(self, offer: SnapshotToInstall) -> float:
        """Downloads and installs one offer; returns the seconds to pause before the next attempt.

        An exception caused by a leader's data must not stop this node. Only a failure of its own
        disk does.
        """
        try:
            files = await self._fetch(offer)
            if files is not None:
                await self._install(offer, files)
        except LedgerError as error:
            return await self._fail(offer, error)
        except OutOfFiles as failure:
            return await self._fail(offer, LedgerError(Code.OVERLOADED, failure.sentence))
        except StorageFailure:
            raise
        except Exception as error:
            logger.exception(
                "unexpected error while fetching a snapshot", extra={"peer": offer.sender}
            )
            return await self._fail(
                offer, snapshot_invalid(f"{type(error).__name__}: {summary_of(error)}")
            )
        return 0.0

    async def _fail(self, offer: SnapshotToInstall, error: LedgerError) -> float:
        """Abandons an offer; returns the seconds to pause."""
        fields = {"peer": offer.sender, "height": offer.snapshot.index, "reason": error.summary}
        logger.warning("cannot fetch the snapshot", extra=fields)
        if error.code not in _RESUMABLE:
            await asyncio.to_thread(self.folder.snapshots.drop_incoming)
        # The current leader will offer again. It may be another node, with an older snapshot.
        self.replica.snapshot_failed(offer)
        sender, pause_s = self._failed
        pause_s = min(2 * pause_s, _PAUSE_MAX_S) if sender == offer.sender else _PAUSE_S
        self._failed = offer.sender, pause_s
        return _PAUSE_FULL_S if error.code is Code.DISK_LOW else pause_s

    def _sender_of(self, offer: SnapshotToInstall) -> Peer:
        peer = self.replica.transport.peers.get(offer.sender)
        if peer is None:
            raise LedgerError(Code.PEER_UNKNOWN, offer.sender)
        return peer

    async def _fetch(self, offer: SnapshotToInstall) -> SnapshotFiles | None:
        """Downloads the missing chunks; returns None if the offer changed meanwhile."""
        peer = self._sender_of(offer)
        reader = _PartReader(offer.sender, lambda: self.replica.core.leader)
        files = await asyncio.to_thread(self.folder.snapshots.begun, offer.snapshot.data)
        if files is None:
            files = await self._begin(offer, peer, reader)
        fetched_bytes = await asyncio.to_thread(lambda: files.size_bytes)
        for run in _runs(await asyncio.to_thread(lambda: files.missing)):
            parts = peer.fetch_snapshot(offer.snapshot.data, run.start)
            try:
                await reader.manifest(parts, self.folder.path)  # every stream begins with it
                for number in run:
                    part = await reader.next(parts)
                    fetched_bytes += len(part.chunk)
                    self._check_room(fetched_bytes)
                    await asyncio.to_thread(files.keep, number, part.chunk)
                    if self._offer != offer or not self._wanted(offer):
                        return None
            finally:
                await parts.aclose()
        return files

    def _check_room(self, fetched_bytes: int) -> None:
        """Refuses a snapshot that would fill the disk: its chain takes as much room again."""
        self.folder.snapshots.check_room()
        if fetched_bytes > self.folder.disk.free_bytes:
            raise LedgerError(
                Code.DISK_LOW, f"no room for the chain of {fetched_bytes} bytes fetched"
            )

    async def _begin(
        self, offer: SnapshotToInstall, peer: Peer, reader: "_PartReader"
    ) -> SnapshotFiles:
        """Downloads the manifest, and reuses the chunks that local snapshots already have."""
        parts = peer.fetch_snapshot(offer.snapshot.data, 0)
        try:
            manifest = await reader.manifest(parts, self.folder.path)
        finally:
            await parts.aclose()
        return await asyncio.to_thread(self._open, offer, manifest)

    def _open(self, offer: SnapshotToInstall, manifest: bytes) -> SnapshotFiles:
        """Creates the snapshot's folder. Runs in a thread, as a manifest may be large."""
        if not matches(offer.snapshot, Manifest.decode(manifest)):
            raise snapshot_invalid("its manifest does not match the offer")
        return self.folder.snapshots.incoming(manifest)

    async def _install(self, offer: SnapshotToInstall, files: SnapshotFiles) -> None:
        loop = asyncio.get_running_loop()
        path = self.folder.path
        if files.manifest.chain_id != self.folder.chain_id:
            raise snapshot_invalid("it is of another chain")
        genesis, check_room = self.folder.genesis, self.folder.snapshots.check_room
        await loop.run_in_executor(self.thread, prepare_switch, path, genesis, files, check_room)
        peer = self._sender_of(offer)
        certificates = await check_certified(peer, peer.hello(), path / "chain.new", files.manifest)
        await loop.run_in_executor(self.thread, write_certificates, files.path, certificates)
        if not self.replica.halt_for(offer):
            return
        await loop.run_in_executor(self.disk, commit_switch, path, files)
        logger.info("replacing the log with a snapshot", extra={"height": offer.snapshot.index})
        self.switched.set()


@dataclass(slots=True)
class _PartReader:
    """Reads the parts of one snapshot from one leader, and gives up when they come too slowly."""

    sender: NodeId
    leader: Callable[[], NodeId | None]
    """Returns the current leader."""
    left_s: float = _STALL_LIMIT_S

    async def manifest(self, parts: AsyncIterator[FetchSnapshotResponse], folder: Path) -> bytes:
        """Returns the manifest; raises as `next` does, or SNAPSHOT_INVALID if it is too large."""
        received = ManifestParts(folder)
        while (part := await self.next(parts)).manifest_part:
            received.add(part.manifest_part)
        return received.finish(part.manifest)

    async def next(self, parts: AsyncIterator[FetchSnapshotResponse]) -> FetchSnapshotResponse:
        """Returns the next part.

        Raises:
            LedgerError: CONNECTION_LOST, also when it does not come in time.
        """
        began_s = asyncio.get_running_loop().time()
        try:
            async with asyncio.timeout(self.left_s):
                part = await self._next(parts)
        except TimeoutError:
            raise LedgerError(Code.CONNECTION_LOST, f"{self.sender} is too slow") from None
        if part is None:
            raise LedgerError(Code.CONNECTION_LOST, f"{self.sender} ended the stream early")
        took_s = asyncio.get_running_loop().time() - began_s
        earned_s = part.ByteSize() / _SLOWEST_BYTES_PER_S
        self.left_s = min(_STALL_LIMIT_S, self.left_s - took_s + earned_s)
        return part

    async def _next(
        self, parts: AsyncIterator[FetchSnapshotResponse]
    ) -> FetchSnapshotResponse | None:
        coming = asyncio.ensure_future(anext(parts, None))
        try:
            while not (await asyncio.wait([coming], timeout=_SILENT_S))[0]:
                if self.leader() not in (None, self.sender):
                    raise TimeoutError
            return coming.result()
        finally:
            # The stream must not be closed while it is being read.
            coming.cancel()
            await asyncio.wait([coming])


def _runs(numbers: Iterable[int]) -> Iterator[range]:
    """Yields the ranges of consecutive numbers in an ascending sequence."""
    for _, run in groupby(enumerate(numbers), key=lambda numbered: numbered[1] - numbered[0]):
        consecutive = [number for _, number in run]
        yield range(consecutive[0], consecutive[-1] + 1)
