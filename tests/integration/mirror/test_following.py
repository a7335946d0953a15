"""A mirror follows its node through outages, gaps, lost files and recoveries."""

import asyncio
import copy
import logging
import os
import shutil
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import psycopg
import pytest

from tests.support.cli.commands import answer
from tests.support.cli.user import WITHIN_S, until
from tests.support.ledger.refusals import refused
from tests.support.mirror.followed import Followed, create, node_in, write
from tests.support.nodes.single_node import SingleNode, free_address
from tests.support.servers.postgres import Postgres
from twinledger.client import Code, Identity, LedgerError, Profile, Role, connect_sync, proofs
from twinledger.client import operations as op
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.roots import open_scratch
from twinledger.mirror.database.versions import checkpoints, upkeep
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following import follower as follower_module
from twinledger.mirror.following import intake, link
from twinledger.mirror.following.backlog import Backlog
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.intake import BlockIntake
from twinledger.mirror.following.progress import Phase
from twinledger.mirror.following.storing import Store
from twinledger.mirror.reading import contents
from twinledger.mirror.reading.mirror import Mirror
from twinledger.system.files import platform
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.mirror_service_pb2 import StreamCertifiedBlocksResponse


@pytest.fixture
def node(tmp_path: Path) -> Iterator[SingleNode]:
    with node_in(tmp_path / "node") as running:
        yield running


def mirror_of(node: SingleNode, database: str | None = None) -> Followed:
    return Followed(node.folder / "profile.toml", node.folder.with_name("mirror"), database)


def warnings_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Returns the first word of each of the mirror's warnings."""
    records = (each for each in caplog.records if each.name.startswith("twinledger.mirror"))
    return [each.getMessage().split()[0] for each in records if each.levelno >= logging.WARNING]


def test_it_stores_each_block_once_with_its_signers_and_the_nodes_checkpoint(node: SingleNode):
    create(node, "a")
    with mirror_of(node) as mirror:
        mirror.reaches(create(node, "b"))
    height = create(node, "c", "d")
    with mirror:
        assert mirror.run(mirror.follower.wait_beyond(height - 1)) == height
        progress = mirror.reaches(height)
        assert (progress.caught_up, progress.lag, progress.errors) == (True, 0, 0)
        assert mirror.twins() == ["a", "b", "c", "d"]
        assert mirror.column("SELECT height FROM blocks ORDER BY height") == [*range(height + 1)]
        assert mirror.column("SELECT DISTINCT certified_by FROM blocks") == ["utility"]
        assert head_of(*mirror.column("SELECT checkpoint FROM mirror")).height == height


def test_it_follows_without_room_for_a_tree_and_stores_that_later(node, caplog, monkeypatch):
    def full_scratch():
        (scratch := open_scratch()).execute("PRAGMA max_page_count = 1")
        return closing(scratch)

    for name in ("SETTLED_KEYS_MIN", "PENDING_KEYS_MIN", "EFFORT_MAX"):
        monkeypatch.setattr(checkpoints, name, 1)
    monkeypatch.setattr(intake, "_TREES_RETRY_SECONDS", 0)
    monkeypatch.setattr(intake, "_IDLE_SECONDS", 0.05)
    lacking = "SELECT height FROM version_checkpoints WHERE pending IS NULL"
    with mirror_of(node) as mirror:
        with monkeypatch.context() as patch:
            patch.setattr(upkeep, "scratch_database", full_scratch)
            create(node, "a")
            until(lambda: "cannot store the tree" in caplog.text, "the warning")
            assert mirror.reaches(create(node, "b")).errors == 0
            assert mirror.column(lacking)
        until(lambda: not mirror.column(lacking), "the trees")
        assert mirror.column("SELECT node FROM tree_pages")


