"""Reads how alarms have changed, as people see them: the rows of both stores of episodes.

A row has only its newest state, with the sequence of its last opening and that of its last change.
Each of the two is one `Change`, so no opening is missed however the alarm goes on.

A webhook for `alarms` gets only the openings, as `alarm.raised`. The chain tells it of closings.

Rows also get new sequences when a mirror first looks at history, or is rebuilt. So until a mark
`is_settled`, the heights and times in a row decide whether it is news.
"""

import hmac
from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from typing import Any, Final, NamedTuple

from sqlalchemy import or_, select

from twinledger.core.ledger.limits import SECOND_US
from twinledger.mirror.alarms import access, descriptions
from twinledger.mirror.alarms.answers import RaisedAlarm, without_private_values
from twinledger.mirror.alarms.coverage import Store, opened_stores
from twinledger.mirror.database import episode_schema, schema
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, Verdict
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.webhooks import events, lost_rights
from twinledger.portal.webhooks.cursors import SetAside, StoredCursor
from twinledger.portal.webhooks.lost_rights import Loss
from twinledger.portal.webhooks.settings import Hook
from twinledger.portal.webhooks.spans import Mark

CHANGES_EXAMINED = 200
"""How many changes of one store a query looks at."""
_NEAR_US: Final = 10 * SECOND_US
"""A store that is further behind the newest block may still be busy with history."""
_RAISED: Final = "alarm.raised"
_ROWS: Final = episode_schema.alarms.c


class Turn(StrEnum):
    """A kind of change of an alarm. The last four are named as its state."""

    OPENED = "opened"
    RETURNED = "returned"
    CHANGED = "changed"
    UNFOUNDED = "unfounded"
    CLOSED = "closed"
    RESOLVED = "resolved"
    MERGED = "merged"


class Change(NamedTuple):
    """One turn of an alarm, and the marks after it.

    Attributes:
        loss: Why it must not be sent, although the identity could read it at `height`.
    """

    turn: Turn
    row: Alarm
    is_private: bool
    marks: tuple[Mark, ...]
    height: int = 0
    loss: Loss | None = None


class Changes(NamedTuple):
    """Some changes, the marks after them, and whether no more follow at the mirror's `height`."""

    items: list[Change]
    marks: tuple[Mark, ...]
    complete: bool
    height: int


@dataclass(frozen=True, slots=True)
class StateEvent:
    """A change as JSON. In place of the message it may have the reason why that is not sent."""

    message: events.Message | Loss
    type: str
    twin: str
    alarm_id: str | None


def first_marks(view: View, cursor: StoredCursor) -> tuple[Mark, ...]:
    """Returns the marks of a webhook that has a position, and has not yet followed alarms."""
    height = cursor.position.whole_height if cursor.position else view.height
    time_us = chain.block(view, height).time_us
    time_us = max(time_us, cursor.added_at_us) if cursor.after is None else time_us
    return (Mark(0, height, height, time_us),) * 2


def resumed_marks(view: View, marks: tuple[Mark, ...]) -> tuple[Mark, ...]:
    """Returns the marks with which a run goes on after those that an earlier one has stored."""
    with opened_stores(view) as stores:
        kept = {store.is_private for store in stores if _has_row(store, marks[store.is_private])}
    return tuple(
        mark if bool(index) in kept else replace(mark, sequence=0, is_settled=False)
        for index, mark in enumerate(marks)
    )


def _has_row(store: Store, mark: Mark) -> bool:
    """Returns whether the change at a mark is still there. If not, all rows may be new."""
    is_own = or_(_ROWS.sequence == mark.sequence, _ROWS.opened_sequence == mark.sequence)
    return bool(mark.sequence and _rows(store, _ROWS.sequence >= mark.sequence, is_own))


def newest_marks(view: View, marks: tuple[Mark, ...]) -> tuple[Mark, ...]:
    """Returns the marks after every change so far."""
    with opened_stores(view) as stores:
        newest = {int(store.is_private): store.head.sequence for store in stores}
    return tuple(
        replace(mark, sequence=max(mark.sequence, newest.get(index, 0)))
        for index, mark in enumerate(marks)
    )


