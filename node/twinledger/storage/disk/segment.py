"""One file of a journal: the records of consecutive blocks, and an index of their keys.

`FIRST.data` has a frame for each block from the height FIRST on. Numbers are big endian.

    header   height u64, size of the values u32, size of the lines u32, CRC-32 of the lines u32,
             CRC-32 of these 20 bytes u32
    values   the values of the block's records, one after the other
    lines    for each record: a line feed, its key, a tab, and then its value's offset in the file,
             size and CRC-32, in 8 hex digits each. A key's '%' and line feeds are percent-encoded.

The lines of all frames together are the index. It is searched as text, which needs no work when a
block is written and finds prefixes too. The index of the newest segment is in memory. A full
segment is synced and then sealed by the file `FIRST-LAST.index`:

    CRC-32 of the rest u32, the end of each block's lines u32, the lines
"""

import os
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple, Self
from zlib import crc32

from twinledger.storage.disk.failure import REBUILD_CHAIN, DataDamaged, damaged, os_failure

Record = tuple[bytes, bytes]
"""A key and its value."""

_HEADER: Final = struct.Struct(">QIII")
_CRC: Final = struct.Struct(">I")
_HEADER_BYTES: Final = _HEADER.size + _CRC.size
_ADDRESS: Final = struct.Struct(">III")
_ADDRESS_DIGITS: Final = 2 * _ADDRESS.size


class Entry(NamedTuple):
    """A line of the index."""

    key: bytes
    offset: int
    size: int
    crc: int


@dataclass(slots=True)
class Index:
    """The lines of a segment. One thread adds blocks; any thread may search.

    Attributes:
        ends: The size of `lines` after no block, after one block, and so on.
    """

    lines: bytearray = field(default_factory=bytearray)
    ends: list[int] = field(default_factory=lambda: [0])

    def add(self, lines: bytes) -> None:
        """Adds the lines of the next block."""
        self.lines += lines
        self.ends.append(len(self.lines))

    def search(self, prefix: bytes, blocks: range, *, whole: bool) -> Iterator[Entry]:
        """Yields the entries of some blocks whose keys begin with a prefix, or are `whole` it."""
        needle = b"\n" + _escaped(prefix) + (b"\t" if whole else b"")
        lines, start, stop = self.lines, self.ends[blocks.start], self.ends[blocks.stop]
        while (begin := lines.find(needle, start, stop)) >= 0:
            end = lines.find(b"\n", begin + 1, stop)
            start = stop if end < 0 else end
            key = bytes(lines[begin + 1 : start - _ADDRESS_DIGITS - 1])
            key = key.replace(b"%0A", b"\n").replace(b"%25", b"%")
            if key == prefix if whole else key.startswith(prefix):  # a key may contain a tab
                address = bytes.fromhex(lines[start - _ADDRESS_DIGITS : start].decode())
                yield Entry(key, *_ADDRESS.unpack(address))

    def encode(self) -> bytes:
        """Returns the content of the index file."""
        content = struct.pack(f">{len(self.ends) - 1}I", *self.ends[1:]) + self.lines
        return _CRC.pack(crc32(content)) + content

    @classmethod
    def read(cls, path: Path, blocks: int) -> Self:
        """Reads the index file of so many blocks.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        content, ends = _read(path), struct.Struct(f">{blocks}I")
        start = _CRC.size + ends.size
        if len(content) < start or content[: _CRC.size] != _CRC.pack(crc32(content[_CRC.size :])):
            raise _damaged(path)
        return cls(bytearray(content[start:]), [0, *ends.unpack_from(content, _CRC.size)])


@dataclass(slots=True, weakref_slot=True)
class Segment:
    """The blocks from `first` up to, but without, `stop`.

    Attributes:
        index: None once the segment is sealed.
    """

    folder: Path
    first: int
    stop: int
    size_bytes: int = 0
    index: Index | None = None

    @property
    def path(self) -> Path:
        """The file of the frames."""
        return self.folder / f"{self.first}.data"

    @property
    def index_path(self) -> Path:
        """The file that seals it."""
        return self.folder / f"{self.first}-{self.stop - 1}.index"

    def value(self, entry: Entry) -> bytes:
        """Reads the value of an entry.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        value = _read(self.path, entry.offset, entry.size)
        if len(value) != entry.size or crc32(value) != entry.crc:
            raise _damaged(self.path)
        return value

    def check(self) -> None:
        """Reads every byte of its files.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        blocks = self.stop - self.first
        if not blocks:
            return
        index = self.index or Index.read(self.index_path, blocks)
        if self.scan(self.folder, self.first, self.stop).index != index:
            raise _damaged(self.path)
        for entry in index.search(b"", range(blocks), whole=False):
            self.value(entry)

    def frame(self, records: Iterable[Record]) -> tuple[bytes, bytes]:
        """Returns the frame of the next block, and its lines."""
        start = offset = self.size_bytes + _HEADER_BYTES
        values, entries = list[bytes](), list[bytes]()
        for key, value in records:
            entries.append(
                b"\n%b\t%08x%08x%08x" % (_escaped(key), offset, len(value), crc32(value))
            )
            values.append(value)
            offset += len(value)
        lines = b"".join(entries)
        header = _HEADER.pack(self.stop, offset - start, len(lines), crc32(lines))
        return b"".join([header, _CRC.pack(crc32(header)), *values, lines]), lines

    @classmethod
    def scan(cls, folder: Path, first: int, stop: int) -> Self:
        """Indexes a segment from its frames, up to the height `stop` or to a frame that is cut off.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the read failed.
        """
        segment = cls(folder, first, first, index=(index := Index()))
        content = _read(segment.path)
        while segment.stop < stop and segment.size_bytes + _HEADER_BYTES <= len(content):
            start = segment.size_bytes
            height, values_bytes, lines_bytes, crc = _HEADER.unpack_from(content, start)
            (header_crc,) = _CRC.unpack_from(content, start + _HEADER.size)
            if height != segment.stop or crc32(content[start : start + _HEADER.size]) != header_crc:
                raise _damaged(segment.path)
            end = start + _HEADER_BYTES + values_bytes + lines_bytes
            if end > len(content):
                break
            lines = content[end - lines_bytes : end]
            if crc32(lines) != crc:
                raise _damaged(segment.path)
            index.add(lines)
            segment.stop, segment.size_bytes = height + 1, end
        return segment


def _escaped(key: bytes) -> bytes:
    return key.replace(b"%", b"%25").replace(b"\n", b"%0A")


def _read(path: Path, offset: int = 0, size: int | None = None) -> bytes:
    try:
        if size is None:
            return path.read_bytes()
        descriptor = os.open(path, os.O_RDONLY)
        try:
            return os.pread(descriptor, size, offset)
        finally:
            os.close(descriptor)
    except FileNotFoundError as error:
        raise _damaged(path) from error
    except OSError as error:
        raise os_failure(f"read {path.parent.name}/{path.name}", error) from error


def _damaged(path: Path) -> DataDamaged:
    return damaged(f"The chain's file '{path.parent.name}/{path.name}' is damaged", REBUILD_CHAIN)
