"""Remembers the few records that are read for every call: identities and the consortium."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from twinledger.ledger.state import StateView

RECORDS_MAX: Final = 4096


class NewestState:
    """The newest state, of which each record is read from the disk once between two blocks.

    Nothing is remembered across or during the write of a block, so a read never returns an older
    value than the disk has: a revocation takes effect at once. Any thread may read.
    """

    def __init__(self, stored: StateView) -> None:
        """Remembers nothing yet."""
        self._stored = stored
        self._records: dict[bytes, bytes | None] | None = {}

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        records = self._records  # if a write begins meanwhile, this one is never used again
        if records is not None and key in records:
            return records[key]
        value = self._stored.get(key)
        if records is not None and len(records) < RECORDS_MAX:
            records[key] = value
        return value

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Forgets everything, and remembers nothing while the caller changes the stored state."""
        self._records = None
        try:
            yield
        finally:
            self._records = {}
