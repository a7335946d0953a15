"""Chains on disk that take snapshots, prune, join from a snapshot and are backed up."""

import asyncio
import shutil
from pathlib import Path

from scripts.benchmark.chain import BLOCK_US, NODE, Chain
from tests.support.execution import chain as memory
from tests.support.execution.twin_traffic import MIXED_LIMITS
from twinledger.consensus import EntryKind, Index
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.limits import Limits
from twinledger.server.maintenance.backup_folder import BackupFolder
from twinledger.server.maintenance.live_backup import BackupReceiver
from twinledger.server.snapshots.backup import BackupSender
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.content import take_snapshot
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.switch import commit_switch, prepare_switch
from twinledger.v1.operator_service_pb2 import BackupRequest, BackupResponse

LIFETIME_US = 10 * BLOCK_US


def snapshot_of(chain: Chain) -> SnapshotFiles:
    """Takes a snapshot at a chain's newest height, into the chain's own folder."""
    log, index = chain.stores.log, Index(chain.height)
    position = Position(index, log.term(index), log.hash(index))
    with chain.stores.chain.snapshot() as pinned:
        return take_snapshot(chain.folder.snapshots, pinned, chain.genesis.chain_id, position)


def joined_by_snapshot(path: Path, old: Chain, files: SnapshotFiles | None = None) -> Chain:
    """Returns a node that caught up from a snapshot, by default one of the last height."""
    files = files or snapshot_of(old)
    DataFolder.create(path, old.genesis.raw, NODE, reserve_bytes=1 << 20)
    shutil.copytree(files.path, path / "snapshots" / files.path.name)
    own = SnapshotFolder(path / "snapshots").newest()
    assert own is not None
    prepare_switch(path, old.genesis.raw, own, check_room=None)
    commit_switch(path, own)
    return Chain.open(path)


def pruned(path: Path) -> Path:
    """A node that has let blocks go."""
    chain = Chain.create(path, lifetime_us=LIFETIME_US)
    chain.grow(100, twins=24)
    snapshot_of(chain)
    log, state = chain.stores.log, chain.stores.chain
    chain.close()
    chain = Chain.open(path)
    log, state = chain.stores.log, chain.stores.chain
    newest = log.snapshot()
    assert newest is not None
    log.compact(Index(81), newest)
    log.prune(Index(81))
    state.prune_receipts(81)
    chain.grow(40, twins=3)  # of the other twins, pages from before the snapshot are left
    chain.close()
    return path


def joined(path: Path) -> Path:
    """A node that came on by a snapshot."""
    other = Chain.create(path.with_name("other"), lifetime_us=LIFETIME_US)
    other.grow(100, twins=24)
    files = snapshot_of(other)
    DataFolder.create(path, other.genesis.raw, NODE, reserve_bytes=1 << 20)
    copy = shutil.copytree(files.path, path / "snapshots" / files.path.name)
    assert copy.exists()
    own = SnapshotFolder(path / "snapshots").newest()
    assert own is not None
    prepare_switch(path, other.genesis.raw, own, check_room=None)
    commit_switch(path, own)
    chain = Chain.open(path)
    chain.grow(40, twins=3)  # of the other twins, pages from before the snapshot are left
    chain.close()
    other.close()
    return path


def backing_up(chain: Chain) -> BackupSender:
    folder, record = chain.folder, chain.folder.path / "last-backup"
    return BackupSender(
        chain.stores, folder.snapshots, folder.genesis, record, lambda: None, lambda: True
    )


def sent(source: BackupSender, request: BackupRequest) -> list[BackupResponse]:
    async def run() -> list[BackupResponse]:
        return [part async for part in source.parts(request)]

    return asyncio.run(run())


def taken(chain: Chain, out: Path) -> int:
    folder = BackupFolder(out)
    receiver = BackupReceiver(folder, chain.genesis.chain_id)
    for part in sent(backing_up(chain), receiver.request):
        receiver.store(part)
    assert receiver.height is not None
    return receiver.height


class Logged(memory.Chain):
    """A chain in memory that remembers its payloads and headers."""

    def __init__(self, limits: Limits = MIXED_LIMITS, genesis: Genesis | None = None) -> None:
        super().__init__(limits, genesis)
        self.entries: list[tuple[EntryKind, bytes]] = []
        self.blocks: list[Execution] = []

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        self.entries.append((kind, payload))
        self.blocks.append(super().execute(payload, term, kind))
        return self.blocks[-1]
