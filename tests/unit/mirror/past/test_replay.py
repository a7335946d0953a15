"""A mirror gets the writes that it missed by executing its own blocks."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tests.support.consortium.governed import join_of
from tests.support.execution.approval_traffic import upgrade
from tests.support.execution.chain import signer
from tests.support.execution.transactions import proposal_of, proposing
from tests.support.mirror.mirrored import certified
from tests.support.mirror.story import content, execute, pruned, refused, rows, without_writes
from tests.support.proofs import stories
from tests.support.proofs.files import Ledger
from tests.support.proofs.world import NAMES, World, founded
from twinledger.client import operations as op
from twinledger.consensus import Configuration, EntryKind, Index, NodeId
from twinledger.consensus.changes import leave_joint, next_configuration
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.governance import proposals
from twinledger.core.consortium.governance.changes import AdmitMember, Change
from twinledger.core.ledger.errors import Code
from twinledger.mirror.database import roots
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.versions.states import PastState
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following.progress import PastReport, Tracker
from twinledger.mirror.following.storing import Store
from twinledger.mirror.past.advice import uncovered
from twinledger.mirror.past.replay import executing, filling, scratch, worker
from twinledger.mirror.past.replay.coverage import Coverage, Span, span_at, spans
from twinledger.mirror.past.replay.mending import RepairResult, has_past, mend, oldest_body

pytestmark = pytest.mark.slow


class Archive:
    """A world's blocks in a database."""

    def __init__(self, url: str, world: World) -> None:
        self.url, self.world = url, world
        self.blocks = [certified(each) for each in world.blocks]
        self.database = Database.open(url)
        self.writer = Writer(self.database, world.genesis.chain_id)
        self.top = len(self.blocks) - 1
        builder = World(genesis=world.genesis).builder()
        self.proof = builder.bundle(builder.head_claim())

    def store(self, *, missed_from: int = 0, lacking: Sequence[int] = ()) -> "Archive":
        """Stores the blocks, without writes from a height on, and then copies the state."""
        blocks = [*self.blocks[:missed_from], *without_writes(*self.blocks[missed_from:])]
        for height in lacking:
            (blocks[height],) = pruned(blocks[height])
        self.writer.append(blocks, None, self.proof)
        self.writer.replace_state(self.top, sorted(self.world.states[-1].items()))
        return self

    def store_without_bodies(self, *heights: int) -> "Archive":
        """Stores the writes of all blocks, as from a node that had pruned only some bodies."""
        blocks = [
            replace(it, body=None) if it.header.height in heights else it for it in self.blocks
        ]
        self.writer.append(blocks, None, self.proof)
        return self

    def store_from_copy(self, height: int, *, lacking: Sequence[int] = ()) -> "Archive":
        """Stores history up to a height, the state of that, and the later blocks with writes."""
        blocks = without_writes(*self.blocks[: height + 1])
        self.writer.append([pruned(it)[0] if it.header.height in lacking else it for it in blocks])
        self.writer.replace_state(height, sorted(self.world.states[height].items()))
        self.writer.append(self.blocks[height + 1 :], None, self.proof)
        return self

    def lose_row(self, height: int, key: bytes = b"twin/pump") -> None:
        statement = f"DELETE FROM record_versions WHERE key = :key AND height = {height}"
        assert execute(self.url, statement, key=key) == 1

    def mend(self) -> RepairResult:
        return mend(self.database, self.writer, check(self.database).unsound_heights)

    def spans(self) -> list[Span]:
        with self.database.reading(None) as connection:
            return spans(connection)

    def writes(self, first: int = 0) -> list[Any]:
        blocks = worker.replayed(self.database, range(first, self.top))
        return [(block.header, block.writes) for block in blocks]

    def expected(self, first: int = 0) -> list[Any]:
        return [(block.header, block.writes) for block in self.blocks[first:-1]]

    def assert_complete(self) -> None:
        assert self.spans() == [Span(0, self.top, Coverage.COVERED)]
        with self.database.reading(None) as connection:
            for height, state in enumerate(self.world.states):
                assert dict(PastState(connection, range(self.top + 1), height).scan(b"")) == state

    def fill(self) -> tuple[bool, PastReport | None]:
        """Has a mirror's filler try each gap once."""
        self.writer.close()
        return asyncio.run(self._fill())

    async def _fill(self) -> tuple[bool, PastReport | None]:
        tracker = Tracker()
        store = Store(self.database, self.world.genesis.chain_id, tracker.note_position)
        try:
            await store.position()
            is_done = await filling.GapFiller(self.database, self.url, store, tracker).fill()
            return is_done, tracker.progress.past
        finally:
            await store.close()


