"""Creates and fills tables with plain SQL, because their columns may not be those of `schema`."""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from sqlalchemy import Connection, text

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.database.deriving.state_rows import projections_of
from twinledger.mirror.database.schema import Values

_SQLITE: Final = {"name": "TEXT", "double": "DOUBLE", "bytes": "BLOB", "end": " WITHOUT ROWID"}
_POSTGRESQL: Final = {
    "name": 'TEXT COLLATE "C"',
    "double": "DOUBLE PRECISION",
    "bytes": "BYTEA",
    "end": "",
}
_RECORDS: Final = """SELECT key, value FROM records WHERE key > :after AND key < :end
    ORDER BY key LIMIT 200"""

_logger = logging.getLogger(__name__)


def is_sqlite(connection: Connection) -> bool:
    """Returns whether the database is SQLite. `connecting` has this too, but imports us."""
    return connection.dialect.name == "sqlite"


def run(connection: Connection, statement: str) -> None:
    """Runs a statement in which no character stands for a parameter."""
    connection.exec_driver_sql(statement, execution_options={"no_parameters": True})


def create(connection: Connection, template: str) -> None:
    """Runs a definition with the database's ``{name}``, ``{double}``, ``{bytes}`` and ``{end}``."""
    run(connection, template.format(**_SQLITE if is_sqlite(connection) else _POSTGRESQL))


def create_tables(connection: Connection, columns_by_name: Mapping[str, str]) -> None:
    """Creates tables whose columns are written as for `create`."""
    for name, columns in columns_by_name.items():
        create(connection, f"CREATE TABLE {name} ({columns}){{end}}")


def create_indexes(
    connection: Connection, columns_by_name: Mapping[str, str], *, unique: bool = False
) -> None:
    """Creates indexes, each given as ``table (columns)``."""
    kind = "UNIQUE INDEX" if unique else "INDEX"
    for name, columns in columns_by_name.items():
        run(connection, f"CREATE {kind} {name} ON {columns}")


def insert(connection: Connection, table: str, rows: list[Values]) -> None:
    """Adds rows that have a value for every column."""
    if rows:
        marks = ", ".join(["?" if is_sqlite(connection) else "%s"] * len(rows[0]))
        connection.exec_driver_sql(f"INSERT INTO {table} VALUES ({marks})", rows)  # noqa: S608


def fill_from_records(
    connection: Connection,
    table: str,
    prefixes: Sequence[bytes],
    progress: Callable[[int], None] = lambda _: None,
) -> None:
    """Adds the rows that the records with these prefixes give. `progress` counts records."""
    done = 0
    for prefix in prefixes:
        for record_count, rows in record_pages(connection, table, prefix):
            insert(connection, table, rows)
            done += record_count
            progress(done)


def record_pages(
    connection: Connection, table: str, prefix: bytes
) -> Iterator[tuple[int, list[Values]]]:
    """Yields the number of records in each page of those with a prefix, and their rows."""
    bounds = {"after": prefix, "end": prefix + b"\xff"}
    while records := connection.execute(text(_RECORDS), bounds).all():
        yield len(records), [row for record in records for row in _rows(table, *record)]
        bounds["after"] = records[-1].key


def _rows(table: str, key: bytes, raw: bytes) -> list[Values]:
    try:
        return [
            leading + rest
            for projection, leading in projections_of(key)
            if projection.table.name == table
            for rest in projection.rows(leading, raw)
        ]
    except LedgerError, ValueError, TypeError:  # the repair needs a migrated database
        _logger.warning("the record %r is damaged: repair it (docs/operations/mirror.md)", key)
        return []
