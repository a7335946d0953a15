"""Makes the events of hand-overs and reports, also for a giver who can no longer see the twin.

As in `transfers`, the giver's identity gets the event if the twin's rules let it read a part just
before. Anybody else gets it by the rights of the moment.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from sqlalchemy import Table, select, tuple_

from twinledger.client import Cursor
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.custody import CustodyKind
from twinledger.mirror.database import schema
from twinledger.mirror.reading.paging import sql_position
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks import transfers

_UPDATES: Final = schema.updates.c
_ENTRY: Final = schema.custody_entries.c
_KINDS: Final = (EventKind.TWIN_HANDED_OVER.value, EventKind.CUSTODY_REPORTED.value)
_MOVES: Final = (CustodyKind.HAND_OVER.value, CustodyKind.TAKE_OVER.value)


class Passage(NamedTuple):
    """A hand-over or report: its row of `transfers.UPDATES`, and that of `custody_entries`."""

    update: Any
    entry: Any

    @property
    def type(self) -> str:
        """The type of its event."""
        return "twin.handed_over" if self.entry.kind in _MOVES else "twin.custody_reported"


def between(view: View, cursor: Cursor, end: Cursor, *conditions: Sql) -> Iterator[Passage]:
    """Yields the hand-overs and reports after `cursor` and through `end`, ignoring rights."""

    def within(table: Table) -> tuple[Sql, ...]:
        position = tuple_(table.c.height, table.c.transaction_index)
        return (
            table.c.height.between(cursor.height, end.height),
            position > sql_position(cursor.height, cursor.index),
            position <= sql_position(end.height, end.index),
        )

    query = select(schema.custody_entries).where(*within(schema.custody_entries))
    entries = defaultdict[tuple[str, int, int], list[Any]](list)
    query = query.where(_ENTRY.kind != CustodyKind.SALE.value).order_by(_ENTRY.number)
    for row in view.rows(query):
        entries[row.twin_id, row.height, row.transaction_index].append(row)
    updates = transfers.UPDATES.where(*within(schema.updates), _UPDATES.kind.in_(_KINDS))
    rows = view.rows(updates.where(*conditions).order_by(_UPDATES.version)) if entries else ()
    for row in rows:  # one transaction can move a twin twice
        yield Passage(row, entries[row.twin_id, row.height, row.transaction_index].pop(0))


def notice(passage: Passage, view: View) -> dict[str, object] | None:
    """Returns the data of an event, or None if it is hidden from the reader."""
    update, entry = passage
    is_known = view.visibility.knows(entry.twin_id)
    is_lost = _may_hide(view, passage)
    if not (is_known or (entry.giver == view.reader.member and _was_shown(view, passage))):
        return None
    has_texts = is_known or view.reader.role in KEEPERS  # who may read its approval
    return {
        "twin": entry.twin_id,
        **{name: getattr(entry, name) for name in ("kind", "giver", "receiver", "since_us")},
        **{name: getattr(entry, name) if has_texts else None for name in ("note", "reservation")},
        "container": entry.container if has_texts else None,
        "version": update.version,
        "cursor": Cursor(update.height, update.transaction_index),
        "approval": update.approval,
        "events_may_be_missing": is_lost,
    }


def is_announced(view: View, twin_id: str, height: int) -> bool:
    """Returns whether the reader is told that it gave a twin away in or after a block."""

    def last_height() -> int:
        query = select(_ENTRY.height, _ENTRY.transaction_index).where(_ENTRY.kind.in_(_MOVES))
        query = query.filter_by(twin_id=twin_id, giver=view.reader.member)
        if (last := view.row(query.order_by(_ENTRY.number.desc()).limit(1))) is None:
            return -1
        start, end = Cursor(last.height - 1, 0), Cursor(*last)
        own = between(view, start, end, _UPDATES.twin_id == twin_id, _UPDATES.height == last.height)
        return (
            last.height
            if any(_may_hide(view, passage) and _was_shown(view, passage) for passage in own)
            else -1
        )

    return height <= view.once((is_announced, twin_id), last_height)


def _may_hide(view: View, passage: Passage) -> bool:
    is_giver = passage.entry.kind in _MOVES and passage.entry.giver == view.reader.member
    return (
        is_giver and not view.visibility.sees_all and passage.update.new_owner != view.reader.member
    )


def _was_shown(view: View, passage: Passage) -> bool:
    return transfers.was_shown(view, passage.update, passage.update.new_owner, passage.entry.giver)