def changes_after(view: View, hook: Hook, marks: tuple[Mark, ...], *, caught_up: bool) -> Changes:
    """Returns the next changes that a webhook asks for, and may read or could have read."""
    with opened_stores(view) as stores:
        # The rights on a row that is ahead of the view are not known yet.
        ready = [candidate for candidate in stores if candidate.head.height <= view.newest_height]
        pages = [
            (ready_store, _page(ready_store, marks[ready_store.is_private]))
            for ready_store in ready
        ]
    items = list[Change]()
    now = [*marks]
    complete = True
    for store, page in pages:
        _, head, is_private = store
        sequences = {sequence for sequence, _ in page}
        for sequence, row in page:
            is_opening = sequence == row.opened_sequence
            turn = _turn(view, row, marks[is_private], is_opening=is_opening)
            now[is_private] = replace(now[is_private], sequence=sequence)
            if turn is Turn.CHANGED and not is_opening and row.opened_sequence in sequences:
                continue  # its opening has just brought the same state
            if turn is None or not _is_wanted(hook, turn, row, is_private=is_private):
                continue
            change = Change(turn, row, is_private, tuple(now))
            if _may_read(view, row, store):
                items.append(change)
            elif lost := _as_lost(view, change, store, marks[is_private]):
                items.append(lost)
        if len(page) == CHANGES_EXAMINED:
            complete = False
            continue
        mark = now[is_private]
        now[is_private] = mark = replace(mark, read_height=max(mark.read_height, head.height))
        lag_us = block_time_us(view, view.height) - block_time_us(view, head.height)
        if caught_up and not head.unchecked and lag_us <= _NEAR_US and head.height >= mark.height:
            time_us = max(mark.time_us, head.time_us)
            now[is_private] = replace(mark, height=head.height, time_us=time_us, is_settled=True)
    return Changes(items, tuple(now), complete, view.height)


def _is_wanted(hook: Hook, turn: Turn, row: Alarm, *, is_private: bool) -> bool:
    if not hook.is_for([row.twin_id]):
        return False
    if not hook.has_states:
        was_closed_at_once = turn is Turn.CLOSED and not row.opened_sequence
        return (turn in (Turn.OPENED, Turn.RETURNED) or was_closed_at_once) and not is_void(row)
    # Without figures it would tell nothing but the time at which a private episode ended.
    is_blank = turn is Turn.CHANGED and is_private and not hook.entry.private_values
    return not is_blank


def is_void(row: Alarm) -> bool:
    """Returns whether an alarm was taken back, or has become a part of another."""
    is_dismissed = row.verdict == Verdict.UNFOUNDED and row.state != AlarmState.OPEN
    return is_dismissed or row.state == AlarmState.MERGED


def _as_lost(view: View, change: Change, store: Store, mark: Mark) -> Change | None:
    """Returns an unreadable change with its loss; None if the identity never could read it."""
    row = change.row
    heights = [mark.read_height, row.height]
    if change.turn is not Turn.OPENED:
        heights += row.last_height, row.corrected_height, _closed_height(view, row)
    height = min(max(heights), view.height)
    may_read = partial(_may_read, row=row, store=store)
    loss = lost_rights.of_alarm(view, row.twin_id, height, may_read)
    return change._replace(height=height, loss=loss) if loss else None


def _rows(store: Store, *conditions: Any, order: Any = _ROWS.sequence) -> list[Alarm]:
    query = select(episode_schema.alarms).where(*conditions).order_by(order)
    return [*map(Alarm._make, store.connection.execute(query.limit(CHANGES_EXAMINED)))]


def _page(store: Store, mark: Mark) -> list[tuple[int, Alarm]]:
    """Returns the next openings and last changes, each with its sequence."""
    if store.head.sequence <= mark.sequence:
        return []
    is_later = _ROWS.sequence > mark.sequence
    opened = _ROWS.opened_sequence
    page = {row.sequence: row for row in _rows(store, is_later)}
    openings = _rows(store, is_later, opened > mark.sequence, order=opened)
    page |= {opening.opened_sequence: opening for opening in openings}
    return sorted(page.items())[:CHANGES_EXAMINED]


