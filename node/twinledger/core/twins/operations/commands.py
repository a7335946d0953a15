"""Operations on commands: a request to a twin's devices, and the answer of one of them.

A twin keeps `KEPT_MAX` requests, and each further one replaces the request that closed first. Fewer
than that may be open, so there always is a closed one, and an answer stays readable for a while.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, Literal

from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US, PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins.access_rules import COMMANDS, Permission
from twinledger.core.twins.change import encoded_origin, store_update
from twinledger.core.twins.commands import (
    Listed,
    command_key,
    command_leaf_key,
    join_request,
    load_list,
    split_request,
    store_list,
)
from twinledger.core.twins.models import ValueType, load_model
from twinledger.core.twins.operations.guard import Guard, has_keeper, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.reading import load_active_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_kinds import COMMAND
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import operation_pb2

KEPT_MAX: Final = 48
OPEN_MAX: Final = 32
OPEN_FOR_OTHERS_MAX: Final = 16
"""With this many open, only the owner's admins and operators may send more."""
OPEN_PER_SENDER_MAX: Final = 8
VALUE_BYTES_MAX: Final = 8_192
"""The canonical size of a request's value, a result or an error. Every read of a twin has them."""


@frozen
class SendCommand:
    """Asks a twin's devices to do something before a deadline."""

    twin_id: TwinId
    name: str
    value: CanonicalValue
    deadline_us: int
    device: IdentityName | None
    observed_at_us: int | None


def _read_send(message: operation_pb2.SendCommand, limits: Limits) -> SendCommand:
    return SendCommand(
        names.twin_id(message.twin_id),
        names.path(message.name, limits.max_path_depth),
        _read_value(message, "value", limits),
        message.deadline_us,
        names.identity(message.device) if message.device else None,
        optional(message, "observed_at_us"),
    )


def send(state: StateDraft, operation: SendCommand, context: Context) -> Event:
    """Opens a request. Its number is the twin's new version.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING, DEADLINE_PASSED,
            DEADLINE_TOO_FAR, WRONG_DEVICE, MODEL_VIOLATION or TOO_MANY_COMMANDS.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    guard.require(Permission.COMMAND, (_path(operation.name),), None)
    _check_deadline(operation.deadline_us - context.time_us)
    if operation.device is not None and not context.rebuilding:
        device = find_identity(state, operation.device)
        if device is None or device.revoked or device.role is not Role.DEVICE:
            raise LedgerError(Code.WRONG_DEVICE, f"there is no device {operation.device}")
    value = _conform(state, guard, twin.model, operation.name, "request", operation.value)
    listed = load_list(state, twin.twin_id)
    if not context.rebuilding:
        _check_room(twin, listed, context)

    if len(listed) == KEPT_MAX:
        closed = min(listed, key=lambda command: command.closes_at_us)
        listed.remove(closed)
        state.delete(command_key(twin.twin_id, closed.name, closed.number))
    number = twin.version + 1
    sender = context.authors[0].identity
    listed.append(Listed(number, operation.deadline_us, False, sender, operation.name))
    store_list(state, twin.twin_id, listed, context)
    fields = {
        "answered": False,
        "deadline_us": operation.deadline_us,
        "device": operation.device or "",
        "error": "",
        "model": twin.model,
        "result": None,
        "sender": sender,
    }
    _store(state, operation, number, fields, encode(value), context)
    return store_update(state, twin, context, EventKind.COMMAND_SENT)


def _check_deadline(ahead_us: int) -> None:
    if ahead_us <= 0:
        detail = f"it lies {-ahead_us // 1000:,} ms before the block's time"
        raise LedgerError(Code.DEADLINE_PASSED, detail)
    if ahead_us > DAY_US:
        detail = f"it lies {ahead_us // 1_000_000:,} s after the block's time"
        raise LedgerError(Code.DEADLINE_TOO_FAR, detail)


def _check_room(twin: TwinRecord, listed: Sequence[Listed], context: Context) -> None:
    """Raises TOO_MANY_COMMANDS unless the authors may open one more request."""
    senders = [command.sender for command in listed if command.closes_at_us > context.time_us]
    sender = context.authors[0].identity
    limit = OPEN_MAX if has_keeper(context, twin.owner) else OPEN_FOR_OTHERS_MAX
    if senders.count(sender) >= OPEN_PER_SENDER_MAX:
        detail = f"one sender may have {OPEN_PER_SENDER_MAX} open at {twin.twin_id}"
        raise LedgerError(Code.TOO_MANY_COMMANDS, detail)
    if len(senders) >= limit:
        detail = f"{sender} may send to {twin.twin_id} while fewer than {limit} are open"
        raise LedgerError(Code.TOO_MANY_COMMANDS, detail)


@frozen
class AnswerCommand:
    """Answers a request with a result or, if `error` is not empty, with that."""

    twin_id: TwinId
    name: str
    number: int
    result: CanonicalValue
    error: str
    observed_at_us: int | None


def _read_answer(message: operation_pb2.AnswerCommand, limits: Limits) -> AnswerCommand:
    if message.HasField("error") and not message.error:
        raise LedgerError(Code.BAD_COMMAND, "the error has no text")
    _check_size("error", message.error)
    return AnswerCommand(
        names.twin_id(message.twin_id),
        names.path(message.name, PATH_DEPTH_MAX),  # the limit may have been lowered meanwhile
        message.number,
        _read_value(message, "result", limits),
        message.error,
        optional(message, "observed_at_us"),
    )


def answer(state: StateDraft, operation: AnswerCommand, context: Context) -> Event:
    """Closes a request with its answer.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            COMMAND_NOT_FOUND, COMMAND_ANSWERED, COMMAND_EXPIRED, WRONG_DEVICE or MODEL_VIOLATION.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    guard.require(Permission.WRITE, (_path(operation.name),), None)
    label = f"request {operation.number} ({operation.name}) of {twin.twin_id}"
    raw = state.get(command_key(twin.twin_id, operation.name, operation.number))
    if raw is None:
        raise LedgerError(Code.COMMAND_NOT_FOUND, label)
    listed = {command.number: command for command in load_list(state, twin.twin_id)}
    request = listed[operation.number]
    if request.closes_at_us <= context.time_us:
        raise LedgerError(
            Code.COMMAND_ANSWERED if request.answered else Code.COMMAND_EXPIRED, label
        )
    fields, value = split_request(raw)
    if not context.rebuilding:
        _check_device(guard, _path(operation.name), fields["device"], label)
    result = operation.result
    if not operation.error:
        # The model of the request: a migration meanwhile must not make a correct answer wrong.
        result = _conform(state, guard, fields["model"], operation.name, "response", result)

    listed[request.number] = request._replace(closes_at_us=context.time_us, answered=True)
    store_list(state, twin.twin_id, listed.values(), context)
    fields |= {"answered": True, "error": operation.error, "result": result}
    _store(state, operation, request.number, fields, value, context)
    return store_update(state, twin, context, EventKind.COMMAND_ANSWERED)


