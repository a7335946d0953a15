"""A mirror stores no block that the members did not certify, and its check finds forged records."""

import json
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.commands import answer, invoke, refusal, run
from tests.support.cli.user import until
from tests.support.client.fake_node import Refusal
from tests.support.mirror.followed import Followed, create, node_in
from tests.support.nodes.lying_node import LyingNode, honest, nothing
from tests.support.nodes.rpcs import CLIENT_FILES, methods_of
from twinledger.client import Code, Profile
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.states import PastState
from twinledger.mirror.following import intake
from twinledger.v1.ledger_service_pb2 import ProveRequest
from twinledger.v1.mirror_service_pb2 import ConfirmArchivedRequest

HEIGHT = 4
BLOCKS = "MirrorService.StreamCertifiedBlocks"
STATE = "MirrorService.StreamState"


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LyingNode]:
    with node_in(tmp_path_factory.mktemp("liar")) as node:
        assert create(node, "a", "b", "c") == HEIGHT
        with LyingNode(node, methods_of(CLIENT_FILES)) as lying:
            yield lying


@pytest.fixture
def liar(proxy: LyingNode) -> Iterator[LyingNode]:
    yield proxy
    proxy.lie, proxy.refuse = honest, nothing


@pytest.fixture
def mirror(liar: LyingNode, tmp_path: Path) -> Iterator[Followed]:
    profile = Profile.load(liar.node.folder / "profile.toml")
    nodes = (replace(profile.nodes[0], client_address=liar.address),)
    # With a profile of a later height, no head leads the mirror to the node's true address.
    replace(profile, nodes=nodes, height=1 << 40).save(tmp_path / "profile.toml")
    followed = Followed(tmp_path / "profile.toml", tmp_path / "mirror")
    with closing(followed.database):
        yield followed


def lie(liar: LyingNode, forgeries: dict[str, Callable[[Any], object]]) -> None:
    def forged(method: str, message: Any) -> Any:
        if method in forgeries:
            forgeries[method](message)
        return message

    liar.lie = forged


def drop_transaction(message: Any) -> None:
    del message.parts[3].body.transactions[0]


def swap_receipt(message: Any) -> None:
    message.parts[3].body.receipts[0] = message.parts[2].body.receipts[0]


def skip_block(message: Any) -> None:
    del message.parts[3]


def empty_block(part: Any) -> BlockHeader:
    header = BlockHeader.decode(part.header)
    header = replace(header, transactions_root=EMPTY_ROOT, receipts_root=EMPTY_ROOT)
    part.header = header.encode()
    part.body.Clear()
    return header


def empty_one_block(message: Any) -> None:
    empty_block(message.parts[3])


def rewrite_the_chain(message: Any) -> None:
    """Leaves every hash and root right, so that only the certificate contradicts it."""
    parent, newest = empty_block(message.parts[3]), message.parts[4]
    newest.header = replace(BlockHeader.decode(newest.header), parent_hash=parent.hash()).encode()


def withhold_changes(message: Any) -> None:
    for part in message.parts:
        part.ClearField("changes")


def drop_twin(records: Any) -> None:
    for index in reversed(range(len(records))):
        if b"/c/" in records[index].key + b"/":
            del records[index]


@pytest.mark.parametrize(
    "forge", [drop_transaction, swap_receipt, skip_block, empty_one_block, rewrite_the_chain]
)
def test_a_forged_block_is_refused_with_its_whole_batch(liar, mirror: Followed, forge):
    lie(liar, {BLOCKS: forge})
    with mirror:
        assert mirror.waits_with(Code.ANSWER_UNPROVEN).history_height is None
        liar.lie = honest
        mirror.reaches(HEIGHT)
        assert mirror.twins() == ["a", "b", "c"]


def test_a_checkpoint_that_the_members_did_not_sign_is_not_stored(liar, mirror: Followed):
    def forge(message: Any) -> None:
        message.checkpoint = message.checkpoint.replace(b"\n5\n", b"\n4\n")

    lie(liar, {BLOCKS: forge})
    with mirror:
        mirror.reaches(HEIGHT)
        assert mirror.column("SELECT checkpoint FROM mirror") == [None]


def test_a_forged_state_is_never_served(liar, mirror: Followed):
    lie(liar, {BLOCKS: withhold_changes, STATE: lambda message: drop_twin(message.records)})
    with mirror:
        progress = mirror.waits_with(Code.STATE_MISMATCH)
        assert (progress.height, progress.history_height) == (None, HEIGHT)
        assert refusal("mirror", "check", *mirror.where) == "MIRROR_NOT_READY"
        lie(liar, {BLOCKS: withhold_changes})
        mirror.reaches(HEIGHT)
        assert mirror.twins() == ["a", "b", "c"]


