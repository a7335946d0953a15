"""The file of a segment or a seal. It is written, read and erased one page at a time."""

from __future__ import annotations

import struct
import zlib
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import accumulate
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.segments import tree
from twinledger.core.segments.columns import unpack_column
from twinledger.core.segments.leaves import NUMBER_TYPES, Leaf, bad_segment
from twinledger.core.segments.pages import LEAVES_MAX, Page
from twinledger.core.segments.scans import types_of
from twinledger.core.twins.private.keys import HOURS, PART_MASK, key_range, slot_of

_ROW: Final = struct.Struct(">48sIIII")
_END: Final = struct.Struct(">I4s")
_MAGIC: Final = b"TLS1"
_PAGE_WEIGHT: Final = 32_768
"""The samples at which a writer ends a page. Reading one series opens all of its page."""
_SAMPLE_BYTES: Final = 16
_BLANK_BYTES: Final = 64
"""The most by which erasing makes a leaf longer."""


class FileLimits(NamedTuple):
    """The most that a file may hold. `file_bytes` is for the file as its author packed it."""

    file_bytes: int
    pages: int
    samples: int
    expanded_bytes: int
    page_samples: int
    page_bytes: int


SEGMENT: Final = FileLimits(
    file_bytes=16 << 20,
    pages=4_096,
    samples=1 << 20,
    expanded_bytes=64 << 20,
    page_samples=1 << 20,
    page_bytes=16 << 20,
)
SEAL: Final = FileLimits(
    file_bytes=16 << 30,
    pages=1 << 20,
    samples=1 << 36,
    expanded_bytes=1 << 40,
    page_samples=1 << 22,
    page_bytes=64 << 20,
)


class PageRow(NamedTuple):
    """A page in the directory. Its length is 0 if it was dropped."""

    node: bytes
    leaves: int
    samples: int
    expanded: int
    length: int


class PackedFile(NamedTuple):
    """All that an operation says of a file: its root, its SHA-256 and the hours that it touches."""

    root: bytes
    file: bytes
    hours: int


def write_file(
    leaves: Iterable[Leaf], write: Callable[[bytes], object], limits: FileLimits
) -> PackedFile:
    """Writes one or more leaves, ascending by key, with new salts.

    Raises:
        LedgerError: BAD_SEGMENT if they exceed a limit; or the error of a value without an
            encoding.
    """
    rows = []
    digest = sha256()
    parts = set[int]()
    for group in _in_pages(leaves):
        row, raw = _compress(Page(group))
        rows.append(row)
        parts.update([leaf.key & PART_MASK for leaf in group])
        digest.update(raw)
        write(raw)
    ending = _ending(rows)
    root = _checked_tree(rows, limits).root
    if sum(row.length for row in rows) + len(ending) > limits.file_bytes:
        raise bad_segment("it exceeds a limit")
    digest.update(ending)
    write(ending)
    return PackedFile(root, digest.digest(), sum(1 << part for part in parts if part < HOURS))


def pack(leaves: Iterable[Leaf], limits: FileLimits = SEGMENT) -> tuple[PackedFile, bytes]:
    """Returns what `write_file` does, and the file."""
    pieces: list[bytes] = []
    return write_file(leaves, pieces.append, limits), b"".join(pieces)


def _in_pages(leaves: Iterable[Leaf]) -> Iterator[list[Leaf]]:
    """Groups leaves so that each group is a subtree, and light unless it is a single leaf."""
    waiting = list[Leaf]()
    weights = list[int]()
    position = 0
    weight = 0
    room = LEAVES_MAX
    for leaf in leaves:
        waiting.append(leaf)
        weights.append(_weight(leaf))
        weight += weights[-1]
        while len(waiting) >= room or weight > _PAGE_WEIGHT:
            fitting = max(len(waiting) - (weight > _PAGE_WEIGHT), 1)
            count = min(room, 1 << fitting.bit_length() - 1)
            yield waiting[:count]
            del waiting[:count], weights[:count]
            position = position + count
            weight = sum(weights)
            room = min(position & -position, LEAVES_MAX)
    if waiting:
        yield waiting


def _weight(leaf: Leaf) -> int:
    if not leaf.notes and types_of(leaf.values) <= NUMBER_TYPES:
        return len(leaf.values)
    return len(leaf.values) + len(encode([leaf.values, leaf.notes])) // _SAMPLE_BYTES


def _compress(page: Page) -> tuple[PageRow, bytes]:
    raw = page.pack()
    packed = zlib.compress(raw, 4)
    samples = sum([len(leaf.values) for leaf in page.leaves])
    return PageRow(page.node, len(page.leaves), samples, len(raw), len(packed)), packed


def _ending(rows: list[PageRow]) -> bytes:
    return b"".join([_ROW.pack(*row) for row in rows]) + _END.pack(len(rows), _MAGIC)


def _checked_tree(rows: list[PageRow], limits: FileLimits) -> tree.Tree:
    """Returns the tree over a directory, or raises BAD_SEGMENT."""
    if (
        not 0 < len(rows) <= limits.pages
        or sum(row.samples for row in rows) > limits.samples
        or sum(row.expanded for row in rows) > limits.expanded_bytes
        or max(row.samples for row in rows) > limits.page_samples
        or max(max(row.expanded, row.length) for row in rows) > limits.page_bytes
    ):
        raise bad_segment("it exceeds a limit")
    position = 0
    for number, row in enumerate(rows, 1):
        size = 1 << (row.leaves - 1).bit_length()
        is_subtree = not position % size and (row.leaves == size or number == len(rows))
        if not (0 < row.leaves <= LEAVES_MAX and is_subtree and row.node[:8] <= row.node[8:16]):
            raise bad_segment("its directory is malformed")
        position += size
    return tree.Tree([row.node for row in rows], [row.leaves for row in rows])


