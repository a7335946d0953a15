"""Checks the versions of every covered height against its header, in bounded memory.

A temporary file sorts them by height. They then change the trees block by block, as in a node.
"""

import sqlite3
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice
from operator import itemgetter
from typing import Any, Final

from sqlalchemy import Connection, select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_tree import Change, PageWriter, state_change
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    EMPTY_PAGE,
    HEIGHT_SIZE,
    Page,
    PageKey,
    page_hash,
    page_key,
    path_of,
)
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import TWINS
from twinledger.core.twins.state_kinds import leaf_position, twin_leaf
from twinledger.core.twins.tree import leaf_change, leaf_deletion
from twinledger.mirror.database import schema, subtrees
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME, page_table
from twinledger.mirror.database.schema import record_versions
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.lookups import AFTER_ALL_HEIGHTS, covered_ranges, gaps
from twinledger.mirror.database.versions.passing import Passing, last_passing
from twinledger.mirror.database.versions.summaries import summaries, unpack_keys

_CHANGES_AT_ONCE: Final = 5_000
_UNREADABLE: Final = ("?", b"", b"")
"""The claim that a tree has an impossible root. It stands for a row that no state can have."""
_OF_HEIGHT: Final = "SELECT tree, path, leaf FROM versions WHERE height = ? ORDER BY tree, path"


def unsound_heights(connection: Connection, scratch: sqlite3.Connection, size: int) -> list[range]:
    """Returns each range from its first height with another root on, and the gaps that have rows.

    `size` is the number of blocks.
    """
    with typed_errors(SCRATCH_NAME):
        scratch.execute("CREATE TABLE versions (height, tree TEXT, path BLOB, leaf BLOB)")
    for rows in streamed(connection, select(record_versions)):
        entries = [(height, *entry) for key, height, raw in rows for entry in _entries(key, raw)]
        with typed_errors(SCRATCH_NAME):
            scratch.executemany("INSERT INTO versions VALUES (?, ?, ?, ?)", entries)
    with typed_errors(SCRATCH_NAME):
        scratch.execute("CREATE INDEX versions_in_order ON versions (height, tree, path, leaf)")
    unsound = [
        range(first, covered.stop)
        for covered in covered_ranges(connection)
        if (first := _first_unsound(connection, scratch, covered)) is not None
    ]
    query = "SELECT 1 FROM versions WHERE height >= ? AND height < ? LIMIT 1"
    for gap in (*gaps(connection), range(size, AFTER_ALL_HEIGHTS)):
        with typed_errors(SCRATCH_NAME):
            unsound += [gap for _ in scratch.execute(query, (gap.start, gap.stop))]
    return unsound


def _first_unsound(
    connection: Connection, scratch: sqlite3.Connection, covered: range
) -> int | None:
    version = connection.execute(select(schema.mirror.c.schema_version)).scalar_one()
    checkpoints = set[int]()
    later = summaries(connection, range(0))
    if schema.is_in_version(schema.version_summaries, version):
        stored = schema.version_checkpoints.c
        query = select(stored.height).where(stored.passing.is_not(None))
        checkpoints = set(connection.scalars(query))
        later = summaries(connection, covered)
    trees = _NewestTrees(scratch)
    derived = Derivation(connection, covered, Passing(covered.start))
    summary = next(later, None)
    height = covered.start
    with suppress_codes(Code.DATA_DAMAGED):
        for height in covered:
            keys = set[bytes]()
            if summary is not None and summary.height == height:
                keys = set(derived.add_block(summary))
                if _has_other_rows(scratch, height, [*keys, *unpack_keys(summary.keys)]):
                    return height
                summary = next(later, None)
            derived.reach(height)
            passing = [(key, derived.value(key)) for key in keys if key in derived.written]
            if not trees.reach(height, passing, _state_root(connection, height)):
                return height
            if height in checkpoints:
                packed = Derivation(connection, covered, last_passing(connection, covered, height))
                if (first := _first_difference(derived, packed)) is not None:
                    return first
                derived = packed
        return None
    return height


