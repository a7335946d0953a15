"""Checkpoints: the heights from which passing versions are derived, and trees are built.

A checkpoint costs disk for each series, and a proof costs time for each sample since the last one.
So one is due after about nine readings of every series that is being written.

The stored tree leaves out the *pending* keys. Those were written lately and will be written again,
so every proof has to hash them anyway. Hence an hour's totals enter the tree once, when it is over.
A checkpoint at which keys enter is stored without its tree, and `upkeep` adds that.
"""

import logging
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice
from typing import Final, NamedTuple

from sqlalchemy import Connection, func, select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.twins.series.totals import TOTALS
from twinledger.core.twins.state_keys import TELEMETRY
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.versions import lookups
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


class TreePlan(NamedTuple):
    """The tree of a checkpoint: an earlier one, the keys that enter it, and the pending keys."""

    tree: StoredTree | None
    settled: Iterable[bytes] | None
    pending: Collection[bytes]

    @property
    def tree_from(self) -> int | None:
        """The first height of the earlier tree."""
        return None if self.tree is None else self.tree.first


def effort_at(connection: Connection, height: int) -> Effort:
    """Returns the effort at a covered height. One without a summary becomes a checkpoint."""
    if not (rows := lookups.query_rows(connection, _EFFORT, (height, height))):
        return store_checkpoint(connection, height)
    return Effort(*rows[0])


def base_of(connection: Connection, covered: range, height: int) -> Base | None:
    """Returns the last checkpoint with a tree up to a height, if summaries lead from it."""
    query = select(_CHECKPOINTS.height, _CHECKPOINTS.tree_from, _CHECKPOINTS.pending).where(
        _CHECKPOINTS.height.between(covered.start, height), _CHECKPOINTS.pending.is_not(None)
    )
    row = connection.execute(query.order_by(_CHECKPOINTS.height.desc()).limit(1)).first()
    if row is None or not _are_summarized(connection, row.height, height):
        return None
    tree = None if row.tree_from is None else StoredTree(row.tree_from, row.height)
    return Base(row.height, tree, row.pending)


def _are_summarized(connection: Connection, after: int, last: int) -> bool:
    query = select(func.count()).where(_SUMMARIES.height.between(after + 1, last))
    return connection.scalar(query) == last - after


def all_tree_keys(connection: Connection) -> Iterator[bytes]:
    """Yields the keys of the state tree that have a row at any height."""
    for bounds in STATE_TREE_KEYS:
        yield from chain.from_iterable(lookups.key_pages(connection, *bounds))


def store_checkpoint(connection: Connection, height: int, *, is_present: bool = False) -> Effort:
    """Makes a covered height a checkpoint. `is_present` says that `records` has its state."""
    covered = lookups.range_with(connection, height)
    start = last_passing(connection, covered, height)
    packed = b""
    plan, limit = None, 0
    with _tolerating_damage():
        written = _last_writes(connection, start, height)
        current = _still_changing(written, start.height)
        versions = _Versions(connection, covered, height, written, is_present=is_present)
        versions.store(written.keys() - current)
        packed = pack_passing(map(versions.read, lookups.pages_of(sorted(current))))
        plan, limit = _plan(connection, covered, height, written, current)
    if plan is None or plan.settled is not None:
        tree_from = None
        pending = None
        limit = max(limit, 2 * PENDING_KEYS_MIN)
    else:
        tree_from = plan.tree_from
        pending = pack_keys(plan.pending)
    limit = min(max(limit, 2 * len(plan.pending) if plan else 0, EFFORT_MIN), EFFORT_MAX)
    row = (height, limit, tree_from, pending, packed)
    bulk.upsert(connection, schema.version_checkpoints, [row])
    return Effort(0, limit)


def plan_of(connection: Connection, covered: range, height: int) -> TreePlan:
    """Returns the plan for a stored checkpoint, whose predecessor has its tree."""
    current = set[bytes]()
    plan = None
    with _tolerating_damage():
        current = set(last_passing(connection, covered, height).heights())
        written = _last_writes(connection, last_passing(connection, covered, height - 1), height)
        plan, _ = _plan(connection, covered, height, written, current)
    return plan or first_plan(connection, height, in_state_tree(current))


def first_plan(connection: Connection, height: int, changing: Collection[bytes]) -> TreePlan:
    """Returns the plan that builds on no earlier tree, and so takes the whole state."""
    if height == 0:  # a replay must not read the keys of all later heights
        with suppress_codes(Code.DATA_DAMAGED):
            for summary in summaries(connection, range(1)):
                return TreePlan(None, None, unpack_keys(summary.keys))
    keys = all_tree_keys(connection)
    if len(first := list(islice(keys, PENDING_KEYS_MIN))) < PENDING_KEYS_MIN:
        return TreePlan(None, None, {*first, *changing})
    return TreePlan(None, chain(first, keys), changing)


def _plan(
    connection: Connection,
    covered: range,
    height: int,
    written: Iterable[bytes],
    current: set[bytes],
) -> tuple[TreePlan | None, int]:
    """Returns the plan, unless the previous tree is missing, and the effort to the next checkpoint.

    `written` are the keys with passing versions since the previous one, and `current` the packed.
    """
    limit = EFFORT_OF_A_SERIES * sum(key.startswith(TELEMETRY) for key in current)
    previous = lookups.checkpoint_height(connection, covered, height - 1)
    if previous == height or not _are_summarized(connection, previous, height):
        return first_plan(connection, height, in_state_tree(current)), limit
    each_block = summaries(connection, range(previous + 1, height + 1))
    kept = {key: summary.height for summary in each_block for key in unpack_keys(summary.keys)}
    limit += EFFORT_OF_A_KEY * sum(not key.startswith(TOTALS) for key in kept)
    if (base := base_of(connection, range(previous, height), previous)) is None:
        return None, limit
    changed = {*unpack_keys(base.pending), *in_state_tree(chain(written, current)), *kept}
    lately = [key for key, at in kept.items() if at > (previous + height) // 2]
    settled = changed.difference(current, lately)
    if len(settled) < SETTLED_KEYS_MIN or len(changed) < PENDING_KEYS_MIN:
        return TreePlan(base.tree, None, changed), limit
    return TreePlan(base.tree, sorted(settled), changed - settled), limit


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
