"""Finds the events that an identity could read at their block, and can no longer read in full.

The node's own `Visibility` decides, on the state after that block. Most twins need no look at the
past, because nothing that their rights depend on has changed since.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import groupby
from typing import Any, Final, cast

from sqlalchemy import Select, func, or_, select, tuple_

from twinledger.client import Cursor
from twinledger.core.consortium.identities import find_identity, identity_key
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.fleets import FLEETS, fleet_key
from twinledger.core.twins.operations.registry import disclose
from twinledger.core.twins.policy import POLICIES, policy_key
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.database import schema
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.lookups import AFTER_ALL_KEYS, RowState, covered_ranges
from twinledger.mirror.reading import chain, history
from twinledger.mirror.reading.paging import sql_position
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks import hand_overs, transfers
from twinledger.portal.webhooks.settings import Hook
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation

UPDATES_EXAMINED = 1_000
"""A batch ends with the transaction that takes it to so many updates, readable or not."""
BATCH_S_MAX = 1.0
"""It also ends with the transaction whose look at the past takes it over this time."""
TRANSACTION_S_MAX = 4.0
"""A transaction that takes longer counts as uncertain, so that its query ends in time."""

_UPDATES: Final = schema.updates.c
_TRANSACTION: Final = (_UPDATES.height, _UPDATES.transaction_index)
_CHANGES_OF_RIGHTS: Final = [
    *(EventKind.POLICY_CHANGED.value, EventKind.TWIN_MIGRATED.value),
    *(EventKind.TWIN_TRANSFERRED.value, EventKind.TWIN_HANDED_OVER.value),
]


class Loss(StrEnum):
    """Why the events of a transaction are not all sent. Of several, the first here counts."""

    UNREADABLE = "no longer readable"
    WITHDRAWN = "its owner withdrew the right"
    """The twin is another member's. No other company may be able to stop a webhook."""
    TRANSFERRED = "its twin was transferred"
    """The event `twin.transferred` or `twin.handed_over` says that events may be missing."""
    UNCERTAIN = "perhaps no longer readable"
    """The rights at its block are unknown. The receiver is not told, or it could learn of an event
    that was always hidden."""
    UNWANTED = "no longer asked for"
    """The webhook's settings have ceased to select an event that is set aside."""


@dataclass(frozen=True, slots=True)
class Entitled:
    """Whose past rights say what a receiver is owed.

    Attributes:
        identity: The webhook's identity; for events that are set aside, the one that it had then.
        height: The rights after this block count too, because a refused event was read with them.
        has_other_heights: Whether rights after unknown blocks count too.
    """

    identity: str
    height: int | None = None
    has_other_heights: bool = False


def horizon(view: View, cursor: Cursor, kinds: Sequence[EventKind] | None) -> Cursor | None:
    """Returns the last transaction that one batch can examine; None if it can examine all."""
    if view.visibility.sees_all:
        return None
    row = view.row(_updates_after(cursor, view.height, kinds).offset(UPDATES_EXAMINED - 1).limit(1))
    return row and Cursor(row.height, row.transaction_index)


def of_updates(
    view: View,
    entitled: Entitled,
    kinds: Sequence[EventKind] | None,
    between: tuple[Cursor, Cursor],
    is_owed: Callable[[Any], bool],
) -> tuple[list[tuple[Cursor, Loss]], Cursor]:
    """Returns the transactions between two cursors with a loss, and how far it has looked."""
    cursor, end = between
    if view.visibility.sees_all:
        return [], end
    query = _updates_after(cursor, end.height, kinds).where(
        tuple_(*_TRANSACTION) <= sql_position(end.height, end.index)
    )
    rows = [candidate for candidate in view.rows(query) if is_owed(candidate)]
    if not rows:
        return [], end
    changed = {update_row.twin_id for update_row in rows}
    if entitled.identity == view.reader.identity:
        changed = _with_changed_rights(view, changed, rows[0].height)
    suspects = (update_row for update_row in rows if update_row.twin_id in changed)
    losses = list[tuple[Cursor, Loss]]()
    started_s = time.monotonic()
    for at, group in groupby(suspects, lambda row: Cursor(row.height, row.transaction_index)):
        operations = {update_row.operation_index for update_row in group}
        losses += [(at, loss) for loss in _of_transaction(view, entitled, at, operations)]
        if time.monotonic() - started_s > BATCH_S_MAX:
            return losses, at
    return losses, end


