"""Declares the methods of services: who may call each, and how large its requests may be.

The declaration is one `@rpc(...)` line above the method's handler. A node refuses to start if a
method of a service's proto has no declared handler, so a forgotten method can be neither open to
everyone nor unbounded. The sizes are valid for any limits that a consortium can agree on.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any, ClassVar, Final, Protocol

from google.protobuf.descriptor import ServiceDescriptor

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.roles import LEDGER_READERS, STAFF, Role
from twinledger.v1 import ledger_service_pb2

FRAME_BYTES: Final = 64 << 10
"""Room for the other fields of a request that carries transactions or blocks."""

FIELDS: Final = 16 << 10
"""The size of a request with a few names and numbers."""
LISTS: Final = 256 << 10
"""The size of a request with up to 1,000 ids or keys."""
TRANSACTIONS: Final = RANGES["max_transaction_bytes"][1] + FRAME_BYTES
"""The size of a request with the largest possible transaction, or many. The SDK fills 1 MiB."""

DEFAULT_PAGE: Final = 100
MAX_PAGE: Final = 1000


class Audience(Enum):
    """The callers that may use a method. An identity must be registered and not revoked."""

    IDENTITIES = "every identity"
    PER_CALLER = "every identity, and the handler decides what the caller may see or do"
    STAFF = "admins, delegates, operators and auditors"
    LEDGER_READERS = "admins and auditors"
    OWN_OPERATORS = "admins and operators of the member whose node it is"
    NODES = "nodes of the consortium, by their certificates"
    ANYBODY = "anyone who connects"


@dataclass(frozen=True, slots=True)
class Method:
    """The declaration of one method."""

    audience: Audience
    request_bytes: int
    """The size of the largest request message that it accepts."""
    submits: bool = False
    """Whether it answers only with the outcomes of transactions. When its caller loses its rights,
    such a call reads no more, but still answers: those very transactions may be the cause."""
    repeats: bool = False
    """Whether it is a stream on which each request is checked and answered like a unary call."""


class Service(Protocol):
    """A class with one `@rpc` handler for each method of a service in a proto file."""

    DESCRIPTOR: ClassVar[ServiceDescriptor]


def rpc[Handler: Callable[..., Any]](
    audience: Audience, request_bytes: int, *, submits: bool = False, repeats: bool = False
) -> Callable[[Handler], Handler]:
    """Declares the handler of the proto's method of the same name, written in snake case.

    The handler takes the request. For PER_CALLER, STAFF and LEDGER_READERS it also takes the
    `Caller`, and for NODES the calling node's certificate. A coroutine, or the async generator of a
    stream, runs on the event loop. A plain function runs in a thread of `ReaderThreads` and may
    read the disk. The handler of a stream that `repeats` is a coroutine, which is called for each
    request.
    """

    def declare(handler: Handler) -> Handler:
        vars(handler)["rpc"] = Method(audience, request_bytes, submits, repeats)
        return handler

    return declare


def handler_name(method_name: str) -> str:
    """Returns the name of a method's handler: `get_twin` for `GetTwin`."""
    return re.sub("(?<=.)(?=[A-Z])", "_", method_name).lower()


def declared_methods(service: type[Service]) -> dict[str, Method]:
    """Returns the declaration of each method of a service, by the method's name in the proto.

    Breaks an invariant if a method has no declared handler, or a declared handler no method.
    """
    proto = service.DESCRIPTOR
    declared = {
        name: handler.rpc for name, handler in vars(service).items() if hasattr(handler, "rpc")
    }
    methods = dict[str, Method]()
    for method in proto.methods:
        name = handler_name(method.name)
        missing = f"{proto.name}.{method.name} needs a handler `{name}` that is declared with @rpc"
        invariant(name in declared, missing)
        methods[method.name] = declared.pop(name)
    invariant(not declared, f"the proto of {proto.name} has no method for {', '.join(declared)}")
    return methods


_ROLES: Final = {
    Audience.STAFF: STAFF,
    Audience.LEDGER_READERS: LEDGER_READERS,
    Audience.OWN_OPERATORS: frozenset({Role.ADMIN, Role.OPERATOR}),
}


def require_audience(audience: Audience, caller: IdentityRecord, member: str) -> None:
    """Raises ACCESS_DENIED for a caller outside the audience. `member` runs this node."""
    roles = _ROLES.get(audience)
    if roles is not None and caller.role not in roles:
        raise LedgerError(Code.ACCESS_DENIED, f"it is for {audience.value}")
    if audience is Audience.OWN_OPERATORS and caller.member != member:
        raise LedgerError(Code.ACCESS_DENIED, f"it is for {audience.value}")


def page_size(requested: int) -> int:
    """Returns the size of a page of any list; 0 requests the default.

    Raises:
        LedgerError: BAD_REQUEST when more than MAX_PAGE are requested.
    """
    if requested > MAX_PAGE:
        raise LedgerError(Code.BAD_REQUEST, f"page_size is at most {MAX_PAGE}")
    return requested or DEFAULT_PAGE


def error_message(error: LedgerError, *, for_peer: bool = False) -> ledger_service_pb2.Error:
    """Renders an error that is one of several results. A peer derives the fields itself."""
    return ledger_service_pb2.Error(
        code=error.code,
        message=error.message,
        next_step=error.next_step,
        retry_after_us=error.retry_after_us,
        fields=None if for_peer else error.fields,
    )
