"""Verifies proofs of the history tree, as in RFC 9162, sections 2.1.3.2 and 2.1.4.2.

For any input, the only error that a function here raises is PROOF_INVALID.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash

MAX_HASHES: Final = 64
"""The most hashes in a proof: enough for any number of blocks that a header can count."""
_SIZE: Final = 32


def encode_path(path: Sequence[bytes]) -> bytes:
    """Returns a proof's bytes: its hashes, concatenated."""
    return b"".join(path)


def decode_path(raw: bytes) -> tuple[bytes, ...]:
    """Reads a proof's hashes.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    if len(raw) % _SIZE or len(raw) > MAX_HASHES * _SIZE:
        _refuse(f"a proof of the history tree has at most {MAX_HASHES} hashes of {_SIZE} bytes")
    return tuple([raw[offset : offset + _SIZE] for offset in range(0, len(raw), _SIZE)])


def verify_inclusion(
    root: bytes, size: int, index: int, leaf: bytes, path: Sequence[bytes]
) -> None:
    """Checks that a tree of this root and size contains a leaf.

    Args:
        root: The tree's root.
        size: Its number of leaves.
        index: The leaf's position, from 0.
        leaf: The leaf itself: a block's header.
        path: The hashes of the proof.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    _check_sizes(index + 1, size, path)
    node = index
    last = size - 1
    computed = leaf_hash(leaf)
    for sibling in path:
        if last == 0:
            _refuse("it has more hashes than the tree has levels")
        if node & 1 or node == last:
            computed = node_hash(sibling, computed)
            node, last = _without_left_edge(node, last)
        else:
            computed = node_hash(computed, sibling)
        node = node >> 1
        last = last >> 1
    if last or computed != root:
        _refuse("it leads to another root")


def verify_consistency(
    first_root: bytes, first: int, second_root: bytes, second: int, path: Sequence[bytes]
) -> None:
    """Checks that the tree of the second root and size begins with that of the first.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    _check_sizes(first, second, path)
    if first == second:
        if path or first_root != second_root:
            _refuse("trees of equal size need equal roots and an empty path")
        return
    if first & (first - 1) == 0:
        path = (first_root, *path)
    if not path:
        _refuse("it has no hashes")
    node, last = _shifted(first - 1, second - 1)
    old = new = path[0]
    for sibling in path[1:]:
        if last == 0:
            _refuse("it has more hashes than the tree has levels")
        if node & 1 or node == last:
            old = node_hash(sibling, old)
            new = node_hash(sibling, new)
            node, last = _without_left_edge(node, last)
        else:
            new = node_hash(new, sibling)
        node = node >> 1
        last = last >> 1
    if last or old != first_root or new != second_root:
        _refuse("it leads to other roots")


def _shifted(node: int, last: int) -> tuple[int, int]:
    """Climbs to the largest subtree that is complete in both trees and ends the first."""
    while node & 1:
        node = node >> 1
        last = last >> 1
    return node, last


def _without_left_edge(node: int, last: int) -> tuple[int, int]:
    """Climbs until the node is a right child: on the right edge some levels have no sibling."""
    while node and not node & 1:
        node = node >> 1
        last = last >> 1
    return node, last


def _check_sizes(first: int, second: int, path: Sequence[bytes]) -> None:
    if not 0 < first <= second <= 1 << MAX_HASHES:
        _refuse("the tree has no such leaf or size")
    if len(path) > MAX_HASHES:
        _refuse(f"it has more than {MAX_HASHES} hashes")


def _refuse(reason: str) -> NoReturn:
    raise LedgerError(Code.PROOF_INVALID, reason)
