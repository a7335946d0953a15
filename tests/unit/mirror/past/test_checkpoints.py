"""A mirror that leaves out passing versions has every state, and proves it from a checkpoint."""

import random
from dataclasses import replace
from functools import cache

import pytest

from tests.support.execution.chain import MAKER
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import batch, create, migrate, record, set_, update
from tests.support.mirror.archived import archived
from tests.support.mirror.earlier import downgrade
from tests.support.mirror.mirrored import certified
from tests.support.mirror.story import execute, refused, rows
from tests.support.proofs.files import Ledger
from tests.support.proofs.stories import traffic
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.versions import buckets, checkpoints, pages, passing, storing
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.database.versions.summaries import in_state_tree, undivided
from twinledger.mirror.past import trees as past_trees
from twinledger.mirror.past.archive import ArchiveChain
from twinledger.mirror.past.progress import no_progress
from twinledger.mirror.past.replay.mending import mend

METER = "dtmi:utility:Meter;1"
MONTH = b"totals/plain/t/1970-01"
ROUNDS = 16
both = pytest.mark.parametrize(
    "database_url", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)


@pytest.fixture(autouse=True)
def _small_limits(monkeypatch):
    monkeypatch.setattr(checkpoints, "SETTLED_KEYS_MIN", 3)
    monkeypatch.setattr(checkpoints, "PENDING_KEYS_MIN", 3)
    monkeypatch.setattr(buckets, "_ROWS_AT_ONCE", 3)
    monkeypatch.setattr(checkpoints, "EFFORT_MAX", 200)
    monkeypatch.setattr(passing, "_STEP_BYTES", 100)
    monkeypatch.setattr(buckets, "_LEVELS", 1)
    monkeypatch.setattr(past_trees, "_KEYS_AT_ONCE", 10)
    monkeypatch.setattr(pages, "_ROWS_IN_A_STEP", 5)
    monkeypatch.setattr(pages, "_ROWS_OF_A_PAGE_MAX", 3)


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/m"


@cache
def plant():
    """Returns a chain with samples of every type, among all else that touches a series."""
    ledger, some = Ledger(), random.Random(1)

    def commit(*operations):
        (result,) = ledger.append(ledger.sign(*operations))
        assert result.events, result

    upgraded(ledger)
    commit(op.register_model(build.model(METER, build.telemetry("t", "double"))))
    adopt(ledger, "derive twice = telemetry.t * 2")
    twins = {"plain": "", "meter": METER, "ruled": MODEL, "moved": ""}
    commit(*(create(twin, model=model) for twin, model in twins.items()))
    others = {
        2: [record("plain", batch("slip", [1], [9.0]))],
        3: [update("plain", set_("a", 1))],
        5: correcting("plain", "slip", [(1, 9.0)], SampleChange(1, 9.0, withdrawn=True)),
        6: [record("plain", batch("slip", [2], [4]))],
        7: [migrate("moved", METER)],
        9: [create("new"), record("new", batch("t", [1], [1]))],
    }
    for turn in range(ROUNDS):
        time_us = turn // 2 * HOUR_US + turn
        numbers = (turn + 9, -turn, 0.1 * turn, -0.0)
        readings = [record(it, batch("t", [time_us], [some.choice(numbers)])) for it in twins]
        odd = [some.choice((2**53 + 1, 5, 5.0, 1e16, "on", None, [1], True))] * 2
        mixed = record("plain", batch("t/1970-01", [time_us % 7] * 2, odd), batch("t", [0], [turn]))
        mixed.record.observed_at_us = turn
        commit(*others.get(turn, ()), *readings, mixed)
        if turn == 11:
            approving(ledger, asked(ledger, record("plain", batch("t", [3], [1.5]))), MAKER)
    return ledger


def follow(mirror, until=None, *, trees=True):
    for height in range(mirror.writer.position().next_height, until or mirror.world.size):
        mirror.writer.append([certified(mirror.world.blocks[height])])
        if trees:
            mirror.writer.store_trees(no_progress)


