"""What every caller of a node needs, whether it is a client or another node.

gRPC's errors become the project's, so that no caller ever sees a gRPC error::

    LedgerError
    `-- NotAccepted       the node refused the request
        `-- NotReached    no connection was made, so the node never saw the request
"""

import asyncio
import re
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, cast

import grpc
import grpc.aio
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.fields import METADATA_PREFIX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import from_node, received_fields
from twinledger.v1 import ledger_service_pb2

DOMAIN: Final = "twinledger"
"""The ErrorInfo.domain of every error that a node itself returns."""

_STATUS_TRAILER: Final = "grpc-status-details-bin"

REFUSED_FOR_NOW: Final = frozenset(
    {
        Code.POOL_FULL,
        Code.NO_LEADER,
        Code.STOPPING,
        Code.DRAINING,
        Code.TIME_UNCERTAIN,
        Code.OVERLOADED,
        Code.REQUEST_TIMEOUT,
        Code.RATE_LIMITED,
        Code.DISK_LOW,
        Code.HEIGHT_NOT_REACHED,
        Code.NOT_CERTIFIED,
    }
)
"""The node did not accept the request, but it or another node may do so later."""

NO_ANSWER: Final = frozenset({Code.CONNECTION_LOST, Code.OUTCOME_UNKNOWN})
"""The node may have accepted the request."""

NOT_STORED: Final = frozenset(
    {
        Code.BLOCK_NOT_FOUND,
        Code.EVIDENCE_NOT_FOUND,
        Code.PRUNED,
        Code.TRANSACTION_NOT_FOUND,
    }
)
"""The node does not store the item; another node may, without either being faulty."""

TLS_MISCONFIGURED: Final = frozenset(
    {
        Code.TLS_REQUIRED,
        Code.TLS_MISSING,
        Code.CERTIFICATE_MISMATCH,
        Code.CERTIFICATE_REFUSED,
    }
)
"""No connection was made, and none will be until a configuration changes."""

RETRYABLE: Final = REFUSED_FOR_NOW | NO_ANSWER

_CONNECTION_STATUSES: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        # gRPC reports these for a stream that was cut off when the other side ended.
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.INTERNAL,
        grpc.StatusCode.UNKNOWN,
    }
)


_MAYBE_ACCEPTED: Final = NO_ANSWER | {Code.INTERNAL}
"""Errors that a node may also return after accepting a request. INTERNAL also stands for codes that
this client does not know."""

_NEVER_SENT: Final = ("failed to connect to all addresses", "DNS resolution failed")
"""The prefixes of gRPC's messages for a call without a connection. If gRPC changes them, such a
node counts as one that may have accepted the request."""

_MESSAGE_LENGTH_MAX: Final = 2000
"""How much of the text in a node's error is kept."""

_RETRY_AFTER_US_MAX: Final = 5_000_000
"""The longest delay that an honest node requests (for DISK_LOW); more is meant to stall us."""


class NotAccepted(LedgerError):  # noqa: N818 - it is a state of the request
    """The node has not accepted the request: it said so itself, or was never reached.

    Attributes:
        messages_read: How many messages of a stream the node had read before; None if unknown.
    """

    messages_read: int | None = None


class NotReached(NotAccepted):
    """No connection was made, so the node has accepted nothing."""

    messages_read: int | None = 0


class FinalStatus:
    """Preserves the status with which a node ends a call that the client is still writing to.

    If a write fails because the call has ended, gRPC discards the node's status and reports an
    error of its own (grpc/grpc#36066). A refusal would then look like a lost connection.
    """

    def __init__(self) -> None:
        self._error: grpc.aio.AioRpcError | None = None

    def of[Call: grpc.aio.Call](self, call: Call) -> Call:
        """Returns the call, after arranging to record its final status."""
        call.add_done_callback(self._note)
        return call

    def _note(self, call: grpc.aio.Call) -> None:
        if self._error is not None:  # some releases of grpcio call it again, with its own error
            return
        code = _immediate_result(call.code())
        details = _immediate_result(call.details())
        trailer = _immediate_result(call.trailing_metadata())
        self._error = grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailer, details, None)

    def instead_of(self, error: Exception) -> Exception:
        """Returns the node's own error if gRPC replaced it with `error`; otherwise `error`."""
        if self._error is None or self._error.code() is grpc.StatusCode.OK:
            return error
        return self._error if isinstance(error, grpc.aio.AioRpcError) else error


def _immediate_result[Answer](answer: Coroutine[Any, Any, Answer]) -> Answer:
    """Returns an ended call's attribute without yielding, since gRPC may soon overwrite it."""
    try:
        answer.send(None)
    except StopIteration as end:
        return cast("Answer", end.value)
    raise RuntimeError("the call has not ended")


async def cancel_and_wait(*tasks: asyncio.Future[Any]) -> list[Any]:
    """Cancels the tasks and waits until they have ended; returns each one's result or exception."""
    for task in tasks:
        task.cancel()
    return await asyncio.gather(*tasks, return_exceptions=True)