def _check_device(guard: Guard, path: str, wanted: str, label: str) -> None:
    """Raises WRONG_DEVICE unless one author is a device, may write, and is the `wanted` one."""
    if not any(
        author.role is Role.DEVICE
        and wanted in ("", author.identity)
        and guard.access.decide(author, Permission.WRITE, path).allowed
        for author in guard.authors
    ):
        who = wanted if wanted and guard.shows(path) else "a device that it is meant for"
        raise LedgerError(Code.WRONG_DEVICE, f"only {who} may answer {label}")


def _conform(
    state: StateDraft,
    guard: Guard,
    model_id: str,
    name: str,
    part: Literal["request", "response"],
    value: CanonicalValue,
) -> CanonicalValue:
    """Returns the value to store for a command's request or response, or raises MODEL_VIOLATION."""
    model = load_model(state, model_id)
    if model is None:
        return value
    try:
        value_type: ValueType | None = getattr(model.command_types(name), part)
        if value_type is None and value is not None:
            raise model.violation(name, f"has no value in its {part}; leave it out")
        return None if value_type is None else value_type.conform(value)
    except LedgerError as error:
        raise guard.discreet(error, _path(name)) from None


def _path(name: str) -> str:
    return f"{COMMANDS}/{name}"


def _read_value(message: Any, field: str, limits: Limits) -> CanonicalValue:
    value = from_wire(getattr(message, field), limits) if message.HasField(field) else None
    _check_size(field, value)
    return value


def _check_size(field: str, value: CanonicalValue) -> None:
    if (size := len(encode(value))) > VALUE_BYTES_MAX:
        detail = f"the {field} has {size:,} bytes; the limit is {VALUE_BYTES_MAX:,}"
        raise LedgerError(Code.BAD_COMMAND, detail)


def _store(
    state: StateDraft,
    operation: SendCommand | AnswerCommand,
    number: int,
    fields: dict[str, Any],
    value: bytes,
    context: Context,
) -> None:
    leaf_key = command_leaf_key(operation.name, number).encode()
    salt = leaf_salt(context.salt, context.operation_index, leaf_key)
    origin = encoded_origin(context, operation.observed_at_us)
    record = join_request(fields | {"salt": salt}, origin, value)
    state.put(command_key(operation.twin_id, operation.name, number), record)


def _work(name: str, value: CanonicalValue, authors: int) -> int:
    """Returns the cost of checking a value, and of finding the rules at each level of a path."""
    return len(encode(value)) + 2 * rules_work(name, authors)


def _disclose[Message: (operation_pb2.SendCommand, operation_pb2.AnswerCommand)](
    message: Message, viewer: Viewer
) -> Message | None:
    readable = viewer.reads_kind(COMMAND, TwinId(message.twin_id), _path(message.name))
    return message if readable else None


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.SendCommand,
        read=_read_send,
        apply=send,
        work=700,
        extra_work=lambda request, authors: _work(request.name, request.value, authors),
        disclose=_disclose,
    ),
    TwinOperationKind(
        message=operation_pb2.AnswerCommand,
        read=_read_answer,
        apply=answer,
        work=700,
        extra_work=lambda reply, authors: _work(reply.name, reply.result, authors),
        disclose=_disclose,
    ),
)