def compare(mirror, caplog, heights=None):
    """Compares states and proofs with the node's, in any order. No checkpoint may fail."""
    world, some = mirror.world, random.Random(2)
    heights, keys = heights or range(world.size), sorted({*world.states[-1], b"twin/none"})
    with mirror.view() as view:
        chain = ArchiveChain(view)
        for height in some.sample(heights, len(heights)):
            state, expected = chain.state_at(height), world.states[height]
            for key in some.sample(keys, 4):
                assert state.get(key) == expected.get(key), (key, height)
            for key in some.sample(in_state_tree(keys), 4):
                assert chain.state(key, height) == world.state_at(key, height)
            assert list(state.scan(b"")) == sorted(expected.items())
    assert "damaged" not in caplog.text


def versions(mirror):
    return rows(mirror.database, "SELECT * FROM record_versions ORDER BY key, height")


def tree_rows(mirror):
    return rows(mirror.database, "SELECT * FROM tree_pages ORDER BY node, height")


def keys_read(mirror, height):
    totals = {}
    with mirror.view() as view:
        ArchiveChain(view, lambda stage, _, total: totals.update({stage: total})).state(
            MONTH, height
        )
    return totals[f"Reading the state of block {height}"]


def store_as_1_1_0(url, monkeypatch, until):
    with monkeypatch.context() as patch, archived(url, plant()) as mirror:
        patch.setattr(storing, "divide", lambda _, *block: undivided(*block))
        mirror.follow(until)
        stored = versions(mirror)
    downgrade(url, 10)
    return stored


@both
@pytest.mark.slow
def test_every_height_is_proven_although_most_totals_have_no_row(database_url, caplog):  # noqa: F811
    with archived(database_url, plant()) as mirror:
        follow(mirror)
        compare(mirror, caplog)
        assert check(mirror.database).findings == ()
        stored = versions(mirror)
        assert all(plant().blocks[height].writes[key] == raw for key, height, raw in stored)
        for key in (MONTH, b"twin/meter", b"telemetry/ruled/t"):
            assert sum(row[0] == key for row in stored) <= 2


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
def test_so_it_is_on_random_chains(url, caplog, seed):
    with archived(url, traffic(seed, 20)) as mirror:
        follow(mirror)
        compare(mirror, caplog)


def test_a_proof_does_not_read_the_hours_that_are_over(url):
    with archived(url, plant()) as mirror:
        follow(mirror)
        assert keys_read(mirror, plant().size - 1) < len(in_state_tree(plant().states[-1])) / 2


@pytest.mark.slow
def test_blocks_are_stored_and_proven_while_their_trees_wait(url, caplog):
    last = plant().size - 1
    with archived(url, plant()) as mirror:
        follow(mirror, last - 9)
        stored = tree_rows(mirror)
        follow(mirror, trees=False)
        assert tree_rows(mirror) == stored
        compare(mirror, caplog, range(last - 9, last + 1))
        waiting = keys_read(mirror, last)
        mirror.writer.store_trees(no_progress)
        assert keys_read(mirror, last) < waiting < len(in_state_tree(plant().states[-1]))


@pytest.mark.parametrize("trees", [True, False])
def test_hours_that_are_written_once_and_deleted_keys_reach_the_tree(url, caplog, trees):
    ledger = Ledger()
    ledger.submit(create("a"))
    adopt(ledger, "require flow >= 0")
    for day in range(6):
        hours = [batch("t", [(24 * day + hour) * HOUR_US], [1]) for hour in range(24)]
        removal = [op.disable_rule("utility/rule")] * (day == 3)
        assert ledger.submit(record("a", *hours), *removal).committed
    assert in_state_tree(ledger.states[-5].keys() - ledger.states[-1].keys())
    with archived(url, ledger) as mirror:
        follow(mirror, trees=trees)
        for height in range(ledger.size):
            compare(mirror, caplog, [height])