def end_if_cancelled() -> None:
    """Raises a swallowed cancellation; call it wherever a failed call is caught and ignored.

    gRPC swallows a cancellation that arrives just as the call fails. Only the failure is raised, so
    a task that continues after it would never end.

    Raises:
        CancelledError: the running task is being cancelled.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


def from_answer(error: Exception, address: str) -> LedgerError:
    """Converts any exception from a request to the node at `address` to a LedgerError.

    An answer may contain something unforeseen, while another node's answer is still valid.
    """
    if isinstance(error, LedgerError):
        return error
    if isinstance(error, grpc.aio.AioRpcError):
        return from_rpc(error, address)
    failure = LedgerError(Code.ANSWER_UNPROVEN, f"{address}: it cannot be read ({error!r})")
    failure.__cause__ = error
    return failure


def from_rpc(error: grpc.aio.AioRpcError, address: str) -> LedgerError:
    """Converts the gRPC error of a call to the node at `address` to a LedgerError."""
    # The other side may send any details; those that do not parse are ignored.
    with suppress(DecodeError, ValueError):
        status = _status_of(error)
        for detail in status.details if status else ():
            info = error_details_pb2.ErrorInfo()
            if detail.Unpack(info) and info.domain == DOMAIN:
                return _from_info(info, status)
    description = from_node(
        f"{address}: {error.details() or error.code().name}", _MESSAGE_LENGTH_MAX
    )
    if (error.details() or "").startswith(_NEVER_SENT):
        return NotReached(Code.CONNECTION_LOST, _without_repetition(description, address))
    if error.code() in _CONNECTION_STATUSES:
        return LedgerError(Code.CONNECTION_LOST, description)
    if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED:
        # gRPC's own limits: a message's size on either side, or too many calls at once.
        too_large = "larger than max" in (error.details() or "")
        return LedgerError(Code.TOO_LARGE if too_large else Code.OVERLOADED, description)
    # Not one of our nodes, or not this version of the service.
    return LedgerError(Code.BAD_REQUEST, description)


def _without_repetition(description: str, address: str) -> str:
    """Shortens gRPC's account of a failed connection, which says each thing twice."""
    repeated = rf" to all addresses; last error: \w+(: ipv[46]:{re.escape(address)})?"
    return re.sub(rf"{repeated}(: Failed to connect to remote host)?", "", description)


def is_unread(failure: LedgerError, message: int = 0) -> bool:
    """Returns whether a stream's failure shows that the node read nothing from this message on."""
    read = failure.messages_read if isinstance(failure, NotAccepted) else None
    return read is not None and read <= message


def from_message(error: ledger_service_pb2.Error) -> LedgerError:
    """Converts an error inside a message with many results to a LedgerError."""
    return _build(error.code, error.message, error.retry_after_us, error.fields)


def _status_of(error: grpc.aio.AioRpcError) -> status_pb2.Status | None:
    # The type stubs declare a call's metadata as one pair; it is an iterable of pairs.
    trailer = cast("Iterable[tuple[str, str | bytes]]", error.trailing_metadata() or ())
    for key, value in trailer:
        if key == _STATUS_TRAILER and isinstance(value, bytes):
            return status_pb2.Status.FromString(value)
    return None


def _from_info(info: error_details_pb2.ErrorInfo, status: status_pb2.Status | None) -> LedgerError:
    retry = error_details_pb2.RetryInfo()
    retry_after_us = 0
    for detail in status.details if status else ():
        if detail.Unpack(retry):
            retry_after_us = retry.retry_delay.ToMicroseconds()
    names = (key for key in info.metadata if key.startswith(METADATA_PREFIX))
    fields = {name.removeprefix(METADATA_PREFIX): info.metadata[name] for name in names}
    failure = _build(info.reason, status.message if status else "", retry_after_us, fields)
    if isinstance(failure, NotAccepted) and "messages_read" in info.metadata:
        failure.messages_read = int(info.metadata["messages_read"])
    return failure


def _build(code: str, message: str, retry_after_us: int, fields: Mapping[str, str]) -> LedgerError:
    retry_after_us = min(max(0, retry_after_us), _RETRY_AFTER_US_MAX)
    message = from_node(message, _MESSAGE_LENGTH_MAX)
    if code not in Code.__members__:
        # A newer node may know reasons that this client does not.
        detail = from_node(f"unknown code {code}: {message}", _MESSAGE_LENGTH_MAX)
        return LedgerError(Code.INTERNAL, detail, retry_after_us)
    # Strip the code's sentence, because LedgerError prepends it again.
    sentence = CATALOGUE[Code(code)].sentence
    detail = message.removeprefix(sentence).removeprefix(": ").removesuffix(".")
    kind = LedgerError if code in _MAYBE_ACCEPTED else NotAccepted
    return kind(Code(code), detail, retry_after_us, fields=received_fields(fields))
