"""Finds the next twins of a sorted list, without looking at those that come after them.

Sorted by a value, a list has a stage for each kind that has an order: numbers, times, truth values
and texts. All other twins follow. Ties go by id, in the direction of the list. Numbers in several
units are searched unit by unit, and merged by their converted values.

Private values are sorted in Python, and merged with the others. Their positions hold no value,
since a position goes into a cursor, and from there into statements.
"""

import heapq
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import partial
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, case, func, select, true, tuple_

from twinledger.core.inputs.units import SAME, Conversion, conversion
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.typed_values import ORDERED_KINDS, Kind, number_of, typed
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.filtering.predicates import Comparison
from twinledger.mirror.reading.sql import rights, selecting, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.selecting import Ids, Selection
from twinledger.mirror.reading.sql.typed_lookups import PRIVATE_KEY
from twinledger.mirror.reading.view import View

FEW_TO_SORT: Final = 3_000
"""Fewer twins than this are best looked up one by one, and then sorted."""
WALK: Final = 3_000
"""The twins that are tried in order of id before the indexes are asked where matches begin."""
_BATCH_MAX: Final = 5_000
UNORDERED: Final = ORDERED_KINDS[-1].end
"""The sort key of all twins in the last stage. A list by id has no other."""
_DOUBLE_MAX: Final = Fraction(sys.float_info.max)
_LAST_ID: Final = "~"


class Position(NamedTuple):
    """A twin's position in a list. `unit` is set only where the list has several."""

    key: str
    twin_id: str
    unit: str = ""


POSITION_TYPES: Final = (str, str, str)


def following(
    view: View, where: Filter, sort: str, after: Position | None, limit: int
) -> list[Position]:
    """Returns the first `limit` twins after a position.

    Raises:
        LedgerError: BAD_FILTER for a bad `sort`, BAD_CURSOR or UNIT_MISMATCH.
    """
    descending = sort.startswith("-")
    path = sort.removeprefix("-")
    if path in ("model", "owner", "retired"):
        detail = f"twins are sorted by id or by a path; a property is reported/{path}"
        raise LedgerError(Code.BAD_FILTER, detail)
    search = _Search(Selection.of(view, where), None if path == "id" else path, descending)
    private = _private_positions(search.selection, path) if search.path else {}
    if private or (after and after.key.startswith(PRIVATE_KEY)):
        return _with_private(search, private, after, limit)
    return _stored(search, after, limit)


def _private_positions(selection: Selection, path: str) -> dict[str, Position]:
    """Returns the selected twins whose value at a path is private, and has an order."""
    view = selection.view
    twin_ids = set[str]()
    result = dict[str, Position]()
    sources = typed_lookups.in_use(view, path)
    if not any(typed_lookups.private_items(view, source) for source in sources):
        return {}
    for part in selection.parts:
        if part.changed:
            twin_ids |= {
                t.twin_id for t in part.past_twins(path) if t.sort_key(path) == PRIVATE_KEY
            }
        else:
            ids = part.ids()
            key = typed_lookups.sort_key(view, ids.selected_columns[0], sources)
            twin_ids.update(twin_id for (twin_id,) in view.rows(ids.where(key == PRIVATE_KEY)))
    units = selection.units(path)
    unit_of = {model: unit for unit, models in units.items() for model in models}
    for source in reversed(sources):
        models = typed_lookups.private_models(view, source) if units else {}
        for twin_id, items in typed_lookups.private_items(view, source).items():
            if twin_id in twin_ids:
                unit = unit_of.get(models[twin_id], next(iter(units))) if units else ""
                result[twin_id] = Position(typed_lookups.key_of(items), twin_id, unit)
    return result


