"""Blocks and states go into the tables whole, in order, and the same by every route."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import SECOND_US, START_US
from tests.support.mirror.story import (
    GARBAGE,
    METERS,
    TANK,
    content,
    postgresql_in_the_long_suite,
    pruned,
    refused,
    rows,
    story,
    values,
    without_writes,
)
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import state, writing
from twinledger.mirror.database.blocks import Body
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.storing import ReplayedBlock

pytestmark = pytest.mark.slow


@postgresql_in_the_long_suite
def test_the_state_tables_show_the_newest_state_in_plain_columns(filled):
    assert rows(filled, "SELECT * FROM twins WHERE twin_id IN ('meter-1', 'tank') ORDER BY 1") == [
        ("meter-1", "", "utility", 2, True, "meter-2"),
        ("tank", TANK, "utility", 4, False, None),
    ]
    pump = "SELECT section, path, number, text, authors, height FROM properties"
    assert rows(filled, f"{pump} WHERE twin_id = 'pump' ORDER BY 1, 2") == [
        ("desired", "state", None, "on", "utility/admin", 3),
        ("reported", "speed", 3.0, None, "utility/admin", 3),
        ("reported", "starts", 15.0, None, "utility/admin", 6),
    ]
    assert rows(filled, "SELECT source_id, target_id FROM relationships") == [("pump", "tank")]
    assert rows(filled, "SELECT name, count, json FROM series ORDER BY 1") == [
        ("flow", 3, "2.5"),
        ("mode", 1, '"auto"'),
    ]
    hour = "SELECT count, min, max, sum FROM totals WHERE series = 'flow' AND period = 'hour'"
    assert rows(filled, hour) == [(3, 1.5, 4.0, 8.0)]
    assert rows(filled, "SELECT * FROM rules") == [
        ("pump", "member:maker", "", "grant", True, "read write", None)
    ]
    assert rows(filled, "SELECT * FROM twin_counts WHERE model = '' ORDER BY count, owner") == [
        ("", "maker", False, 1),
        ("", "utility", True, 1),
        ("", "utility", False, METERS - 2),
    ]
    assert rows(filled, "SELECT number, kind, status, approvals FROM v_proposals") == [
        (1, "change_rules", "open", 1)
    ]
    assert rows(filled, "SELECT node_id, member FROM nodes ORDER BY 1")[0] == ("maker-1", "maker")
    assert rows(filled, "SELECT identity FROM identities WHERE role = 'device'") == [
        ("utility/gateway",)
    ]


@postgresql_in_the_long_suite
def test_history_has_every_value_also_those_that_one_block_overwrote(filled):
    assert values(filled, "pump", "reported/starts") == ["1", "3", "6", "10", "15"]
    assert values(filled, "pump", "reported/speed") == ["1.5", "2.0", "3.0"]
    assert values(filled, "pump", "reported/state") == ['"off"', "removed"]
    assert values(filled, "pump", "relationship/feeds/meter-0") == [None, "removed"]
    assert values(filled, "tank", "reported/level") == ["2", "2.0", "3.0", "4.0"]
    assert values(filled, "tank", "model") == ['""', f'"{TANK}"']
    assert values(filled, "meter-1", "retired") == ["false", "true"]
    assert values(filled, "meter-1", "successor") == ['"meter-2"']
    assert values(filled, "meter-3", "owner") == ['"utility"', '"maker"']
    times = "SELECT time_us FROM changes WHERE key = 'reported/level' ORDER BY version"
    assert rows(filled, times) == [(START_US - 5,)] * 2 + [(START_US + 6 * SECOND_US,)] * 2
    assert rows(filled, "SELECT number, json FROM samples ORDER BY version, position") == [
        (1.5, None),
        (2.5, None),
        (4.0, "4"),
        (None, '"auto"'),
    ]


@postgresql_in_the_long_suite
def test_garbage_is_kept_as_it_came_and_has_neither_id_nor_authors(filled):
    query = (
        "SELECT signed, transaction_id, authors FROM transactions WHERE outcome = 'NOT_CONSUMED'"
    )
    assert sorted(rows(filled, query)) == [(raw, None, "") for raw in GARBAGE]
    query = "SELECT authors, code, failed_operation FROM transactions WHERE outcome = 'REJECTED'"
    assert rows(filled, query) == [("utility/admin", "TWIN_NOT_FOUND", 0)]
    counts = "SELECT transactions, rejected, updates, samples FROM blocks WHERE height IN (2, 3)"
    assert rows(filled, f"{counts} ORDER BY height") == [(3, 0, 4, 2), (6, 3, 5, 0)]


def test_block_by_block_gives_the_same_tables_as_one_batch(filled, writer):
    expected = content(filled)
    writer.clear()
    for block in story().blocks:
        assert writer.append([block]).height == block.header.height
    assert content(filled) == expected
    assert expected["records"] == story().states[-1]


def test_a_gap_a_duplicate_and_a_wrong_parent_are_refused_with_their_whole_batch(database, writer):
    blocks = story().blocks
    other_parent = replace(blocks[0].header, parent_hash=bytes(32))
    with refused(Code.BLOCK_OUT_OF_ORDER):
        writer.append([replace(blocks[0], header=other_parent)])
    writer.append(blocks[:1], b"note", b"proof")
    before = content(database)
    forked = replace(blocks[2], header=replace(blocks[2].header, parent_hash=bytes(32)))
    for batch in ([blocks[2]], blocks[:2], [blocks[1], blocks[3]], [blocks[1], forked]):
        with refused(Code.BLOCK_OUT_OF_ORDER):
            writer.append(batch, b"newer")
    with refused(Code.MALFORMED):
        writer.append([blocks[1], replace(blocks[2], body=Body((b"",), (b"no receipt",)))])
    with refused(Code.DATA_DAMAGED):  # after the rows of history were sent
        writer.append([replace(blocks[1], writes={b"twin/a": b"no twin"})])
    assert content(database) == before
    position = writer.append(blocks[1:2])
    assert (position.next_height, position.checkpoint, position.proof) == (2, b"note", b"proof")


@postgresql_in_the_long_suite
def test_without_changed_records_history_goes_on_and_a_copy_brings_the_state(
    filled, writer, monkeypatch
):
    expected, blocks = content(filled), story().blocks
    writer.clear()
    writer.append(blocks[:3])
    assert writer.append(without_writes(*blocks[3:5])).height is None
    assert writer.append(blocks[5:]).height is None
    monkeypatch.setattr(writing, "CHUNK_BYTES", 10_000)
    assert writer.replace_state(story().height, iter(story().states[-1])).height == story().height
    writer.store_replayed([ReplayedBlock(each.header, each.writes) for each in blocks[3:]])
    assert content(filled) == expected


@pytest.mark.parametrize("writes", [False, pytest.param(True, marks=pytest.mark.full)])
def test_after_pruned_blocks_changes_are_completed_from_the_state(database, writer, writes):
    blocks = story().blocks
    writer.append(blocks[:3])
    if writes:
        writer.append([*(replace(each, body=None) for each in blocks[3:6]), *blocks[6:]])
    else:
        writer.append([*pruned(*blocks[3:6]), *without_writes(*blocks[6:])])
        assert values(database, "pump", "reported/starts") == ["1", None, None]
        writer.replace_state(story().height, story().states[-1])
    assert writer.position().history_from == 6
    assert values(database, "pump", "reported/starts") == ["1", None, "15"]
    assert values(database, "pump", "reported/speed") == ["3.0"]
    assert values(database, "pump", "reported/state") == ['"off"', "removed"]
    assert values(database, "pump", "relationship/feeds/meter-0") == [None, "removed"]
    assert values(database, "tank", "reported/volume") == ["9.0"]
    assert values(database, "meter-1", "successor") == ['"meter-2"']
    copied = "SELECT height, authors FROM changes WHERE twin_id = 'pump' AND copied_at_height = 7"
    assert set(rows(database, copied)) == {(3, "utility/admin"), (5, "")}
    assert not check(database).findings


@postgresql_in_the_long_suite
def test_increments_are_known_again_once_a_state_was_copied(database, writer):
    writer.append(pruned(*story().blocks[:3]))
    writer.replace_state(2, story().states[2])
    writer.append(without_writes(*story().blocks[3:]))
    assert values(database, "pump", "reported/starts") == ["1", "3", "6", "10", "15"]
    assert values(database, "pump", "model") == ['"a \\"pump\\" \\\\"']
    writer.replace_state(story().height, story().states[-1])
    assert not check(database).findings


@postgresql_in_the_long_suite
def test_a_state_that_is_not_the_certified_one_never_becomes_valid(database, writer):
    writer.append(story().blocks[:2])
    records = story().states[1]

    def interrupted():
        yield from records[:9]
        raise LedgerError(Code.NO_LEADER)

    with refused(Code.BLOCK_OUT_OF_ORDER):
        writer.replace_state(2, story().states[2])
    assert writer.position().height == 1
    with refused(Code.NO_LEADER):
        writer.replace_state(1, interrupted())
    for wrong in (
        [],
        records[1:],
        [(key, raw.replace(b"off", b"OFF")) for key, raw in records],
        [each for each in records if not each[0].startswith(b"property/tank/")],
        sorted(
            [
                *records,
                (b"property/ghost/reported/a", dict(records)[b"property/tank/reported/level"]),
            ]
        ),
        [*records, records[-1]],
        [*records, (b"unknown/kind", b"")],
        [(b"twin/\xff", b"")],
    ):
        with refused(Code.STATE_MISMATCH):
            writer.replace_state(1, wrong)
        assert writer.position().height is None
    assert writer.replace_state(1, records).height == 1


def test_a_cut_leaves_what_a_mirror_had_at_that_height(database, writer):
    writer.append(story().blocks[:4])
    expected = content(database)
    writer.append(story().blocks[4:], b"note", b"proof")
    assert writer.cut(story().height).proof == b"proof"
    assert writer.cut(3).height is None
    writer.replace_state(3, story().states[3])
    assert content(database) == expected


@postgresql_in_the_long_suite
def test_a_cut_below_pruned_blocks_removes_the_rows_copied_for_them(database, writer):
    writer.append(story().blocks[:2])
    expected = content(database)
    writer.append(pruned(*story().blocks[2:]))
    writer.replace_state(story().height, story().states[-1])
    assert writer.cut(3).history_from == 4
    writer.replace_state(3, story().states[3])
    assert not check(database).findings
    writer.cut(1)
    writer.replace_state(1, story().states[1])
    assert content(database) == expected


def test_a_reader_keeps_its_snapshot_while_the_state_is_replaced(filled, writer, monkeypatch):
    monkeypatch.setattr(state, "_PAGE_RECORDS", 7)
    with filled.reading(None) as connection:
        writer.cut(1)
        stored = StoredState(connection)
        assert list(stored.scan(b"")) == story().states[-1]
        assert [key for key, _ in stored.scan(b"twin/p")] == [b"twin/pump"]
        assert stored.get(b"twin/pump") == dict(story().states[-1])[b"twin/pump"]
        assert stored.get(b"twin/pum") is None


@postgresql_in_the_long_suite
def test_rows_that_a_record_no_longer_has_are_removed(database, writer):
    writer.append(story().blocks[:4])
    consortium = Consortium.decode(dict(story().states[3])[b"consortium"])
    writes = {
        b"consortium": replace(consortium, members=consortium.members[1:]).encode(),
        b"dead-member/maker": encode({"height": 4, "witness_keys": []}),
        b"policy/pump": None,
    }
    writer.append([replace(story().blocks[4], writes=writes)])
    assert rows(database, "SELECT name FROM members") == [("utility",)]
    assert rows(database, "SELECT node_id FROM nodes") == [("utility-1",)]
    assert rows(database, "SELECT identity FROM v_identities WHERE revoked") == [("maker/admin",)]
    assert rows(database, "SELECT * FROM rules") == []
