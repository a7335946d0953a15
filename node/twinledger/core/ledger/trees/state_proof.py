"""Proofs that a key of the state has a value, or that it has none: ``docs/formats``, "State proof".

A proof is the branch from the root to where the key's leaf is or would be. A verifier needs only
the root, the key and the value. For any bytes, the only error raised is PROOF_INVALID.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    hash_value,
    leaf_hash,
    node_hash,
    path_of,
)

FORMAT: Final = 1
MAX_DEPTH: Final = 256
MAX_SIZE: Final = 4 + MAX_DEPTH // 8 + 32 * MAX_DEPTH + 64
_HEAD: Final = struct.Struct(">BBH")


class End(IntEnum):
    """The kinds of node at which a key's branch can end."""

    LEAF = 1
    EMPTY = 2
    OTHER_LEAF = 3


@frozen
class StateProof:
    """The branch of a key through the tree.

    Attributes:
        end: The kind of node at its end.
        siblings: The hashes of the subtrees beside the branch, from the root down.
        other: Path and value hash of the leaf at the end, if that belongs to another key.
    """

    end: End
    siblings: tuple[bytes, ...]
    other: tuple[bytes, bytes] | None = None

    def encode(self) -> bytes:
        """Returns the proof's bytes; each proof has exactly one encoding."""
        depth = len(self.siblings)
        bits = bytearray((depth + 7) // 8)
        for level, sibling in enumerate(self.siblings):
            if sibling != EMPTY:
                bits[level >> 3] |= 0x80 >> (level & 7)
        present = [sibling for sibling in self.siblings if sibling != EMPTY]
        return b"".join([_HEAD.pack(FORMAT, self.end, depth), bits, *present, *(self.other or ())])

    @classmethod
    def decode(cls, raw: bytes) -> StateProof:
        """Reads a proof.

        Raises:
            LedgerError: PROOF_INVALID.
        """
        if not _HEAD.size <= len(raw) <= MAX_SIZE:
            _refuse(f"a state proof has {_HEAD.size} to {MAX_SIZE} bytes, not {len(raw)}")
        version, end, depth = _HEAD.unpack_from(raw)
        if version != FORMAT or end not in list(End) or depth > MAX_DEPTH:
            _refuse("its first four bytes are not those of a state proof")
        return _read_branch(raw, End(end), depth)


def _read_branch(raw: bytes, end: End, depth: int) -> StateProof:
    start = _HEAD.size + (depth + 7) // 8
    bits = int.from_bytes(raw[_HEAD.size : start], "big") >> (-depth % 8)
    present = [bits >> (depth - 1 - level) & 1 for level in range(depth)]
    if len(raw) != start + 32 * (sum(present) + 2 * (end is End.OTHER_LEAF)):
        _refuse("it does not have the declared number of hashes")
    hashes = iter([raw[offset : offset + 32] for offset in range(start, len(raw), 32)])
    siblings = tuple([next(hashes) if is_present else EMPTY for is_present in present])
    other = (next(hashes), next(hashes)) if end is End.OTHER_LEAF else None
    proof = StateProof(end, siblings, other)
    if proof.encode() != raw:  # padding bits are set, or an empty subtree has a hash
        _refuse("its encoding is not canonical")
    return proof


def verify_presence(root: bytes, key: bytes, value: bytes, proof: StateProof) -> None:
    """Checks that a key of the state has a value.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    verify_leaf(root, path_of(key), hash_value(value), proof)


def verify_leaf(root: bytes, path: bytes, value_hash: bytes, proof: StateProof) -> None:
    """Checks that a tree, the state's or a twin's, has a leaf with this path and value hash."""
    if proof.end is not End.LEAF or proof.other is not None:
        _refuse("it is a proof of absence")
    _check_branch(root, path, leaf_hash(path, value_hash), proof.siblings)


def verify_absence(root: bytes, key: bytes, proof: StateProof) -> None:
    """Checks that the state has no such key.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    verify_no_leaf(root, path_of(key), proof)


def verify_no_leaf(root: bytes, path: bytes, proof: StateProof) -> None:
    """Checks that a tree, the state's or a twin's, has no leaf at this path."""
    if proof.end is End.EMPTY and proof.other is None:
        _check_branch(root, path, EMPTY, proof.siblings)
    elif proof.end is End.OTHER_LEAF and proof.other is not None:
        other, value_hash = proof.other
        _check_other(path, other, len(proof.siblings))
        _check_branch(root, path, leaf_hash(other, value_hash), proof.siblings)
    else:
        _refuse("it is a proof of presence")


def _check_other(path: bytes, other: bytes, depth: int) -> None:
    """Checks that another key's leaf lies on this key's branch; only then does it prove absence."""
    differing = int.from_bytes(path, "big") ^ int.from_bytes(other, "big")
    if len(other) != len(path) or differing == 0 or differing.bit_length() > MAX_DEPTH - depth:
        _refuse("the leaf it presents is not another key's leaf on this key's branch")


def _check_branch(root: bytes, path: bytes, computed: bytes, siblings: tuple[bytes, ...]) -> None:
    depth = len(siblings)
    if depth > MAX_DEPTH or (depth and siblings[-1] == EMPTY):
        _refuse("its path is longer than the tree's branch")
    turns = int.from_bytes(path, "big")
    for level in range(depth - 1, -1, -1):
        right = turns >> (MAX_DEPTH - 1 - level) & 1
        computed = (
            node_hash(siblings[level], computed) if right else node_hash(computed, siblings[level])
        )
    if computed != root:
        _refuse("it leads to another root")


def _refuse(reason: str) -> NoReturn:
    raise LedgerError(Code.PROOF_INVALID, reason)
