"""Coming on by a snapshot: fetched from who offers it, verified whole, put in the log's place.

What was fetched stays over restarts, so that a long fetch goes on where it was. Nothing of the
node's own changes before everything is verified and its chain is made; then one synced file
decides, and the node opens its folder again.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from concurrent.futures import Executor
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final

from twinledger.consensus import NodeId, SnapshotToInstall
from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.ordering.replica import Replica
from twinledger.node.peers.transport import Peer
from twinledger.node.snapshots.certifying import check_certified
from twinledger.storage.disk.failure import OutOfFiles, StorageFailure
from twinledger.storage.folder.data_folder import DataFolder
from twinledger.storage.snapshots.files import SnapshotFiles
from twinledger.storage.snapshots.format import Manifest, matches, snapshot_invalid
from twinledger.storage.snapshots.set_certificates import write_certificates
from twinledger.storage.snapshots.switch import commit_switch, prepare_switch
from twinledger.v1.peer_service_pb2 import FetchSnapshotResponse

_PAUSE_S: Final = 0.5
"""After a snapshot that came to nothing. It doubles while the same leader offers such ones."""
_PAUSE_MAX_S: Final = 10.0
_PAUSE_FULL_S: Final = 60.0
"""After one that had no room here: the next is as large, and is sent from its beginning."""
_PATIENCE_S: Final = 20.0
"""For how long a leader may send nothing. What it sends wins it time again, else it could keep this
node busy, which stands for no election meanwhile, with a byte now and then."""
_SLOWEST_BYTES_PER_S: Final = 50_000
_SILENT_S: Final = 2.0
"""The same, once somebody else leads: it may have lost power, which nothing else would tell."""

_GO_ON: Final = frozenset(
    {
        Code.CONNECTION_LOST,
        Code.HEIGHT_NOT_REACHED,
        Code.OVERLOADED,
        Code.PEER_UNKNOWN,
        Code.SNAPSHOT_GONE,
    }
)
"""After these, what was fetched is of use to the next try."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class SnapshotFetching:
    """Follows the offers of leaders; used by the event loop."""

    replica: Replica
    folder: DataFolder
    thread: Executor
    """One thread: verifies and makes the chain."""
    disk: Executor
    """The thread that writes the log: the decision comes after all that was written."""
    switched: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the folder is to be opened again."""
    _offer: SnapshotToInstall | None = None
    _news: asyncio.Event = field(default_factory=asyncio.Event)
    _failed: tuple[NodeId | None, float] = (None, _PAUSE_S)
    """Who offered the last snapshot that came to nothing, and the pause after it."""

    def offered(self, offer: SnapshotToInstall) -> None:
        """Take note of an offer; one of the same snapshot by another leader changes the source."""
        self._offer = offer
        self._news.set()

    async def run(self) -> None:
        """Follow offers for ever."""
        while True:
            await self._news.wait()
            self._news.clear()
            while (offer := self._offer) is not None and not self.switched.is_set():
                if not self._wanted(offer):
                    self._offer = None
                    break
                await asyncio.sleep(await self._attempt(offer))

    def _wanted(self, offer: SnapshotToInstall) -> bool:
        return self.replica.core.pending_snapshot == offer.snapshot

    async def _attempt(self, offer: SnapshotToInstall) -> float:
        """Follow an offer; return for how many seconds to leave the leader alone then.

        Whatever is raised over what a leader sends is its fault, and no reason to end this node.
        Only the failure of this node's own disk is.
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
            logger.exception("a snapshot causes a fault", extra={"peer": offer.sender})
            return await self._fail(offer, snapshot_invalid(f"{type(error).__name__}: {error}"))
        return 0.0

    async def _fail(self, offer: SnapshotToInstall, error: LedgerError) -> float:
        """Give an offer up; return for how long to pause."""
        fields = {"peer": offer.sender, "height": offer.snapshot.index, "reason": str(error)}
        logger.warning("the snapshot is not there yet", extra=fields)
        if error.code not in _GO_ON:
            await asyncio.to_thread(self.folder.snapshots.drop_incoming)
        # Whoever leads offers anew, and that may be another one by now, with an older snapshot.
        self.replica.snapshot_failed(offer)
        sender, pause_s = self._failed
        pause_s = min(2 * pause_s, _PAUSE_MAX_S) if sender == offer.sender else _PAUSE_S
        self._failed = offer.sender, pause_s
        return _PAUSE_FULL_S if error.code is Code.DISK_LOW else pause_s

    async def _fetch(self, offer: SnapshotToInstall) -> SnapshotFiles | None:
        """Fetch what is missing; None when the offer changed meanwhile."""
        peer = self.replica.transport.peers.get(offer.sender)
        if peer is None:
            raise LedgerError(Code.PEER_UNKNOWN, offer.sender)
        patience = _Patience(offer.sender, lambda: self.replica.core.leader)
        files = await asyncio.to_thread(self.folder.snapshots.begun, offer.snapshot.data)
        if files is None:
            files = await self._begin(offer, peer, patience)
        taken = await asyncio.to_thread(lambda: files.size_bytes)
        for run in _runs(await asyncio.to_thread(lambda: files.missing)):
            parts = peer.fetch_snapshot(offer.snapshot.data, run.start)
            try:
                await patience.next(parts)  # the manifest again
                for number in run:
                    part = await patience.next(parts)
                    taken += len(part.chunk)
                    self._check_room(taken)
                    await asyncio.to_thread(files.keep, number, part.chunk)
                    if self._offer != offer or not self._wanted(offer):
                        return None
            finally:
                await parts.aclose()
        return files

    def _check_room(self, taken: int) -> None:
        """Refuse a snapshot that would fill the disk: its chain takes as much again."""
        self.folder.snapshots.check_room()
        if taken > self.folder.disk.free_bytes:
            raise LedgerError(Code.DISK_LOW, f"no room for the chain of {taken} bytes fetched")

    async def _begin(
        self, offer: SnapshotToInstall, peer: Peer, patience: "_Patience"
    ) -> SnapshotFiles:
        """Fetch the manifest, and find the chunks that other snapshots here have as well."""
        parts = peer.fetch_snapshot(offer.snapshot.data, 0)
        try:
            manifest = (await patience.next(parts)).manifest
        finally:
            await parts.aclose()
        return await asyncio.to_thread(self._open, offer, manifest)

    def _open(self, offer: SnapshotToInstall, manifest: bytes) -> SnapshotFiles:
        """Make the folder of a snapshot; in a thread, as a manifest may have 32 MiB."""
        if not matches(offer.snapshot, Manifest.decode(manifest)):
            raise snapshot_invalid("its manifest is not of what was offered")
        return self.folder.snapshots.incoming(manifest)

    async def _install(self, offer: SnapshotToInstall, files: SnapshotFiles) -> None:
        loop, path = asyncio.get_running_loop(), self.folder.path
        if files.manifest.chain_id != self.folder.chain_id:
            raise snapshot_invalid("it is of another chain")
        genesis, check_room = self.folder.genesis, self.folder.snapshots.check_room
        await loop.run_in_executor(self.thread, prepare_switch, path, genesis, files, check_room)
        peer = self.replica.transport.peers.get(offer.sender)
        if peer is None:
            raise LedgerError(Code.PEER_UNKNOWN, offer.sender)
        certificates = await check_certified(peer, peer.hello(), path / "chain.new", files.manifest)
        await loop.run_in_executor(self.thread, write_certificates, files.path, certificates)
        if not self.replica.halt_for(offer):
            return
        await loop.run_in_executor(self.disk, commit_switch, path, files)
        logger.info("a snapshot takes the place of the log", extra={"height": offer.snapshot.index})
        self.switched.set()


@dataclass(slots=True)
class _Patience:
    """Reads the parts of one snapshot, from one leader."""

    sender: NodeId
    leader: Callable[[], NodeId | None]
    """Who leads by now."""
    left_s: float = _PATIENCE_S

    async def next(self, parts: AsyncIterator[FetchSnapshotResponse]) -> FetchSnapshotResponse:
        """Return the next part.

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
        won_s = part.ByteSize() / _SLOWEST_BYTES_PER_S
        self.left_s = min(_PATIENCE_S, self.left_s - took_s + won_s)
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
            # Nobody may close the stream while it is being read.
            coming.cancel()
            await asyncio.wait([coming])


def _runs(numbers: Iterable[int]) -> Iterator[range]:
    """Yield the runs of successive numbers in ascending ones."""
    for _, run in groupby(enumerate(numbers), key=lambda each: each[1] - each[0]):
        found = [number for _, number in run]
        yield range(found[0], found[-1] + 1)
