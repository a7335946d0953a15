"""The time with which a listed alarm is closed, so that the closing covers no unlisted one.

Every member learns that time. So it never follows from a private reading: it is the time of a
block, a whole minute, or that of a public alarm. If none of these will do, it is `NOT_YET`.
"""
# ruff: noqa: S608 - only constants become part of a statement

import json
from typing import Final

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.rules.deciding import NOTICE_FAILED
from twinledger.mirror.alarms.coverage import Store
from twinledger.mirror.alarms.listings import Entry
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.alarm_rows import AlarmState
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.view import View

NOT_YET: Final = 0
_TRACKS: Final = "SELECT rule, rule_version, backlog, sources FROM episode_tracks WHERE twin_id = ?"
_PENDING: Final = f"""SELECT known_us - 1 FROM episode_alarms
    WHERE state = '{AlarmState.PENDING}' AND twin_id = ? AND name = ?"""


def seen_us(view: View, stores: list[Store], entry: Entry) -> int | None:
    """Returns that time; None for an event of a name that no rule of its twin raises."""
    tracks = {it: _tracks(view, it, entry) for it in stores}
    if (row := entry.row) is None:
        return block_time_us(view, entry.key.height) if any(tracks.values()) else None
    heights = row.height, row.peak_height, row.last_height
    listed_us = max(row.known_us, *(block_time_us(view, it) for it in heights))
    (own,) = (it for it in stores if it.is_private == entry.is_private)
    time_us, height = own.head.time_us, min(own.head.height, view.height)
    if own.is_private:
        time_us = max(time_us - time_us % MINUTE_US, block_time_us(view, own.head.height))
    limits_us = [time_us if own.is_private else max(time_us, listed_us)]
    for store, are_under_way in tracks.items():
        waiting_us = [it for (it,) in all_rows(store.connection, _PENDING, row.twin_id, row.name)]
        may_lack = bool(store.head.unchecked) and any(are_under_way)
        if not store.is_private:
            limits_us += waiting_us
        elif own.is_private:
            may_lack = may_lack or any(it < time_us for it in waiting_us)
        else:
            may_lack = bool(are_under_way)  # whatever they have, which the reader may not know
        if may_lack:
            limits_us.append(NOT_YET if own.is_private else listed_us)
        if are_under_way and store.head.height < height:
            limits_us.append(block_time_us(view, store.head.height + 1) - 1)
    return min(limits_us) if min(limits_us) >= listed_us else NOT_YET


def _tracks(view: View, store: Store, entry: Entry) -> list[bool]:
    """Returns, for each track that may raise an entry's name, whether it has work left."""
    result = []
    for rule, version, backlog, sources in all_rows(store.connection, _TRACKS, entry.key.twin_id):
        has_later_term = "last" in json.loads(sources or "{}")
        names = NOTICE_FAILED, *condition_of(view, rule, version).names
        if has_later_term or entry.name in names:
            result.append(has_later_term or bool(backlog))
    return result
