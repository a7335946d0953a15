"""Content through the life of a consortium: snapshots, new keys, removal, replacement, recovery."""

import asyncio
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.content.holders import (
    AUTHOR,
    FILE,
    OUTSIDER,
    READER,
    THIRD,
    TRAILING,
    Holders,
    attach,
    code_of,
    readers,
    running_holders,
    states,
    until,
)
from tests.support.cli.commands import answer, refusal, vote_out
from tests.support.nodes.joining import make_join
from tests.support.nodes.membership import Membership, of_operator
from tests.support.storage.disks import on_disk
from twinledger.client import Code, Profile, connect, connect_sync
from twinledger.client import operations as op
from twinledger.devnet.process import NodeProcess
from twinledger.server.maintenance import key_rotation
from twinledger.system.credentials.key_files import passphrase_of_environment
from twinledger.system.credentials.node_keys import WITNESS

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]

MARKER = "marker-77c1e0b94d"


@pytest.fixture
def holders(tmp_path: Path) -> Iterator[Holders]:
    with running_holders(tmp_path) as running:
        yield running


def stalled_at_reader(holders: Holders) -> str:
    """Returns a twin whose file the reader has in part. The author's node must be stalling."""
    twin_id = holders.new_twin()
    attach(holders, twin_id, READER, copies=1)
    holders.await_stalled(READER, twin_id)
    return twin_id


def erased_price(holders: Holders, *others: str) -> str:
    """Returns a twin with an erased value, once the author's node keeps all confirmations."""
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        author.content.set(twin_id, {"price": MARKER}, readers=readers(*others))
        author.content.erase(twin_id, "price")
    store = holders.store(AUTHOR)
    until(lambda: set(store.kept_statements(twin_id, "reported/price")) == set(others))
    return twin_id


def snapshot_height(holders: Holders, member: str) -> int:
    heights = re.findall(r"took a snapshot.*?height\D+(\d+)", holders.log(member))
    return max(map(int, heights), default=0)


def move_content(old: Path, new: Path) -> None:
    for name in ("content", "content-keys"):
        shutil.move(old / name, new / name)


def test_a_header_that_arrives_after_the_confirmation_of_its_erasure_is_never_written(holders):
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        with holders.fault(AUTHOR, "late"):
            attach(holders, twin_id, READER, copies=1)
            until((holders.folder(AUTHOR) / "withheld").exists)
            author.content.erase(twin_id, "scan")
            until(lambda: states(author, twin_id)[READER] == "destroyed")
        time.sleep(2)
    assert not (holders.folder(READER) / "content-keys").exists()


def test_a_node_that_installs_a_snapshot_resumes_fetches_and_destroys_as_the_state_says(tmp_path):
    with running_holders(tmp_path, storage={"snapshot_every": 20}) as holders:
        kept, erased, later = (holders.new_twin() for _ in range(3))
        attach(holders, kept, READER)
        attach(holders, erased, READER)
        with holders.fault(AUTHOR, "stall"):
            resumed = stalled_at_reader(holders)
            holders.kill(READER)
        attach(holders, later, READER, copies=1)
        with holders.client(AUTHOR) as author:
            author.content.erase(erased, "scan")
            missed = author.status().applied_height + TRAILING
            while min(snapshot_height(holders, m) for m in (AUTHOR, THIRD, OUTSIDER)) <= missed:
                author.submit(op.update_twin(kept, set={"flow": 1}), public=True)
            for _ in range(20):  # meanwhile it is certified and offered
                author.submit(op.update_twin(kept, set={"flow": 1}), public=True)
            holders.up()
            holders.await_file(READER, resumed)
            holders.await_file(READER, later)
            until(lambda: states(author, erased)[READER] == "destroyed")
        assert "replacing the log with a snapshot" in holders.log(READER)
        assert holders.items(READER, erased) == []
        starts = holders.served(AUTHOR, resumed)  # a transfer may break off and resume again
        assert min(starts[starts.index((READER, 2)) :]) == (READER, 2)
        assert holders.served(AUTHOR, kept) == [(READER, 0)]


