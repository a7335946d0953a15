"""Stores the trees that checkpoints lack, in short steps between which blocks may be stored.

A tree's rows count only once its checkpoint names them, which is the last step. So a tree can be
given up at any time. The next attempt removes its rows.
"""

import logging
import time
from collections.abc import Generator, Iterator
from typing import Final, NamedTuple

from sqlalchemy import Connection, delete, select, update

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.trees.state_tree import Change, state_change
from twinledger.mirror.database import schema
from twinledger.mirror.database.roots import scratch_database
from twinledger.mirror.database.versions import checkpoints, lookups
from twinledger.mirror.database.versions.buckets import Buckets
from twinledger.mirror.database.versions.checkpoints import TreePlan
from twinledger.mirror.database.versions.passing import last_passing
from twinledger.mirror.database.versions.summaries import pack_keys

_CHECKPOINTS: Final = schema.version_checkpoints.c
_RANGES: Final = schema.version_ranges.c
WITHOUT_TREE: Final = select(_CHECKPOINTS.height).where(
    _CHECKPOINTS.pending.is_(None),
    _CHECKPOINTS.height.between(_RANGES.first_height, _RANGES.last_height),
)

_logger = logging.getLogger(__name__)


class _Work(NamedTuple):
    height: int
    first_covered: int
    steps: Generator[None]


class Upkeep:
    """The tree that is being stored through one connection.

    Attributes:
        finished: How many trees it has stored.
    """

    def __init__(self) -> None:
        self.finished = 0
        self._work: _Work | None = None
        self._lowest: int | None = 0
        """No checkpoint below this height lacks a tree. With None, none at all does."""

    @property
    def may_have_work(self) -> bool:
        """Whether a checkpoint may lack its tree."""
        return self._lowest is not None

    def note_blocks(self, first: int) -> None:
        """Notes that the heights from this one on have got versions."""
        self._lowest = first - 1 if self._lowest is None else min(self._lowest, first - 1)

    def restart(self) -> None:
        """Gives up its tree. It must, when a step is rolled back or stored versions change."""
        work = self._work
        self._work = None
        self._lowest = 0
        if work is not None:
            work.steps.close()

    def advance(self, connection: Connection, seconds: float) -> None:
        """Runs at least one step in the open transaction, and more for about `seconds`."""
        deadline = time.monotonic() + seconds
        work = self._work
        if work and lookups.range_with(connection, work.height).start != work.first_covered:
            self.restart()  # a replay has joined two ranges
        while work := self._work or self._begin(connection):
            for _ in work.steps:
                if time.monotonic() >= deadline:
                    return
            self._work, self.finished = None, self.finished + 1

    def _begin(self, connection: Connection) -> _Work | None:
        if self._lowest is not None:
            query = WITHOUT_TREE.where(_CHECKPOINTS.height >= self._lowest)
            self._lowest = connection.scalar(query.order_by(_CHECKPOINTS.height).limit(1))
        if (height := self._lowest) is not None:
            covered = lookups.range_with(connection, height)
            self._work = _Work(height, covered.start, _steps(connection, covered, height))
        return self._work


def forget_trees(connection: Connection) -> None:
    """Removes the stored trees. Proofs are slow until they are stored again."""
    connection.execute(delete(schema.tree_pages))
    connection.execute(update(schema.version_checkpoints).values(tree_from=None, pending=None))


def _steps(connection: Connection, covered: range, height: int) -> Generator[None]:
    yield
    if last_passing(connection, covered, height).height != height:  # a repair has removed them
        checkpoints.store_checkpoint(connection, height)
    plan = checkpoints.plan_of(connection, covered, height)
    with suppress_codes(Code.DATA_DAMAGED):  # then it begins anew
        yield from _store(connection, covered, height, plan)
        return
    plan = checkpoints.first_plan(connection, height, plan.pending)
    yield from _store(connection, covered, height, plan)


def _store(connection: Connection, covered: range, height: int, plan: TreePlan) -> Iterator[None]:
    def changes() -> Iterator[list[Change]]:
        for keys in lookups.pages_of(plan.settled or ()):
            yield [
                state_change(key, raw if isinstance(raw, bytes) else None)
                for key, raw in lookups.values_at(connection, keys, covered, height).items()
                if raw is not None or plan.tree is not None
            ]

    if is_first := plan.settled is not None and plan.tree is None:
        _logger.info("storing the state tree of block %d, for proofs of the past", height)
    with scratch_database() as scratch:
        yield from Buckets(connection, scratch).store(plan.tree, changes(), height)
    checkpoint = update(schema.version_checkpoints).where(_CHECKPOINTS.height == height)
    tree_from = height if is_first else plan.tree_from
    connection.execute(checkpoint.values(tree_from=tree_from, pending=pack_keys(plan.pending)))
    if is_first:
        _logger.info("stored the state tree of block %d", height)