class SegmentFile:
    """A file whose directory leads to a root. Each page is checked when it is opened.

    Attributes:
        rows: Its directory.
    """

    def __init__(
        self,
        read: Callable[[int, int], bytes],
        size: int,
        root: bytes,
        limits: FileLimits,
        *,
        is_original: bool = True,
    ) -> None:
        """Reads the directory, or raises BAD_SEGMENT.

        Args:
            read: Returns the file's bytes, given an offset and a length. Its errors pass.
            size: The file's length.
            root: The root in the ledger.
            limits: `SEGMENT` or `SEAL`.
            is_original: Whether it has the hash that its author committed to. Blanks and salts make
                an erased copy larger, so that may exceed the limits on bytes a little.
        """
        pages, magic = 0, b""
        if size >= _END.size:
            pages, magic = _END.unpack(read(size - _END.size, _END.size))
        start = size - _END.size - pages * _ROW.size
        if magic != _MAGIC or start < 0 or pages > limits.pages:
            raise bad_segment("its directory is malformed")
        self._read = read
        self.rows = list(map(PageRow._make, _ROW.iter_unpack(read(start, pages * _ROW.size))))
        self._offsets = list(accumulate((row.length for row in self.rows), initial=0))
        if self._offsets[-1] != start:
            raise bad_segment("its directory is malformed")
        self._tree = _checked_tree(self.rows, limits if is_original else erased_limits(limits))
        if self._tree.root != root:
            raise bad_segment("it does not match its root")

    @classmethod
    def of(
        cls, raw: bytes, root: bytes, limits: FileLimits = SEGMENT, *, is_original: bool = True
    ) -> SegmentFile:
        """Opens a file that is in memory."""

        def read(start: int, length: int) -> bytes:
            return raw[start : start + length]

        return cls(read, len(raw), root, limits, is_original=is_original)

    def page(self, number: int) -> Page | None:
        """Returns a page, counted from 0; None if it was dropped or is not what its node says."""
        row = self.rows[number]
        raw = self._expanded(number)
        try:
            page = Page.unpack(raw, row.leaves, row.samples)
        except LedgerError:
            return None
        return page if page.node == row.node else None

    def keys(self, number: int) -> Sequence[int]:
        """Returns a page's keys, which is quick because nothing is checked; raises BAD_SEGMENT."""
        raw = self._expanded(number)
        with suppress(LedgerError):
            match decode(raw):
                case [bytes(keys), *_]:
                    return unpack_column(keys, self.rows[number].leaves)
        raise bad_segment("a page is malformed")

    def _expanded(self, number: int) -> bytes:
        """Returns a page's bytes; none unless they are as long as its row says."""
        row = self.rows[number]
        stream = zlib.decompressobj()
        try:
            raw = stream.decompress(self._read(self._offsets[number], row.length), row.expanded + 1)
        except zlib.error:
            return b""
        return raw if len(raw) == row.expanded and stream.eof and not stream.unused_data else b""

    def pages(self, keys: Sequence[int] | None = None) -> Iterator[tuple[bytes, Page | None]]:
        """Yields each node and page; or only those that could hold one of the ascending `keys`."""
        for number in range(len(self.rows)) if keys is None else self.pages_with(keys):
            yield self.rows[number].node, self.page(number)

    def pages_with(self, keys: Sequence[int]) -> list[int]:
        """Returns the numbers of the pages that could hold one of the ascending `keys`."""
        if not keys:
            return []
        first, end = (bisect_left(self.rows, (key.to_bytes(8),)) for key in (keys[0], keys[-1] + 1))
        return [at for at in range(max(first - 1, 0), end) if tree.meets(self.rows[at].node, keys)]

    def excerpt(self, keys: Sequence[int], shows_body: tree.ShowsBody) -> list[bytes]:
        """Returns the excerpt for ascending `keys`. Blanks and unreadable pages are cut off."""

        def open_page(node: bytes) -> list[bytes]:
            page = self.page(bisect_left(self.rows, (node,)))
            return page.excerpt(keys, shows_body) if page else []

        return self._tree.excerpt(keys, open_page)

    def holds_any(self, slots: Sequence[int]) -> bool:
        """Returns whether `without` would change the file, given ascending slots."""
        numbers = [at for at, row in enumerate(self.rows) if _could_hold(row, slots)]
        erased = set(slots)
        return any(
            page is None or page.without(erased) is not page for page in map(self.page, numbers)
        )

    def without(self, slots: Sequence[int]) -> Iterator[bytes]:
        """Yields the pieces of a file with the same root, and nothing of the ascending `slots`."""
        rows = list(self.rows)
        erased = set(slots)
        for number, row in enumerate(self.rows):
            raw = self._read(self._offsets[number], row.length)
            if _could_hold(row, slots):
                if (page := self.page(number)) is None:
                    rows[number], raw = row._replace(samples=0, expanded=0, length=0), b""
                elif (kept := page.without(erased)) is not page:
                    rows[number], raw = _compress(kept)
            yield raw
        yield _ending(rows)


def erased_limits(limits: FileLimits) -> FileLimits:
    """Returns the limits of a file that was packed again without erased leaves."""
    more = limits.pages * LEAVES_MAX * _BLANK_BYTES
    expanded = 2 * limits.expanded_bytes + more
    return limits._replace(
        file_bytes=limits.file_bytes + 2 * more,
        expanded_bytes=expanded,
        page_bytes=2 * limits.page_bytes,
    )


def _could_hold(row: PageRow, slots: Sequence[int]) -> bool:
    first_slot = slot_of(key_range(row.node)[0])
    return row.length > 0 and tree.meets(first_slot.to_bytes(8) + row.node[8:], slots)
