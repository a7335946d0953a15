"""Finds the next twins of a sorted list, without looking at those that come after them.

Sorted by a value, a list has three stages: twins with a number, twins with a text or a truth value,
and all others. Each stage has an index. Ties go by id, in the direction of the list.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final, NamedTuple

from sqlalchemy import FromClause, Select, case, func, select, true, tuple_

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.reading.filters import Condition, Filter, Operator, keys_of
from twinledger.mirror.reading.sql import rights, selecting
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.selecting import Ids, Selection
from twinledger.mirror.reading.view import View

FEW_TO_SORT: Final = 3_000
"""Fewer twins than this are best looked up one by one, and then sorted."""
WALK: Final = 3_000
"""The twins that are tried in order of id before the indexes are asked where matches begin."""
_BATCH_MAX: Final = 5_000


class Stage(IntEnum):
    """A part of a sorted list. A list by id has only the last."""

    NUMBERS = 0
    TEXTS = 1
    OTHERS = 2

    def pick(self, table: FromClause) -> Sql:
        """Returns the sort key of a value in one of the first two stages."""
        return table.c.number if self is Stage.NUMBERS else selecting.text_prefix(table)


class Position(NamedTuple):
    """A twin's position in a list. Only its own stage's key is set."""

    stage: int
    number: float
    text: str
    twin_id: str


POSITION_TYPES: Final = (int, float, str, str)


def following(
    view: View, where: Filter, sort: str, after: Position | None, limit: int
) -> list[Position]:
    """Returns the first `limit` twins after a position. Raises BAD_FILTER for a bad `sort`."""
    descending, path = sort.startswith("-"), sort.removeprefix("-")
    if path in ("model", "owner", "retired"):
        detail = f"twins are sorted by id or by a path; a property is reported/{path}"
        raise LedgerError(Code.BAD_FILTER, detail)
    searches = [
        _Search(selection, None if path == "id" else path, descending)
        for selection in Selection.parts(view, where)
    ]
    result = list[Position]()
    for stage in _stages(path, where.conditions):
        room = limit - len(result)
        if room and (after is None or stage >= after.stage):
            start = after if after and after.stage == stage else None
            merged = [each for search in searches for each in search.run(stage, start, room)]
            result += sorted(merged, reverse=descending)[:room]
    return result


def _stages(path: str, conditions: Sequence[Condition]) -> Sequence[Stage]:
    """Returns the stages that can have twins."""
    if path == "id":
        return [Stage.OTHERS]
    keys_of(path)
    for each in conditions:
        if each.path == path and each.operator not in (Operator.NE, Operator.EXISTS):
            return [Stage.TEXTS if isinstance(each.operand, bool | str) else Stage.NUMBERS]
    return list(Stage)


@dataclass(frozen=True, slots=True)
class _Search:
    """The search in one selection; `path` is None for a list by id."""

    selection: Selection
    path: str | None
    descending: bool

    def run(self, stage: Stage, after: Position | None, limit: int) -> Iterator[Position]:
        """Yields twins of a stage, among them the first `limit` after a position."""
        if self.path is None or stage is Stage.OTHERS:
            ids = self._by_id(None if after is None else after.twin_id, limit)
            yield from (Position(stage, 0.0, "", twin_id) for twin_id in ids)
            return
        numeric = stage is Stage.NUMBERS
        for query in self._by_value(self.path, stage):
            key, twin_id = query.selected_columns
            rest: list[Sql] = []
            if after is not None:
                last = after.number if numeric else after.text
                pair = self._beyond(tuple_(key, twin_id), tuple_(last, after.twin_id))
                rest = [key <= last if self.descending else key >= last, pair]
            for value, each in self._first(query.where(*rest), limit):
                yield Position(stage, value if numeric else 0.0, "" if numeric else value, each)

    def _by_value(self, path: str, stage: Stage) -> Iterator[Select[Any, Any]]:
        """Yields queries for the sort keys and ids of a stage."""
        selection, keys = self.selection, self.selection.keys(path)
        moment, narrowest = selection.moment, selection.narrowest(FEW_TO_SORT)
        if narrowest is not None or moment.from_history:
            twin = alias(schema.twins, "by_value")
            key = moment.value(twin.c.twin_id, keys, stage.pick)
            yield select(key.label("key"), twin.c.twin_id).where(
                selection.of_twins(twin, narrowest), key.is_not(None)
            )
            return
        own = [each for each in selection.where.conditions if each.path == path]
        for index, name in enumerate(keys):
            table, where, _ = Rows.current(name)
            twin_id = table.c.twin_id
            yield select(stage.pick(table), twin_id).where(
                where,
                table.c["number" if stage is Stage.NUMBERS else "text"].is_not(None),
                *(selecting.index_range(table, condition) for condition in own),
                selection.includes(twin_id),
                rights.reads(selection.view, twin_id, name),
                ~moment.has(twin_id, keys[:index]) if index else true(),
            )

    def _by_id(self, after: str | None, limit: int) -> list[str]:
        narrowest = self.selection.narrowest(selecting.FEW)
        if narrowest is None:
            return self._by_walking(after, limit)
        # PostgreSQL would test all candidates before it sorts them, so they come in batches.
        # As an expression, the id does not tempt a database to walk a primary key for its order.
        twin, candidate = alias(schema.twins, "tested"), narrowest.subquery().c.twin_id + ""
        query = select(twin.c.twin_id).where(*self._tests(twin.c.twin_id))
        query = query.where(self.selection.includes(twin.c.twin_id))
        result, size = list[str](), limit
        while len(result) < limit:
            batch = self._ids(select(candidate).where(self._after(candidate, after)), size)
            if batch:
                result += self._ids(query.where(twin.c.twin_id.in_(batch)), limit - len(result))
            if len(batch) < size:
                break
            after, size = batch[-1], min(4 * size, _BATCH_MAX)
        return result

    def _by_walking(self, after: str | None, limit: int) -> list[str]:
        selection, twin = self.selection, alias(schema.twins, "walked")
        twin_id, supersets = twin.c.twin_id, selection.supersets()
        query = select(twin_id).where(*self._tests(twin_id), selection.of_twins(twin, None))
        rest, border = self._after(twin_id, after), None
        if supersets:
            ahead = select(twin_id).where(rest, *selection.by_fields(twin))
            border = selection.view.scalar(self._ordered(ahead).offset(WALK).limit(1))
        if border is None:
            return self._ids(query.where(rest), limit)
        ids = self._ids(query.where(rest, ~self._beyond(twin_id, border)), limit)
        # Ids often tell the kind of a twin, so even many matches can all lie far ahead.
        if len(ids) < limit and (start := self._start(supersets, border)) is not None:
            onwards = twin_id <= start if self.descending else twin_id >= start
            ids += self._ids(query.where(onwards), limit - len(ids))
        return ids

    def _start(self, supersets: Sequence[Ids], border: str) -> str | None:
        """Returns an id beyond a border, before which nothing matches; None if nothing does."""
        starts: list[str] = []
        for superset in supersets:
            twin_id = superset.subquery().c.twin_id
            # As a WHERE, the border could lead the database to walk the primary key instead.
            nearest = (func.max if self.descending else func.min)(
                case((self._beyond(twin_id, border), twin_id))
            )
            start = self.selection.view.scalar(select(nearest))
            if start is None:
                return None
            starts.append(start)
        return min(starts) if self.descending else max(starts)

    def _tests(self, twin_id: Sql) -> list[Sql]:
        """Returns the conditions that a twin belongs to the last stage."""
        if self.path is None:
            return []
        sortable = self.selection.moment.value(
            twin_id,
            self.selection.keys(self.path),
            lambda table: case((table.c.number.is_not(None) | table.c.text.is_not(None), 1)),
        )
        return [sortable.is_(None)]

    def _after(self, twin_id: Sql, after: str | None) -> Sql:
        return true() if after is None else self._beyond(twin_id, after)

    def _ids(self, query: Select[Any], limit: int) -> list[str]:
        return [twin_id for (twin_id,) in self._first(query, limit)]

    def _beyond(self, left: Sql, right: object) -> Sql:
        return left < right if self.descending else left > right

    def _ordered(self, query: Select[Any]) -> Select[Any]:
        return query.order_by(*(c.desc() if self.descending else c for c in query.selected_columns))

    def _first(self, query: Select[Any], limit: int) -> Sequence[Any]:
        return self.selection.view.rows(self._ordered(query).limit(limit))
