"""Writes many rows at once through the drivers, several times as fast as through SQLAlchemy."""
# ruff: noqa: S608 - only the names of the schema's tables and columns become part of a statement

from collections.abc import Iterable, Sequence
from functools import cache
from itertools import chain
from typing import Any, Final

from sqlalchemy import Column, Connection, Table

from twinledger.mirror.database.connecting import driver_of, is_sqlite
from twinledger.mirror.database.schema import Values

_STAGED_ROWS_MIN: Final = 50
"""From here on, it pays to copy rows into a temporary table and merge that."""
_ROWS_IN_A_STATEMENT: Final = 50
_POSTGRESQL_TYPES: Final = {
    "BigInteger": "int8",
    "Boolean": "bool",
    "Double": "float8",
    "Integer": "int4",
    "LargeBinary": "bytea",
    "Text": "text",
}


def insert(connection: Connection, table: Table, rows: Sequence[Values]) -> None:
    """Adds rows whose keys are new."""
    if not rows:
        return
    if is_sqlite(connection):
        _insert_into_sqlite(connection, table, rows)
    else:
        _copy(connection, table, table.name, rows)


def upsert(connection: Connection, table: Table, rows: Sequence[Values]) -> None:
    """Adds or replaces rows. No key may occur twice among them."""
    if not rows:
        return
    replacing = _upsert_clause(table)
    if is_sqlite(connection):
        _insert_into_sqlite(connection, table, rows, replacing)
        return
    if len(rows) < _STAGED_ROWS_MIN:
        _execute_many(connection, f"{_insertion(table)} {replacing}", rows)
        return
    staged = f"staged_{table.name}"
    driver = driver_of(connection)
    driver.execute(f"CREATE TEMPORARY TABLE IF NOT EXISTS {staged} (LIKE {table.name})")
    _copy(connection, table, staged, rows)
    driver.execute(
        f"INSERT INTO {table.name} SELECT * FROM {staged} {replacing}; TRUNCATE {staged}"
    )


def add_counts(connection: Connection, table: Table, rows: Sequence[Values]) -> None:
    """Adds to the column `count` of rows and sets their others. Missing rows are created."""
    others = (
        column.name for column in table.columns if not column.primary_key and column.name != "count"
    )
    adding = f"DO UPDATE SET count = {table.name}.count + excluded.count"
    adding += "".join(f', "{name}" = excluded."{name}"' for name in others)
    statement = f"{_insertion(table)} ON CONFLICT ({_names(table.primary_key)}) {adding}"
    _execute_many(connection, statement, rows)


def delete(connection: Connection, table: Table, keys: Sequence[Values]) -> None:
    """Removes the rows whose keys begin with any of these, which have one length."""
    if keys:
        leading = list(table.primary_key)[: len(keys[0])]
        condition = " AND ".join(f'"{column.name}" = ?' for column in leading) or "TRUE"
        _execute_many(connection, f"DELETE FROM {table.name} WHERE {condition}", keys)


def rows_by_key(connection: Connection, table: Table, keys: Sequence[Values]) -> list[Values]:
    """Returns the rows that have these keys, with one step in the index for each."""
    driver = driver_of(connection)
    key = list(table.primary_key)
    query = f"SELECT {_names(table.columns)} FROM {table.name} WHERE ({_names(key)}) ="
    if is_sqlite(connection):
        return _rows_from_sqlite(connection, table, keys)
    arrays = ", ".join(f"%s::{_POSTGRESQL_TYPES[type(column.type).__name__]}[]" for column in key)
    wanted = ", ".join(f'k."{column.name}"' for column in key)
    # The limit keeps the planner from joining the keys with the whole table.
    lookups = f"unnest({arrays}) k({_names(key)}), LATERAL ({query} ({wanted}) LIMIT 1) r"
    columns = [[key_values[index] for key_values in keys] for index in range(len(key))]
    return list(driver.execute(f"SELECT r.* FROM {lookups}", columns))