def test_forged_changes_are_found_by_the_check_and_repaired_without_touching_history(
    liar, mirror: Followed
):
    lie(liar, {BLOCKS: lambda message: drop_twin(message.parts[4].changes.records)})
    with mirror:
        mirror.reaches(HEIGHT)
        done = run("mirror", "check", *mirror.where)
        assert (done.exit_code, json.loads(done.stderr)["code"]) == (1, "MIRROR_DAMAGED")
        assert "records" in {each["table"] for each in json.loads(done.stdout)["findings"]}
        assert refusal("mirror", "check", "--repair", *mirror.where) == "DATABASE_IN_USE"
    assert answer("mirror", "check", "--repair", *mirror.where)["removed"] == "state"
    assert mirror.column("SELECT count(*) FROM transactions") == [3]
    liar.lie = honest
    with mirror:
        mirror.reaches(HEIGHT)
    assert answer("mirror", "check", "--repair", *mirror.where)["removed"] is None
    assert answer("mirror", "check", *mirror.where)["certified_by"] == ["utility"]


def test_a_database_that_agrees_with_an_uncertified_header_fails_the_check(mirror: Followed):
    with mirror:
        mirror.reaches(HEIGHT)
    with closing(sqlite3.connect(mirror.folder / "mirror.sqlite")) as connection, connection:
        ((raw,),) = connection.execute("SELECT header FROM blocks WHERE height = ?", [HEIGHT])
        forged = replace(BlockHeader.decode(raw), term=99)
        connection.execute(
            "UPDATE blocks SET header = ?, hash = ? WHERE height = ?",
            [forged.encode(), forged.hash().hex(), HEIGHT],
        )
    done = run("mirror", "check", *mirror.where)
    problems = [each["problem"] for each in json.loads(done.stdout)["findings"]]
    assert (done.exit_code, problems) == (1, ["is not a block that the members certified"])
    assert answer("mirror", "check", "--repair", *mirror.where)["removed"] == "everything"
    with mirror:
        mirror.reaches(HEIGHT)
    assert answer("mirror", "check", *mirror.where)["findings"] == []


# A real node prunes only after minutes, so here the proxy pretends to.


def test_it_confirms_the_blocks_that_it_has_stored(
    liar, mirror: Followed, monkeypatch: pytest.MonkeyPatch
):
    def note(method: str, request: bytes) -> None:
        if method == "MirrorService.ConfirmArchived":
            confirmed.append(ConfirmArchivedRequest.FromString(request))

    confirmed: list[ConfirmArchivedRequest] = []
    liar.refuse = note
    monkeypatch.setattr(intake, "_CONFIRM_SECONDS", 0.05)
    with mirror:
        until(lambda: confirmed, "a confirmation")
        newest = mirror.column("SELECT hash FROM blocks ORDER BY height")[-1]
    assert (confirmed[0].height, confirmed[0].header_hash.hex()) == (HEIGHT, newest)


def test_it_starts_from_a_node_that_has_pruned_bodies(liar, mirror: Followed):
    def prune(message: Any) -> None:
        withhold_changes(message)
        for part in message.parts[:HEIGHT]:
            part.ClearField("body")

    lie(liar, {BLOCKS: prune})
    with mirror:
        mirror.reaches(HEIGHT)
        assert mirror.twins() == ["a", "b", "c"]
        assert mirror.column("SELECT twin_id FROM updates") == ["c"]


def test_a_repair_never_deletes_history_that_the_node_has_pruned(liar, mirror: Followed):
    def pruned(method: str, request: bytes) -> Refusal | None:
        is_body = method.endswith("Prove") and ProveRequest.FromString(request).HasField("block")
        return Refusal(Code.PRUNED) if is_body else None

    with mirror:
        mirror.reaches(HEIGHT)
    with closing(sqlite3.connect(mirror.folder / "mirror.sqlite")) as connection, connection:
        connection.execute("DELETE FROM updates WHERE twin_id = 'b'")
    liar.refuse = pruned
    assert refusal("mirror", "check", "--repair", *mirror.where) == "ARCHIVE_AT_RISK"
    assert mirror.column("SELECT count(*) FROM transactions") == [3]


def follow_without_a_body(liar, mirror: Followed, height: int, *statements: str) -> None:
    """Has the mirror get all changes but not one block's body, and then damages its tables."""
    lie(liar, {BLOCKS: lambda message: message.parts[height].ClearField("body")})
    with mirror:
        mirror.reaches(HEIGHT)
    with closing(sqlite3.connect(mirror.folder / "mirror.sqlite")) as connection, connection:
        for statement in statements:
            assert connection.execute(statement).rowcount


