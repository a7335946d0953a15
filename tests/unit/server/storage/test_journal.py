"""A journal returns what was appended, whatever cuts it short, and notices any changed bit."""

import errno
import os
import random
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from tests.support.storage.power import flip_bit, shorten
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.failure import OutOfFiles, StorageFailure
from twinledger.server.storage.disk.journal import Journal, JournalReader
from twinledger.server.storage.folder.draft import copy_folder

SEGMENT_BYTES = 400
ALL = range(1000)
KEYS = [b"", b"a", b"a\t", b"a\tb", b"a\n", b"a\na", b"a%0A", b"a%", b"ab", b"\na", b"\0\xff"]
Blocks = dict[int, dict[bytes, bytes]]


def opened(folder: Path, following: int) -> closing[Journal]:
    return closing(Journal(folder / "journal", following, SEGMENT_BYTES))


def filled(folder: Path, heights: range = range(5, 25), seed: int = 0) -> Blocks:
    source, blocks = random.Random(seed), Blocks()
    with opened(folder, heights.start) as journal:
        for height in heights:
            keys = source.sample(KEYS, source.randrange(4))
            blocks[height] = {key: source.randbytes(source.randrange(60)) for key in keys}
            journal.append(height, blocks[height])
    return blocks


def content(journal: JournalReader) -> Blocks:
    blocks = {each: journal.block(each) for each in journal.heights}
    assert blocks == {each: journal.first_values(b"", range(each, each + 1)) for each in blocks}
    return blocks


def files(folder: Path, pattern: str = "*") -> list[Path]:
    paths = (folder / "journal").glob(pattern)
    return sorted(paths, key=lambda path: int(path.stem.partition("-")[0]))


@pytest.mark.parametrize("seed", range(5))
def test_every_search_finds_what_a_dictionary_finds(tmp_path, seed):
    blocks = filled(tmp_path, seed=seed)
    assert len(files(tmp_path, "*.index")) > 2
    with opened(tmp_path, 25) as journal:
        assert content(journal) == blocks
        for start in range(3, 27):
            heights = range(start, start + 9)
            first = {k: v for h in reversed(heights) for k, v in blocks.get(h, {}).items()}
            for key in KEYS:
                assert journal.first_value(key, heights) == first.get(key)
                with_prefix = {k: v for k, v in first.items() if k.startswith(key)}
                assert journal.first_values(key, heights) == with_prefix


def test_a_key_of_one_block_is_found_in_any_segment(tmp_path):
    with opened(tmp_path, 0) as journal:
        for height in range(20):
            journal.append(height, {b"%d" % height: bytes([height]) * 100})
        assert [journal.only_value(b"%d" % n, ALL) for n in (0, 1, 19, 20)] == [
            bytes(100),
            b"\1" * 100,
            b"\x13" * 100,
            None,
        ]


@pytest.mark.parametrize("following", range(4, 26))
def test_a_journal_that_is_ahead_is_cut_back_and_goes_on(tmp_path, following):
    kept = {height: block for height, block in filled(tmp_path).items() if height < following}
    added = filled(tmp_path, range(following, following + 6), seed=1)
    with opened(tmp_path, following + 6) as journal:
        assert content(journal) == kept | added


def test_a_file_cut_anywhere_keeps_all_blocks_up_to_the_chains_or_none(tmp_path, caplog):
    with opened(tmp_path, 0) as journal:
        journal.append(0, {b"a": b"0"})
        whole = journal.size_bytes
        journal.append(1, {b"a": b"1"})
    (file,) = files(tmp_path)
    stored = file.read_bytes()
    for length in range(len(stored)):
        file.write_bytes(stored[:length])
        with opened(tmp_path, 1) as journal:
            assert content(journal) == ({0: {b"a": b"0"}} if length >= whole else {})
    assert "a power cut took recent records" in caplog.text


def test_zeros_at_the_end_of_a_file_count_as_a_cut(tmp_path):
    with opened(tmp_path, 0) as journal:
        journal.append(0, {b"a": b"0"})
        whole = journal.size_bytes
        journal.append(1, {b"a": b"1"})
    (file,) = files(tmp_path)
    stored = file.read_bytes()
    for length in (whole, whole + 10, len(stored) - 1):
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(stored[:length].ljust(len(stored), b"\0"))
        with opened(tmp_path, 2) as journal:
            assert not journal.heights


def test_a_working_copy_shares_sealed_files_and_never_changes_them(tmp_path):
    blocks = filled(tmp_path)
    (tmp_path / "copy").mkdir()
    copy_folder(tmp_path / "journal", tmp_path / "copy/journal")
    assert [file.stat().st_nlink for file in files(tmp_path)[-3:]] == [2, 2, 1]
    filled(tmp_path / "copy", range(7, 12), seed=3)
    with opened(tmp_path, 25) as journal:
        assert content(journal) == blocks


def test_many_small_records_seal_a_segment_too(tmp_path, monkeypatch):
    monkeypatch.setattr("twinledger.server.storage.disk.journal.LINES_BYTES", 50)
    with opened(tmp_path, 0) as journal:
        for height in range(3):
            journal.append(height, {b"a": b"", b"b": b""})
    assert len(files(tmp_path, "*.index")) == 2


def test_a_journal_that_is_behind_starts_anew_and_leaves_no_files(tmp_path):
    filled(tmp_path)
    newest = files(tmp_path, "*.data")[-1]
    shorten(newest, newest.stat().st_size - 1)
    with opened(tmp_path, 25) as journal:
        assert (journal.heights, files(tmp_path)) == (range(25, 25), [])
        journal.append(25, {b"a": b"new"})
        assert content(journal) == {25: {b"a": b"new"}}


