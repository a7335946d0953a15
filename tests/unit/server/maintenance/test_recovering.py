"""A survivor's folder, the fresh folders made from it, and their snapshots."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.benchmark.chain import ADMIN, NODE, TIME_US, Chain
from scripts.benchmark.hostile.filling import ground_now
from tests.support.ledger.refusals import refused
from tests.support.storage.recoveries import (
    END,
    FORK,
    FRESH,
    KEYS,
    certificate,
    join_file,
    opened,
    recovery_of,
)
from tests.support.storage.snapshot_files import installed
from tests.support.storage.snapshots import snapshot_of
from tests.support.storage.writing import change_entry
from twinledger.client import operations as op
from twinledger.consensus import Configuration, EntryKind, Index, Verdict
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.recovery.opening import configuration_of, load_recovery
from twinledger.core.consortium.recovery.statement import (
    StatedHead,
)
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.transaction import sign
from twinledger.server.maintenance.recovery import (
    Survivor,
    begin_folder,
    check_unused,
    make_draft,
    survivor,
)
from twinledger.server.ordering.reconfiguration import ConfigurationCheck
from twinledger.server.snapshots.certifying import CertifiedHeads
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.record import decode_boot

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def lost(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of a node that has 30 blocks, of which 20 are certified. Not to be changed."""
    path = tmp_path_factory.mktemp("lost") / "data"
    chain = Chain.create(path, kept_heights=END)
    chain.grow(END)
    chain.stores.heads.note_newest(certificate(chain, FORK + 1))
    chain.close()
    return path


@pytest.fixture
def old(lost: Path, tmp_path: Path) -> Iterator[Survivor]:
    with survivor(lost, tmp_path) as source:
        yield source


def test_a_survivor_reports_its_height_and_its_folder_stays_as_it_was(
    lost: Path, old: Survivor
) -> None:
    stated = old.statement()
    assert (stated.member, stated.node_id, stated.epoch) == ("utility", NODE, 0)
    assert (stated.log_height, stated.committed_height) == (END, END)
    assert stated.signed is None
    root = ChainProofs(old.stores.chain).history_root(FORK + 1)
    assert stated.certified == StatedHead(FORK + 1, root)
    assert decode_boot((lost / "boot").read_bytes()) == 1
    assert decode_boot((old.folder.path / "boot").read_bytes()) == 2


def test_a_fresh_node_with_a_key_that_was_replaced_long_ago_is_refused_before_anybody_signs(
    tmp_path: Path,
) -> None:
    chain = Chain.create(tmp_path / "data")
    for key in (KEYS["witness_key"], SigningKey.load(b"n" * 32)):
        chain.change_witness_key(key)
    chain.stores.heads.note_newest(certificate(chain, chain.height))
    chain.close()
    with refused(Code.KEY_USED):
        make_draft(tmp_path / "data", [], [join_file()])
    # Somebody may have added it to the draft of another.
    with survivor(tmp_path / "data") as source:
        recovery = recovery_of(source)
        with refused(Code.KEY_USED):
            begin_folder(tmp_path / "fresh", source.folder.genesis, FRESH, recovery, source)
    with refused(Code.KEY_USED):
        check_unused(recovery, tmp_path / "data")


def test_a_node_that_runs_is_no_survivor(lost: Path, tmp_path: Path) -> None:
    shutil.copytree(lost, tmp_path / "running")
    with (
        DataFolder.open(tmp_path / "running", reserve_bytes=1 << 20),
        refused(Code.DATA_IN_USE),
        survivor(tmp_path / "running"),
    ):
        pass


