"""A log that LevelDB has left is on the disk before anything later is written."""

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REPLACE_NODE, StorageFailure

BUFFER_BYTES = 64 << 10


class Store:
    """A database, and the syncs that it makes besides LevelDB's own."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.path = folder / "store"
        self.database = Database(
            self.path,
            REPLACE_NODE,
            create=True,
            cache_bytes=1 << 20,
            write_buffer_bytes=BUFFER_BYTES,
        )
        self.synced = list[int]()
        for name in ("fsync", "fdatasync"):
            monkeypatch.setattr(os, name, lambda file: self.synced.append(os.fstat(file).st_ino))

    def keep_log(self) -> Path:
        """Returns a link to the current log: it stays, as if its table were never finished."""
        log = max(self.path.glob("*.log"))
        link = self.path.with_name(log.name)
        link.hardlink_to(log)
        return link

    def fill_buffer(self) -> None:
        """The next write goes into a new log."""
        self.database.write([(b"full", bytes(2 * BUFFER_BYTES))], sync=False)


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    store = Store(tmp_path, monkeypatch)
    yield store
    store.database.close()


@pytest.mark.parametrize("sync", [False, True])
def test_each_full_log_and_the_name_of_the_next_are_synced_by_the_write_that_leaves_it(
    store: Store, sync: bool
) -> None:
    for _ in range(5):
        log = store.keep_log()
        store.fill_buffer()
        store.synced.clear()
        store.database.write([], sync=sync)
        assert store.synced == [log.stat().st_ino, store.path.stat().st_ino]


def test_a_log_that_a_compaction_left_is_synced_by_the_next_write(store: Store) -> None:
    log = store.keep_log()
    store.database.write([(b"a", b"b")], sync=False)
    store.database.reclaim(b"a", b"b")
    store.database.write([(b"c", b"d")], sync=False)
    assert log.stat().st_ino in store.synced


def test_writes_to_one_log_cost_no_sync(store: Store) -> None:
    for number in range(100):
        store.database.write([(bytes([number]), b"")], sync=False)
        store.database.write([], sync=False)
    assert store.synced == []


@pytest.mark.parametrize("call", ["fsync", "fdatasync"])
def test_no_write_follows_a_failed_sync(
    store: Store, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    def broken(_file: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    store.keep_log()
    store.fill_buffer()
    with monkeypatch.context() as patch:
        patch.setattr(os, call, broken)
        with pytest.raises(StorageFailure) as raised:
            store.database.write([(b"a", b"b")], sync=False)
    assert raised.value.code == "DISK_FAILED"
    with pytest.raises(StorageFailure):
        store.database.write([(b"c", b"d")], sync=False)
    assert store.database.get(b"c") is None
