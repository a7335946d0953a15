"""Finds the covered heights, and the records of one.

Every query takes a few steps in the index for each key, however many versions the key has.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, func, select

from twinledger.mirror.database.connecting import driver_of, is_sqlite, refuse_when_late
from twinledger.mirror.database.schema import blocks, version_ranges

PAGE_KEYS: Final = 500
AFTER_ALL_KEYS: Final = b"\xff"  # keys are ASCII
AFTER_ALL_HEIGHTS: Final = 1 << 62

_KEYS: Final = f"""
    WITH RECURSIVE walk(key) AS (
        SELECT (SELECT key FROM record_versions WHERE key >= ? ORDER BY key LIMIT 1)
        UNION ALL
        SELECT (SELECT v.key FROM record_versions v WHERE v.key > walk.key ORDER BY v.key LIMIT 1)
        FROM walk WHERE walk.key < ?)
    SELECT key FROM walk WHERE key < ? LIMIT {PAGE_KEYS}"""
_OF_KEY: Final = "FROM record_versions v WHERE v.key = wanted.key AND height BETWEEN ? AND ?"
_VALUE: Final = f"(SELECT value {_OF_KEY} ORDER BY height DESC LIMIT 1)"
_WRITTEN: Final = f"(SELECT height {_OF_KEY} ORDER BY height DESC LIMIT 1)"
_REPLACED: Final = f"(SELECT height {_OF_KEY} ORDER BY height LIMIT 1)"


class Version(NamedTuple):
    """A key's value, or None if it is absent, from the height `since` to just before `until`."""

    key: bytes
    value: bytes | None
    since: int
    until: int


def covered_ranges(connection: Connection) -> list[range]:
    """Returns the heights whose state can be put together, ascending."""
    query = select(version_ranges).order_by(version_ranges.c.first_height)
    return [range(first, last + 1) for first, last in connection.execute(query)]


def gaps(connection: Connection) -> list[range]:
    """Returns the heights of stored blocks that are not covered, ascending.

    Each gap begins at 0 or directly after a covered height.
    """
    size = connection.scalar(select(func.coalesce(func.max(blocks.c.height) + 1, 0))) or 0
    covered = covered_ranges(connection)
    starts, stops = [0, *(it.stop for it in covered)], [*(it.start for it in covered), size]
    return [gap for gap in map(range, starts, stops) if gap]


def key_pages(
    connection: Connection, start: bytes = b"", stop: bytes = AFTER_ALL_KEYS
) -> Iterator[list[bytes]]:
    """Yields the keys from `start` to before `stop` that have a version at any height, in order."""
    while page := [key for (key,) in _rows(connection, _KEYS, (start, stop, stop))]:
        yield page
        if len(page) < PAGE_KEYS:
            return
        start = page[-1] + b"\0"


def values_at(
    connection: Connection, keys: Sequence[bytes], covered: range, height: int
) -> dict[bytes, bytes | None]:
    """Returns the values of at most `PAGE_KEYS` keys at a height of a covered range."""
    return dict(_for_keys(connection, keys, _VALUE, (covered.start, height)))


def versions_at(
    connection: Connection, keys: Sequence[bytes], covered: range, height: int
) -> list[Version]:
    """Returns the same with the heights in that range at which each value holds."""
    columns = f"{_VALUE}, coalesce({_WRITTEN}, ?), coalesce({_REPLACED}, ?)"
    earlier, later = (covered.start, height), (height + 1, covered.stop - 1)
    bounds = (*earlier, *earlier, covered.start, *later, covered.stop)
    return list(map(Version._make, _for_keys(connection, keys, columns, bounds)))


class PastState:
    """A `SortedState` at a covered height. Nothing has verified what it returns."""

    def __init__(self, connection: Connection, covered: range, height: int) -> None:
        """`covered` is the range that has the height."""
        self._connection, self._covered, self._height = connection, covered, height

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        return values_at(self._connection, [key], self._covered, self._height)[key]

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        for keys in key_pages(self._connection, prefix, prefix + AFTER_ALL_KEYS):
            values = values_at(self._connection, keys, self._covered, self._height)
            yield from [(key, raw) for key in keys if (raw := values[key]) is not None]


def _for_keys(
    connection: Connection, keys: Sequence[bytes], columns: str, bounds: tuple[int, ...]
) -> Sequence[Any]:
    wanted: tuple[Any, ...]
    if is_sqlite(connection):
        source, wanted = "VALUES " + ", ".join(["(?)"] * len(keys)), tuple(keys)
    else:
        source, wanted = "SELECT unnest(?::bytea[])", (list(keys),)
    query = f"WITH wanted(key) AS ({source}) SELECT key, {columns} FROM wanted"
    return _rows(connection, query, (*wanted, *bounds))


def _rows(connection: Connection, query: str, parameters: tuple[Any, ...]) -> Sequence[Any]:
    statement = query if is_sqlite(connection) else query.replace("?", "%s")
    refuse_when_late(connection)
    rows: list[Any] = driver_of(connection).execute(statement, parameters).fetchall()
    return rows
