"""Lists alarms from each table that has them: filtered, checked for rights, the newest first.

An event is in `Events` until the mirror has compared it with the readings, and then a part of a row
of `PublicRows`. One that no rule raised stays in `Events`.
"""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice, repeat
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol

from sqlalchemy import (
    BigInteger,
    Connection,
    Row,
    Select,
    and_,
    case,
    false,
    func,
    literal,
    select,
    text,
    tuple_,
)

from twinledger.core.twins.access_rules import EVENTS
from twinledger.mirror.alarms import access
from twinledger.mirror.alarms.answers import AlarmFilter
from twinledger.mirror.alarms.coverage import Store
from twinledger.mirror.database import episode_schema, schema
from twinledger.mirror.database.connecting import refuse_when_late
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

_ALARMS: Final = schema.alarms.c
_COUNTS: Final = schema.alarm_counts.c
_ROWS: Final = episode_schema.alarms.c
_IS_GUARDED: Final = and_(_ROWS.firings == 0, _ROWS.to_us > 0, text(access.IS_GUARDED))
_GROUP: Final = ("twin_id", "name", "closed", "rule")
_ORDER: Final = ("height", "twin_id", "version")
_BATCHES: Final = (4, 32, 256)
"""The rows of the first fetch, the second, and all later ones."""
_COUNTED_SINGLY: Final = 500


class Key(NamedTuple):
    """An alarm's position in every list. That of an event has no time and no id."""

    height: int
    twin_id: str
    version: int
    time_us: int = 0
    alarm_id: str = ""


_KEY: Final = attrgetter(*Key._fields)


class Entry(NamedTuple):
    """An alarm, with its row if it has one."""

    key: Key
    name: str
    row: Alarm | None = None
    is_private: bool = False


