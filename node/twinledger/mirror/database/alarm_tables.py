"""Applies `alarm_closings` to the table `alarms`, and keeps `alarm_counts` up to date.

An alarm is closed by the first closing of its twin and name that covers its version. A closing
covers no later version than its own twin's, so new alarms can be stored before their closings.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import Connection, Select, delete, false, func, insert, select, true, update

from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.schema import Values

_ALARMS: Final = schema.alarms.c
_CLOSINGS: Final = schema.alarm_closings.c
_COUNTS: Final = schema.alarm_counts.c
_GROUP: Final = (_ALARMS.twin_id, _ALARMS.name, _ALARMS.closed, _ALARMS.rule)
_POSITIONS: Final = {name: position for position, name in enumerate(_ALARMS.keys())}

COUNTED_ALARMS: Final[Select[*tuple[Any, ...]]] = select(
    *_GROUP, func.count(), func.max(_ALARMS.version), func.max(_ALARMS.height)
).group_by(*_GROUP)
"""The rows that `alarm_counts` must have."""


def _closed_alarms() -> Select[*tuple[Any, ...]]:
    earlier = func.max(_CLOSINGS.through_version).over(
        partition_by=(_CLOSINGS.twin_id, _CLOSINGS.name),
        order_by=_CLOSINGS.version,
        rows=(None, -1),
    )
    span = select(schema.alarm_closings, func.coalesce(earlier, 0).label("after")).subquery().c
    return select(_ALARMS.twin_id, _ALARMS.version, true(), span.version).where(
        _ALARMS.twin_id == span.twin_id,
        _ALARMS.name == span.name,
        _ALARMS.version > span.after,
        _ALARMS.version <= span.through_version,
    )


CLOSED_ALARMS: Final = _closed_alarms()
"""The key and the last two columns that each closed alarm must have."""


def store_alarms(
    connection: Connection, alarms: Sequence[Values], closings: Sequence[Values]
) -> None:
    """Adds rows of `alarms`, which are open, and of `alarm_closings`, each in the chain's order."""
    bulk.insert(connection, schema.alarms, alarms)
    bulk.insert(connection, schema.alarm_closings, closings)
    counts = Counter[Values]()
    newest = dict[Values, Values]()
    for row in alarms:
        group = tuple(row[_POSITIONS[column.name]] for column in _GROUP)
        counts[group] += 1
        newest[group] = (row[_POSITIONS["version"]], row[_POSITIONS["height"]])
    groups = [(*group, count, *newest[group]) for group, count in counts.items()]
    bulk.add_counts(connection, schema.alarm_counts, groups)
    for twin_id, version, name, through_version, *_ in closings:
        _close(connection, twin_id, version, name, through_version)


def _close(connection: Connection, twin_id: str, version: int, name: str, through: int) -> None:
    """Closes alarms. Its work is linear in their number, however many stay open."""
    covered = select(_ALARMS.height).where(_ALARMS.twin_id == twin_id, _ALARMS.version <= through)
    height = connection.scalar(covered.order_by(_ALARMS.version.desc()).limit(1)) or 0
    # As an expression, the version does not draw the database to all of the twin's alarms.
    bounds = (_ALARMS.height <= height, _ALARMS.version + 0 <= through)
    groups = select(schema.alarm_counts).filter_by(twin_id=twin_id, name=name, closed=False)
    for group in connection.execute(groups).all():
        key = {"twin_id": twin_id, "name": name, "closed": False, "rule": group.rule}
        is_covered = [*(_ALARMS[name] == key[name] for name in key), *bounds]
        newest = select(_ALARMS.version, _ALARMS.height).where(*is_covered)
        newest = newest.order_by(_ALARMS.height.desc(), _ALARMS.version.desc())
        last = connection.execute(newest.limit(1)).first()
        if last is None:
            continue
        closing = update(schema.alarms).values(closed=True, closed_version=version)
        count = connection.execute(closing.where(*is_covered)).rowcount
        closed = (twin_id, name, True, group.rule, count, *last)
        bulk.add_counts(connection, schema.alarm_counts, [closed])
        if last.version == group.version:
            connection.execute(delete(schema.alarm_counts).filter_by(**key))
        else:
            fewer = update(schema.alarm_counts).values(count=_COUNTS["count"] - count)
            connection.execute(fewer.filter_by(**key))


def reopen_alarms(connection: Connection) -> None:
    """Opens the alarms whose closings were cut off, and counts all anew."""
    closing = select(_CLOSINGS.version).where(
        _CLOSINGS.twin_id == _ALARMS.twin_id, _CLOSINGS.version == _ALARMS.closed_version
    )
    opening = update(schema.alarms).values(closed=false(), closed_version=None)
    connection.execute(opening.where(_ALARMS.closed, ~closing.exists()))
    connection.execute(delete(schema.alarm_counts))
    connection.execute(insert(schema.alarm_counts).from_select([*_COUNTS], COUNTED_ALARMS))