def _has_other_rows(scratch: sqlite3.Connection, height: int, keys: Iterable[bytes]) -> bool:
    """Returns whether a height changes more of the state tree, which a stored tree would miss."""
    query = "SELECT path FROM versions WHERE height = ? AND tree = ''"
    with typed_errors(SCRATCH_NAME):
        paths = {path for (path,) in scratch.execute(query, (height,))}
    return bool(paths and paths.difference(map(path_of, keys)))


def _first_difference(derived: Derivation, packed: Derivation) -> int | None:
    """Returns a checkpoint's height if it has a false version, else that of one that it lacks."""
    for key, height in packed.written.items():
        if derived.written.get(key) != height or derived.value(key) != packed.value(key):
            return packed.height
    lacking = (height for key, height in derived.written.items() if key not in packed.written)
    return min(lacking, default=None)


def _entries(key: bytes, raw: bytes | None) -> list[tuple[str, bytes, bytes]]:
    """Returns a row's change of a tree. A twin's record also claims a root, at the empty path."""
    try:
        if position := leaf_position(key, Code.DATA_DAMAGED):
            if raw is None:
                return [(position.twin_id, *leaf_deletion(position.key))]
            return [(position.twin_id, *leaf_change(*twin_leaf(position.key, raw)))]
        entries = [("", *state_change(key, raw))]
        if key.startswith(TWINS) and raw is not None:
            twin_id = TwinId(key.removeprefix(TWINS).decode())
            entries.append((twin_id, b"", TwinRecord.decode(twin_id, raw).property_root))
    except LedgerError, ValueError, TypeError, LookupError, AttributeError:
        return [_UNREADABLE]  # SQLite takes any type in any column
    return entries


def _state_root(connection: Connection, height: int) -> bytes:
    """Returns a block's state root; nothing if its header is missing or damaged."""
    headers = subtrees.headers(connection, range(height, height + 1))
    try:
        return BlockHeader.decode(headers[0]).state_root
    except LedgerError, TypeError, LookupError:
        return b""


class _NewestTrees:
    """The trees of one height. A page replaces that at its position, so no height names it."""

    def __init__(self, scratch: sqlite3.Connection) -> None:
        self._scratch = scratch
        with typed_errors(SCRATCH_NAME):
            self._pages = page_table(scratch)

    def reach(
        self, height: int, passing: Iterable[tuple[bytes, bytes | None]], state_root: bytes
    ) -> bool:
        """Applies the versions of the next height, and returns whether all roots are right."""
        derived = sorted([entry for pair in passing for entry in _entries(*pair)])
        with typed_errors(SCRATCH_NAME):
            stored = self._scratch.execute(_OF_HEIGHT, (height,))
            for tree, rows in groupby(merge(stored, derived), itemgetter(0)):
                previous = self._root(tree)
                claimed = list[bytes]()
                self._change(tree, _changes(rows, claimed))
                if tree and self._root(tree) != (claimed[0] if claimed else previous):
                    return False
            return self._root("") == state_root

    def tree_page(self, key: PageKey) -> Page:
        return self._pages.get(key[HEIGHT_SIZE:]) or EMPTY_PAGE

    def _root(self, tree: str) -> bytes:
        return page_hash(self.tree_page(page_key(0, b"", tree.encode())))

    def _change(self, tree: str, changes: Iterator[Change]) -> None:
        while part := list(islice(changes, _CHANGES_AT_ONCE)):
            writer = PageWriter(self, 0)
            if writer.change_twin(tree, self._root(tree), 0, part) == EMPTY:
                writer.pages[page_key(0, b"", tree.encode())] = EMPTY_PAGE
            for key, page in writer.pages.items():
                self._pages.put(key[HEIGHT_SIZE:], page)


def _changes(rows: Iterable[Any], claimed: list[bytes]) -> Iterator[Change]:
    """Yields the changes among the rows of a tree, and adds its claimed root to the list."""
    for _, path, leaf in rows:
        if path:
            yield path, leaf
        else:
            claimed.append(leaf)
