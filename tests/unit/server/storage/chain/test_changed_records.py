"""The changed records of the newest blocks are kept within a budget, with bounded work."""

from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from scripts.benchmark.chain import Chain
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.storage.chain.changed_records import (
    PART_BYTES,
    encoded_parts,
    numbered,
    read_part,
    segment_bytes,
)
from twinledger.server.storage.disk.journal import Journal
from twinledger.v1.mirror_service_pb2 import ChangedRecords, StateRecord

Writes = Mapping[bytes, bytes | None]
SMALL: Writes = {b"key": bytes(1000)}
LARGE: Writes = {b"a": bytes(PART_BYTES), b"b": b"1"}
AMPLE = 1 << 30


def kept(folder: Path, first: int, blocks: list[Writes], budget_bytes: int) -> Journal:
    """Stores blocks as the chain does, and returns the journal, which can still be read."""
    with closing(Journal(folder, first, segment_bytes(budget_bytes))) as journal:
        for height, writes in enumerate(blocks, first):
            journal.append(height, numbered(encoded_parts(writes)))
            journal.drop_beyond(budget_bytes)
    return journal


def disk_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.glob("*.data"))


def test_a_block_that_changed_nothing_differs_from_one_that_is_not_kept(tmp_path: Path) -> None:
    journal = kept(tmp_path, 7, [{}], AMPLE)
    part = read_part(journal, 7, 0)
    assert part is not None
    assert not part.records
    assert read_part(journal, 6, 0) is None


def test_a_part_has_the_bytes_that_protobuf_writes_at_every_size() -> None:
    for size in [*range(140), *range(16_365, 16_390), 1 << 21]:
        writes = {b"k" * (size % 200 + 1): None, b"a": bytes(size)}
        records = [StateRecord(key=key, value=value) for key, value in writes.items()]
        assert encoded_parts(writes) == [ChangedRecords(records=records).SerializeToString()]


def test_a_large_block_is_kept_in_parts_with_its_deletions(tmp_path: Path) -> None:
    writes = {b"a": bytes(PART_BYTES), b"b": None, b"c": b"", b"d": bytes(PART_BYTES), b"e": b"1"}
    journal = kept(tmp_path, 0, [writes], AMPLE)
    parts = [part for number in range(9) if (part := read_part(journal, 0, number)) is not None]
    assert [len(part.records) for part in parts] == [1, 3, 1]
    records = [record for part in parts for record in part.records]
    assert {each.key: each.value if each.HasField("value") else None for each in records} == writes


def test_the_oldest_blocks_go_when_the_budget_is_used_up(tmp_path: Path) -> None:
    journal = kept(tmp_path, 0, [SMALL] * 100, 40_000)
    assert journal.heights == range(65, 100)
    assert 34_000 < disk_bytes(tmp_path) <= 40_000


def test_empty_blocks_count_towards_the_budget_too(tmp_path: Path) -> None:
    assert kept(tmp_path, 0, [{}] * 30, 640).heights == range(18, 30)


def test_a_block_beyond_the_whole_budget_leaves_no_gap_among_the_kept(tmp_path: Path) -> None:
    assert not kept(tmp_path, 0, [SMALL, LARGE], 10_000).heights
    assert disk_bytes(tmp_path) == 0
    assert kept(tmp_path, 2, [SMALL], 10_000).heights == range(2, 3)


def test_a_lowered_budget_is_reached_in_bounded_steps_and_zero_keeps_none(tmp_path: Path) -> None:
    with closing(Chain.create(tmp_path / "data", kept_changes_bytes=40_000)) as chain:
        chain.grow(60)
    folder, counts = tmp_path / "data/chain/changed", list[int]()
    with closing(Chain.open(tmp_path / "data", kept_changes_bytes=8_000)) as chain:
        for _ in range(3):
            counts.append(len(list(folder.glob("*.data"))))
            chain.grow(1)
        assert len(chain.stores.chain.changed.heights) < 16
    assert counts[0] - 4 <= counts[2] < counts[0] - 1
    with closing(Chain.open(tmp_path / "data", kept_changes_bytes=0)) as chain:
        chain.grow(1)
        assert (list(chain.stores.chain.changed.heights), list(folder.iterdir())) == ([], [])


def test_an_unreadable_part_is_reported(tmp_path: Path) -> None:
    with closing(Journal(tmp_path, 3)) as journal:
        journal.append(3, numbered([b"\xff"]))
        with refused(Code.DATA_DAMAGED, "block 3"):
            read_part(journal, 3, 0)
