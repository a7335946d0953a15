"""Recomputes the state root and the twins' roots from records, in bounded memory.

A tree's hash needs its leaves in the order of their paths, which are hashes. A temporary SQLite
file sorts them, and vanishes with the process. Checks and replays keep their trees in such a file.
"""

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from itertools import groupby
from operator import itemgetter
from typing import Final

from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    HEIGHT_SIZE,
    Page,
    decode_page,
    encode_page,
    hash_value,
    leaf_hash,
    node_hash,
    path_of,
)
from twinledger.core.twins import tree
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import TWINS
from twinledger.core.twins.state_kinds import leaf_position, twin_leaf
from twinledger.mirror.database.failures import typed_errors

SCRATCH_NAME: Final = "the folder for temporary files"
CACHE_BYTES: Final = 24 << 20
"""The memory of each `ScratchTable`."""
_ENTRY_BYTES: Final = 200
_PAGE_BYTES: Final = 2_500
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


class ScratchTable[T]:
    """Values by key, behind a cache that is written to the file and emptied when it is full."""

    def __init__(
        self,
        file: sqlite3.Connection,
        name: str,
        encode: Callable[[T], bytes],
        decode: Callable[[bytes, bytes], T],
        size: Callable[[T], int],
    ) -> None:
        """Replaces an earlier table of this name. `decode` gets a key and its stored value."""
        file.execute(f"DROP TABLE IF EXISTS {name}")
        file.execute(f"CREATE TABLE {name} (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID")
        self._file, self._name = file, name
        self._encode = encode
        self._decode = decode
        self._size = size
        self._cache: dict[bytes, tuple[T | None, int]] = {}
        self._changed: set[bytes] = set()
        self._bytes = 0

    def get(self, key: bytes) -> T | None:
        """Returns the value of a key, or None."""
        if (cached := self._cache.get(key)) is not None:
            return cached[0]
        query = f"SELECT value FROM {self._name} WHERE key = ?"  # noqa: S608 - a constant name
        row = self._file.execute(query, (key,)).fetchone()
        value = None if row is None else self._decode(key, row[0])
        self._remember(key, value)
        return value

    def put(self, key: bytes, value: T | None) -> None:
        """Sets the value of a key; None removes it."""
        self._remember(key, value)
        self._changed.add(key)

    def scan(self, start: bytes, stop: bytes, count: int = -1) -> Iterator[tuple[bytes, T]]:
        """Yields the first entries from `start` to before `stop`."""
        self._flush()
        query = f"SELECT * FROM {self._name} WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"  # noqa: S608
        for key, raw in self._file.execute(query, (start, stop, count)):
            yield key, self._decode(key, raw)

    def _remember(self, key: bytes, value: T | None) -> None:
        if self._bytes > CACHE_BYTES:
            self._flush()
            self._cache = {}
            self._bytes = 0
        size = _ENTRY_BYTES + len(key) + (0 if value is None else self._size(value))
        self._bytes += size - self._cache.get(key, (None, 0))[1]
        self._cache[key] = value, size

    def _flush(self) -> None:
        for key in sorted(self._changed):
            if (value := self._cache[key][0]) is None:
                self._file.execute(f"DELETE FROM {self._name} WHERE key = ?", (key,))  # noqa: S608
            else:
                statement = f"INSERT OR REPLACE INTO {self._name} VALUES (?, ?)"  # noqa: S608
                self._file.execute(statement, (key, self._encode(value)))
        self._changed.clear()


def page_table(file: sqlite3.Connection) -> ScratchTable[Page]:
    """Returns a table for the trees of one height, so its keys are positions without a height."""

    def decode(position: bytes, raw: bytes) -> Page:
        return decode_page(bytes(HEIGHT_SIZE) + position, raw)

    return ScratchTable(file, "pages", encode_page, decode, lambda _: _PAGE_BYTES)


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
                path = tree.path_of(position.key)
                leaf = twin_leaf(position.key, raw)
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
            digest = node_hash(left, right)
            top = level
        stack.append((fork, _lifted(digest, path, top, fork + 1) if top > fork + 1 else digest))
        path = next_path
    return stack[0][1]


def _lifted(digest: bytes, path: int, top: int, depth: int) -> bytes:
    """Returns the hash of the node at `top` on a path, as seen from a lesser depth."""
    for level in range(top - 1, depth - 1, -1):
        turns_right = path >> (_PATH_BITS - 1 - level) & 1
        digest = node_hash(EMPTY, digest) if turns_right else node_hash(digest, EMPTY)
    return digest
