"""Fills a new table, whose columns may no longer be those that `schema` has."""

import logging
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from sqlalchemy import Connection, text

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.database.deriving.state_rows import projections_of
from twinledger.mirror.database.migrations.additions import is_sqlite
from twinledger.mirror.database.schema import Values

_RECORDS: Final = """SELECT key, value FROM records WHERE key > :after AND key < :end
    ORDER BY key LIMIT 200"""

_logger = logging.getLogger(__name__)


def insert(connection: Connection, table: str, rows: list[Values]) -> None:
    """Adds rows that have a value for every column."""
    if rows:
        marks = ", ".join(["?" if is_sqlite(connection) else "%s"] * len(rows[0]))
        connection.exec_driver_sql(f"INSERT INTO {table} VALUES ({marks})", rows)  # noqa: S608


def from_records(
    connection: Connection,
    table: str,
    prefixes: Sequence[bytes],
    progress: Callable[[int], None] = lambda _: None,
) -> None:
    """Adds the rows that the records with these prefixes give. `progress` counts records."""
    done = 0
    for prefix in prefixes:
        for record_count, rows in pages(connection, table, prefix):
            insert(connection, table, rows)
            done += record_count
            progress(done)


def pages(connection: Connection, table: str, prefix: bytes) -> Iterator[tuple[int, list[Values]]]:
    """Yields the number of records in each page of those with a prefix, and their rows."""
    bounds = {"after": prefix, "end": prefix + b"\xff"}
    while records := connection.execute(text(_RECORDS), bounds).all():
        yield len(records), [row for each in records for row in _rows(table, *each)]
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