@pytest.mark.slow
def test_a_replay_may_close_the_gap_before_an_unfinished_tree(url, caplog):
    world, last = plant(), plant().size - 1
    with archived(url, world) as mirror:
        follow(mirror, last - 1)
        mirror.writer.append([replace(certified(it), writes=None) for it in world.blocks[-2:]])
        mirror.writer.replace_state(last, sorted(world.states[last].items()))
        assert mirror.writer.advance_trees(0)
        missed = world.blocks[-2]
        mirror.writer.store_replayed([ReplayedBlock(missed.header, missed.writes)])
        mirror.writer.store_trees(no_progress)
        compare(mirror, caplog, [last])


@both
@pytest.mark.parametrize("event", ["restart", "failure", "cut"])
@pytest.mark.slow
def test_an_unfinished_tree_leaves_no_trace(database_url, monkeypatch, caplog, event):  # noqa: F811
    def fail(*_):
        raise LedgerError(Code.DISK_FULL)

    last = plant().size - 1
    with archived(database_url, plant()) as mirror:
        follow(mirror, last - 6)
        follow(mirror, trees=False)
        stored, writer = tree_rows(mirror), mirror.writer
        while tree_rows(mirror) == stored:
            assert writer.advance_trees(0)
        compare(mirror, caplog, range(last - 1, last + 1))
        if event == "cut":
            writer.cut(last - 8)
            writer.advance_trees(0)
            writer.replace_state(last - 8, sorted(plant().states[last - 8].items()))
        elif event == "failure":
            with monkeypatch.context() as patch, refused(Code.DISK_FULL):
                patch.setattr(buckets.bulk, "insert", fail)
                writer.store_trees(no_progress)
        else:
            for steps in range(6):  # also while its rows are being removed
                writer.close()
                assert all(writer.advance_trees(0) for _ in range(steps))
        follow(mirror)
        writer.store_trees(no_progress)
        compare(mirror, caplog, range(last - 6, last + 1))
        stored = tree_rows(mirror)
        writer.replace_trees(no_progress)
        assert event == "cut" or tree_rows(mirror) == stored


@both
@pytest.mark.slow
def test_cuts_copies_and_replays_between_checkpoints_keep_every_height(database_url, caplog):  # noqa: F811
    world, size = plant(), plant().size
    with archived(database_url, world) as mirror:
        follow(mirror)
        mirror.writer.cut(size - 15)
        mirror.writer.replace_state(size - 15, sorted(world.states[-15].items()))
        follow(mirror, size - 13)
        mirror.writer.append([replace(certified(it), writes=None) for it in world.blocks[-13:-2]])
        mirror.writer.replace_state(size - 3, sorted(world.states[-3].items()))
        follow(mirror)
        for each in world.blocks[-13:-3]:
            mirror.writer.store_replayed([ReplayedBlock(each.header, each.writes)])
        assert all(world.blocks[at].writes.get(key) == raw for key, at, raw in versions(mirror))
        compare(mirror, caplog)
        assert check(mirror.database).findings == ()


@both
@pytest.mark.slow
def test_rows_of_1_1_0_stay_until_a_compaction_which_may_be_interrupted(
    database_url,  # noqa: F811
    monkeypatch,
    caplog,
):
    def interrupt(stage, done, _total):
        if (stage, done) == ("Compacting blocks", last - 4):
            raise LedgerError(Code.STOPPING)

    last = plant().size - 4
    stored = store_as_1_1_0(database_url, monkeypatch, last)
    with archived(database_url, plant()) as mirror:
        follow(mirror)
        assert {*stored} <= {*versions(mirror)}
        count, all_keys = len(versions(mirror)), keys_read(mirror, last - 1)
        with refused(Code.STOPPING):
            mirror.writer.compact(interrupt)
        compare(mirror, caplog)
        result = mirror.writer.compact(no_progress)
        assert 0 < result.blocks < last
        assert result.differing_blocks == 0
        assert len(versions(mirror)) < 0.7 * count
        assert keys_read(mirror, last - 1) < 0.6 * all_keys
        compare(mirror, caplog)
        assert check(mirror.database).findings == ()
        assert mirror.writer.compact(no_progress) == (0, 0, 0)


