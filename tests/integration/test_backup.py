"""A backup taken while a running node receives writes is a valid chain."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.commands import answer
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, connect_sync
from twinledger.client import operations as op
from twinledger.consensus import NodeId
from twinledger.server.certifying import heads
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.maintenance.backup import restore_backup
from twinledger.server.maintenance.backup_folder import BackupFolder
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.heads.records import size_of

DEADLINE_S = 120.0


def save_profile(node: SingleNode) -> None:
    key = node.folder / "admin.key"
    Identity(node.admin.identity, node.key).save(key)
    replace(Profile.of_genesis(node.genesis), key=key).save(node.folder / "profile.toml")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    with SingleNode(tmp_path_factory.mktemp("node")) as node:
        save_profile(node)
        node.submit(node.transaction(op.create_twin("pump-7")))
        yield node


@contextmanager
def written_to(node: SingleNode) -> Iterator[None]:
    """Writes block after block until the context is left."""
    stop = threading.Event()

    def write() -> None:
        while not stop.is_set():
            raw = node.transaction(op.update_twin("pump-7", set={"flow": 1.0}))
            assert node.submit(raw, DEADLINE_S).receipt.outcome == "COMMITTED"

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join(DEADLINE_S)


def reaches(node: SingleNode, height: int) -> None:
    """Waits until the node knows that the height is committed."""
    deadline = time.monotonic() + DEADLINE_S
    while node.node.resources.stores.committed < height:
        assert time.monotonic() < deadline
        time.sleep(0.01)


def backed_up(node: SingleNode, out: Path) -> int:
    words = ["node", "backup", "--node", node.node_id, "--profile"]
    return int(answer(*words, node.folder / "profile.toml", out)["height"])


def test_what_was_just_acknowledged_is_in_the_backup(node: SingleNode, tmp_path: Path) -> None:
    """Nothing is written after it, so the log does not yet record that it is committed."""
    raw = node.transaction(op.update_twin("pump-7", set={"flow": 2.0}))
    height = node.submit(raw, DEADLINE_S).receipt.height
    assert backed_up(node, tmp_path / "backup") >= height


def test_what_was_just_certified_is_certified_in_the_backup(tmp_path: Path, monkeypatch) -> None:
    """A recovery begins at the backup's certificate, and a node stores its own only later."""
    monkeypatch.setattr(heads, "SAVE_S", 3_600)
    with SingleNode(tmp_path) as node:
        save_profile(node)
        admin = Identity(node.admin.identity, node.key)
        with connect_sync(profile=node.folder / "profile.toml", identity=admin) as ledger:
            height = ledger.submit(op.create_twin("pump-8"), certified=True).height
        backed_up(node, tmp_path / "backup")
    assert size_of(BackupFolder(tmp_path / "backup").newest_certificate or b"") > height


def test_a_backup_of_a_running_node_under_writes_is_a_sound_chain_without_rights(
    node: SingleNode, tmp_path: Path
) -> None:
    out, new = tmp_path / "backup", tmp_path / "new"
    with written_to(node):
        reaches(node, 40)
        first = backed_up(node, out)
        kept = {path.name: path.read_bytes() for path in (out / "blocks").iterdir()}
        reaches(node, first + 20)
        last = backed_up(node, out)
    assert 40 <= first < last
    for name, content in kept.items():
        assert (out / "blocks" / name).read_bytes() == content
    assert restore_backup(out, new, NodeId("other"), reserve_bytes=1 << 20) == last
    report = audit_folder(new)
    assert report.sound, report.findings.listed
    assert report.height == last
    names = {path.name for path in out.rglob("*")}
    assert not names & {"head.mark", "log.marker", "boot", "peers.json", "keys", "folder"}
    with DataFolder.open(new) as folder:
        stores = folder.open_stores()
        assert stores.head_mark is None
        assert stores.log.hard_state.vote is None
        ours = node.node.resources.stores.log
        assert stores.log.hash(stores.log.last_index()) == ours.hash(stores.log.last_index())
        stores.close()
