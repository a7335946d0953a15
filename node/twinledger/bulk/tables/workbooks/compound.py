"""Finds a stream in a compound file, the container of Office before 2007 ([MS-CFB]).

It is a small file system: a table gives the next sector of each sector, and short streams share
one stream that is divided in the same way. Damage raises ValueError, LookupError or struct.error.
"""

import struct
from collections.abc import Sequence
from typing import Final

_SECTOR_MAX: Final = 0xFFFFFFFA
"""Higher numbers end a chain, or stand for no entry."""
_SMALL_SECTOR_BYTES: Final = 64
_SMALL_STREAM_BYTES: Final = 4096
_ENTRY: Final = struct.Struct("<64s4x3I36x2I4x")


class CompoundFile:
    """The streams at the top of a compound file.

    Attributes:
        streams: The first sector and the size of each, by its name in lower case.
    """

    def __init__(self, raw: bytes) -> None:
        shift, directory, self._small_table, more = struct.unpack_from("<H16xI8xI4xI", raw, 30)
        self._size = size = {9: 512, 12: 4096}[shift]
        self._sectors = sectors = memoryview(raw)[size:]
        needed = len(raw) // size // (size // 4) + 1
        parts = _numbers(raw[76:512])
        while more < _SECTOR_MAX and len(parts) < needed:
            *further, more = struct.unpack_from(f"<{size // 4}I", sectors, more * size)
            parts += further
        self._table = _numbers(b"".join(sectors[part * size :][:size] for part in parts[:needed]))
        entries = self._large(directory)
        *_, child, self._small_sectors, _ = _ENTRY.unpack_from(entries)
        self.streams: dict[str, tuple[int, int]] = {}
        waiting = [child]
        seen = set()
        while waiting:
            if (index := waiting.pop()) < _SECTOR_MAX and index not in seen:
                seen.add(index)
                name, *siblings, _, first, length = _ENTRY.unpack_from(entries, index * _ENTRY.size)
                key = name.decode("utf-16-le", "replace").partition("\0")[0].lower()
                self.streams[key] = first, length
                waiting += siblings

    def read(self, name: str) -> bytes:
        """Returns the content of a stream."""
        first, length = self.streams[name]
        if length >= _SMALL_STREAM_BYTES:
            return self._large(first)[:length]
        sectors = self._large(self._small_sectors)
        table = _numbers(self._large(self._small_table))
        return _chain(memoryview(sectors), _SMALL_SECTOR_BYTES, table, first)[:length]

    def _large(self, first: int) -> bytes:
        return _chain(self._sectors, self._size, self._table, first)


def _numbers(raw: bytes) -> list[int]:
    return list(struct.unpack_from(f"<{len(raw) // 4}I", raw))


def _chain(sectors: memoryview, size: int, table: Sequence[int], sector: int) -> bytes:
    parts: dict[int, memoryview] = {}
    while sector < _SECTOR_MAX:
        if sector in parts or sector * size >= len(sectors):
            raise ValueError("a chain of sectors is broken")
        parts[sector] = sectors[sector * size :][:size]
        sector = table[sector]
    return b"".join(parts.values())
