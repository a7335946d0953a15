"""The temporary table in which a snapshot joins samples from the lake with stored ones.

It has the columns and the key of `sample_rows`, so a query has the same plan and the same result on
either. A snapshot ends with a rollback, which empties it.
"""

from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final
from weakref import WeakKeyDictionary

import psycopg
from sqlalchemy import Connection, MetaData
from sqlalchemy.schema import CreateTable

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import between_snapshots, driver_of, is_sqlite

TABLE: Final = schema.sample_rows.to_metadata(MetaData(), name="fetched_samples")
_DEAD_ROWS_MAX: Final = 20_000
"""Nothing vacuums a temporary table of PostgreSQL, so it is made anew after this many rows."""


@dataclass(slots=True)
class Contents:
    """The table in one snapshot.

    Attributes:
        stretches: The keys of the stretches whose samples it has.
        row_groups: The parts of files that were read last.
        failure: The error after which it may have a part of a stretch.
    """

    stretches: set[tuple[int, int]] = field(default_factory=set)
    row_groups: dict[Hashable, Any] = field(default_factory=dict)
    failure: LedgerError | None = None


_contents: Final = WeakKeyDictionary[Connection, Contents]()


def prepare(connection: Connection) -> bool:
    """Makes the table if need be. Returns whether it tried, which begins a newer snapshot."""
    if connection in _contents:
        return False
    _contents[connection] = Contents()
    rows = connection.info.get(TABLE)
    if rows is not None and (is_sqlite(connection) or rows < _DEAD_ROWS_MAX):
        return False
    creation = str(CreateTable(TABLE).compile(connection)).replace("TABLE", "TEMPORARY TABLE", 1)
    driver = driver_of(connection)
    connection.info.pop(TABLE, None)
    # A standby, a full disk, or a role without the right. Most answers need no table.
    with between_snapshots(connection), suppress(psycopg.DatabaseError):
        if is_sqlite(connection):
            driver.execute("PRAGMA query_only = OFF")  # a snapshot still never commits
        else:
            driver.execute(f"SET TRANSACTION READ WRITE; DROP TABLE IF EXISTS pg_temp.{TABLE.name}")
        driver.execute(creation)
        driver.commit()
        connection.info[TABLE] = 0
    return True


def contents_of(connection: Connection) -> Contents:
    """Returns the contents, or raises why the table cannot be used."""
    if TABLE not in connection.info:
        detail = "a query about samples in the lake needs a temporary table"
        remedy = "Use the primary server, and a role with the right TEMPORARY on the database."
        raise LedgerError(Code.DATABASE_READ_ONLY, detail, next_step=remedy)
    contents = _contents[connection]
    if contents.failure:
        raise LedgerError(contents.failure.code, contents.failure.detail)
    return contents


def note_rows(connection: Connection, count: int) -> None:
    """Notes that the table has got more rows."""
    connection.info[TABLE] += count
