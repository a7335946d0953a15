"""Stores records together with their rows in the state tables."""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Any, Final

from sqlalchemy import Connection, Select, Table, delete, func, insert, select

from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.database.deriving.changes import Writes
from twinledger.mirror.database.deriving.state_rows import (
    PROJECTIONS,
    Projection,
    prefix_of,
    rows_of,
)
from twinledger.mirror.database.schema import Values, twin_counts, twins

_IDS_IN_A_QUERY: Final = 5_000
_GROUP: Final = (twins.c.model, twins.c.owner, twins.c.retired)
COUNTED_TWINS: Final[Select[*tuple[Any, ...]]] = select(*_GROUP, func.count()).group_by(*_GROUP)
"""The rows that `twin_counts` must have."""


def apply_writes(connection: Connection, writes: Writes, changed_twins: Collection[str]) -> None:
    """Changes records and state tables. Only `changed_twins` may move between `twin_counts`."""
    counts_before = _count(connection, changed_twins)
    stored: defaultdict[Table, list[Values]] = defaultdict(list)
    removed: defaultdict[Table, list[Values]] = defaultdict(list)
    in_order = sorted(writes.items())  # neighbours in the order of keys share pages
    stored[schema.records] = [write for write in in_order if write[1] is not None]
    removed[schema.records] = [(key,) for key, raw in in_order if raw is None]
    for prefix, of_kind in groupby(in_order, lambda write: prefix_of(write[0])):
        named = [(key[len(prefix) :].decode(), raw) for key, raw in of_kind]
        for projection in PROJECTIONS.get(prefix, ()):
            _project(projection, named, stored[projection.table], removed[projection.table])
    for table, keys in removed.items():
        bulk.delete(connection, table, keys)
    for table, rows in stored.items():
        bulk.upsert(connection, table, rows)
    differences = _count(connection, changed_twins)
    differences.subtract(counts_before)
    _add_to_counts(connection, differences)


def _project(
    projection: Projection,
    records: Sequence[tuple[str, bytes | None]],
    stored: list[Values],
    removed: list[Values],
) -> None:
    """Adds the rows of records of one kind, and the keys of the rows that must go first."""
    key_length = len(projection.table.primary_key)
    for name, raw in records:
        leading = projection.key(name)
        rows = () if raw is None else projection.rows(leading, raw)
        if not rows or len(leading) < key_length:
            removed.append(leading)
        stored += map(leading.__add__, rows)


def _count(connection: Connection, twin_ids: Collection[str]) -> Counter[Values]:
    counts: Counter[Values] = Counter()
    ids = list(twin_ids)
    for start in range(0, len(ids), _IDS_IN_A_QUERY):
        query = select(*_GROUP).where(twins.c.twin_id.in_(ids[start : start + _IDS_IN_A_QUERY]))
        counts.update(map(tuple, connection.execute(query)))
    return counts


def _add_to_counts(connection: Connection, differences: Counter[Values]) -> None:
    rows = [(*group, difference) for group, difference in differences.items() if difference]
    bulk.add_counts(connection, twin_counts, rows)
    if any(row[-1] < 0 for row in rows):
        connection.execute(delete(twin_counts).where(twin_counts.c["count"] == 0))


def add_records(connection: Connection, records: Sequence[tuple[bytes, bytes]]) -> None:
    """Adds new records and their rows. Call `recount_twins` after the last ones."""
    rows: defaultdict[Table, list[Values]] = defaultdict(list)
    for key, raw in records:
        for table, row in rows_of(key, raw):
            rows[table].append(row)
    bulk.insert(connection, schema.records, records)
    for table, of_table in rows.items():
        bulk.insert(connection, table, of_table)


def recount_twins(connection: Connection) -> None:
    """Fills `twin_counts` anew."""
    connection.execute(delete(twin_counts))
    connection.execute(insert(twin_counts).from_select(list(twin_counts.columns), COUNTED_TWINS))


def empty_state(connection: Connection) -> None:
    """Removes all records and their rows."""
    # Not TRUNCATE: it would wait for every reader, and show empty tables to older snapshots.
    for table in (schema.records, *schema.STATE_TABLES):
        connection.execute(delete(table))


def update_statistics(connection: Connection) -> None:
    """Lets PostgreSQL plan for tables that were empty a moment ago. SQLite plans by indexes."""
    if not is_sqlite(connection):
        tables = ", ".join(table.name for table in (*schema.STATE_TABLES, schema.changes))
        connection.exec_driver_sql(f"ANALYZE {tables}")
