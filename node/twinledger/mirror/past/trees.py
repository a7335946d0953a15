"""Builds the trees of past heights in bounded memory, and proves paths in them.

The first bits of its path put a leaf into a bucket. Buckets lie in a temporary SQLite file that
holds only keys and hashes, and a tree in memory is just the levels above them. Trees share their
unchanged buckets, so a further height costs only what differs from the last one built.

A node's pages would do too, but they take three times as long when most records differ.
"""

import weakref
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Final, NamedTuple

from sqlalchemy import Connection, func, select

from twinledger.ledger.trees.state_proof import MAX_DEPTH, StateProof
from twinledger.ledger.trees.state_prover import proof_ending_in
from twinledger.ledger.trees.state_tree import Change, state_change
from twinledger.ledger.trees.state_tree_page import (
    EMPTY,
    INNER_SIZE,
    LEAF_SIZE,
    NO_LEAVES,
    Subtree,
    node_hash,
)
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME, open_scratch, tree_root
from twinledger.mirror.database.schema import records
from twinledger.mirror.database.versions import lookups
from twinledger.mirror.past.progress import OnProgress
from twinledger.twins.state_kinds import TABLE

_LEVELS: Final = 10
_BUCKETS: Final = 1 << _LEVELS
_BUCKETS_IN_A_STEP: Final = 16
_CHANGES_AT_ONCE: Final = 50_000
_DELETED: Final = bytes(32)
"""The hashes of a change that deletes a leaf."""
_TABLES: Final = """
    CREATE TABLE buckets (id INTEGER PRIMARY KEY, leaves BLOB);
    CREATE TABLE changes (node INTEGER, leaves BLOB);
    CREATE INDEX changes_by_node ON changes (node);
    CREATE TABLE spans (key BLOB PRIMARY KEY, since INTEGER, until INTEGER) WITHOUT ROWID"""
"""`spans` has the heights at which each key has the same value as in the last state tree built."""
_OUTDATED: Final = "FROM spans WHERE (since > :height OR until <= :height)"


class Tree(NamedTuple):
    """The top of a tree. As in a heap, 1 is the root, and n's children are 2 n and 2 n + 1.

    Attributes:
        nodes: The subtrees down to the buckets, in the forms of `state_tree_page`.
        buckets: The row of the leaves below each node of the lowest level.
    """

    nodes: Mapping[int, Subtree]
    buckets: Mapping[int, int]

    @property
    def root(self) -> bytes:
        """Its root hash."""
        return _hash_of(self.nodes.get(1, NO_LEAVES))


_EMPTY_TREE: Final = Tree({}, {})


