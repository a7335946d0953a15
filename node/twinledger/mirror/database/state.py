"""The agreed state, read from the table `records`."""

from collections.abc import Iterator
from typing import Final

from sqlalchemy import Connection, bindparam, select

from twinledger.mirror.database.schema import records

_PAGE_RECORDS: Final = 500
_GET: Final = select(records.c.value).where(records.c.key == bindparam("key"))
_PAGE: Final = (
    select(records.c.key, records.c.value)
    .where(records.c.key >= bindparam("start"), records.c.key < bindparam("stop"))
    .order_by(records.c.key)
    .limit(bindparam("count"))
)


class StoredState:
    """A `SortedState` at the height of a connection's snapshot."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        value: bytes | None = self._connection.scalar(_GET, {"key": key})
        return value

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        start, stop = prefix, prefix + b"\xff"  # keys are ASCII
        while True:
            bounds = {"start": start, "stop": stop, "count": _PAGE_RECORDS}
            page = self._connection.execute(_PAGE, bounds).all()
            yield from [(row.key, row.value) for row in page]
            if len(page) < _PAGE_RECORDS:
                return
            start = page[-1].key + b"\0"
