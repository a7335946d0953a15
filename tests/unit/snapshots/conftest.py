"""A chain, and snapshots of it."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain
from twinledger.consensus import Index
from twinledger.storage.folder.data_folder import DataFolder
from twinledger.storage.log.records import Position
from twinledger.storage.snapshots.content import take_snapshot
from twinledger.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.storage.snapshots.switch import commit_switch, prepare_switch


def snapshot_of(chain: Chain) -> SnapshotFiles:
    """Takes a snapshot at a chain's newest height, into the chain's own folder."""
    log, index = chain.stores.log, Index(chain.height)
    position = Position(index, log.term(index), log.hash(index))
    with chain.stores.chain.snapshot() as pinned:
        return take_snapshot(chain.folder.snapshots, pinned, chain.genesis.chain_id, position)


@pytest.fixture(scope="session")
def grown(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chain]:
    """A chain of 120 blocks. Not to be changed."""
    chain = Chain.create(tmp_path_factory.mktemp("grown") / "data")
    chain.grow(120)
    yield chain
    chain.close()


@pytest.fixture(scope="session")
def taken(grown: Chain) -> SnapshotFiles:
    """The snapshot of its last height. Not to be changed."""
    return snapshot_of(grown)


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