class Trees:
    """Builds trees from one snapshot. It checks no root."""

    def __init__(self, connection: Connection, progress: OnProgress) -> None:
        """The temporary file vanishes with this object."""
        self._connection, self._progress = connection, progress
        self._scratch = open_scratch()
        weakref.finalize(self, self._scratch.close)
        with typed_errors(SCRATCH_NAME):
            self._scratch.executescript(_TABLES)
        self._last_state: Tree | None = None

    def prove(self, tree: Tree, path: bytes) -> StateProof:
        """Returns the proof of the leaf at a path, or of its absence."""
        turns, node, siblings = int.from_bytes(path), 1, list[bytes]()
        while len(end := tree.nodes.get(node, NO_LEAVES)) == INNER_SIZE and node < _BUCKETS:
            node = 2 * node + (turns >> MAX_DEPTH - 1 - len(siblings) & 1)
            siblings.append(_hash_of(tree.nodes.get(node ^ 1, NO_LEAVES)))
        if len(end) == INNER_SIZE:
            leaves = _split(self._bucket(tree, node))
            while len(leaves) > 1:
                depth = len(siblings) + 1
                halves: tuple[list[Subtree], list[Subtree]] = [], []
                for leaf in leaves:
                    halves[(int.from_bytes(leaf[32:64]) ^ turns) >> MAX_DEPTH - depth].append(leaf)
                leaves = halves[0]
                siblings.append(_hash_of(_subtree(halves[1], depth)))
            end = leaves[0] if leaves else NO_LEAVES
        return proof_ending_in(end, path, tuple(siblings))

    def twin_tree(self, leaves: Iterable[Change]) -> Tree:
        """Builds a twin's tree."""
        return self._changed(_EMPTY_TREE, leaves, lambda _done, _total: None)

    def state_tree(self, covered: range, height: int) -> Tree:
        """Builds the state tree of a height in a covered range."""

        def hashed(done: int, total: int) -> None:
            self._progress(f"Hashing the state of block {height}", done, total)

        # If this is cancelled, `spans` is of no height, and the next tree is built from nothing.
        parent, self._last_state = self._last_state, None
        changes = self._state_changes(covered, height, is_whole=parent is None)
        self._last_state = self._changed(parent or _EMPTY_TREE, changes, hashed)
        return self._last_state

    def _state_changes(self, covered: range, height: int, *, is_whole: bool) -> Iterator[Change]:
        pages, total = self._all_keys() if is_whole else self._outdated_keys(height)
        done = 0
        for keys in pages:
            versions = lookups.versions_at(self._connection, keys, covered, height)
            spans = [(key, since, until) for key, _, since, until in versions]
            with typed_errors(SCRATCH_NAME):
                self._scratch.executemany("REPLACE INTO spans VALUES (?, ?, ?)", spans)
            for key, value, _, _ in versions:
                if value is not None or not is_whole:
                    yield state_change(key, value)
            done += len(keys)
            self._progress(f"Reading the state of block {height}", done, max(done, total))

    def _all_keys(self) -> tuple[Iterator[list[bytes]], int]:
        """Returns the keys that the state tree has ever had, and about how many they are."""
        prefixes = sorted(kind.prefix for kind in TABLE.leaf_kinds)
        starts = [b"", *(prefix + lookups.AFTER_ALL_KEYS for prefix in prefixes)]
        between = list(zip(starts, [*prefixes, lookups.AFTER_ALL_KEYS], strict=True))
        counts = (select(func.count()).where(records.c.key.between(*each)) for each in between)
        pages = chain.from_iterable(lookups.key_pages(self._connection, *each) for each in between)
        return pages, sum(self._connection.scalar(each) or 0 for each in counts)

    def _outdated_keys(self, height: int) -> tuple[Iterator[list[bytes]], int]:
        """Returns the keys that may have another value than in the last tree, and their number."""
        bounds = {"height": height, "after": b"", "count": lookups.PAGE_KEYS}
        query = f"SELECT key {_OUTDATED} AND key > :after ORDER BY key LIMIT :count"

        def pages() -> Iterator[list[bytes]]:
            with typed_errors(SCRATCH_NAME):
                while page := [key for (key,) in self._scratch.execute(query, bounds)]:
                    yield page
                    bounds["after"] = page[-1]

        with typed_errors(SCRATCH_NAME):
            (total,) = self._scratch.execute(f"SELECT count(*) {_OUTDATED}", bounds).fetchone()
        return pages(), total

    def _changed(
        self, tree: Tree, changes: Iterable[Change], progress: Callable[[int, int], None]
    ) -> Tree:
        """Returns a tree after changes of different paths."""
        nodes, buckets = dict(tree.nodes), dict(tree.buckets)
        changed = self._distribute(iter(changes))
        for done, node in enumerate(changed, 1):
            with typed_errors(SCRATCH_NAME):
                parts = self._scratch.execute("SELECT leaves FROM changes WHERE node = ?", (node,))
                raw = self._bucket(tree, node) + b"".join([part for (part,) in parts])
                by_path = {leaf[32:64]: leaf for leaf in _split(raw)}
                leaves = [by_path[path] for path in sorted(by_path)]
                leaves = [leaf for leaf in leaves if not leaf.startswith(_DELETED)]
                row = self._scratch.execute(
                    "INSERT INTO buckets VALUES (NULL, ?)", [b"".join(leaves)]
                )
            nodes[node], buckets[node] = _subtree(leaves, _LEVELS), row.lastrowid or 0
            if done % _BUCKETS_IN_A_STEP == 0 or done == len(changed):
                progress(done, len(changed))
        for _ in range(_LEVELS):
            changed = {node >> 1 for node in changed}
            for node in changed:
                nodes[node] = _joined(nodes.get(2 * node, b""), nodes.get(2 * node + 1, b""))
        return Tree(nodes, buckets)

    def _distribute(self, changes: Iterator[Change]) -> set[int]:
        """Stores changes by their buckets in place of earlier ones, and returns those nodes."""
        changed = set[int]()
        with typed_errors(SCRATCH_NAME):
            self._scratch.execute("DELETE FROM changes")
        while True:
            by_node: defaultdict[int, list[bytes]] = defaultdict(list)
            for path, leaf in islice(changes, _CHANGES_AT_ONCE):
                node = _BUCKETS + (int.from_bytes(path[:2]) >> 16 - _LEVELS)
                by_node[node].append(leaf or _DELETED + path + _DELETED)
            if not by_node:
                return changed
            changed.update(by_node)
            rows = [(node, b"".join(leaves)) for node, leaves in by_node.items()]
            with typed_errors(SCRATCH_NAME):
                self._scratch.executemany("INSERT INTO changes VALUES (?, ?)", rows)

    def _bucket(self, tree: Tree, node: int) -> bytes:
        if node not in tree.buckets:
            return b""
        with typed_errors(SCRATCH_NAME):
            query = "SELECT leaves FROM buckets WHERE id = ?"
            raw: bytes = self._scratch.execute(query, (tree.buckets[node],)).fetchone()[0]
        return raw


def _split(raw: bytes) -> list[Subtree]:
    return [raw[start : start + LEAF_SIZE] for start in range(0, len(raw), LEAF_SIZE)]


def _subtree(leaves: list[Subtree], depth: int) -> Subtree:
    """Returns the subtree at a depth over leaves in the order of their paths."""
    if len(leaves) <= 1:
        return leaves[0] if leaves else NO_LEAVES
    return tree_root([(leaf[32:64], leaf[:32]) for leaf in leaves], depth)


def _joined(left: Subtree, right: Subtree) -> Subtree:
    """Returns the parent of two subtrees. A lone leaf takes its parent's position."""
    if len(left) + len(right) in (0, LEAF_SIZE):
        return left or right
    return node_hash(_hash_of(left), _hash_of(right))


def _hash_of(subtree: Subtree) -> bytes:
    return subtree[:32] or EMPTY
