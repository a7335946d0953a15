"""SQL for the value of one twin's key: now, at an earlier height, or at an effective time.

A lookup is a correlated subquery that follows a primary key. Neither database reorders those, so
the plan of a query is the one that its author wrote, with or without statistics.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple, Self, TypeAlias

from sqlalchemy import CTE, FromClause, Select, and_, case, func, null, or_, select, true

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import bindings, rights, sample_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
    Twins,
)
from twinledger.mirror.reading.view import View

Pick: TypeAlias = Callable[[FromClause], Sql]
"""Returns an expression over the columns of a value: `type`, `number`, `text` and `json`."""


def clamped(time_us: int) -> int:
    """Returns the nearest time that a database takes."""
    return max(INT_MIN, min(time_us, INT_MAX))


def of_series(twin_id: Sql | str, name: Sql | str, table: FromClause) -> Sql:
    """Returns the condition that a row of `sample_rows` is of one series.

    Unlike a join, it lets PostgreSQL see that the rows come in order of time.
    """
    ids = alias(schema.series_ids, "of_series")
    query = select(ids.c.series_id).where(ids.c.twin_id == twin_id, ids.c.series == name)
    return table.c.series_id == query.correlate_except(ids).scalar_subquery()


class Rows(NamedTuple):
    """An alias of a table, and the condition that leaves the rows of one key.

    `sample_rows` has no names, so its key is in `series`, and only `of` and `named` use it.
    """

    table: FromClause
    where: Sql
    series: Sql | str | None = None

    @classmethod
    def current(cls, key: str, role: str = "current") -> Self:
        """Returns the rows of a property or series in the state tables, one for each twin."""
        section, _, path = key.partition("/")
        if is_series(key):
            table = alias(schema.series, role)
            return cls(table, table.c.name == path)
        table = alias(schema.properties, role)
        return cls(table, and_(table.c.path == path, table.c.section == section))

    @classmethod
    def present_at(cls, view: View, key: str) -> Self:
        """Returns `current`, and rows for series that were withdrawn after the view's height."""
        if not is_series(key):
            return cls.current(key)
        table = sample_values.series_at_height(view, "current")
        return cls(table, table.c.name == key.removeprefix(SERIES_PREFIX))

    @classmethod
    def logged(cls, view: View, key: str, need: Need, *more: Need) -> Self:
        """Returns the values that twins had at a property or series, up to the view's height.

        Of a series it may have only the needed ones. The needs get its name and that height here.
        """
        series = None
        where: Sql = true()
        if is_series(key):
            series = key.removeprefix(SERIES_PREFIX)
            needs = (
                replace(wanted, series=series, height=min(wanted.height, view.height))
                for wanted in (need, *more)
            )
            table = sample_values.at_height(view, "logged", needs)
        else:
            table = alias(schema.changes, "logged")
            is_new = or_(table.c.copied_at_height.is_(None), original_version(table).is_(None))
            where = and_(table.c.key == key, table.c.json.is_not(None), is_new)
        if view.is_past:
            where = and_(where, table.c.height <= view.height)
        return cls(table, where, series)

    def order(self) -> list[Sql]:
        """Returns the columns that order a twin's logged values."""
        return [self.table.c[n] for n in ("time_us", "version", "position") if n in self.table.c]

    def of(self, twin_id: Sql | str, *columns: Sql) -> Select[*tuple[Any, ...]]:
        """Returns a query for one twin's rows."""
        query = select(*columns).select_from(self.table).correlate_except(self.table)
        if self.series is None:
            return query.where(self.table.c.twin_id == twin_id, self.where)
        return query.where(of_series(twin_id, self.series, self.table), self.where)

    def named(self) -> tuple[Sql, Sql]:
        """Returns the twin's id and the whole condition, for a query over many twins."""
        if self.series is None:
            return self.table.c.twin_id, self.where
        ids = alias(schema.series_ids, "named").c
        return ids.twin_id, and_(
            ids.series == self.series, ids.series_id == self.table.c.series_id, self.where
        )


