"""A snapshot replaces log and chain atomically, whenever the power fails."""

import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import plyvel
import pytest

from scripts.benchmark.chain import NODE, Chain
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.storage.snapshot_files import flip, remade
from twinledger.consensus import HardState, Index, Persist, Term
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.snapshots.fetching import SnapshotFetcher
from twinledger.server.storage.chain.records import header_key, receipts_key
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.log.store import LogStore
from twinledger.server.storage.snapshots import switch as snapshot_switch
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.switch import commit_switch, prepare_switch

pytestmark = pytest.mark.slow

VOTE = HardState(Term(7), NODE)


class PowerCutError(Exception):
    """A simulated power cut."""


@pytest.fixture
def behind(grown: Chain, tmp_path: Path) -> Path:
    """A node of the same chain that stopped at height 20, in a later term."""
    path = tmp_path / "behind"
    DataFolder.create(path, grown.genesis.raw, NODE, reserve_bytes=1 << 20)
    chain = Chain.open(path)
    chain.begin()
    entries = grown.stores.log.entries(Index(1), Index(21), 1 << 20)
    chain.stores.log.write(Persist(1, VOTE, None, entries, Index(20), ()))
    for entry in entries:
        chain.execute(entry)
    chain.close()
    return path


def prepared(grown: Chain, taken: SnapshotFiles, behind: Path) -> SnapshotFiles:
    files = SnapshotFolder(behind / "snapshots").incoming(taken.manifest_bytes)
    for number in range(len(taken.manifest.chunks)):
        files.keep(number, taken.chunk(number))
    prepare_switch(behind, grown.genesis.raw, files, check_room=None)
    return files


def state(path: Path) -> tuple[int, int, int, HardState]:
    """Opens a folder as a node does; returns its height, first and last index, term and vote."""
    chain = Chain.open(path)
    log = chain.stores.log
    observed = (chain.height, int(log.oldest), int(log.last_index()), log.hard_state)
    chain.close()
    return observed


OLD = (20, 1, 20, VOTE)
NEW = (120, 121, 120, VOTE)