def _of_transaction(view: View, entitled: Entitled, at: Cursor, operations: set[int]) -> set[Loss]:
    losses = set[Loss]()
    started_s = time.monotonic()
    for update in history.updates_in(view, at.height, at.index)[0]:
        if time.monotonic() - started_s > TRANSACTION_S_MAX:
            return losses | {Loss.UNCERTAIN}
        if update.operation_index in operations and (loss := _of_update(view, entitled, update)):
            losses.add(loss)
            if loss is Loss.UNREADABLE:
                break
    return losses


def of_approval(
    view: View, hook: Hook, entitled: Entitled, number: int, height: int
) -> Loss | None:
    """Returns whether an approval's event in a block is lost."""
    record = None if view.visibility.sees_all else find_approval(view.state, number)
    if record is None or view.visibility.reads_approval(record):
        return None
    if not hook.is_for(with_parts(record.twins, record.messages())):
        return None
    for state_height in sorted({height, entitled.height or height}):
        state = _state_after(view, state_height)
        if state is None:
            return Loss.UNCERTAIN
        then = _rights(view, entitled, state, state_height)
        earlier = find_approval(state, number)
        if then is not None and earlier is not None and then.reads_approval(earlier):
            return _certain(view, earlier.twins, height)
    return Loss.UNCERTAIN if entitled.has_other_heights else None


def of_alarm(
    view: View, twin_id: str, height: int, may_read: Callable[[View], bool]
) -> Loss | None:
    """Returns whether the reader could read after a block what it may not read now."""
    state = _state_after(view, height)
    if state is None:
        return Loss.UNCERTAIN
    then = _rights(view, Entitled(view.reader.identity), state, height)
    if then is None:
        return None
    rights = cast("Visibility[StoredState]", then)  # both states offer just `get` and `scan`
    # The results that a view remembers depend on its rights, so this one begins without any.
    earlier = view.once((of_alarm, height), lambda: replace(view, visibility=rights, _results={}))
    return _certain(view, [twin_id], height) if may_read(earlier) else None


def with_parts(twin_ids: Sequence[str], operations: Iterable[Operation]) -> list[str]:
    """Returns an approval's twins, and the parts that are handed over with them."""
    return [
        *twin_ids,
        *(operation.hand_over.twin_id for operation in operations if operation.hand_over.container),
    ]


def _certain(view: View, twin_ids: Sequence[str], height: int) -> Loss:
    is_announced = any(
        transfers.is_announced(view, twin_id, height)
        or hand_overs.is_announced(view, twin_id, height)
        for twin_id in twin_ids
    )
    if is_announced:
        return Loss.TRANSFERRED
    twins = filter(None, (find_twin(view.state, TwinId(twin_id)) for twin_id in twin_ids))
    is_foreign = any(twin.owner != view.reader.member for twin in twins)
    return Loss.WITHDRAWN if is_foreign else Loss.UNREADABLE


def _updates_after(cursor: Cursor, height: int, kinds: Sequence[EventKind] | None) -> Select[Any]:
    query = select(*_TRANSACTION, _UPDATES.operation_index, _UPDATES.twin_id).where(
        _UPDATES.height.between(cursor.height, height),
        tuple_(*_TRANSACTION) > sql_position(cursor.height, cursor.index),
    )
    if kinds is not None:
        query = query.where((_UPDATES.kind + "").in_([kind.value for kind in kinds]))
    return query.order_by(*_TRANSACTION, _UPDATES.operation_index)


