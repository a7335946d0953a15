"""Keeps the parameters of a query out of PostgreSQL's log.

An operand and the twins that met it give private values away, and so does the order of the twins
that a page then looks up. So every parameter goes by COPY, whose rows no log has, into a temporary
table, and the statement has only its number there. The function that reads it counts as immutable,
so the planner calls it once, and plans as it would with the parameter.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final
from weakref import WeakKeyDictionary

import psycopg
from psycopg.adapt import PyFormat, Transformer
from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.connecting import between_snapshots, driver_of, is_sqlite

_BYTES_MAX: Final = 4 << 20
"""Nothing vacuums a temporary table, so it is made anew after this many bytes."""
_ROW_BYTES: Final = 64
_TIME_US_MIN: Final = 1 << 40
_CREATE: Final = """SET TRANSACTION READ WRITE;
    DROP TABLE IF EXISTS pg_temp.parameters; DROP FUNCTION IF EXISTS pg_temp.parameter(int8);
    CREATE TEMPORARY TABLE parameters (number int8 PRIMARY KEY, value text);
    CREATE FUNCTION pg_temp.parameter(int8) RETURNS text IMMUTABLE LANGUAGE plpgsql
        SET enable_seqscan = off
        AS 'BEGIN RETURN (SELECT value FROM pg_temp.parameters WHERE number = $1); END'"""
_LOGS_PLANS: Final = """SELECT current_setting('debug_print_plan')::bool
    OR current_setting('auto_explain.log_min_duration', true) != '-1'"""
_CONSTANT: Final = "pg_temp.parameter({})::{}"
_LOOKUP: Final = "(SELECT value::{1} FROM pg_temp.parameters WHERE number = {0})"
"""It is slower, but leaves no value in the plan."""


@dataclass(slots=True)
class _Table:
    rows: int = 0
    size: int = 0
    reference: str = _CONSTANT
    repeated: dict[str, Any] = field(default_factory=dict)
    """The statements of this snapshot that are planned once, without their values."""


_tables: Final = WeakKeyDictionary[Any, _Table]()
"""The table of each of psycopg's connections that has one."""


def prepare(connection: Connection) -> bool:
    """Makes the table if need be. Returns whether it tried, which begins a newer snapshot."""
    driver = driver_of(connection)
    if is_sqlite(connection) or (driver in _tables and _tables[driver].size < _BYTES_MAX):
        return False
    _tables.pop(driver, None)
    # A standby, a full disk, or a role without the right. Public answers need no table.
    with between_snapshots(connection), suppress(psycopg.DatabaseError):
        driver.execute(_CREATE)
        driver.commit()
        _tables[driver] = _Table()
    return True


def hide(connection: Connection) -> bool:
    """Hides the parameters until the snapshot ends; returns False if `prepare` has failed."""
    driver = driver_of(connection)
    if is_sqlite(connection) or driver.cursor_factory is _Cursor:
        return True
    if table := _tables.get(driver):
        table.reference = _LOOKUP if driver.execute(_LOGS_PLANS).fetchone()[0] else _CONSTANT
        table.repeated.clear()
        driver.cursor_factory, driver.server_cursor_factory = _Cursor, _ServerCursor
    return table is not None


def require_hidden(connection: Connection) -> None:
    """Hides the parameters, or raises DATABASE_READ_ONLY."""
    if not hide(connection):
        detail = "a query about private series needs a temporary table, to keep them out of its log"
        remedy = "Use the primary server, and a role with the right TEMPORARY on the database."
        raise LedgerError(Code.DATABASE_READ_ONLY, detail, next_step=remedy)


class _Cursor(psycopg.Cursor[Any]):
    def execute(self, query: Any, params: Any = None, **options: Any) -> Any:
        if self.connection.prepare_threshold and params and isinstance(params, Mapping):
            return super().execute(_with_times(self.connection, query, params), params, **options)
        return super().execute(_without_values(self.connection, query, params), **options)


class _ServerCursor(psycopg.ServerCursor[Any]):
    def execute(self, query: Any, params: Any = None, **options: Any) -> Any:
        return super().execute(_without_values(self.connection, query, params), **options)


def _with_times(driver: Any, query: str, parameters: Mapping[str, object]) -> Any:
    """Returns one statement for all public buckets of a chart, which differ only in their times."""
    times = [
        name
        for name, value in parameters.items()
        if isinstance(value, int) and value >= _TIME_US_MIN
    ]
    others = {name: value for name, value in parameters.items() if name not in times}
    repeated = _tables[driver].repeated
    key = f"{query}{others}"
    if key not in repeated:
        query = query.replace("%%", "%%%%")
        for name in times:
            query = query.replace(f"%({name})s", f"%%({name})s")
        repeated[key] = _without_values(driver, query, others)
    return repeated[key]


def _without_values(driver: Any, query: Any, parameters: Any) -> Any:
    """Copies a statement's parameters to the table, and returns one that refers to them."""
    if not parameters:
        return query if parameters is None else query % ()
    table = _tables[driver]
    transformer = Transformer(driver)

    def reference(value: object) -> str:
        if value is None:
            return "NULL"
        dumper = transformer.get_dumper(value, PyFormat.TEXT)
        text = str(dumper.dump(value) or b"", "utf-8")
        table.rows, table.size = table.rows + 1, table.size + len(text) + _ROW_BYTES
        copy.write_row((table.rows, text))
        known = driver.adapters.types.get(dumper.oid)
        type_name = known.name if known else "text"
        if isinstance(value, list):
            type_name += "[]"
        return table.reference.format(table.rows, type_name)

    with (
        psycopg.Cursor(driver) as cursor,
        cursor.copy("COPY pg_temp.parameters FROM STDIN") as copy,
    ):
        if isinstance(parameters, Mapping):
            return query % {name: reference(value) for name, value in parameters.items()}
        return query % tuple(map(reference, parameters))