def test_a_repair_keeps_blocks_before_a_gap_that_the_node_has_pruned(liar, mirror: Followed):
    def pruned(method: str, request: bytes) -> Refusal | None:
        asked = ProveRequest.FromString(request) if method.endswith("Prove") else ProveRequest()
        return Refusal(Code.PRUNED) if asked.HasField("block") and asked.block.height < 4 else None

    follow_without_a_body(liar, mirror, 3, "DELETE FROM updates WHERE twin_id = 'c'")
    liar.refuse = pruned
    assert refusal("mirror", "check", "--repair", *mirror.where) == "ARCHIVE_AT_RISK"
    assert mirror.column("SELECT height FROM transactions ORDER BY height") == [2, 4]


def test_a_repair_says_which_heights_it_replayed_and_which_it_had_to_leave(liar, mirror: Followed):
    damage = (
        "DELETE FROM record_versions WHERE height IN (2, 3) AND CAST(key AS TEXT) LIKE 'twin/%'"
    )
    follow_without_a_body(liar, mirror, 3, damage, "DELETE FROM twins WHERE twin_id = 'a'")
    done = invoke("mirror", "check", "--repair", *mirror.where)
    assert done.exit_code == 1
    assert "Replaced the versions of 1 height (2) by a replay.\nRemoved the state" in done.stdout
    assert "ARCHIVE_AT_RISK: The versions of 2 heights (3 to 4) were left" in done.stderr
    assert mirror.column("SELECT last_height FROM version_ranges") == [HEIGHT]
    report = json.loads(run("mirror", "check", "--repair", *mirror.where).stdout)
    assert (report["removed"], report["damaged_heights"]) == (None, [[3, 4]])


def follow_from_a_snapshot(liar, mirror: Followed, statement: str) -> None:
    """Has the mirror begin with a copy of the state of block 3, and then damages its tables."""

    def pruned(method: str, request: bytes) -> Refusal | None:
        asked = ProveRequest.FromString(request) if method.endswith("Prove") else ProveRequest()
        return Refusal(Code.PRUNED) if asked.HasField("block") and asked.block.height < 4 else None

    def without_old_bodies(message: Any) -> None:
        for part in message.parts[:HEIGHT] if len(message.parts) > HEIGHT else ():
            part.ClearField("body")

    lie(liar, {BLOCKS: without_old_bodies})
    liar.refuse = pruned
    with mirror:
        mirror.reaches(HEIGHT)
    with closing(sqlite3.connect(mirror.folder / "mirror.sqlite")) as connection, connection:
        with mirror.database.reading(None) as snapshot:
            copied = list(PastState(snapshot, range(HEIGHT + 1), 3).scan(b""))
        connection.execute("DELETE FROM record_versions WHERE height < 4")
        connection.executemany("INSERT INTO record_versions VALUES (?, 3, ?)", copied)
        connection.execute("UPDATE version_ranges SET first_height = 3")
        assert connection.execute(statement).rowcount


def test_a_refused_repair_after_a_snapshot_says_what_is_at_risk_and_how_to_go_on(liar, mirror):
    follow_from_a_snapshot(liar, mirror, "DELETE FROM updates WHERE twin_id = 'c'")
    done = invoke("mirror", "check", "--repair", *mirror.where)
    text = " ".join(done.stderr.split())
    assert (done.exit_code, text.partition(":")[0]) == (1, "Error ARCHIVE_AT_RISK")
    assert "get its transactions back, but could no longer prove earlier states" in text
    assert "move its file away, or name another with --database" in text

    (mirror.folder / "mirror.sqlite").rename(mirror.folder / "old.sqlite")
    mirror.database.close()
    with mirror:
        mirror.reaches(HEIGHT)
        assert mirror.twins() == ["a", "b", "c"]


@pytest.mark.full
def test_a_past_that_stays_false_does_not_spoil_the_heights_after_the_repair(liar, mirror):
    damage = "DELETE FROM record_versions WHERE height = 3 AND CAST(key AS TEXT) = 'twin/a'"
    follow_from_a_snapshot(liar, mirror, damage)
    report = json.loads(run("mirror", "check", "--repair", *mirror.where).stdout)
    assert (report["removed"], report["damaged_heights"]) == ("state", [[3, 4]])
    with mirror:
        mirror.reaches(HEIGHT)
        with mirror.database.reading(None) as snapshot:
            newest = dict(PastState(snapshot, range(3, HEIGHT + 1), HEIGHT).scan(b""))
            assert newest == dict(StoredState(snapshot).scan(b""))
    assert json.loads(run("mirror", "check", "--repair", *mirror.where).stdout)["removed"] is None
