"""A simulated disk: durable data, unsynced writes, and what a crash leaves of them.

Fault model: a write is one atomic, checksummed record. Synced records survive everything but
corruption. Of the records written since the last sync, a power cut keeps a random prefix and may
tear the next one; a failed sync keeps any subset. Recovery accepts records up to the first that is
incomplete, so nothing after a hole is trusted. A marker in a second file holds the last synced
entry and the number of synced writes: a store that is behind its marker has lost acknowledged data.
"""

from random import Random
from typing import NamedTuple

from twinledger.consensus import HardState, Index, Persist, Snapshot, Term
from twinledger.simulation.journal import Journal
from twinledger.simulation.randomness import happens


class StoreDamagedError(Exception):
    """The store lost or altered acknowledged data: its node must not vote."""


class DiskFullError(Exception):
    """No space is left: the write did not happen."""


class Mark(NamedTuple):
    """The minimum that the store must hold, kept in a separate file."""

    last: int
    hash: bytes
    writes: int
    """The number of synced writes. It detects a lost vote, which leaves no entry behind."""


class Disk:
    """One node's disk."""

    __slots__ = (
        "_marker",
        "_pending",
        "_tail",
        "commit",
        "full",
        "hard_state",
        "journal",
        "lost",
        "sync_fails",
        "writes",
        "written",
    )

    def __init__(self) -> None:
        """Starts in the state that `node init` leaves."""
        self.hard_state = HardState(Term(0), None)
        self.commit = Index(0)
        self.journal = Journal()
        """The durable log."""
        self.written = Journal()
        """The log including unsynced writes."""
        self.lost = False
        """Whether a loss of acknowledged data was ever detected. Never reset."""
        self.full = False
        self.sync_fails = False
        self._pending: list[Persist] = []
        self._tail: list[tuple[Persist, bool]] = []
        self.writes = 0
        """How many writes the store has seen that needed a sync."""
        self._marker = Mark(0, self.journal.base_hash, 0)

    def write(self, persist: Persist) -> None:
        """Writes a record without syncing it.

        Raises:
            DiskFullError: nothing was written.
        """
        if self.full and persist.must_sync:
            raise DiskFullError("no space is left")
        self._pending.append(persist)
        _change(self.written, persist)

    def sync(self, sequence: int) -> None:
        """Makes every record up to this sequence number durable."""
        count = 0
        for persist in self._pending:
            if persist.sequence > sequence:
                break
            self._keep(persist)
            count += 1
        del self._pending[:count]
        self._mark()

    def cut(self, random: Random, torn: float) -> None:
        """Cuts the power: a prefix of the unsynced records survives, and the next may be torn."""
        surviving = random.randint(0, len(self._pending))
        self._tail = [(persist, True) for persist in self._pending[:surviving]]
        if surviving < len(self._pending) and happens(random, torn):
            self._tail.append((self._pending[surviving], False))
        self._pending.clear()

    def fail(self, random: Random) -> None:
        """Fails a sync: the kernel drops any of the records, and a retry would report success."""
        self._tail = [(persist, happens(random, 0.5)) for persist in self._pending]
        self._pending.clear()

    def flip(self, index: int) -> None:
        """Flips a bit of a durable entry."""
        self.journal.damaged.add(index)

    def lose(self) -> None:
        """Loses the store's files, but not the marker."""
        self.put_back(Disk())

    def image(self) -> "Disk":
        """Returns a copy of the store as it is."""
        copy = Disk()
        copy.put_back(self)
        return copy

    def put_back(self, other: "Disk") -> None:
        """Replaces the store's files with those of another disk, but keeps the marker."""
        self.journal = Journal()
        self.journal.copy_from(other.journal)
        self.hard_state, self.commit = other.hard_state, other.commit
        self.writes = other.writes

    def recover(self) -> None:
        """Opens the store after a crash.

        Raises:
            StoreDamagedError: acknowledged data is missing or altered.
        """
        self.lost |= self.corrupt
        self._check_acknowledged()
        for persist, whole in self._tail:
            if not whole:
                break
            self._keep(persist)
        self._tail = []
        self._mark()
        self.written.copy_from(self.journal)

    def _mark(self) -> None:
        last = self.journal.last_index()
        self._marker = Mark(last, self.journal.hash(last), self.writes)

    def compact(self, index: int, snapshot: Snapshot) -> None:
        """Stores a snapshot durably, then drops the log up to `index`, which it covers."""
        for journal in (self.journal, self.written):
            journal.compact(index)
            journal.newest_snapshot = snapshot

    def install(self, snapshot: Snapshot) -> None:
        """Replaces the log with a snapshot, durably."""
        for journal in (self.journal, self.written):
            journal.restart_at(snapshot)
        self._pending.clear()
        self.commit = snapshot.index
        self._marker = Mark(snapshot.index, snapshot.hash, self.writes)

    @property
    def corrupt(self) -> bool:
        """Whether the store has lost acknowledged data, detected or not."""
        mark = self._marker
        whole = self.journal.holds(mark.last, mark.hash) and self.writes >= mark.writes
        return bool(self.journal.damaged) or not whole

    def _check_acknowledged(self) -> None:
        mark = self._marker
        if self.journal.damaged:
            raise StoreDamagedError("an entry of the log does not match its checksum")
        if not self.journal.holds(mark.last, mark.hash):
            raise StoreDamagedError("the log is shorter than what it acknowledged")
        if self.writes < mark.writes:
            raise StoreDamagedError("the store lost what it acknowledged: it has seen fewer writes")

    def _keep(self, persist: Persist) -> None:
        _change(self.journal, persist)
        self.commit = max(self.commit, persist.commit)
        self.writes += persist.must_sync
        if persist.hard_state is not None:
            self.hard_state = persist.hard_state


def _change(journal: Journal, persist: Persist) -> None:
    if persist.truncate_from is not None:
        journal.truncate(persist.truncate_from)
    if persist.entries:
        journal.append(persist.entries)
