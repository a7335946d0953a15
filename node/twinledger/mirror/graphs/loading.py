"""Loads relationships from the tables, one level of a breadth-first search at a time.

A relationship counts only if the reader may read it and may see both of its twins. Hidden ones
use up no limit but time, so that a cut answer does not betray them.

The past needs no replay. A relationship that existed at some moment either still exists or has been
removed, so only those are looked up in `changes`.
"""

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import Flag, auto
from functools import partial
from itertools import chain
from typing import Any, Final, Self, TypeAlias

from sqlalchemy import Select, and_, bindparam, false, func, literal, select

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.predictions.form import RELATIONSHIP as PREDICTS
from twinledger.core.twins.access_rules import RELATIONSHIPS
from twinledger.mirror.database import schema
from twinledger.mirror.graphs import answers
from twinledger.mirror.graphs.answers import Cut, Scope
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.fetching import link_key
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View

Edge: TypeAlias = tuple[str, str, str]
"""A relationship's source, name and target."""

_BATCH: Final = 500
"""How many twins one query asks about, and how many rows are fetched at once."""
_TABLE: Final = schema.relationships
_SOURCE, _NAME, _TARGET = range(3)
"""The positions in an `Edge`."""


class Direction(Flag):
    """The direction in which relationships are followed."""

    DOWN = auto()
    UP = auto()
    BOTH = DOWN | UP


