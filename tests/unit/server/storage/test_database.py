"""LevelDB's errors become typed errors, and no write follows a failed one."""

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import plyvel
import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.storage.disk.database import Database, SeekBudget
from twinledger.server.storage.disk.failure import REPLACE_NODE, FailureExit, StorageFailure

CACHE = 1 << 20


def opened(path: Path, *, create: bool = False) -> Database:
    return Database(path, REPLACE_NODE, create=create, cache_bytes=CACHE)


def fill_disk(folder: Path) -> None:
    """Let every file that LevelDB makes from now on be one on a full disk."""
    for number in range(1, 60):
        for name in (f"{number:06}.log", f"{number:06}.ldb", f"MANIFEST-{number:06}"):
            if not (folder / name).exists():
                (folder / name).symlink_to("/dev/full")


def write_more_than_a_buffer(database: Database) -> None:
    """So that LevelDB needs a new file."""
    for number in range(20):
        database.write([(bytes([number]), bytes(1 << 20))], sync=False)


def test_a_full_disk_is_reported_when_writing(tmp_path: Path) -> None:
    opened(tmp_path / "x", create=True).close()
    database = opened(tmp_path / "x")
    fill_disk(tmp_path / "x")
    with pytest.raises(StorageFailure) as raised:
        write_more_than_a_buffer(database)
    assert raised.value.full
    assert (raised.value.code, raised.value.exit_code) == ("DISK_FULL", 75)
    assert "room" in raised.value.next_step
    database.close()


