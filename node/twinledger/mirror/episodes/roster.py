"""The tracks of one store: which exist, and what each of them reads.

A rule and a twin have one track. It goes through their terms in order, each to the end of its
backlog, so a mirror that is new or was down gets the alarms of one that ran all the time.
"""

import hashlib
import json
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.rules.expressions import path_in_twin
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import revisions, shifts, terms
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.sources import Inputs, Source, block_time_us, inputs_of
from twinledger.mirror.episodes.stores import Head
from twinledger.mirror.episodes.terms import Term
from twinledger.mirror.episodes.tracks import Track, condition_of, signature
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.periods import ALWAYS
from twinledger.mirror.reading.sql.private import changes
from twinledger.mirror.reading.view import View
from twinledger.mirror.triggers.state import RuleState

TRACKS_MAX = 250_000
_METHOD: Final = 2
"""The way in which corrections change alarms. A corrected track of another one is scanned again."""
_KNOWS_OVERHANGS: Final = "overhangs"
"""The note of a private track whose store loses alarms with their overhangs."""


class Roster:
    """All tracks in memory. What it changes in the tables waits in `writes`.

    Attributes:
        readers: By twin and key, the tracks that read it. `private` has the same by series number.
        unchecked: The twins whose rules or inputs may have changed, in order.
        urgent: The unchecked twins that have tracks. No block is taken in before they are checked.
        crowded: The twins that lack a track, since there are too many.
        ending: The tracks for which a later term waits.
        changed: The tracks whose rows are outdated.
        busy: The tracks with a backlog, in the order of their turns.
    """

    def __init__(self, store: Connection, *, is_private: bool) -> None:
        self.is_private = is_private
        self.tracks: dict[str, dict[str, Track]] = {}
        rows = bulk.all_rows(store, "SELECT * FROM episode_tracks")
        for track in map(Track.of_row, rows):
            self.tracks.setdefault(track.twin_id, {})[track.rule] = track
        self.readers = defaultdict[str, dict[str, dict[Source, Track]]](dict)
        self.private: dict[int, dict[Source, Track]] = {}
        self.unchecked: dict[str, None] = {}
        self.urgent = {*self.tracks}
        self.crowded = set[str]()
        self._count = len(rows)
        self.ending: set[Track] = set()
        self.changed: set[Track] = set()
        self.busy: dict[Track, None] = {}
        self.writes: list[Callable[[Connection], object]] = []
        self._acceptances = terms.Acceptances()
        self._day = 0
        self._has_seen_lake = False
        self._knows_overhangs = all(
            _KNOWS_OVERHANGS in json.loads(track.sources or "{}") for track in self if is_private
        )

    def __iter__(self) -> Iterator[Track]:
        return (track for own in self.tracks.values() for track in own.values())

    def __contains__(self, track: Track) -> bool:
        return self.tracks.get(track.twin_id, {}).get(track.rule) is track

    @property
    def needs_lake(self) -> bool:
        """Whether a track reads samples that the lake holds."""
        return bool(self.private)

    @property
    def waiting(self) -> int:
        """The twins and tracks that are not up to date."""
        return sum(map(len, (self.urgent, self.unchecked, self.crowded, self.busy, self.ending)))

    def start_over(self, view: View, *, is_cut: bool) -> None:
        """Has all scanned again, because blocks were pruned unseen, or cut off by a recovery."""
        for track in self:
            track.note(columns=None)
            if is_cut:
                track.judged_version = 0
                track.since_height = min(track.since_height, view.height)
                if self.is_private:  # a lost block may have taken alarms of earlier terms
                    self._repeat_terms(track)
            self.changed.add(track)
        self.writes.append(partial(revisions.forget_cut, view) if is_cut else lambda _: None)

    def begun(self, height: int) -> list[Track]:
        """Returns the busy tracks whose term has begun by a height.

        A later term's alarms would rest on that height, and outlast a recovery that ends the term.
        """
        return [track for track in self.busy if track.since_height <= height]

    def touch(self, track: Track) -> None:
        """Notes that a track's row has changed."""
        self.changed.add(track)
        if track.backlog:
            self.busy[track] = None

    def outdate(self, track: Track, from_us: int, to_us: int, column: str = "") -> None:
        """Has a period of a track scanned again."""
        if not track.is_sealed:
            track.outdate(from_us, to_us, column)
            self.touch(track)

    def note_correction(self, track: Track) -> None:
        """Keeps a track's present episodes as the recorded ones, at its first correction."""
        if not (track.is_corrected or track.is_sealed):
            track.is_corrected = True
            track.postpone(*(stale._replace(as_recorded=True) for stale in track.backlog))
            self.writes.append(partial(revisions.copy_layer, track))

    def note_lake(self, view: View) -> None:
        """Looks once for the corrections that the lake did not have yet when a track began."""
        if self._has_seen_lake:
            return
        for track in self:
            if not track.is_corrected and _is_corrected(view, track.inputs):
                track.is_sealed = False
                self.note_correction(track)
                self.outdate_all(track, view.visibility.time_us)
        self._has_seen_lake = True

    def note_late_block(self, track: Track, height: int) -> None:
        """Has a track go through the terms again that lacked a block's private samples."""
        track.is_sealed &= height > track.next_term_height
        if height <= track.since_height:
            self._repeat_terms(track)

    def _repeat_terms(self, track: Track) -> None:
        if track.terms_digest:
            track.terms_digest = "?"
            track.note(past=track.terms_digest)
            self.changed.add(track)
            self.unchecked[track.twin_id] = None

    def note_twin(self, twin_id: str) -> None:
        """Has a twin checked, and those that read it."""
        keys = self.readers.get(twin_id, {}).values()
        for affected_id in {
            twin_id,
            *(reader.twin_id for readers in keys for reader in readers.values()),
        }:
            if affected_id in self.tracks:
                self.urgent.add(affected_id)
            else:
                self.unchecked[affected_id] = None

    def note_terms(self, view: View, head: Head, *, is_erasing: bool) -> None:
        """Has the twins checked whose rules have changed, or whose samples expire."""
        rules, twin_ids = self._acceptances.changes(view)
        self.unchecked |= dict.fromkeys(twin_ids)
        self.urgent.update(
            track.twin_id for track in (self if rules else ()) if track.rule in rules
        )
        if self._day != (day := view.visibility.time_us // DAY_US):
            self._day, is_erasing = day, True
            private_readers = (
                pair for readers in self.private.values() for pair in readers.items()
            )
            for source, track in private_readers:
                if source.private and any(binding.keep_days for binding in source.private.bindings):
                    self.urgent.add(track.twin_id)
        if is_erasing and self.is_private:
            since = head if self._knows_overhangs else Head()
            self._knows_overhangs = True
            self._erase_and_restore(partial(revisions.erase_former, view, since))

    def note_bindings(self, view: View, height: int, twin_ids: set[str] | None = None) -> None:
        """Aligns other versions' alarms on `twin_ids` with the bindings after a height."""
        if not self.is_private:
            return
        for track, track_shifts in shifts.of_tracks(view, self, height, twin_ids):
            if any(shift.is_taken for shift in track_shifts):
                self._erase_and_restore(partial(revisions.erase_taken, view, track, height))
            if not all(shift.is_taken for shift in track_shifts):
                self._repeat_terms(track)

    def _erase_and_restore(self, erase: Callable[[Connection], list[Alarm]]) -> None:
        """Has earlier terms judged again if they lose alarms, as a new mirror would judge them."""

        def write(store: Connection) -> None:
            for alarm in erase(store):
                track = self.tracks.get(alarm.twin_id, {}).get(alarm.rule)
                if track and (alarm.rule_version != track.rule_version or track.earlier_terms):
                    self._repeat_terms(track)

        self.writes.append(write)

    def note_taken(self, height: int) -> None:
        """Has the twins checked whose next term can begin. The blocks up to a height are in."""
        for track in self.ending:
            track.is_sealed = height >= track.next_term_height
            if track.is_finished:
                self.unchecked[track.twin_id] = None

    def check(self, view: View, twin_id: str, height: int) -> None:
        """Begins, ends and renews a twin's tracks. The blocks up to a height are taken in."""
        self.urgent.discard(twin_id)
        self.unchecked.pop(twin_id, None)
        self.crowded.discard(twin_id)
        state = view.once(RuleState, partial(RuleState, view.connection))
        twin = find_twin(state, TwinId(twin_id))
        own = self.tracks.get(twin_id, {})
        for track in [*own.values()]:
            if twin is None or not terms.added_height(view, track.rule, track.rule_version):
                self._remove(track)  # a recovery has cut it off
        terms_by_rule = terms.terms_of(view, twin) if twin else {}
        for rule in sorted({*terms_by_rule, *own}):
            of_rule = terms_by_rule.get(rule, [])
            if rule in own:
                self._go_on(view, own[rule], of_rule, height)
            elif of_rule[1:] and terms.is_replaying(view):  # the present need not wait for that
                self._begin(view, self._first(view, twin_id, rule, of_rule[-1:]), of_rule, height)
            else:
                self._begin(view, self._first(view, twin_id, rule, of_rule), of_rule, height)

    def _go_on(self, view: View, track: Track, all_terms: list[Term], height: int) -> None:
        """Keeps a track in its term, or moves it on, or back if the past has proved different."""
        names = track.twin_id, track.rule
        term, all_terms = _term_of(view, track, all_terms)
        past = _digest(all_terms, term.since) if term else ""
        if term is None or (track.terms_digest != past and not terms.is_replaying(view)):
            earlier = [other for other in all_terms if term is None or other.since < term.since]
            if (first := self._first(view, *names, earlier)) or term is None:
                if self.is_private:  # a new track knows of no loss, and the alarms outlast this one
                    self._renew(view, track, inputs_of_track(view, track))
                self._begin(view, first, all_terms, height, track)
                return
            track.terms_digest = past
        later = self._enter(view, track, term, all_terms, height)
        if later and track.is_finished:
            later.terms_digest = (
                _digest(all_terms, later.since_height) if track.terms_digest == past else "?"
            )
            self._begin(view, later, all_terms, height, track)

    def _first(self, view: View, twin_id: str, rule: str, some: Sequence[Term]) -> Track | None:
        """Returns a new track for the first of the given terms that concerns this store."""
        for version, since, until in some:
            track = Track(twin_id, rule, version, since, until)
            inputs = inputs_of_track(view, track)
            begun = _private_since(inputs)
            if self.is_private:
                is_wanted = bool(begun) and not 0 < until <= begun
            else:
                is_wanted = not begun or (since < begun and _has_rows(view, inputs, "series_ids"))
            if is_wanted:
                return track
        return None

    def _begin(
        self,
        view: View,
        track: Track | None,
        all_terms: list[Term],
        height: int,
        old: Track | None = None,
    ) -> None:
        if old:
            self._remove(old)
        if track is None:
            return
        if self._count >= TRACKS_MAX:
            self.crowded.add(track.twin_id)
            return
        if not track.terms_digest and not terms.is_replaying(view):
            track.terms_digest = _digest(all_terms, track.since_height)
        if old and not self.is_private:
            track.judged_version = old.judged_version
            if track.until_height:
                self.writes.append(partial(revisions.take_over, track))
        self._count += 1
        self.tracks.setdefault(track.twin_id, {})[track.rule] = track
        term = Term(track.rule_version, track.since_height, track.until_height)
        self._enter(view, track, term, all_terms, height)

    def _enter(
        self, view: View, track: Track, term: Term, all_terms: list[Term], height: int
    ) -> Track | None:
        """Renews a track for a term. Returns the one that is to follow it."""
        inputs = inputs_of_track(view, track)
        following = [other for other in all_terms if other.since > term.since]
        later = self._first(view, track.twin_id, track.rule, following)
        begun = _private_since(inputs) if self.is_private else 0
        since = max(term.since, begun)
        is_in_order = track.terms_digest == _digest(all_terms, term.since)
        own = (
            other
            for other in all_terms
            if other.version == term.version and begun < other.until <= term.since
        )
        track.earlier_terms = tuple(
            range(max(other.since, begun), other.until) for other in own if is_in_order
        )
        old_since = track.since_height
        old_until = track.until_height
        track.is_sealed = False
        track.since_height, track.until_height = since, term.until
        track.next_term_height = later.since_height if later else 0
        track.is_resumed = any(other.version == term.version for other in following)
        self._renew(view, track, inputs)
        if old_since != since or old_until not in (0, track.until_height):
            self.outdate_all(track, view.visibility.time_us)
        track.is_sealed = 0 < track.next_term_height <= height
        (self.ending.add if later else self.ending.discard)(track)
        return later

    def _renew(self, view: View, track: Track, inputs: Inputs) -> None:
        if not self.is_private and (begun := _private_since(inputs)):
            track.until_height = min(track.until_height or begun, begun)
            inputs.sources = [
                replace(source, private=None, lost=(), overhangs=(), reopened=())
                for source in inputs.sources
            ]
        if track.until_height:
            inputs.end_us = min(inputs.end_us, block_time_us(view, track.until_height))
        self._unlist(track)
        track.inputs, track.peak_path = inputs, inputs.condition.peak_path
        peak_key = path_in_twin(track.peak_path)
        for source in inputs.sources:
            readers = self.readers[source.twin_id].setdefault(source.key, {})
            readers[source], track.unit = (
                track,
                source.unit if source.key == peak_key else track.unit,
            )
            if source.private and source.private.readable:
                self.private[source.private.number] = readers
        self._outdate_changes(view, track)

    def _outdate_changes(self, view: View, track: Track) -> None:
        """Compares a track's inputs with those from which its episodes were made."""
        inputs = track.inputs
        old = json.loads(track.sources or "{}")
        new = signature(inputs)
        notes = {
            "past": track.terms_digest,
            "last": track.next_term_height,
            "unrenewed": track.unrenewed,
            _KNOWS_OVERHANGS: self.is_private,
        }
        new |= {name: note for name, note in notes.items() if note} | {"method": _METHOD}
        names = ["columns", "doubt_us"]
        if track.is_corrected:
            names.append("method")
        if old.get("last", track.next_term_height) != track.next_term_height or any(
            old.get(name) != new[name] for name in names
        ):
            if _is_corrected(view, inputs):
                self.note_correction(track)
            self.outdate_all(track, view.visibility.time_us)
        if self.is_private and inputs.doubt_us == END_US != old.get("doubt_us", END_US):
            # Without its sources, it would not hear of their erasure.
            self.writes.append(partial(revisions.erase, track, 0, END_US))
        if old and old["end_us"] != new["end_us"]:
            # Once a later term seals it, no timer wakes it for what was due before its end.
            track.outdate(min(old["end_us"], new["end_us"], track.wake_us), END_US)
        was_lost, is_lost = ({*map(tuple, notes.get("lost", ()))} for notes in (old, new))
        if self.is_private and _KNOWS_OVERHANGS not in old:
            was_lost -= is_lost  # such a store may have kept alarms of any loss
        # Two bindings have equal overhangs if the ledger's time stood still between their ends.
        overhangs = Counter(
            (*overhang[:3], source.column)
            for source in inputs.sources
            for overhang in source.overhangs
        )
        was_lost.difference_update(overhangs - Counter(map(tuple, old.get("lost", ()))))
        for from_us, to_us, _, column in was_lost ^ is_lost if old else ():
            track.outdate(from_us, to_us, column)
            if any(stretch[:2] == (from_us, to_us) for stretch in is_lost):
                is_overhang = any(overhang[:2] == (from_us, to_us) for overhang in overhangs)
                erase = partial(revisions.erase, is_overhang=is_overhang)
                self._erase_and_restore(partial(erase, track, from_us, to_us))
        track.sources = json.dumps(new, separators=(",", ":"))
        self.touch(track)

    def outdate_all(self, track: Track, now_us: int) -> None:
        """Has all of a track scanned, in periods of which the most recent comes first."""
        # Each dead time depends on the one before it, so only the last hour goes ahead of those.
        recent = [] if track.inputs.condition.rule.dead_time_us else [now_us - 2 * DAY_US]
        ends = [END_US, now_us - HOUR_US, *recent, 0]
        for from_us, to_us in zip(ends[1:], ends, strict=False):
            self.outdate(track, from_us, to_us)

    def _unlist(self, track: Track) -> None:
        for source in track.inputs.sources if hasattr(track, "inputs") else ():
            del self.readers[source.twin_id][source.key][source]

    def _remove(self, track: Track) -> None:
        self._unlist(track)
        self._count -= 1
        del self.tracks[track.twin_id][track.rule]
        self.changed.discard(track)
        self.ending.discard(track)
        self.busy.pop(track, None)
        track.scanners = {}
        track.backlog = []
        for table in (*revisions.STRETCHES, episode_schema.tracks):
            self.writes.append(
                partial(bulk.delete, table=table, keys=[(track.twin_id, track.rule)])
            )


def inputs_of_track(view: View, track: Track) -> Inputs:
    """Returns what a track's version reads of its twin, whether or not it has ended."""
    version = track.rule, track.rule_version
    added = terms.added_height(view, *version)
    load = partial(inputs_of, view, condition_of(view, *version), track.twin_id, added)
    return replace(view.once((inputs_of_track, track.twin_id, *version), load))


def _term_of(view: View, track: Track, all_terms: list[Term]) -> tuple[Term | None, list[Term]]:
    """Returns a track's term, if it has one still, and all terms with it.

    Of a gap, a track may know more than the records do.
    """
    version, since = track.rule_version, track.since_height
    for candidate in all_terms:
        if (
            candidate.version == version
            and candidate.since <= since
            and not 0 < candidate.until <= since
        ):
            return candidate, all_terms
    for gap in (gap for gap in terms.gaps(view) if since in gap):
        ends = [gap.stop, track.until_height, *(term.since for term in all_terms)]
        term = Term(version, since, min(view.height, *(end for end in ends if end > since)))
        return term, sorted([term, *all_terms], key=lambda term: term.since)
    return None, all_terms


def _digest(all_terms: list[Term], before_height: int) -> str:
    earlier = [term for term in all_terms if term.since < before_height]
    return hashlib.sha256(json.dumps(earlier).encode()).hexdigest()[:12] if earlier else ""


def _private_since(inputs: Inputs) -> int:
    return min(
        (source.private.bindings[0].begun for source in inputs.sources if source.private), default=0
    )


def _has_rows(view: View, inputs: Inputs, table: str) -> bool:
    query = f"SELECT 1 FROM {table} WHERE twin_id = ? AND series = ? LIMIT 1"  # noqa: S608
    keys = ((source.twin_id, source.key.removeprefix(SERIES_PREFIX)) for source in inputs.sources)
    return any(bulk.all_rows(view.connection, query, *key) for key in keys)


def _is_corrected(view: View, inputs: Inputs) -> bool:
    def corrected() -> set[int]:
        return {series.number for series in changes.corrected(view, ALWAYS)}

    readable = (
        source.private for source in inputs.sources if source.private and source.private.readable
    )
    is_private = any(series.number in view.once(_is_corrected, corrected) for series in readable)
    return is_private or _has_rows(view, inputs, "corrections")