def _with_private(
    search: "_Search", private: dict[str, Position], after: Position | None, limit: int
) -> list[Position]:
    """Returns the next twins. A private one's position holds that of the last other one."""
    public = after
    if after and after.key.startswith(PRIVATE_KEY):
        if after.twin_id not in private:
            raise LedgerError(Code.BAD_CURSOR, "the private value at which it stands is gone")
        twin_id, _, unit = after.unit.partition(" ")
        public = Position(after.key[1:], twin_id, unit) if twin_id else None
        after = private[after.twin_id]
    changes = _conversions(search.path, search.selection.units(search.path or ""))
    sign, first = (-1, heapq.nlargest) if search.descending else (1, heapq.nsmallest)

    def order(position: Position) -> tuple[Any, ...]:
        is_converted = changes and position.key.startswith(Kind.NUMBER)
        within = _converted(changes, position) if is_converted else position[:2]
        return sign * ord(position.key[:1] or PRIVATE_KEY), *within

    start = after and order(after)
    result = []
    rest = (
        position
        for position in private.values()
        if not start or search.beyond(order(position), start)
    )
    for next_position in first(limit, [*_stored(search, public, limit), *rest], key=order):
        if next_position.twin_id in private:
            key, twin_id, unit = public or ("", "", "")
            result.append(Position(PRIVATE_KEY + key, next_position.twin_id, f"{twin_id} {unit}"))
        else:
            result.append(public := next_position)
    return result


def _stored(search: "_Search", after: Position | None, limit: int) -> list[Position]:
    """Returns the next twins, without those that have a `PRIVATE_KEY`."""
    path = search.path or ""
    result = list[Position]()
    for stage in (*ORDERED_KINDS, UNORDERED) if search.path is not None else (UNORDERED,):
        room = limit - len(result)
        if room and (after is None or stage >= after.key[:1]):
            start = after if after and after.key.startswith(stage) else None
            if stage is Kind.NUMBER and (units := search.selection.units(path)):
                result += _across_units(search, units, start, room)
            else:
                result += search.run(stage, start, room)
    return result


def _across_units(
    search: "_Search", units: dict[str, frozenset[str]], after: Position | None, limit: int
) -> list[Position]:
    """Returns the next twins with numbers. A number without a unit gets the first unit."""
    base, *others = units
    changes = _conversions(search.path, units)
    order = partial(_converted, changes)
    groups = {unit: replace(search.selection, models=units[unit]) for unit in others}
    rest = frozenset(model for unit in others for model in units[unit])
    merged = list[Position]()
    for unit, group in (groups | {base: replace(search.selection, excluded=rest)}).items():
        start = None if after is None else _position_in(changes[unit], *order(after))
        positions = replace(search, selection=group).run(Kind.NUMBER, start, limit)
        merged += [position._replace(unit=unit) for position in positions]
    return sorted(merged, key=order, reverse=search.descending)[:limit]


def _conversions(path: str | None, units: Iterable[str]) -> dict[str, Conversion]:
    """Returns the conversion of each unit to the first, or raises UNIT_MISMATCH."""
    changes = dict[str, Conversion]()
    for unit in units:
        base = next(iter(changes), unit)
        if (change := SAME if unit == base else conversion(unit, base)) is None:
            detail = f"{path} is in {base} and in {unit}, which have no common order"
            raise LedgerError(Code.UNIT_MISMATCH, detail)
        changes[unit] = change
    return changes


def _converted(changes: dict[str, Conversion], position: Position) -> tuple[Fraction, str]:
    try:
        return changes[position.unit].exact(number_of(position.key)), position.twin_id
    except KeyError, ValueError, OverflowError:
        raise LedgerError(Code.BAD_CURSOR) from None


def _position_in(change: Conversion, converted: Fraction, twin_id: str) -> Position:
    """Returns where a converted value lies among the numbers of one unit."""
    exact = max(-_DOUBLE_MAX, min((converted - change.offset) / change.factor, _DOUBLE_MAX))
    is_long = 2**sys.float_info.mant_dig <= abs(exact) <= INT_MAX
    key = typed(round(exact) if is_long else float(exact)).sort_key
    nearest = change.exact(number_of(key))
    if nearest == converted:
        return Position(key, twin_id)
    return Position(key, "" if nearest > converted else _LAST_ID)


