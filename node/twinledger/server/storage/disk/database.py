"""The project's only access to LevelDB: nothing else imports plyvel.

Three facts about LevelDB shape this file. Without paranoid_checks, one flipped bit silently leaves
a hole in the middle of the data. With create_if_missing, a store that lost its CURRENT file opens
empty. A failed write may leave half a record in LevelDB's log, and the next write would be appended
after it; so no write is allowed after the first failure. The exception is a new log that cannot be
opened for too many open files, because that fails before anything is written. Any other file is
opened by LevelDB's own thread, whose first error fails all later writes (db_impl.cc, bg_error_).
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import plyvel

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.failure import (
    FileLimitReached,
    OutOfFiles,
    Remedy,
    StorageFailure,
    damaged,
    os_failure,
)
from twinledger.server.storage.disk.write_ahead import WriteAheadLogs
from twinledger.system.files import paths

Changes = Iterable[tuple[bytes, bytes | None]]
"""Keys with their new values, in order; None deletes."""

CheckRead = Callable[[int], None]
"""Called at each read of a snapshot with the bytes that a scan returned. Raises to abort."""

_NO_MORE_FILES: Final = ("Too many open files",)
_NO_NEW_LOG: Final = ".log: Too many open files"
_NO_ROOM: Final = ("No space left on device", "Disk quota exceeded")
_MISSING: Final = ("No such file or directory", "does not exist")
WRITE_BUFFER_BYTES: Final = 8 << 20
"""The default. At most two buffers are replayed into files at start: see the disk reserve."""
_SEEK_NS: Final = 100_000
"""The processor time that a lookup through an iterator may take on average."""
_EXCESS_NS_MAX: Final = 5_000_000
_CURSORS_MAX: Final = 16


class View:
    """Read access to one state of the database: the current one, or a snapshot."""

    def __init__(self, source: Any, name: str, remedy: Remedy) -> None:
        """`source` is a plyvel database or snapshot; `name` and `remedy` go into errors."""
        self._source = source
        self._name = name
        self._remedy = remedy

    def get(self, key: bytes) -> bytes | None:
        """Returns the value of a key.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        try:
            value: bytes | None = self._source.get(key, verify_checksums=True)
        except plyvel.Error as error:
            raise self._translated(error, "read") from error
        return value

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields the pairs of start <= key < stop in the order of their keys.

        Not by plyvel's iterator: 1.5.1 ends without an error if no key follows a damaged block.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        try:
            with self._source.raw_iterator(verify_checksums=True) as cursor:
                cursor.seek(start)
                while cursor.valid() and (key := cursor.key()) < stop:
                    yield key, cursor.value()
                    cursor.next()
        except plyvel.Error as error:
            raise self._translated(error, "read") from error

    def short_scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields as `scan` does, for a range that usually has few keys."""
        return self.scan(start, stop)

    def last_key(self, start: bytes, stop: bytes) -> bytes | None:
        """Returns the greatest key of start <= key < stop.

        Not by plyvel's reversed iterator: 1.5.1 leaves out a key equal to `start` that comes first.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        try:
            with self._source.raw_iterator(verify_checksums=True) as cursor:
                cursor.seek(stop)
                if cursor.valid():
                    cursor.prev()
                else:
                    cursor.seek_to_last()
                key: bytes | None = cursor.key() if cursor.valid() else None
        except plyvel.Error as error:
            raise self._translated(error, "read") from error
        return key if key is not None and key >= start else None

    def _translated(self, error: Exception, action: str) -> LedgerError | StorageFailure:
        return _translated(error, self._name, self._remedy, action)


class SeekBudget:
    """Decides whether a lookup may use an iterator, for all views of one database.

    An iterator that does not find its key steps over any number of deleted records, and reads a
    block of every level, however large. So once such lookups have used more than their share of
    processor time, plain ones take over until it is made up. Threads may lose each other's counts.
    """

    def __init__(self) -> None:
        self._excess_ns = 0

    def allows(self) -> bool:
        """Counts a lookup, and returns whether it may use an iterator."""
        self._excess_ns = max(0, self._excess_ns - _SEEK_NS)
        return self._excess_ns < _EXCESS_NS_MAX

    def spend(self, time_ns: int) -> None:
        """Counts the processor time that an iterator took."""
        self._excess_ns += time_ns


