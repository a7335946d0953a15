"""Decides which episodes are alarms of a version of a rule, also without a firing.

A term of the version claims an episode that is long enough before the term's end, if

1. one of its readings was written in the term, or
2. it goes on for the duration after the term's start, and has a reading from before its end, or
3. a correction in the term made, lengthened or worsened it, or
4. it overlaps an episode that was claimed just before a correction.

The last two look at the episodes as they were at that correction's block, which nothing can change.
So neither a correction nor the end of a term takes a claim away; only a late reading can.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from twinledger.mirror.episodes import corrections
from twinledger.mirror.episodes.alarm_rows import AlarmTable
from twinledger.mirror.episodes.past import Past
from twinledger.mirror.episodes.pieces import END_US, Episode, State, hull, within
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track


def corrected_periods(table: AlarmTable, track: Track) -> list[tuple[int, int]]:
    """Returns the times on which corrections since the first term bear; in doubt, all."""
    past = Past(table, track)
    all_corrections = past.corrections(0, END_US) if track.is_corrected else []
    own = [
        (correction.from_us, correction.to_us)
        for correction in all_corrections
        if correction.height >= track.first_height
    ]
    return own if past.lists_all else [(0, END_US)]


def is_claimed(
    table: AlarmTable,
    track: Track,
    current: Episode,
    corrected: Callable[[], list[tuple[int, int]]],
) -> bool | None:
    """Returns whether a term of a track's version claims an episode; None in doubt.

    `corrected` gives the `corrected_periods`, which many episodes share.
    """
    past = Past(table, track)
    span = (0, END_US) if past.condition.in_total else current.span
    with past.reading():
        if _has_claim(past, current):
            return True
        if not any(from_us <= span[1] and span[0] <= to_us for from_us, to_us in corrected()):
            return False
        if (claim := track.cached((is_claimed, span), partial(_search, past, span))) is not None:
            return claim
        recorded = past.stored(*span, as_recorded=True)  # beyond the limits, these stand in
        return (
            _is_worse(current, recorded)
            or any(_has_claim(past, episode) for episode in recorded)
            or None
        )
    return None


def _has_claim(past: Past, episode: Episode) -> bool:
    """Tests the first two cases. A total counts a twin's whole life, and a silence no readings."""
    condition, second = past.condition, past.condition.rule.second
    for term in past.track.terms:
        end_us = END_US if term.stop == END_US else block_time_us(past.view, term.stop)
        to_us = min(episode.to_us, end_us)
        if to_us - episode.start_us < max(condition.duration_us * (not condition.in_total), 1):
            continue
        due_us = block_time_us(past.view, term.start) + condition.duration_us
        if condition.in_total or (second and second.is_timed and to_us >= due_us):
            if condition.silent or past.has_reading(episode, range(term.stop)):
                return True
        elif not condition.silent and past.has_reading(episode, term):
            return True
    return False


def _search(past: Past, span: tuple[int, int]) -> bool | None:
    """Tests the last two cases, from the newest correction backwards."""
    track, view = past.track, past.view
    before = Layer(past.table.store, track).episodes(span[0] - 1, span[1])
    while past.is_complete:
        # A value from before a dropout would hold through it.
        from_us = min(
            [span[0], *(episode.start_us for episode in before if episode.state == State.DROPOUT)]
        )
        wanted = corrections.with_previous(view, track.inputs, from_us, span[1])
        height = max(
            (correction.height for correction in corrections.newest(view, wanted, 1)), default=0
        )
        if height < track.first_height:
            return False
        until_us = max(past.horizon_us(height), block_time_us(view, height) + 1)
        view = replace(view, height=height - 1)
        period = (min(span[0], until_us - 1), span[1])
        before = past.stretches(view, height, *period, until_us)
        held = [episode for episode in within(before, *span) if episode.state == State.HELD]
        if any(_has_claim(past, episode) for episode in held):
            return True
        if past.is_complete and any(height in term for term in track.terms):
            after = past.stretches(replace(view, height=height), height + 1, *period, until_us)
            if any(
                _is_worse(episode, held)
                for episode in within(after, *span)
                if episode.state == State.HELD
            ):
                return True
        span = hull([span, *(episode.span for episode in held)])
    return None


def _is_worse(current: Episode, earlier: list[Episode]) -> bool:
    """Returns whether none of the earlier episodes was as long and as bad."""
    return not any(
        episode.to_us - episode.start_us >= current.to_us - current.start_us
        and episode.score >= current.score
        for episode in within(earlier, *current.span)
    )
