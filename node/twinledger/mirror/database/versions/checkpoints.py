"""Checkpoints: the heights from which passing versions are derived, and trees are built.

A checkpoint costs disk for each series, and a proof costs time for each sample since the last one.
So one is due after about nine readings of every series that is being written.

The stored tree leaves out the *pending* keys. Those were written lately and will be written again,
so every proof has to hash them anyway. Hence an hour's totals enter the tree once, when it is over.
"""

import logging
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice
from typing import Final, NamedTuple

from sqlalchemy import Connection, delete, func, select

from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.trees.state_tree import Change, state_change
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.roots import scratch_database
from twinledger.mirror.database.versions import lookups
from twinledger.mirror.database.versions.buckets import Buckets
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.pages import StoredTree
from twinledger.mirror.database.versions.passing import Passing, last_passing, pack_passing
from twinledger.mirror.database.versions.recordings import last_passing_writes
from twinledger.mirror.database.versions.states import Derivations
from twinledger.mirror.database.versions.summaries import (
    LEAF_EFFORT,
    OUTSIDE_STATE_TREE,
    Division,
    in_state_tree,
    pack_keys,
    summaries,
    unpack_keys,
)
from twinledger.twins.series.totals import TOTALS
from twinledger.twins.state_keys import TELEMETRY

EFFORT_MIN: Final = 20_000
EFFORT_MAX: Final = 1_000_000
EFFORT_OF_A_SERIES: Final = 12
EFFORT_OF_A_KEY: Final = 52
"""The effort between checkpoints, for each series and each other record that is being written."""
SETTLED_KEYS_MIN: Final = 5_000
PENDING_KEYS_MIN: Final = 40_000
"""With fewer of either, all stay pending: they would change nearly as many pages as more do."""

STATE_TREE_KEYS: Final = tuple(
    zip(
        (b"", *(prefix + lookups.AFTER_ALL_KEYS for prefix in OUTSIDE_STATE_TREE)),
        (*OUTSIDE_STATE_TREE, lookups.AFTER_ALL_KEYS),
        strict=True,
    )
)
"""The ranges of keys that the state tree has."""

_CHECKPOINTS: Final = schema.version_checkpoints.c
_SUMMARIES: Final = schema.version_summaries.c
_EFFORT: Final = """SELECT 0 AS effort, effort_max FROM version_checkpoints WHERE height = ?
    UNION ALL SELECT effort, effort_max FROM version_summaries WHERE height = ? ORDER BY effort"""

_logger = logging.getLogger(__name__)


class Effort(NamedTuple):
    """The effort since the last checkpoint, and that at which the next is due."""

    spent: int
    limit: int

    @property
    def is_due(self) -> bool:
        """Whether it is time for a checkpoint."""
        return self.spent >= self.limit

    def after(self, block: Division) -> "Effort":
        """Returns it after one more block."""
        limit = self.limit + (EFFORT_OF_A_SERIES + LEAF_EFFORT) * block.new_series
        return Effort(self.spent + block.effort, min(limit, EFFORT_MAX))


class Base(NamedTuple):
    """A checkpoint's height, its stored tree unless that is empty, and its packed pending keys."""

    height: int
    tree: StoredTree | None
    pending: bytes


def effort_at(connection: Connection, height: int) -> Effort:
    """Returns the effort at a covered height. One without a summary becomes a checkpoint."""
    if not (rows := lookups.query_rows(connection, _EFFORT, (height, height))):
        return store_checkpoint(connection, height)
    return Effort(*rows[0])


def base_of(connection: Connection, covered: range, height: int) -> Base | None:
    """Returns the last checkpoint up to a height, if it has a tree and summaries lead from it."""
    start = lookups.checkpoint_height(connection, covered, height)
    query = select(_CHECKPOINTS.tree_from, _CHECKPOINTS.pending)
    row = connection.execute(query.where(_CHECKPOINTS.height == start)).first()
    if row is None or row.pending is None or not _are_summarized(connection, start, height):
        return None
    tree = None if row.tree_from is None else StoredTree(row.tree_from, start)
    return Base(start, tree, row.pending)


def _are_summarized(connection: Connection, after: int, last: int) -> bool:
    query = select(func.count()).where(_SUMMARIES.height.between(after + 1, last))
    return connection.scalar(query) == last - after


def all_tree_keys(connection: Connection) -> Iterator[bytes]:
    """Yields the keys of the state tree that have a row at any height."""
    for bounds in STATE_TREE_KEYS:
        yield from chain.from_iterable(lookups.key_pages(connection, *bounds))


