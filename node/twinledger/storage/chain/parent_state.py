"""The state that the next block is executed on, with the recently used records in memory."""

from collections.abc import Mapping
from typing import Final

from twinledger.storage.chain.reader import ChainReader

GENERATION_BYTES: Final = 16 << 20
"""The cache holds two generations, each of this size and one record more."""
_ENTRY_BYTES: Final = 160
"""The memory of a cached record besides its key and value."""


class ParentState:
    """Execution's StateReader. Only for the thread that applies blocks.

    Another thread could read a record, be overtaken by a block, and then cache the old value.

    Records, and the absence of records, enter the young generation when they are read or written.
    When that is full it becomes the old one, and what was not used since the last time is dropped.
    """

    def __init__(self, chain: ChainReader, generation_bytes: int = GENERATION_BYTES) -> None:
        self.seen: Final = chain.seen
        self.tally: Final = chain.tally
        self.tree_page: Final = chain.trees.tree_page
        self._chain = chain
        self._generation_bytes = generation_bytes
        self._young: dict[bytes, bytes | None] = {}
        self._old: dict[bytes, bytes | None] = {}
        self._young_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        if key in self._young:
            return self._young[key]
        value = self._old.pop(key) if key in self._old else self._chain.get(key)
        self._young[key] = value
        self._count(len(key) + len(value or b"") + _ENTRY_BYTES)
        return value

    def advance(self, writes: Mapping[bytes, bytes | None]) -> None:
        """Takes the writes of a block, once they are stored."""
        for key, value in writes.items():
            young = self._young
            replaced = len(young[key] or b"") if key in young else -len(key) - _ENTRY_BYTES
            young[key] = value  # hides the old generation's value, and outlives it
            if grown := len(value or b"") - replaced:
                self._count(grown)

    def _count(self, added_bytes: int) -> None:
        self._young_bytes += added_bytes
        if self._young_bytes > self._generation_bytes:
            self._old, self._young, self._young_bytes = self._young, {}, 0