def test_without_a_certificate_there_is_nothing_to_go_on_from(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(3)
    chain.close()
    with survivor(tmp_path / "data") as source, refused(Code.NOT_CERTIFIED):
        source.fork()


def test_a_fresh_folder_has_the_log_up_to_the_fork_and_the_block_that_opens_the_epoch(
    old: Survivor, tmp_path: Path
) -> None:
    recovery = recovery_of(old)
    assert list(recovery.may_be_lost) == list(range(FORK + 1, END + 1))
    path = tmp_path / "fresh"
    assert begin_folder(path, old.folder.genesis, FRESH, recovery, old) == FORK + 1
    chain = opened(path)
    assert chain.folder.node_id == FRESH
    assert chain.stores.head_mark is not None
    assert chain.stores.log.commit == FORK + 1
    assert chain.stores.log.hard_state.vote is None
    assert chain.stores.chain.header(FORK) == old.stores.chain.header(FORK)
    consortium = Consortium.decode(chain.stores.chain.consortium_at(FORK + 1))
    assert (consortium.epoch, [node.node_id for _, node in consortium.nodes]) == (1, [FRESH])
    assert load_configuration(chain.stores.chain).voters == (FRESH,)
    assert load_recovery(chain.stores.chain, 1) == recovery
    chain.close()


def test_a_damaged_block_of_a_survivor_goes_into_no_fresh_folder(
    lost: Path, tmp_path: Path
) -> None:
    shutil.copytree(lost, tmp_path / "damaged")
    change_entry(tmp_path / "damaged", 10)
    with survivor(tmp_path / "damaged") as source, refused(Code.DATA_DAMAGED, "index 10"):
        path = tmp_path / "fresh"
        begin_folder(path, source.folder.genesis, FRESH, recovery_of(source), source)


def test_everyone_who_applies_the_same_file_writes_the_same_entry(
    old: Survivor, tmp_path: Path
) -> None:
    recovery, hashes = recovery_of(old), []
    for name in ("one", "other"):
        begin_folder(tmp_path / name, old.folder.genesis, FRESH, recovery, old)
        chain = Chain.open(tmp_path / name)
        hashes.append(chain.stores.log.hash(Index(FORK + 1)))
        chain.close()
    assert hashes[0] == hashes[1]


def test_an_incomplete_recovery_makes_no_folder(old: Survivor, tmp_path: Path) -> None:
    with refused(Code.RECOVERY_QUORUM):
        path = tmp_path / "fresh"
        begin_folder(path, old.folder.genesis, FRESH, recovery_of(old, signed=False), old)


def test_a_survivor_that_is_behind_gives_what_it_has(old: Survivor, tmp_path: Path) -> None:
    recovery = recovery_of(old)
    chain = Chain.create(tmp_path / "behind")
    chain.grow(7)
    chain.close()
    with survivor(tmp_path / "behind") as behind:
        path = tmp_path / "fresh"
        assert begin_folder(path, behind.folder.genesis, FRESH, recovery, behind) == 7


def test_a_survivor_with_another_history_gives_nothing(old: Survivor, tmp_path: Path) -> None:
    recovery = recovery_of(old)
    chain = Chain.create(tmp_path / "other")
    chain.grow(FORK - 1)
    chain.extend([(EntryKind.BLOCK, b""), (EntryKind.BLOCK, b"")])
    chain.close()
    path = tmp_path / "fresh"
    with (
        survivor(tmp_path / "other") as other,
        refused(Code.RECOVERY_OTHER_HISTORY, f"block at height {FORK}"),
    ):
        begin_folder(path, other.folder.genesis, FRESH, recovery, other)
    assert not path.exists() or not any(path.iterdir())


def test_without_a_survivor_a_fresh_folder_begins_empty(old: Survivor, tmp_path: Path) -> None:
    path = tmp_path / "fresh"
    assert begin_folder(path, old.folder.genesis, FRESH, recovery_of(old), None) == 0


def test_a_node_takes_the_opening_entry_only_upon_its_fork_and_as_it_was_signed(
    old: Survivor, tmp_path: Path
) -> None:
    recovery = recovery_of(old)
    begin_folder(tmp_path / "fresh", old.folder.genesis, FRESH, recovery, old)
    shutil.rmtree(tmp_path / "fresh" / "chain")  # so that its log is executed again
    chain = Chain.open(tmp_path / "fresh", kept_heights=END)
    chain.begin()
    judge = ConfigurationCheck(chain.stores.chain, chain.genesis.chain_id)
    now = Configuration((NODE,))
    target = configuration_of(now, recovery)
    assert judge(now, target) is Verdict.WAIT
    for index in range(1, FORK + 1):
        chain.execute(chain.stores.log.entry(Index(index)))
    assert judge(now, target) is Verdict.ACCEPT
    unsigned = configuration_of(now, recovery_of(old, signed=False))
    assert judge(now, unsigned) is Verdict.REFUSE
    assert judge(now, replace(target, record=b"no file")) is Verdict.REFUSE
    chain.execute(chain.stores.log.entry(Index(FORK + 1)))
    assert judge(now, target) is Verdict.REFUSE
    chain.close()


# Snapshots.


@pytest.fixture
def recovered(old: Survivor, tmp_path: Path) -> Iterator[Chain]:
    begin_folder(tmp_path / "fresh", old.folder.genesis, FRESH, recovery_of(old), old)
    chain = opened(tmp_path / "fresh")
    chain.grow(5)
    yield chain
    chain.close()


def heads_of(chain: Chain, path: Path) -> CertifiedHeads:
    taken = snapshot_of(chain)
    installed(path, taken, chain).close()
    return CertifiedHeads(path, taken.manifest)


def test_a_snapshot_of_the_new_epoch_counts_under_its_own_certificates(
    recovered: Chain, tmp_path: Path
) -> None:
    heads = heads_of(recovered, tmp_path / "installed")
    size = recovered.height + 1
    verified = heads.certificate([], certificate(recovered, size, epoch=1))
    assert verified.checkpoint.size == size
    with refused(Code.CERTIFICATE_INVALID):
        heads.certificate([], certificate(recovered, FORK + 1))
    heads.close()


def test_a_snapshot_from_before_the_fork_counts_by_the_recovery(
    recovered: Chain, old: Survivor, tmp_path: Path
) -> None:
    early = Chain.create(tmp_path / "early", kept_heights=END)
    for index in range(1, 11):
        entry = old.stores.log.entry(Index(index))
        early.extend([(entry.kind, entry.payload)])
    heads = heads_of(early, tmp_path / "installed")
    recovery = load_recovery(recovered.stores.chain, 1)
    assert recovery is not None
    newest = certificate(recovered, recovered.height + 1, epoch=1)
    verified = heads.certificate([], newest, recovery.raw)
    assert verified.checkpoint.size == FORK + 1
    with refused(Code.CERTIFICATE_INVALID):
        heads.certificate([], newest)
    heads.close()
    early.close()


def test_a_fresh_folder_of_protocol_3_shuts_out_release_1_1_0(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    vote = op.propose(ground_now(chain), ChangeProtocol(3, 2))
    raw = sign(chain.genesis.chain_id, [ADMIN], [vote], TIME_US + 60_000_000, bytes(16))
    chain.extend([(EntryKind.BLOCK, encode_body(TIME_US + 1, each)) for each in ([raw], [])])
    chain.stores.heads.note_newest(certificate(chain, chain.height + 1))
    chain.close()
    with survivor(tmp_path / "data") as source:
        begin_folder(tmp_path / "fresh", source.folder.genesis, FRESH, recovery_of(source), source)
    assert b", protocol 3\n" in (tmp_path / "fresh/folder").read_bytes()
