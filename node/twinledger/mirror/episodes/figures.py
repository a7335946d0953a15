"""Gives an alarm the figures of its episodes, with and without corrections."""

from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any, Final

from twinledger.mirror.episodes import corrections, lookups
from twinledger.mirror.episodes.alarm_rows import MAIN_FIGURES, Alarm, AlarmState, AlarmTable
from twinledger.mirror.episodes.matches import Matching
from twinledger.mirror.episodes.past import CUT, Past
from twinledger.mirror.episodes.pieces import END_US, Episode, hull, within
from twinledger.mirror.episodes.removals import Removal
from twinledger.mirror.episodes.sources import inputs_of
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track, condition_of

_FIGURES: Final = Episode._fields[:9]
RETURNING: Final = ("moment_us", "last_height", "peak_height")
"""The columns by which a closed alarm returns."""
_UNDONE_MAX: Final = 10
"""The blocks of corrections among which the one that has changed an alarm is sought."""


def with_figures(
    matching: Matching, alarm: Alarm, span: tuple[int, int], removal: Removal | None = None
) -> Alarm:
    """Returns an alarm with the figures of a span, and those before any correction.

    A `removal` has the earlier figures.
    """
    track = matching.track
    current = _as_read(track, lookups.summed(within(matching.current, *span)))
    if removal and current and current.end_us is None:
        held_us = current.held_us + max(removal.episode.counted_us - current.counted_us, 0)
        removal = removal if held_us < removal.episode.held_us else None  # its value still holds
    before = _as_read(track, removal.episode) if removal else _recorded(matching, span, current)
    both = [episode for episode in (current, before) if episode]
    figures: dict[str, Any] = {figure: getattr(current, figure, None) for figure in _FIGURES}
    figures |= {name: getattr(current, name, 0) for name in RETURNING}
    alarm = alarm._replace(
        from_us=span[0],
        to_us=span[1],
        basis_us=min([span[0], *(episode.basis_us for episode in both)]),
        holds=_holds(matching.layer, current),
        **figures,
    )
    if not track.is_corrected or track.lacks_samples or track.awaits_layer(*span):
        return alarm
    if _is_same(current, before):
        return corrected(alarm, 0, None)
    ends = hull([episode.span for episode in both])
    first = removal.height if removal else 0
    look = partial(_changed_height, Past(matching.table, track), span, ends, first)
    height = track.cached((span, ends, first, alarm.peak), look)
    if track.lacks_samples:
        return alarm
    # Once a reading has made the alarm return, correcting that reading does not close it.
    alarm = alarm._replace(peak_height=max(episode.peak_height for episode in both))
    if removal and track.inputs.condition.in_total:  # further spells count once they reach it
        alarm = alarm._replace(last_height=0, peak_height=removal.episode.peak_height)
    elif removal and (removed := removal.episode).moment_us > alarm.moment_us:
        alarm = alarm._replace(moment_us=removed.moment_us, last_height=removed.last_height)
    return corrected(alarm, height, before if height else None)


def _recorded(matching: Matching, span: tuple[int, int], current: Episode | None) -> Episode | None:
    """Returns a span's episode without corrections, up to its end or to the last of those."""
    view = matching.table.view
    track = matching.track
    parts = within(matching.recorded, *span)
    whole = _as_read(track, lookups.summed(parts))
    if current is None or _is_same(current, whole) or track.inputs.condition.in_total:
        return whole

    def last_height() -> int:
        ends = hull([episode.span for episode in (current, *parts)])
        return corrections.last_height(view, track, *span) or corrections.last_height(
            view, track, *ends
        )

    height = track.cached((span, _recorded), last_height)
    if not height:
        return current
    with (past := Past(matching.table, track)).reading():
        horizon_us = track.cached(height, partial(past.horizon_us, height))
        if height < current.heard_height and horizon_us <= current.start_us:
            return current  # it has begun only after them
        if parts:
            parts[-1] = past.ended(parts[-1], max(horizon_us, span[1]))
    return _as_read(track, lookups.summed(parts))


def _changed_height(past: Past, span: tuple[int, int], ends: tuple[int, int], first: int) -> int:
    """Returns the first correction from a block on that left a span with its present figures.

    So one that is harmless or was taken back is not blamed. In doubt it is a later one.
    """
    wanted = corrections.of_track(past.view, past.track, *ends)
    heights = [correction.height for correction in corrections.newest(past.view, wanted, 2)]
    result = max(heights, default=0)
    if len(heights) > 1:
        span = (0, END_US) if past.condition.in_total else span
        present = after = lookups.summed(past.stored(*span))
        with past.reading():
            for height, held in islice(past.undo(*ends, after=first - 1), _UNDONE_MAX):
                before = lookups.summed(within(held, *span))
                if _is_same(after, present) and not (
                    past.is_complete and _is_same(before, present)
                ):
                    result = height
                if not past.is_complete:
                    break
                after = before
    return result