@pytest.fixture
def archive_of(tmp_path) -> Iterator[Any]:
    """Opens an archive, by default in SQLite."""
    opened: list[Archive] = []

    def open_archive(world: World, url: str = f"sqlite:///{tmp_path}/mirror") -> Archive:
        opened.append(Archive(url, world))
        return opened[-1]

    yield open_archive
    for each in opened:
        each.writer.close()
        each.database.close()


def passing(world: World, change: Change) -> int:
    """Has the founders agree on a change, and returns the height at which they did."""
    world.append(proposing(world, change))
    number, before = proposals.count(world.state), world.consortium
    for name in NAMES[1:]:
        if world.consortium == before:
            vote = op.vote(number, proposal_of(world, number).plan, approve=True)
            world.append(world.sign(vote, by=[signer(f"{name}/admin")]))
    assert world.consortium != before
    return world.size - 1


def order(world: World, configuration: Configuration) -> None:
    world.newest = world.execute(configuration.encode(), 2, EntryKind.CONFIGURATION)
    world._take(world.newest)


def step_to(world: World, voters: Sequence[str], learners: Sequence[str], warrant: int) -> None:
    current = load_configuration(world.state)
    ids = [[NodeId(each) for each in nodes] for nodes in (voters, learners)]
    order(world, next_configuration(current, ids[0], ids[1], Index(warrant)))


@cache
def eventful() -> World:
    """Has a repeated transaction, a recovery, protocol 2, and members that come and go."""
    world = Ledger(founded("four", NAMES))
    created = world.sign(op.create_twin("pump", set={"a/b": 1}), op.create_twin("tank"))
    world.append(created, b"garbage")
    world.append(created, world.sign(op.relate("pump", "feeds", "tank")))
    assert world.newest.refusals[0].code == "DUPLICATE"
    world.recover()
    upgrade(world, world.size + 4, NAMES[:3])
    voters = load_configuration(world.state).voters
    first = passing(world, AdmitMember(join_of("fifth", 5000)))
    second = passing(world, AdmitMember(join_of("sixth", 5010)))
    step_to(world, voters, ["fifth-1"], first)  # its leader had not yet executed the second
    step_to(world, voters, ["fifth-1", "sixth-1"], second)
    world.append()
    step_to(world, [*voters, "fifth-1", "sixth-1"], [], second)
    assert load_configuration(world.state).joint
    order(world, leave_joint(load_configuration(world.state)))
    world.append(world.sign(op.update_twin("pump", set={"a": 2})))  # the tallies refuse this
    assert world.newest.refusals[0].code == "PATH_CONFLICT"
    world.append(world.sign(op.unrelate("pump", "feeds", "tank")))
    return world


def test_recoveries_and_changes_of_nodes_and_protocol_replay_to_the_same_headers(archive_of):
    archive = archive_of(eventful()).store()
    assert archive.writes() == archive.expected()


def test_rules_approvals_and_corrections_replay_alike_through_a_tiny_cache(archive_of, monkeypatch):
    monkeypatch.setattr(roots, "CACHE_BYTES", 5_000)
    archive = archive_of(stories.story(2)).store()
    assert archive.writes() == archive.expected()


def test_blocks_that_do_not_fit_into_one_read_are_each_replayed_whole(archive_of, monkeypatch):
    monkeypatch.setattr(executing, "_READ_BYTES", 1)
    archive = archive_of(eventful()).store()
    assert archive.writes() == archive.expected()


@pytest.mark.parametrize("first", [2, 3, -3])
def test_a_gap_in_the_middle_needs_only_the_state_before_it(archive_of, first):
    archive = archive_of(eventful())
    first %= archive.top
    archive.store(missed_from=first)
    execute(archive.url, f"DELETE FROM transactions WHERE height < {first}")
    assert archive.writes(first) == archive.expected(first)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
def test_random_traffic_replays_from_any_height(archive_of, seed, monkeypatch):
    monkeypatch.setattr(scratch, "_LEAVES_AT_ONCE", 7)
    archive = archive_of(stories.traffic(seed, 30))
    archive.store(missed_from=archive.top)
    for first in range(0, archive.top, 5):
        assert archive.writes(first) == archive.expected(first)


@pytest.mark.parametrize(
    "database_url", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)
def test_a_child_process_closes_the_gap(archive_of, database_url):
    archive = archive_of(eventful(), database_url).store()
    assert archive.spans() == [
        Span(0, archive.top - 1, Coverage.REPLAYING),
        Span(archive.top, archive.top, Coverage.COVERED),
    ]
    assert archive.fill() == (True, PastReport(0, 0, has_failed=False))
    archive.assert_complete()