def test_it_starts_without_its_node_serves_what_it_has_and_says_so_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
):
    node = node_in(tmp_path / "node")
    with node, mirror_of(node) as mirror:
        height = mirror.reaches(create(node, "a")).height
    caplog.clear()
    with monkeypatch.context() as impatient:
        impatient.setattr(link, "CALL_SECONDS", 0.1)
        with mirror:
            progress = mirror.until(lambda now: now.errors >= 3)
            assert (progress.phase, progress.height, progress.node) == (Phase.WAITING, height, None)
            assert warnings_in(caplog) == ["CONNECTION_LOST:"]
            assert mirror.twins() == ["a"]
            impatient.undo()
            with node:
                assert mirror.reaches(create(node, "b")).node is not None
            mirror.until(lambda now: now.node is None)
            with refused(Code.CONNECTION_LOST):
                mirror.run(mirror.follower.ledger())


async def ask_at_start(mirror: Followed) -> int:
    """Asks a follower for its node's height before it has begun to connect."""
    follower = Follower(mirror.database, mirror.source, mirror.folder)
    await follower.open()
    running = asyncio.create_task(follower.run())
    try:
        ledger = await follower.ledger()
        return await ledger.linearize()
    finally:
        await cancel_and_wait(running)
        await follower.close()
        mirror.database.close()


def test_a_request_at_its_start_waits_for_the_connection_to_its_node(node: SingleNode):
    height = create(node, "a")
    assert asyncio.run(ask_at_start(mirror_of(node))) == height


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_reader_who_was_removed_while_it_was_stopped_gets_no_private_value(
    node: SingleNode, monkeypatch: pytest.MonkeyPatch, is_removed: bool
):
    reader, followed = Identity.generate("utility/reader"), mirror_of(node)
    readers = [f"identity:{reader.name}", f"identity:{node.admin.identity}"]
    append = Store.append

    async def late(*arguments):
        await asyncio.sleep(0.5)  # a mirror that does not wait for its blocks answers meanwhile
        return await append(*arguments)

    with connect_sync(
        profile=followed.source.profile(), identity=followed.source.identity
    ) as ledger:
        admission = op.admit_identity(reader.name, reader.public_key, Role.OPERATOR)
        ledger.submit(admission, op.create_twin("a"))
        with followed:
            followed.reaches(ledger.content.set("a", {"price": 7}, readers=readers).height)
        (record,) = ledger.content.find("a")
        if is_removed:
            ledger.content.unshare("a", "price", readers[:1])
            create(node, "certified")
    monkeypatch.setattr(Store, "append", late)
    monkeypatch.setattr(contents, "ASKING_S", 60)
    with followed, closing(Mirror(followed.database, followed.follower)) as mirror:
        (detail,) = followed.run(contents.open_all(mirror, reader.name, [record]))
    assert (detail.value, detail.refusal) == ((None, "NOT_A_READER") if is_removed else (7, None))


def test_a_mirror_whose_clock_is_a_year_ahead_goes_by_the_signatures_of_an_idle_ledger(
    node: SingleNode, monkeypatch: pytest.MonkeyPatch
):
    def wrong_us() -> int:
        return platform.now_us() + 365 * DAY_US

    monkeypatch.setattr(follower_module, "LedgerClock", partial(LedgerClock, own_us=wrong_us))
    began_us, height = platform.now_us(), create(node, "a")
    with (
        mirror_of(node) as followed,
        closing(Mirror(followed.database, followed.follower)) as mirror,
    ):
        followed.reaches(height)
        followed.until(lambda _: mirror.ledger_us() >= began_us - MINUTE_US)
        asking = mirror.ask(followed.follower.identity, lambda view: view.visibility.time_us)
        assert began_us <= followed.run(asking) <= platform.now_us()


def test_a_mirror_that_stops_does_not_blame_its_node(node: SingleNode):
    with mirror_of(node) as mirror:
        mirror.run(mirror.follower.ledger())
        mirror.run(cancel_and_wait(mirror.task))
        with refused(Code.CONNECTION_LOST, "the mirror is stopping"):
            mirror.run(mirror.follower.ledger())


def test_a_request_at_its_start_fails_when_the_first_attempt_to_connect_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    with node_in(tmp_path / "node") as node:
        mirror = mirror_of(node)
    monkeypatch.setattr(link, "CALL_SECONDS", 0.1)
    with refused(Code.CONNECTION_LOST):
        asyncio.run(ask_at_start(mirror))


