"""A node's log as a store keeps it: one contiguous run of entries above a base.

One instance is the core's LogReader over the durable entries; another also holds unsynced writes.
"""

from collections.abc import Iterable
from typing import Final

from twinledger.consensus import Entry, Index, Snapshot, Term
from twinledger.simulation.errors import InvariantBroken

GENESIS_HASH: Final = b"\x00" * 32


class Journal:
    """Entries `base + 1 .. last_index()`, their base's term and hash, and maybe a snapshot."""

    __slots__ = ("_entries", "base", "base_hash", "base_term", "damaged", "newest_snapshot")

    def __init__(self) -> None:
        """Starts empty, as after genesis."""
        self._entries: list[Entry] = []
        self.base = 0
        self.base_term = Term(0)
        self.base_hash = GENESIS_HASH
        self.newest_snapshot: Snapshot | None = None
        self.damaged: set[int] = set()
        """Indexes whose bytes no longer match their checksum."""

    # The LogReader interface.

    def first_index(self) -> Index:
        """Returns the lowest index still kept."""
        return Index(self.base + 1)

    def last_index(self) -> Index:
        """Returns the highest index."""
        return Index(self.base + len(self._entries))

    def term(self, index: int) -> Term:
        """Returns the term at an index that is kept, or at the base."""
        return self.base_term if index == self.base else self.entry(index).term

    def hash(self, index: int) -> bytes:
        """Returns the rolling hash at an index that is kept, or at the base."""
        return self.base_hash if index == self.base else self.entry(index).hash

    def entries(self, low: int, high: int, max_bytes: int) -> tuple[Entry, ...]:
        """Returns entries of low <= index < high: at least one, then up to max_bytes.

        Raises:
            DamagedEntryError: bytes that were to be read do not match their checksum.
        """
        self.entry(low)
        self.entry(high - 1)
        taken: list[Entry] = []
        size = 0
        for index in range(low, high):
            entry = self._entries[index - self.base - 1]
            size += entry.size
            if taken and size > max_bytes:
                break
            if index in self.damaged:
                raise DamagedEntryError(f"entry {index} does not match its checksum")
            taken.append(entry)
        return tuple(taken)

    def snapshot(self) -> Snapshot | None:
        """Returns the newest snapshot, if any."""
        return self.newest_snapshot

    # Operations of the store.

    def entry(self, index: int) -> Entry:
        """Returns one entry.

        Raises:
            InvariantBroken: the index is not in the log, so the caller must not ask for it.
        """
        position = index - self.base - 1
        if not 0 <= position < len(self._entries):
            raise InvariantBroken("log reader contract", f"{index} was asked for and is not kept")
        return self._entries[position]

    @property
    def all_entries(self) -> list[Entry]:
        """All entries above the base. Must not be modified."""
        return self._entries

    def holds(self, index: int, entry_hash: bytes) -> bool:
        """Returns whether the log, compacted part included, has this content up to `index`."""
        if index <= self.base:
            return index < self.base or entry_hash == self.base_hash
        position = index - self.base - 1
        return position < len(self._entries) and self._entries[position].hash == entry_hash

    def truncate(self, index: int) -> None:
        """Deletes the entry at `index` and all above it."""
        del self._entries[max(0, index - self.base - 1) :]
        self.damaged = {damaged_index for damaged_index in self.damaged if damaged_index < index}

    def append(self, entries: Iterable[Entry]) -> None:
        """Appends entries."""
        self._entries.extend(entries)

    def compact(self, index: int) -> None:
        """Drops all entries up to `index`, which becomes the base."""
        term = self.term(index)
        entry_hash = self.hash(index)
        del self._entries[: index - self.base]
        self.base = index
        self.base_term = term
        self.base_hash = entry_hash
        self.damaged = {damaged_index for damaged_index in self.damaged if damaged_index > index}

    def restart_at(self, snapshot: Snapshot) -> None:
        """Replaces the log with a snapshot."""
        self._entries.clear()
        self.base = snapshot.index
        self.base_term = snapshot.term
        self.base_hash = snapshot.hash
        self.newest_snapshot = snapshot

    def copy_from(self, other: "Journal") -> None:
        """Copies another journal's content."""
        self._entries[:] = other.all_entries
        self.base = other.base
        self.base_term = other.base_term
        self.base_hash = other.base_hash
        self.newest_snapshot = other.newest_snapshot


class DamagedEntryError(Exception):
    """A stored entry's bytes do not match their checksum."""