def test_nothing_changes_before_the_decision(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    prepared(grown, taken, behind)
    assert state(behind) == OLD
    assert not (behind / "chain.new").exists(), "and a start gives its room back"


def test_after_the_decision_the_folder_is_the_snapshot_s(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    assert state(behind) == NEW
    assert state(behind) == NEW, "and stays it"
    left = {path.name for path in behind.iterdir()}
    assert not left & {"installing", "chain.new"}


def cut_in(name: str, owner: Any = snapshot_switch) -> Callable[[pytest.MonkeyPatch], None]:
    def arm(patch: pytest.MonkeyPatch) -> None:
        def cut(*_: object, **__: object) -> None:
            raise PowerCutError

        patch.setattr(owner, name, cut)

    return arm


def cut_after(owner: Any, name: str) -> Callable[[pytest.MonkeyPatch], None]:
    def arm(patch: pytest.MonkeyPatch) -> None:
        real = getattr(owner, name)

        def then_cut(*arguments: Any, **options: Any) -> None:
            real(*arguments, **options)
            raise PowerCutError

        patch.setattr(owner, name, then_cut)

    return arm


POINTS = {
    "before the log": cut_in("restart", LogStore),
    "after the log": cut_after(LogStore, "restart"),
    "when the old chain is gone": cut_after(shutil, "rmtree"),
    "when the new chain is there": cut_after(Path, "rename"),
    "before the end": cut_in("sync_directory"),
}


@pytest.mark.parametrize("point", POINTS)
def test_the_switch_resumes_after_a_power_cut_that_follows_the_decision(
    point: str, grown: Chain, taken: SnapshotFiles, behind: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    with monkeypatch.context() as patch, DataFolder.open(behind) as folder:
        POINTS[point](patch)
        with pytest.raises(PowerCutError):
            folder.open_stores()
    assert state(behind) == NEW


def test_the_switch_resumes_after_a_power_cut_between_log_and_marker(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    marker = (behind / "log.marker").read_bytes()
    position = Position(Index(120), Term(taken.manifest.term), taken.manifest.entry_hash)
    LogStore.restart(behind / "log", behind / "log.marker", grown.genesis.chain_id, position)
    (behind / "log.marker").write_bytes(marker)
    assert state(behind) == NEW


def test_a_snapshot_that_does_not_verify_leaves_the_folder_as_it_was(
    grown: Chain, taken: SnapshotFiles, behind: Path, tmp_path: Path
) -> None:
    files = remade(taken, tmp_path, flip(receipts_key(60)))
    with refused(Code.SNAPSHOT_INVALID):
        prepare_switch(behind, grown.genesis.raw, files, check_room=None)
    assert state(behind) == OLD


@looped
async def test_one_whose_chain_would_fill_the_disk_is_given_up(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    """Otherwise the node would stop, and again at the next start, which has all of it already."""
    room = [True] * 3
    folder = SimpleNamespace(
        path=behind,
        chain_id=grown.genesis.chain_id,
        genesis=grown.genesis.raw,
        snapshots=SnapshotFolder(behind / "snapshots", lambda: not room or not room.pop()),
    )
    with ThreadPoolExecutor(1) as thread:
        anything = cast("Any", None)
        fetching = SnapshotFetcher(anything, cast("Any", folder), thread, thread)
        with refused(Code.DISK_LOW):
            await fetching._install(anything, taken)
    assert not (behind / "chain.new").exists()
    assert state(behind) == OLD


def test_a_lost_chain_is_rebuilt_from_the_nodes_own_snapshot(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    assert state(behind) == NEW
    shutil.rmtree(behind / "chain")
    assert state(behind) == NEW
    shutil.rmtree(behind / "chain")
    shutil.rmtree(behind / "snapshots")
    with pytest.raises(LedgerError, match="no longer reaches back") as raised:
        state(behind)
    assert raised.value.code is Code.DATA_DAMAGED


def test_a_chain_with_a_hole_is_rebuilt_from_the_nodes_own_snapshot(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    assert state(behind) == NEW
    with plyvel.DB(str(behind / "chain")) as database:
        database.delete(header_key(110))
    chain = Chain.open(behind)
    assert (chain.height, chain.stores.chain.header(110)) == (120, grown.stores.chain.header(110))
    chain.close()


def test_a_crash_while_a_chain_with_a_hole_is_deleted_leaves_a_folder_that_starts(
    grown: Chain, taken: SnapshotFiles, behind: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    assert state(behind) == NEW
    with plyvel.DB(str(behind / "chain")) as database:
        database.delete(header_key(110))
    rmtree = shutil.rmtree

    def half(path: Path, **options: bool) -> None:
        if path.name in ("chain", "chain.old"):
            (path / "CURRENT").unlink()
            raise KeyboardInterrupt
        rmtree(path, ignore_errors=options.get("ignore_errors", False))

    with monkeypatch.context() as patch, DataFolder.open(behind) as folder:
        patch.setattr(shutil, "rmtree", half)
        with pytest.raises(KeyboardInterrupt):
            folder.open_stores()
    assert state(behind) == NEW


def test_a_linked_chain_with_a_hole_is_left_to_the_operator(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    assert state(behind) == NEW
    (behind / "chain").symlink_to((behind / "chain").rename(behind.with_name("elsewhere")))
    with plyvel.DB(str(behind / "chain")) as database:
        database.delete(header_key(110))
    with DataFolder.open(behind) as folder, pytest.raises(LedgerError, match="is a link"):
        folder.open_stores()
    (behind / "chain").unlink()
    assert state(behind) == NEW


def test_consensus_gets_the_snapshot_that_replaces_the_log(
    grown: Chain, taken: SnapshotFiles, behind: Path
) -> None:
    commit_switch(behind, prepared(grown, taken, behind))
    chain = Chain.open(behind)
    snapshot = chain.stores.log.snapshot()
    assert snapshot is not None
    assert (snapshot.index, snapshot.data) == (120, taken.manifest.id)
    assert chain.stores.log.hash(Index(120)) == grown.stores.log.hash(Index(120))
    chain.close()
