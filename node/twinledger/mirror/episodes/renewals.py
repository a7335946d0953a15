"""Brings a track's stored alarms in line with its episodes and firings.

An alarm keeps its id and its date. One that has lost its episode is unfounded only if that is
certain: otherwise it stays open, as not checked.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from operator import attrgetter
from typing import Final

from twinledger.core.twins.rules.deciding import NOTICE_FAILED
from twinledger.core.twins.rules.records import split_version_name, version_name
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import corrections, dating, lookups, troubles
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, AlarmTable, Kind, Verdict
from twinledger.mirror.episodes.figures import (
    RETURNING,
    corrected,
    corrected_unseen,
    with_figures,
    worsened,
)
from twinledger.mirror.episodes.firings import Firing, fired, new_events, span_of
from twinledger.mirror.episodes.matches import Match, Matching
from twinledger.mirror.episodes.pieces import END_US, Episode, State
from twinledger.mirror.episodes.tracks import Track

EVENTS_MAX: Final = 1_000
"""The new events of one track that one step takes."""
_CORRECTED_EVENTS_MAX: Final = 20
"""The same if it is corrected, since each may have samples read."""


class _DeadTimes:
    """The dead times that a track's alarms begin, for the episodes without a firing.

    It takes the alarms in the order of their times. An alarm holds back no episode whose readings
    came before its own. A mirror that ran all the time has listed that episode already, so one that
    reads both at once must list it too.
    """

    def __init__(self, length_us: int) -> None:
        self._length_us = length_us
        self._ends_us: dict[int, int] = {}
        """By the block from which each counts."""

    def begin(self, alarm: Alarm, episode: Episode | None) -> None:
        """Adds an alarm's dead time."""
        if not self._length_us or alarm.verdict == Verdict.UNFOUNDED:
            return
        height = min(alarm.height, (episode and episode.heard_height) or END_US)
        if alarm.corrected_height and alarm.recorded_start_us is None:
            height = max(height, alarm.corrected_height)
        running = self._ends_us.items()
        self._ends_us = {
            since: end_us for since, end_us in running if since < height and end_us > alarm.time_us
        }
        self._ends_us[height] = alarm.time_us + self._length_us

    def end_us(self, episode: Episode) -> int:
        """Returns the time until which an episode is held back, or 0."""
        height = episode.heard_height or END_US
        return max(
            (end_us for since, end_us in self._ends_us.items() if since <= height), default=0
        )


def update(table: AlarmTable, track: Track, periods: list[tuple[int, int]]) -> bool:
    """Renews the alarms of `periods` and of new events. Returns whether more events wait."""
    count = min(EVENTS_MAX, _CORRECTED_EVENTS_MAX) if track.is_corrected else EVENTS_MAX
    condition = track.inputs.condition
    events = new_events(table, track, count)
    own = defaultdict[str, list[Firing]](list)
    others = []
    for event in events:
        is_own = event.author == version_name(track.rule, track.rule_version)
        if is_own and event.name in condition.names:
            own[event.name].append(event)
        else:
            alarm = Alarm(
                table.id_of(track.twin_id, event.version),
                track.twin_id,
                event.name,
                *split_version_name(event.author),
                Kind.EVENT,
            )
            if event.name == NOTICE_FAILED and troubles.is_settled(
                table.view, track, event.author, event.height
            ):
                alarm = alarm._replace(verdict=Verdict.UNFOUNDED)
            others.append(fired(alarm, [event]))
        track.judged_version = event.version
    table.save(others, ())
    links = [(other.twin_id, other.version, other.alarm_id) for other in others]
    bulk.upsert(table.store, episode_schema.firings, links)
    for name in condition.names:
        spans = [(span_of(track, event), event) for event in own[name]]
        # An episode may take a firing from the one before it, and hold back the next.
        earlier_us = condition.duration_us + 1
        later_us = condition.rule.dead_time_us
        wanted = [(max(start - earlier_us, 0), end + later_us) for start, end in periods]
        wanted += [span for span, _ in spans]
        for from_us, to_us in [(0, END_US)] if condition.in_total else _united(wanted):
            new = [event for span, event in spans if from_us <= span[0] < to_us]
            _renew(Matching(table, track, name, (from_us, min(to_us, END_US)), new))
    track.end_renewal([*periods, *(span_of(track, event) for event in events)])
    return len(events) == count