def test_no_process_starts_without_a_gap_or_for_one_whose_blocks_are_lacking(
    archive_of, monkeypatch
):
    monkeypatch.setattr(filling, "WORKER", ("/missing",))
    archive = archive_of(eventful()).store(missed_from=2, lacking=[2])
    assert archive.fill() == (True, PastReport(archive.top, 0, has_failed=False))
    assert archive.spans()[1] == Span(2, archive.top - 1, Coverage.LACKING)


def test_a_gap_is_replayed_up_to_its_first_pruned_block(archive_of):
    archive = archive_of(eventful()).store(lacking=[2])
    with archive.database.reading(None) as connection:
        assert span_at(connection, 1) == Span(0, 1, Coverage.REPLAYING)
        assert span_at(connection, 5) == Span(2, archive.top - 1, Coverage.LACKING)


def test_a_block_that_gives_another_header_is_reported_and_not_stored(archive_of, caplog):
    archive = archive_of(eventful()).store()
    execute(archive.url, "DELETE FROM transactions WHERE height = 2 AND transaction_index = 1")
    with caplog.at_level(logging.WARNING):
        assert archive.fill() == (False, PastReport(archive.top, archive.top - 2, has_failed=True))
    problem = "executing it gives another header than the certified one"
    covered, failed, _ = archive.spans()
    assert covered == Span(0, 1, Coverage.COVERED)
    assert failed == Span(2, archive.top - 1, Coverage.FAILED, problem)
    assert f"at block 2, {problem}" in caplog.text
    with archive.database.reading(None) as connection:
        error = uncovered(cast("Any", SimpleNamespace(connection=connection)), 5)
    assert (error.code, error.detail) == (Code.REPLAY_FAILED, f"at block 2, {problem}")
    assert rows(archive.database, "SELECT * FROM record_versions WHERE height = 2") == []
    archive.writer.clear()
    assert rows(archive.database, "SELECT * FROM replay_failures") == []


@pytest.mark.parametrize("key", [b"configuration", b"property/pump/reported/a/b"])
def test_a_false_state_before_a_gap_is_refused(archive_of, key):
    archive = archive_of(eventful()).store(missed_from=3)
    assert execute(archive.url, "DELETE FROM record_versions WHERE key = :key", key=key)
    with refused(Code.REPLAY_FAILED) as caught:
        archive.writes(3)
    assert "before it is not the certified one" in caught.value.detail


def test_a_cut_during_a_replay_ends_it_without_storing_anything(archive_of):
    archive = archive_of(eventful()).store()
    blocks = list(worker.replayed(archive.database, range(3)))
    archive.writer.clear()
    with refused(Code.BLOCK_OUT_OF_ORDER):
        archive.writer.store_replayed(blocks)
    archive.writer.append(without_writes(*archive.blocks[:2]), None, archive.proof)
    with refused(Code.BLOCK_OUT_OF_ORDER):
        archive.writes()


def test_an_unforeseen_error_is_reported_after_the_blocks_before_it(archive_of):
    archive = archive_of(eventful()).store()
    execute(archive.url, "UPDATE transactions SET transaction_id = 'x' WHERE height = 2")
    blocks, failure = cast("Any", worker.answers(worker.replayed(archive.database, range(5))))
    assert [block.header.height for block in blocks] == [0]
    assert (failure.code, failure.detail[:10]) == (Code.REPLAY_FAILED, "ValueError")


@pytest.mark.parametrize(
    "database_url", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)
def test_a_repair_replays_false_heights_and_keeps_those_beyond_a_missing_body(
    archive_of, database_url
):
    archive = archive_of(eventful(), database_url).store_without_bodies(4)
    expected = content(archive.database)
    archive.lose_row(1)
    archive.lose_row(2)
    assert archive.mend() == RepairResult(replaced=(range(1, 2), range(2, 4)))
    assert content(archive.database) == expected


@pytest.mark.parametrize(
    ("statement", "first"),
    [
        ("DELETE FROM record_versions WHERE height = 2", 2),
        ("UPDATE version_ranges SET last_height = 0", 1),
    ],
)
def test_a_repair_leaves_versions_whose_block_is_missing(archive_of, statement, first):
    archive = archive_of(eventful()).store_without_bodies(2)
    execute(archive.url, statement)
    expected = content(archive.database)
    assert archive.mend() == RepairResult(kept=(range(first, archive.top + 1),))
    assert content(archive.database) == expected