def test_a_full_disk_is_reported_when_opening_and_is_no_damage(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    database.write([(b"a", b"b")], sync=True)
    database.close()
    fill_disk(tmp_path / "x")
    with pytest.raises(StorageFailure) as raised:
        opened(tmp_path / "x")
    assert raised.value.full
    for path in (tmp_path / "x").iterdir():
        if path.is_symlink():
            path.unlink()
    database = opened(tmp_path / "x")
    assert database.get(b"a") == b"b"
    database.close()


def test_after_a_failed_write_nothing_is_written_any_more(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    fill_disk(tmp_path / "x")
    with pytest.raises(StorageFailure):
        write_more_than_a_buffer(database)
    for path in (tmp_path / "x").iterdir():
        if path.is_symlink():
            path.unlink()
    with pytest.raises(StorageFailure):
        database.write([(b"a", b"b")], sync=False)
    assert database.get(b"a") is None
    database.close()


FILE_TOO_LARGE = """
import resource, sys
from pathlib import Path
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REPLACE_NODE
from twinledger.server.storage.disk.failure import StorageFailure

database = Database(Path(sys.argv[1]), REPLACE_NODE, create=True, cache_bytes=1 << 20)
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
try:
    for number in range(10):
        database.write([(bytes([number]), bytes(50_000))], sync=True)
except StorageFailure as failure:
    print(failure.full, int(failure.exit_code), failure.sentence)
"""


def test_other_disk_failures_are_distinguished_from_a_full_disk(tmp_path: Path) -> None:
    """The kernel refuses real writes of a real process: its files may not grow any more."""
    ran = subprocess.run(
        [sys.executable, "-c", FILE_TOO_LARGE, str(tmp_path / "x")],
        env={"PYTHONPATH": ":".join(sys.path)},
        capture_output=True,
        text=True,
        check=True,
    )
    full, exit_code, message = ran.stdout.strip().split(maxsplit=2)
    assert (full, int(exit_code)) == ("False", FailureExit.BROKEN)
    assert "File too large" in message


NO_MORE_FILES = """
import resource, sys
from pathlib import Path
from twinledger.server.storage.disk.failure import REPLACE_NODE, OutOfFiles
from twinledger.server.storage.disk.database import WRITE_BUFFER_BYTES, Database

database = Database(Path(sys.argv[1]), REPLACE_NODE, create=True, cache_bytes=1 << 20)
before = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (3, before[1]))
number, half = 0, bytes(WRITE_BUFFER_BYTES // 2)
try:
    while number < 10:
        database.write([(bytes([number]), half)], sync=False)
        number += 1
except OutOfFiles as failure:
    print(failure.code, int(failure.exit_code), number, failure.sentence)
resource.setrlimit(resource.RLIMIT_NOFILE, before)
database.write([(bytes([number]), half)], sync=True)
assert all(database.get(bytes([each])) == half for each in range(number + 1))
"""


def test_a_file_that_cannot_be_opened_is_no_failed_disk_and_the_write_can_be_repeated(
    tmp_path: Path,
) -> None:
    ran = subprocess.run(
        [sys.executable, "-c", NO_MORE_FILES, str(tmp_path / "x")],
        env={"PYTHONPATH": ":".join(sys.path)},
        capture_output=True,
        text=True,
        check=True,
    )
    code, exit_code, written, message = ran.stdout.strip().split(maxsplit=3)
    assert (code, int(exit_code)) == ("OUT_OF_FILES", FailureExit.FULL)
    assert int(written) > 0
    assert "Too many open files" in message


NO_FILE_FOR_A_TABLE = """
import os, resource, sys
from pathlib import Path
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REPLACE_NODE, OutOfFiles, StorageFailure

database = Database(Path(sys.argv[1]), REPLACE_NODE, create=True, cache_bytes=1 << 20)
database.write([(b"a", b"b")], sync=False)
os.close(0)  # the only descriptor below the limit: the new log takes it, and the table gets none
before = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (3, before[1]))
database.reclaim(b"a", b"b")
resource.setrlimit(resource.RLIMIT_NOFILE, before)
try:
    database.write([(b"c", b"d")], sync=False)
except StorageFailure as failure:
    print(isinstance(failure, OutOfFiles), failure.code, int(failure.exit_code), failure.sentence)
"""


def test_a_write_is_not_repeated_once_leveldbs_own_thread_ran_out_of_files(tmp_path: Path) -> None:
    """LevelDB then fails every write, however many files are free."""
    ran = subprocess.run(
        [sys.executable, "-c", NO_FILE_FOR_A_TABLE, str(tmp_path / "x")],
        env={"PYTHONPATH": ":".join(sys.path)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=True,
    )
    repeatable, code, exit_code, message = ran.stdout.strip().split(maxsplit=3)
    assert ".ldb: Too many open files" in message
    assert (repeatable, code, int(exit_code)) == ("False", "OUT_OF_FILES", FailureExit.FULL)


def test_a_store_is_opened_by_one_process_at_a_time(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    with refused(Code.DATA_IN_USE):
        opened(tmp_path / "x")
    database.close()


def test_a_missing_store_is_not_made_by_opening(tmp_path: Path) -> None:
    with refused(Code.DATA_DAMAGED):
        opened(tmp_path / "x")


def test_a_store_is_not_made_over_another(tmp_path: Path) -> None:
    opened(tmp_path / "x", create=True).close()
    with pytest.raises(StorageFailure):
        opened(tmp_path / "x", create=True)


def test_damage_found_while_reading_is_reported(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    database.write([(bytes([n]), bytes([n]) * 1000) for n in range(100)], sync=True)
    database.close()
    opened(tmp_path / "x").close()
    table = max((tmp_path / "x").glob("*.ldb"))
    content = bytearray(table.read_bytes())
    content[10] ^= 1
    table.write_bytes(content)
    database = opened(tmp_path / "x")
    with refused(Code.DATA_DAMAGED):
        database.get(b"\0")
    with refused(Code.DATA_DAMAGED):
        list(database.scan(b"", b"\xff"))
    database.close()


@pytest.mark.parametrize("count", [1, 100])
def test_a_scan_reports_damage_that_no_key_follows(tmp_path: Path, count: int) -> None:
    last = bytes(range(256)) * 20
    with closing(opened(tmp_path / "x", create=True)) as database:
        database.write([(bytes([n]), bytes(5000)) for n in range(count - 1)], sync=True)
        database.write([(b"z", last)], sync=True)
    opened(tmp_path / "x").close()
    [table] = (tmp_path / "x").glob("*.ldb")
    table.write_bytes(table.read_bytes().replace(last[100:110], bytes(10), 1))
    with closing(opened(tmp_path / "x")) as database:
        for scan in (database.scan, database.seeking().short_scan):
            with refused(Code.DATA_DAMAGED):
                list(scan(b"", b"\xff"))


def test_a_snapshot_stays_as_it_was(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    database.write([(b"a", b"1"), (b"b", b"1")], sync=False)
    snapshot = database.snapshot()
    database.write([(b"a", b"2"), (b"b", None)], sync=False)
    assert list(snapshot.scan(b"a", b"c")) == [(b"a", b"1"), (b"b", b"1")]
    assert list(database.scan(b"a", b"c")) == [(b"a", b"2")]
    snapshot.close()
    snapshot.close()
    database.close()


@pytest.mark.parametrize(
    ("start", "stop", "expected"),
    [
        (b"a", b"z", b"e"),
        (b"c", b"e", b"c"),
        (b"a", b"c", b"a"),
        (b"d", b"e", None),
        (b"f", b"z", None),
        (b"0", b"a", None),
        (b"e", b"f", b"e"),
    ],
)
def test_the_last_key_of_a_range_is_found(
    tmp_path: Path, start: bytes, stop: bytes, expected: bytes | None
) -> None:
    database = opened(tmp_path / "x", create=True)
    database.write([(b"a", b""), (b"c", b""), (b"e", b"")], sync=False)
    assert database.last_key(start, stop) == expected
    assert database.snapshot().last_key(start, stop) == expected
    database.close()


def test_an_empty_store_has_no_last_key(tmp_path: Path) -> None:
    database = opened(tmp_path / "x", create=True)
    assert database.last_key(b"", b"\xff") is None
    database.close()


def test_the_options_that_find_damage_are_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without them one flipped bit makes a hole in the middle, and no error."""
    options = dict[str, object]()
    real = plyvel.DB

    def noting(name: str, **given: object) -> plyvel.DB:
        options.update(given)
        return real(name, **given)

    opened(tmp_path / "x", create=True).close()
    monkeypatch.setattr(plyvel, "DB", noting)
    opened(tmp_path / "x").close()
    assert options["paranoid_checks"] is True
    assert options["create_if_missing"] is False


def test_a_lookup_through_an_iterator_finds_only_its_own_key(tmp_path: Path) -> None:
    with closing(Database(tmp_path / "d", REPLACE_NODE, create=True, cache_bytes=1)) as database:
        database.write([(b"b", b"1"), (b"d", b""), (b"c", b"2"), (b"c", None)], sync=False)
        view = database.seeking()
        assert [view.get(key) for key in (b"a", b"b", b"c", b"d", b"e")] == [
            None,
            b"1",
            None,
            b"",
            None,
        ]
        assert list(view.short_scan(b"a", b"d")) == [(b"b", b"1")]
        assert list(view.short_scan(b"c", b"z")) == [(b"d", b"")]
        database.write([(b"b", b"new")], sync=False)
        view.release()
        assert view.get(b"b") == b"new"


def test_lookups_in_a_snapshot_cause_no_compaction(tmp_path: Path) -> None:
    """The newer table spans the keys of the older, so a plain lookup would be charged to it."""
    for number, keys in enumerate(([b"b", b"m", b"y"], [b"a", b"z"])):
        database = Database(tmp_path / "d", REPLACE_NODE, create=not number, cache_bytes=1)
        database.write([(key, key) for key in keys], sync=False)
        database.close()
    with closing(Database(tmp_path / "d", REPLACE_NODE, cache_bytes=1)) as database:
        tables = set((tmp_path / "d").glob("*.ldb"))
        with closing(database.snapshot()) as snapshot:
            assert {snapshot.get(b"m") for _ in range(3000)} == {b"m"}
    assert len(tables) == 2
    assert "Compacting" not in (tmp_path / "d" / "LOG").read_text()


def test_slow_iterators_give_way_to_plain_lookups_until_their_time_is_made_up() -> None:
    budget = SeekBudget()
    assert budget.allows()
    budget.spend(105_000_000)
    assert [budget.allows() for _ in range(1001)] == [False] * 1000 + [True]
