"""Gives an alarm the figures of its episodes, with and without corrections."""

from operator import attrgetter
from typing import Any, Final

from twinledger.mirror.episodes import corrections, lookups
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.matches import Period
from twinledger.mirror.episodes.pieces import GAP_US, Episode, among
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track

_FIGURES: Final = Episode._fields[:9]
RETURNING: Final = ("moment_us", "last_height", "peak_height")
"""The columns by which a closed alarm returns."""
_COMPARED: Final = attrgetter("start_us", "end_us", "held_us", "peak")


def with_figures(
    period: Period, alarm: Alarm, span: tuple[int, int], removed: Episode | None = None
) -> Alarm:
    """Returns an alarm with the figures of a span, and those before any correction.

    If a correction has `removed` its episode, that one has the earlier figures.
    """
    track, parts = period.track, period.recorded[among(period.recorded, *span)]
    current = _as_read(track, lookups.summed(period.current[among(period.current, *span)]))
    before = _as_read(track, removed)
    if before is None or _is_same(current, before):
        before = _as_read(track, lookups.summed(parts))
    both = [it for it in (current, before) if it]
    figures: dict[str, Any] = {it: getattr(current, it, None) for it in _FIGURES}
    figures |= {it: getattr(current, it, 0) for it in RETURNING}
    alarm = alarm._replace(
        from_us=span[0],
        to_us=span[1],
        basis_us=min([span[0], *(it.basis_us for it in both)]),
        holds=_holds(period.layer, current),
        **figures,
    )
    if not track.is_corrected or track.awaits_layer(*span):
        return alarm
    if _is_same(current, before):
        return corrected(alarm, 0, None)
    view, ends = period.table.view, (min(it.start_us for it in both), max(it.to_us for it in both))
    height = corrections.last_height(view, track, *ends)
    # It returns after an earlier closing: for a reading that was corrected since, for a part that
    # a correction has joined to it, and for a peak that a correction has made.
    heights = [it.peak_height for it in both]
    heights += [it.heard_height for it in parts if it.may_last and len(parts) > 1]
    if current and current.peak_us and (not before or current.score > before.score):
        heights.append(corrections.last_height(view, track, current.peak_us, current.peak_us))
    return corrected(alarm._replace(peak_height=max(heights)), height, before if height else None)


def corrected(alarm: Alarm, height: int, before: Episode | Alarm | None) -> Alarm:
    """Returns an alarm with the block of its last correction, and its earlier figures."""
    start_us, end_us, held_us, peak = _COMPARED(before) if before else (None,) * 4
    alarm = alarm._replace(recorded_start_us=start_us, recorded_end_us=end_us)
    return alarm._replace(corrected_height=height, recorded_held_us=held_us, recorded_peak=peak)


def _is_same(one: Episode | None, other: Episode | None) -> bool:
    return bool((one and _COMPARED(one)) == (other and _COMPARED(other)))


def _as_read(track: Track, it: Episode | None) -> Episode | None:
    """The end of its rule cuts an episode off, and says nothing about its last value."""
    if not (it and track.inputs.condition.has_samples and it.end_us == track.inputs.end_us):
        return it
    tail_us = it.counted_us - it.moment_us
    if it.gaps and GAP_US < tail_us <= it.gap_us:
        it = it._replace(gaps=it.gaps - 1, gap_us=it.gap_us - tail_us)
    return it._replace(held_us=it.held_us - tail_us, counted_us=it.moment_us)


def _holds(layer: Layer, episode: Episode | None) -> bool | None:
    if episode is None or episode.end_us is None:
        return episode is not None
    is_cut = episode.end_us >= layer.track.inputs.end_us
    return None if is_cut or layer.is_unchecked(episode.end_us, episode.end_us + 1) else False
