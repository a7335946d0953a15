"""Inclusion paths in a block's transaction and receipt trees, whose sizes are not in the header.

Verifying an RFC 9162 inclusion path needs the leaf's index and the tree's size. No hash commits to
those here, so a bundle instead states for each hash of the path on which side it is. Leaf, path and
sides then determine one root, and no other sides lead to that root.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash

MAX_LEVELS: Final = 32


def sides_of(index: int, count: int) -> int:
    """Returns a path's sides: bit i is 1 if hash i, counted from the leaf, is on the left."""
    node = index
    last = count - 1
    sides = 0
    bit = 0
    while last:
        if node & 1 or node < last:
            sides |= (node & 1) << bit
            bit += 1
        node = node >> 1
        last = last >> 1
    return sides


def position_of(sides: int, levels: int) -> str:
    """Returns a leaf's turns from the root (0 is left), which sort like the leaves' indexes."""
    return f"{sides:0{levels}b}" if levels else ""


def fits_index(index: int, sides: int, levels: int) -> bool:
    """Returns whether the leaf at an index can have these sides in a tree of any size."""
    for depth in range(levels + 1):
        # Below `depth` the path has a hash at every level; above it, only hashes on the left.
        upper = (index >> depth).bit_count()
        low = index & ((1 << depth) - 1)
        if depth + upper == levels and low | ((1 << upper) - 1) << depth == sides:
            return True
    return False


def check_leaf(root: bytes, leaf: bytes, path: Sequence[bytes], sides: int) -> None:
    """Checks that the tree with this root contains a leaf.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    if len(path) > MAX_LEVELS or not 0 <= sides < 1 << len(path):
        _refuse("a path's sides do not match its length")
    node = leaf_hash(leaf)
    for level, sibling in enumerate(path):
        left = sides >> level & 1
        node = node_hash(sibling, node) if left else node_hash(node, sibling)
    if node != root:
        _refuse("it leads to another root")


def _refuse(why: str) -> NoReturn:
    raise LedgerError(Code.PROOF_INVALID, why)
