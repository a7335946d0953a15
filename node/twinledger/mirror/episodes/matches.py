"""Makes a track's alarms from its episodes and from the events that its rule has raised.

An episode that lasts for the rule's duration is an alarm, and so is one that did until a
correction. A firing joins the episode of its time. One without any is unfounded only if that is
certain: otherwise it stays open, as not checked.
"""
# ruff: noqa: S608 - only constants become part of a statement

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from operator import attrgetter
from typing import Any, Final, NamedTuple

from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import dating, lookups, troubles
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, AlarmTable, Kind, Verdict
from twinledger.mirror.episodes.dead_times import DeadTimes
from twinledger.mirror.episodes.pieces import END_US, GAP_US, Episode, State
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track
from twinledger.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.twins.rules.deciding import NOTICE_FAILED
from twinledger.twins.rules.records import split_version_name, version_name

EVENTS_MAX: Final = 1_000
"""The new events of one track that one step takes."""
_FIGURES: Final = Episode._fields[:9]
_COMPARED: Final = attrgetter("start_us", "end_us", "held_us", "peak")
_EVENT: Final = """a.version, a.height, a.block_time_us,
    coalesce(a.observed_at_us, a.block_time_us), a.name, a.authors"""


class Firing(NamedTuple):
    """An event that a rule has raised, and the alarm that has had it so far."""

    version: int
    height: int
    block_time_us: int
    time_us: int
    name: str
    author: str
    alarm_id: str = ""


@dataclass(slots=True)
class _Match:
    """The parts of one alarm. `anchor` is the episode that makes it one."""

    anchor: Episode
    firings: list[Firing] = field(default_factory=list)
    rows: list[Alarm] = field(default_factory=list)


def update(table: AlarmTable, track: Track, periods: list[tuple[int, int]]) -> bool:
    """Renews the alarms of some periods and of new events. Returns whether more events wait."""
    condition, events = track.inputs.condition, _new_events(table, track)
    own, others = defaultdict[str, list[Firing]](list), []
    for it in events:
        is_own = it.author == version_name(track.rule, track.rule_version)
        if is_own and it.name in condition.names:
            own[it.name].append(it)
        else:
            names = track.twin_id, it.name, *split_version_name(it.author)
            alarm = Alarm(table.id_of(track.twin_id, it.version), *names, Kind.EVENT)
            if it.name == NOTICE_FAILED and troubles.is_settled(
                table.view, track, it.author, it.height
            ):
                alarm = alarm._replace(verdict=Verdict.UNFOUNDED)
            others.append(_fired(alarm, [it]))
        track.judged_version = it.version
    table.save(others, ())
    links = [(it.twin_id, it.version, it.alarm_id) for it in others]
    bulk.upsert(table.store, episode_schema.firings, links)
    for name in condition.names:
        spans = [(_span(track, it), it) for it in own[name]]
        wanted = [(start, end + condition.rule.dead_time_us) for start, end in periods]
        wanted += [span for span, _ in spans]
        for from_us, to_us in [(0, END_US)] if condition.in_total else _united(wanted):
            new = [it for span, it in spans if from_us <= span[0] < to_us]
            _Period(table, track, name, from_us, min(to_us, END_US)).renew(new)
    return len(events) == EVENTS_MAX


def _new_events(table: AlarmTable, track: Track) -> list[Firing]:
    if table.is_private:
        return []
    query = f"""SELECT {_EVENT} FROM alarms a WHERE twin_id = ? AND version > ? AND rule = ?
        AND height <= ? AND NOT EXISTS (
            SELECT 1 FROM episode_firings f WHERE f.twin_id = a.twin_id AND f.version = a.version)
        ORDER BY version LIMIT {EVENTS_MAX}"""
    height = min(table.view.height, track.until_height or END_US)
    key = track.twin_id, track.judged_version, track.rule, height
    events = (Firing(*it) for it in bulk.all_rows(table.view.connection, query, *key))
    own = version_name(track.rule, track.rule_version)
    # The block that ends a version may have events of the next.
    return [*takewhile(lambda it: it.height != track.until_height or it.author == own, events)]


