"""Reads the stored rows of `changes`, to derive new rows and to compare with the state tables.

The last row of each key must equal the state. Where no stored operation explains the state, because
bodies were pruned, `complete_changes` copies rows from it. Such a row has the twin's version at the
time of the copy. A property or relationship keeps its origin. A removal or a twin's own field has
none, and is dated at the last pruned block: by then it had happened.
"""

import string
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    FromClause,
    Select,
    Table,
    and_,
    case,
    exists,
    false,
    func,
    literal,
    null,
    or_,
    select,
    true,
)
from sqlalchemy.dialects import postgresql, sqlite

from twinledger.core.ledger.state import StateView
from twinledger.core.twins.models.records import find_model
from twinledger.mirror.database.bulk import first_row
from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.database.deriving.changes import ABSENT, Previous
from twinledger.mirror.database.position import Position
from twinledger.mirror.database.schema import (
    blocks,
    changes,
    properties,
    relationships,
    twins,
)

_MODELS_CACHED: Final = 64
_RELATIONSHIP_CHARACTERS: Final = string.ascii_letters + string.digits + "_."
_VALUE: Final = ("type", "number", "text", "json")
_ORIGIN: Final = (
    *("authors", "observed_at_us", "block_time_us"),
    *("height", "transaction_index", "transaction_id"),
)
_BEFORE: Final = """
    SELECT json, removed, height FROM changes WHERE twin_id = ? AND key = ? AND version < ?
    ORDER BY version DESC LIMIT 1
"""
_CREATED: Final = "SELECT height FROM updates WHERE twin_id = ? AND version = 1 AND height >= ?"


class StoredPast:
    """The `Past` that a database holds."""

    def __init__(self, connection: Connection, state: StateView, known_from: int) -> None:
        """Rows of blocks below `known_from` may be outdated by a pruned block."""
        self._connection = connection
        self._known_from = known_from
        self.model = lru_cache(_MODELS_CACHED)(lambda model_id: find_model(state, model_id))

    def previous(self, twin_id: str, key: str, version: int) -> Previous | None:
        """Returns the value of a twin's part before a version, or None if it is not known."""
        if row := first_row(self._connection, _BEFORE, (twin_id, key, version)):
            text, removed, height = row
            is_known = height >= self._known_from and (removed or text is not None)
            return Previous(text) if is_known else None
        if self._known_from == 0:
            return ABSENT
        is_newer = first_row(self._connection, _CREATED, (twin_id, self._known_from))
        return ABSENT if is_newer else None


def complete_changes(connection: Connection, position: Position) -> None:
    """Adds or corrects rows until the last one of each key equals the state tables."""
    insert = sqlite.insert if is_sqlite(connection) else postgresql.insert
    for query in lacking_changes(position):
        statement = insert(changes).from_select(list(changes.columns), query)
        corrected = {name: statement.excluded[name] for name in ("removed", *_VALUE)}
        connection.execute(statement.on_conflict_do_update(changes.primary_key, set_=corrected))


def lacking_changes(
    position: Position, link_json: ColumnElement[Any] = relationships.c.properties
) -> Iterator[Select[*tuple[Any, ...]]]:
    """Yields queries for the rows that `changes` lacks. They find none if it is complete.

    `link_json` stands for the properties of a relationship, which an older database lacks.
    """
    pruned = max(position.history_from - 1, 0)
    time_us = select(blocks.c.time_us).where(blocks.c.height == pruned).scalar_subquery()
    copied_at = literal(position.next_height - 1)
    undated = [time_us, literal(""), null(), time_us, literal(pruned), null(), null(), copied_at]
    property_key = properties.c.section + "/" + properties.c.path
    relationship_key = "relationship/" + relationships.c.name + "/" + relationships.c.target_id
    of_property: list[Any] = [properties.c[name] for name in _VALUE]
    of_link = [case((link_json.is_not(None), "map")), null(), null(), link_json]
    yield _lacking_leaves(properties, properties.c.twin_id, property_key, of_property, copied_at)
    source_id = relationships.c.source_id
    yield _lacking_leaves(relationships, source_id, relationship_key, of_link, copied_at)
    for key, value in _twin_fields():
        last, joined = _with_last_change(twins, twins.c.twin_id, literal(key))
        yield (
            select(twins.c.twin_id, literal(key), twins.c.version, false(), *value, *undated)
            .select_from(joined)
            .where(last.c.json.is_distinct_from(value[-1]))
        )
    yield _lacking_removals(undated)


