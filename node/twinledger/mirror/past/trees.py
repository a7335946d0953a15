"""Builds the trees of past heights with the node's own code, in bounded memory.

Their pages lie in a temporary SQLite file that holds only keys and hashes. A node names pages by
the block that wrote them; here a counter takes the place of its height. So trees share their
unchanged pages, and a further height costs only the records that differ from the last one built.
"""

import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from itertools import chain, islice
from typing import Final, TypeAlias

from sqlalchemy import Connection, func, select

from twinledger.ledger.trees.state_tree import Change, PageWriter, state_change
from twinledger.ledger.trees.state_tree_page import (
    EMPTY,
    Branch,
    Page,
    PageKey,
    decode_page,
    encode_page,
)
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME, open_scratch
from twinledger.mirror.database.schema import records
from twinledger.mirror.database.versions import lookups
from twinledger.twins.state_kinds import TABLE

Progress: TypeAlias = Callable[[str, int, int], None]
"""Takes a description of the work, and its items done and in all. It may raise to cancel."""

_CHANGES_AT_ONCE: Final = 5_000
_PAGES_CACHED: Final = 2_048
_TABLES: Final = """
    CREATE TABLE pages (key BLOB PRIMARY KEY, page BLOB);
    CREATE TABLE changes (path BLOB, leaf BLOB);
    CREATE TABLE spans (key BLOB PRIMARY KEY, since INTEGER, until INTEGER) WITHOUT ROWID"""
"""`spans` has the heights at which each key has the same value as in the last state tree built."""
_OUTDATED: Final = "FROM spans WHERE (since > :height OR until <= :height)"


class Trees:
    """The trees that were built from one snapshot, and their `PageReader`. No root is checked."""

    def __init__(self, connection: Connection, progress: Progress) -> None:
        """The temporary file vanishes with this object."""
        self._connection, self._progress = connection, progress
        self._scratch = open_scratch()
        weakref.finalize(self, self._scratch.close)
        with typed_errors(SCRATCH_NAME):
            self._scratch.executescript(_TABLES)
        self._pages: dict[PageKey, Page] = {}
        self._written = 0
        self._last_state: Branch | None = None

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of any tree that was built."""
        if key not in self._pages:
            if len(self._pages) >= _PAGES_CACHED:
                self._pages.clear()
            with typed_errors(SCRATCH_NAME):
                query = "SELECT page FROM pages WHERE key = ?"
                (raw,) = self._scratch.execute(query, (key,)).fetchone()
            self._pages[key] = decode_page(key, raw)
        return self._pages[key]

    def twin_tree(self, leaves: Iterable[Change]) -> Branch:
        """Builds a twin's tree, and returns its root."""
        return self._grow(None, leaves, lambda _done, _total: None)

    def state_tree(self, covered: range, height: int) -> Branch:
        """Builds the state tree of a height in a covered range, and returns its root."""

        def hashed(done: int, total: int) -> None:
            self._progress(f"hashing the state of block {height}", done, total)

        # If this is cancelled, `spans` is of no height, and the next tree is built from nothing.
        parent, self._last_state = self._last_state, None
        changes = self._state_changes(covered, height, is_whole=parent is None)
        self._last_state = self._grow(parent, changes, hashed)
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
            self._progress(f"reading the state of block {height}", done, max(done, total))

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

    def _grow(
        self, root: Branch | None, changes: Iterable[Change], progress: Callable[[int, int], None]
    ) -> Branch:
        """Returns the root of a changed tree. In the order of paths, few pages are hashed twice."""
        total, done, remaining = 0, 0, iter(changes)
        with typed_errors(SCRATCH_NAME):
            self._scratch.execute("DELETE FROM changes")
        # Reading a change may fail in the mirror's database, so that stays outside of `with`.
        while part := list(islice(remaining, _CHANGES_AT_ONCE)):
            total += len(part)
            with typed_errors(SCRATCH_NAME):
                self._scratch.executemany("INSERT INTO changes VALUES (?, ?)", part)
        with typed_errors(SCRATCH_NAME):
            query = "SELECT * FROM changes ORDER BY path"
            with closing(self._scratch.execute(query)) as ordered:
                while part := ordered.fetchmany(_CHANGES_AT_ONCE):
                    done += len(part)
                    root = self._changed(root, part)
                    progress(done, total)
        return root or Branch(EMPTY, 0)

    def _changed(self, root: Branch | None, changes: list[Change]) -> Branch:
        self._written += 1
        update = PageWriter(self, self._written).finish(root, changes)
        pages = [(key, encode_page(page)) for key, page in update.pages.items()]
        self._scratch.executemany("INSERT INTO pages VALUES (?, ?)", pages)
        return Branch(update.root, self._written)
