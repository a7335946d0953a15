"""Turns what gRPC reports into the project's errors, so that no caller ever sees a gRPC one.

::

    LedgerError              a code from the catalogue; everything below is one
    |-- NotAccepted             the node has not taken the request: it refused it
    |   `-- NotReached       no connection came about, so it knows nothing of the request
    |-- NoEffect             the transaction has no effect and never will
    |   |-- Rejected         a block holds it, without effect; carries the receipt
    |   `-- Expired          the ledger's time has passed its expiry, and no block holds it
    `-- OutcomeUnknown       a node may have the transaction; carries it, safe to send again
"""

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from typing import Any, Final, TypeVar, cast

import grpc
import grpc.aio
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

from twinledger.client.records.receipts import TransactionReceipt
from twinledger.ledger.catalogue import CATALOGUE
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1 import ledger_service_pb2

Answer = TypeVar("Answer")
Call = TypeVar("Call", bound=grpc.aio.Call)

DOMAIN: Final = "twinledger"
"""ErrorInfo.domain of every error that a node itself gives."""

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
"""The node did not take the request; it, or another node, may do so later."""

NO_ANSWER: Final = frozenset({Code.CONNECTION_LOST, Code.OUTCOME_UNKNOWN})
"""The node may have taken the request."""

NOT_STORED: Final = frozenset(
    {
        Code.BLOCK_NOT_FOUND,
        Code.EVIDENCE_NOT_FOUND,
        Code.PRUNED,
        Code.TRANSACTION_NOT_FOUND,
    }
)
"""The node does not hold it; another may, and both are right."""

TLS_MISCONFIGURED: Final = frozenset(
    {
        Code.TLS_REQUIRED,
        Code.TLS_MISSING,
        Code.CERTIFICATE_MISMATCH,
        Code.CERTIFICATE_REFUSED,
    }
)
"""No connection came about, and none will before somebody changes something."""

RETRYABLE: Final = REFUSED_FOR_NOW | NO_ANSWER

_CONNECTION_STATUSES: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        # What gRPC makes of a stream that the other side's end cut off.
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.INTERNAL,
        grpc.StatusCode.UNKNOWN,
    }
)


_MAYBE_ACCEPTED: Final = NO_ANSWER | {Code.INTERNAL}
"""What a node may also say after it has taken a request. INTERNAL stands for codes that this client
does not know, too."""

_AUTHENTICATION_FAILURES: Final = frozenset(
    {Code.TOKEN_EXPIRED, Code.TOKEN_MISSING, Code.TIME_UNCERTAIN}
)
"""Only said before anything of a call is read. Other refusals may also cut off an open stream."""

_NEVER_SENT: Final = ("failed to connect to all addresses", "DNS resolution failed")
"""How gRPC begins its words when a call found no connection. Should it change them, the node counts
as one that may have taken the request."""

_RETRY_AFTER_US_MAX: Final = 5_000_000
"""No node asks for a longer delay (DISK_LOW does for this one). Whoever does means to keep us."""


class NotAccepted(LedgerError):  # noqa: N818 - it is a state of the request
    """The node has not taken the request. Only its own word, or no connection, says so."""


class NotReached(NotAccepted):
    """No connection came about, so the node has taken nothing."""


class Unconfirmed(LedgerError):  # noqa: N818 - it is a state of the request
    """Too few nodes refused the request, and the others were too busy to look at it."""


class NoEffect(LedgerError):  # noqa: N818 - it is a state of the transaction
    """The transaction has no effect and never will, whichever nodes have it."""


class Expired(NoEffect):
    """The ledger's time has passed the transaction's expiry, and no block holds it."""

    def __init__(self, detail: str) -> None:
        super().__init__(Code.EXPIRED, detail)


class Rejected(NoEffect):
    """A block holds the transaction and gave it no effect.

    Attributes:
        receipt: Where it stands and which operation failed.
    """

    def __init__(self, code: Code, detail: str, receipt: TransactionReceipt) -> None:
        super().__init__(code, detail)
        self.receipt = receipt