def test_a_compaction_keeps_the_rows_that_damaged_samples_do_not_give(url, monkeypatch, caplog):
    last = plant().size - 1
    store_as_1_1_0(url, monkeypatch, last)
    execute(url, f"UPDATE transactions SET signed = x'00' WHERE height = {last - 1}")
    execute(url, f"UPDATE transactions SET authors = 'maker/admin' WHERE height = {last - 2}")
    with archived(url, plant()) as mirror:
        assert mirror.writer.compact(no_progress).differing_blocks == 2
        compare(mirror, caplog, range(last - 4, last + 1))


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE tree_pages SET slots = 7",
        "DELETE FROM tree_pages WHERE length(node) > 1 OR node > x'03'",
        "UPDATE version_checkpoints SET pending = x'00'",
    ],
)
@pytest.mark.slow
def test_a_damaged_tree_only_slows_a_proof_until_it_is_replaced(url, caplog, statement):
    last = plant().size - 1
    with archived(url, plant()) as mirror:
        follow(mirror, last - 6)
        execute(url, statement)
        follow(mirror)
        execute(url, statement)
        with mirror.view() as view:
            assert ArchiveChain(view).state(MONTH, last) == plant().state_at(MONTH, last)
        assert "repair the mirror" in caplog.text
        caplog.clear()
        mirror.writer.replace_trees(no_progress)
        compare(mirror, caplog, range(last - 2, last + 1))


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement",
    [
        "DELETE FROM record_versions WHERE key = CAST('totals/meter/t/1970-01-01T02' AS BLOB)",
        *(
            pytest.param(each, marks=pytest.mark.full)
            for each in (
                "UPDATE version_summaries SET roots = randomblob(length(roots)) WHERE height = 15",
                "DELETE FROM version_summaries WHERE height = 15",
                "UPDATE version_summaries SET keys = x'' WHERE height = 15",
                """UPDATE version_checkpoints SET passing = substr(passing, 1, 300)
                WHERE height = (SELECT min(height) FROM version_checkpoints WHERE height > 12)""",
            )
        ),
    ],
)
def test_a_check_finds_what_spoils_derived_versions_and_a_replay_mends_it(url, caplog, statement):
    with archived(url, plant()) as mirror:
        follow(mirror, plant().size - 1)
        mirror.follow()
        execute(url, statement)
        mending = mend(mirror.database, mirror.writer, check(mirror.database).unsound_heights)
        assert (len(mending.replaced), mending.removed, mending.kept) == (1, (), ())
        mirror.writer.replace_trees(no_progress)
        compare(mirror, caplog)


@pytest.mark.slow
def test_new_trees_keep_the_totals_of_a_checkpoint_that_follows_a_damaged_one(url, caplog):
    query = "SELECT height, passing FROM version_checkpoints WHERE height > 12 ORDER BY height"
    with archived(url, plant()) as mirror:
        follow(mirror)
        (damaged, _), (following, _), *_ = rows(mirror.database, query)
        execute(url, f"UPDATE version_checkpoints SET passing = x'00' WHERE height = {damaged}")
        stored = rows(mirror.database, query)
        mirror.writer.replace_trees(no_progress)
        assert rows(mirror.database, query) == stored
        caplog.clear()
        compare(mirror, caplog, range(following, following + 3))


def test_large_samples_bring_the_next_checkpoint_nearer(url):
    ledger = Ledger()
    ledger.submit(create("probe"))
    assert ledger.submit(record("probe", batch("log", [1] * 50, ["x" * 1000] * 50))).committed
    with archived(url, ledger) as mirror:
        follow(mirror)
        ((last,),) = rows(mirror.database, "SELECT max(height) FROM version_checkpoints")
        assert last == ledger.size - 1
