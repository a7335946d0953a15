"""A recovery begins at a snapshot below its fork, when the survivor or backup lacks old blocks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain, admin_of
from tests.support.ledger.refusals import refused
from tests.support.storage.recoveries import FRESH, certificate, drafted, opened
from tests.support.storage.snapshots import backing_up, sent, snapshot_of, taken
from twinledger.consensus import Configuration, EntryKind, Index, NodeId
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.ledger.errors import Code
from twinledger.server.maintenance.backup_folder import BackupFolder
from twinledger.server.maintenance.live_backup import BackupReceiver
from twinledger.server.maintenance.recovery import Survivor, begin_folder, survivor
from twinledger.server.storage.snapshots.format import raft_snapshot

GONE = NodeId("gone-1")


def prune(chain: Chain) -> None:
    """Takes a snapshot, prunes all but two blocks before it, and certifies a block after it."""
    log, snapshot = chain.stores.log, raft_snapshot(snapshot_of(chain).manifest)
    oldest = Index(chain.height - 1)
    log.compact(oldest, snapshot)
    log.prune(oldest)
    chain.grow(1)
    chain.stores.heads.note_newest(certificate(chain, chain.height + 1))


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    """Six certified blocks. The first is pruned, and has removed a node."""
    chain = Chain.create(tmp_path / "data")
    chain.extend([(EntryKind.CONFIGURATION, Configuration((NODE,), removed=(GONE,)).encode())])
    chain.grow(4)
    prune(chain)
    yield chain
    chain.close()


def recovered(data: Path) -> tuple[int, Configuration]:
    """Returns the height and the configuration of a fresh node that has opened the new epoch."""
    recovery = drafted(data).with_signature(admin_of("utility"))
    with survivor(data) as old:
        begin_folder(data.with_name("fresh"), old.folder.genesis, FRESH, recovery, old)
    fresh = opened(data.with_name("fresh"))
    try:
        return fresh.height, load_configuration(fresh.stores.chain)
    finally:
        fresh.close()


def test_a_change_of_nodes_in_a_pruned_block_counts_in_the_new_epoch(chain: Chain) -> None:
    chain.close()
    _, configuration = recovered(chain.folder.path)
    assert (configuration.voters, configuration.removed) == ((FRESH,), (GONE, NODE))


@pytest.mark.full
def test_a_survivor_with_a_snapshot_above_the_fork_gives_the_one_before(chain: Chain) -> None:
    chain.grow(2)
    snapshot_of(chain)
    chain.close()
    assert recovered(chain.folder.path)[0] == 7


@pytest.mark.slow
def test_no_folder_is_left_whose_first_block_opens_no_epoch(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    chain.close()
    monkeypatch.setattr(Survivor, "configuration_at", lambda *_: Configuration((NODE,)))
    with refused(Code.RECOVERY_OTHER_HISTORY, "has not opened epoch 1"):
        recovered(chain.folder.path)
    fresh, volume = (chain.folder.path.with_name(name) for name in ("fresh", "volume"))
    assert not fresh.exists()
    volume.mkdir()
    fresh.symlink_to(volume)
    with refused(Code.RECOVERY_OTHER_HISTORY, "has not opened epoch 1"):
        recovered(chain.folder.path)
    assert fresh.is_symlink()
    assert not any(volume.iterdir())


@pytest.mark.slow
def test_backups_that_break_off_leave_the_earlier_one_usable(chain: Chain, tmp_path: Path) -> None:
    """Each brings a newer snapshot and blocks after a gap, but not their certificate."""
    backup = tmp_path / "backup"
    taken(chain, backup)
    for _ in range(2):
        chain.grow(4)
        prune(chain)
        receiver = BackupReceiver(BackupFolder(backup), chain.genesis.chain_id)
        *parts, newest, _height = sent(backing_up(chain), receiver.request)
        assert newest.newest_certificate
        for part in parts:
            receiver.store(part)
    assert recovered(backup)[0] == 7


@pytest.mark.full
def test_a_first_backup_gets_a_certified_snapshot(chain: Chain, tmp_path: Path) -> None:
    chain.grow(2)
    snapshot_of(chain)
    assert taken(chain, tmp_path / "backup") == 8
    assert recovered(tmp_path / "backup")[0] == 7
