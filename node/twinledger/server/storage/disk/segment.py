"""One file of a journal: the records of consecutive blocks, and an index of their keys.

`FIRST.data` has a frame for each block from the height FIRST on. Numbers are big endian.

    header   height u64, size of the values u32, size of the lines u32, CRC-32 of the lines u32,
             CRC-32 of these 20 bytes u32
    values   the values of the block's records, one after the other
    lines    the lines of ``segment_index`` for these records

A full segment is synced, and then sealed by its index file `FIRST-LAST.index`.
"""

import mmap
import os
import struct
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self
from zlib import crc32

from twinledger.server.storage.disk.failure import REBUILD_CHAIN, DataDamaged, damaged, os_failure
from twinledger.server.storage.disk.segment_index import (
    Entry,
    GrowingIndex,
    SealedIndex,
    entries_of,
    lines_of,
)

Records = Mapping[bytes, bytes]
"""The values of one block, by their keys."""

_HEADER: Final = struct.Struct(">QIII")
_CRC: Final = struct.Struct(">I")
_HEADER_BYTES: Final = _HEADER.size + _CRC.size
_SECTOR_BYTES: Final = 512
_EMPTY_SECTOR: Final = bytes(_SECTOR_BYTES)


@dataclass(slots=True, weakref_slot=True)
class Segment:
    """The blocks from `first` up to, but without, `stop`.

    Any method that reads raises LedgerError DATA_DAMAGED for data that does not read back as it was
    written, and StorageFailure if a read fails.

    Attributes:
        index: None once the segment is sealed.
        is_index_checked: Whether its index file has been found to match its checksum.
    """

    folder: Path
    first: int
    stop: int
    size_bytes: int = 0
    index: GrowingIndex | None = None
    is_index_checked: bool = False

    @property
    def path(self) -> Path:
        """The file of the frames."""
        return self.folder / f"{self.first}.data"

    @property
    def index_path(self) -> Path:
        """The file that seals it."""
        return self.folder / f"{self.first}-{self.stop - 1}.index"

    def frame(self, records: Records) -> tuple[bytes, bytes]:
        """Returns the frame of the next block, and its lines."""
        values = list(records.values())
        lines = lines_of(records, values, self.size_bytes + _HEADER_BYTES)
        header = _HEADER.pack(self.stop, sum(map(len, values)), len(lines), crc32(lines))
        return b"".join([header, _CRC.pack(crc32(header)), *values, lines]), lines

    def value(self, entry: Entry) -> bytes:
        """Reads the value of an entry."""
        return self._checked(entry, self._read(entry.offset, entry.size))

    def block(self, height: int, start: int, end: int) -> dict[bytes, bytes]:
        """Reads the records of the frame between two offsets."""
        frame = self._read(start, end - start)
        lines, size = self._lines_at(frame, 0, height)
        if size != end - start:
            raise _damaged(self.path)
        return {
            entry.key: self._checked(
                entry, frame[entry.offset - start : entry.offset - start + entry.size]
            )
            for entry in entries_of(lines)
        }

    def open_index(self) -> SealedIndex:
        """Maps the index file into memory."""
        with _reading(self.index_path), self.index_path.open("rb") as file:
            if not os.fstat(file.fileno()).st_size:
                raise _damaged(self.index_path)
            content = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        index = SealedIndex(content, self.stop - self.first)
        if not self.is_index_checked and not index.is_whole:
            raise _damaged(self.index_path)
        self.is_index_checked = True
        return index

    def check(self) -> None:
        """Reads every byte of its files."""
        if self.stop == self.first:
            return
        scanned = self.scan(self.folder, self.first, self.stop)
        if scanned.stop != self.stop or scanned.index is None:
            raise _damaged(self.path)
        for entry in entries_of(bytes(scanned.index.lines)):
            self.value(entry)
        if self.index is None:
            with _reading(self.index_path):
                if self.index_path.read_bytes() != scanned.index.sealed():
                    raise _damaged(self.index_path)

    @classmethod
    def scan(cls, folder: Path, first: int, stop: int) -> Self:
        """Indexes a segment from its frames, up to the height `stop` or to one that is cut off."""
        segment = cls(folder, first, first, index=(index := GrowingIndex()))
        with _reading(segment.path):
            content = segment.path.read_bytes()
        # A power cut can leave zeros at the end, or in place of pages that were not written yet.
        written = len(content.rstrip(b"\0"))
        while segment.stop < stop and segment.size_bytes < written:
            may_be_torn = _touches_empty_sector(content, segment.size_bytes)
            try:
                lines, size = segment._lines_at(content, segment.size_bytes, segment.stop)
                for entry in entries_of(lines) if may_be_torn else ():
                    segment._checked(entry, content[entry.offset : entry.offset + entry.size])
            except DataDamaged:
                if written == len(content) and not may_be_torn:
                    raise
                break
            if not size:
                break
            segment.stop, segment.size_bytes = segment.stop + 1, segment.size_bytes + size
            index.add(lines, segment.size_bytes)
        return segment

    def _lines_at(self, content: bytes, start: int, height: int) -> tuple[bytes, int]:
        """Returns the lines and the size of a frame; the size is 0 if it is cut off."""
        if start + _HEADER_BYTES > len(content):
            return b"", 0
        stored_height, values_bytes, lines_bytes, crc = _HEADER.unpack_from(content, start)
        (header_crc,) = _CRC.unpack_from(content, start + _HEADER.size)
        if stored_height != height or crc32(content[start : start + _HEADER.size]) != header_crc:
            raise _damaged(self.path)
        end = start + _HEADER_BYTES + values_bytes + lines_bytes
        if end > len(content):
            return b"", 0
        lines = content[end - lines_bytes : end]
        if crc32(lines) != crc:
            raise _damaged(self.path)
        return lines, end - start

    def _checked(self, entry: Entry, value: bytes) -> bytes:
        if len(value) != entry.size or crc32(value) != entry.crc:
            raise _damaged(self.path)
        return value

    def _read(self, offset: int, size: int) -> bytes:
        path = self.path
        with _reading(path):
            descriptor = os.open(path, os.O_RDONLY)
            try:
                return os.pread(descriptor, size, offset)
            finally:
                os.close(descriptor)


def _touches_empty_sector(content: bytes, start: int) -> bool:
    """Returns whether a sector of a frame holds only zeros; of its header, if that is damaged."""
    end = start + _HEADER_BYTES
    header = content[start : start + _HEADER.size]
    if content[start + _HEADER.size : end] == _CRC.pack(crc32(header)):
        end += sum(_HEADER.unpack(header)[1:3])
    sectors = range(start - start % _SECTOR_BYTES, min(end, len(content)), _SECTOR_BYTES)
    return any(content.startswith(_EMPTY_SECTOR, sector) for sector in sectors)


@contextmanager
def _reading(path: Path) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        raise _damaged(path) from error
    except OSError as error:
        raise os_failure(f"read {path.parent.name}/{path.name}", error) from error


def _damaged(path: Path) -> DataDamaged:
    return damaged(f"The chain's file '{path.parent.name}/{path.name}' is damaged", REBUILD_CHAIN)
