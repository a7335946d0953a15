"""Learns from the mirror's state which segments exist, and which series the member has lost."""

from collections.abc import Iterator
from concurrent.futures import Future, wait
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, is_holder
from twinledger.core.twins.private.days import DAYS, Day, SegmentEntry, day_key, split_day_key
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.summaries import summaries, unpack_keys
from twinledger.mirror.lake.holding import lost_slots
from twinledger.mirror.lake.keeping.work import WAIT_SECONDS, Work
from twinledger.mirror.lake.manifest import OF_DAY, DayId
from twinledger.mirror.lake.node_calls import NodeCalls

_SUMMARIES_MAX: Final = 2_000
_CALLS_MAX: Final = 4
_WAITING_MAX: Final = 10_000
"""While this many segments of a collection wait, no further day of it is listed."""
_JOB: Final = "list the segments of"


class Survey:
    """Keeps the manifest's lists of segments and of hidden slots up with the state.

    Attributes:
        height: The block up to which all lost slots are hidden; 0 before the first look.
    """

    def __init__(self, work: Work) -> None:
        self.height = 0
        self._work, self._manifest = work, work.store.manifest
        self._unlisted: dict[DayId, tuple[Day, int]] = {}
        """The record of each day that has more segments, and a height below all of these."""
        self._calls: dict[DayId, tuple[Day, Future[list[SegmentEntry]]]] = {}

    def look(self) -> None:
        """Reads the records that have changed."""
        work, manifest = self._work, self._manifest
        with work.reading() as connection:
            if work.seen.block_height == self.height:
                return
            with manifest.transaction():
                for key, raw in self._changes(connection):
                    if key.startswith(DAYS):
                        self._note_day(DayId(*split_day_key(key)), Day.decode(raw))
                    else:
                        self._note_collection(StoredState(connection), Collection.decode(raw))
                manifest.run(
                    "UPDATE lake SET block_height = ?, block_hash = ?, member = ?",
                    work.seen.block_height,
                    work.seen.block_hash,
                    work.member,
                )
                self._note_height(work.seen.block_height)
            self.height = work.seen.block_height

    def _changes(self, connection: Connection) -> Iterator[tuple[bytes, bytes]]:
        """Yields the collections and then the days that may have changed."""
        state = StoredState(connection)
        keys = set[bytes]()
        heights = range(self.height + 1, self._work.seen.block_height + 1)
        unknown = len(heights)
        if self.height and unknown <= _SUMMARIES_MAX:
            for summary in summaries(connection, heights):
                written = unpack_keys(summary.keys)
                keys.update([key for key in written if key.startswith((COLLECTIONS, DAYS))])
                unknown -= 1
        if unknown:
            yield from state.scan(COLLECTIONS)
            for collection in self._work.collections:
                yield from state.scan(day_key(collection, 0)[:-1])
        else:
            for key in sorted(keys, key=lambda key: key.startswith(DAYS)):
                yield key, state.get(key) or b""

    def _note_collection(self, state: StoredState, record: Collection) -> None:
        work = self._work
        manifest = self._manifest
        collection = record.id
        if not is_holder(record.readers, work.member):
            return
        work.collections[collection] = record
        for slot in lost_slots(state, record, work.member, manifest.revision(collection)):
            manifest.run("INSERT OR IGNORE INTO hidden VALUES (?, ?, 0)", collection, slot)
        manifest.run("REPLACE INTO collections VALUES (?, ?)", collection, record.revision)

    def _note_day(self, at: DayId, record: Day) -> None:
        work = self._work
        row = self._manifest.day(at)
        if not work.holds(at):
            return
        work.changed.add(at)
        if not row.digest:  # `mirror check --repair` has found damage
            work.store.to_retake.add(at)
        elif row.segments < record.segments:
            below = self._manifest.head.height if row.segments else record.first_height - 1
            _, below = self._unlisted.get(at, (record, max(below, self.height)))
            self._unlisted[at] = record, below

    def list_segments(self) -> bool:
        """Asks for the entries of a batch of days; returns whether any have come."""
        work, manifest = self._work, self._manifest
        if not self._unlisted:
            return False
        waiting = (
            "SELECT collection, count(*) FROM segments WHERE version IS NULL GROUP BY +collection"
        )
        counts = dict(manifest.run(waiting))
        started = []
        for at in sorted(
            self._unlisted, key=lambda day_id: ((_JOB, day_id) in work.failures, -day_id.day)
        ):
            if at in self._calls or len(self._calls) >= _CALLS_MAX:
                continue
            if not work.holds(at):
                del self._unlisted[at]
            elif work.may_try(_JOB, at) and counts.get(at.collection, 0) < _WAITING_MAX:
                record = self._unlisted[at][0]
                row = manifest.day(at)
                started.append(work.start(NodeCalls.entries, at, record, row.segments, row.digest))
                self._calls[at] = record, started[-1]
        wait(started, WAIT_SECONDS)
        done = [at for at, (_, call) in self._calls.items() if call.done()]
        for at in done:
            record, call = self._calls.pop(at)
            with work.attempt(_JOB, at):
                self._add(at, record, call.result())
        return bool(done)

    def _add(self, at: DayId, record: Day, entries: list[SegmentEntry]) -> None:
        manifest = self._manifest
        if not self._work.holds(at):
            return
        with manifest.transaction():
            if manifest.day(at).segments + len(entries) != record.segments:
                raise LedgerError(Code.ANSWER_UNPROVEN, "the segments are not those of their day")
            for entry in entries:
                known = entry.number, entry.origin.height, entry.origin.authors[0], entry.encode()
                manifest.insert("segments", (*at, *known, None, None, None))
            if not manifest.value(f"SELECT 1 FROM days WHERE {OF_DAY}", *at):
                manifest.insert("days", (*at, *manifest.day(at)))
            manifest.set_day(at, segments=record.segments, digest=record.digest)
        newest, _ = self._unlisted.pop(at)
        if newest.segments > record.segments:
            self._unlisted[at] = newest, record.height

    def note_progress(self) -> None:
        """Records the height up to which no segment waits."""
        if self.height:
            self._note_height(self.height)

    def _note_height(self, surveyed: int) -> None:
        waiting = self._manifest.value("SELECT min(height) FROM segments WHERE version IS NULL")
        unlisted = [below for _, below in self._unlisted.values()]
        height = min([waiting - 1 if waiting else surveyed, *unlisted])
        self._manifest.run("UPDATE lake SET height = ? WHERE height != ?", height, height)