def test_a_repair_leaves_versions_whose_replay_fails(archive_of, monkeypatch):
    archive = archive_of(eventful()).store_without_bodies()
    archive.lose_row(2)
    expected = content(archive.database)
    monkeypatch.setattr(executing.Replay, "_entries", lambda *_: ())
    assert archive.mend() == RepairResult(kept=(range(2, archive.top + 1),))
    assert content(archive.database) == expected


def test_a_false_row_in_a_copied_state_does_not_cost_the_past_after_it(archive_of):
    archive = archive_of(eventful()).store_from_copy(3, lacking=[1])
    archive.lose_row(3)
    expected = content(archive.database)
    assert archive.mend() == RepairResult(kept=(range(3, archive.top + 1),))
    assert content(archive.database) == expected


def test_a_state_is_copied_over_stray_versions_of_its_height(archive_of):
    archive = archive_of(eventful()).store_without_bodies(2)
    execute(archive.url, "UPDATE version_ranges SET last_height = 0")
    archive.writer.replace_state(archive.top, sorted(archive.world.states[-1].items()))
    assert archive.spans()[-1] == Span(archive.top, archive.top, Coverage.COVERED)


def test_a_false_copied_state_is_removed_if_the_blocks_lead_to_it(archive_of):
    archive = archive_of(eventful()).store_from_copy(3)
    archive.lose_row(3)
    assert archive.mend() == RepairResult(removed=(range(3, archive.top + 1),))
    archive.writer.replace_state(archive.top, sorted(archive.world.states[-1].items()))
    archive.writer.store_replayed(list(worker.replayed(archive.database, range(archive.top))))
    archive.assert_complete()


def test_emptying_needs_the_oldest_stored_body_and_for_a_past_all_blocks(archive_of):
    def needed() -> tuple[int, bool]:
        with archive.database.reading(None) as connection:
            return oldest_body(connection), has_past(connection)

    archive = archive_of(eventful()).store(lacking=[0, 1, 4])
    assert (needed(), archive.writer.position().history_from) == ((2, False), 5)
    archive.writer.clear()
    archive.store_from_copy(3, lacking=range(4))
    assert needed() == (4, True)


KILLED = """
import os, signal
from twinledger.mirror.past.replay import worker
worker.BATCH_BYTES, replayed = 1, worker.replayed
def dying(*arguments):
    for block in replayed(*arguments):
        if block.header.height == 9:
            os.kill(os.getpid(), signal.SIGKILL)
        yield block
worker.replayed = dying
worker.main()
"""


@pytest.mark.full
def test_after_a_kill_it_goes_on_where_it_was(archive_of, database_url, monkeypatch):
    archive = archive_of(eventful(), database_url).store()
    with monkeypatch.context() as patch:
        patch.setattr(filling, "WORKER", ("-c", KILLED))
        assert archive.fill() == (False, PastReport(archive.top, archive.top - 9, has_failed=True))
    assert archive.spans()[1].problem == "its process ended with the status -9"
    execute(archive.url, "DELETE FROM transactions WHERE height < 9")
    assert archive.fill()[0]
    archive.assert_complete()


def test_a_child_that_ends_before_it_has_read_its_request_is_reported(archive_of, monkeypatch):
    archive = archive_of(eventful()).store()
    monkeypatch.setattr(filling, "WORKER", ("-c", "raise SystemExit(3)"))
    assert not archive.fill()[0]
    assert archive.spans()[0].problem == "its process ended with the status 3"


def test_a_failure_is_tried_again_after_ever_longer_pauses(monkeypatch):
    pauses: list[float] = []

    async def fail(_filler: object) -> bool:
        return False

    async def wait_for(waiting: Any, seconds: float) -> None:
        waiting.close()
        pauses.append(seconds)
        raise asyncio.CancelledError if len(pauses) == 9 else TimeoutError

    tracker, unused = Tracker(), cast("Any", None)
    tracker.has_new_state.set()
    monkeypatch.setattr(filling.GapFiller, "fill", fail)
    monkeypatch.setattr(filling, "asyncio", SimpleNamespace(wait_for=wait_for))
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(filling.GapFiller(unused, "", unused, tracker).run())
    assert pauses == [5, 20, 80, 320, 1280, 5120, 20480, 21600, 21600]


def test_a_chain_that_begins_with_protocol_3_is_replayed_from_its_anchor(archive_of):
    world = World(genesis=founded("four", NAMES, protocol=3))
    world.append(world.sign(op.create_twin("pump")))
    archive = archive_of(world).store()
    assert archive.writes() == archive.expected()
