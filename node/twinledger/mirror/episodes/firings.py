"""The events that a track's rule has raised on the ledger."""
# ruff: noqa: S608 - only constants become part of a statement

from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.rules.records import version_name
from twinledger.mirror.database import bulk
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmTable
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.tracks import Track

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


def new_events(table: AlarmTable, track: Track, count: int) -> list[Firing]:
    """Returns the next events that no alarm has yet."""
    if table.is_private:
        return []
    query = f"""SELECT {_EVENT} FROM alarms a WHERE twin_id = ? AND version > ? AND rule = ?
        AND height <= ? AND NOT EXISTS (
            SELECT 1 FROM episode_firings f WHERE f.twin_id = a.twin_id AND f.version = a.version)
        ORDER BY version LIMIT {count}"""
    height = min(table.view.height, track.until_height or END_US)
    key = track.twin_id, track.judged_version, track.rule, height
    events = (Firing(*row) for row in bulk.all_rows(table.view.connection, query, *key))
    own = version_name(track.rule, track.rule_version)
    # The block that ends a version may have events of the next.
    return [
        *takewhile(
            lambda firing: firing.height != track.until_height or firing.author == own, events
        )
    ]


def of_rows(table: AlarmTable, rows: Iterable[Alarm]) -> list[Firing]:
    """Returns the firings that the alarms in `rows` have had so far."""
    query = f"""SELECT {_EVENT}, alarm_id FROM episode_firings JOIN alarms a
        USING (twin_id, version) WHERE alarm_id = ?"""
    ids = (row.alarm_id for row in rows if row.firings)
    return [
        Firing(*row) for identifier in ids for row in bulk.all_rows(table.store, query, identifier)
    ]


def span_of(track: Track, firing: Firing) -> tuple[int, int]:
    """Returns the sample time that a firing is about. A fast clock's sample fires at block time."""
    condition = track.inputs.condition
    may_lead = (
        condition.has_samples and firing.block_time_us - firing.time_us <= condition.duration_us
    )
    time_us = max(firing.time_us, 0)
    return max(time_us - condition.duration_us, 0), time_us + may_lead * SAMPLE_LEAD_US_MAX + 1


def fired(alarm: Alarm, firings: Sequence[Firing]) -> Alarm:
    """Returns an alarm with the block and the time of its newest firing."""
    last_firing = max(firings)
    alarm = alarm._replace(
        firings=len(firings), time_us=last_firing.time_us, known_us=0, wake_us=None
    )
    return alarm._replace(
        version=last_firing.version,
        height=last_firing.height,
        block_time_us=last_firing.block_time_us,
    )