def test_while_its_database_is_down_it_still_reports_on_its_node_and_fetches_proofs(
    node: SingleNode, postgres: Postgres, caplog: pytest.LogCaptureFixture
):
    url = postgres.new_database()
    with mirror_of(node, url) as mirror:
        mirror.reaches(create(node, "a"))
        postgres.kill()
        try:
            height = create(node, "b")
            progress = mirror.until(lambda now: now.errors >= 3 and now.lag == 1)
            assert progress.node is not None
            ledger = mirror.run(mirror.follower.ledger())
            assert mirror.run(ledger.prove(proofs.twin("b")))
        finally:
            postgres.start()
        mirror.reaches(height)
        assert warnings_in(caplog) == ["DATABASE_UNAVAILABLE:"]

        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        mirror.reaches(create(node, "c"))
        assert mirror.twins() == ["a", "b", "c"]


def test_files_that_are_deleted_while_it_runs_come_back_even_on_an_idle_ledger(node: SingleNode):
    def has_twin() -> bool:
        try:
            return mirror.column("SELECT twin_id FROM twins") == ["a"]
        except LedgerError:
            return False

    with mirror_of(node) as mirror:
        mirror.reaches(create(node, "a"))
        shutil.rmtree(mirror.folder, ignore_errors=True)  # it may be making new ones already
        until(has_twin, "the new files")
        mirror.reaches(create(node, "b"))
        assert mirror.twins() == ["a", "b"]


def test_after_a_gap_it_takes_the_history_and_copies_the_state(tmp_path: Path):
    with node_in(tmp_path / "node", kept_changes_mib=0) as node:
        with mirror_of(node) as mirror:
            first = mirror.reaches(create(node, "a")).height
        height, mirror.url = create(node, "b"), None
        with mirror:
            assert mirror.reaches(height).errors == 0
            assert mirror.twins() == ["a", "b"]
            assert mirror.column("SELECT height FROM updates ORDER BY height") == [first, height]


def test_a_slow_copy_is_not_repeated_although_the_node_drops_the_changes_made_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    copies, received, may_finish = list[int](), list[int](), threading.Event()
    replace_state = Writer.replace_state

    def slowly(writer: Writer, height: int, records, **options):
        copies.append(height)
        assert may_finish.wait(WITHIN_S)
        return replace_state(writer, height, records, **options)

    class Small(Backlog):
        async def put(self, message: bytes) -> None:
            await super().put(message)
            received.append(StreamCertifiedBlocksResponse.FromString(message).certified_height)

    def more_than_the_node_keeps(node: SingleNode) -> int:
        values = {f"text{number}": os.urandom(15_000).hex() for number in range(6)}
        for _ in range(8):
            height = write(node, op.create_twin(os.urandom(8).hex(), set=values))
            until(partial(lambda due: not copies or received[-1] >= due, height), "its receipt")
        return height

    monkeypatch.setattr(Writer, "replace_state", slowly)
    monkeypatch.setattr(intake, "Backlog", partial(Small, memory_bytes_max=1))
    with node_in(tmp_path / "node", kept_changes_mib=1) as node:
        first = more_than_the_node_keeps(node)
        with mirror_of(node) as mirror:
            until(lambda: copies, "the copy")
            assert not mirror.follower.progress.caught_up
            height = more_than_the_node_keeps(node)
            may_finish.set()
            mirror.reaches(height)
            assert (copies, len(mirror.twins())) == ([first], 16)


def test_an_identity_that_may_not_read_everything_is_refused(node: SingleNode):
    for role in (Role.OPERATOR, Role.DEVICE):
        identity = Identity.generate(f"utility/{role.name.lower()}")
        write(node, op.admit_identity(identity.name, identity.public_key, role))
        mirror = mirror_of(node)
        mirror.source = replace(mirror.source, identity=identity)
        with mirror:
            until(mirror.task.done, "the refusal")
            with refused(Code.MIRROR_NOT_ALLOWED):
                mirror.task.result()


