"""Keeps one store's episodes and alarms up to date with the readings, in bounded steps.

A step's transaction holds all its results, with the backlog and the height. After any failure the
keeper forgets what it knew, and goes on from the tables.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import Any, Final

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import news, readings, renewals, scans, troubles
from twinledger.mirror.episodes.alarm_rows import AlarmTable
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.room import Room
from twinledger.mirror.episodes.roster import Roster
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.stores import (
    Head,
    destroy_private,
    private_store,
    read_checked,
    read_head,
    write_checked,
)
from twinledger.mirror.episodes.tracks import Stale, Track
from twinledger.mirror.reading import hidden_parameters
from twinledger.mirror.reading.view import View

STEP_S = 0.3
"""The time for each part of a step that can be left for the next."""
_TRACKS_AT_ONCE: Final = 200
_TURNS: Final = 3
"""One turn in this many is shared equally among all tracks."""
_ALARMS_AT_ONCE: Final = 2_000

Write = Callable[[Callable[[Connection], None]], None]
"""Runs a function in one transaction of a store."""


@dataclass(slots=True)
class _Step:
    """The results of one step. Its view has the height that was taken in."""

    view: View
    head: Head
    heard_us: int
    scanned: list[scans.Scan] = field(default_factory=list)
    closed: set[str] = field(default_factory=set)
    failures: list[Any] = field(default_factory=list)


class Keeper:
    """The keeper of the public or of the private tables. One thread at a time may use it.

    Attributes:
        head: How far it has come.
        wake_us: When it needs a step without any new block.
        problem: Why some old samples cannot be read, as long as tracks wait for them.
        room: What limits the private tables.
    """

    def __init__(self, write: Write, *, is_private: bool, room: Room | None = None) -> None:
        self._write, self._is_private = write, is_private
        self.head = Head()
        self.wake_us = END_US
        self.problem: LedgerError | None = None
        self.room = room
        self._roster: Roster | None = None
        self._checked = Head()
        """The block up to which it has looked for changes of rules and twins."""
        self._alarms_us = self._turns = 0
        self._owes_turn = False
        self._raised: set[Track] = set()
        self._timed: set[Track] = set()
        self._unrenewed: dict[Track, int] = {}
        """When to repeat the renewals that have needed a lake that was down."""

    def step(self, view: View, clock_us: int, heard_us: int = 0) -> bool:
        """Does a bounded amount of work, and returns whether there is more.

        Args:
            view: The mirror's own view of the newest height.
            clock_us: The time; 0 while the mirror may lack blocks, in which silences could end.
            heard_us: Since when it has had all blocks.
        """
        roster, self._roster = self._roster, None
        has_gap = view.history_from > self.head.height + 1
        if roster is None or has_gap or not self._checked.is_on_chain(view.connection):
            if not self._is_needed(view):
                self.head = Head()
                self.wake_us = END_US
                return False
            roster = self._open(view)
        step = _Step(replace(view, height=self.head.height), self.head, heard_us)
        self._check_twins(view, roster)
        if self.room:
            self.room.measure(view, self._reading)
        goal = step.head.height if roster.urgent or roster.writes else self._goal(view, roster)
        if not (roster.urgent or roster.writes) and goal >= step.head.height:
            if not self._owes_turn:
                self._take_blocks(step, roster, goal, clock_us)
            # The backlog is planned on the stored pieces, so other changes of them come first.
            is_changing = roster.writes or any(scan.track.backlog for scan in step.scanned)
            self._owes_turn = bool(is_changing)
            if not is_changing:
                self._work_off(step, roster)
        if self._has_results(step, roster):
            self._write(partial(self._store, step, roster))
        self._roster, now_us = roster, step.head.time_us
        roster.note_taken(step.head.height)
        timed = (track for track in self._timed if not track.is_sealed)
        resting = [track.retry_us for track in roster.begun(step.head.height)]
        self.wake_us = min([self._alarms_us, *resting, *(track.wake_us for track in timed)])
        self.problem = self.problem if any(resting) else None
        return goal >= step.head.height and bool(
            roster.urgent
            or roster.unchecked
            or self._raised
            or self.wake_us <= now_us
            or step.head.height < self._goal(view, roster)
            or not now_us
        )

    @property
    def crowded(self) -> int:
        """The twins that lack a track, since there are too many."""
        return len(self._roster.crowded) if self._roster else 0

    @property
    def needs_lake(self) -> bool:
        """Whether it takes a block only after the lake has."""
        return bool(self._roster and self._roster.needs_lake)

    def _is_needed(self, view: View) -> bool:
        """A recovery may have cut off all rules or private series, and left their episodes."""
        has_rules = bulk.all_rows(view.connection, "SELECT 1 FROM rule_versions LIMIT 1")
        if not self._is_private:
            return bool(has_rules or read_head(view.connection).block_hash)
        if has_rules and view.has_private_series:
            return True
        if view.lake_access and view.lake_access.mirror_folder:
            destroy_private(view.lake_access.mirror_folder)
        return False

    @contextmanager
    def _reading(self, view: View) -> Iterator[Connection]:
        with private_store(view) if self._is_private else nullcontext(view.connection) as store:
            if store is None:
                raise LedgerError(Code.DATABASE_UNAVAILABLE, "the private episodes are gone")
            yield store

    def _open(self, view: View) -> Roster:
        if self._is_private:
            self._write(lambda _: None)
        with self._reading(view) as store:
            head = read_head(store)
            checked = read_checked(store) if self._is_private else head
            roster = Roster(store, is_private=self._is_private)
        is_cut = not all(position.is_on_chain(view.connection) for position in (head, checked))
        roster.note_bindings(view, 0 if is_cut else head.height)
        if is_cut or view.history_from > head.height + 1:
            roster.start_over(view, is_cut=is_cut)
            time_us = 0 if self._is_private else head.time_us  # it has not seen all erasures yet
            head = head._replace(height=view.height, block_hash="", time_us=time_us)
        for track in roster:  # it has lost its timer
            track.idle_wake_us = min(head.time_us, view.visibility.time_us)
        self.head, self._checked, self._alarms_us = head, Head(view.height), 0
        self._raised, self._timed, self._unrenewed = set(), set(), {}
        return roster

    def _check_twins(self, view: View, roster: Roster) -> None:
        reshaped, rebound_ids, is_erasing = news.reshaped_twins(view, self._checked.height)
        roster.note_terms(view, self.head, is_erasing=is_erasing)
        roster.note_bindings(view, self._checked.height, rebound_ids)
        for twin_id in reshaped:
            roster.note_twin(twin_id)
        self._checked = Head(view.height, _block_hash(view, view.height))
        until_s = time.monotonic() + STEP_S
        for twin_id in [*islice(roster.urgent or roster.unchecked, 10 * _TRACKS_AT_ONCE)]:
            roster.check(view, twin_id, self.head.height)
            for track in roster.tracks.get(twin_id, {}).values():
                self._raised.add(track)
                if track.inputs.condition.has_clock:
                    self._timed.add(track)
            if time.monotonic() > until_s:
                break
        if roster.writes:
            self._timed = {track for track in self._timed if track in roster}

    def _goal(self, view: View, roster: Roster) -> int:
        return min(view.height, view.lake.height) if roster.needs_lake else view.height

    def _take_blocks(self, step: _Step, roster: Roster, goal: int, clock_us: int) -> None:
        old = step.head
        view = step.view = replace(step.view, height=news.next_height(step.view, old.height, goal))
        now_us = max(block_time_us(view, view.height), 0 if view.is_past else clock_us)
        step.head = old._replace(height=view.height, time_us=now_us)
        arrived = news.News(view, roster, old.height)
        arrived.take_public()
        if roster.needs_lake:
            arrived.take_private(old.lake_version or view.lake.version)
            roster.note_lake(view)
            step.head = step.head._replace(lake_version=view.lake.version)
            for track in roster if view.lake.version < old.lake_version else ():
                roster.outdate_all(track, now_us)  # the lake was made anew
        if not self._is_private:
            step.failures = troubles.failures_in(view, old.height)
            owners = (roster.tracks.get(twin_id, {}) for twin_id in arrived.raised)
            self._raised.update(track for own in owners for track in own.values())
        step.closed = arrived.closed
        due: dict[Track, list[Any]] = {
            track: [] for track in self._timed if track.wake_us <= now_us
        }
        until_s = time.monotonic() + 3 * STEP_S
        for track, track_readings in (due | arrived.readings).items():
            last = track.next_term_height
            new = (
                [reading for reading in track_readings if reading[3] <= last]
                if last
                else track_readings
            )
            if track.is_sealed or (track_readings and not new):
                continue
            if time.monotonic() < until_s and not self._is_full(track):
                step.scanned += scans.go_on(roster, track, new, now_us)
            else:
                scans.put_off(roster, track, new)

    def _work_off(self, step: _Step, roster: Roster) -> None:
        """Gives a batch of tracks a turn: first those whose newest readings wait."""
        now_us = step.head.time_us
        for track in filter(self._is_full, roster.busy):
            track.retry_us = now_us + MINUTE_US
        ready = [track for track in roster.begun(step.head.height) if track.retry_us <= now_us]
        self._turns += 1
        first = [track for track in ready if not track.scanners] if self._turns % _TURNS else []
        if not (tracks := (first or ready)[:_TRACKS_AT_ONCE]):
            return
        try:
            with self._reading(step.view) as store:
                until_s = time.monotonic() + 3 * STEP_S
                for scan in scans.work_off(step.view, store, tracks, now_us, until_s):
                    step.scanned.append(scan)
                    roster.busy.pop(scan.track, None)
                    scan.track.retry_us = 0
                    roster.touch(scan.track)
        except LedgerError as error:
            if error.code not in readings.OLD_SAMPLES:
                raise
            self.problem = LedgerError(error.code, error.detail)
            for track in tracks:
                track.retry_us = now_us + MINUTE_US

    def _is_full(self, track: Track) -> bool:
        return self.room is not None and self.room.is_full(track.twin_id)

    def _has_results(self, step: _Step, roster: Roster) -> bool:
        block_hash = _block_hash(step.view, step.head.height)
        step.head = step.head._replace(block_hash=block_hash, unchecked=roster.waiting)
        has_moved = step.head._replace(time_us=self.head.time_us) != self.head
        # The head is stored regularly, so that expiry advances, and so that the time in a closing
        # does not reveal when a private alarm opened.
        beat_us = MINUTE_US if self._is_private else DAY_US
        has_moved |= step.head.time_us // beat_us > self.head.time_us // beat_us
        is_due = self._alarms_us <= step.head.time_us
        return bool(
            has_moved or is_due or step.scanned or roster.changed or roster.writes or self._raised
        )

    def _store(self, step: _Step, roster: Roster, store: Connection) -> None:
        head = step.head
        is_first = not self.head.block_hash
        if not (self._is_private or head.is_on_chain(store)) or not (
            is_first or read_head(store) == self.head
        ):
            raise LedgerError(Code.MIRROR_NOT_READY, "its tables changed during a step")
        if self._is_private:  # otherwise PostgreSQL's log would show which twins have alarms
            hidden_parameters.hide(step.view.connection)
        table = AlarmTable(
            step.view, store, self._is_private, head.time_us, step.heard_us, head.sequence
        )
        for write in roster.writes:
            write(store)
        roster.writes.clear()
        if is_first and not self._is_private:
            step.failures = troubles.failures_in(step.view, 0)
        troubles.note_failures(table, step.failures)
        self._settle(table, roster, step.closed, self._renew(table, step, roster))
        bulk.upsert(
            store,
            episode_schema.tracks,
            [track.row() for track in roster.changed if track in roster],
        )
        roster.changed.clear()
        self.head = head._replace(
            sequence=table.sequence, unchecked=roster.waiting + len(self._raised)
        )
        bulk.delete(store, episode_schema.head, [()])
        bulk.upsert(store, episode_schema.head, [self.head])
        if self._is_private:
            write_checked(store, self._checked)

    def _renew(self, table: AlarmTable, step: _Step, roster: Roster) -> list[Track]:
        """Stores a step's pieces, renews their alarms, and returns the tracks of those."""
        due = {track for track, time_us in self._unrenewed.items() if time_us <= table.now_us}
        scans_by_track = defaultdict[Track, list[scans.Scan]](
            list, {track: [] for track in self._raised | due}
        )
        for scan in step.scanned:
            scans_by_track[scan.track].append(scan)
        raised = self._raised
        self._raised = set()
        spent_s = 0.0
        for track, own in scans_by_track.items():
            periods = [_splice(table.store, scan) for scan in own]
            if track not in roster:
                continue
            if track.is_corrected and spent_s > 3 * STEP_S:  # its renewal may have to read samples
                for own_scan in own:
                    track.postpone(
                        Stale(own_scan.as_recorded, "", own_scan.from_us, own_scan.to_us)
                    )
                    roster.touch(track)
                self._raised |= raised & {track}
                track.has_events = True
                continue
            if track in due:
                periods += track.take_unrenewed()
                del self._unrenewed[track]
            judged_version = track.judged_version
            began_s = time.monotonic()
            track.has_events = renewals.update(table, track, periods)
            if track.is_corrected:
                spent_s += time.monotonic() - began_s
            if track.has_events:
                self._raised.add(track)
            if track.judged_version != judged_version or track in due:
                roster.changed.add(track)
            _note_troubles(table, track, own, periods)
        return [track for track in scans_by_track if track in roster]

    def _settle(
        self, table: AlarmTable, roster: Roster, closed: set[str], scanned: list[Track]
    ) -> None:
        """Applies debts and new closings, and opens the alarms whose time has come."""
        for track in scanned:
            troubles.note_debt(table, track)
        for twin_id in closed:
            renewals.apply_closings(table, twin_id, own := roster.tracks.get(twin_id, {}))
            scanned += own.values()
        for track in (track for track in scanned if track.unrenewed):
            self._unrenewed.setdefault(track, table.now_us + MINUTE_US)
            roster.changed.add(track)
        self._unrenewed = {
            track: due_us for track, due_us in self._unrenewed.items() if track in roster
        }
        rows = table.select(f"wake_us <= ? ORDER BY wake_us LIMIT {_ALARMS_AT_ONCE}", table.now_us)
        table.save(rows, rows)
        ((wake_us,),) = bulk.all_rows(table.store, "SELECT min(wake_us) FROM episode_alarms")
        self._alarms_us = min([END_US if wake_us is None else wake_us, *self._unrenewed.values()])


def _note_troubles(
    table: AlarmTable, track: Track, own_scans: list[scans.Scan], periods: list[tuple[int, int]]
) -> None:
    """Notes the troubles in a track's renewed periods, unless all of its scans were plain."""
    if all(scan.is_plain for scan in own_scans):
        return
    for period in periods:
        troubles.note_stretches(table, track, *period)


def _splice(store: Connection, scan: scans.Scan) -> tuple[int, int]:
    """Stores a scan's pieces, and returns the period whose alarms it may change."""
    period = scan.from_us, scan.to_us
    whole = Layer(store, scan.track, scan.as_recorded).splice(*period, scan.pieces)
    return period if scan.as_recorded and scan.is_plain else whole  # it may never end


def _block_hash(view: View, height: int) -> str:
    return str(
        bulk.all_rows(view.connection, "SELECT hash FROM blocks WHERE height = ?", height)[0][0]
    )
