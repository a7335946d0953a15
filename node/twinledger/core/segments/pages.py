"""A page: up to 256 neighbouring leaves with their salts, packed as columns."""

from __future__ import annotations

import math
import secrets
import struct
from bisect import bisect_left
from collections.abc import Container, Iterator, Sequence, Sized
from functools import cached_property
from hashlib import shake_128
from itertools import accumulate
from typing import Any, Final

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.segments import columns, tree
from twinledger.core.segments.columns import OTHERS, pack_column, unpack_column
from twinledger.core.segments.leaves import ONE_NUMBER, SALT_BYTES, Leaf, bad_segment
from twinledger.core.segments.scans import concatenated
from twinledger.core.twins.private.keys import slot_of

LEAVES_MAX: Final = 256
_BLANK_KIND: Final = 19
"""The kind of a leaf of which only the hash is left. It follows the kinds of `columns`."""
_HAS_NOTES: Final = 32
"""Added to the kind of a leaf that has notes."""
_SEEDED_SALTS: Final = b"\x00"
"""The first byte of packed salts that are one seed, from which the salts are derived."""
_LISTED_SALTS: Final = b"\x01"
"""The first byte of packed salts that are stored one by one."""
_SEED_BYTES: Final = 32
_HASH_BYTES: Final = 32
_FEW_SAMPLES: Final = 8
"""Below this number of samples a leaf, choosing a kind for each leaf costs more than it saves."""


class Page:
    """Leaves with their salts and nodes.

    Attributes:
        leaves: The leaves, ascending by key.
        node: The node above them.
    """

    def __init__(self, leaves: list[Leaf], salts: bytes = b"") -> None:
        """Uses the packed `salts`, or draws new ones if there are none. Raises a LedgerError."""
        self.leaves = leaves
        self._packed_salts = salts or _SEEDED_SALTS + secrets.token_bytes(_SEED_BYTES)
        each_salt = iter(
            _unpack_salts(self._packed_salts, sum([not leaf.blank for leaf in leaves]))
        )
        self._salts = [b"" if leaf.blank else next(each_salt) for leaf in leaves]
        self._nodes = list(map(Leaf.node, leaves, self._salts, strict=False))
        self._tree = tree.Tree(self._nodes)
        self.node = self._tree.root

    def without(self, slots: Container[int]) -> Page:
        """Returns the page with blanks for the leaves of `slots`; itself if it has none.

        The seed is left out, or a holder could find a blank's few samples by trying them all.
        """
        if not any(slot_of(leaf.key) in slots and not leaf.blank for leaf in self.leaves):
            return self
        leaves = [
            Leaf(leaf.key, blank=node[-_HASH_BYTES:]) if slot_of(leaf.key) in slots else leaf
            for leaf, node in zip(self.leaves, self._nodes, strict=True)
        ]
        kept = [salt for leaf, salt in zip(leaves, self._salts, strict=True) if not leaf.blank]
        return Page(leaves, _LISTED_SALTS + b"".join(kept))

    def excerpt(self, keys: Sequence[int], shows_body: tree.ShowsBody) -> list[bytes]:
        """Returns the excerpt for ascending `keys`. A blank is cut off."""

        def open_leaf(node: bytes) -> list[bytes]:
            position = bisect_left(self._nodes, node)
            leaf = self._leaf(position)
            salt = self._salts[position]
            if leaf.blank:
                return []
            if shows_body(leaf):
                return [tree.BODY + node[:8] + leaf.body(salt)]
            return [tree.SUMMARY + node[:8] + leaf.summary(salt)]

        return self._tree.excerpt(keys, open_leaf)

    def _leaf(self, position: int) -> Leaf:
        return self.leaves[position]

    def pack(self) -> bytes:
        """Returns its bytes, not yet compressed."""
        leaves = self.leaves
        rest = list[object]()
        kinds, numbers = _numbers_of(leaves)
        for position, leaf in enumerate(leaves):
            if leaf.blank:
                kinds[position] = _BLANK_KIND
                rest.append(leaf.blank)
            elif kinds[position] == OTHERS:
                rest.append(leaf.values)
            if leaf.notes:
                kinds[position] += _HAS_NOTES
                rest.append(leaf.notes)
        return encode(
            [
                pack_column([leaf.key for leaf in leaves]),
                bytes(kinds),
                pack_column([len(leaf.values) for leaf in leaves]),
                self._packed_salts,
                pack_column(concatenated([leaf.times_us for leaf in leaves])),
                pack_column(numbers),
                pack_column(concatenated([leaf.segments for leaf in leaves])),
                encode(rest),
            ]
        )

    @classmethod
    def unpack(cls, raw: bytes, leaves: int, samples: int) -> Page:
        """Reads a page that must have these counts of leaves and samples, or raises LedgerError."""
        items: Any = decode(raw)
        if type(items) is not list or list(map(type, items)) != [bytes] * 8:
            raise bad_segment("a page is malformed")
        keys, kinds, counts, salts, times, numbers, segments, rest = items
        keys = unpack_column(keys, leaves)
        counts = unpack_column(counts, leaves)
        rest = decode(rest)
        is_counted = len(kinds) == leaves and min(counts) >= 0 and sum(counts) == samples
        if not is_counted or min(keys) < 0 or not salts or type(rest) is not list:
            raise bad_segment("a page is malformed")
        times = unpack_column(times, samples)
        segments = unpack_column(segments, samples if segments else 0)
        is_uniform = len(set(kinds)) == 1 and kinds[0] < OTHERS and not rest
        values = []
        if is_uniform:
            values = columns.from_numbers(kinds[0], unpack_column(numbers, samples))
            if set(counts) == {1} and not segments and all(map(math.isfinite, values)):
                return _WidePage(keys, times, values, salts)
        spans = map(slice, accumulate(counts, initial=0), accumulate(counts), strict=False)
        result = [
            Leaf(key, times[span], values[span], segments[span], [])
            for key, span in zip(keys, spans, strict=True)
        ]
        if not is_uniform:
            _fill(result, kinds, numbers, iter(rest))
        return cls(result, salts)