def recovered(node: SingleNode, data: Path, folder: Path) -> None:
    """Opens the next epoch from a data folder; `node` and its profile then are the new node's."""
    old, key = node.folder, node.folder / "admin.key"
    shutil.rmtree(old / "data")
    shutil.copytree(data, old / "data")
    recover, config = ("consortium", "recover"), ("--config", old / "node.toml")
    statement, recovery = folder.with_suffix(".statement"), folder.with_suffix(".recovery")
    node.client_address, node.peer_address = free_address(), free_address()
    answer(
        *("consortium", "join", "init", folder, "--member", "utility", "--node", folder.name),
        *("--key", key, "--peer-address", node.peer_address),
        *("--client-address", node.client_address),
    )
    answer(*recover, "statement", *config, "--out", statement)
    joining = ("--join", folder / "join.json")
    answer(*recover, "draft", recovery, *config, "--statement", statement, *joining)
    answer(*recover, "sign", recovery, "--key", key)
    files = ("--genesis", old / "genesis.json", "--data", old / "data")
    answer(*recover, "apply", recovery, "--dir", folder, *files)
    answer(*recover, "profile", recovery, "--out", folder / "profile.toml", "--key", key)
    node.folder = folder


def test_only_a_proven_recovery_removes_blocks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(link, "CALL_SECONDS", 1.0)  # on a busy machine it merely tries again
    node = node_in(tmp_path / "node")
    data, profile = node.folder / "data", node.folder / "profile.toml"
    with node:
        fork = create(node, "kept")
        book = node.node.resources.stores.heads  # a recovery goes on from the stored certificate
        until(lambda: book.newest and head_of(book.newest).height >= fork, "it is stored")
    backup = shutil.copytree(data, tmp_path / "backup")
    with mirror_of(node) as mirror:
        with node:
            height = mirror.reaches(create(node, "lost-1", "lost-2")).height

        shutil.rmtree(data)
        shutil.copytree(backup, data)
        with node:
            assert mirror.waits_with(Code.HEIGHT_NOT_REACHED).height == height
            create(node, "other-1", "other-2", "other-3")
            assert mirror.waits_with(Code.HEAD_CONFLICT).height == height
        assert mirror.twins() == ["kept", "lost-1", "lost-2"]

    old = copy.copy(node)
    recovered(node, backup, tmp_path / "utility-2")
    old_profile = profile.read_bytes()
    with mirror:
        shutil.copy(node.folder / "profile.toml", profile)
        with node:
            height = mirror.reaches(create(node, "new")).height
            assert mirror.twins() == ["kept", "new"]
            assert mirror.column("SELECT min(height) FROM updates") == [fork]
        assert answer("mirror", "check", *mirror.where)["height"] == height

        profile.write_bytes(old_profile)
        with old:
            assert mirror.waits_with(Code.HEAD_ROLLED_BACK).height == height


def test_it_learns_its_nodes_new_certificate_and_saves_it(tmp_path: Path):
    with node_in(tmp_path / "node") as node:
        profile = Path(shutil.copy(node.folder / "profile.toml", node.folder / "mirror.toml"))
        own = node.folder / "profile.toml"
        with Followed(profile, tmp_path / "mirror") as mirror:
            mirror.reaches(create(node, "a"))
            before = Profile.load(profile).nodes
            answer("node", "rotate-key", "--config", node.folder / "node.toml", "--profile", own)
            mirror.reaches(create(node, "b"))
            until(lambda: Profile.load(profile).nodes == Profile.load(own).nodes, "the profile")
        assert Profile.load(profile).nodes != before
        with mirror:
            mirror.reaches(create(node, "c"))


def test_it_stops_even_if_its_node_fails_at_that_very_moment(
    node: SingleNode, monkeypatch: pytest.MonkeyPatch
):
    """gRPC and task groups then raise the failure in place of the cancellation."""
    runs: list[BlockIntake] = []

    async def fail_when_cancelled(intake: BlockIntake) -> None:
        runs.append(intake)
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        raise ExceptionGroup("", [LedgerError(Code.STOPPING)])

    monkeypatch.setattr(BlockIntake, "run", fail_when_cancelled)
    with mirror_of(node) as mirror:
        mirror.until(lambda _: runs)
    assert mirror.task.cancelled()
    assert len(runs) == 1