def _turn(view: View, row: Alarm, mark: Mark, *, is_opening: bool) -> Turn | None:
    """Returns None if it is no news."""
    closed_height = _closed_height(view, row)
    is_new = mark.is_settled or row.height > mark.height or row.known_us > mark.time_us
    is_active = is_new or max(row.last_height, row.corrected_height, closed_height) > mark.height
    if is_opening and row.state == AlarmState.OPEN and closed_height:
        is_timed = row.holds and row.opened_sequence > mark.time_us  # a sequence follows the clock
        return Turn.RETURNED if is_active or is_timed else None
    is_unfounded = row.verdict == Verdict.UNFOUNDED
    if not is_active or row.state == AlarmState.PENDING:
        return None
    if not row.opened_sequence and (is_unfounded or row.state != AlarmState.CLOSED):
        return None  # nobody has heard of it
    if is_opening and is_new:
        return Turn.OPENED
    is_long_closed = row.state == AlarmState.CLOSED and closed_height <= mark.read_height
    is_same = is_opening or row.state == AlarmState.OPEN or (is_long_closed and not is_unfounded)
    return Turn.CHANGED if is_same else Turn(row.state)


def _closed_height(view: View, row: Alarm) -> int:
    if row.closed_version is None:
        return 0
    query = select(schema.alarm_closings.c.height)
    return view.scalar(query.filter_by(twin_id=row.twin_id, version=row.closed_version)) or 0


def _may_read(view: View, row: Alarm, store: Store) -> bool:
    if store.is_private:
        return access.sees_private(view, row, store.head)
    return access.sees_public(view, row)


def alarm_of(view: View, hook: Hook, row: Alarm, *, is_private: bool) -> RaisedAlarm:
    """Returns an alarm that a webhook may read, with what its operator lets leave."""
    alarm = descriptions.of_row(
        replace(view, budget=Budget()).briefly(), row, is_private=is_private
    )
    return alarm if hook.entry.private_values else without_private_values(alarm)


def events_after(
    view: View, hook: Hook, cursor: StoredCursor, *, caught_up: bool
) -> tuple[Changes, list[StateEvent]]:
    """Returns the next changes, and an event for each."""
    changes = changes_after(view, hook, cursor.marks, caught_up=caught_up)
    return changes, [_event(view, hook, cursor.salt, change) for change in changes.items]


def event_again(
    view: View, hook: Hook, cursor: StoredCursor, entry: SetAside
) -> events.Message | Loss:
    """Returns an event that was set aside, with the alarm as it is now; or why it is not sent."""
    is_opening = entry.type == _RAISED
    turn = Turn.OPENED if is_opening else Turn((entry.type or "").partition(".")[2])
    is_asked_for = hook.has_alarms if is_opening else hook.has_states
    if not (is_asked_for and hook.is_for([entry.twin or ""])):
        return Loss.UNWANTED
    for row, store in [*_of_twin(view, entry.twin)]:
        is_same = entry.alarm_id in (row.alarm_id, _masked(row, cursor.salt))
        if is_same and _may_read(view, row, store):
            change = Change(turn, row, store.is_private, cursor.marks)
            return _event(view, hook, cursor.salt, change).message
    return Loss.UNREADABLE


def _of_twin(view: View, twin_id: str | None) -> Iterator[tuple[Alarm, Store]]:
    with opened_stores(view) as stores:
        for store in stores:
            rows = store.connection.execute(
                select(episode_schema.alarms).filter_by(twin_id=twin_id)
            )
            yield from ((Alarm._make(row), store) for row in rows)


def _masked(row: Alarm, salt: str) -> str:
    """An id is a hash of its episode's start, which could be found by trying."""
    return hmac.new(salt.encode(), row.alarm_id.encode(), "sha256").hexdigest()[:20]


def _event(view: View, hook: Hook, salt: str, change: Change) -> StateEvent:
    turn, row = change.turn, change.row
    is_masked = change.is_private and not hook.entry.private_values
    alarm_id = _masked(row, salt) if is_masked else row.alarm_id
    if hook.has_states:
        event_type = f"alarm_state.{turn}"
        is_opening = turn in (Turn.OPENED, Turn.RETURNED)
        occasion = str(row.opened_sequence if is_opening else row.sequence)
    else:  # a rebuild changes the sequences, and a receiver must know the repeat all the same
        event_type = _RAISED
        has_returned = row.state == AlarmState.OPEN and row.closed_version is not None
        occasion = f"raised after {row.closed_version}" if has_returned else "raised"
    if change.loss:
        return StateEvent(change.loss, event_type, row.twin_id, alarm_id)
    alarm = replace(alarm_of(view, hook, row, is_private=change.is_private), alarm_id=alarm_id)
    name = f"{hook.entry.name} {alarm_id} {occasion}"
    time_us = block_time_us(view, view.height)
    message = events.message_of(name, event_type, time_us, view.height, alarm)
    return StateEvent(message, event_type, row.twin_id, alarm_id)
