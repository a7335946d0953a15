"""Snapshots of a growing chain share their history, and equal those written without sharing."""

import shutil
from pathlib import Path

import pytest

from scripts.benchmark.chain import BLOCK_US, Chain
from tests.support.storage.snapshot_files import installed
from tests.support.storage.snapshots import snapshot_of
from twinledger.server.storage.snapshots import format as snapshot_format
from twinledger.server.storage.snapshots.files import SnapshotFiles


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_format, "CHUNK_BYTES", 2000)


@pytest.fixture
def chain(tmp_path: Path) -> Chain:
    return Chain.create(tmp_path / "data", lifetime_us=5 * BLOCK_US)


def written_anew(files: SnapshotFiles) -> int:
    """Returns how many chunks of a snapshot are in no other snapshot."""
    return sum(path.stat().st_nlink == 1 for path in files.path.glob("[0-9]*"))


def taken_afresh(chain: Chain) -> SnapshotFiles:
    shutil.rmtree(chain.folder.path / "snapshots")
    return snapshot_of(chain)


@pytest.mark.slow
def test_each_snapshot_writes_the_same_amount_however_long_the_history_is(chain: Chain) -> None:
    written = []
    for _ in range(6):
        chain.grow(60)
        written.append(written_anew(snapshot_of(chain)))
    assert max(written) <= min(written) + 4, written
    chain.close()


@pytest.mark.slow
def test_a_snapshot_that_shares_chunks_equals_one_taken_afresh(
    chain: Chain, tmp_path: Path
) -> None:
    chain.grow(60)
    snapshot_of(chain)
    chain.grow(60)
    manifest = snapshot_of(chain).manifest
    fresh = taken_afresh(chain)
    assert manifest == fresh.manifest
    store = installed(tmp_path / "chain", fresh, chain)
    assert store.updates("pump-1", 0, 100) == chain.stores.chain.updates("pump-1", 0, 100)
    store.close()
    chain.close()


def test_nothing_is_shared_with_another_history(chain: Chain, tmp_path: Path) -> None:
    other = Chain.create(tmp_path / "other", lifetime_us=5 * BLOCK_US)
    other.configuration()
    other.grow(59)
    chain.grow(80)
    chain.folder.snapshots.adopt(chain.folder.snapshots.copy(snapshot_of(other)))
    manifest = snapshot_of(chain).manifest
    assert manifest == taken_afresh(chain).manifest
    other.close()
    chain.close()
