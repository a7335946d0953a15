"""Scans new readings: at once if they follow a track's last reading, else from the backlog."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.episodes import corrections, readings
from twinledger.mirror.episodes.pieces import END_US, Piece, State
from twinledger.mirror.episodes.readings import Lookup, Request
from twinledger.mirror.episodes.roster import Roster
from twinledger.mirror.episodes.scanner import Reading, Scanner
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.tracks import Stale, Track
from twinledger.mirror.reading.view import View

READINGS_MAX = 40_000
"""The readings that one turn loads for all its tracks."""
WORK_MAX = 300_000
"""The work of one scan. A step of an expression is 1."""
CORRECTIONS_MAX = 20
"""The corrected hours of one scan. Renewing their alarms may read samples, while blocks wait."""
_TIME: Final = itemgetter(0)
_AT_REST: Final = ("", State.ARMED)


class Scan(NamedTuple):
    """The new pieces of a period. If it `is_plain`, no stretch in it was or is unchecked."""

    track: Track
    as_recorded: bool
    from_us: int
    to_us: int
    pieces: list[Piece]
    is_plain: bool = False


def go_on(roster: Roster, track: Track, new: list[Reading], now_us: int) -> list[Scan]:
    """Scans a track's new readings, or only the passing of time. Most change nothing."""
    is_live = len(new) == 1 and not track.is_corrected and False in track.scanners
    if is_live and track.scanners[False].stays_false(new[0]):
        return []
    new.sort(key=_TIME)
    is_overdue = track.idle_wake_us <= now_us and not new
    if (
        is_overdue
        or len(track.scanners) <= track.is_corrected
        or any(new and new[0][0] <= scanner.time_us for scanner in track.scanners.values())
    ):
        put_off(roster, track, new)
        return []
    result = []
    is_awaited = bool(new) and new[0][0] < track.awaited_us
    if is_awaited:
        track.cache.clear()
    for as_recorded, scanner in [*track.scanners.items()]:
        from_us = min(new[0][0] if new else END_US, scanner.wake_us)
        state = scanner.outcome[0]
        if not new and from_us > now_us:
            continue
        pieces, to_us = scanner.scan(new, from_us, END_US, now_us, WORK_MAX)
        if to_us < END_US:
            track.postpone(Stale(as_recorded, "", to_us, END_US))
            roster.touch(track)
        spans = [(piece.start_us, piece.end_us, piece.state) for piece in pieces]
        unchanged = [(from_us, END_US, state)] if state else []
        if is_awaited or state not in _AT_REST or spans != unchanged:
            is_plain = {state, *(piece.state for piece in pieces)} <= {"", State.HELD}
            result.append(Scan(track, as_recorded, from_us, to_us, pieces, is_plain))
    return result


def put_off(roster: Roster, track: Track, new: list[Reading]) -> None:
    """Adds the times of new readings to a track's backlog."""
    spans: dict[str, list[list[int]]] = {}
    for time_us, column, _, _ in sorted(new, key=_TIME):
        own = spans.setdefault(column, [[time_us, time_us]])
        if time_us - own[-1][1] > HOUR_US:
            own.append([time_us, time_us])
        own[-1][1] = time_us + 1
    periods = [(column, start, end) for column, own in spans.items() for start, end in own]
    if not new:
        periods = [("", track.wake_us, END_US)]
        track.scanners.clear()
        track.idle_wake_us = END_US
    track.retry_us = 0
    track.postpone(*(Stale(layer, *period) for period in periods for layer in track.layers))
    roster.touch(track)


def work_off(
    view: View, store: Connection, tracks: Sequence[Track], now_us: int, until_s: float
) -> Iterator[Scan]:
    """Scans the most recent period in the backlog of `tracks`, as far as the time allows."""
    groups: dict[int, list[Track]] = {}
    for track in tracks:
        groups.setdefault(min(track.next_term_height or view.height, view.height), []).append(track)
    for height, own in groups.items():
        for scan in _scanned(replace(view, height=height), store, own, now_us):
            yield scan
            if time.monotonic() > until_s:
                return


def _scanned(view: View, store: Connection, tracks: Sequence[Track], now_us: int) -> Iterator[Scan]:
    _find_ends(view, tracks)
    chosen = list[tuple[Track, int, Request]]()
    for track in tracks:
        for stale in {stale.as_recorded: stale for stale in track.backlog}.values():
            period = Layer(store, track, stale.as_recorded).widened(stale.from_us, stale.to_us)
            request = Request(track.inputs, *period, stale.as_recorded)
            if track.is_corrected:
                to_us = corrections.end_after(view, track.inputs, *period, CORRECTIONS_MAX)
                request = request._replace(to_us=to_us)
            chosen.append((track, period[1], request))
    if not chosen:
        return
    count = max(READINGS_MAX // sum(len(choice[0].inputs.sources) or 1 for choice in chosen), 1)
    loaded = readings.load(view, [choice[2] for choice in chosen], count)
    for (track, wanted_us, request), (own, end_us) in zip(chosen, loaded, strict=True):
        private = (source.column for source in track.inputs.sources if source.private)
        layer = request.as_recorded
        scanner = Scanner(track.inputs.condition, private)
        pieces, to_us = scanner.scan(own, request.from_us, end_us, now_us, WORK_MAX)
        track.note_scanned(layer, request.from_us, to_us, wanted_us)
        if to_us == END_US:
            track.scanners[layer] = scanner
        yield Scan(track, layer, request.from_us, to_us, pieces)


def _find_ends(view: View, tracks: Sequence[Track]) -> None:
    """Makes each period of a column reach that column's next reading, until which a value holds."""
    wanted = [
        (track, stale, Lookup(source, stale.to_us, END_US, stale.as_recorded))
        for track in tracks
        for stale in track.backlog
        for source in track.inputs.sources
        if source.column == stale.column
    ]
    following = readings.nearest(view, [request[2] for request in wanted], 1)
    for track in tracks:
        track.backlog = [stale for stale in track.backlog if not stale.column]
    for (track, stale, _), later in zip(wanted, following, strict=True):
        track.postpone(stale._replace(column="", to_us=later[0][0] + 1 if later else END_US))