class Search:
    """The part of the network that one question has loaded.

    Attributes:
        depths: The fewest steps from the start to each twin.
        edges: The relationships that were followed, as the keys of an ordered dict.
        cut: The limit that ended the search, if one did.
    """

    def __init__(self, view: View, scope: Scope) -> None:
        self.view = view
        self.scope = scope
        self.depths: dict[str, int] = {}
        self.edges: dict[Edge, None] = {}
        self.cut: Cut | None = None
        self._deadline = time.monotonic() + answers.SECONDS_MAX
        self._moment = Moment.of(view, scope.time_us)
        self._former: dict[tuple[int, str], list[Edge]] = defaultdict(list)
        former = list(self._removed()) if self._moment.from_history else []
        if scope.skip_retired:
            retired = self.retired([edge[end] for edge in former for end in (_SOURCE, _TARGET)])
            former = [edge for edge in former if retired.isdisjoint((edge[_SOURCE], edge[_TARGET]))]
        for edge in former:
            for end in (_SOURCE, _TARGET):
                self._former[end, edge[end]].append(edge)

    def require(self, twin_id: str) -> None:
        """Raises TWIN_NOT_FOUND unless the reader may see a twin, and it existed at the height."""
        self.view.twin(twin_id)
        model = Moment.of(self.view).field(literal(twin_id), "model")
        if self.view.is_past and self.view.scalar(select(model)) is None:
            raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)

    def walk(self, start: str, direction: Direction, until: str | None = None) -> Self:
        """Follows relationships from a twin, to the scope's limits or the level of `until`."""
        self.require(start)
        return self.spread([start], direction, until)

    def spread(self, level: Sequence[str], direction: Direction, until: str | None = None) -> Self:
        """Like `walk`, from several twins that the reader may see."""
        self.depths = dict.fromkeys(level, 0)
        for depth in range(1, self.scope.steps + 1):
            level = self._take(self.leaving(level, direction), depth)
            if not level or self.cut or until in self.depths:
                return self
        if any(edge not in self.edges for edge in self.leaving(level, direction)):
            self.cut = Cut.STEPS
        return self

    def load_all(self) -> Self:
        """Loads every relationship, up to the scope's limits."""
        former = sorted({edge for edges in self._former.values() for edge in edges})
        current = self._rows(self._current().order_by(*_TABLE.primary_key))
        self._take(chain(current, self._visible(former)), 0)
        return self

    def load_around(self, twin_ids: Sequence[str]) -> Self:
        """Loads the relationships of twins that the reader may see, in both directions."""
        self.depths = dict.fromkeys(twin_ids, 0)
        self._take(self.leaving(twin_ids, Direction.BOTH), 1)
        return self

    def names_leaving(self, twin_id: str) -> tuple[str, ...]:
        """Returns the names of a twin's own relationships."""
        self.require(twin_id)
        used = {name for _, name, _ in self.leaving([twin_id], Direction.DOWN)}
        return tuple(sorted(used)[: answers.NAMES_MAX])

    def arriving(self) -> list[Edge] | None:
        """Returns the relationships to its twins that it did not follow; None if time ran out."""
        self._deadline = time.monotonic() + answers.SECONDS_MAX
        edges = [e for e in self.leaving(sorted(self.depths), Direction.UP) if e not in self.edges]
        return None if self._late() else edges

    def has_retired_source(self) -> bool:
        """Returns whether any relationship that counts leaves a twin that is retired."""
        twin = alias(schema.twins, "retired_source").c
        sources = select(twin.twin_id).where(twin.retired, self._is_retired(twin.twin_id))
        current = self._current().where(_TABLE.c.source_id.in_(sources))
        former = self._visible(chain.from_iterable(self._former.values()))
        return bool(
            self.view.row(current.limit(1)) or self.retired([edge[_SOURCE] for edge in former])
        )

    def has_name(self, name: str) -> bool:
        """Returns whether any relationship that counts has a name."""
        former = self._visible(chain.from_iterable(self._former.values()))
        current = self._current().where(_TABLE.c.name == name)
        return bool(self.view.row(current.limit(1))) or any(e[_NAME] == name for e in former)

    def fields(self, twin_ids: Sequence[str]) -> tuple[dict[str, str], set[str]]:
        """Returns the models of twins, and those that were retired at the question's moment."""
        twin = schema.twins.c
        model: Sql = twin.model
        retired: Sql = twin.retired
        if self._moment.from_history:
            model = func.coalesce(self._moment.field(twin.twin_id, "model"), model)
            # Retiring is for ever, so no other twin can have been.
            retired = and_(retired, self._is_retired(twin.twin_id))
        query = select(twin.twin_id, model, retired).where(_among(twin.twin_id))
        execute = partial(self.view.connection.execute, query)
        rows = [row for batch in _batches(twin_ids) for row in execute({"ids": batch}).all()]
        model_ids = {twin_id: model_id for twin_id, model_id, _ in rows}
        return model_ids, {twin_id for twin_id, _, is_retired in rows if is_retired}

    def retired(self, twin_ids: Sequence[str]) -> set[str]:
        """Returns the twins among `twin_ids` that were retired at the moment of the question."""
        return self.fields(twin_ids)[1]

    def _is_retired(self, twin_id: Sql) -> Sql:
        return func.coalesce(self._moment.field(twin_id, "retired"), false())

    def _take(self, edges: Iterable[Edge], depth: int) -> list[str]:
        """Adds relationships until a limit is reached. Returns the twins that are new."""
        depths = self.depths
        level = list[str]()
        for edge in edges:
            if len(self.edges) >= answers.RELATIONSHIPS_MAX and edge not in self.edges:
                self.cut = Cut.RELATIONSHIPS
                break
            new = {edge[_SOURCE], edge[_TARGET]}.difference(depths)
            if len(depths) + len(new) > self.scope.twins:
                self.cut = Cut.TWINS
                break
            for twin in new:
                depths[twin] = depth
                level.append(twin)
            self.edges[edge] = None
        return sorted(level)

    def leaving(self, level: Sequence[str], direction: Direction) -> Iterator[Edge]:
        """Yields the visible relationships of the twins in `level`, in an order that never varies.

        Nothing flows from a predictor to its target, so upstream and downstream that relationship
        counts only if the scope names it.
        """
        edges = self._leaving(level, direction)
        if self.scope.names or direction is Direction.BOTH:
            return edges
        return (edge for edge in edges if edge[_NAME] != PREDICTS)

    def _leaving(self, level: Sequence[str], direction: Direction) -> Iterator[Edge]:
        columns = (_TABLE.c.source_id, _TABLE.c.name, _TABLE.c.target_id)
        for side, end in ((Direction.DOWN, _SOURCE), (Direction.UP, _TARGET)):
            if side not in direction:
                continue
            order = columns if end == _SOURCE else columns[::-1]
            query = self._current().where(_among(columns[end])).order_by(*order)
            for batch in _batches(level):
                yield from self._rows(query, ids=batch)
                if self._former:
                    former = (e for twin in batch for e in self._former.get((end, twin), ()))
                    yield from self._visible(former)
                if self._late():
                    return

    def _visible(self, edges: Iterable[Edge]) -> Iterator[Edge]:
        """Yields the former relationships whose targets are visible, which SQL has not checked."""
        return (edge for edge in edges if self.view.visibility.follows(*edge))

    def _late(self) -> bool:
        """Returns whether the time is up, and notes that as the cut."""
        if time.monotonic() < self._deadline:
            return False
        self.cut = Cut.TIME
        return True

    def _rows(self, query: Select[Any, Any, Any], **parameters: object) -> Iterator[Edge]:
        options = {"yield_per": _BATCH}
        with self.view.connection.execute(query, parameters, execution_options=options) as result:
            for rows in result.partitions():
                if self._late():
                    return
                yield from map(tuple, rows)

    def _current(self) -> Select[Any, Any, Any]:
        """Returns the query for the relationships that count and still exist."""
        source = _TABLE.c.source_id
        name = _TABLE.c.name
        target = _TABLE.c.target_id
        query = select(source, name, target).where(*self._counts(source, link_key(_TABLE), target))
        if self.scope.skip_retired:
            query = query.where(~self._is_retired(source), ~self._is_retired(target))
        return query.where(name.in_(self.scope.names)) if self.scope.names else query

    def _removed(self) -> Iterator[Edge]:
        """Yields the relationships that count and were removed at some time."""
        change = schema.changes.c
        query = select(change.twin_id, change.key).distinct().where(change.removed)
        # "0" follows "/", so these are the keys with that prefix.
        query = query.where(change.key > f"{RELATIONSHIPS}/", change.key < f"{RELATIONSHIPS}0")
        if self.scope.time_us is None:
            query = query.where(change.height > self.view.height)
        query = query.where(*self._counts(change.twin_id, change.key))
        rows = self.view.rows(query.limit(answers.RELATIONSHIPS_MAX + 1))
        if len(rows) > answers.RELATIONSHIPS_MAX:
            raise LedgerError(Code.QUESTION_TOO_SLOW, "too many relationships were removed since")
        for source, key in sorted(map(tuple, rows)):
            _, name, target = key.split("/", 2)
            if not self.scope.names or name in self.scope.names:
                yield source, name, target

    def _counts(self, source: Sql, key: Sql, target: Sql | None = None) -> Iterator[Sql]:
        """Yields the conditions that a relationship is visible and existed at the moment."""
        if not self.view.visibility.sees_all:
            yield rights.reads(self.view, source, key)
            if target is not None:
                yield rights.sees(self.view, target)
        if self._moment.from_history:
            yield ~self._moment.change(source, key, lambda change: change.c.removed)


def _among(column: Sql) -> Sql:
    return column.in_(bindparam("ids", expanding=True))


def _batches(twin_ids: Sequence[str]) -> Iterator[Sequence[str]]:
    return (twin_ids[first : first + _BATCH] for first in range(0, len(twin_ids), _BATCH))
