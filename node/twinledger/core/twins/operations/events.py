"""The operations that raise an event on a twin, and that close the alarm which it is until then.

An event changes no part of the twin. It raises the version, and so reaches histories and watches.
The state holds no list of open alarms: they follow from a twin's history.
"""

from __future__ import annotations

from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.values import from_wire
from twinledger.core.twins.access_rules import EVENTS, Permission
from twinledger.core.twins.change import store_update
from twinledger.core.twins.operations.guard import Guard, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.rules.binding import require_all_parties
from twinledger.core.twins.rules.deciding import NOTICES
from twinledger.core.twins.rules.protection import protection_of, require_consent
from twinledger.v1 import operation_pb2

VALUE_BYTES_MAX: Final = 8_192
"""The canonical size of an event's value."""


@frozen
class RaiseEvent:
    """An event of a twin, at its `path` in access rules. The state does not hold its value."""

    twin_id: TwinId
    path: str
    value_bytes: int


def _read_raise(message: operation_pb2.RaiseEvent, limits: Limits) -> RaiseEvent:
    twin_id = names.twin_id(message.twin_id)
    name = names.path(message.name, limits.max_path_depth)
    size = len(encode(from_wire(message.value, limits))) if message.HasField("value") else 0
    if size > VALUE_BYTES_MAX:
        detail = f"the event's value has {size:,} bytes; the limit is {VALUE_BYTES_MAX:,}"
        raise LedgerError(Code.BAD_VALUE, detail)
    return RaiseEvent(twin_id, f"{EVENTS}/{name}", size)


def raise_event(state: StateDraft, operation: RaiseEvent, context: Context) -> Event:
    """Adds an event to a twin's history.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED or SIGN_OFF_MISSING.
    """
    twin = load_active_twin(state, operation.twin_id)
    Guard.of(state, twin, context).require(Permission.WRITE, (operation.path,), None)
    return store_update(state, twin, context, EventKind.EVENT_RAISED)


def _read_close(message: operation_pb2.CloseAlarm, _limits: Limits) -> operation_pb2.CloseAlarm:
    names.twin_id(message.twin_id)
    names.path(message.name, PATH_DEPTH_MAX)
    read_reason(message.reason, is_required=False)
    return message


def close_alarm(state: StateDraft, operation: operation_pb2.CloseAlarm, context: Context) -> Event:
    """Adds to a twin's history that its events of a name are closed, up to a version.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH or
            PARTY_MISSING.
    """
    twin = load_twin(state, TwinId(operation.twin_id))
    protection = protection_of(state, twin, context)
    Guard.of(state, twin, context).require(Permission.WRITE, (f"{EVENTS}/{operation.name}",), None)
    if protection:
        require_consent(state, protection.to_close(operation.name), context)
    # A version that does not exist yet would close future alarms.
    if not 1 <= operation.through_version <= twin.version:
        detail = f"{twin.twin_id} has had no version {operation.through_version}"
        raise LedgerError(Code.VERSION_MISMATCH, detail)
    # If one party could close a notice alone, the others might never see it.
    if operation.name in NOTICES and not context.rebuilding:
        require_all_parties(state, twin, context, f"this closes {operation.name} of {twin.twin_id}")
    return store_update(state, twin, context, EventKind.ALARM_CLOSED)


def _disclose[Message: (operation_pb2.RaiseEvent, operation_pb2.CloseAlarm)](
    message: Message, viewer: Viewer
) -> Message | None:
    return message if viewer.reads(TwinId(message.twin_id), f"{EVENTS}/{message.name}") else None


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.RaiseEvent,
        read=_read_raise,
        apply=raise_event,
        work=120,
        extra_work=lambda event, authors: event.value_bytes + 2 * rules_work(event.path, authors),
        disclose=_disclose,
    ),
    TwinOperationKind(
        message=operation_pb2.CloseAlarm,
        read=_read_close,
        apply=close_alarm,
        work=140,
        extra_work=lambda alarm, authors: 2 * rules_work(f"{EVENTS}/{alarm.name}", authors),
        disclose=_disclose,
        protocol=Feature.ALARM_CLOSING.always,
    ),
)
