"""Short-lived records by block, in files that are only appended to and then deleted whole.

In LevelDB such records would be rewritten by every compaction, and deleted one by one. Here each is
written once. The kept blocks are consecutive, and ``segment`` describes their files.

A journal accompanies a LevelDB but is not part of its atomic batch. A block is appended first, so a
killed process leaves the journal ahead, and opening cuts it back. Only a full segment is synced, so
a power cut can leave the journal behind, and opening then empties it. It must therefore hold only
what a node can do without.
"""

import logging
import os
import weakref
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import invariant
from twinledger.server.storage.disk.database import CheckRead
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import (
    OutOfFiles,
    StorageFailure,
    as_storage_failure,
    os_failure,
)
from twinledger.server.storage.disk.segment import Records, Segment
from twinledger.server.storage.disk.segment_index import (
    Entry,
    GrowingIndex,
    Query,
    SealedIndex,
    escaped,
)
from twinledger.system.files import paths, platform
from twinledger.system.files.durable import sync_directory

SEGMENT_BYTES: Final = 8 << 20
"""A segment ends with the block that brings it to this size."""
LINES_BYTES: Final = 1 << 20
"""Or its index to this one, which bounds the time that it takes to search and to sort."""
_OPEN_INDEXES_MAX: Final = 16
"""Each keeps a file open."""
_DELETED_AT_ONCE: Final = 2
"""The most segments that one call deletes, so that a lowered limit stalls no block."""

logger = logging.getLogger(__name__)


class JournalReader:
    """Read access to the blocks of a journal. Any thread may read.

    Any method raises LedgerError DATA_DAMAGED for data that does not read back as it was written,
    and StorageFailure if a read fails.
    """

    def __init__(
        self,
        segments: tuple[Segment, ...] = (),
        indexes: dict[int, SealedIndex] | None = None,
        check_read: CheckRead | None = None,
    ) -> None:
        """Without arguments it has no blocks. All readers of a journal share the open `indexes`."""
        self._segments = segments
        self._indexes = {} if indexes is None else indexes
        self._check_read = check_read

    @property
    def heights(self) -> range:
        """The heights of the kept blocks."""
        segments = self._segments
        return range(segments[0].first, segments[-1].stop) if segments else range(0)

    def first_value(self, key: bytes, heights: range) -> bytes | None:
        """Returns a key's value in the earliest of these blocks that has it."""
        return self._value(self._segments, key, heights)

    def only_value(self, key: bytes, heights: range) -> bytes | None:
        """Returns the value of a key that at most one block has, searching new segments first."""
        return self._value(reversed(self._segments), key, heights)

    def first_values(self, prefix: bytes, heights: range) -> dict[bytes, bytes]:
        """Returns the `first_value` of every key with a prefix."""
        values = dict[bytes, bytes]()
        for segment, entry in self._search(self._segments, Query(escaped(prefix), values), heights):
            self._check(len(entry.key) + entry.size)
            values[entry.key] = segment.value(entry)
        return values

    def block(self, height: int) -> dict[bytes, bytes]:
        """Returns the records of a block; none if it is not kept."""
        for segment in self._segments:
            if segment.first <= height < segment.stop:
                index = self._index(segment)
                number = height - segment.first
                return segment.block(height, index.offset(number), index.offset(number + 1))
        return {}

    def check(self) -> None:
        """Checks all files against their checksums."""
        for segment in self._segments:
            segment.check()

    def close(self) -> None:
        """Allows the files to be deleted. Closing twice is harmless."""
        self._segments = ()

    def _value(self, segments: Iterable[Segment], key: bytes, heights: range) -> bytes | None:
        for segment, entry in self._search(segments, Query(escaped(key) + b"\t"), heights):
            return segment.value(entry)
        return None

    def _search(
        self, segments: Iterable[Segment], query: Query, heights: range
    ) -> Iterator[tuple[Segment, Entry]]:
        for segment in segments:
            first, stop = segment.first, segment.stop
            if heights.start < stop and first < heights.stop:
                self._check(0)
                blocks = range(max(heights.start, first) - first, min(heights.stop, stop) - first)
                for entry in self._index(segment).search(query, blocks):
                    yield segment, entry

    def _index(self, segment: Segment) -> GrowingIndex | SealedIndex:
        index = segment.index or self._indexes.get(segment.first)
        if index is None:
            index = segment.open_index()
            if len(self._indexes) >= _OPEN_INDEXES_MAX:
                self._indexes.clear()
            self._indexes[segment.first] = index
        return index

    def _check(self, size_bytes: int) -> None:
        if self._check_read is not None:
            self._check_read(size_bytes)


