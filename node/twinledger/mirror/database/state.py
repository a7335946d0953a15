"""The agreed state, read from the table `records`."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from sqlalchemy import Connection, bindparam, select

from twinledger.core.twins.fleets import FLEETS
from twinledger.core.twins.models.records import COMPILED_MODELS
from twinledger.mirror.database.schema import records

_PAGE_RECORDS: Final = 500
_SHARED_RECORDS_CACHED: Final = 128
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


class SnapshotState(StoredState):
    """The state of a snapshot that nobody writes.

    Every decision on a twin needs its owner's fleet rules and perhaps its model, so those are kept.
    """

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection)
        self._shared = lru_cache(_SHARED_RECORDS_CACHED)(StoredState(connection).get)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        return self._shared(key) if key.startswith((FLEETS, COMPILED_MODELS)) else super().get(key)
