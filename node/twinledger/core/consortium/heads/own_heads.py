"""The heads that this node executed: the newest from memory, all others from the history tree."""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.trees.history_tree import HistoryReader, SubtreeId, root
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash

KEPT_ROOTS: Final = 4_096
"""How many of the newest roots stay in memory. Other witnesses rarely send older heads."""


class OwnHeads:
    """This node's heads of one log, one for each size."""

    def __init__(self, origin: str, history: HistoryReader, size: int) -> None:
        """``history`` must contain ``size`` leaves, and one more before each call of ``add``."""
        self.origin = origin
        self.history = history
        self.size = size
        self._edge = _right_edge(history, size)
        self._roots: dict[int, bytes] = {}

    def add(self, header: bytes) -> Checkpoint:
        """Appends the header of height ``size`` and returns the head that ends at it."""
        _append(self._edge, leaf_hash(header))
        self.size += 1
        new_root = self._roots[self.size] = _fold(self._edge)
        self._roots.pop(self.size - KEPT_ROOTS, None)
        return Checkpoint(self.origin, self.size, new_root)

    def head(self, size: int) -> Checkpoint:
        """Returns the head of a size that this node has executed."""
        invariant(0 < size <= self.size, "a requested head must have been executed")
        return Checkpoint(self.origin, size, self._roots.get(size) or root(self.history, size))

    def differs(self, head: Checkpoint) -> bool:
        """Returns whether this node has executed a head's size and got another root."""
        return head.size <= self.size and self.head(head.size).root != head.root


def _right_edge(history: HistoryReader, size: int) -> list[tuple[int, bytes]]:
    """Returns level and hash of the complete subtrees of a tree of this size, largest first."""
    edge = []
    start = 0
    for level in reversed(range(size.bit_length())):
        if size >> level & 1:
            edge.append((level, history.history_hash(SubtreeId(level, start >> level))))
            start += 1 << level
    return edge


def _append(edge: list[tuple[int, bytes]], leaf: bytes) -> None:
    level, node = 0, leaf
    while edge and edge[-1][0] == level:
        node = node_hash(edge.pop()[1], node)
        level += 1
    edge.append((level, node))


def _fold(edge: list[tuple[int, bytes]]) -> bytes:
    node = edge[-1][1]
    for _, left in reversed(edge[:-1]):
        node = node_hash(left, node)
    return node
