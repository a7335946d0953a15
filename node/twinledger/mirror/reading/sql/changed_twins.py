"""The typed values, at an earlier height, of the twins that have changed since.

`typed_values` has only the present, because its rows would multiply the size of history. So these
values are read from the history tables, and typed here by the code that fills that table.
"""

from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from contextlib import closing
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import FromClause, Select, and_, case, or_, select, true

from twinledger.mirror.database import schema, values
from twinledger.mirror.database.connecting import refuse_when_late, streamed
from twinledger.mirror.database.deriving.typed_values import Item, items_of
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.filtering.predicates import Predicate
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.private import latest
from twinledger.mirror.reading.sql.typed_lookups import below, key_of, masked, sources_of
from twinledger.mirror.reading.view import View

_JSON: Final = attrgetter("c.json")


class ChangedTwin(NamedTuple):
    """A twin at the view's height, with its readable values at the requested paths."""

    twin_id: str
    model: str
    items: dict[str, Sequence[Item]]
    split: Collection[str]
    """The objects that were asked for, and that it had field by field."""
    private: Collection[str] = ()
    """The paths whose values are private."""

    def meets(self, predicate: Predicate) -> bool:
        """Returns what `typed_lookups.holds` says of a twin that has not changed."""
        path, comparisons, negated = predicate
        items = self.items[path]
        if not comparisons:
            return (bool(items) or path in self.split) != negated
        passes = any(
            comparison.passes(item, self.model) for comparison in comparisons for item in items
        )
        return bool(items) and passes != negated

    def sort_key(self, path: str) -> str:
        """Returns the sort key of a value, as `typed_lookups.sort_key` does."""
        key = key_of(self.items[path])
        return masked(key) if path in self.private else key


def ids(view: View) -> Select[Any]:
    """Returns a query for the twins that were updated after the view's height, with repeats."""
    update = alias(schema.updates, "changed")
    return select(update.c.twin_id).where(update.c.height > view.height)


def read(
    view: View,
    candidates: Select[Any],
    includes: Callable[[Sql], Sql],
    paths: Sequence[str],
    objects: Sequence[str],
) -> Generator[ChangedTwin]:
    """Yields the `candidates` that meet a condition, in any order.

    Args:
        view: The view of an earlier height.
        candidates: A query for ids.
        includes: Returns the condition on an id.
        paths: The paths whose values are wanted.
        objects: The paths at which to look for objects that were written by fields.
    """
    moment = Moment.of(view)
    twin_id = alias(schema.twins, "changed").c.twin_id
    sources = {path: sources_of(path) for path in paths}
    columns = {("split", path): _had_fields(moment, twin_id, path) for path in objects}
    for key in sorted({source.key for own_sources in sources.values() for source in own_sources}):
        columns["json", key] = moment.value(twin_id, [key], _JSON)
        if is_series(key):
            columns["number", key] = moment.value(twin_id, [key], attrgetter("c.number"))

    superseding = {
        key: latest.items(view, key) for own_sources in sources.values() for key, _ in own_sources
    }

    def items(
        name: str, path: str, cells: dict[tuple[str, str], Any], private: set[str]
    ) -> Sequence[Item]:
        for key, field in sources[path]:
            stored = cells.get(("number", key)), cells["json", key]
            stored_items = (
                () if stored == (None, None) else items_of(key, values.sample_of(*stored))
            )
            if chosen := [
                item for item in superseding[key].get(name, stored_items) if item.field == field
            ]:
                private.update([path] if name in superseding[key] else [])
                return chosen
        return ()

    query = select(twin_id, moment.field(twin_id, "model"), *columns.values())
    with closing(_rows(view, query.where(twin_id.in_(candidates), includes(twin_id)))) as rows:
        for name, model, *rest in rows:
            cells = dict(zip(columns, rest, strict=True))
            split = [path for path in objects if cells["split", path]]
            private = set[str]()
            own = {path: items(name, path, cells, private) for path in paths}
            yield ChangedTwin(name, model, own, split, private)


def holders(view: View, passes: Callable[[Item], bool]) -> list[str]:
    """Returns the changed twins of which anything in a readable property passed a test."""
    moment = Moment.of(view)
    result = set[str]()
    for table, key, where in _property_keys(view):
        twin_id = table.c.twin_id
        json = moment.change(twin_id, key, lambda t: case((t.c.type != "double", t.c.json)))
        query = select(twin_id, key, json).where(twin_id.in_(ids(view)), where)
        for name, source_key, text in _rows(view, query.where(rights.reads(view, twin_id, key))):
            if text and any(map(passes, items_of(source_key, values.value_of(text)))):
                result.add(name)
    return sorted(result)


def _rows(view: View, query: Select[Any]) -> Generator[Any]:
    """Yields rows in bounded memory, and ends at the query's time limit."""
    with closing(streamed(view.connection, query)) as batches:
        for batch in batches:
            for row in batch:
                refuse_when_late(view.connection)
                yield row


def _had_fields(moment: Moment, twin_id: Sql, path: str) -> Sql:
    tests = []
    for table, key, where in _property_keys(moment.view):
        query = select(table.c.twin_id).where(table.c.twin_id == twin_id, where, below(key, path))
        had = moment.change(twin_id, key, lambda change: change.c.type).is_not(None)
        query = query.where(had, rights.reads(moment.view, twin_id, key)).limit(1)
        tests.append(query.correlate_except(table).scalar_subquery().is_not(None))
    return or_(*tests)


def _property_keys(view: View) -> Iterator[tuple[FromClause, Sql, Sql]]:
    """Yields the rows that name what twins may have had: what they have, and what was removed."""
    present = alias(schema.properties, "earlier")
    change = alias(schema.changes, "earlier")
    yield present, present.c.section + "/" + present.c.path, true()
    is_removed = and_(change.c.type.is_(None), change.c.height > view.height)
    yield change, change.c.key, and_(is_removed, ~change.c.key.startswith(RELATIONSHIP_PREFIX))
