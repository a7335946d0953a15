"""The index of a segment: one line of text for each record, which also finds keys by a prefix.

A line is a line feed, the key, a tab, and then the value's offset in the segment, its size and its
CRC-32, in 8 hex digits each. A key's '%', tabs and line feeds are percent-encoded.

While a segment grows, its lines are in memory in the order of their blocks. Adding a block then
costs almost nothing, and a search reads only the lines of the blocks that it asks for. The index
file of a sealed segment has them sorted, and is searched by bisection. Numbers are big endian:

    CRC-32 of the rest u32, the offset at which each block ends u32, the sorted lines
"""

import mmap
import struct
from binascii import hexlify
from bisect import bisect_left
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Final, NamedTuple
from zlib import crc32

_NUMBER: Final = struct.Struct(">I")
_ADDRESS: Final = struct.Struct(">III")
_ADDRESS_DIGITS: Final = 2 * _ADDRESS.size
_ESCAPES: Final = (b"%", b"%25"), (b"\t", b"%09"), (b"\n", b"%0A")


class Entry(NamedTuple):
    """A line of the index."""

    key: bytes
    offset: int
    size: int
    crc: int


class Query(NamedTuple):
    """Asks for the earliest entry of each key that begins with a prefix.

    Attributes:
        prefix: The start of the keys, as `escaped` returns it. With a tab it is a whole key.
        known: The keys that are not wanted.
    """

    prefix: bytes
    known: Container[bytes] = ()


def escaped(key: bytes) -> bytes:
    """Returns a key as lines have it."""
    return _all_escaped([key])[0]


def _unescaped(text: bytes) -> bytes:
    return text.replace(b"%0A", b"\n").replace(b"%09", b"\t").replace(b"%25", b"%")


def lines_of(keys: Iterable[bytes], values: Sequence[bytes], offset: int) -> bytes:
    """Returns the lines of records whose values follow each other from an offset on."""
    if not values:
        return b""
    sizes = list(map(len, values))
    addresses = map(
        _ADDRESS.pack, accumulate(sizes, initial=offset), sizes, map(crc32, values), strict=False
    )
    pieces = [b"\n", b"", b"\t", b""] * len(values)
    pieces[1::4] = _all_escaped(list(keys))
    pieces[3::4] = map(hexlify, addresses)
    return b"".join(pieces)


def _all_escaped(keys: list[bytes]) -> list[bytes]:
    """Returns the keys as lines have them. Few need a change."""
    joined = b"".join(keys)
    for plain, text in _ESCAPES:
        if plain in joined:
            byte = plain[0]  # much faster to search for
            keys = [key.replace(plain, text) if byte in key else key for key in keys]
    return keys


def entries_of(lines: bytes) -> Iterator[Entry]:
    """Yields the entries that `lines` encode."""
    for line in lines.split(b"\n")[1:]:
        yield _entry(line[: -_ADDRESS_DIGITS - 1], line[-_ADDRESS_DIGITS:])


def _entry(text: bytes, address: bytes | bytearray) -> Entry:
    return Entry(_unescaped(text), *_ADDRESS.unpack(bytes.fromhex(address.decode())))


@dataclass(slots=True)
class GrowingIndex:
    """The index of the newest segment. One thread adds blocks; any thread may search."""

    lines: bytearray = field(default_factory=bytearray)
    _line_ends: list[int] = field(default_factory=lambda: [0])
    _offsets: list[int] = field(default_factory=lambda: [0])

    def add(self, lines: bytes, end_offset: int) -> None:
        """Adds the lines of the next block."""
        self.lines += lines
        self._line_ends.append(len(self.lines))
        self._offsets.append(end_offset)

    def offset(self, blocks: int) -> int:
        """Returns the offset in the segment after its first `blocks` blocks."""
        return self._offsets[blocks]

    def search(self, query: Query, blocks: range) -> Iterator[Entry]:
        """Yields the entries for a query among `blocks`."""
        lines = self.lines
        needle = b"\n" + query.prefix
        seen = set[bytes]()
        position = self._line_ends[blocks.start]
        stop = self._line_ends[blocks.stop]
        while (begin := lines.find(needle, position, stop)) >= 0:
            position = lines.index(b"\t", begin) + 1
            text = bytes(lines[begin + 1 : position - 1])
            if text not in seen:
                seen.add(text)
                entry = _entry(text, lines[position : position + _ADDRESS_DIGITS])
                if entry.key not in query.known:
                    yield entry

    def sealed(self) -> bytes:
        """Returns the content of the index file."""
        offsets = struct.pack(f">{len(self._offsets) - 1}I", *self._offsets[1:])
        content = offsets + b"\n".join(sorted(bytes(self.lines).split(b"\n")))
        return _NUMBER.pack(crc32(content)) + content


class SealedIndex:
    """The index file of a full segment. Any thread may search."""

    def __init__(self, content: mmap.mmap, blocks: int) -> None:
        """`content` is the file of a segment with `blocks` blocks."""
        self._content = content
        self._first = _NUMBER.size * (1 + blocks)

    @property
    def is_whole(self) -> bool:
        """Whether the file matches its checksum."""
        content = self._content
        return content[: _NUMBER.size] == _NUMBER.pack(crc32(content[_NUMBER.size :]))

    def offset(self, blocks: int) -> int:
        """Returns the offset in the segment after its first `blocks` blocks."""
        return _NUMBER.unpack_from(self._content, _NUMBER.size * blocks)[0] if blocks else 0

    def search(self, query: Query, blocks: range) -> Iterator[Entry]:
        """Yields the entries for a query among `blocks`."""
        content = self._content
        needle = b"\n" + query.prefix
        earliest = b"%08x" % self.offset(blocks.start)
        stop = self.offset(blocks.stop)
        begin = self._line_from(needle, self._first)
        while content[begin : begin + len(needle)] == needle:
            head = content[begin : content.find(b"\t", begin) + 1]
            if _unescaped(head[1:-1]) not in query.known:
                begin = self._line_from(head + earliest, begin)
                line = content[begin : begin + len(head) + _ADDRESS_DIGITS]
                if line.startswith(head):
                    entry = _entry(head[1:-1], line[len(head) :])
                    if entry.offset < stop:
                        yield entry
            begin = self._line_from(head + b"\xff", begin)

    def _line_from(self, least: bytes, start: int) -> int:
        """Returns where the first line begins that is not less than a text, from a line on."""
        content = self._content
        size = len(least)

        def line_at(position: int) -> bytes:
            begin = content.rfind(b"\n", start, position + 1)
            return content[begin : begin + size]

        if content[start : start + size] >= least:
            return start
        return bisect_left(range(len(content)), least, start, key=line_at)