class _WidePage(Page):
    """A page with one finite number in each leaf. An excerpt makes only the leaves that it has."""

    def __init__(self, keys: list[int], times: list[int], values: list[Any], salts: bytes) -> None:
        self._keys = keys
        self._times = times
        self._values = values
        self._packed_salts = salts
        self._salts = _unpack_salts(salts, len(keys))
        self._nodes = list(
            map(ONE_NUMBER[type(values[0])], keys, self._salts, times, values, strict=False)
        )
        self._tree = tree.Tree(self._nodes)
        self.node = self._tree.root

    @cached_property
    def leaves(self) -> list[Leaf]:  # type: ignore[override]
        return list(map(self._leaf, range(len(self._keys))))

    def _leaf(self, position: int) -> Leaf:
        return Leaf(self._keys[position], [self._times[position]], [self._values[position]], [], [])


def _unpack_salts(raw: bytes, count: int) -> list[bytes]:
    size = count * SALT_BYTES
    salts = raw[1:]
    if raw.startswith(_SEEDED_SALTS) and len(salts) == _SEED_BYTES:
        salts = shake_128(salts).digest(size)
    elif not raw.startswith(_LISTED_SALTS) or len(salts) != size:
        raise bad_segment("a page's salts are malformed")
    return list(struct.unpack(f"{SALT_BYTES}s" * count, salts))


def _numbers_of(leaves: list[Leaf]) -> tuple[bytearray, list[int]]:
    """Returns the kind of each leaf's values, and the ints of all."""
    if sum([len(leaf.values) for leaf in leaves]) < _FEW_SAMPLES * len(leaves):
        kind, numbers = columns.to_numbers(concatenated([leaf.values for leaf in leaves]))
        if kind != OTHERS:
            return bytearray([kind]) * len(leaves), numbers
    kinds, parts = zip(*(columns.to_numbers(leaf.values) for leaf in leaves), strict=True)
    return bytearray(kinds), concatenated(list(parts))


def _fill(leaves: list[Leaf], kinds: bytes, packed: bytes, rest: Iterator[Any]) -> None:
    """Gives leaves that have their times the rest, whatever their kinds."""
    pairs = list(zip(leaves, kinds, strict=True))
    total = sum(len(leaf.times_us) for leaf, kind in pairs if kind & ~_HAS_NOTES < OTHERS)
    numbers = unpack_column(packed, total)
    start = 0
    for leaf, flagged in pairs:
        kind = flagged & ~_HAS_NOTES
        count = len(leaf.times_us)
        if flagged == _BLANK_KIND and not count:
            leaf.blank = _take(rest, bytes, _HASH_BYTES)
        elif kind == OTHERS:
            leaf.values = _take(rest, list, count)
        else:
            leaf.values = columns.from_numbers(kind, numbers[start : start + count])
            start += count
        if flagged & _HAS_NOTES:
            leaf.notes = _take(rest, list)
    if list(rest):
        raise bad_segment("a page is malformed")


def _take(rest: Iterator[Any], kind: type[Sized], length: int | None = None) -> Any:
    item: Any = next(rest, None)
    if type(item) is not kind or length not in (None, len(item)):
        raise bad_segment("a page is malformed")
    return item
