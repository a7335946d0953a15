"""Attempts on the reader of segments and seals: by a holder, by an author, and on excerpts."""

import struct
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from random import Random
from typing import Any, NamedTuple
from unittest.mock import patch

from tests.support.mutating import mutated
from tests.support.proofs.holder import DAY, Holder, at
from tests.unit.fuzzing.reshaping import reshaped, reshaped_leaves
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.segments import tree
from twinledger.core.segments.columns import pack_column, unpack_column
from twinledger.core.segments.files import SEAL, SEGMENT, FileLimits, PageRow, SegmentFile, pack
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Figures, Leaf, Omission
from twinledger.core.segments.merging import as_sealed, corrected, merge_hours, seal_leaves
from twinledger.core.segments.pages import Page
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.private.keys import slot_of

_ROW, _END = struct.Struct(">48sIIII"), struct.Struct(">I4s")
_COUNTED_BY = {0: "leaves", 2: "leaves", 4: "samples", 5: "samples", 6: "samples"}
"""The items of a page that are columns, and the field of its row that has their length."""


class Original(NamedTuple):
    raw: bytes
    root: bytes
    limits: FileLimits
    leaves: dict[int, Leaf]
    entry: SegmentEntry | None

    def open(self, raw: bytes, root: bytes = b"") -> SegmentFile:
        return SegmentFile.of(raw, root or self.root, self.limits, is_original=False)


def leaves_of(file: SegmentFile) -> dict[int, Leaf]:
    return {leaf.key: leaf for _, page in file.pages() if page for leaf in page.leaves}


def bodies(leaves: dict[int, Leaf]) -> dict[int, bytes]:
    return {key: leaf.body(b"") for key, leaf in leaves.items() if not leaf.blank}


@contextmanager
def never_refused() -> Iterator[None]:
    """Makes a fault of a refusal, for steps that must work on whatever was accepted before."""
    try:
        yield
    except LedgerError as error:
        raise AssertionError(f"refused after it was accepted: {error}") from error


@contextmanager
def seeded_salts(chance: Random) -> Iterator[None]:
    with patch("secrets.token_bytes", Random(chance.random()).randbytes):
        yield


@cache
def holder() -> Holder:
    """Returns a day with every kind of value, a correction, a refused leaf and a seal."""
    it = Holder()
    it.bind("aside", "flow", "secret")
    it.send(0, *(it.leaf(hour, hour / 4) for hour in range(5)))
    decimals, bits = [n / 100 for n in range(30)], [n / 3 for n in range(9)]
    it.send(0, it.leaf(1, *decimals), it.leaf(2, *bits), it.leaf(1, *range(9), series="aside"))
    it.send(0, it.leaf(2, 4, "off", {"a": [None]}), it.leaf(3, 1e300), it.leaf(3, series="secret"))
    it.correct(2, 0, 4, 4.5)
    it.correct(1, 1, 0.01)
    it.make_seal(0)
    return it


@cache
def originals() -> list[Original]:
    """Returns the holder's files and one of three pages, each also with an erased series."""
    (entries,) = holder().segments.values()
    *segments, seal = ([*leaves_of(it).values()] for it in holder().files.values())
    wide = [Leaf(holder().slot() + (n << 24), [at(0)], [n]) for n in range(515)]
    sources = [*zip(segments, entries, strict=True), (wide, entries[0]), (seal, None)]
    result = []
    for leaves, entry in sources:
        limits = SEGMENT if entry else SEAL
        with seeded_salts(Random(0)):
            packed, raw = pack(leaves, limits)
        whole = SegmentFile.of(raw, packed.root, limits)
        result.append(Original(raw, packed.root, limits, leaves_of(whole), entry))
        result.append(result[-1]._replace(raw=b"".join(whole.without([slot_of(leaves[-1].key)]))))
    return result


def _repacked(original: Original, chance: Random, *, as_author: bool) -> tuple[bytes, bytes]:
    """Returns a file with one page changed inside its compression, and the root to open it with.

    The directory's lengths are repaired. An author also repairs the page's node and the root.
    """
    rows, pages, start = original.open(original.raw).rows, [], 0
    for row in rows:
        pages.append(original.raw[start : start + row.length])
        start += row.length
    number = chance.randrange(len(rows))
    row, page = rows[number], zlib.decompress(pages[number])
    for _ in range(chance.choice([1, 1, 1, 2, 3])):
        with suppress(LedgerError):  # an earlier change has broken what this one would change
            row, page = _changed_page(row, page, chance)
    pages[number] = zlib.compress(page, 1)
    rows[number], root = row._replace(expanded=len(page), length=len(pages[number])), original.root
    if as_author:
        with suppress(LedgerError):  # then the page stays unreadable under its old node
            node = Page.unpack(page, row.leaves, row.samples).node
            rows[number] = rows[number]._replace(node=node)
            root = tree.Tree([it.node for it in rows], [it.leaves for it in rows]).root
    if chance.random() < 0.1:
        field = chance.choice(PageRow._fields[1:])
        wrong = chance.choice([0, 1, 256, 257, 1 << 16, 2**32 - 1, getattr(row, field) + 1])
        rows[number] = rows[number]._replace(**{field: wrong})
    ending = b"".join(_ROW.pack(*it) for it in rows) + _END.pack(len(rows), b"TLS1")
    return b"".join(pages) + ending, root