@dataclass(frozen=True, slots=True)
class _Search:
    """The search in one selection; `path` is None for a list by id."""

    selection: Selection
    path: str | None
    descending: bool

    def run(self, stage: str, after: Position | None, limit: int) -> list[Position]:
        """Returns the first `limit` twins of a stage after a position."""
        searches = (replace(self, selection=part) for part in self.selection.parts)
        merged = (
            position for search in searches for position in search.in_part(stage, after, limit)
        )
        return (heapq.nlargest if self.descending else heapq.nsmallest)(limit, merged)

    def in_part(self, stage: str, after: Position | None, limit: int) -> Iterable[Position]:
        """Returns twins of a stage, among them the first `limit` after a position."""
        if self.path is None or stage == UNORDERED:
            if self._has_no_others():
                return []
            ids = self._by_id(None if after is None else after.twin_id, limit)
            return [Position(UNORDERED, twin_id) for twin_id in ids]
        low, high = self._bounds(Kind(stage), after)
        if low >= high:
            return []
        if self.selection.changed:
            return self._in_the_past(self.path, stage, after)
        result = list[Position]()
        for query in self._by_value(self.path, Kind(stage)):
            key, twin_id = query.selected_columns
            tests = [key >= low, key < high]
            if after is not None:
                tests.insert(0, self.beyond(tuple_(key, twin_id), after[:2]))
            result += [Position(row[0], row[1]) for row in self._first(query.where(*tests), limit)]
        return result

    def _own_comparisons(self) -> list[Sequence[Comparison]]:
        """Returns those of each predicate that the value to sort by must pass."""
        own = (predicate for predicate in self.selection.predicates if predicate.path == self.path)
        return [
            predicate.comparisons
            for predicate in own
            if predicate.comparisons and not predicate.negated
        ]

    def _has_no_others(self) -> bool:
        """Returns whether the last stage is empty: a value that passes has an order, or a list."""
        if self.path is None or self.selection.changed or not self._own_comparisons():
            return False
        sources = typed_lookups.in_use(self.selection.view, self.path)
        return not any(source.field or Kind.LIST in kinds for source, kinds in sources.items())

    def _bounds(self, kind: Kind, after: Position | None) -> tuple[str, str]:
        """Returns one range of sort keys: of several bounds, SQLite would seek only the first."""
        low, high = kind.value, kind.end
        for comparisons in self._own_comparisons():
            ranges = [
                typed_lookups.bounds(comparison)
                for comparison in comparisons
                if comparison.kind is kind
            ]
            low = max(low, min((start for start, _ in ranges), default=kind.end))
            high = min(high, max((end for _, end in ranges), default=kind.value))
        if after is None:
            return low, high
        if self.descending:
            return low, min(high, typed_lookups.after(after.key))
        return max(low, after.key), high

    def _in_the_past(self, path: str, stage: str, after: Position | None) -> Iterator[Position]:
        for twin in self.selection.past_twins(path):
            pair = twin.sort_key(path), twin.twin_id
            if pair[0].startswith(stage) and (after is None or self.beyond(pair, after[:2])):
                yield Position(*pair)

    def _by_value(self, path: str, kind: Kind) -> Iterator[Select[Any, Any]]:
        """Yields queries for sort keys and ids, which include those of one kind."""
        selection, view = self.selection, self.selection.view
        sources = typed_lookups.in_use(view, path)
        if not any(kind in kinds for kinds in typed_lookups.stored(view, path).values()):
            return
        if (narrowest := selection.narrowest(FEW_TO_SORT)) is not None:
            twin = alias(schema.twins, "by_value")
            key = typed_lookups.sort_key(view, twin.c.twin_id, sources).label("sort_key")
            query = select(key, twin.c.twin_id).where(selection.of_twins(twin, narrowest))
            # Materialized, so that the key is not looked up again for each bound.
            keys = query.cte().prefix_with("MATERIALIZED").c
            yield select(keys.sort_key, keys.twin_id)
            return
        table = alias(schema.typed_values, "by_value")
        preferred = list(sources)
        for index, source in enumerate(sources):
            twin_id = table.c.twin_id
            yield select(table.c.sort_key, twin_id).where(
                source.rows(table),
                table.c.position == 0,
                typed_lookups.is_public(view, twin_id, source),
                selection.includes(twin_id),
                rights.reads(view, twin_id, source.key),
                typed_lookups.sort_key(view, twin_id, preferred[:index]).is_(None),
            )

    def _by_id(self, after: str | None, limit: int) -> list[str]:
        narrowest = self.selection.narrowest(selecting.FEW)
        if narrowest is None:
            return self._by_walking(after, limit)
        # PostgreSQL would test all candidates before it sorts them, so they come in batches.
        # As an expression, the id does not tempt a database to walk a primary key for its order.
        candidate = narrowest.subquery().c.twin_id + ""
        result = list[str]()
        size = limit
        while len(result) < limit:
            batch = self._ids(select(candidate).where(self._after(candidate, after)), size)
            if batch:
                result += self._among(batch, limit - len(result))
            if len(batch) < size:
                break
            after = batch[-1]
            size = min(4 * size, _BATCH_MAX)
        return result

    def _among(self, batch: Sequence[str], limit: int) -> list[str]:
        """Returns the first of the candidates in `batch` that belong to the last stage."""
        if self.selection.changed:
            paths = [self.path] if self.path else []
            twins = replace(self.selection, within=batch).past_twins(*paths)
            ids = (t.twin_id for t in twins if all(t.sort_key(p) >= UNORDERED for p in paths))
            return sorted(ids, reverse=self.descending)[:limit]
        twin_id = alias(schema.twins, "tested").c.twin_id
        query = select(twin_id).where(twin_id.in_(batch), *self._tests(twin_id))
        return self._ids(query.where(self.selection.includes(twin_id)), limit)

    def _by_walking(self, after: str | None, limit: int) -> list[str]:
        selection = self.selection
        twin = alias(schema.twins, "walked")
        twin_id, supersets = twin.c.twin_id, selection.supersets
        query = select(twin_id).where(*self._tests(twin_id), selection.of_twins(twin, None))
        rest = self._after(twin_id, after)
        border = None
        if supersets:
            ahead = select(twin_id).where(rest, *selection.by_fields(twin))
            border = selection.view.scalar(self._ordered(ahead).offset(WALK).limit(1))
        if border is None:
            return self._ids(query.where(rest), limit)
        ids = self._ids(query.where(rest, ~self.beyond(twin_id, border)), limit)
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
                case((self.beyond(twin_id, border), twin_id))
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
        view = self.selection.view
        key = typed_lookups.sort_key(view, twin_id, typed_lookups.in_use(view, self.path))
        return [func.coalesce(key, UNORDERED) >= UNORDERED]

    def _after(self, twin_id: Sql, after: str | None) -> Sql:
        result: Sql = true() if after is None else self.beyond(twin_id, after)
        return result

    def _ids(self, query: Select[Any], limit: int) -> list[str]:
        return [twin_id for (twin_id,) in self._first(query, limit)]

    def beyond(self, left: Any, right: object) -> Any:
        """Returns whether one thing follows another in the list's direction."""
        return left < right if self.descending else left > right

    def _ordered(self, query: Select[Any]) -> Select[Any]:
        return query.order_by(*(c.desc() if self.descending else c for c in query.selected_columns))

    def _first(self, query: Select[Any], limit: int) -> Sequence[Any]:
        return self.selection.view.rows(self._ordered(query).limit(limit))
