"""Merkle tree hashes as RFC 9162, section 2.1.1 defines them."""

from __future__ import annotations

from collections.abc import Iterable

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.domains import sha256_of

EMPTY_ROOT = sha256_of(b"", b"")


def leaf_hash(leaf: bytes) -> bytes:
    """Returns the hash of one leaf: SHA-256 of 0x00 and the leaf's bytes."""
    offer_interpreter_lock()
    return sha256_of(b"\x00", leaf)


def node_hash(left: bytes, right: bytes) -> bytes:
    """Returns the hash of an inner node: SHA-256 of 0x01 and both children's hashes."""
    return sha256_of(b"\x01", left, right)


def tree_hash(leaves: Iterable[bytes]) -> bytes:
    """Returns the root over the leaves in their order.

    The RFC splits at the largest power of two below the size. Pairing neighbours level by level
    and carrying an odd last one up gives the same tree without recursion.
    """
    level = [leaf_hash(leaf) for leaf in leaves]
    if not level:
        return EMPTY_ROOT
    while len(level) > 1:
        offer_interpreter_lock()
        paired = [
            node_hash(left, right) for left, right in zip(level[::2], level[1::2], strict=False)
        ]
        if len(level) % 2:
            paired.append(level[-1])
        level = paired
    return level[0]
