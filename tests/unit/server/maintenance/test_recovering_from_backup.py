"""When every node is lost, a backup stands for the survivor of a recovery."""

from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain, admin_of
from tests.support.ledger.refusals import refused
from tests.support.storage import rotations
from tests.support.storage.recoveries import (
    ADMIN,
    FRESH,
    KEYS,
    certificate,
    drafted,
    join_file,
    opened,
)
from tests.support.storage.snapshots import pruned
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.recovery.file import draft
from twinledger.core.consortium.recovery.statement import SignedStatement, build_statement
from twinledger.core.ledger.errors import Code
from twinledger.server.maintenance.backup import write_backup
from twinledger.server.maintenance.backup_folder import BackupFolder
from twinledger.server.maintenance.recovery import begin_folder, make_statement, survivor
from twinledger.server.storage.chain.store import KEPT_HEIGHTS
from twinledger.server.storage.snapshots.set_certificates import write_certificates

pytestmark = pytest.mark.slow


def backed_up(chain: Chain, certified: int) -> Path:
    """Certifies a height, closes the chain, and returns its backup."""
    chain.stores.heads.note_newest(certificate(chain, certified + 1))
    chain.close()
    backup = chain.folder.path.with_name("backup")
    write_backup(chain.folder.path, backup)
    return backup


def test_a_new_epoch_begins_at_the_certified_head_of_a_backup(tmp_path: Path) -> None:
    """The proof of that head leads through a change of the witnesses, and needs its certificate."""
    chain = Chain.create(tmp_path / "data")
    chain.grow(10)
    rotations.rotate(chain)
    chain.grow(4)
    chain.stores.heads.note_newest(rotations.certificate(chain, 14))
    change, backup = rotations.certificate(chain, 12), tmp_path / "backup"
    chain.close()
    write_backup(tmp_path / "data", backup)
    with refused(Code.BACKUP_INVALID, "its certificates"):
        make_statement(backup, ADMIN)
    write_certificates(backup, [change])
    recovery = drafted(backup).with_signature(admin_of("utility"))
    assert [each.statement.node_id for each in recovery.statements] == [NODE]
    assert list(recovery.may_be_lost) == [14, 15]
    with survivor(backup) as old:
        begin_folder(tmp_path / "fresh", old.folder.genesis, FRESH, recovery, old)
    fresh = opened(tmp_path / "fresh")
    assert (fresh.height, load_consortium(fresh.stores.chain).epoch) == (14, 1)
    fresh.close()


@pytest.mark.full
def test_the_certified_state_is_kept_however_many_blocks_follow_it(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(KEPT_HEIGHTS + 10)
    assert drafted(backed_up(chain, 3)).fork.height == 3


@pytest.mark.full
def test_the_backup_of_a_pruned_node_serves_once_its_snapshot_is_certified(tmp_path: Path) -> None:
    data = pruned(tmp_path / "data")
    with refused(Code.BACKUP_INVALID, "its snapshot is newer"):
        drafted(backed_up(Chain.open(data), 99))
    backup = backed_up(Chain.open(data), 130)
    recovery = drafted(backup).with_signature(admin_of("utility"))
    with survivor(backup) as old:
        assert begin_folder(tmp_path / "fresh", old.folder.genesis, FRESH, recovery, old) == 131


def test_a_backup_keeps_the_newest_certificate_that_its_blocks_reach(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(3)
    backup = BackupFolder(backed_up(chain, 2))
    chain = Chain.open(tmp_path / "data")
    chain.grow(1)
    for size in (2, 5):
        backup.add_newest_certificate(certificate(chain, size))
    assert backup.newest_certificate == certificate(chain, 3)
    chain.close()


def test_a_backup_without_a_certificate_of_its_own_history_is_refused(tmp_path: Path) -> None:
    chain, other = Chain.create(tmp_path / "data"), Chain.create(tmp_path / "other")
    chain.grow(3)
    chain.close()
    other.configuration()
    write_backup(tmp_path / "data", tmp_path / "backup")
    with refused(Code.BACKUP_INVALID, "no certified head"):
        make_statement(tmp_path / "backup", ADMIN)
    BackupFolder(tmp_path / "backup").add_newest_certificate(certificate(other, 2))
    other.close()
    with refused(Code.BACKUP_INVALID, "another history"):
        make_statement(tmp_path / "backup", ADMIN)


@pytest.fixture
def cut_off(tmp_path: Path) -> Path:
    """A backup of 8 blocks, 3 certified, beside the `fresh` node of a recovery that forks there."""
    chain = Chain.create(tmp_path / "data")
    chain.grow(8)
    backup = backed_up(chain, 3)
    recovery = drafted(backup).with_signature(admin_of("utility"))
    with survivor(backup) as old:
        begin_folder(tmp_path / "fresh", old.folder.genesis, FRESH, recovery, old)
    fresh = opened(tmp_path / "fresh")
    fresh.stores.heads.note_newest(certificate(fresh, 5, epoch=1))
    fresh.close()
    return backup


def test_a_backup_that_a_recovery_has_cut_off_is_not_extended(cut_off: Path) -> None:
    """The new epoch is still shorter than the backup, so none of its blocks is sent."""
    with refused(Code.BACKUP_INVALID, "a recovery has cut off"):
        write_backup(cut_off.with_name("fresh"), cut_off)
    assert drafted(cut_off).fork.height == 3


def test_a_second_recovery_takes_no_blocks_from_before_the_first(cut_off: Path) -> None:
    """The backup seems to be merely behind, but the first recovery cut off its last blocks."""
    fresh = opened(cut_off.with_name("fresh"))
    fresh.grow(5)
    fresh.stores.heads.note_newest(certificate(fresh, 10, epoch=1))
    fresh.close()
    with survivor(fresh.folder.path) as new:
        stated = SignedStatement.parse(
            build_statement(new.statement(), {"log_key": KEYS["log_key"]})
        )
        second = draft(new.folder.chain_id, 2, new.fork(), [stated], [join_file()])
    with survivor(cut_off) as old, refused(Code.RECOVERY_OTHER_HISTORY, "from before the recovery"):
        begin_folder(cut_off.with_name("third"), old.folder.genesis, FRESH, second, old)
