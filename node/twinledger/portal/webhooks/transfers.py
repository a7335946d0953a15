"""Tells a former owner of a transfer, which may hide the twin and all of its unsent events.

This is an event that the rights of the moment do not decide. An identity gets it if its member
owned the twin, and the twin's rules let it read a part just before. Rules that the new owner adds
or drops count for nothing, or it could hide the transfer, or show a twin that was hidden.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any, Final

from sqlalchemy import Row, Select, select, tuple_

from twinledger.client import Cursor
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import Rule
from twinledger.core.twins.fleets import fleet_of_twin
from twinledger.core.twins.operations.policy import DeleteAccessRule, PutAccessRule
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.policy import Policy, load_policy
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.database import schema
from twinledger.mirror.reading import history
from twinledger.mirror.reading.paging import sql_position
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import View

_CHANGES_MAX: Final = 100
"""The changes of a twin's policy that are read back."""
_UPDATES: Final = schema.updates.c
_TRANSACTION: Final = (_UPDATES.height, _UPDATES.transaction_index)


def _field(key: str, version: Sql) -> Sql:
    """Returns a field of an update's twin at a version."""
    change = schema.changes.c
    query = select(change.text).where(change.twin_id == _UPDATES.twin_id, change.key == key)
    query = query.where(change.version <= version).order_by(change.version.desc()).limit(1)
    return query.correlate(schema.updates).scalar_subquery()


UPDATES: Final[Select[Any]] = select(
    schema.updates,
    _field("owner", _UPDATES.version).label("new_owner"),
    _field("model", _UPDATES.version).label("model"),
)
"""The updates, each with its twin's owner and model after it."""


def away_from_member(view: View, cursor: Cursor, end: Cursor) -> Sequence[Row[Any]]:
    """Returns the transfers between two cursors of twins that the reader's member owned."""
    query = _away(view).where(
        _UPDATES.height.between(cursor.height, end.height),
        tuple_(*_TRANSACTION) > sql_position(cursor.height, cursor.index),
        tuple_(*_TRANSACTION) <= sql_position(end.height, end.index),
    )
    return view.rows(query)


def is_announced(view: View, twin_id: str, height: int) -> bool:
    """Returns whether the reader is told of a twin's transfer in or after a block."""

    def last_height() -> int:
        change = schema.changes.c
        versions = select(change.version).where(change.twin_id == twin_id, change.key == "owner")
        query = _away(view).where(_UPDATES.twin_id == twin_id, _UPDATES.version.in_(versions))
        last = view.row(query.order_by(_UPDATES.version.desc()).limit(1))
        return last.height if last and _was_shown(view, last) else -1

    return height <= view.once((is_announced, twin_id), last_height)


def _away(view: View) -> Select[Any]:
    return UPDATES.where(
        _UPDATES.kind == EventKind.TWIN_TRANSFERRED.value,
        _field("owner", _UPDATES.version - 1) == view.reader.member,
    )


def notice(transfer: Row[Any], view: View) -> dict[str, object] | None:
    """Returns the data of a transfer's event, or None if the twin was hidden from the reader."""
    if not (view.visibility.sees_all or _was_shown(view, transfer)):
        return None
    return {
        "twin": transfer.twin_id,
        "new_owner": transfer.new_owner,
        "version": transfer.version,
        "cursor": Cursor(transfer.height, transfer.transaction_index),
        "approval": transfer.approval,
        "events_may_be_missing": not view.visibility.sees_all,
    }


def _was_shown(view: View, transfer: Row[Any]) -> bool:
    entry = schema.custody_entries.c
    query = select(entry.receiver).where(
        entry.twin_id == transfer.twin_id,
        tuple_(entry.height, entry.transaction_index)
        < sql_position(transfer.height, transfer.transaction_index),
    )
    custodian = view.scalar(query.order_by(entry.number.desc()).limit(1))
    return was_shown(view, transfer, view.reader.member, custodian)


def was_shown(
    view: View, update: Row[Any], owner: MemberName | None, custodian: MemberName | None
) -> bool:
    """Returns whether the reader saw a twin before a row of `UPDATES`, given who had it then."""
    twin = find_twin(view.state, update.twin_id)
    if twin is None:
        return False
    then = replace(twin, owner=owner or twin.owner, model=update.model or twin.model)
    fleet = fleet_of_twin(view.state, then)
    time_us = update.block_time_us
    policy = _policy_before(view, update).with_fleet(fleet, time_us)
    return Access(then.owner, policy, time_us, custodian).shows(view.reader)


def _policy_before(view: View, transfer: Row[Any]) -> Policy:
    """Returns the twin's policy at its transfer. Where history is lacking, today's rules count."""
    present = load_policy(view.state, transfer.twin_id)
    changes: Select[Any] = select(*_TRANSACTION, _UPDATES.operation_index).where(
        _UPDATES.twin_id == transfer.twin_id, _UPDATES.kind == EventKind.POLICY_CHANGED.value
    )
    if view.row(changes.where(_UPDATES.version > transfer.version).limit(1)) is None:
        return present
    earlier = changes.where(_UPDATES.version < transfer.version).order_by(_UPDATES.version.desc())
    rows = view.rows(earlier.limit(_CHANGES_MAX))
    has_all = len(rows) < _CHANGES_MAX and view.history_from <= 1
    rules: dict[object, Rule] = (
        {} if has_all else {_key(present_rule): present_rule for present_rule in present.rules}
    )
    for (height, index), group in groupby(reversed(rows), lambda row: row[:2]):
        updates = {
            update.operation_index: update for update in history.updates_in(view, height, index)[0]
        }
        for row in group:
            change = read_operation(updates[row.operation_index].operation, WIDEST_LIMITS).value
            if isinstance(change, PutAccessRule):
                rules[_key(change.rule)] = change.rule
            elif isinstance(change, DeleteAccessRule):
                rules.pop(_key(change), None)
    policy = Policy()
    for rule in rules.values():
        policy = policy.with_rule(rule)
    return policy


def _key(rule: Rule | DeleteAccessRule) -> object:
    return rule.path, rule.subject.text, rule.effect
