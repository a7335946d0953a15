"""Builds trees from a stored tree and any number of changes in bounded memory, and proves paths.

The first bits of its path put a change into a bucket. Buckets lie in a temporary SQLite file that
holds only hashes, and a tree in memory is just the levels above them. Trees share their unchanged
buckets, so a further height costs only what differs from the last one built.
"""

import sqlite3
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.state_proof import MAX_DEPTH, StateProof
from twinledger.core.ledger.trees.state_prover import proof_ending_in
from twinledger.core.ledger.trees.state_tree import Change
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    INNER_SIZE,
    LEAF_SIZE,
    NO_LEAVES,
    WIDTH,
    Subtree,
    node_hash,
)
from twinledger.core.ledger.trees.subtrees import Changes, number_of
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME
from twinledger.mirror.database.versions.lookups import pages_of
from twinledger.mirror.database.versions.pages import ChangedSubtree, StoredTree, remove_pages

_LEVELS: Final = 10
"""The stored tree begins at this depth, so a change here needs a migration."""
_BUCKETS_IN_A_STEP: Final = 16
_CHANGES_AT_ONCE: Final = 50_000
_ROWS_AT_ONCE: Final = 2_000
_DELETED: Final = bytes(32)
"""The hashes of a change that deletes a leaf."""
_TABLES: Final = """
    CREATE TABLE buckets (id INTEGER PRIMARY KEY, leaves BLOB);
    CREATE TABLE changes (node INTEGER, leaves BLOB);
    CREATE INDEX changes_by_node ON changes (node)"""


class Tree(NamedTuple):
    """The top of a tree, whose nodes are numbered as in `ledger.trees.subtrees`.

    Attributes:
        stored: The stored tree that it changes, if any.
        nodes: The subtrees down to the buckets, in the forms of `state_tree_page`.
        buckets: The row of the changes below each node of the lowest level.
    """

    stored: StoredTree | None = None
    nodes: Mapping[int, Subtree] = {}
    buckets: Mapping[int, int] = {}

    @property
    def root(self) -> bytes:
        """Its root hash."""
        return _hash_of(self.nodes.get(1, NO_LEAVES))


