"""The log as the core sees it: the driver's durable part and the tail kept in memory.

Invariants: applied <= applying <= min(commit, stable) and commit <= last. `stable` is the last
index that is durable here; `taken` is the last index that was handed to the driver to persist.
"""

from bisect import bisect_right
from itertools import pairwise
from typing import Protocol

from twinledger.consensus.errors import invariant
from twinledger.consensus.messages import Snapshot
from twinledger.consensus.types import Entry, Index, Term


class LogReader(Protocol):
    """The core's read access to the driver's store. Synchronous, and for durable entries only.

    The core reads only up to the last index that was reported as persisted. The driver may compact
    at any time, never above the applied index; the core sees `first_index` move.
    """

    def first_index(self) -> Index:
        """Returns the lowest index still kept; last_index() + 1 when none is. 1 at the start."""
        ...

    def last_index(self) -> Index:
        """Returns the highest durable index; first_index() - 1 when there is none."""
        ...

    def term(self, index: Index) -> Term:
        """Returns the term at first_index() - 1 <= index <= last_index(). Index 0 has term 0."""
        ...

    def hash(self, index: Index) -> bytes:
        """Returns the rolling hash, for the same range as `term`. Index 0 has the genesis hash."""
        ...

    def entries(self, low: Index, high: Index, max_bytes: int) -> tuple[Entry, ...]:
        """Returns entries of low <= index < high, in order: at least one, then up to max_bytes.

        The size of an entry is Entry.size.
        """
        ...

    def snapshot(self) -> Snapshot | None:
        """Returns the newest snapshot that this node can serve.

        May be None only while nothing is compacted: a node that has compacted its log or installed
        a snapshot must be able to bring others up to its first index.
        """
        ...


