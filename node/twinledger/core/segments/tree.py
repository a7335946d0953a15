"""The tree of a segment or a seal, and excerpts that prove all its leaves under given keys.

Each node holds the range of the keys below it, as in a namespaced Merkle tree. So an excerpt shows
that a key is absent without showing a neighbour, and no writer can put a key into a tree twice.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import Final

from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.domains import sha256_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.segments.leaves import Figures, Leaf, bad_segment, leaf_node, read_body
from twinledger.core.twins.private.keys import ROOT_BYTES, key_range

PARENT: Final = b"\x00"
CUT: Final = b"\x01"
SUMMARY: Final = b"\x02"
BODY: Final = b"\x03"
"""The first bytes of an excerpt's items."""


def parent(left: bytes, right: bytes) -> bytes:
    """Returns the node above two, or raises BAD_SEGMENT if their keys are out of order."""
    if left[8:16] >= right[:8]:
        raise bad_segment("its keys do not ascend")
    return left[:8] + right[8:16] + sha256_of(b"\x01", left, right)


def meets(node: bytes, keys: Sequence[int]) -> bool:
    """Returns whether one of the ascending `keys` lies in a node's range."""
    first, last = key_range(node)
    position = bisect_left(keys, first)
    return position < len(keys) and keys[position] <= last


class Tree:
    """The nodes above one or more leaves or pages, level by level from the lowest."""

    def __init__(self, nodes: list[bytes], sizes: Sequence[int] = ()) -> None:
        """`nodes` are those of leaves, or of aligned subtrees with `sizes` leaves each.

        Raises:
            LedgerError: BAD_SEGMENT if their keys are out of order.
        """
        self._levels: list[tuple[list[bytes], list[bytes]]] = []
        """Each step's parents, and their children in pairs."""
        larger = defaultdict[int, list[bytes]](list)
        for node, size in zip(nodes, sizes, strict=False):
            larger[(size - 1).bit_length()].append(node)
        if larger and any(left[8:16] >= right[:8] for left, right in pairwise(nodes)):
            raise bad_segment("its keys do not ascend")
        level = min(larger, default=0)
        nodes = [] if larger else nodes
        while larger or len(nodes) > 1:
            if level in larger:  # a node begins with its least key
                nodes = sorted(nodes + larger.pop(level))
            parents = list(map(parent, nodes[::2], nodes[1::2], strict=False))
            self._levels.append((parents, nodes))
            level = level + 1
            nodes = parents + nodes[len(nodes) & ~1 :]
        self.root = nodes[0]

    def excerpt(self, keys: Sequence[int], open_end: Callable[[bytes], list[bytes]]) -> list[bytes]:
        """Returns the excerpt for ascending `keys`. It visits only the paths to them.

        `open_end` returns the items of a leaf's or a page's node, or none to cut it off.
        """
        return self._items(self.root, len(self._levels), keys, open_end)

    def _items(
        self, node: bytes, top: int, keys: Sequence[int], open_end: Callable[[bytes], list[bytes]]
    ) -> list[bytes]:
        if not meets(node, keys):
            return [CUT + node]
        for level in reversed(range(top)):
            parents, children = self._levels[level]
            at = bisect_left(parents, node)
            if parents[at : at + 1] == [node]:
                left = self._items(children[2 * at], level, keys, open_end)
                return [*left, *self._items(children[2 * at + 1], level, keys, open_end), PARENT]
        return open_end(node) or [CUT + node]


ShowsBody = Callable[[Leaf], bool]
"""Decides whether an excerpt has a leaf's body, or only its summary."""


class Excerpt:
    """An excerpt that was checked against its root.

    Attributes:
        figures: The figures of each leaf that it has, by key.
        leaves: The leaves that it has with their bodies.
        cuts: The nodes of the parts that are cut off.
    """

    def __init__(self, root: bytes, items: Iterable[bytes]) -> None:
        """Raises BAD_SEGMENT unless the items lead to the root."""
        self.figures: dict[int, Figures] = {}
        self.leaves: dict[int, Leaf] = {}
        self.cuts: list[bytes] = []
        stack: list[bytes] = []
        try:
            for item in items:
                if item == PARENT and len(stack) > 1:
                    stack[-2:] = [parent(*stack[-2:])]
                else:
                    stack.append(self._read(item[:1], item[1:]))
        except LedgerError as error:
            if error.code is Code.BAD_SEGMENT:
                raise
            raise bad_segment("an excerpt is malformed") from None
        if stack != [root]:
            raise bad_segment("an excerpt does not lead to its root")

    def _read(self, kind: bytes, raw: bytes) -> bytes:
        if kind == CUT and len(raw) == ROOT_BYTES and raw[:8] <= raw[8:16]:
            self.cuts.append(raw)
            return raw
        key = int.from_bytes(raw[:8])
        summary = raw[8:]
        if kind == BODY:
            self.leaves[key], salt = read_body(key, raw[8:])
            summary = self.leaves[key].summary(salt)
        match decode(summary):
            case [figures, bytes()] if kind in (BODY, SUMMARY):
                self.figures[key] = Figures.read(figures)
                return leaf_node(key, summary)
        raise bad_segment("an excerpt is malformed")

    def hiding(self, keys: Sequence[int]) -> list[bytes]:
        """Returns the cut parts that could hold one of the ascending `keys`; none if complete."""
        return [cut for cut in self.cuts if meets(cut, keys)]