class SeekingView(View):
    """A view whose lookups cause no compactions.

    LevelDB charges a `get` that consults several tables to the first one, and rewrites a table
    after about a hundred charges (version_set.cc, allowed_seeks). No option turns that off. An
    iterator is charged only once for each megabyte that it returns.

    An iterator is used again for keys of the same kind, because it remembers the blocks that it
    read last. It goes on seeing the database as it was, so a view of the current state must be
    released whenever that changes.
    """

    def __init__(self, source: Any, name: str, remedy: Remedy, budget: SeekBudget) -> None:
        """Use `Database.seeking` instead."""
        super().__init__(source, name, remedy)
        self._budget = budget
        self._idle: dict[bytes, Any] = {}
        """The iterators that no thread is using, by the kind of key that they read last."""

    def get(self, key: bytes) -> bytes | None:
        """Returns the value of a key, as View does."""
        if not self._budget.allows():
            return super().get(key)
        began_ns = time.thread_time_ns()
        kind = _kind_of(key)
        try:
            cursor = self._cursor(kind)
            cursor.seek(key)
            value: bytes | None = cursor.value() if cursor.valid() and cursor.key() == key else None
        except plyvel.Error as error:
            raise self._translated(error, "read") from error
        self._idle[kind] = cursor
        self._budget.spend(time.thread_time_ns() - began_ns)
        return value

    def short_scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields as `scan` does, for a range that usually has few keys."""
        kind = _kind_of(start)
        try:
            cursor = self._cursor(kind)
            cursor.seek(start)
            while cursor.valid() and (key := cursor.key()) < stop:
                yield key, cursor.value()
                cursor.next()
        except plyvel.Error as error:
            raise self._translated(error, "read") from error
        self._idle[kind] = cursor

    def release(self) -> None:
        """Closes the iterators, which keep old data in memory and on disk."""
        while self._idle:
            self._idle.popitem()[1].close()

    def _cursor(self, kind: bytes) -> Any:
        """Takes an idle iterator, or opens one. An iterator closes when it is not put back."""
        cursor = self._idle.pop(kind, None)
        if cursor is None and len(self._idle) >= _CURSORS_MAX:
            with suppress(KeyError):  # other threads have taken them all
                _, cursor = self._idle.popitem()
        return self._source.raw_iterator(verify_checksums=True) if cursor is None else cursor


def _kind_of(key: bytes) -> bytes:
    """Returns a key's tag, with the two letters that may follow it."""
    return key[:3] if key[1:3].isalpha() else key[:1]