class FinalStatus:
    """Keeps what a node says when it ends a call that is still written to.

    When a message fails for just that reason, gRPC forgets what the node said and calls it an error
    of its own (grpc/grpc#36066): a refusal would become a lost connection.
    """

    def __init__(self) -> None:
        self._said: grpc.aio.AioRpcError | None = None

    def of(self, call: Call) -> Call:
        """Returns the call; from now on its end is noted."""
        call.add_done_callback(self._note)
        return call

    def _note(self, call: grpc.aio.Call) -> None:
        code, details = _known(call.code()), _known(call.details())
        trailer = _known(call.trailing_metadata())
        self._said = grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailer, details, None)

    def instead_of(self, error: Exception) -> Exception:
        """What the node said, where `error` is what gRPC made of it."""
        if self._said is None or self._said.code() is grpc.StatusCode.OK:
            return error
        return self._said if isinstance(error, grpc.aio.AioRpcError) else error


def _known(answer: Coroutine[Any, Any, Answer]) -> Answer:
    """What a call that has ended answers at once: a moment later it may have been forgotten."""
    try:
        answer.send(None)
    except StopIteration as end:
        return cast("Answer", end.value)
    raise RuntimeError("the call has not ended")


def end_if_cancelled() -> None:
    """To be called wherever a failed call is caught and life goes on.

    gRPC swallows a cancellation that comes just as the call fails: only the failure is raised, and
    whoever carries on after it never ends.

    Raises:
        CancelledError: somebody wants the running task to end.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


def from_answer(error: Exception, address: str) -> LedgerError:
    """The project's error for whatever a request to the node at `address` ended in.

    An answer may hold what this program did not foresee. Another node's may still be sound.
    """
    if isinstance(error, LedgerError):
        return error
    if isinstance(error, grpc.aio.AioRpcError):
        return from_rpc(error, address)
    failure = LedgerError(Code.ANSWER_UNPROVEN, f"{address}: it cannot be read ({error!r})")
    failure.__cause__ = error
    return failure


def from_rpc(error: grpc.aio.AioRpcError, address: str) -> LedgerError:
    """The project's error for what a call to the node at `address` met."""
    # What the other side sends besides may be anything: what does not parse counts as not sent.
    with suppress(DecodeError, ValueError):
        status = _status_of(error)
        for detail in status.details if status else ():
            info = error_details_pb2.ErrorInfo()
            if detail.Unpack(info) and info.domain == DOMAIN:
                return _from_info(info, status)
    said = f"{address}: {error.details() or error.code().name}"
    if (error.details() or "").startswith(_NEVER_SENT):
        return NotReached(Code.CONNECTION_LOST, said)
    if error.code() in _CONNECTION_STATUSES:
        return LedgerError(Code.CONNECTION_LOST, said)
    if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED:
        # gRPC's own limits: a message's size on either side, or too many calls at once.
        too_large = "larger than max" in (error.details() or "")
        return LedgerError(Code.TOO_LARGE if too_large else Code.OVERLOADED, said)
    # Not one of our nodes, or not this version of the service.
    return LedgerError(Code.BAD_REQUEST, said)


def is_unread(failure: LedgerError) -> bool:
    """Whether a node has read nothing that was written to a stream which ended so."""
    refused = isinstance(failure, NotAccepted) and failure.code in _AUTHENTICATION_FAILURES
    return refused or isinstance(failure, NotReached)


def from_message(error: ledger_service_pb2.Error) -> LedgerError:
    """The project's error inside a message that carries many results."""
    return _build(error.code, error.message, error.retry_after_us)


def _status_of(error: grpc.aio.AioRpcError) -> status_pb2.Status | None:
    # The stubs take the metadata of a call for one pair; it is an iterable of pairs.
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
    return _build(info.reason, status.message if status else "", retry_after_us)


def _build(code: str, message: str, retry_after_us: int) -> LedgerError:
    retry_after_us = min(max(0, retry_after_us), _RETRY_AFTER_US_MAX)
    if code not in Code.__members__:
        # A newer node may know reasons that this client does not.
        return LedgerError(Code.INTERNAL, f"unknown code {code}: {message}", retry_after_us)
    # LedgerError puts the code's sentence before the detail again.
    sentence = CATALOGUE[Code(code)].sentence
    detail = message.removeprefix(sentence).removeprefix(": ").removesuffix(".")
    kind = LedgerError if code in _MAYBE_ACCEPTED else NotAccepted
    return kind(Code(code), detail, retry_after_us)
