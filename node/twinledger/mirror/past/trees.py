"""Builds the trees of past heights.

A state tree is the last stored tree, with the keys that have changed since. A height that follows
no stored tree needs every key of the state.
"""

import weakref
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.trees.state_proof import StateProof
from twinledger.core.ledger.trees.state_tree import Change, state_change
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME, open_scratch
from twinledger.mirror.database.versions import lookups
from twinledger.mirror.database.versions.buckets import Buckets, Tree
from twinledger.mirror.database.versions.checkpoints import Base, all_tree_keys
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.recordings import passing_keys
from twinledger.mirror.database.versions.states import Derivations
from twinledger.mirror.database.versions.summaries import (
    in_state_tree,
    kept_keys,
    summaries,
    unpack_keys,
)
from twinledger.mirror.past.progress import OnProgress

_KEYS_AT_ONCE: Final = 250_000
_SPANS: Final = "CREATE TABLE spans (key BLOB PRIMARY KEY, since, until) WITHOUT ROWID"
"""The heights at which each key has the same value as in the last state tree built."""
_OUTDATED: Final = "FROM spans WHERE (since > :height OR until <= :height)"


class Trees:
    """Builds trees from one snapshot. It checks no root."""

    def __init__(
        self, connection: Connection, derivations: Derivations, progress: OnProgress
    ) -> None:
        """The temporary file vanishes with this object."""
        self._connection = connection
        self._derivations = derivations
        self._progress = progress
        self._scratch = open_scratch()
        weakref.finalize(self, self._scratch.close)
        self._buckets = Buckets(connection, self._scratch)
        with typed_errors(SCRATCH_NAME):
            self._scratch.execute(_SPANS)
        self._last_state: tuple[Base | None, Tree] | None = None
        self._listed: dict[int, int] = {}
        """For the height of each base, that up to which `spans` has the keys changed since."""

    def prove(self, tree: Tree, path: bytes) -> StateProof:
        """Returns the proof of a leaf or of its absence; DATA_DAMAGED for a false stored page."""
        return self._buckets.prove(tree, path)

    def twin_tree(self, leaves: Iterable[Change]) -> Tree:
        """Builds a twin's tree."""
        return self._buckets.changed(Tree(), leaves, lambda _done, _total: None)

    def state_tree(self, covered: range, height: int, base: Base | None) -> Tree:
        """Builds the state tree of a height in a covered range, or raises DATA_DAMAGED."""
        # If this is cancelled, `spans` is of no height, and the next tree is built anew.
        last, self._last_state = self._last_state, None
        adding = partial(self._progress, f"Adding up the samples of block {height}")
        derivation = self._derivations.of_all(covered, height, adding)
        tree = Tree(None if base is None else base.tree)
        if last is not None and (last[0] is None, last[1].stored) == (base is None, tree.stored):
            tree = last[1]
        else:
            with typed_errors(SCRATCH_NAME):
                self._scratch.execute("DELETE FROM spans")
            self._listed.clear()
            if base is None:
                self._note(height, "IGNORE", all_tree_keys(self._connection))
        if base is not None:
            self._note(height, "IGNORE", self._keys_since(base, derivation))
        self._note(height, "REPLACE", sorted(in_state_tree(derivation.written)))
        changes = self._changes(covered, derivation)
        if tree == Tree():
            changes = (change for change in changes if change[1])
        hashing = partial(self._progress, f"Hashing the state of block {height}")
        self._last_state = base, self._buckets.changed(tree, changes, hashing)
        return self._last_state[1]

    def _keys_since(self, base: Base, derivation: Derivation) -> Iterator[bytes]:
        """Yields the unlisted keys that may differ from a stored tree; a key may repeat."""
        connection, height = self._connection, derivation.height
        keys = set(in_state_tree(derivation.settled))
        if base.height not in self._listed:
            keys.update(unpack_keys(base.pending))
        listed = self._listed.get(base.height, base.height)
        self._listed[base.height] = max(listed, height)
        without_tree = summaries(
            connection, range(listed + 1, derivation.checkpoint + 1), only_passing=True
        )
        passing = (in_state_tree(passing_keys(connection, summary)) for summary in without_tree)
        for part in chain(kept_keys(connection, range(listed + 1, height + 1)), passing):
            self._progress(f"Listing the state of block {height}", len(keys), 0)
            keys.update(part)
            if len(keys) > _KEYS_AT_ONCE:
                yield from sorted(keys)
                keys.clear()
        yield from sorted(keys.difference(derivation.written))

    def _note(self, height: int, if_known: str, keys: Iterable[bytes]) -> None:
        """Adds keys to `spans`, as outdated at every height."""
        statement = f"INSERT OR {if_known} INTO spans VALUES (?, 0, 0)"  # noqa: S608
        for number, page in enumerate(lookups.pages_of(keys)):
            with typed_errors(SCRATCH_NAME):
                self._scratch.executemany(statement, zip(page))
            self._progress(f"Listing the state of block {height}", number * lookups.PAGE_KEYS, 0)

    def _changes(self, covered: range, derivation: Derivation) -> Iterator[Change]:
        height = derivation.height
        derived = derivation.written
        done = 0
        pages, total = self._outdated_keys(height)
        for keys in pages:
            yield from [state_change(key, derivation.value(key)) for key in keys if key in derived]
            stored = [key for key in keys if key not in derived]
            versions = lookups.versions_at(self._connection, stored, covered, height)
            spans = [(key, since, until) for key, _, since, until in versions]
            with typed_errors(SCRATCH_NAME):
                self._scratch.executemany("REPLACE INTO spans VALUES (?, ?, ?)", spans)
            yield from [state_change(key, value) for key, value, _, _ in versions]
            done += len(keys)
            self._progress(f"Reading the state of block {height}", done, total)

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