def worsened(table: AlarmTable, track: Track, alarm: Alarm) -> Alarm:
    """Lets an alarm return if corrections since its closing have lengthened or worsened it."""
    if not track.is_corrected:
        return alarm
    span = (0, END_US) if track.inputs.condition.in_total else (alarm.from_us, alarm.to_us)
    last = partial(corrections.last_height, table.view, track, 0, END_US)
    if not (height := _seen_height(table, alarm)) or track.cached(worsened, last) <= height:
        return alarm
    look = partial(_worsened_height, Past(table, track), span, height)
    return alarm._replace(peak_height=max(alarm.peak_height, track.cached((span, height), look)))


def corrected_unseen(table: AlarmTable, alarm: Alarm, replaced_height: int = 0) -> Alarm:
    """Lets a replaced version's alarm return for any correction between listing and closing it."""
    height = _seen_height(table, alarm)
    closed_height = height and max(closing[1] for closing in table.closings(alarm))
    if closed_height <= max(height, replaced_height):
        return alarm
    view = replace(table.view, height=closed_height)
    inputs = inputs_of(view, condition_of(view, alarm.rule, alarm.rule_version), alarm.twin_id)
    if not table.is_private:
        inputs.sources = [replace(source, private=None) for source in inputs.sources]
    wanted = corrections.periods(view, inputs, alarm.from_us, alarm.reach_us)
    unseen = [
        correction.height
        for correction in corrections.newest(view, wanted, 1)
        if correction.height > height
    ]
    return alarm._replace(peak_height=max([alarm.peak_height, *unseen]))


def _seen_height(table: AlarmTable, alarm: Alarm) -> int:
    """Returns the last block that a closer of an alarm had seen; 0 if it is open anyway."""
    seen = [
        (
            height if seen_us is None else min(height, lookups.height_at(table.view, seen_us)),
            version,
        )
        for version, height, _, seen_us in table.closings(alarm)
    ]
    if not seen or (alarm.state, alarm.closed_version) == (AlarmState.OPEN, max(seen)[1]):
        return 0
    return max(int(max(seen)[0]), 1)


def _worsened_height(past: Past, span: tuple[int, int], seen_height: int) -> int:
    """Returns the last correction, if those after a block may have worsened a span; or 0."""
    height = corrections.last_height(past.view, past.track, *span)
    if height <= seen_height:
        return 0
    states = [lookups.summed(past.stored(*span))]
    with past.reading():
        states += [lookups.summed(held) for _, held in past.undo(*span, after=seen_height)]
    if not past.is_complete:  # the recorded episodes are those that were seen, unless corrected
        if corrections.last_height(replace(past.view, height=seen_height), past.track, *span):
            return height
        states[1:] = [lookups.summed(past.stored(*span, as_recorded=True))]
    seen = states.pop()
    for state in filter(None, states):
        if (
            not seen
            or state.held_us > seen.held_us
            or state.to_us > seen.to_us
            or state.score > seen.score
        ):
            return height
    return 0


def corrected(alarm: Alarm, height: int, before: Episode | Alarm | None) -> Alarm:
    """Returns an alarm with the block of its last correction, and its earlier figures."""
    start_us, end_us, held_us, peak = MAIN_FIGURES(before) if before else (None,) * 4
    if before and (end_us is None or before.reason == CUT):
        is_sum = (start_us or 0) + (held_us or 0) < (before.counted_us or 0)
        end_us = (before.counted_us or 0) + 1 if is_sum else None
    alarm = alarm._replace(recorded_start_us=start_us, recorded_end_us=end_us)
    return alarm._replace(corrected_height=height, recorded_held_us=held_us, recorded_peak=peak)


def _is_same(one: Episode | None, other: Episode | None) -> bool:
    return bool((one and MAIN_FIGURES(one)) == (other and MAIN_FIGURES(other)))


def _as_read(track: Track, episode: Episode | None) -> Episode | None:
    """Counts an episode that is cut off only up to its last reading, like one without an end."""
    if not (episode and track.inputs.condition.has_samples):
        return episode
    if episode.reason != CUT and episode.end_us != track.inputs.end_us:
        return episode
    return episode.up_to_last_reading()


def _holds(layer: Layer, episode: Episode | None) -> bool | None:
    if episode is None or episode.end_us is None:
        return episode is not None
    is_cut = episode.end_us >= layer.track.inputs.end_us
    return None if is_cut or layer.is_unchecked(episode.end_us, episode.end_us + 1) else False
