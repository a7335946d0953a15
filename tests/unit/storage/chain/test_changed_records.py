"""The changed records of the newest blocks are kept within a budget, with bounded work."""

from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.ledger.errors import Code
from twinledger.storage.chain.changed_records import (
    PART_BYTES,
    keeping_changes,
    read_kept,
    read_part,
)
from twinledger.storage.chain.records import KEPT_CHANGES_KEY, changed_records_key
from twinledger.storage.disk.database import Database
from twinledger.storage.disk.failure import REBUILD_CHAIN

Writes = Mapping[bytes, bytes | None]
SMALL: Writes = {b"key": bytes(1000)}
AMPLE = 1 << 30


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    database = Database(tmp_path / "chain", REBUILD_CHAIN, create=True, cache_bytes=1 << 20)
    yield database
    database.close()


def keep(database: Database, height: int, writes: Writes, budget_bytes: int) -> int:
    """Applies one block, and returns the number of records that it wrote or deleted."""
    changes = list(keeping_changes(database, height, writes, budget_bytes))
    database.write(changes, sync=False)
    return len(changes)


def kept_heights(database: Database) -> list[int]:
    return sorted({int.from_bytes(key[1:9]) for key, _ in database.scan(b"w", b"x")})


def test_a_block_that_changed_nothing_differs_from_one_that_is_not_kept(database: Database) -> None:
    keep(database, 7, {}, AMPLE)
    part = read_part(database, 7, 0)
    assert part is not None
    assert not part.records
    assert read_part(database, 6, 0) is None


def test_a_large_block_is_kept_in_parts_with_its_deletions(database: Database) -> None:
    writes = {b"a": bytes(PART_BYTES), b"b": None, b"c": b"", b"d": bytes(PART_BYTES), b"e": b"1"}
    keep(database, 0, writes, AMPLE)
    parts = [part for number in range(9) if (part := read_part(database, 0, number)) is not None]
    assert [len(part.records) for part in parts] == [1, 3, 1]
    records = [record for part in parts for record in part.records]
    assert {each.key: each.value if each.HasField("value") else None for each in records} == writes


def test_the_oldest_blocks_go_when_the_budget_is_used_up(database: Database) -> None:
    for height in range(30):
        keep(database, height, SMALL, 10_000)
    assert kept_heights(database) == list(range(21, 30))
    kept = read_kept(database)
    assert kept is not None
    assert kept.oldest == 21
    assert 9_000 < kept.size_bytes <= 10_000


def test_empty_blocks_count_towards_the_budget_too(database: Database) -> None:
    for height in range(100):
        keep(database, height, {}, 640)
    assert kept_heights(database) == list(range(90, 100))


def test_a_block_beyond_the_whole_budget_leaves_no_gap_among_the_kept(database: Database) -> None:
    keep(database, 0, SMALL, 10_000)
    keep(database, 1, {b"a": bytes(PART_BYTES), b"b": b"1"}, 10_000)
    assert list(database.scan(b"", b"\xff")) == []
    keep(database, 2, SMALL, 10_000)
    assert kept_heights(database) == [2]


def test_a_lowered_budget_is_reached_in_bounded_steps_and_zero_keeps_none(
    database: Database,
) -> None:
    keep(database, 0, {b"a": bytes(PART_BYTES), b"b": b"1"}, AMPLE)
    for height in range(1, 500):
        keep(database, height, SMALL, AMPLE)
    work = [keep(database, height, SMALL, 0) for height in range(500, 520)]
    assert max(work) < 70
    assert work[-1] == 0
    assert list(database.scan(b"", b"\xff")) == []


def test_damaged_records_are_reported(database: Database) -> None:
    database.write([(changed_records_key(3, 0), b"\xff"), (KEPT_CHANGES_KEY, b"1")], sync=False)
    with refused(Code.DATA_DAMAGED, "block 3"):
        read_part(database, 3, 0)
    with refused(Code.DATA_DAMAGED, "extent"):
        read_kept(database)