def store_checkpoint(connection: Connection, height: int, *, is_present: bool = False) -> Effort:
    """Makes a covered height a checkpoint. `is_present` says that `records` has its state."""
    covered = next(each for each in lookups.covered_ranges(connection) if height in each)
    start, packed = last_passing(connection, covered, height), b""
    written, current, base, tree = dict[bytes, int](), set[bytes](), None, None
    with _tolerating_damage():
        if start.height == height:  # only its tree is missing
            packed = start.packed  # first, so that no damage makes it lose them
            current = set(start.heights())
            earlier = last_passing(connection, covered, height - 1)
            written = _last_writes(connection, earlier, height)
        else:
            written = _last_writes(connection, start, height)
            current = _still_changing(written, start.height)
            versions = _Versions(connection, covered, height, written, is_present=is_present)
            versions.store(written.keys() - current)
            packed = pack_passing(map(versions.read, lookups.pages_of(sorted(current))))
        base = base_of(connection, covered, height - 1)  # of no use unless `written` is whole
    limit = EFFORT_OF_A_SERIES * sum(key.startswith(TELEMETRY) for key in current)
    if base is not None and _are_summarized(connection, height - 1, height):
        with suppress_codes(Code.DATA_DAMAGED):  # then it begins anew
            each_block = summaries(connection, range(base.height + 1, height + 1))
            kept = {key: each.height for each in each_block for key in unpack_keys(each.keys)}
            limit += EFFORT_OF_A_KEY * sum(not key.startswith(TOTALS) for key in kept)
            lately = {key for key, at in kept.items() if at > (base.height + height) // 2}
            changed = {*unpack_keys(base.pending), *in_state_tree(written), *kept}
            tree = _next_tree(connection, covered, height, base, changed, current | lately)
        if tree is None:
            connection.execute(
                delete(schema.tree_pages).where(schema.tree_pages.c.height == height)
            )
    tree_from, pending = tree or _first_tree(connection, covered, height)
    limit = min(max(limit, 2 * len(pending), EFFORT_MIN), EFFORT_MAX)
    row = (height, limit, tree_from, pack_keys({*pending, *in_state_tree(current)}), packed)
    bulk.upsert(connection, schema.version_checkpoints, [row])
    return Effort(0, limit)


def settle_all(connection: Connection, covered: range, height: int) -> None:
    """Gives a row to every passing version that holds at a height."""
    with _tolerating_damage():
        written = _last_writes(connection, last_passing(connection, covered, height), height)
        _Versions(connection, covered, height, written, is_present=False).store(written)


def _last_writes(connection: Connection, start: Passing, height: int) -> dict[bytes, int]:
    return start.heights() | last_passing_writes(connection, range(start.height + 1, height + 1))


def _still_changing(written: Mapping[bytes, int], after: int) -> set[bytes]:
    """Returns the keys written after a height; of totals, only the last month, day and hour."""
    keys = sorted([key for key, height in written.items() if height > after])
    last = {(key.rpartition(b"/")[0], len(key)): key for key in keys if key.startswith(TOTALS)}
    return {*last.values(), *[key for key in keys if not key.startswith(TOTALS)]}


@contextmanager
def _tolerating_damage() -> Iterator[None]:
    """A damaged past must not stop the present. No proof trusts the versions."""
    try:
        yield
    except LedgerError as error:
        if error.code is not Code.DATA_DAMAGED:
            raise
        text = "%s are damaged; repair the mirror (docs/operations/mirror.md)"
        _logger.error(text, error.detail)  # noqa: TRY400


@dataclass(frozen=True)
class _Versions:
    """The values at a height of the keys that have passing versions, with the last of those."""

    connection: Connection
    covered: range
    height: int
    written: Mapping[bytes, int]
    is_present: bool

    def store(self, keys: Iterable[bytes]) -> None:
        for page in lookups.pages_of(sorted(keys)):
            newest = lookups.heights_of_rows(self.connection, page, self.covered, self.height)
            if lacking := [key for key in page if (newest[key] or 0) < self.written[key]]:
                bulk.insert(self.connection, schema.record_versions, self.read(lacking))

    def read(self, keys: Sequence[bytes]) -> list[tuple[bytes, int, bytes]]:
        if self.is_present:
            values = dict(bulk.rows_by_key(self.connection, schema.records, [*zip(keys)]))
        else:
            values = lookups.values_at(self.connection, keys, self.covered, self.height)
            values |= {
                key: self._derived.value(key) for key in keys if key in self._derived.written
            }
        return [
            (key, self.written[key], raw) for key in keys if type(raw := values.get(key)) is bytes
        ]

    @cached_property
    def _derived(self) -> Derivation:
        return Derivations(self.connection).of_all(self.covered, self.height)


def _next_tree(
    connection: Connection,
    covered: range,
    height: int,
    base: Base,
    changed: set[bytes],
    changing: set[bytes],
) -> tuple[int | None, Collection[bytes]]:
    """Adds the keys that have settled to a tree. Returns its first height and the pending keys."""
    first = None if base.tree is None else base.tree.first
    if len(settled := changed - changing) < SETTLED_KEYS_MIN or len(changed) < PENDING_KEYS_MIN:
        return first, changed
    _store_leaves(connection, covered, height, base.tree, sorted(settled))
    return height if first is None else first, changed - settled


def _first_tree(
    connection: Connection, covered: range, height: int
) -> tuple[int | None, Collection[bytes]]:
    """Does the same for a checkpoint that follows none, from its whole state."""
    if height == 0:  # a replay must not read the keys of all later heights
        for summary in summaries(connection, range(1)):
            return None, unpack_keys(summary.keys)
    keys = all_tree_keys(connection)
    if len(first := list(islice(keys, PENDING_KEYS_MIN))) < PENDING_KEYS_MIN:
        return None, first
    _logger.info("storing the state tree of block %d, for proofs of the past", height)
    _store_leaves(connection, covered, height, None, chain(first, keys))
    return height, ()


def _store_leaves(
    connection: Connection,
    covered: range,
    height: int,
    tree: StoredTree | None,
    keys: Iterable[bytes],
) -> None:
    def changes() -> Iterator[Change]:
        for page in lookups.pages_of(keys):
            for key, raw in lookups.values_at(connection, page, covered, height).items():
                if raw is not None or tree is not None:
                    yield state_change(key, raw if isinstance(raw, bytes) else None)

    with scratch_database() as scratch:
        Buckets(connection, scratch).store(tree, changes(), height)
