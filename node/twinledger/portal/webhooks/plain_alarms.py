"""Finds the raised events that belong to no alarm with a state. Only the chain reports these.

Devices and people raise most of them. A rule's event is one too if that rule keeps no episodes on
its twin, as a `derive` does not. That is known only once the mirror has taken in its block.
"""

from typing import Final

from sqlalchemy import and_, func, or_, select

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.mirror.database import episode_schema, schema
from twinledger.mirror.episodes.stores import read_head
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks.spans import Position

_PATIENCE_US: Final = MINUTE_US
"""For how long an event waits while its twin may be among those whose rules are yet unchecked."""
_ALARMS: Final = schema.alarms.c
_TRACKS: Final = episode_schema.tracks.c
_FIRINGS: Final = episode_schema.firings.c
_IS_PLAIN: Final = and_(
    ~select(_FIRINGS.version)
    .where(_FIRINGS.twin_id == _ALARMS.twin_id, _FIRINGS.version == _ALARMS.version)
    .exists(),
    ~select(_TRACKS.rule)
    .where(_TRACKS.twin_id == _ALARMS.twin_id, _TRACKS.rule == _ALARMS.rule)
    .where(_TRACKS.judged_version < _ALARMS.version)
    .where(or_(_TRACKS.until_height == 0, _TRACKS.until_height >= _ALARMS.height))
    .exists(),
)


def is_plain(view: View, twin_id: str, version: int) -> bool:
    """Returns whether an event is one."""
    query = select(_ALARMS.version).filter_by(twin_id=twin_id, version=version)
    return view.row(query.where(_IS_PLAIN)) is not None


def closes_any(view: View, twin_id: str, name: str, version: int) -> bool:
    """Returns whether the update that gave a twin a version has closed one."""
    query = select(_ALARMS.version).filter_by(twin_id=twin_id, name=name, closed=True)
    return view.row(query.where(_ALARMS.closed_version == version, _IS_PLAIN).limit(1)) is not None


def decided_through(view: View, position: Position) -> Position | None:
    """Returns the block before the next event that may yet get a state; None if there is none."""
    head = read_head(view.connection)
    updates = schema.updates.c
    if not head.height and view.row(select(schema.rule_versions.c.rule).limit(1)) is None:
        return None  # without rules the head stays at 0, and all updates would be searched
    decided = head.height
    if head.unchecked:
        blocks = schema.blocks.c
        since_us = view.visibility.time_us - _PATIENCE_US
        young = select(blocks.height).where(blocks.time_us > since_us)
        first = view.scalar(young.order_by(blocks.time_us, blocks.height).limit(1))
        decided = decided if first is None else min(decided, first - 1)
    query = select(func.min(updates.height)).where(
        updates.height > max(position.height, decided),
        updates.kind + "" == EventKind.EVENT_RAISED.value,
        *(updates.twin_id == _ALARMS.twin_id, updates.version == _ALARMS.version),
        *(_ALARMS.rule != "", _IS_PLAIN),
    )
    height = view.scalar(query)
    return None if height is None else Position(height - 1)