def apply_closings(table: AlarmTable, twin_id: str, tracks: Mapping[str, Track]) -> None:
    """Closes a twin's alarms, but none that corrections have worsened since it was listed."""
    rows = table.select(
        "state IN (?, ?) AND twin_id = ?", AlarmState.OPEN, AlarmState.UNFOUNDED, twin_id
    )
    result = []
    for row in rows:
        track = tracks.get(row.rule)
        if row.kind not in (Kind.EPISODE, Kind.TOTAL) or row.state != AlarmState.OPEN:
            result.append(row)
        elif track and track.rule_version == row.rule_version:
            result.append(worsened(table, track, row))
            track.end_renewal([(row.from_us, row.to_us)])
        else:
            result.append(corrected_unseen(table, row))
    table.save(result, rows)


def _united(periods: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    result: list[tuple[int, int]] = []
    for from_us, to_us in sorted(periods):
        if result and from_us <= result[-1][1]:
            result[-1] = result[-1][0], max(result[-1][1], to_us)
        else:
            result.append((from_us, to_us))
    return result


def _renew(matching: Matching) -> None:
    table = matching.table
    matches = matching.matches
    rest = {row.alarm_id: row for row in matching.rows}
    result = list[tuple[Alarm, list[Firing]]]()
    for match in matches:
        match.rows += [
            rest.pop(firing.alarm_id) for firing in match.firings if firing.alarm_id in rest
        ]
    for firing in matching.lone:
        row = rest.pop(firing.alarm_id, None) or _new(matching, "fired", firing.version)
        result.append((_without_episode(matching, row, firing), [firing]))
    for row in rest.values():
        time_us = END_US if row.state == AlarmState.PENDING else row.time_us
        near = matching.near(row.from_us, row.to_us, time_us)
        near = near or matching.survivors(row.from_us, row.to_us)
        if near := [
            candidate
            for candidate in near
            if candidate.firings or matching.is_alarm(candidate.anchor)
        ]:
            near[0].rows.append(row)
        elif row.state != AlarmState.PENDING:
            result.append((_without_episode(matching, row, None), []))
    dead_times = _earlier_dead_times(matching)
    for match in matches:
        match.rows.sort(key=lambda row: (row.state == AlarmState.PENDING, row.from_us))
        if alarm := _alarm(matching, match, dead_times.end_us(match.anchor)):
            result.append((alarm, match.firings))
            dead_times.begin(alarm, match.anchor)
        merged = (row for row in match.rows[1:] if row.state != AlarmState.PENDING)
        result += [(row._replace(state=AlarmState.MERGED, firings=0), []) for row in merged]
    gone = {row.alarm_id for row in matching.rows} - {renewed.alarm_id for renewed, _ in result}
    bulk.delete(table.store, episode_schema.alarms, [(alarm_id,) for alarm_id in gone])
    table.save((renewed for renewed, _ in result), matching.rows)
    links = [
        (alarm.twin_id, firing.version, alarm.alarm_id)
        for alarm, firings in result
        for firing in firings
        if firing.alarm_id != alarm.alarm_id
    ]
    bulk.upsert(table.store, episode_schema.firings, links)


def _earlier_dead_times(matching: Matching) -> _DeadTimes:
    dead_us = matching.track.inputs.condition.rule.dead_time_us
    dead_times = _DeadTimes(dead_us)
    for row in matching.stored(matching.from_us - dead_us, matching.from_us) if dead_us else ():
        own = matching.layer.episodes(row.from_us, row.to_us)
        dead_times.begin(
            row, next((episode for episode in own if episode.state == State.HELD), None)
        )
    return dead_times


def _new(matching: Matching, *cause: object) -> Alarm:
    alarm_id = matching.table.id_of(*matching.key, *cause)
    while matching.table.select("alarm_id = ?", alarm_id):
        alarm_id = matching.table.id_of(alarm_id)
    track = matching.track
    return Alarm(alarm_id, *matching.key, peak_path=track.peak_path, unit=track.unit)


def _alarm(matching: Matching, match: Match, free_us: int) -> Alarm | None:
    track = matching.track
    anchor = match.anchor
    firings = match.firings
    known = [row for row in match.rows if row.state != AlarmState.PENDING]
    # A part of an episode could look newer than a closing, or an earlier term's alarm of the whole.
    is_part = track.is_stale(anchor.start_us - 1, anchor.to_us + 1) and (
        bool(track.earlier_terms) or matching.table.has_closings(*matching.key[:2])
    )
    is_ready = not (is_part or track.awaits_layer(anchor.start_us, anchor.to_us))
    is_ready &= not track.is_stale(anchor.start_us, anchor.start_us + 1)
    is_ready &= free_us < anchor.to_us
    if not (known or firings or (is_ready and matching.is_alarm(anchor))):
        return None
    alarm = match.rows[0] if match.rows else _new(matching, anchor.start_us)
    verdict = Verdict.AGREED if firings else Verdict.MISSED
    alarm = alarm._replace(verdict=verdict, firings=0)
    seen = {field: getattr(alarm, field) for field in RETURNING} if is_part else {}
    alarm = with_figures(matching, alarm, anchor.span, match.removal)
    alarm = alarm._replace(**seen) if seen else alarm
    alarm = fired(alarm, firings) if firings else _dated(matching, match, alarm, free_us)
    if firings and any(row.state == AlarmState.OPEN for row in known[1:]):
        # A closed part hides no other.
        alarm = alarm._replace(peak_height=max(alarm.peak_height, anchor.height))
    if is_part:
        return alarm
    if track.next_term_height and not track.is_resumed:
        alarm = corrected_unseen(matching.table, alarm, track.next_term_height)
    return worsened(matching.table, track, alarm)


def _dated(matching: Matching, match: Match, alarm: Alarm, free_us: int) -> Alarm:
    """Returns an alarm without a firing with its block and its time."""
    anchor, since = match.anchor, matching.track.since_height
    # One from before a pause keeps its date, also while it is pending, as in a new mirror.
    dated = (
        row
        for row in match.rows
        if row.is_founded or (row.state == AlarmState.PENDING and row.height < since)
    )
    last = max(dated, key=attrgetter("height", "known_us"), default=None)
    if last and (last.height < since or not _was_a_part(last, alarm, anchor)):
        names = ("version", "height", "block_time_us", "known_us")
        alarm = alarm._replace(**{field: getattr(last, field) for field in names})
    else:
        made_height = matching.made_height(match)
        alarm = dating.arisen(matching.table, matching.layer, alarm, anchor, free_us, made_height)
    if alarm.kind == Kind.TOTAL:
        layer = replace(matching.layer, as_recorded=bool(match.removal))
        time_us = lookups.total_reached_us(layer) or alarm.time_us or anchor.counted_us
        return alarm._replace(time_us=time_us)
    free_us = free_us if free_us < anchor.to_us else 0  # a late episode began that dead time
    return alarm._replace(
        time_us=max(anchor.start_us + matching.track.inputs.condition.duration_us, free_us)
    )


def _without_episode(matching: Matching, row: Alarm, firing: Firing | None) -> Alarm:
    """Returns a firing, or an earlier alarm, that no episode bears out."""
    view, track = matching.table.view, matching.track
    span = span_of(track, firing) if firing else (row.from_us, row.to_us)
    if span[1] == END_US:  # otherwise it would take in every later episode
        span = span[0], max(span[0], row.moment_us, row.time_us) + 1
    row = fired(row, [firing]) if firing else row
    row = row._replace(from_us=span[0], to_us=span[1])
    is_waiting = track.is_stale(*span) or track.lacks_samples
    if is_waiting and row.state != AlarmState.PENDING:
        return row
    if is_waiting or matching.layer.is_unchecked(*span):
        return row._replace(verdict=Verdict.NOT_CHECKED, holds=None)
    alarm = with_figures(matching, row, (span[0], firing.time_us + 1 if firing else span[1]))
    alarm = alarm._replace(to_us=span[1], holds=False)
    height = 0 if matching.is_complete else corrections.last_height(view, track, *span)
    if height >= row.height and row.verdict != Verdict.UNFOUNDED:  # it may have removed the episode
        if alarm.recorded_start_us is None:  # an earlier correction had made it
            alarm = corrected(alarm, height, row) if row.start_us is not None else row
        return alarm._replace(verdict=Verdict.AGREED if firing else Verdict.MISSED)
    if firing and not lookups.is_refutable(view, track, span[0], firing.height):
        return alarm._replace(verdict=Verdict.NOT_CHECKED, holds=None)
    is_news = not row.firings and row.verdict != Verdict.UNFOUNDED
    if is_news and (row.held_us or 0) < track.inputs.condition.duration_us:
        # It only rested on a last value that seemed to hold, so no contract keeps it open.
        alarm = alarm._replace(state=AlarmState.UNFOUNDED)
    return alarm._replace(verdict=Verdict.UNFOUNDED)


def _was_a_part(row: Alarm, alarm: Alarm, episode: Episode) -> bool:
    """Returns whether a row was dated by an episode's end alone, in a scan of the newest first."""
    is_longer = episode.start_us < row.from_us and not alarm.corrected_height
    return is_longer and episode.height <= row.height