class Journal(JournalReader):
    """The files of one folder. Only one thread may change them."""

    def __init__(self, folder: Path, following: int, segment_bytes: int | None = None) -> None:
        """Opens a journal, so that the next block has the height `following`. It needs no room.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the disk failed.
        """
        with as_storage_failure(f"open the chain's folder '{folder.name}'"):
            segments = _recovered(folder, following)
        super().__init__(segments)
        self._folder = folder
        self._segment_bytes = SEGMENT_BYTES if segment_bytes is None else segment_bytes
        self._file: int | None = None
        self._failure: StorageFailure | None = None
        self._dropped = deque[tuple[weakref.ref[Segment], Path, Path]]()
        self.size_bytes = sum(segment.size_bytes for segment in segments)
        """The size of the kept blocks."""

    def snapshot(self, check_read: CheckRead | None = None) -> JournalReader:
        """Returns a reader whose blocks stay on the disk until the caller closes it."""
        return JournalReader(self._segments, self._indexes, check_read)

    def append(self, height: int, records: Records) -> None:
        """Adds the next block. Repeating the newest one has no effect.

        Raises:
            OutOfFiles: a file could not be opened; the same may be appended again.
            StorageFailure: this write or an earlier one failed.
        """
        if self._failure is not None:
            raise self._failure
        if height != self._segments[-1].stop:
            invariant(height in self.heights[-1:], "blocks are appended in order")
            return
        try:
            self._append(records)
        except OSError as error:
            failure = os_failure(f"write to the chain's folder '{self._folder.name}'", error)
            raise self._remembered(failure) from error
        except StorageFailure as failure:
            raise self._remembered(failure) from failure.__cause__

    def drop_before(self, height: int) -> None:
        """Drops the sealed segments that have only earlier blocks.

        Raises:
            StorageFailure: the disk failed.
        """
        while len(self._segments) > 1 and self._segments[0].stop <= height:
            self._drop_oldest()
        if self._dropped:
            self._delete_dropped()

    def drop_beyond(self, size_bytes: int) -> None:
        """Drops the oldest segments until the others fit a size.

        Raises:
            StorageFailure: the disk failed.
        """
        while self.size_bytes > size_bytes:
            if len(self._segments) == 1:
                self._begin_segment()
            self._drop_oldest()
        if self._dropped:
            self._delete_dropped()

    def close(self) -> None:
        """Closes the newest file. Closing twice is harmless."""
        file, self._file = self._file, None
        if file is not None:
            os.close(file)

    def _remembered(self, failure: StorageFailure) -> StorageFailure:
        """Returns a failure, and remembers it if it forbids further writes."""
        if not isinstance(failure, OutOfFiles):
            self._failure = failure
        return failure

    def _append(self, records: Records) -> None:
        segment = self._segments[-1]
        is_full = segment.size_bytes >= max(1, self._segment_bytes)
        if segment.index is not None and (is_full or len(segment.index.lines) >= LINES_BYTES):
            platform.sync_data(self._opened())
            write_durably(segment.index_path, segment.index.sealed())
            segment.index = None
        if segment.index is None:
            self._begin_segment()
            self._append(records)
            return
        file = self._opened()
        frame, lines = segment.frame(records)
        written = 0
        while written < len(frame):
            written += os.write(file, frame[written:])
        segment.size_bytes += len(frame)
        segment.index.add(lines, segment.size_bytes)
        segment.stop += 1  # last, so that a reader who sees the block finds its lines
        self.size_bytes += len(frame)

    def _opened(self) -> int:
        if self._file is None:
            self._folder.mkdir(exist_ok=True)
            flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
            self._file = os.open(self._segments[-1].path, flags, 0o644)
        return self._file

    def _begin_segment(self) -> None:
        self.close()
        following = self.heights.stop
        self._segments += (Segment(self._folder, following, following, index=GrowingIndex()),)

    def _drop_oldest(self) -> None:
        oldest = self._segments[0]
        self._segments = self._segments[1:]
        self.size_bytes -= oldest.size_bytes
        self._indexes.pop(oldest.first, None)
        self._dropped.append((weakref.ref(oldest), oldest.index_path, oldest.path))

    def _delete_dropped(self) -> None:
        """Deletes the files of dropped segments that no snapshot holds."""
        for _ in range(min(_DELETED_AT_ONCE, len(self._dropped))):
            segment, *files = dropped = self._dropped.popleft()
            if segment() is not None:
                self._dropped.append(dropped)
                continue
            try:
                for file in files:
                    file.unlink(missing_ok=True)
            except OSError as error:
                raise os_failure(f"prune the folder '{self._folder.name}'", error) from error


def _recovered(folder: Path, following: int) -> tuple[Segment, ...]:
    """Returns the consecutive segments that end before a height, and deletes all other files."""
    files = set(folder.iterdir()) if paths.is_dir(folder) else set[Path]()
    firsts = sorted(int(path.stem) for path in files if _is_segment(path))
    firsts = [first for first in firsts if first < following]
    segments = [Segment.scan(folder, firsts.pop(), following)] if firsts else []
    if segments and segments[0].stop < following:
        fields = {"folder": folder.name, "height": segments.pop().stop}
        logger.warning("a power cut took recent records: starting them anew", extra=fields)
    while segments and firsts:
        sealed = Segment(folder, firsts.pop(), segments[-1].first)
        if sealed.index_path not in files:
            break
        sealed.size_bytes = sealed.path.stat().st_size
        segments.append(sealed)
    kept = {segment.path for segment in segments} | {segment.index_path for segment in segments[1:]}
    for file in files - kept:
        file.unlink()
    if files - kept:
        # Without this sync, a seal could come back for a segment that has changed.
        sync_directory(folder)
    if not segments:
        return (Segment(folder, following, following, index=GrowingIndex()),)
    newest = segments[0]
    if newest.path.stat().st_nlink > 1:  # a working copy shares it with the original
        write_durably(newest.path, newest.path.read_bytes())
    os.truncate(newest.path, newest.size_bytes)
    return tuple(reversed(segments))


def is_sealed(path: Path) -> bool:
    """Returns whether a file belongs to a sealed segment, and so may be shared by a hard link."""
    if _is_segment(path):
        return any(path.parent.glob(f"{path.stem}-*.index"))
    return path.suffix == ".index"


def _is_segment(path: Path) -> bool:
    return path.suffix == ".data" and path.stem.isdecimal()
