"""The tree of a segment or a seal, and excerpts that prove all that it has under some keys.

Each node holds the range of the keys below it, as in a namespaced Merkle tree. So an excerpt shows
that a key is absent without showing a neighbour, and no writer can put a key into a tree twice.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from twinledger.ledger.canonical import decode
from twinledger.ledger.domains import sha256_of
from twinledger.ledger.errors import Code, LedgerError
from twinledger.segments.leaves import Figures, Leaf, bad_segment, leaf_node, read_body
from twinledger.twins.private.keys import ROOT_BYTES, key_range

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


def root_of_leaves(nodes: list[bytes]) -> bytes:
    """Returns the node above those of one or more leaves."""
    while len(nodes) > 1:
        nodes = [*map(parent, nodes[::2], nodes[1::2]), *nodes[len(nodes) & ~1 :]]
    return nodes[0]


def meets(node: bytes, keys: Sequence[int]) -> bool:
    """Returns whether one of some ascending keys lies in a node's range."""
    first, last = key_range(node)
    position = bisect_left(keys, first)
    return position < len(keys) and keys[position] <= last


Subtree = tuple[bytes, int, list[bytes] | None]
"""A node, its number of leaves, and its excerpt; None if all of it is cut off."""


def join_subtrees(subtrees: Iterable[Subtree], keys: Sequence[int] = ()) -> Subtree:
    """Returns the tree over one or more aligned subtrees, opened as far as it meets the keys."""
    stack: list[Subtree] = []

    def join_last_two() -> None:
        right, left = stack.pop(), stack.pop()
        node = parent(left[0], right[0])
        is_open = bool(keys) and meets(node, keys)
        items = [*excerpt_of(left), *excerpt_of(right), PARENT] if is_open else None
        stack.append((node, left[1] + right[1], items))

    for subtree in subtrees:
        stack.append(subtree)
        while len(stack) > 1 and stack[-1][1] == stack[-2][1]:
            join_last_two()
    while len(stack) > 1:
        join_last_two()
    return stack[0]


def excerpt_of(subtree: Subtree) -> list[bytes]:
    """Returns the items of a subtree's excerpt."""
    return subtree[2] or [CUT + subtree[0]]


ShowsBody = Callable[[Leaf], bool]
"""Decides whether an excerpt has a leaf's body, or only its summary."""


class Excerpt:
    """An excerpt that was checked against its root.

    Attributes:
        figures: The figures of each leaf that it has, by key.
        leaves: Those of these leaves that it has with their bodies.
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
        key, summary = int.from_bytes(raw[:8]), raw[8:]
        if kind == BODY:
            self.leaves[key], salt = read_body(key, raw[8:])
            summary = self.leaves[key].summary(salt)
        match decode(summary):
            case [figures, bytes()] if kind in (BODY, SUMMARY):
                self.figures[key] = Figures.read(figures)
                return leaf_node(key, summary)
        raise bad_segment("an excerpt is malformed")

    def hiding(self, keys: Sequence[int]) -> list[bytes]:
        """Returns the cut parts that could hold one of some ascending keys; none if complete."""
        return [each for each in self.cuts if meets(each, keys)]