class Log:
    """A view of the driver's log, plus the entries that the driver has not synced yet.

    The tail may also hold durable entries, as a cache; it is contiguous and ends at `last_index`.
    """

    __slots__ = (
        "_max_cached_bytes",
        "_tail",
        "_tail_bytes",
        "_tail_first",
        "applied",
        "applying",
        "commit",
        "last_index",
        "reader",
        "stable",
        "taken",
        "truncated_from",
    )

    def __init__(
        self, reader: LogReader, commit: Index, applied: Index, max_cached_bytes: int
    ) -> None:
        last = reader.last_index()
        invariant(applied <= commit, "applied is ahead of commit")
        invariant(commit <= last, "the log ends below what was committed: it is damaged")
        invariant(reader.first_index() <= applied + 1, "the log begins above what was applied")
        self.reader = reader
        self.commit = commit
        self.applied = applied
        self.applying = applied
        self.last_index = last
        self.stable = last
        self.taken = last
        self.truncated_from: Index | None = None
        self._tail: list[Entry] = []
        self._tail_first = Index(last + 1)
        self._tail_bytes = 0
        self._max_cached_bytes = max_cached_bytes

    @property
    def first_index(self) -> Index:
        """The lowest index still kept."""
        return self.reader.first_index()

    @property
    def last_term(self) -> Term:
        """The term of the last entry."""
        return self._term(self.last_index)

    @property
    def last_hash(self) -> bytes:
        """The rolling hash of the last entry."""
        return self.hash(self.last_index)

    def term(self, index: Index) -> Term | None:
        """Returns the term at an index, or None if it is not there yet or not there any more."""
        if index > self.last_index:
            return None
        if index >= self._tail_first:
            return self._tail[index - self._tail_first].term
        return self.reader.term(index) if index >= self.reader.first_index() - 1 else None

    def hash(self, index: Index) -> bytes:
        """Returns the rolling hash at an index that is known."""
        if index >= self._tail_first:
            return self._tail[index - self._tail_first].hash
        return self.reader.hash(index)

    def _term(self, index: Index) -> Term:
        if index >= self._tail_first:
            return self._tail[index - self._tail_first].term
        return self.reader.term(index)

    def matches(self, index: Index, term: Term, content: bytes) -> bool:
        """Returns whether this log holds, at `index`, this term and this rolling hash."""
        return self.term(index) == term and self.hash(index) == content

    def entries(self, low: Index, high: Index, max_bytes: int) -> tuple[Entry, ...]:
        """Returns entries of low <= index < high: at least one if there is one, up to max_bytes."""
        if low >= high:
            return ()
        if low < self._tail_first:
            return self.reader.entries(low, min(high, self._tail_first), max_bytes)
        end = low - self._tail_first
        size = 0
        while end < high - self._tail_first:
            size += self._tail[end].size
            if size > max_bytes and end > low - self._tail_first:
                break
            end += 1
        return tuple(self._tail[low - self._tail_first : end])

    def first_conflict(self, entries: tuple[Entry, ...]) -> int:
        """Returns the position of the first entry that this log does not hold."""
        for position, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term, entry.hash):
                return position
        return len(entries)

    def last_index_of_term_at_most(self, term: Term, index: Index) -> Index:
        """Returns the highest index, not above `index`, whose term is at most `term`.

        If that entry is compacted, returns the index just below `first_index`. Terms never
        decrease, so a binary search suffices. Usually one entry is read, because the peer has
        already searched its own log.
        """
        floor = self.first_index - 1
        last = min(index, self.last_index)
        if last > floor and self._term(last) <= term:
            return last
        candidates = range(floor + 1, last + 1)
        count = bisect_right(candidates, term, key=lambda position: self._term(Index(position)))
        return min(index, Index(floor + count))

    def append(self, entries: tuple[Entry, ...]) -> None:
        """Appends entries that follow the last one."""
        for previous, following in pairwise(entries):
            invariant(following.index == previous.index + 1, "appended entries leave a gap")
        invariant(not entries or entries[0].index == self.last_index + 1, "append leaves a gap")
        self._tail.extend(entries)
        self.last_index = Index(self.last_index + len(entries))
        self._tail_bytes += sum(entry.size for entry in entries)

    def truncate(self, from_index: Index) -> None:
        """Removes the entry at this index and all above it."""
        invariant(from_index > self.commit, "a committed entry must never be truncated")
        if from_index <= self.taken:
            self.truncated_from = min(self.truncated_from or from_index, from_index)
        self._tail_first = min(self._tail_first, from_index)
        removed = self._tail[from_index - self._tail_first :]
        del self._tail[from_index - self._tail_first :]
        self._tail_bytes -= sum(entry.size for entry in removed)
        last = Index(from_index - 1)
        self.last_index = last
        self.taken, self.stable = min(self.taken, last), min(self.stable, last)

    def take_unstable(self) -> tuple[Index | None, tuple[Entry, ...]]:
        """Returns the truncation and the entries to persist, and marks them as handed over."""
        truncated_from, self.truncated_from = self.truncated_from, None
        entries = tuple(self._tail[self.taken + 1 - self._tail_first :])
        self.taken = self.last_index
        return truncated_from, entries

    @property
    def has_unstable(self) -> bool:
        """Whether `take_unstable` has anything."""
        return self.taken < self.last_index or self.truncated_from is not None

    def stable_to(self, index: Index) -> None:
        """Records that everything up to `index` is durable."""
        self.stable = max(self.stable, index)
        if self._tail_bytes > self._max_cached_bytes:
            self._evict()

    def _evict(self) -> None:
        """Evicts the oldest durable entries until half of the cache is free."""
        count = 0
        while count <= self.stable - self._tail_first and (
            self._tail_bytes > self._max_cached_bytes // 2
        ):
            self._tail_bytes -= self._tail[count].size
            count += 1
        del self._tail[:count]
        self._tail_first = Index(self._tail_first + count)

    def commit_to(self, index: Index) -> None:
        """Raises the commit index."""
        invariant(self.commit <= index, "commit must never go back")
        invariant(index <= self.last_index, "commit would pass the end of the log")
        self.commit = index

    @property
    def next_to_apply(self) -> Index:
        """The highest index that may be applied: committed, and durable here."""
        return min(self.commit, self.stable)

    @property
    def has_committed(self) -> bool:
        """Whether a page can be handed out: the previous one is applied and there is more."""
        return self.applying == self.applied and self.applying < self.next_to_apply

    def take_committed(self, max_bytes: int) -> tuple[Entry, ...]:
        """Returns the next page of entries to apply."""
        if not self.has_committed:
            return ()
        high = Index(self.next_to_apply + 1)
        page = self.entries(Index(self.applying + 1), high, max_bytes)
        self.applying = page[-1].index
        return page

    def applied_to(self, index: Index) -> None:
        """Records that everything up to `index` is applied."""
        invariant(self.applied <= index <= self.applying, "applied what was not handed out")
        self.applied = index

    def restore(self, snapshot: Snapshot) -> None:
        """Resets the log to an installed snapshot."""
        invariant(snapshot.index > self.commit, "a snapshot must never go back")
        self.commit = self.applied = self.applying = self.stable = self.taken = snapshot.index
        self.last_index = snapshot.index
        self.truncated_from = None
        self._tail = []
        self._tail_bytes = 0
        self._tail_first = Index(snapshot.index + 1)
