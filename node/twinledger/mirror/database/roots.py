"""Recomputes the state root and the twins' roots from records, in bounded memory.

A tree's hash needs its leaves in the order of their paths, which are hashes. A temporary SQLite
file sorts them. It holds only hashes and ids, and vanishes with the process.
"""

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import groupby
from operator import itemgetter
from typing import Final

from twinledger.ledger.errors import Code
from twinledger.ledger.names import TwinId
from twinledger.ledger.trees.state_tree_page import EMPTY, hash_value, leaf_hash, node_hash, path_of
from twinledger.mirror.database.failures import typed_errors
from twinledger.twins import tree
from twinledger.twins.records import TwinRecord
from twinledger.twins.state_keys import TWINS
from twinledger.twins.state_kinds import leaf_position, twin_leaf

SCRATCH_NAME: Final = "the folder for temporary files"
_PATH_BITS: Final = 256


def open_scratch() -> sqlite3.Connection:
    """Returns an empty database in the folder for temporary files. Any thread may close it."""
    scratch = sqlite3.connect("", check_same_thread=False)
    scratch.execute("PRAGMA journal_mode = OFF")
    scratch.execute("PRAGMA temp_store = FILE")
    return scratch


def scratch_database() -> closing[sqlite3.Connection]:
    """Returns such a database for a `with`."""
    return closing(open_scratch())


class Roots:
    """The trees over the records that were added."""

    def __init__(self, scratch: sqlite3.Connection) -> None:
        self._scratch = scratch
        # A twin's own record adds a row with an empty path: the root that it claims.
        scratch.execute("CREATE TABLE leaves (twin_id TEXT, path BLOB, hash BLOB)")

    def add(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        """Adds records, or raises DATA_DAMAGED for one that no state can have."""
        leaves = []
        for key, raw in records:
            if position := leaf_position(key, Code.DATA_DAMAGED):
                path, leaf = tree.path_of(position.key), twin_leaf(position.key, raw)
                value_hash = tree.hash_record(leaf.salt, leaf.record)
                leaves.append((str(position.twin_id), path, leaf_hash(path, value_hash)))
                continue
            path = path_of(key)
            leaves.append(("", path, leaf_hash(path, hash_value(raw))))
            if key.startswith(TWINS):
                twin_id = TwinId(key.removeprefix(TWINS).decode())
                leaves.append((twin_id, b"", TwinRecord.decode(twin_id, raw).property_root))
        with typed_errors(SCRATCH_NAME):
            self._scratch.executemany("INSERT INTO leaves VALUES (?, ?, ?)", leaves)

    def mismatches(self, state_root: bytes) -> Iterator[str]:
        """Yields each twin whose leaves have another root than it claims; "" for the state."""
        with typed_errors(SCRATCH_NAME):
            self._scratch.execute("INSERT INTO leaves VALUES ('', x'', ?)", (state_root,))
            rows = self._scratch.execute("SELECT * FROM leaves ORDER BY twin_id, path")
            for twin_id, group in groupby(rows, itemgetter(0)):
                leaves = (row[1:] for row in group)
                path, claimed = next(leaves)
                if path or tree_root(leaves) != claimed:
                    yield twin_id


def tree_root(leaves: Iterable[tuple[bytes, bytes]], depth: int = 0) -> bytes:
    """Returns the root over leaves, each a path and its hash, in ascending order of paths.

    With a depth it is the root of the subtree there, whose leaves share that many bits. The stack
    holds the nodes that still wait for their right half, each with its depth and its left half.
    """
    stack: list[tuple[int, bytes]] = []
    remaining = iter(leaves)
    leaf = next(remaining, None)
    if leaf is None:
        return EMPTY
    path = int.from_bytes(leaf[0])
    while leaf is not None:
        digest, top = leaf[1], 0  # a single leaf hashes alike wherever it hangs
        leaf = next(remaining, None)
        next_path = int.from_bytes(leaf[0]) if leaf else 0
        fork = _PATH_BITS - (path ^ next_path).bit_length() if leaf else depth - 1
        while stack and stack[-1][0] > fork:
            level, left = stack.pop()
            right = _lifted(digest, path, top, level + 1) if top > level + 1 else digest
            digest, top = node_hash(left, right), level
        stack.append((fork, _lifted(digest, path, top, fork + 1) if top > fork + 1 else digest))
        path = next_path
    return stack[0][1]


def _lifted(digest: bytes, path: int, top: int, depth: int) -> bytes:
    """Returns the hash of the node at `top` on a path, as seen from a lesser depth."""
    for level in range(top - 1, depth - 1, -1):
        turns_right = path >> (_PATH_BITS - 1 - level) & 1
        digest = node_hash(EMPTY, digest) if turns_right else node_hash(digest, EMPTY)
    return digest