def _with_last_change(
    source: FromClause, twin_id: ColumnElement[str], key: ColumnElement[str]
) -> tuple[FromClause, FromClause]:
    """Returns the last change of a key, and its outer join to the source."""
    last = changes.alias("last")
    any_change = changes.alias("any_change")
    newest = select(func.max(any_change.c.version)).where(
        any_change.c.twin_id == twin_id, any_change.c.key == key
    )
    condition = and_(
        last.c.twin_id == twin_id,
        last.c.key == key,
        last.c.version == newest.correlate_except(any_change).scalar_subquery(),
    )
    return last, source.outerjoin(last, condition)


def _lacking_leaves(
    table: Table,
    twin_id: ColumnElement[str],
    key: ColumnElement[str],
    value: list[Any],
    copied_at: Any,
) -> Select[*tuple[Any, ...]]:
    last, joined = _with_last_change(table.join(twins, twins.c.twin_id == twin_id), twin_id, key)
    # The row of the very operation that wrote the value is corrected, not followed by another.
    explained = and_(~last.c.removed, last.c.height == table.c.height)
    version = case((explained, last.c.version), else_=twins.c.version)
    time_us = func.coalesce(table.c.observed_at_us, table.c.block_time_us)
    origin = [table.c[name] for name in _ORIGIN]
    return (
        select(twin_id, key, version, false(), *value, time_us, *origin, copied_at)
        .select_from(joined)
        .where(or_(last.c.version.is_(None), ~explained, last.c.json.is_distinct_from(value[-1])))
    )


def _twin_fields() -> Iterator[tuple[str, list[Any]]]:
    """Yields the key and the value's columns of each of a twin's own fields."""
    texts = {"model": twins.c.model, "owner": twins.c.owner, "successor": twins.c.successor_id}
    for key, text in texts.items():
        # They are printable ASCII, in which JSON escapes only these two characters.
        escaped = func.replace(func.replace(text, "\\", "\\\\"), '"', '\\"', type_=text.type)
        yield key, [literal("text"), null(), text, '"' + escaped + '"']
    retired = case((twins.c.retired, "true"), else_="false")
    yield "retired", [literal("bool"), null(), retired, retired]


def _lacking_removals(undated: list[Any]) -> Select[*tuple[Any, ...]]:
    last = changes.alias("last")
    later = changes.alias("later")
    twin_id, key = last.c.twin_id, last.c.key

    def after(prefix: str) -> ColumnElement[str]:
        return func.substr(key, len(prefix) + 1)

    def begins(prefix: str) -> ColumnElement[bool]:
        return func.substr(key, 1, len(prefix)) == prefix

    def lacks_property(section: str) -> ColumnElement[bool]:
        owned = and_(properties.c.twin_id == twin_id, properties.c.section == section)
        return begins(f"{section}/") & ~exists().where(
            owned, properties.c.path == after(f"{section}/")
        )

    # The databases share no function that splits a text, and only whole columns use the key.
    rest = after("relationship/")
    from_slash = func.ltrim(rest, _RELATIONSHIP_CHARACTERS)
    lacks_relationship = begins("relationship/") & ~exists().where(
        relationships.c.source_id == twin_id,
        relationships.c.name == func.substr(rest, 1, func.length(rest) - func.length(from_slash)),
        relationships.c.target_id == func.substr(from_slash, 2),
    )
    superseded = exists().where(
        later.c.twin_id == twin_id, later.c.key == key, later.c.version > last.c.version
    )
    return (
        select(twin_id, key, twins.c.version, true(), null(), null(), null(), null(), *undated)
        .select_from(last.join(twins, twins.c.twin_id == twin_id))
        .where(~last.c.removed, ~superseded)
        .where(or_(lacks_property("reported"), lacks_property("desired"), lacks_relationship))
    )