class Listing(Protocol):
    """One table. It reads rows only as they are taken."""

    def entries(self, where: AlarmFilter, position: Key | None, count: int) -> Iterator[Entry]:
        """Yields the alarms below a position. Only the first `count` may be taken."""

    def heads(self, where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
        """Yields at least those among them that are the newest of their twin and name."""

    def total(self, where: AlarmFilter, most: int) -> tuple[int, bool]:
        """Returns the number of alarms in at most `most` rows, and whether there may be more."""


def listings_of(view: View, stores: list[Store]) -> list[Listing]:
    """Returns the tables of a view."""
    rows = [PrivateRows(view, store) if store.is_private else PublicRows(view) for store in stores]
    return [Events(view, any(not store.is_private for store in stores)), *rows]


def merged(streams: Iterable[Iterator[Entry]]) -> Iterator[Entry]:
    """Yields the entries of all `streams`, the newest first."""
    return heapq.merge(*streams, key=attrgetter("key"), reverse=True)


@dataclass(frozen=True, slots=True)
class Events:
    """Filters and rights apply to the groups in `alarm_counts`, so a flood costs a list nothing."""

    view: View
    has_tracks: bool

    def entries(self, where: AlarmFilter, position: Key | None, count: int) -> Iterator[Entry]:
        """Merges the groups below the position with those that earlier pages have reached."""
        heads = [*islice(_fetched(self.view.connection, self._groups(where), position), count)]
        if position:
            alike = (_ALARMS[column] == _COUNTS[column] for column in _GROUP)
            rest = _before(position, self._judged(), *alike).limit(1)
            height, version = (
                rest.with_only_columns(_ALARMS[column]).label(column)
                for column in ("height", "version")
            )
            query = self._groups(where)
            query = query.with_only_columns(
                height, _COUNTS.twin_id, version, *[*query.selected_columns][len(_ORDER) :]
            )
            query = query.where(_COUNTS.height >= position.height, ~_is_below(_COUNTS, position))
            begun = query.subquery()
            ordered = select(begun).order_by(*(begun.c[column].desc() for column in _ORDER))
            heads += self.view.rows(ordered.where(begun.c.height.is_not(None)).limit(count))
        return merged(self._from(where, head, count) for head in heads)

    def heads(self, where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
        """Yields the newest event of each twin, name and rule."""
        for row in _fetched(self.view.connection, self._groups(where), position):
            yield Entry(Key(row.height, row.twin_id, row.version), row.name)

    def total(self, where: AlarmFilter, most: int) -> tuple[int, bool]:
        """Counts events one by one only where a part of a group has been compared."""
        judged = self._judged()
        rest = select(func.count()).where(
            *(_ALARMS[column] == _COUNTS[column] for column in _GROUP), _ALARMS.version > judged
        )
        count = case((judged == 0, _COUNTS["count"]), else_=rest.scalar_subquery()).label("events")
        counts = self._groups(where).with_only_columns(count).limit(most).subquery().c.events
        total, rows = self.view.row(select(func.coalesce(func.sum(counts), 0), func.count()))
        return int(total), rows == most

    def _judged(self) -> Sql:
        """Returns the version up to which a group's events are parts of rows."""
        if not self.has_tracks:
            return literal(0, BigInteger)
        track = episode_schema.tracks
        query = select(track.c.judged_version).correlate_except(track)
        query = query.where(track.c.twin_id == _COUNTS.twin_id, track.c.rule == _COUNTS.rule)
        return func.coalesce(query.scalar_subquery(), 0)

    def _groups(self, where: AlarmFilter) -> Select[Any]:
        judged = self._judged()
        columns = (_COUNTS[column] for column in (*_ORDER, "name", "rule"))
        query = select(*columns, judged.label("judged")).where(
            false() if where.dismissed else _COUNTS.closed == where.closed, _COUNTS.version > judged
        )
        return query.where(*_wanted(_COUNTS, where), *_allowed(self.view, _COUNTS, where))

    def _from(self, where: AlarmFilter, head: Row[Any], count: int) -> Iterator[Entry]:
        """Yields a group's events from one on. It reads only once that one is taken."""
        key = Key(head.height, head.twin_id, head.version)
        yield Entry(key, head.name)
        group = (head.twin_id, head.name, where.closed, head.rule)
        alike = (_ALARMS[name] == value for name, value in zip(_GROUP, group, strict=True))
        for row in self.view.rows(_before(key, head.judged, *alike).limit(count)):
            yield Entry(Key(*row), head.name)


@dataclass(frozen=True, slots=True)
class PublicRows:
    """The database's `episode_alarms`."""

    view: View

    def entries(self, where: AlarmFilter, position: Key | None, count: int) -> Iterator[Entry]:
        """Yields them by an index."""
        del count
        return self._visible(where, position)

    def heads(self, where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
        """Lets the database skip the others, unless the newest of a group may be hidden."""
        if self._may_hide():
            return self._visible(where, position)
        other = alias(episode_schema.alarms, "newer").c
        alike = ["state", "twin_id", "name"]
        if where.rule:
            alike.append("rule")
        newer = select(other.height).where(*(other[column] == _ROWS[column] for column in alike))
        return self._visible(where, position, ~newer.where(other.height > _ROWS.height).exists())

    def total(self, where: AlarmFilter, most: int) -> tuple[int, bool]:
        """Lets the database count all but the guarded rows."""
        query = select(_ROWS.height).where(_ROWS.state.in_([*map(str, where.states)]))
        query = query.where(*_wanted(_ROWS, where), *_allowed(self.view, _ROWS, where))
        guarded = 0
        if self._may_hide():
            query = query.where(~_IS_GUARDED)
            guarded = len([*islice(self._visible(where, None, _IS_GUARDED), _COUNTED_SINGLY)])
        count = self.view.scalar(select(func.count()).select_from(query.limit(most).subquery()))
        return count + guarded, count == most or guarded == _COUNTED_SINGLY

    def _may_hide(self) -> bool:
        look = partial(self.view.row, select(_ROWS.rule).where(_IS_GUARDED).limit(1))
        return not self.view.visibility.sees_all and bool(self.view.once(PublicRows, look))

    def _visible(self, where: AlarmFilter, position: Key | None, *more: Sql) -> Iterator[Entry]:
        view = self.view
        may_hide = self._may_hide()
        for row in _rows(view.connection, where, position, [*more, *_allowed(view, _ROWS, where)]):
            if not may_hide or (row.row and access.sees_public(view, row.row)):
                yield row


@dataclass(frozen=True, slots=True)
class PrivateRows:
    """The `episode_alarms` of the private file, which cannot be joined with the database."""

    view: View
    store: Store

    def entries(self, where: AlarmFilter, position: Key | None, count: int) -> Iterator[Entry]:
        """Drops hidden rows before anything is counted or cut off, so they move no cursor."""
        del count
        return self.heads(where, position)

    def heads(self, where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
        """Yields all, since the newest of a group may be hidden."""
        connection, head, _ = self.store
        for row in _rows(connection, where, position, []):
            refuse_when_late(self.view.connection)
            if (
                row.row
                and self._fits(where, row.row)
                and access.sees_private(self.view, row.row, head)
            ):
                yield row._replace(is_private=True)

    def total(self, where: AlarmFilter, most: int) -> tuple[int, bool]:
        """Counts fewer rows than the other tables, because each costs a look at its rights."""
        most = min(most, _COUNTED_SINGLY)
        count = sum(1 for _ in islice(self.heads(where, None), most))
        return count, count == most

    def _fits(self, where: AlarmFilter, row: Alarm) -> bool:
        if where.twins == EVERY_TWIN:
            return True
        query = select(_is_of(self.view, literal(row.twin_id), where.twins))
        return bool(self.view.once((where.twins, row.twin_id), partial(self.view.scalar, query)))


def _rows(
    store: Connection, where: AlarmFilter, position: Key | None, conditions: list[Sql]
) -> Iterator[Entry]:
    def of_state(state: AlarmState) -> Iterator[Entry]:
        query = select(episode_schema.alarms).where(_ROWS.state == str(state))
        query = query.where(*_wanted(_ROWS, where), *conditions)
        for row in map(Alarm._make, _fetched(store, query, position)):
            yield Entry(Key(*_KEY(row)), row.name, row)

    return merged(map(of_state, where.states))


def _fetched(store: Connection, query: Select[Any], position: Key | None) -> Iterator[Row[Any]]:
    """Yields the rows of a query below a position, the newest first, in growing batches."""
    columns = query.selected_columns
    order = _order(columns)
    query = query.order_by(*(columns[column].desc() for column in order))
    for size in chain(_BATCHES, repeat(_BATCHES[-1])):
        rest = query.where(_is_below(columns, position)) if position else query
        rows = store.execute(rest.limit(size)).all()
        yield from rows
        if len(rows) < size:
            return
        position = Key(*(getattr(rows[-1], column) for column in order))


def _before(position: Key, judged: Sql | int, *of_group: Sql) -> Select[Any]:
    """Returns the query for the keys of one group's events below a position, the newest first."""
    query: Select[Any] = select(*(_ALARMS[column] for column in _ORDER))
    # As an expression, the version does not draw the database to all of the twin's events.
    query = query.where(*of_group, _is_below(_ALARMS, position), _ALARMS.version + 0 > judged)
    return query.order_by(_ALARMS.height.desc(), _ALARMS.version.desc())


def _order(columns: Any) -> tuple[str, ...]:
    return Key._fields if "alarm_id" in columns else _ORDER


def _is_below(columns: Any, position: Key) -> Sql:
    order = _order(columns)
    own = tuple_(*(columns[column] for column in order))
    start = tuple_(*(literal(getattr(position, column), columns[column].type) for column in order))
    is_tie_below = position.alarm_id and "alarm_id" not in order
    return and_(columns.height <= position.height, own <= start if is_tie_below else own < start)


def _wanted(columns: Any, where: AlarmFilter) -> list[Sql]:
    wanted = {"twin_id": where.twin_id, "name": where.name, "rule": where.rule}
    return [columns[name] == value for name, value in wanted.items() if value]


def _allowed(view: View, columns: Any, where: AlarmFilter) -> list[Sql]:
    of_twins = [] if where.twins == EVERY_TWIN else [_is_of(view, columns.twin_id, where.twins)]
    of_twins += [rights.may_be_written(view, columns.twin_id)] if where.writable else []
    return [*of_twins, rights.reads(view, columns.twin_id, f"{EVENTS}/" + columns.name)]


def _is_of(view: View, twin_id: Sql, twins: Filter) -> Sql:
    return view.once((_is_of, twins), partial(Selection.of, view, twins)).includes(twin_id)
