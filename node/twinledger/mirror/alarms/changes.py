"""The alarms that have changed since a sequence. The public and private tables each have one."""

from typing import NamedTuple

from twinledger.mirror.alarms import access, descriptions
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.alarms.coverage import opened_stores
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.reading.view import View


class Change(NamedTuple):
    """An alarm as it is now, with the sequences of its last change and of its last opening."""

    alarm: RaisedAlarm
    sequence: int
    opened_sequence: int


def newest_sequence(view: View, *, is_private: bool) -> int:
    """Returns the sequence of the last change; 0 without any."""
    with opened_stores(view) as stores:
        return max((it.head.sequence for it in stores if it.is_private == is_private), default=0)


def since(view: View, sequence: int, limit: int, *, is_private: bool) -> tuple[list[Change], int]:
    """Returns the readable ones of the next changes, and the sequence from which to go on."""
    query = "SELECT * FROM episode_alarms WHERE sequence > ? ORDER BY sequence LIMIT ?"
    with opened_stores(view) as stores:
        own = (it.connection for it in stores if it.is_private == is_private)
        rows = [Alarm(*row) for it in own for row in all_rows(it, query, sequence, limit)]
    result = []
    for row in rows:
        if access.is_ahead(view, row):
            break
        sequence = row.sequence
        if (access.sees_private if is_private else access.reads_event)(view, row):
            alarm = descriptions.of_row(view, row, is_private=is_private)
            result.append(Change(alarm, row.sequence, row.opened_sequence))
    return result, sequence
