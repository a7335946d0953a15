"""Verifies claims about a twin's tree: one leaf, the absence of one, or the set of all leaves.

A verifier takes the property root from the twin's own record, which a state proof covers. For any
input, these functions either succeed or raise PROOF_INVALID.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import NamedTuple, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees import state_proof
from twinledger.core.ledger.trees.state_proof import MAX_DEPTH, StateProof
from twinledger.core.ledger.trees.state_tree_page import EMPTY, leaf_hash, node_hash
from twinledger.core.twins.tree import SALT_SIZE, TwinLeaf, hash_record, path_of


def verify_leaf(root: bytes, leaf: TwinLeaf, proof: StateProof) -> None:
    """Checks that a twin's tree has this leaf.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    state_proof.verify_leaf(root, path_of(leaf.key), _value_hash(leaf), proof)


def verify_no_leaf(root: bytes, key: bytes, proof: StateProof) -> None:
    """Checks that a twin's tree has no leaf at a key.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    state_proof.verify_no_leaf(root, path_of(key), proof)


def verify_leaves(root: bytes, leaves: Iterable[TwinLeaf]) -> None:
    """Checks that a twin's tree has these leaves and no other.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    if property_root(leaves) != root:
        _refuse("the twin's leaves lead to another property root")


def property_root(leaves: Iterable[TwinLeaf]) -> bytes:
    """Returns the root of the tree of exactly these leaves, given in any order.

    It needs at most 256 hashes per leaf, and memory only for the leaves.

    Raises:
        LedgerError: PROOF_INVALID, if a key occurs twice or a salt has the wrong size.
    """
    ordered = sorted([(path_of(leaf.key), _value_hash(leaf)) for leaf in leaves])
    if not ordered:
        return EMPTY
    pending: list[_Left] = []
    for (path, value_hash), (following, _) in pairwise(ordered):
        parting = MAX_DEPTH - (_number(path) ^ _number(following)).bit_length()
        if parting == MAX_DEPTH:
            _refuse("a leaf of the twin is shown twice")
        subtree = _joined(pending, _leaf(path, value_hash), parting + 1)
        pending.append(_Left(subtree, parting))
    return _joined(pending, _leaf(*ordered[-1]), 0).hash


class _Subtree(NamedTuple):
    """A subtree: its hash, its depth, one of its paths, and whether it is a single leaf."""

    hash: bytes
    depth: int
    path: bytes
    is_leaf: bool


class _Left(NamedTuple):
    """A left half that awaits its right half, and the depth at which their paths diverge."""

    half: _Subtree
    parting: int


def _leaf(path: bytes, value_hash: bytes) -> _Subtree:
    return _Subtree(leaf_hash(path, value_hash), MAX_DEPTH, path, True)


def _joined(pending: list[_Left], subtree: _Subtree, depth: int) -> _Subtree:
    """Joins a subtree with every pending left half at `depth` or deeper; raises it to `depth`."""
    while pending and pending[-1].parting >= depth:
        left, parting = pending.pop()
        right = _raised(subtree, parting + 1)
        subtree = _Subtree(node_hash(left.hash, right.hash), parting, subtree.path, False)
    return _raised(subtree, depth)


def _raised(subtree: _Subtree, depth: int) -> _Subtree:
    """Returns the subtree at a smaller depth that has the same leaves and only empty siblings."""
    if subtree.is_leaf:
        return subtree
    raised = subtree.hash
    turns = _number(subtree.path)
    for level in range(subtree.depth - 1, depth - 1, -1):
        right = turns >> (MAX_DEPTH - 1 - level) & 1
        raised = node_hash(EMPTY, raised) if right else node_hash(raised, EMPTY)
    return _Subtree(raised, depth, subtree.path, False)


def _number(path: bytes) -> int:
    return int.from_bytes(path, "big")


def _value_hash(leaf: TwinLeaf) -> bytes:
    # With another size, the same bytes could be split into another salt and record.
    if len(leaf.salt) != SALT_SIZE:
        _refuse("the salt of a twin's leaf has 16 bytes")
    return hash_record(leaf.salt, leaf.record)


def _refuse(detail: str) -> NoReturn:
    raise LedgerError(Code.PROOF_INVALID, detail)
