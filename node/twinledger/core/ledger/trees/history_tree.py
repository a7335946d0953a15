"""The history tree: the Merkle tree of RFC 9162 over the headers of all blocks; leaf 0 is genesis.

Only the hashes of complete subtrees are stored, by level and number: number i of level l covers the
leaves from i 2**l up to (i + 1) 2**l. None of them ever changes. A block adds its leaf and the
subtrees that it completes, two on average. A root or proof for any size reads at most twice as many
hashes as the tree has levels.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT, leaf_hash, node_hash


class SubtreeId(NamedTuple):
    """The position of a complete subtree; level 0 has the leaves."""

    level: int
    number: int


class HistoryReader(Protocol):
    """Reads the stored hashes of the history tree."""

    def history_hash(self, subtree: SubtreeId) -> bytes:
        """Returns the hash of a complete subtree."""
        ...


def append(reader: HistoryReader, size: int, leaf: bytes) -> dict[SubtreeId, bytes]:
    """Returns the subtrees that the next leaf of a tree of this size completes, the leaf first."""
    subtree = SubtreeId(0, size)
    digest = leaf_hash(leaf)
    completed = {subtree: digest}
    while subtree.number & 1:
        digest = node_hash(
            reader.history_hash(SubtreeId(subtree.level, subtree.number - 1)), digest
        )
        subtree = SubtreeId(subtree.level + 1, subtree.number >> 1)
        completed[subtree] = digest
    return completed


def root(reader: HistoryReader, size: int) -> bytes:
    """Returns the tree's root when it had this size (RFC 9162, section 2.1.1)."""
    return _hash(reader, 0, size) if size else EMPTY_ROOT


def inclusion_proof(reader: HistoryReader, index: int, size: int) -> tuple[bytes, ...]:
    """Returns the audit path from a leaf to the root of a size (RFC 9162, section 2.1.3.1)."""
    invariant(0 <= index < size, "the leaf to prove must be in the tree")
    path = []
    start = 0
    stop = size
    while stop - start > 1:
        middle = start + _split(stop - start)
        if index < middle:
            path.append(_hash(reader, middle, stop))
            stop = middle
        else:
            path.append(_hash(reader, start, middle))
            start = middle
    return tuple(reversed(path))


def consistency_proof(reader: HistoryReader, first: int, second: int) -> tuple[bytes, ...]:
    """Returns the proof that the tree of the second size extends the first (section 2.1.4.1)."""
    invariant(0 < first <= second, "the older tree must be neither empty nor larger")
    path = []
    start = 0
    stop = second
    while stop > first:
        middle = start + _split(stop - start)
        if first <= middle:
            path.append(_hash(reader, middle, stop))
            stop = middle
        else:
            path.append(_hash(reader, start, middle))
            start = middle
    if start:  # otherwise it is the first tree's root, which the verifier has
        path.append(_hash(reader, start, stop))
    return tuple(reversed(path))


def _split(size: int) -> int:
    """Returns the greatest power of two below a size of at least two."""
    return 1 << (size - 1).bit_length() - 1


def _hash(reader: HistoryReader, start: int, stop: int) -> bytes:
    """Returns the hash over a range of leaves that the RFC's splitting leads to."""
    complete = []
    while start < stop:
        level = (stop - start).bit_length() - 1
        complete.append(reader.history_hash(SubtreeId(level, start >> level)))
        start += 1 << level
    digest = complete.pop()
    while complete:
        digest = node_hash(complete.pop(), digest)
    return digest
