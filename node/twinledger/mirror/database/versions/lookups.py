"""Finds the heights that stored versions cover, and the records at one such height.

Every query takes a few steps in the index for each key, however many versions the key has.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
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


def range_with(connection: Connection, height: int) -> range:
    """Returns the covered range that has a height, or an empty one."""
    return next((heights for heights in covered_ranges(connection) if height in heights), range(0))


def gaps(connection: Connection) -> list[range]:
    """Returns the heights of stored blocks that are not covered, ascending.

    Each gap begins at 0 or directly after a covered height.
    """
    size = connection.scalar(select(func.coalesce(func.max(blocks.c.height) + 1, 0))) or 0
    covered = covered_ranges(connection)
    starts = [0, *(heights.stop for heights in covered)]
    stops = [*(heights.start for heights in covered), size]
    return [gap for gap in map(range, starts, stops, strict=False) if gap]


def checkpoint_height(connection: Connection, covered: range, height: int) -> int:
    """Returns the last checkpoint up to a height, or else the first height of its range."""
    query = "SELECT max(height) FROM version_checkpoints WHERE height BETWEEN ? AND ?"
    return int(query_rows(connection, query, (covered.start, height))[0][0] or covered.start)


def pages_of[Item](items: Iterable[Item]) -> Iterator[list[Item]]:
    """Yields items in lists of at most `PAGE_KEYS`."""
    rest = iter(items)
    return iter(lambda: list(islice(rest, PAGE_KEYS)), [])


def key_pages(
    connection: Connection, start: bytes = b"", stop: bytes = AFTER_ALL_KEYS
) -> Iterator[list[bytes]]:
    """Yields the keys from `start` to before `stop` that have a version at any height, in order."""
    while page := [key for (key,) in query_rows(connection, _KEYS, (start, stop, stop))]:
        yield page
        if len(page) < PAGE_KEYS:
            return
        start = page[-1] + b"\0"


def values_at(
    connection: Connection, keys: Sequence[bytes], covered: range, height: int
) -> dict[bytes, bytes | None]:
    """Returns the values of at most `PAGE_KEYS` keys at a height of a covered range."""
    query = f"SELECT key, {_VALUE} FROM wanted"
    return dict(for_keys(connection, keys, query, (covered.start, height)))


def heights_of_rows(
    connection: Connection, keys: Sequence[bytes], covered: range, height: int
) -> dict[bytes, int | None]:
    """Returns the heights of the rows that `values_at` reads."""
    query = f"SELECT key, {_WRITTEN} FROM wanted"
    return dict(for_keys(connection, keys, query, (covered.start, height)))


def first_rows(connection: Connection, keys: Sequence[bytes], heights: range) -> dict[bytes, int]:
    """Returns the height of each key's first row among `heights`, or else their end."""
    query = f"SELECT key, coalesce({_REPLACED}, ?) FROM wanted"
    return dict(for_keys(connection, keys, query, (heights.start, heights.stop - 1, heights.stop)))


def versions_at(
    connection: Connection, keys: Sequence[bytes], covered: range, height: int
) -> list[Version]:
    """Returns the values with the heights in that range at which each is the newest row."""
    query = f"SELECT key, {_VALUE}, coalesce({_WRITTEN}, ?), coalesce({_REPLACED}, ?) FROM wanted"
    earlier = (covered.start, height)
    later = (height + 1, covered.stop - 1)
    bounds = (*earlier, *earlier, covered.start, *later, covered.stop)
    return list(map(Version._make, for_keys(connection, keys, query, bounds)))


class RowState:
    """A `SortedState` at a covered height, without passing versions. Nothing has verified it.

    So series and totals may be older, and so may a twin's version and hashes. Rights are exact.
    """

    def __init__(self, connection: Connection, covered: range, height: int) -> None:
        """`covered` is the range that has the height."""
        self._connection = connection
        self._covered = covered
        self._height = height

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        return values_at(self._connection, [key], self._covered, self._height)[key]

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        for keys in key_pages(self._connection, prefix, prefix + AFTER_ALL_KEYS):
            values = values_at(self._connection, keys, self._covered, self._height)
            yield from [(key, raw) for key in keys if (raw := values[key]) is not None]


def for_keys(
    connection: Connection, keys: Sequence[bytes], query: str, bounds: tuple[int, ...]
) -> Sequence[Any]:
    """Returns the rows of a query of the table ``wanted``, which has at most `PAGE_KEYS` keys."""
    if not keys:
        return ()
    wanted: tuple[Any, ...]
    if is_sqlite(connection):
        source = "VALUES " + ", ".join(["(?)"] * len(keys))
        wanted = (*map(bytearray, keys),)
    else:
        source = "SELECT unnest(?::bytea[])"
        wanted = (list(keys),)
    return query_rows(connection, f"WITH wanted(key) AS ({source}) {query}", (*wanted, *bounds))


def query_rows(connection: Connection, query: str, parameters: tuple[Any, ...]) -> Sequence[Any]:
    """Returns the rows of a query that has ? for each parameter."""
    statement = query if is_sqlite(connection) else query.replace("?", "%s")
    refuse_when_late(connection)
    rows: list[Any] = driver_of(connection).execute(statement, parameters).fetchall()
    return rows