@dataclass(frozen=True, slots=True)
class Moment:
    """The view's height, or an effective time according to the blocks up to that height.

    Attributes:
        view: The view.
        from_history: Whether values are looked up in the history tables, not in the state tables.
        time_us: The effective time, or None.
        twins: The only twins whose samples are looked up. It spares fetching others from the lake.
        series: The only series whose samples are looked up, for the same reason as `twins`.
    """

    view: View
    from_history: bool
    time_us: int | None = None
    twins: Twins = None
    series: str | None = None

    @classmethod
    def of(cls, view: View, time_us: int | None = None) -> Self:
        """Returns the moment of a view."""
        if time_us is None:
            return cls(view, view.is_past)
        return cls(view, True, clamped(time_us))

    def among(self, twins: Twins, key: str | None = None) -> Self:
        """Returns the moment for queries about only `twins`, and perhaps only one key."""
        return replace(self, twins=twins, series=key and key.removeprefix(SERIES_PREFIX))

    def value(self, twin_id: Sql, keys: Sequence[str], pick: Pick) -> Sql:
        """Returns `pick` of the first key that has a readable value; NULL if none has."""
        if not keys:
            return null()
        first = self._value(twin_id, keys[0], pick)
        if len(keys) == 1:
            return first
        return case((self.has(twin_id, keys[:1]), first), else_=self.value(twin_id, keys[1:], pick))

    def has(self, twin_id: Sql, keys: Sequence[str]) -> Sql:
        """Returns the condition that a twin has a readable value, or a private series, at a key."""
        private = (
            and_(
                bindings.is_private(self.view, twin_id, key), rights.reads(self.view, twin_id, key)
            )
            for key in keys
            if bindings.may_be_private(self.view, key)
        )
        stored = self.among(STORED.twins)  # each moved sample follows one that has stayed
        return or_(stored.value(twin_id, keys, lambda table: table.c.height).is_not(None), *private)

    def field(self, twin_id: Sql, name: str) -> Sql:
        """Returns a twin's `model`, `owner` or `retired`; NULL before its creation."""
        if self.from_history:
            text = self.change(twin_id, name, lambda table: table.c.text)
            return text == "true" if name == "retired" else text
        twin = alias(schema.twins, "field")
        query = select(twin.c[name]).where(twin.c.twin_id == twin_id)
        return query.correlate_except(twin).scalar_subquery()

    def custodian(self, twin_id: Sql) -> Sql:
        """Returns the member that has a twin at the view's height."""
        if not self.view.is_past:
            return rights.custodian_of(twin_id)
        entry = alias(schema.custody_entries, "custodian")
        query = select(entry.c.receiver).where(entry.c.twin_id == twin_id)
        query = query.where(entry.c.height <= self.view.height).order_by(entry.c.number.desc())
        last = query.limit(1).correlate_except(entry).scalar_subquery()
        return func.coalesce(last, self.field(twin_id, "owner"))

    def change(self, twin_id: Sql | str, key: Sql | str, pick: Pick) -> Sql:
        """Returns `pick` of the row in `changes` that counts at this moment, ignoring rights."""
        change = alias(schema.changes, "change")
        query = select(pick(change)).where(change.c.twin_id == twin_id, change.c.key == key)
        if self.view.is_past:
            copied_later = func.coalesce(change.c.copied_at_height, 0) > self.view.height
            query = query.where(
                change.c.height <= self.view.height,
                or_(~copied_later, original_version(change).is_(None)),
            )
        if self.time_us is not None:
            query = query.where(change.c.time_us <= self.time_us).order_by(change.c.time_us.desc())
        query = query.order_by(change.c.version.desc()).limit(1)
        return query.correlate_except(change).scalar_subquery()

    def sample(self, twin_id: Sql, name: Sql | str, pick: Pick) -> Sql:
        """Returns `pick` of the row in `samples` that counts at this moment, ignoring rights.

        It is as it was signed, so it can be an int where the series' record had the equal double.
        """
        until = INT_MIN, INT_MAX if self.time_us is None else self.time_us + 1
        series = name if isinstance(name, str) else self.series
        need = Need(self.twins, until, Take.LAST, series=series, height=self.view.height)
        sample = sample_values.at_height(self.view, "sample", [need])
        rows = Rows(sample, sample.c.height <= self.view.height, name)
        query = rows.of(twin_id, pick(sample))
        if self.time_us is not None:
            query = query.where(sample.c.time_us <= self.time_us)
        return query.order_by(*(term.desc() for term in rows.order())).limit(1).scalar_subquery()

    def covers(self, series: FromClause) -> Sql:
        """Returns the condition that a row of `series` is already as it was at this moment.

        Then it counts, because it is right even if the mirror lacks the block of its last sample.
        """
        written = series.c.height <= self.view.height
        if self.time_us is None:
            return written
        return and_(written, series.c.latest_us <= self.time_us)

    def version(self, twin: FromClause) -> Sql:
        """Returns the version that a row of `twins` had at the view's height."""
        if not self.view.is_past:
            return twin.c.version
        update = alias(schema.updates, "version")
        versions = select(update.c.version).where(update.c.twin_id == twin.c.twin_id)
        versions = versions.limit(1).correlate_except(update)
        last = versions.where(update.c.height <= self.view.height).order_by(update.c.version.desc())
        first = versions.order_by(update.c.version)
        return func.coalesce(last.scalar_subquery(), first.scalar_subquery() - 1, twin.c.version)

    def _value(self, twin_id: Sql, key: str, pick: Pick) -> Sql:
        rows = Rows.current(key, "lookup")
        picked = pick(rows.table)
        result: Sql = rows.of(twin_id, picked).scalar_subquery()
        if self.from_history and is_series(key):
            earlier = self.sample(twin_id, key.removeprefix(SERIES_PREFIX), pick)
            covered = self.covers(rows.table)
            if sample_values.corrected_height(self.view) > self.view.height:  # its row may be gone
                result = case((rows.of(twin_id, covered).scalar_subquery(), result), else_=earlier)
            else:
                result = rows.of(twin_id, case((covered, picked), else_=earlier)).scalar_subquery()
        if self.from_history and not is_series(key):
            result = self.change(
                twin_id, key, lambda table: case((table.c.json.is_not(None), pick(table)))
            )
        if self.view.visibility.sees_all:
            return result
        return case((rights.reads(self.view, twin_id, key), result))


def original_version(change: FromClause) -> Sql:
    """Returns the version of the operation whose value a copied row of `changes` repeats, or NULL.

    A migration that turns an int into a double leaves such a row: no new value, only a new type.
    """
    original = alias(schema.changes, "original_version")
    same = [original.c[name] == change.c[name] for name in ("twin_id", "key", "time_us", "height")]
    query = select(func.max(original.c.version)).where(*same, original.c.copied_at_height.is_(None))
    return query.correlate_except(original).scalar_subquery()


def logged_keys(twin_id: str) -> CTE:
    """Returns the keys that a twin ever had in `changes`, with one step in the index for each."""

    def following(previous: Sql | str) -> Sql:
        change = alias(schema.changes, "following")
        query = select(change.c.key).where(change.c.twin_id == twin_id, change.c.key > previous)
        return query.order_by(change.c.key).limit(1).correlate_except(change).scalar_subquery()

    keys = select(following("").label("key")).cte(recursive=True)
    return keys.union_all(select(following(keys.c.key)).where(keys.c.key.is_not(None)))
