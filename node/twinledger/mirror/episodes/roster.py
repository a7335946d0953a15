"""The tracks of one store: which exist, and what each of them reads."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from sqlalchemy import Connection

from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.ledger.names import TwinId
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import revisions, terms
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.sources import Inputs, Source, block_time_us, inputs_of
from twinledger.mirror.episodes.tracks import Track, condition_of, signature
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.periods import ALWAYS
from twinledger.mirror.reading.sql.private import changes
from twinledger.mirror.reading.view import View
from twinledger.mirror.triggers.state import RuleState
from twinledger.twins.reading import find_twin
from twinledger.twins.rules.binding import binding_rules
from twinledger.twins.rules.definitions import RuleKind
from twinledger.twins.rules.expressions import RELATED, related_path
from twinledger.twins.rules.records import split_version_name

TRACKS_MAX = 250_000
_LAST_TURNS_MAX: Final = 10


class Roster:
    """All tracks in memory. What it changes in the tables waits in `writes`.

    Attributes:
        readers: By twin and key, the tracks that read it. `private` has the same by series number.
        unchecked: The twins whose rules or inputs may have changed, in order.
        urgent: Those among them that have tracks. No block is taken in before they are checked.
        crowded: The twins that lack a track, since there are too many.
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
        self.urgent, self.crowded, self._count = {*self.tracks}, set[str](), len(rows)
        self.changed: set[Track] = set()
        self.busy: dict[Track, None] = {}
        self.writes: list[Callable[[Connection], None]] = []
        self._acceptances, self._day = terms.Acceptances(), 0

    def __iter__(self) -> Iterator[Track]:
        return (it for own in self.tracks.values() for it in own.values())

    def __contains__(self, track: Track) -> bool:
        return self.tracks.get(track.twin_id, {}).get(track.rule) is track

    @property
    def needs_lake(self) -> bool:
        """Whether a track reads samples that the lake holds."""
        return bool(self.private)

    @property
    def waiting(self) -> int:
        """The twins and tracks that are not up to date."""
        return sum(map(len, (self.urgent, self.unchecked, self.crowded, self.busy)))

    def start_over(self, view: View, *, is_cut: bool) -> None:
        """Has all scanned again, because blocks were pruned unseen, or cut off by a recovery."""
        for track in self:
            track.sources = json.dumps(json.loads(track.sources) | {"columns": None})
            if is_cut:
                track.judged_version = 0
                track.since_height = min(track.since_height, view.height)
            self.changed.add(track)
        self.writes.append(partial(revisions.forget_cut, view) if is_cut else lambda _: None)

    def touch(self, track: Track) -> None:
        """Notes that a track's row has changed."""
        self.changed.add(track)
        if track.backlog:
            self.busy[track] = None

    def outdate(self, track: Track, from_us: int, to_us: int, column: str = "") -> None:
        """Has a period of a track scanned again."""
        track.outdate(from_us, to_us, column)
        self.touch(track)

    def note_correction(self, track: Track) -> None:
        """Keeps a track's present episodes as the recorded ones, at its first correction."""
        if not track.is_corrected:
            track.is_corrected = True
            track.postpone(*(it._replace(as_recorded=True) for it in track.backlog))
            self.writes.append(partial(revisions.copy_layer, track))

    def note_twin(self, twin_id: str) -> None:
        """Has a twin checked, and those that read it."""
        keys = self.readers.get(twin_id, {}).values()
        for each in {twin_id, *(it.twin_id for readers in keys for it in readers.values())}:
            if each in self.tracks:
                self.urgent.add(each)
            else:
                self.unchecked[each] = None

    def note_terms(self, view: View, *, is_erasing: bool) -> None:
        """Has the twins checked whose rules have changed, or whose samples expire."""
        rules, twin_ids = self._acceptances.changes(view)
        self.unchecked |= dict.fromkeys(twin_ids)
        self.urgent.update(it.twin_id for it in (self if rules else ()) if it.rule in rules)
        if self._day != (day := view.visibility.time_us // DAY_US):
            self._day, is_erasing = day, True
            every = (pair for readers in self.private.values() for pair in readers.items())
            for source, track in every:
                if source.bound and any(it.keep_days for it in source.bound.bindings):
                    self.urgent.add(track.twin_id)
        if is_erasing and self.is_private:
            self.writes.append(partial(revisions.erase_former, view))

    def check(self, view: View, twin_id: str, height: int) -> None:
        """Begins, ends and renews a twin's tracks. The blocks up to a height are taken in."""
        self.urgent.discard(twin_id)
        self.unchecked.pop(twin_id, None)
        self.crowded.discard(twin_id)
        state = view.once(RuleState, partial(RuleState, view.connection))
        twin, own = find_twin(state, TwinId(twin_id)), self.tracks.get(twin_id, {})
        bound = dict(map(split_version_name, binding_rules(state, twin))) if twin else {}
        for track in [*own.values()]:
            if twin is None or not terms.added_height(view, track.rule, track.rule_version):
                self._remove(track)  # a recovery has cut it off
                continue
            track.until_height = min(track.until_height, view.height)  # likewise
            if bound.get(track.rule) != track.rule_version and not track.until_height:
                track.until_height = terms.until_height(view, track, height)
            self._renew(view, track)
        for rule, version in bound.items():
            old = own.get(rule)
            is_wanted = condition_of(view, rule, version).rule.kind is RuleKind.WHEN
            if twin and is_wanted and (old is None or old.until_height):
                since = terms.since_height(view, twin, rule, version)
                self._begin(view, Track(twin_id, rule, version, since), old, height)

    def _begin(self, view: View, track: Track, old: Track | None, height: int) -> None:
        inputs = inputs_of_track(view, track)
        begun = _private_since(inputs)
        if self.is_private:
            track.since_height = max(track.since_height, begun)
            if not begun:
                return
        elif begun and (
            old or begun <= track.since_height or not _has_rows(view, inputs, "series_ids")
        ):
            return
        if old and (
            height < old.until_height or (old.backlog and old.last_turns < _LAST_TURNS_MAX)
        ):
            old.last_turns += height >= old.until_height
            self.unchecked[track.twin_id] = None  # the old version's alarms come first
            return
        if old:
            track.judged_version = old.judged_version
            track.since_height = max(track.since_height, old.until_height)
            self._remove(old)
        if self._count >= TRACKS_MAX:
            self.crowded.add(track.twin_id)
            return
        self._count += 1
        self.tracks.setdefault(track.twin_id, {})[track.rule] = track
        self._renew(view, track, inputs)

    def _renew(self, view: View, track: Track, inputs: Inputs | None = None) -> None:
        inputs = inputs or inputs_of_track(view, track)
        if not self.is_private and (begun := _private_since(inputs)):
            track.until_height = track.until_height or begun
            inputs.sources = [replace(it, bound=None, lost=()) for it in inputs.sources]
        if track.until_height:
            inputs.end_us = min(inputs.end_us, block_time_us(view, track.until_height))
        self._unlist(track)
        track.inputs, track.peak_path = inputs, inputs.condition.peak_path
        peak_key = track.peak_path
        peak_key = related_path(peak_key)[1] if peak_key.startswith(RELATED) else peak_key
        for it in inputs.sources:
            readers = self.readers[it.twin_id].setdefault(it.key, {})
            readers[it], track.unit = track, it.unit if it.key == peak_key else track.unit
            if it.bound and it.bound.readable:
                self.private[it.bound.number] = readers
        self._outdate_changes(view, track)

    def _outdate_changes(self, view: View, track: Track) -> None:
        """Compares a track's inputs with those from which its episodes were made."""
        inputs = track.inputs
        old, new = json.loads(track.sources or "{}"), signature(inputs)
        if any(old.get(it) != new[it] for it in ("columns", "doubt_us")):
            if _is_corrected(view, inputs):
                self.note_correction(track)
            self.outdate_all(track, view.visibility.time_us)
        if self.is_private and inputs.doubt_us == END_US != old.get("doubt_us", END_US):
            # Without its sources, it would not hear of their erasure.
            self.writes.append(partial(revisions.erase, track, 0, END_US))
        if old and old["end_us"] != new["end_us"]:
            track.outdate(min(old["end_us"], new["end_us"]), END_US)
        was_lost, is_lost = ({*map(tuple, it.get("lost", ()))} for it in (old, new))
        for from_us, to_us, _, column in was_lost ^ is_lost if old else ():
            track.outdate(from_us, to_us, column)
            if any(it[:2] == (from_us, to_us) for it in is_lost):
                self.writes.append(partial(revisions.erase, track, from_us, to_us))
        track.sources = json.dumps(new, separators=(",", ":"))
        self.touch(track)

    def outdate_all(self, track: Track, now_us: int) -> None:
        """Has all of a track scanned, in periods of which the most recent comes first."""
        ends = [END_US, now_us - HOUR_US, now_us - 2 * DAY_US, 0]
        for from_us, to_us in zip(ends[1:], ends, strict=False):
            self.outdate(track, from_us, to_us)

    def _unlist(self, track: Track) -> None:
        for it in track.inputs.sources if hasattr(track, "inputs") else ():
            del self.readers[it.twin_id][it.key][it]

    def _remove(self, track: Track) -> None:
        self._unlist(track)
        self._count -= 1
        del self.tracks[track.twin_id][track.rule]
        self.changed.discard(track)
        self.busy.pop(track, None)
        track.scanners, track.backlog = {}, []
        for table in (*revisions.STRETCHES, episode_schema.tracks):
            self.writes.append(
                partial(bulk.delete, table=table, keys=[(track.twin_id, track.rule)])
            )


def inputs_of_track(view: View, track: Track) -> Inputs:
    """Returns what a track's version reads of its twin, whether or not it has ended."""
    version = track.rule, track.rule_version
    added = terms.added_height(view, *version)
    return inputs_of(view, condition_of(view, *version), track.twin_id, added)


def _private_since(inputs: Inputs) -> int:
    return min((it.bound.bindings[0].begun for it in inputs.sources if it.bound), default=0)


def _has_rows(view: View, inputs: Inputs, table: str) -> bool:
    query = f"SELECT 1 FROM {table} WHERE twin_id = ? AND series = ? LIMIT 1"  # noqa: S608
    keys = ((it.twin_id, it.key.removeprefix(SERIES_PREFIX)) for it in inputs.sources)
    return any(bulk.all_rows(view.connection, query, *key) for key in keys)


def _is_corrected(view: View, inputs: Inputs) -> bool:
    def corrected() -> set[int]:
        return {it.number for it in changes.corrected(view, ALWAYS)}

    readable = (it.bound for it in inputs.sources if it.bound and it.bound.readable)
    is_private = any(it.number in view.once(_is_corrected, corrected) for it in readable)
    return is_private or _has_rows(view, inputs, "corrections")
