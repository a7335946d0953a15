"""One signature over a group of transactions (signature suite 2).

An author signs the root of a small Merkle tree over transaction ids. In place of a plain signature
each transaction carries the byte 2, the signature of the root, and the hashes beside its path, so
it can be checked without the others. The smaller child is always hashed first. A path therefore
needs no position, and nobody but the author can make a second valid form of it.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash

DEPTH_MAX: Final = 6
"""A level more would cost each transaction more, in hashing and bytes, than it saves."""
TRANSACTIONS_MAX: Final = 1 << DEPTH_MAX

_SUITE: Final = b"\x02"
_HASH_SIZE: Final = 32
_PATH_START: Final = len(_SUITE) + keys.SIGNATURE_SIZE
SIGNATURE_BYTES_MAX: Final = _PATH_START + DEPTH_MAX * _HASH_SIZE

_ROOTS_KEPT: Final = 4096


def sign_group(transaction_ids: Sequence[bytes], key: keys.MessageSigner) -> list[bytes]:
    """Signs 2 to TRANSACTIONS_MAX transactions at once, and returns the signature of each."""
    if not 2 <= len(transaction_ids) <= TRANSACTIONS_MAX:  # noqa: PLR2004 - one is no group
        raise ValueError(f"a group has 2 to {TRANSACTIONS_MAX} transactions")
    levels = [[leaf_hash(transaction_id) for transaction_id in transaction_ids]]
    while len(levels[-1]) > 1:
        below = levels[-1]
        pairs = [_parent(below[i - 1], below[i]) for i in range(1, len(below), 2)]
        levels.append(pairs + below[2 * len(pairs) :])  # an odd last one moves up unchanged
    signature = key.sign(domains.SIGN_GROUP + levels.pop()[0])
    paths = [b""]
    for level in reversed(levels):
        siblings = [*level, b""]
        paths = [siblings[i ^ 1] + paths[i >> 1] for i in range(len(level))]
    return [_SUITE + signature + path for path in paths]


def is_group_signature(signature: bytes) -> bool:
    """Returns whether a signature has the form of this suite. It may still be wrong."""
    size = len(signature)
    return (
        _PATH_START < size <= SIGNATURE_BYTES_MAX
        and (size - _PATH_START) % _HASH_SIZE == 0
        and signature.startswith(_SUITE)
    )


def verify_in_group(public_key: bytes, transaction_id: bytes, signature: bytes) -> None:
    """Checks a signature for which `is_group_signature` holds, or raises BAD_SIGNATURE."""
    node = leaf_hash(transaction_id)
    for start in range(_PATH_START, len(signature), _HASH_SIZE):
        node = _parent(node, signature[start : start + _HASH_SIZE])
    _verify_root(public_key, node, signature[len(_SUITE) : _PATH_START])


def _parent(digest: bytes, other: bytes) -> bytes:
    return node_hash(digest, other) if digest < other else node_hash(other, digest)


@lru_cache(maxsize=_ROOTS_KEPT)
def _verify_root(public_key: bytes, root: bytes, signature: bytes) -> None:
    """Checks the signature of a root, unless these very arguments have passed recently.

    The arguments are all that the check reads, so the cache cannot change a verdict. Threads that
    meet a new root at the same moment each check it; none relies on a check that has not ended.
    """
    keys.verify(public_key, domains.SIGN_GROUP + root, signature)