class Snapshot(SeekingView):
    """The database as it was at one moment. It keeps old files on disk until it is closed."""

    def __init__(
        self,
        source: Any,
        name: str,
        remedy: Remedy,
        budget: SeekBudget,
        check_read: CheckRead | None,
    ) -> None:
        """Use `Database.snapshot` instead."""
        super().__init__(source, name, remedy, budget)
        self._check_read = check_read

    def get(self, key: bytes) -> bytes | None:
        """Returns the value of a key, as View does, unless `check_read` raises."""
        if self._check_read is not None:
            self._check_read(0)
        return super().get(key)

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields pairs, as View does, until `check_read` raises."""
        return self._checked(super().scan(start, stop))

    def short_scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields pairs, as View does, until `check_read` raises."""
        return self._checked(super().short_scan(start, stop))

    def _checked(self, pairs: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
        for key, value in pairs:
            if self._check_read is not None:
                self._check_read(len(key) + len(value))
            yield key, value

    def close(self) -> None:
        """Releases the snapshot. Closing twice is harmless."""
        self.release()
        self._source.close()


class Database(View):
    """One LevelDB. Any thread may read; one thread at a time may write."""

    def __init__(
        self,
        path: Path,
        remedy: Remedy,
        *,
        create: bool = False,
        cache_bytes: int,
        write_buffer_bytes: int = WRITE_BUFFER_BYTES,
        compress: bool = True,
    ) -> None:
        """Opens the database in a folder. Creates it if, and only if, `create` is set.

        Raises:
            LedgerError: DATA_DAMAGED, DATA_IN_USE.
            StorageFailure: the disk failed or is full.
        """
        try:
            source = plyvel.DB(
                str(path),
                create_if_missing=create,
                error_if_exists=create,
                paranoid_checks=True,
                write_buffer_size=write_buffer_bytes,
                compression="snappy" if compress else None,
                lru_cache_size=cache_bytes,
                bloom_filter_bits=10,
            )
        except plyvel.Error as error:
            raise _translated(error, path.name, remedy, "open") from error
        super().__init__(source, path.name, remedy)
        self.path = path
        self._budget = SeekBudget()
        self._write_buffer_bytes = write_buffer_bytes
        self._failure: StorageFailure | LedgerError | None = None
        try:
            self._logs = WriteAheadLogs(path)
        except OSError as error:
            source.close()
            raise os_failure(f"sync the store '{path.name}'", error) from error

    def write(self, changes: Changes, *, sync: bool) -> None:
        """Writes all the changes or none. With `sync` they and all earlier ones are durable.

        Raises:
            OutOfFiles: a file could not be opened; the same may be written again.
            StorageFailure: this write or an earlier one failed.
        """
        if self._failure is not None:
            raise self._failure
        try:
            batch = self._source.write_batch(sync=sync)
            put, delete = batch.put, batch.delete
            for key, value in changes:
                if value is None:
                    delete(key)
                else:
                    put(key, value)
            self._logs.before_write()
            batch.write()
            self._logs.after_write()
        except plyvel.Error as error:
            failure = self._translated(error, "write to")
            if isinstance(failure, OutOfFiles) and _NO_NEW_LOG not in failure.sentence:
                failure = FileLimitReached(failure.sentence)
            raise self._remembered(failure) from error
        except OSError as error:
            raise self._remembered(os_failure(f"sync the store '{self._name}'", error)) from error
        except StorageFailure as failure:  # from reading the changes
            raise self._remembered(failure) from failure.__cause__

    def _remembered(self, failure: StorageFailure | LedgerError) -> StorageFailure | LedgerError:
        """Returns a failure, and remembers it if it forbids further writes."""
        if not isinstance(failure, OutOfFiles):
            self._failure = failure
        return failure

    def reclaim(self, start: bytes, stop: bytes) -> None:
        """Compacts a range of keys to free the space of deleted records. Any thread may call it.

        Records that an open snapshot or iterator can still see are not freed.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        try:
            self._source.compact_range(start=start, stop=stop)
        except plyvel.Error as error:
            raise self._translated(error, "compact") from error

    def approximate_bytes(self, start: bytes, stop: bytes) -> int:
        """Estimates the size of a range of keys on disk, at most one write buffer too high.

        LevelDB does not count data that is not in its tables yet.
        """
        return int(self._source.approximate_size(start, stop)) + self._write_buffer_bytes

    def snapshot(self, check_read: CheckRead | None = None) -> Snapshot:
        """Returns the current state, pinned until the caller closes it."""
        return Snapshot(self._source.snapshot(), self._name, self._remedy, self._budget, check_read)

    def seeking(self) -> SeekingView:
        """Returns a view of the current state, which the caller must release."""
        return SeekingView(self._source, self._name, self._remedy, self._budget)

    def close(self) -> None:
        """Closes the files. Closing twice is harmless."""
        self._source.close()
        self._logs.close()


def folder_exists(path: Path) -> bool:
    """Returns whether a store's folder exists, or raises StorageFailure."""
    try:
        return paths.exists(path)
    except OSError as error:
        raise os_failure(f"look at the folder '{path.name}'", error) from error


def _translated(
    error: Exception, name: str, remedy: Remedy, action: str
) -> LedgerError | StorageFailure:
    """Translates LevelDB's error, whose kinds differ only in their text."""
    text = error.args[0].decode(errors="replace") if error.args else repr(error)
    if "already held by process" in text or "Resource temporarily unavailable" in text:
        return LedgerError(Code.DATA_IN_USE, f"Another process has the store '{name}' open")
    if isinstance(error, plyvel.CorruptionError) or any(sign in text for sign in _MISSING):
        return damaged(f"The store '{name}' is damaged ({text})", remedy)
    if any(sign in text for sign in _NO_MORE_FILES):
        return OutOfFiles(f"Could not {action} the store '{name}': {text}.")
    full = any(sign in text for sign in _NO_ROOM)
    return StorageFailure(f"Could not {action} the store '{name}': {text}.", full=full)
