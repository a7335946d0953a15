"""Finds when an episode without a firing became an alarm. Earlier closings do not cover it.

That follows from the blocks, so mirrors agree however late they read them. If in doubt the date is
later, which can open a closed alarm again but hides none.
"""

from typing import Final

from twinledger.core.ledger.errors import suppress_codes
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.mirror.episodes import lookups
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmTable, Kind
from twinledger.mirror.episodes.pieces import END_US, Episode
from twinledger.mirror.episodes.readings import OLD_SAMPLES, Lookup, nearest
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Track
from twinledger.mirror.reading.view import View

_DELIVERY_US: Final = 5 * SECOND_US
"""How long a reading or a firing may be on its way, before time alone makes an alarm."""
_CONFIRMING_MAX: Final = 20


def arisen(
    table: AlarmTable, layer: Layer, alarm: Alarm, episode: Episode, free_us: int, made_height: int
) -> Alarm:
    """Returns a new alarm with its block and its time.

    A dead time lasts until `free_us`. `made_height` is the last correction that may have made it.
    """
    track = layer.track
    view = table.view
    wake_us = None
    condition, since = track.inputs.condition, track.since_height
    duration_us = condition.duration_us
    is_total = alarm.kind == Kind.TOTAL
    is_in_order = episode.height == episode.last_height and not is_total
    height = episode.first_height if is_in_order else episode.height
    reached_us = max(episode.start_us + duration_us, free_us)
    is_borne_out = episode.lasted and episode.counted_us >= free_us and episode.height >= since
    if condition.has_clock or (episode.end_us is None and not is_borne_out):
        left_us = max(duration_us - episode.held_us, free_us - episode.counted_us)
        due_us = max(episode.counted_us, block_time_us(view, episode.last_height)) + left_us
        if condition.silent:
            due_us = reached_us
        due_us = max(due_us, block_time_us(view, since) + duration_us) + _DELIVERY_US
        height = max(height, lookups.height_at(view, min(due_us, episode.to_us)))
        if episode.end_us is None:  # after an outage, gateways need a moment to deliver
            wake_us = table.heard_us + min(duration_us, MINUTE_US)
    else:
        reached_us = (
            (lookups.total_reached_us(layer) or episode.counted_us) if is_total else reached_us
        )
        confirmed_height, due_us = _confirmation(table, track, alarm, episode, reached_us)
        has_one_path = len(condition.paths) == 1 and not is_total
        height = max(confirmed_height, episode.first_height if has_one_path else height)
    height = min(max(height, since, made_height), view.height)
    if track.is_resumed:  # a later term knows by this height that the alarm is not its own
        height = min(height, track.next_term_height - 1)
    alarm = table.arisen(alarm, height)
    return alarm._replace(known_us=max(alarm.known_us, due_us), wake_us=wake_us)


def _confirmation(
    table: AlarmTable, track: Track, alarm: Alarm, episode: Episode, reached_us: int
) -> tuple[int, int]:
    """Returns the block from which an episode was known to last until a time, and the moment."""
    view = track.in_term(table.view)
    series = track.inputs.series
    moment_us = min(reached_us, table.now_us)
    has_one_path = len(track.inputs.condition.paths) == 1
    is_whole = has_one_path and episode.confirmed and alarm.kind != Kind.TOTAL
    if not series or (is_whole and episode.height == episode.first_height):
        return episode.height if is_whole else episode.first_height, moment_us
    may_wait = episode.end_us == track.inputs.end_us and not episode.confirmed
    if table.is_private and not (may_wait or table.has_closings(alarm.twin_id, alarm.name)):
        return episode.height if is_whole else view.height, moment_us  # the lake is slow to ask
    with suppress_codes(*OLD_SAMPLES):  # a lake that is down must hold up no alarm
        return _by_readings(view, track, episode, reached_us) or (episode.height, moment_us)
    return view.height, moment_us


def _by_readings(
    view: View, track: Track, episode: Episode, reached_us: int
) -> tuple[int, int] | None:
    """Does the work of `_confirmation`. Returns None if the view has no confirmation."""

    def readings(from_us: int, to_us: int, count: int) -> list[tuple[int, int]]:
        wanted = [Lookup(series, from_us, to_us, False) for series in track.inputs.series]
        nearest_readings = (reading for own in nearest(view, wanted, count) for reading in own)
        return [
            (time_us, height) for time_us, _, value, height in nearest_readings if value is not None
        ]

    begun = max((height for _, height in readings(0, episode.start_us + 1, -1)), default=0)
    later = [
        max(begun, height) for _, height in readings(reached_us, episode.to_us + 1, _CONFIRMING_MAX)
    ]
    confirmed_us = block_time_us(view, min(later, default=view.height))
    if not later and episode.end_us == track.inputs.end_us:  # a rule's end confirms no value
        confirmed_us = END_US
    for last_us, height in sorted(readings(episode.start_us, reached_us, -_CONFIRMING_MAX))[-1:]:
        heard_us = max(last_us, block_time_us(view, max(height, begun)))
        if (due_us := heard_us + reached_us - last_us + _DELIVERY_US) < confirmed_us:
            return lookups.height_at(view, due_us), due_us  # its value had held until then
    return (min(later), min(reached_us, confirmed_us)) if later else None