def _united(periods: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    result: list[tuple[int, int]] = []
    for from_us, to_us in sorted(periods):
        if result and from_us <= result[-1][1]:
            result[-1] = result[-1][0], max(result[-1][1], to_us)
        else:
            result.append((from_us, to_us))
    return result


def _span(track: Track, firing: Firing) -> tuple[int, int]:
    """Returns the sample time that a firing is about. A fast clock's sample fires at block time."""
    condition = track.inputs.condition
    may_lead = (
        condition.has_samples and firing.block_time_us - firing.time_us <= condition.duration_us
    )
    time_us = max(firing.time_us, 0)
    return max(time_us - condition.duration_us, 0), time_us + may_lead * SAMPLE_LEAD_US_MAX + 1


def _fired(alarm: Alarm, firings: Sequence[Firing]) -> Alarm:
    it = max(firings)
    alarm = alarm._replace(firings=len(firings), time_us=it.time_us, known_us=0, wake_us=None)
    return alarm._replace(version=it.version, height=it.height, block_time_us=it.block_time_us)


def _among(episodes: Sequence[Episode], from_us: int, to_us: int) -> slice:
    """Returns the positions of those that have a part of a period."""
    first = bisect_right(episodes, from_us, key=attrgetter("to_us"))
    return slice(first, bisect_left(episodes, to_us, key=attrgetter("start_us")))


class _Period:
    """The alarms of one track and name, in a period that no episode or alarm reaches beyond."""

    def __init__(
        self, table: AlarmTable, track: Track, name: str, from_us: int, to_us: int
    ) -> None:
        self._table, self._track, self._condition = table, track, track.inputs.condition
        kind = Kind.TOTAL if self._condition.in_total else Kind.EPISODE
        self._key = track.twin_id, name, track.rule, track.rule_version, kind
        layers, period = [Layer(table.store, track, it) for it in track.layers], None
        while period != (from_us, to_us):
            period = from_us, to_us
            self._rows = self._stored(*period)
            both = [
                lookups.total(it) if kind is Kind.TOTAL else it.episodes(*period) for it in layers
            ]
            spans = [(it.start_us, it.to_us) for each in both for it in each]
            spans += [period, *((it.from_us, it.to_us) for it in self._rows)]
            from_us, to_us = min(spans)[0], max(it[1] for it in spans)
        self._from_us, self._layer = from_us, layers[0]
        self._current, self._recorded = (
            [lookups.with_heights(table.view, track, it) for it in each if it.state == State.HELD]
            for each in (both[0], both[-1])
        )

    def _stored(self, from_us: int, to_us: int) -> list[Alarm]:
        condition = f"""twin_id = ? AND name = ? AND rule = ? AND rule_version = ? AND kind = ?
            AND to_us > ? AND from_us < ? AND state != '{AlarmState.MERGED}' ORDER BY to_us"""
        rows = self._table.select(condition, *self._key, from_us, to_us)
        return [it for it in rows if not self._track.leaves_alone(it)]

    def renew(self, new: list[Firing]) -> None:
        """Stores its alarms, with some new firings."""
        table, matches = self._table, self._matches()
        anchors, rest = [it.anchor for it in matches], {it.alarm_id: it for it in self._rows}
        result = list[tuple[Alarm, list[Firing]]]()
        lone = list[Firing]()
        for firing in sorted([*self._old_firings(), *new]):
            match = self._match_of(firing, matches[_among(anchors, *_span(self._track, firing))])
            (match.firings if match else lone).append(firing)
            if match and firing.alarm_id in rest:
                match.rows.append(rest.pop(firing.alarm_id))
        for firing in lone:
            row = rest.pop(firing.alarm_id, None) or self._new("fired", firing.version)
            result.append((self._without_episode(row, firing), [firing]))
        for row in rest.values():
            if near := matches[_among(anchors, row.from_us, row.to_us)]:
                near[0].rows.append(row)
            elif row.state != AlarmState.PENDING:
                result.append((self._without_episode(row, None), []))
        dead_times = self._earlier_dead_times()
        for match in matches:
            match.rows.sort(key=lambda it: (it.state == AlarmState.PENDING, it.from_us))
            if alarm := self._alarm(match, dead_times.end_us(match.anchor)):
                result.append((alarm, match.firings))
                dead_times.begin(alarm, match.anchor)
            merged = (it for it in match.rows[1:] if it.state != AlarmState.PENDING)
            result += [(it._replace(state=AlarmState.MERGED, firings=0), []) for it in merged]
        gone = {it.alarm_id for it in self._rows} - {it.alarm_id for it, _ in result}
        bulk.delete(table.store, episode_schema.alarms, [(it,) for it in gone])
        table.save((it for it, _ in result), self._rows)
        links = [
            (alarm.twin_id, it.version, alarm.alarm_id)
            for alarm, firings in result
            for it in firings
            if it.alarm_id != alarm.alarm_id
        ]
        bulk.upsert(table.store, episode_schema.firings, links)

    def _matches(self) -> list[_Match]:
        current = [it for it in self._current if it.lasted or it.end_us is None]
        if self._condition.silent:  # buffered readings may put it wholly before the rule
            current = [it for it in current if self._is_news(it, 0)]
        matches = [_Match(it) for it in current]
        for it in self._recorded if self._track.is_corrected else ():
            near = current[_among(current, it.start_us, it.to_us)]
            end_us = near[0].start_us if near else it.end_us
            is_gone = not any(each.lasted for each in near) and (end_us or END_US) > it.start_us
            if is_gone and dating.was_alarm(self._table.view, self._track, it):
                matches.append(_Match(it._replace(end_us=end_us)))
        return sorted(matches, key=lambda it: it.anchor.start_us)

    def _old_firings(self) -> list[Firing]:
        query = f"""SELECT {_EVENT}, alarm_id FROM episode_firings JOIN alarms a
            USING (twin_id, version) WHERE alarm_id = ?"""
        ids = (it.alarm_id for it in self._rows if it.firings)
        return [Firing(*it) for each in ids for it in bulk.all_rows(self._table.store, query, each)]

    def _match_of(self, firing: Firing, near: list[_Match]) -> _Match | None:
        begun = [it for it in near if it.anchor.start_us <= firing.time_us]
        ahead = [it for it in near[len(begun) :] if it.anchor.first_height <= firing.height]
        if not self._condition.duration_us:  # each episode of a fast clock has a firing of its own
            fresh = (it for it in begun + ahead if it.anchor.first_height == firing.height)
            if match := next((it for it in fresh if not it.firings), None):
                return match
        return begun[-1] if begun else next(iter(ahead), None)

    def _earlier_dead_times(self) -> DeadTimes:
        dead_us = self._condition.rule.dead_time_us
        dead_times = DeadTimes(dead_us)
        for row in self._stored(self._from_us - dead_us, self._from_us) if dead_us else ():
            own = self._layer.episodes(row.from_us, row.to_us)
            dead_times.begin(row, next((it for it in own if it.state == State.HELD), None))
        return dead_times

    def _new(self, *cause: object) -> Alarm:
        alarm_id = self._table.id_of(*self._key, *cause)
        while self._table.select("alarm_id = ?", alarm_id):
            alarm_id = self._table.id_of(alarm_id)
        track = self._track
        return Alarm(alarm_id, *self._key, peak_path=track.peak_path, unit=track.unit)

    def _alarm(self, match: _Match, free_us: int) -> Alarm | None:
        anchor, firings = match.anchor, match.firings
        known = [it for it in match.rows if it.state != AlarmState.PENDING]
        is_ready = not self._awaits_layer(anchor.start_us, anchor.to_us)
        if not (known or firings or (is_ready and self._is_news(anchor, free_us))):
            return None
        alarm = match.rows[0] if match.rows else self._new(anchor.start_us)
        verdict = Verdict.AGREED if firings else Verdict.MISSED
        alarm = self._with_figures(alarm, anchor.start_us, anchor.to_us, verdict=verdict, firings=0)
        if firings:
            alarm = _fired(alarm, firings)
            if any(it.state == AlarmState.OPEN for it in known[1:]):  # a closed part hides no other
                return alarm._replace(peak_height=max(alarm.peak_height, anchor.height))
            return alarm
        founded = (it for it in known if it.verdict != Verdict.UNFOUNDED)
        last = max(founded, key=attrgetter("height", "known_us"), default=None)
        if last and not _was_a_part(last, alarm, anchor):
            names = ("version", "height", "block_time_us", "known_us")
            alarm = alarm._replace(**{it: getattr(last, it) for it in names})
        else:
            alarm = dating.arisen(self._table, self._layer, alarm, anchor, free_us)
        if alarm.kind == Kind.TOTAL:
            return alarm._replace(time_us=lookups.total_reached_us(self._layer) or alarm.time_us)
        free_us = free_us if free_us < anchor.to_us else 0  # a late episode began that dead time
        return alarm._replace(time_us=max(anchor.start_us + self._condition.duration_us, free_us))

    def _is_news(self, it: Episode, free_us: int) -> bool:
        """Returns whether an episode without a firing is under the rule, past any dead time."""
        track, condition = self._track, self._condition
        if it.to_us <= free_us or 0 < track.until_height <= it.heard_height:
            return False
        if (it.height >= track.since_height and not condition.silent) or (
            condition.in_total and it.lasted
        ):
            return True
        second, since_us = (
            condition.rule.second,
            block_time_us(self._table.view, track.since_height),
        )
        if second and second.is_timed and it.to_us >= since_us + condition.duration_us:
            return True
        return not condition.silent and (
            lookups.corrected_height(self._table.view, track, it.start_us, it.to_us)
            >= track.since_height
        )

    def _with_figures(self, alarm: Alarm, from_us: int, to_us: int, **figures: Any) -> Alarm:
        """Returns an alarm with the figures of a period, and those before any correction."""
        current, recorded = (
            self._as_read(lookups.summed(each[_among(each, from_us, to_us)]))
            for each in (self._current, self._recorded)
        )
        both = [it for it in (current, recorded) if it]
        figures |= {it: getattr(current, it, None) for it in _FIGURES}
        figures |= {
            it: getattr(current, it, 0) for it in ("moment_us", "last_height", "peak_height")
        }
        alarm = alarm._replace(
            from_us=from_us,
            to_us=to_us,
            basis_us=min([from_us, *(it.basis_us for it in both)]),
            holds=self._holds(current),
            **figures,
        )
        is_same = (current and _COMPARED(current)) == (recorded and _COMPARED(recorded))
        if is_same or self._awaits_layer(from_us, to_us):
            return alarm
        ends = min(it.start_us for it in both), max(it.to_us for it in both)
        height = lookups.corrected_height(self._table.view, self._track, *ends)
        if recorded:  # a reading that let it return has done so for good
            alarm = alarm._replace(peak_height=max(alarm.peak_height, recorded.peak_height))
        if current and current.peak_us and (not recorded or current.score > recorded.score):
            at_peak = self._table.view, self._track, current.peak_us, current.peak_us
            peak_height = max(alarm.peak_height, lookups.corrected_height(*at_peak))
            alarm = alarm._replace(peak_height=peak_height)  # so an earlier closing lets it return
        return _corrected(alarm, height, recorded) if height else alarm

    def _as_read(self, it: Episode | None) -> Episode | None:
        """The end of its rule cuts an episode off, and says nothing about its last value."""
        if not (it and self._condition.has_samples and it.end_us == self._track.inputs.end_us):
            return it
        tail_us = it.counted_us - it.moment_us
        if it.gaps and GAP_US < tail_us <= it.gap_us:
            it = it._replace(gaps=it.gaps - 1, gap_us=it.gap_us - tail_us)
        return it._replace(held_us=it.held_us - tail_us, counted_us=it.moment_us)

    def _awaits_layer(self, from_us: int, to_us: int) -> bool:
        """Returns whether only one of two layers is scanned for a period. The other renews it."""
        backlog = self._track.backlog if self._track.is_corrected else ()
        return (
            len({it.as_recorded for it in backlog if it.from_us < to_us and from_us < it.to_us})
            == 1
        )

    def _holds(self, episode: Episode | None) -> bool | None:
        if episode is None or episode.end_us is None:
            return episode is not None
        is_cut = episode.end_us >= self._track.inputs.end_us
        return None if is_cut or self._is_unchecked(episode.end_us, episode.end_us + 1) else False

    def _is_unchecked(self, from_us: int, to_us: int) -> bool:
        states = {it.state for it in self._layer.episodes(from_us, to_us)}
        return State.UNKNOWN in states or State.FAILED in states

    def _without_episode(self, row: Alarm, firing: Firing | None) -> Alarm:
        """Returns a firing, or an earlier alarm, that no episode bears out."""
        view, track = self._table.view, self._track
        span = _span(track, firing) if firing else (row.from_us, row.to_us)
        if span[1] == END_US:  # or it would take in every later episode
            span = span[0], max(span[0], row.moment_us, row.time_us) + 1
        row = _fired(row, [firing]) if firing else row
        if track.is_stale(*span) and row.state != AlarmState.PENDING:
            return row
        row = row._replace(from_us=span[0], to_us=span[1])
        if track.is_stale(*span) or self._is_unchecked(*span):
            return row._replace(verdict=Verdict.NOT_CHECKED, holds=None)
        alarm = self._with_figures(row, span[0], firing.time_us + 1 if firing else span[1])
        alarm = alarm._replace(to_us=span[1], holds=False)
        if (height := lookups.corrected_height(view, track, *span)) >= row.height:
            if alarm.recorded_start_us is None:  # an earlier correction had made it
                alarm = _corrected(alarm, height, row)
            return alarm._replace(verdict=Verdict.AGREED if firing else Verdict.MISSED)
        if firing and not lookups.is_refutable(view, track, span[0], firing.height):
            return alarm._replace(verdict=Verdict.NOT_CHECKED, holds=None)
        return alarm._replace(verdict=Verdict.UNFOUNDED)


def _was_a_part(row: Alarm, alarm: Alarm, episode: Episode) -> bool:
    """Returns whether a row was dated by an episode's end alone, in a scan of the newest first."""
    is_longer = episode.start_us < row.from_us and not alarm.corrected_height
    return is_longer and episode.height <= row.height


def _corrected(alarm: Alarm, height: int, before: Episode | Alarm | None) -> Alarm:
    start_us, end_us, held_us, peak = _COMPARED(before) if before else (None,) * 4
    alarm = alarm._replace(recorded_start_us=start_us, recorded_end_us=end_us)
    return alarm._replace(corrected_height=height, recorded_held_us=held_us, recorded_peak=peak)