def test_transfers_and_confirmations_outlast_new_certificates_and_witness_keys(holders):
    layout, erased = holders.devnet.layout, erased_price(holders, THIRD)

    def rotate(member: str, *, certificate: bool) -> None:
        inputs = (*of_operator(layout, layout.node(f"{member}-1")), passphrase_of_environment)
        if certificate:
            key_rotation.rotate(*inputs, valid_days=730, drop_old=False)
        else:
            key_rotation.rotate_signing(*inputs, [WITNESS])

    with holders.fault(AUTHOR, "stall"):
        twin_id = stalled_at_reader(holders)
        for member in (AUTHOR, READER, AUTHOR, READER):
            rotate(member, certificate=True)
    holders.await_file(READER, twin_id)

    def kept() -> object:
        return holders.store(AUTHOR).kept_statements(erased, "reported/price")[THIRD]

    for _ in range(2):  # the ledger then has forgotten the key of the first confirmation
        before = kept()
        rotate(THIRD, certificate=False)
        until(lambda: kept() != before)  # noqa: B023 - called at once
    holders.kill(THIRD)
    with holders.client(OUTSIDER) as outsider:
        until(lambda: states(outsider, erased)[THIRD] == "destroyed")


def test_a_member_that_is_voted_out_gets_no_more_and_what_it_alone_held_is_lost(holders):
    layout, alone = holders.devnet.layout, "pump-alone"
    erased = erased_price(holders, READER)
    with holders.client(READER) as leaving, holders.fault(AUTHOR, "stall"):
        leaving.submit(op.create_twin(alone))
        with holders.fault(READER, "stall"):
            leaving.content.attach(alone, FILE, name="scan", readers=readers(THIRD), copies=1)
            holders.await_stalled(THIRD, alone)
            twin_id = stalled_at_reader(holders)
            others = [node for node in layout.nodes if node.member != READER]
            asyncio.run(vote_out(layout, READER, others))
            with holders.client(THIRD) as third, holders.client(AUTHOR) as author:
                until(lambda: states(third, alone)[READER] == "left")
                until(lambda: states(author, twin_id)[READER] == "left")
    with holders.client(THIRD) as third:

        def read() -> bytes:
            return b"".join(third.content.stream(alone, "scan"))

        until(lambda: code_of(read) is Code.CONTENT_LOST)
        until(lambda: "no remaining member has: 1" in holders.warnings(THIRD))
        until(lambda: states(third, erased)[READER] == "destroyed")
    assert len(holders.stored(READER, twin_id)) < len(FILE)


def test_a_replaced_node_fetches_what_others_hold_and_keeps_what_is_moved_to_it(holders):
    layout, alone = holders.devnet.layout, holders.new_twin()
    erased = holders.new_twin()
    attach(holders, alone)
    attach(holders, erased, READER)
    with holders.client(READER) as reader:
        reader.submit(op.create_twin("theirs"))
        both = [layout.identity(f"{member}/admin") for member in (AUTHOR, READER)]
        reader.submit(op.transfer_twin(erased, READER), authors=both)
        holders.kill(AUTHOR)
        reader.content.set("theirs", {"price": MARKER}, readers=readers(AUTHOR), copies=1)
        reader.content.erase(erased, "scan")
    successor = layout.path / "nodes" / f"{AUTHOR}-2"
    successor.mkdir()
    move_content(holders.folder(AUTHOR), successor)

    async def replace_node() -> None:
        identity = layout.identity(f"{READER}/admin")
        async with connect(profile=layout.profile, identity=identity) as ledger:
            membership = Membership(holders.devnet, ledger)
            await membership.voting(
                *await membership.replace(layout.node(f"{AUTHOR}-1"), suffix="2")
            )

    try:
        asyncio.run(replace_node())
        identity = layout.identity(f"{AUTHOR}/admin")
        with connect_sync(profile=layout.profile, identity=identity) as author:
            until(lambda: states(author, "theirs") == {AUTHOR: "holds", READER: "holds"})
            until(lambda: states(author, erased) == {AUTHOR: "destroyed", READER: "destroyed"})
            assert b"".join(author.content.stream(alone, "scan")) == FILE
        assert erased.encode() not in on_disk(successor / "content-keys")
    finally:
        NodeProcess(successor).kill()