def _rows_from_sqlite(connection: Connection, table: Table, keys: Sequence[Values]) -> list[Values]:
    key = list(table.primary_key)
    rows = list[Values]()
    columns = ", ".join(f'r."{column.name}"' for column in table.columns)
    equal = " AND ".join(f'r."{column.name}" = k.column{at}' for at, column in enumerate(key, 1))
    for first in range(0, len(keys), _ROWS_IN_A_STATEMENT):
        part = keys[first : first + _ROWS_IN_A_STATEMENT]
        values = ",".join([f"({','.join('?' * len(key))})"] * len(part))
        query = f"SELECT {columns} FROM (VALUES {values}) k CROSS JOIN {table.name} r ON {equal}"
        rows += driver_of(connection).execute(query, list(chain.from_iterable(part)))
    return rows


def first_row(connection: Connection, query: str, parameters: Values) -> Values | None:
    """Returns the first row of a query that is run very often. It has ? for each parameter."""
    statement = query if is_sqlite(connection) else query.replace("?", "%s")
    rows: list[Values] = driver_of(connection).execute(statement, parameters).fetchall()
    return rows[0] if rows else None


def all_rows(connection: Connection, query: str, *parameters: object) -> list[Any]:
    """Returns all rows of such a query."""
    statement = query if is_sqlite(connection) else query.replace("?", "%s")
    return list(driver_of(connection).execute(statement, parameters).fetchall())


def _insert_into_sqlite(
    connection: Connection, table: Table, rows: Sequence[Values], replacing: str = ""
) -> None:
    """Inserts many rows with each statement, and avoids the values that are slow to bind.

    The driver looks for an adapter for each None and each `bytes`, but not for a `bytearray`.
    """
    driver = driver_of(connection)
    size = _ROWS_IN_A_STATEMENT
    start = _insertion(table).rpartition(" (")[0]
    whole = len(rows) - len(rows) % size
    for first in range(0, whole, size):
        marks = []
        parameter_columns = list[Iterable[Any]]()
        for column in zip(*rows[first : first + size], strict=True):
            if column[0] is None and column.count(None) == size:
                marks.append("NULL")
            else:
                is_binary = type(column[0]) is bytes and None not in column
                marks.append("?")
                parameter_columns.append(map(bytearray, column) if is_binary else column)
        row = f"({','.join(marks)})"
        parameters = zip(*parameter_columns, strict=True)
        if table.indexes and replacing:  # one statement would journal many scattered pages
            driver.executemany(f"{start} {row} {replacing}", parameters)
        else:
            statement = f"{start} {','.join([row] * size)} {replacing}"
            driver.execute(statement, list(chain.from_iterable(parameters)))
    _execute_many(connection, f"{_insertion(table)} {replacing}", rows[whole:])


@cache
def _upsert_clause(table: Table) -> str:
    others = (column.name for column in table.columns if not column.primary_key)
    assignments = ", ".join(f'"{name}" = excluded."{name}"' for name in others)
    action = f"UPDATE SET {assignments}" if assignments else "NOTHING"
    return f"ON CONFLICT ({_names(table.primary_key)}) DO {action}"


@cache
def _insertion(table: Table) -> str:
    marks = ", ".join("?" * len(table.columns))
    return f"INSERT INTO {table.name} ({_names(table.columns)}) VALUES ({marks})"


def _names(columns: Iterable[Column[Any]]) -> str:
    return ", ".join(f'"{column.name}"' for column in columns)


def _execute_many(connection: Connection, statement: str, rows: Sequence[Values]) -> None:
    if not rows:
        return
    if is_sqlite(connection):
        driver_of(connection).executemany(statement, rows).close()
    else:
        with driver_of(connection).cursor() as cursor:
            cursor.executemany(statement.replace("?", "%s"), rows)


def _copy(connection: Connection, table: Table, target: str, rows: Sequence[Values]) -> None:
    statement = f"COPY {target} ({_names(table.columns)}) FROM STDIN (FORMAT BINARY)"
    with driver_of(connection).cursor() as cursor, cursor.copy(statement) as copy:
        copy.set_types([_POSTGRESQL_TYPES[type(column.type).__name__] for column in table.columns])
        for row in rows:
            copy.write_row(row)