@pytest.mark.parametrize("lost", [None, *range(0, 4096, 512)])
def test_a_journal_that_lost_a_sector_within_its_newest_file_starts_anew(tmp_path, lost):
    block = {b"zeros": bytes(600), **{b"%d" % number: b"x" * 60 for number in range(12)}}
    with closing(Journal(tmp_path / "journal", 0)) as journal:
        for height in range(3):
            journal.append(height, block)
    if lost is not None:
        with files(tmp_path)[0].open("r+b") as file:
            file.seek(lost)
            file.write(bytes(512))
    with opened(tmp_path, 3) as journal:
        assert content(journal) == (dict.fromkeys(range(3), block) if lost is None else {})


def test_zeros_in_one_block_do_not_excuse_a_changed_bit_in_another(tmp_path):
    with closing(Journal(tmp_path / "journal", 0)) as journal:
        for height, value in enumerate((bytes(2000), b"x" * 2000, b"y" * 2000)):
            journal.append(height, {b"a": value})
    flip_bit(files(tmp_path)[0], 5000)
    with refused(Code.DATA_DAMAGED), opened(tmp_path, 3) as journal:
        journal.check()


@pytest.mark.parametrize("pattern", ["*.data", "*.index"])
def test_a_missing_file_shortens_the_journal_and_leaves_no_gap(tmp_path, pattern):
    blocks = filled(tmp_path)
    first = int(files(tmp_path, "*.data")[2].stem)
    files(tmp_path, pattern)[1].unlink()
    with opened(tmp_path, 25) as journal:
        assert content(journal) == {height: blocks[height] for height in range(first, 25)}


def test_a_check_finds_any_changed_bit(tmp_path):
    filled(tmp_path, range(5, 12))
    for file in files(tmp_path):
        for offset in range(0, file.stat().st_size, 5):
            flip_bit(file, offset)
            with refused(Code.DATA_DAMAGED, file.name), opened(tmp_path, 12) as journal:
                journal.check()
            flip_bit(file, offset)
    with opened(tmp_path, 12) as journal:
        journal.check()


def test_no_changed_bit_gives_a_wrong_record(tmp_path):
    blocks = filled(tmp_path, range(5, 12))
    noticed = set[Path]()
    for file in files(tmp_path):
        for offset in range(0, file.stat().st_size, 3):
            flip_bit(file, offset)
            try:
                with opened(tmp_path, 12) as journal:
                    assert content(journal) == blocks
            except LedgerError as error:
                noticed.add(file)
                assert (error.code, file.name in error.detail) == (Code.DATA_DAMAGED, True)  # noqa: PT017
            flip_bit(file, offset)
    assert noticed == set(files(tmp_path))
    assert len(noticed) >= 3


def test_a_full_segment_is_on_the_disk_before_it_is_sealed(tmp_path, monkeypatch):
    sealed_at_sync = list[int]()
    monkeypatch.setattr(
        os, "fdatasync", lambda _: sealed_at_sync.append(len(files(tmp_path, "*x")))
    )
    filled(tmp_path)
    assert sealed_at_sync == list(range(len(files(tmp_path, "*.index"))))


def test_old_files_are_deleted_two_at_a_time_unless_a_snapshot_holds_them(tmp_path):
    blocks = filled(tmp_path)
    count = len(files(tmp_path, "*.data"))
    with opened(tmp_path, 25) as journal:
        snapshot = journal.snapshot()
        journal.drop_before(25)
        assert journal.heights.start > 15
        assert content(snapshot) == blocks
        snapshot.close()
        journal.drop_before(25)
        assert len(files(tmp_path, "*.data")) == count - 2
        for _ in range(count):
            journal.drop_before(25)
        assert len(files(tmp_path)) == 1


def test_dropping_keeps_every_block_from_the_height_on(tmp_path):
    filled(tmp_path)
    with opened(tmp_path, 25) as journal:
        for height in range(5, 25):
            journal.drop_before(height)
            assert height in journal.heights


def test_a_file_that_is_deleted_under_the_node_is_damage(tmp_path):
    filled(tmp_path)
    with opened(tmp_path, 25) as journal:
        files(tmp_path, "*.index")[0].unlink()
        with refused(Code.DATA_DAMAGED, "journal/5-"):
            content(journal)


def test_a_snapshot_lets_its_reader_end_a_long_search(tmp_path):
    filled(tmp_path)
    sizes = list[int]()
    with opened(tmp_path, 25) as journal:
        values = journal.snapshot(sizes.append).first_values(b"", ALL)
    assert sum(sizes) == sum(len(key) + len(value) for key, value in values.items())


def failing(number: int):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    return fail


def test_a_block_is_appended_again_when_files_can_be_opened_again(tmp_path, monkeypatch):
    blocks = {height: {b"a": bytes([height]) * SEGMENT_BYTES} for height in range(3)}
    with opened(tmp_path, 0) as journal:
        for height, block in blocks.items():
            with monkeypatch.context() as patch:
                patch.setattr(os, "open", failing(errno.EMFILE))
                with pytest.raises(OutOfFiles):
                    journal.append(height, block)
            journal.append(height, block)
            journal.append(height, block)  # as when LevelDB runs out of files
        assert content(journal) == blocks


def test_nothing_is_written_after_a_failed_write(tmp_path, monkeypatch):
    with opened(tmp_path, 0) as journal:
        with monkeypatch.context() as patch:
            patch.setattr(os, "write", failing(errno.ENOSPC))
            with pytest.raises(StorageFailure):
                journal.append(0, {})
        with pytest.raises(StorageFailure) as raised:
            journal.append(0, {})
    assert raised.value.code == "DISK_FULL"
