"""The newest state in memory: one cache for execution, and a small one for the event loop."""

from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from twinledger.core.ledger.state import StateView
from twinledger.server.storage.chain.reader import ChainReader

RECORDS_MAX: Final = 4096

GENERATION_BYTES: Final = 16 << 20
"""The cache holds two generations, each of this size and one record more."""
_ENTRY_BYTES: Final = 160
"""The memory of a cached record besides its key and value."""


class ParentState:
    """Execution's StateReader. Only for the thread that applies blocks.

    Another thread could read a record, be overtaken by a block, and then cache the old value.

    Records, and the absence of records, enter the young generation when they are read or written.
    When that is full it becomes the old one, and what was not used since the last time is dropped.
    A few tallies are kept too, because every block asks which rules its twins' owners accepted.
    """

    def __init__(self, chain: ChainReader, generation_bytes: int = GENERATION_BYTES) -> None:
        self.seen: Final = chain.seen
        self.keys_after: Final = chain.keys_after
        self.tree_page: Final = chain.trees.tree_page
        self._chain = chain
        self._generation_bytes = generation_bytes
        self._young: dict[bytes, bytes | None] = {}
        self._old: dict[bytes, bytes | None] = {}
        self._young_bytes = 0
        self._tallies: dict[bytes, int] = {}

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        if key in self._young:
            return self._young[key]
        value = self._old.pop(key) if key in self._old else self._chain.get(key)
        self._young[key] = value
        self._count(len(key) + len(value or b"") + _ENTRY_BYTES)
        return value

    def tally(self, key: bytes) -> int:
        """Returns the count at a key of the tallies."""
        count = self._tallies.get(key)
        if count is None:
            if len(self._tallies) >= RECORDS_MAX:
                self._tallies = {}
            count = self._tallies[key] = self._chain.tally(key)
        return count

    def advance(self, writes: Mapping[bytes, bytes | None], tallies: Mapping[bytes, int]) -> None:
        """Takes the writes and the counts of a block, once they are stored."""
        for key in tallies.keys() & self._tallies.keys():
            self._tallies[key] = tallies[key]
        for key, value in writes.items():
            young = self._young
            replaced = len(young[key] or b"") if key in young else -len(key) - _ENTRY_BYTES
            young[key] = value  # hides the old generation's value, and outlives it
            if grown := len(value or b"") - replaced:
                self._count(grown)

    def _count(self, added_bytes: int) -> None:
        self._young_bytes += added_bytes
        if self._young_bytes > self._generation_bytes:
            self._old = self._young
            self._young = {}
            self._young_bytes = 0


class NewestState:
    """The newest state, of which a record is read from the disk again only when a block changes it.

    A record is not remembered while its block is being written, so a read never returns an older
    value than the disk has: a revocation takes effect at once. Any thread may read.
    """

    def __init__(self, stored: StateView) -> None:
        """Remembers nothing yet."""
        self._stored = stored
        self._memory: tuple[dict[bytes, bytes | None], Container[bytes]] = {}, ()
        """The records, and the keys that are being written. Replaced as one."""

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        records, changing = self._memory  # if a write begins meanwhile, these are never used again
        if key in records:
            return records[key]
        value = self._stored.get(key)
        if len(records) < RECORDS_MAX and key not in changing:
            records[key] = value
        return value

    @contextmanager
    def changing(self, writes: Mapping[bytes, bytes | None]) -> Iterator[None]:
        """Forgets the keys that the caller is about to write, and all records if it is full."""
        previous, _ = self._memory
        records = previous.copy() if len(previous) < RECORDS_MAX else {}
        for key in records.keys() & writes.keys():
            del records[key]
        self._memory = records, writes
        try:
            yield
        finally:
            self._memory = records, ()