class Buckets:
    """Builds trees from one snapshot. It checks no root."""

    def __init__(self, connection: Connection, scratch: sqlite3.Connection) -> None:
        self._connection, self._scratch = connection, scratch
        with typed_errors(SCRATCH_NAME):
            scratch.executescript(_TABLES)

    def changed(
        self, tree: Tree, changes: Iterable[Change], progress: Callable[[int, int], None]
    ) -> Tree:
        """Returns a tree after changes of different paths."""
        nodes = dict(tree.nodes)
        buckets = dict(tree.buckets)
        changed = set[int]()
        deque(self._distribute(pages_of(changes), changed), 0)
        if tree.stored is not None and not nodes:
            changed = set(range(1 << _LEVELS, 2 << _LEVELS))
        for done, node in enumerate(changed, 1):
            leaves = _by_path(self._bucket(tree, node) + self._distributed(node))
            with typed_errors(SCRATCH_NAME):
                raw = b"".join(leaves.values())
                row = self._scratch.execute("INSERT INTO buckets VALUES (NULL, ?)", [raw])
            nodes[node] = self._subtree(tree.stored, node, leaves).subtree
            buckets[node] = row.lastrowid or 0
            if done % _BUCKETS_IN_A_STEP == 0 or done == len(changed):
                progress(done, len(changed))
        for _ in range(_LEVELS):
            changed = {node >> 1 for node in changed}
            for node in changed:
                nodes[node] = _joined(nodes.get(2 * node, b""), nodes.get(2 * node + 1, b""))
        return Tree(tree.stored, nodes, buckets)

    def store(
        self, stored: StoredTree | None, changes: Iterable[list[Change]], height: int
    ) -> Iterator[None]:
        """Stores the pages that `changes` give the stored tree of a later height.

        It yields after each short step.
        """
        yield from remove_pages(self._connection, range(1 << _LEVELS, 2 << _LEVELS), height)
        changed = set[int]()
        rows = list[schema.Values]()
        yield from self._distribute(changes, changed)
        for node in sorted(changed):
            rows += self._subtree(stored, node, _by_path(self._distributed(node))).rows(height)
            if len(rows) >= _ROWS_AT_ONCE:
                bulk.insert(self._connection, schema.tree_pages, sorted(rows))
                rows.clear()
            yield
        bulk.insert(self._connection, schema.tree_pages, sorted(rows))

    def prove(self, tree: Tree, path: bytes) -> StateProof:
        """Returns the proof of a leaf or of its absence; DATA_DAMAGED for a false stored page."""
        last = number_of(path)
        node = 1
        siblings = list[bytes]()
        while len(end := tree.nodes.get(node, NO_LEAVES)) == INNER_SIZE and len(siblings) < _LEVELS:
            node = last >> MAX_DEPTH - 1 - len(siblings)
            siblings.append(_hash_of(tree.nodes.get(node ^ 1, NO_LEAVES)))
        if len(end) == INNER_SIZE:
            below = self._subtree(tree.stored, node, _by_path(self._bucket(tree, node)), last)
            if below.subtree != end:
                raise LedgerError(Code.DATA_DAMAGED, "a page of the stored tree")
            at = WIDTH
            while len(end) == INNER_SIZE:
                if at >= WIDTH:
                    page = below.pages[node]
                    at = 1
                node = last >> MAX_DEPTH - 1 - len(siblings)
                at = 2 * at + node % 2
                siblings.append(_hash_of(page[at ^ 1]))
                end = page[at]
        return proof_ending_in(end, path, tuple(siblings))

    def _subtree(
        self, stored: StoredTree | None, node: int, leaves: Mapping[int, bytes], *visited: int
    ) -> ChangedSubtree:
        changes: Changes = dict.fromkeys(visited)
        for path, leaf in leaves.items():
            changes[path] = NO_LEAVES if leaf.startswith(_DELETED) else leaf
        try:
            return ChangedSubtree(self._connection, stored, node, changes)
        except TypeError, ValueError:  # SQLite takes any type in any column
            raise LedgerError(Code.DATA_DAMAGED, "a page of the stored tree") from None

    def _distribute(self, changes: Iterable[list[Change]], changed: set[int]) -> Iterator[None]:
        """Stores changes by their buckets in place of earlier ones, and adds those to `changed`."""
        with typed_errors(SCRATCH_NAME):
            self._scratch.execute("DELETE FROM changes")
        by_node = defaultdict[int, list[bytes]](list)
        count = 0
        for part in chain(changes, [None]):
            for path, leaf in part or ():
                node = (1 << 16 | int.from_bytes(path[:2])) >> 16 - _LEVELS
                by_node[node].append(leaf or _DELETED + path + _DELETED)
            if part is None or (count := count + len(part)) >= _CHANGES_AT_ONCE:
                changed.update(by_node)
                rows = [(node, b"".join(leaves)) for node, leaves in by_node.items()]
                with typed_errors(SCRATCH_NAME):
                    self._scratch.executemany("INSERT INTO changes VALUES (?, ?)", rows)
                by_node = defaultdict(list)
                count = 0
            yield

    def _distributed(self, node: int) -> bytes:
        with typed_errors(SCRATCH_NAME):
            parts = self._scratch.execute("SELECT leaves FROM changes WHERE node = ?", (node,))
            return b"".join([part for (part,) in parts])

    def _bucket(self, tree: Tree, node: int) -> bytes:
        if node not in tree.buckets:
            return b""
        with typed_errors(SCRATCH_NAME):
            query = "SELECT leaves FROM buckets WHERE id = ?"
            raw: bytes = self._scratch.execute(query, (tree.buckets[node],)).fetchone()[0]
        return raw


def _by_path(raw: bytes) -> dict[int, bytes]:
    """Returns the last change of each path."""
    leaves = [raw[start : start + LEAF_SIZE] for start in range(0, len(raw), LEAF_SIZE)]
    return {number_of(leaf[32:64]): leaf for leaf in leaves}


def _joined(left: Subtree, right: Subtree) -> Subtree:
    """Returns the parent of two subtrees. A lone leaf takes its parent's position."""
    if len(left) + len(right) in (0, LEAF_SIZE):
        return left or right
    return node_hash(_hash_of(left), _hash_of(right))


def _hash_of(subtree: Subtree) -> bytes:
    return subtree[:32] or EMPTY