def _with_changed_rights(view: View, twin_ids: set[str], height: int) -> set[str]:
    """Returns the twins on which the reader's rights may have changed in or after a block."""
    version, change = schema.record_versions.c, schema.changes.c
    written = select(version.key).where(version.height >= height)
    is_fleet = version.key.between(FLEETS, FLEETS + AFTER_ALL_KEYS)
    is_own = version.key == identity_key(view.reader.identity)
    times_us = chain.block(view, height).time_us, view.visibility.time_us
    fleet_rule, entry = schema.fleet_rules.c, schema.custody_entries.c
    if (
        not any(height in heights and view.newest_height in heights for heights in _covered(view))
        or view.row(written.where(or_(is_fleet, is_own)).limit(1))
        or view.row(select(fleet_rule.owner).where(fleet_rule.expires_at_us.between(*times_us)))
    ):
        return twin_ids
    policies = written.where(
        version.key.in_([policy_key(TwinId(identifier)) for identifier in twin_ids])
    )
    changed = {key.removeprefix(POLICIES).decode() for (key,) in view.rows(policies.distinct())}
    queries = [
        select(change.twin_id)
        .where(change.twin_id.in_(twin_ids), change.key.in_(["owner", "model"]))
        .where(change.height >= height, change.version > 1),
        select(entry.twin_id).where(entry.twin_id.in_(twin_ids), entry.height >= height),
        *(
            select(columns.twin_id).where(
                columns.twin_id.in_(twin_ids), columns.expires_at_us.between(*times_us)
            )
            for columns in (schema.rules.c, schema.sign_offs.c)
        ),
    ]
    return changed | {twin_id for query in queries for (twin_id,) in view.rows(query.distinct())}


def _of_update(view: View, entitled: Entitled, update: pb.TwinUpdate) -> Loss | None:
    readable = next(history.disclosed(view, [update]), None)
    if readable is not None and not readable.withheld:
        return None
    height = update.origin.cursor.height
    read_height = entitled.height or height
    after = _state_after(view, height)
    when_read = _state_after(view, read_height)
    if after is None or when_read is None:
        return Loss.UNCERTAIN
    for state_height, state in {height: after, read_height: when_read}.items():
        if _has_lost(view, _rights(view, entitled, state, state_height), update):
            return _certain(view, [update.twin_id], height)
    loss = _within_block(view, entitled, update, after)
    return loss or (Loss.UNCERTAIN if entitled.has_other_heights else None)


def _within_block(
    view: View, entitled: Entitled, update: pb.TwinUpdate, after: RowState
) -> Loss | None:
    """Returns whether the right to read an update has ended later in its own block."""
    height, index = update.origin.cursor.height, update.origin.cursor.index
    before = _state_after(view, height - 1)
    first_change = _first_change(view, update.twin_id, height)
    if first_change is not None and first_change <= index:
        return None
    if before is None:
        return None if first_change is None else Loss.UNCERTAIN
    twin = find_twin(before, TwinId(update.twin_id))
    if twin is None or not _has_lost(view, _rights(view, entitled, before, height), update):
        return None
    fleet = fleet_key(twin.owner)
    if before.get(fleet) != after.get(fleet):  # that may have happened before the update
        return Loss.UNCERTAIN
    return _certain(view, [update.twin_id], height)


def _first_change(view: View, twin_id: str, height: int) -> int | None:
    """Returns the first transaction of a block that changes the rights on a twin by its name."""
    query = select(_UPDATES.twin_id, func.min(_UPDATES.transaction_index))
    query = query.where(_UPDATES.height == height, _UPDATES.kind.in_(_CHANGES_OF_RIGHTS))
    indexes: dict[str, int] = view.once(
        (_first_change, height), lambda: dict(view.rows(query.group_by(_UPDATES.twin_id)))
    )
    return indexes.get(twin_id)


def _has_lost(view: View, then: Visibility[RowState] | None, update: pb.TwinUpdate) -> bool:
    twin_id = TwinId(update.twin_id)
    now = view.visibility
    if then is None or not then.knows(twin_id):
        return False
    earlier = then.update(update)
    if not earlier.HasField("operation"):
        return False
    return not now.knows(twin_id) or disclose(earlier.operation, now) != earlier.operation


def _covered(view: View) -> list[range]:
    return view.once(_covered, lambda: covered_ranges(view.connection))


def _state_after(view: View, height: int) -> RowState | None:
    """Returns the state after a block, or None if the mirror lacks it."""
    states = (
        RowState(view.connection, heights, height)
        for heights in _covered(view)
        if height in heights
    )
    return view.once((_state_after, height), lambda: next(states, None))


def _rights(
    view: View, entitled: Entitled, state: RowState, height: int
) -> Visibility[RowState] | None:
    """Returns an identity's rights in a state at a block's time; None if it had none."""

    def look() -> Visibility[RowState] | None:
        reader = find_identity(state, IdentityName(entitled.identity))
        time_us = chain.block(view, height).time_us
        if reader is None or reader.revoked or not reader.valid_at(time_us):
            return None
        return Visibility(state, reader, time_us)

    return view.once((_rights, entitled.identity, state, height), look)
