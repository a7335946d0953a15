"""Each covered height has its true state, by whatever route its versions came."""

import random

import pytest

from tests.support.mirror.story import (
    content,
    execute,
    postgresql_in_the_long_suite,
    refused,
    rows,
    story,
    without_writes,
)
from twinledger.core.ledger.errors import Code
from twinledger.mirror.database import roots
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.versions import lookups
from twinledger.mirror.database.versions.lookups import covered_ranges, gaps
from twinledger.mirror.database.versions.states import PastState
from twinledger.mirror.database.versions.storing import ReplayedBlock


def replayed(first, last):
    return [ReplayedBlock(it.header, it.writes) for it in story().blocks[first : last + 1]]


def coverage(database):
    """Returns the covered ranges and the gaps, after comparing every covered state."""
    with database.reading(None) as connection:
        for covered in covered_ranges(connection):
            for height in covered:
                state = PastState(connection, covered, height)
                assert list(state.scan(b"")) == story().states[height], height
        return covered_ranges(connection), gaps(connection)


def test_a_filled_gap_leaves_the_rows_that_following_every_block_gives(filled, writer):
    expected, blocks = content(filled), story().blocks
    writer.clear()
    writer.append([*without_writes(*blocks[:4]), *blocks[4:6]])
    assert coverage(filled) == ([], [range(6)])
    writer.replace_state(5, story().states[5])  # block 5 deletes what earlier ones wrote
    writer.append(blocks[6:])
    writer.store_replayed(replayed(0, 2))
    assert coverage(filled) == ([range(3), range(5, 8)], [range(3, 5)])
    writer.store_replayed(replayed(3, 7))
    assert content(filled) == expected


@postgresql_in_the_long_suite
def test_copying_a_state_that_is_known_adds_no_row(filled, writer):
    expected = content(filled)
    for _ in range(2):
        writer.forget_state()
        writer.replace_state(story().height, story().states[-1])
    assert content(filled) == expected


@postgresql_in_the_long_suite
def test_replayed_blocks_must_be_the_stored_ones_at_the_start_of_a_gap(database, writer):
    writer.append([*story().blocks[:2], *without_writes(*story().blocks[2:5])])
    for blocks in (replayed(1, 2), replayed(3, 4), replayed(2, 4)[::2], replayed(5, 5)):
        with refused(Code.BLOCK_OUT_OF_ORDER):
            writer.store_replayed(blocks)
    assert coverage(database) == ([range(2)], [range(2, 5)])


@pytest.mark.slow
@postgresql_in_the_long_suite
@pytest.mark.parametrize(
    ("statement", "height"),
    [
        ("DELETE FROM record_versions WHERE key = :starts AND height = 3", 3),
        *(
            pytest.param(*each, marks=pytest.mark.full)
            for each in (
                ("UPDATE record_versions SET value = :starts WHERE key = :starts", 1),
                ("INSERT INTO record_versions VALUES (:starts, 8, NULL)", 8),
                ("UPDATE version_ranges SET last_height = 4", 5),
                ("UPDATE version_ranges SET last_height = 9", 8),
            )
        ),
    ],
)
def test_a_check_finds_a_false_past_and_the_repair_lets_a_replay_restore_it(
    shared, filled, writer, monkeypatch, statement, height
):
    monkeypatch.setattr(roots, "CACHE_BYTES", 50_000)
    expected = content(filled)
    execute(shared[0], statement, starts=b"property/pump/reported/starts")
    report = check(filled)
    assert {(it.table, it.key, it.in_state) for it in report.findings} == {
        ("record_versions", str(height), True)
    }
    writer.forget_state(report.unsound_heights)
    writer.replace_state(story().height, story().states[-1])
    writer.store_replayed(replayed(height, 6))
    assert content(filled) == expected


@postgresql_in_the_long_suite
def test_a_page_of_keys_may_end_with_the_beginning_of_the_next_key(filled, monkeypatch):
    monkeypatch.setattr(lookups, "_KEYS", lookups._KEYS.replace(str(lookups.PAGE_KEYS), "1"))
    monkeypatch.setattr(lookups, "PAGE_KEYS", 1)
    with filled.reading(None) as connection:
        pages = list(lookups.key_pages(connection, b"twin/meter-1", b"twin/meter-2"))
    assert pages == [[f"twin/meter-{n}".encode()] for n in (1, *range(10, 20))]


@postgresql_in_the_long_suite
def test_a_check_finds_a_value_that_changed_without_its_twin(shared, filled):
    statement = "INSERT INTO record_versions VALUES (:key, 4, NULL)"
    execute(shared[0], statement, key=b"property/pump/reported/starts")
    assert check(filled).unsound_heights == (range(4, 8),)


@postgresql_in_the_long_suite
def test_a_cut_forgets_why_the_blocks_above_it_could_not_be_replayed(database, writer):
    writer.append(without_writes(*story().blocks[:5]))
    for height in (2, 3):
        writer.note_replay_failure(height, "why")
    writer.cut(2)
    assert rows(database, "SELECT * FROM replay_failures") == [(2, "why")]


@pytest.mark.full
@pytest.mark.parametrize("seed", range(4))
def test_any_order_of_blocks_copies_cuts_and_replays_keeps_covered_heights_true(
    database, writer, seed
):
    some = random.Random(seed)
    for _ in range(25):
        size, step = writer.position().next_height, some.choice("aawwccxrr")
        _, missing = coverage(database)
        if step in "aw":
            blocks = story().blocks[size : size + some.choice((1, 2))]
            writer.append(blocks if step == "a" else without_writes(*blocks))
        elif step == "c" and size:
            writer.replace_state(size - 1, story().states[size - 1])
        elif step == "x" and size:
            writer.cut(some.randrange(size))
        elif step == "r" and missing:
            first = some.choice(missing).start
            writer.store_replayed(replayed(first, first + some.randrange(3)))
    assert check(database).findings == ()