def test_a_recovery_copies_only_own_content_and_then_every_holder_has_it_again(holders, tmp_path):
    layout, twin_id = holders.devnet.layout, holders.new_twin()
    attach(holders, twin_id, READER)
    with holders.client(AUTHOR) as author:
        until(lambda: states(author, twin_id) == {AUTHOR: "holds", READER: "holds"})
    holders.devnet.down()
    survivor, keys = holders.folder(AUTHOR), layout.path / "keys"
    statement, recovery, profile = (tmp_path / name for name in ("stated", "file", "profile.toml"))
    recover, config = ("consortium", "recover"), ("--config", survivor / "node.toml")
    members = (AUTHOR, READER, THIRD)
    answer(*recover, "statement", *config, "--out", statement)
    joins = [word for each in members for word in ("--join", make_join(each, keys, tmp_path))]
    answer(*recover, "draft", recovery, *config, "--statement", statement, *joins)
    for member in members:
        answer(*recover, "sign", recovery, "--key", keys / f"{member}.admin.key")
    apply = (*recover, "apply", recovery, "--genesis", layout.genesis, "--dir")
    answer(*apply, tmp_path / THIRD, "--data", survivor / "data")
    assert not (tmp_path / THIRD / "content-keys").exists()
    assert refusal(*apply, tmp_path / READER, "--data", survivor / "data") == "BAD_REQUEST"
    answer(*apply, tmp_path / READER, "--no-content")
    # Without --data, so the only copy waits for its node to catch up.
    answer(*apply, tmp_path / AUTHOR, "--content", survivor / "node.toml")
    answer(*recover, "profile", recovery, "--out", profile)
    nodes = [NodeProcess(tmp_path / member) for member in members]
    try:
        for node in nodes:
            node.start()
        identity = layout.identity(f"{READER}/admin")
        with connect_sync(profile=Profile.load(profile), identity=identity) as reader:
            until(lambda: states(reader, twin_id) == {AUTHOR: "holds", READER: "holds"})
            assert b"".join(reader.content.stream(twin_id, "scan")) == FILE
    finally:
        for node in nodes:
            node.kill()


def test_no_backup_shows_a_value_or_its_key_in_clear_nor_does_its_restored_folder(
    holders, tmp_path, monkeypatch
):
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open sesame")
    layout, twin_id, out = holders.devnet.layout, holders.new_twin(), tmp_path / "backups"
    out.mkdir()
    with holders.client(AUTHOR) as author:
        author.twins.update(twin_id, set={"label": "a public label"})
        author.content.set(twin_id, {"price": MARKER}, readers=readers(READER))
        until(lambda: states(author, twin_id) == {AUTHOR: "holds", READER: "holds"})
        (item,) = holders.items(AUTHOR, twin_id)
        header = holders.store(AUTHOR).open(item.reference).header
        keys = [
            path.read_bytes()[-32:]
            for member in (AUTHOR, READER)
            for path in holders.folder(member).glob("content-keys/**/*.key")
        ]
        answer("node", "backup", "--node", f"{AUTHOR}-1", "--devnet", layout.path, out / "live")
        holders.kill(READER)
        answer("node", "backup", holders.folder(READER) / "data", out / "offline")
        author.content.erase(twin_id, "price")
        holders.up()
        until(lambda: states(author, twin_id) == {AUTHOR: "destroyed", READER: "destroyed"})
    holders.devnet.down()
    for name in ("live", "offline"):
        new = ("--id", "other", "--dir", out / f"{name}-data", "--no-content")
        answer("node", "restore", out / name, *new)
        answer("node", "audit", out / f"{name}-data")
    answer("node", "audit", holders.folder(READER) / "data")
    assert len(keys) == 2
    for folder in (*out.iterdir(), layout.path):
        disk = on_disk(folder)
        assert b"a public label" in disk, "the search would not find it"
        assert not any(s in disk for s in (MARKER.encode(), header.salt, header.chunks, *keys))