def _changed_page(row: PageRow, page: bytes, chance: Random) -> tuple[PageRow, bytes]:
    items: Any = decode(page)
    at, draw = chance.randrange(len(items)), chance.random()
    if at in _COUNTED_BY and draw < 0.7:
        numbers = unpack_column(items[at], getattr(row, _COUNTED_BY[at]))
        numbers = reshaped(numbers, chance)
        if type(numbers) is list and all(type(it) is int for it in numbers):
            items[at] = pack_column(numbers)
    elif at == 1 and draw < 0.9:
        kinds, kind = bytearray(items[at]), chance.choice([*range(11), *range(16, 21), 48, 50, 51])
        for position in chance.choice([range(len(kinds)), [chance.randrange(len(kinds))]]):
            kinds[position] = kind
        items[at] = bytes(kinds)
    elif draw < 0.9 and type(other := reshaped(items[at], chance)) is bytes:
        items[at] = other
    elif at != 1:
        items[at] = mutated(items[at] or b"\0", chance)
    return row, encode(items)


def by_a_holder(chance: Random) -> None:
    """Whatever opens under the true root is what the author wrote."""
    original = chance.choice(originals())
    if chance.random() < 0.2:
        raw = mutated(original.raw, chance, [it.raw for it in originals()])
    else:
        raw, _ = _repacked(original, chance, as_author=False)
    file = original.open(raw)
    assert bodies(leaves_of(file)).items() <= bodies(original.leaves).items()
    _use(original, file, original.root, chance)


def by_an_author(chance: Random) -> None:
    """What opens can be proven and erased, and what counts can be sealed."""
    original = chance.choice(originals())
    with seeded_salts(chance):
        if chance.random() < 0.5:
            raw, root = _repacked(original, chance, as_author=True)
        else:
            leaves = reshaped_leaves([*original.leaves.values()][:40], chance)
            (root, *_), raw = pack(leaves, original.limits)
            with never_refused():
                written = {it.key: it for it in leaves}
                assert bodies(leaves_of(original.open(raw, root))) == bodies(written)
        file = original.open(raw, root)
        if original.entry:
            _seal(file, original.entry)
        else:
            _read_notes(leaves_of(file))
        _use(original, file, root, chance)


def _use(original: Original, file: SegmentFile, root: bytes, chance: Random) -> None:
    """Proves and erases one series, as a node does."""
    with never_refused():
        leaves = leaves_of(file)
        slot = slot_of(chance.choice([*(leaves or original.leaves)]))
        keys, known = range(slot, slot + 32), bodies(leaves)
        excerpt = tree.Excerpt(root, file.excerpt(keys, bool))
        assert bodies(excerpt.leaves) == {key: it for key, it in known.items() if key in keys}
        erased = original.open(b"".join(file.without([slot])), root)
        assert not erased.holds_any([slot])
        assert bodies(leaves_of(erased)) == {k: it for k, it in known.items() if k not in keys}
    for number in range(len(file.rows)):
        file.keys(number)


def _seal(file: SegmentFile, entry: SegmentEntry) -> None:
    ((collection, _),), hours, omissions = holder().segments, [], []
    with never_refused():
        for counted, omitted in Judge(collection).file(holder().state, DAY, entry, file):
            hours += [as_sealed(it, entry) for it in counted]
            omissions += omitted
        leaves = {it.key: it for it in seal_leaves(merge_hours(hours), omissions)}
        packed, raw = pack(leaves.values(), SEAL)
        assert bodies(leaves_of(SegmentFile.of(raw, packed.root, SEAL))) == bodies(leaves)
        for each in hours:
            corrected([each])


def _read_notes(leaves: dict[int, Leaf]) -> None:
    for leaf in leaves.values():
        for read in (Omission.read, Figures.read):
            with suppress(LedgerError):
                [*map(read, leaf.notes)]
        if len(leaf.segments) == len(leaf.values):  # every reader of a seal checks that first
            with suppress(LedgerError):
                corrected([leaf])


def on_an_excerpt(chance: Random) -> None:
    """An excerpt that leads to the root has true leaves, and admits to all that it hides."""
    original = chance.choice(originals())
    keys = sorted(chance.sample([*original.leaves], min(3, len(original.leaves))))
    items = original.open(original.raw).excerpt(keys, lambda _: chance.random() < 0.6)
    items = reshaped(items, chance)
    if type(items) is list and all(type(it) is bytes for it in items):
        excerpt = tree.Excerpt(original.root, items)
        assert bodies(excerpt.leaves).items() <= bodies(original.leaves).items()
        assert all(it == original.leaves[key].figures for key, it in excerpt.figures.items())
        assert all(key in excerpt.figures or excerpt.hiding([key]) for key in original.leaves)


ATTEMPTS = {"holder": by_a_holder, "author": by_an_author, "excerpt": on_an_excerpt}
