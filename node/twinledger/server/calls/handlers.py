"""The path of every call: authentication, bounded reading, the handler, errors and logging.

gRPC's generated registration would answer garbage bytes with its own INTERNAL. Here the methods are
found through the service's descriptor, so none can be left out. Bytes that do not parse are
MALFORMED, and a LedgerError is sent as google.rpc.Status. Any other exception is a fault of this
program: it is logged with its traceback and reported as INTERNAL.

Every method is registered with gRPC as taking a stream of bytes, and a unary method reads one
message of that stream. So the caller is authenticated, and memory is reserved, before the message
is read; gRPC leaves unread data with the client. A call without a message still gets an answer. A
message that is larger than its method allows, or has too many parts, is never parsed.
"""

import ipaddress
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from inspect import iscoroutinefunction
from itertools import count
from typing import Any, Final, NoReturn, cast
from urllib.parse import unquote

import grpc
from google.protobuf import duration_pb2, message_factory
from google.protobuf.any_pb2 import Any as AnyMessage
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import DecodeError, Message
from google.rpc import error_details_pb2, status_pb2

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.fields import METADATA_PREFIX
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.untrusted import shortened_to_bytes
from twinledger.server.calls.admission_control import AdmissionControl, CallSender, OpenCall
from twinledger.server.calls.authentication import Authenticator, Caller
from twinledger.server.calls.methods import (
    Audience,
    Method,
    Service,
    declared_methods,
    handler_name,
)
from twinledger.server.calls.readers import ReaderThreads, serialized
from twinledger.server.message_parts import Shape, check_parts
from twinledger.server.peers import bounds as peer_bounds
from twinledger.server.storage.disk.failure import OutOfFiles
from twinledger.system.credentials.certificates import to_der

ERROR_DOMAIN: Final = "twinledger"
MAX_DETAIL_BYTES: Final = 512
"""The limit of an error's detail. gRPC drops the code of an answer with over 8 KiB of metadata."""
_STATUS_KEY: Final = "grpc-status-details-bin"
_RETRY_AFTER_US: Final = 500_000

logger = logging.getLogger(__name__)

Context = grpc.aio.ServicerContext[Any, Any]
OnRefusal = Callable[[LedgerError, bytes | None], Awaitable[None]]
"""Called with the error that ends a peer's call, and with the peer's certificate. The peer gets its
answer only after this has returned."""

ExpectBytes = Callable[[str, int], None]
"""Called with the gRPC peer of an admitted call and the number of further bytes that it may send:
some that stay unread, the largest message while one is being read, and each message that was read.
A negative number takes some of the allowance back."""

_HEADERS_BYTES: Final = 2 << 10
"""The allowance for the headers of one call."""
UNREAD_BYTES: Final = 64 << 10
"""How much of a call a client may send before the node reads it."""
_REPEATABLE_BYTES: Final = 256
"""More than a heartbeat or its answer, which idle nodes repeat byte for byte."""
_LINE_BYTES_PER_S: Final = 1 << 20
"""The assumed speed of a slow connection, over which large messages time out."""


def _certificate_der(context: Context) -> bytes | None:
    """Returns the certificate that the caller proved to hold; None if nothing is encrypted."""
    pem = _certificate(context)
    return None if pem is None else to_der(pem)


def _certificate(context: Context) -> bytes | None:
    return next(iter(context.auth_context().get("x509_pem_cert", ())), None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Admission:
    """The parts that admit and run the calls of one kind of caller: clients, peers or anyone."""

    control: AdmissionControl
    authenticator: Authenticator | None
    """None where calls carry no token: peers present certificates, and health is open to anyone."""
    readers: ReaderThreads | None
    """None where no handler is a plain function."""
    expect_bytes: ExpectBytes | None
    """None where a call does not make its connection a known one."""
    on_refusal: OnRefusal | None
    """Set for peers only, which are charged for refused calls."""


def service_handler(service: Service, admission: Admission) -> "grpc.GenericRpcHandler[Any, Any]":
    """Returns the gRPC handler of all methods of a service, each guarded as its `@rpc` declares."""
    proto = service.DESCRIPTOR
    declared = declared_methods(type(service))
    handlers = {
        method.name: _method_handler(
            method,
            getattr(service, handler_name(method.name)),
            Interceptor(f"/{proto.full_name}/{method.name}", declared[method.name], admission),
        )
        for method in proto.methods
    }
    return grpc.method_handlers_generic_handler(proto.full_name, handlers)


def _method_handler(
    method: MethodDescriptor, call: Callable[..., Any], interceptor: "Interceptor"
) -> "grpc.RpcMethodHandler[Any, Any]":
    wrap = _answer_stream if method.server_streaming else _answer_one
    handler = (
        grpc.stream_stream_rpc_method_handler
        if method.server_streaming
        else grpc.stream_unary_rpc_method_handler
    )
    requests = RequestType.of(method, interceptor.method)
    if interceptor.method.repeats:
        return handler(_answer_each(method.name, call, interceptor, requests))
    read = requests.each if method.client_streaming else requests.first
    return handler(wrap(method.name, call, interceptor, read))


def _serialized(response: Message | bytes) -> bytes:
    """Returns a response as bytes. Responses made in a thread are serialized already."""
    return response if isinstance(response, bytes) else serialized(response)


_IPV4_BYTES: Final = 4
_WITHOUT_TOKEN: Final = frozenset({Audience.NODES, Audience.ANYBODY})

_WITH_CALLER: Final = frozenset({Audience.PER_CALLER, Audience.STAFF, Audience.LEDGER_READERS})
"""Their handlers take the caller, to decide what it sees or to read blocks in its turn."""


@dataclass(frozen=True, slots=True)
class Interceptor:
    """The checks that a call of one method passes before its message is read."""

    path: str
    method: Method
    admission: Admission

    def __post_init__(self) -> None:
        """Refuses a method whose audience or request size does not suit its port."""
        audience, admission = self.method.audience, self.admission
        suits = (admission.authenticator is None) == (audience in _WITHOUT_TOKEN)
        invariant(suits, f"{self.path} is for {audience.value}")
        fits = self.method.request_bytes <= admission.control.message_bytes
        invariant(fits, f"{self.path} accepts larger requests than its port")

    async def refuse(
        self, error: LedgerError, context: Context, messages_read: int | None = None
    ) -> NoReturn:
        """Ends a call with an error, after `on_refusal` has returned."""
        if self.admission.on_refusal is not None:
            await self.admission.on_refusal(error, _certificate_der(context))
        await abort(context, error, messages_read)

    def enter(self, context: Context) -> Caller | None:
        """Authenticates the caller. Returns None for methods that take no token."""
        if self.admission.authenticator is None:
            return None
        metadata = context.invocation_metadata() or ()
        return self.admission.authenticator.enter(self.path, self.method.audience, metadata)

    def measured(self, requests: "Requests", context: Context) -> "Requests":
        """Returns the messages of an admitted call, and reports how many bytes to expect."""
        if self.admission.expect_bytes is None:
            return requests
        expect_bytes = partial(self.admission.expect_bytes, context.peer())
        return _Measured(requests, expect_bytes, self.method.request_bytes)

    def sender(self, context: Context, caller: Caller | None) -> CallSender:
        """Returns the account to which a call is charged."""
        if caller is not None:
            return caller.sender
        if self.method.audience is Audience.NODES:
            # Without TLS, nodes are distinguished by their connections.
            node = _certificate(context) or context.peer()
            return CallSender(node, node, _keep_rights)
        address = context.peer().rpartition(":")[0]
        return CallSender(address, network_of(address), _keep_rights)

    def answer(
        self, sender: CallSender, call: Callable[..., Any], *arguments: Any
    ) -> Awaitable[Message | bytes]:
        """Calls a handler: a coroutine on the event loop, a plain function in a reader thread."""
        if iscoroutinefunction(call):
            return cast("Awaitable[Message | bytes]", call(*arguments))
        invariant(self.admission.readers is not None, f"{self.path} reads in a thread")
        readers = cast("ReaderThreads", self.admission.readers)
        return readers.run(sender, lambda: serialized(call(*arguments)))

    def hold(self, sender: CallSender, context: Context, answer: Message | bytes) -> bytes:
        """Serializes a unary answer, and reserves memory for it until the call is done.

        The caller must keep no other reference to the answer: gRPC keeps the stack frames of a
        refused call.
        """
        raw = _serialized(answer)
        try:
            release = self.admission.control.answer(sender, len(raw))
        except LedgerError as error:
            if not self.method.submits:
                raise
            # The transactions are on the ledger by now, so this must not look like their refusal.
            raise LedgerError(Code.OUTCOME_UNKNOWN, error.detail, error.retry_after_us) from error
        # The type stubs ask for an instance of a class that does not exist.
        context.add_done_callback(lambda _: release())  # type: ignore[arg-type]
        return raw

    def arguments(self, context: Context, caller: Caller | None) -> tuple[Any, ...]:
        """Returns the handler's arguments after the request."""
        if self.method.audience is Audience.NODES:
            return (_certificate_der(context),)
        return (caller,) if self.method.audience in _WITH_CALLER else ()


def _keep_rights() -> None:
    """Accepts everyone: PeerService rechecks peers, and anonymous callers have no rights."""


def network_of(address: str) -> bytes:
    """Returns the network of an address in gRPC's notation: a /24, or for IPv6 a /48."""
    host = unquote(address.partition(":")[2]).strip("[]")
    packed = ipaddress.ip_address(host.partition("%")[0]).packed
    return packed[:3] if len(packed) == _IPV4_BYTES else packed[:6]


Requests = AsyncIterator[bytes]


@dataclass(slots=True)
class _Measured(AsyncIterator[bytes]):
    """The messages of a call. While one is awaited, the largest allowed size is expected."""

    requests: Requests
    expect_bytes: Callable[[int], None]
    largest: int

    def __post_init__(self) -> None:
        self.expect_bytes(_HEADERS_BYTES + min(self.largest, UNREAD_BYTES))

    async def __anext__(self) -> bytes:
        began_s = time.monotonic()
        raw = None
        self.expect_bytes(self.largest)
        try:
            raw = await anext(self.requests)
        finally:
            # It is unknown how much arrived of a message that timed out, so estimate it.
            part = min(self.largest, int(_LINE_BYTES_PER_S * (time.monotonic() - began_s)))
            self.expect_bytes((part if raw is None else len(raw)) - self.largest)
        return raw


Read = Callable[[Requests, OpenCall], Awaitable[Any]]
"""Reads the handler's first argument from a call: one request, or an iterator of requests."""


@dataclass(frozen=True, slots=True)
class RequestType:
    """The requests of one method: their type, and how large they may be."""

    kind: type[Message]
    bytes_max: int
    shape: Shape
    of_nodes: bool
    """Whether peers send it. The fields of clients' requests are checked by each handler."""

    @classmethod
    def of(cls, method: MethodDescriptor, declared: Method) -> "RequestType":
        """Returns the request type of a method."""
        kind = message_factory.GetMessageClass(method.input_type)
        of_nodes = declared.audience is Audience.NODES
        return cls(kind, declared.request_bytes, Shape.of(method.input_type), of_nodes)

    def parse(self, raw: bytes) -> Message:
        """Parses a request after checking its size and the number of its parts.

        Raises:
            LedgerError: TOO_LARGE or MALFORMED.
        """
        name = self.kind.DESCRIPTOR.name
        if len(raw) > self.bytes_max:
            raise LedgerError(Code.TOO_LARGE, f"{len(raw)} of {self.bytes_max} bytes, a {name}")
        check_parts(raw, self.shape)
        try:
            request = self.kind.FromString(raw)
        except DecodeError:
            raise LedgerError(Code.MALFORMED, f"not a {name}") from None
        if self.of_nodes:
            peer_bounds.check(request)
        return request

    async def first(self, requests: Requests, open_call: OpenCall) -> Message:
        """Reads the only request of a unary call."""
        return self.parse(await open_call.receive(requests))

    async def each(self, requests: Requests, _: OpenCall) -> AsyncIterator[Message]:
        """Returns the requests as they arrive. The call keeps room for one until it ends."""
        return self._parsed(requests)

    async def _parsed(self, requests: Requests) -> AsyncIterator[Message]:
        """Yields the requests. A peer's small one that repeats the last is the same object."""
        repeatable: tuple[bytes, Message] | None = None
        async for raw in requests:
            if not self.of_nodes or len(raw) > _REPEATABLE_BYTES:
                yield self.parse(raw)
                continue
            if repeatable is None or raw != repeatable[0]:
                repeatable = raw, self.parse(raw)
            yield repeatable[1]


def _answer_one(
    name: str, call: Callable[..., Any], interceptor: Interceptor, read: Read
) -> Callable[..., Any]:
    async def handle(requests: Requests, context: Context) -> bytes:
        caller = interceptor.enter(context)
        measured = interceptor.measured(requests, context)
        sender = interceptor.sender(context, caller)
        async with interceptor.admission.control.open(sender) as open_call:
            request = await open_call.until_closed(read(measured, open_call))
            arguments = interceptor.arguments(context, caller)
            answering = interceptor.answer(sender, call, request, *arguments)
            if not interceptor.method.submits:
                answering = open_call.until_closed(answering)
            return interceptor.hold(sender, context, await answering)

    async def answer(requests: Requests, context: Context) -> bytes:
        try:
            return await handle(requests, context)
        except Exception as error:  # noqa: BLE001 - every failure gets an answer
            refused = _refusal(name, error)
        return await interceptor.refuse(refused, context)

    return answer


def _answer_each(
    name: str, call: Callable[..., Any], interceptor: Interceptor, request_type: RequestType
) -> Callable[..., Any]:
    """Returns the handler of a stream on which each request is treated as a unary call."""
    control = interceptor.admission.control
    invariant(iscoroutinefunction(call), f"{interceptor.path} repeats a coroutine")

    async def handle(requests: Requests, context: Context) -> None:
        caller = interceptor.enter(context)
        measured = interceptor.measured(requests, context)
        sender = interceptor.sender(context, caller)

        async def next_answer(is_first: bool) -> bytes | None:
            if (raw := await open_call.next_message(measured)) is None:
                return None
            # The call itself has paid for its first request.
            current = caller if is_first else interceptor.enter(context)
            arguments = request_type.parse(raw), *interceptor.arguments(context, current)
            return _serialized(await call(*arguments))

        async with control.open(sender, repeats=True) as open_call:
            for number in count():
                if (part := await open_call.until_closed(next_answer(number == 0))) is None:
                    return
                release = control.answer(sender, len(part))
                try:
                    await context.write(part)
                finally:
                    release()
                del part  # no room is reserved for it while the next request is awaited

    async def answer(requests: Requests, context: Context) -> None:
        try:
            await handle(requests, context)
        except grpc.aio.BaseError:
            return  # the client went away or this server is stopping
        except Exception as error:  # noqa: BLE001 - every failure gets an answer
            refused = _refusal(name, error)
        else:
            return
        await interceptor.refuse(refused, context)

    return answer


@dataclass(slots=True)
class _Submissions:
    """The messages of a stream that submits: its client must learn which of them were read."""

    read: int = 0

    async def until_closed(self, requests: Requests, open_call: OpenCall) -> Requests:
        """Yields and counts the messages, and raises once the caller has lost its rights."""
        while (raw := await open_call.until_closed(anext(requests, None))) is not None:
            open_call.check()
            self.read += 1
            yield raw


async def _next_response(
    responses: AsyncIterator[Message | bytes], open_call: OpenCall, caller: Caller | None
) -> Message | bytes | None:
    """Returns the next response, if any, unless the caller has lost its rights meanwhile."""
    response = await open_call.until_closed(anext(responses, None))
    if response is not None and caller is not None:
        caller.recheck()
    return response


def _answer_stream(
    name: str, call: Callable[..., Any], interceptor: Interceptor, read: Read
) -> Callable[..., Any]:
    async def answer(requests: Requests, context: Context) -> AsyncIterator[bytes]:
        refused = None
        submissions = _Submissions() if interceptor.method.submits else None
        try:
            caller = interceptor.enter(context)
            measured = interceptor.measured(requests, context)
            sender = interceptor.sender(context, caller)
            control = interceptor.admission.control
            async with control.open(sender, streams=submissions is not None) as open_call:
                if submissions is not None:
                    measured = submissions.until_closed(measured, open_call)
                request = await open_call.until_closed(read(measured, open_call))
                async with aclosing(
                    call(request, *interceptor.arguments(context, caller))
                ) as responses:
                    while (
                        response := await (
                            _next_response(responses, open_call, caller)
                            if submissions is None
                            else anext(responses, None)
                        )
                    ) is not None:
                        part = _serialized(response)
                        release = control.answer(sender, len(part))
                        try:
                            yield part
                        finally:
                            release()
        except grpc.aio.BaseError as error:
            # The client went away or this server is stopping: nobody is left to answer.
            logger.debug("a stream ended", extra={"call": name, "reason": repr(error)})
        except Exception as error:  # noqa: BLE001 - every failure gets an answer
            refused = _refusal(name, error)
        if refused is not None:
            await interceptor.refuse(refused, context, submissions.read if submissions else None)

    return answer


def _refusal(name: str, error: Exception) -> LedgerError:
    """Returns the error with which a call that failed is answered, and logs an unexpected one.

    It has no traceback and no cause: gRPC keeps an aborted call until the next garbage collection,
    and the traceback would keep its request alive as long.
    """
    if isinstance(error, LedgerError):
        return LedgerError(error.code, error.detail, error.retry_after_us)
    if isinstance(error, OutOfFiles):
        fields = {"call": name, "reason": str(error)}
        logger.warning("a call failed: out of file descriptors", extra=fields)
        return LedgerError(Code.OVERLOADED, "no more files can be opened", _RETRY_AFTER_US)
    logger.error("a call failed", extra={"call": name}, exc_info=error)
    return LedgerError(Code.INTERNAL, f"{name} failed; see the node's log")


async def abort(
    context: Context, refused: LedgerError, messages_read: int | None = None
) -> NoReturn:
    """Ends a call with an error: its code, message and next step, and when to retry.

    `messages_read` is given for a stream that submits: nothing in a later message was accepted.
    """
    detail = shortened_to_bytes(refused.detail, MAX_DETAIL_BYTES)  # it may quote a caller's text
    error = LedgerError(refused.code, detail, refused.retry_after_us)
    entry = CATALOGUE[error.code]
    status = grpc.StatusCode[entry.status]
    details = status_pb2.Status(code=status.value[0], message=error.message)
    info = error_details_pb2.ErrorInfo(reason=error.code, domain=ERROR_DOMAIN)
    info.metadata["next_step"] = error.next_step
    info.metadata["detail"] = error.detail
    info.metadata.update({METADATA_PREFIX + name: text for name, text in error.fields.items()})
    if messages_read is not None:
        info.metadata["messages_read"] = str(messages_read)
    _attach(details, info)
    if error.retry_after_us:
        delay = duration_pb2.Duration()
        delay.FromMicroseconds(error.retry_after_us)
        _attach(details, error_details_pb2.RetryInfo(retry_delay=delay))
    if status is grpc.StatusCode.INVALID_ARGUMENT:
        violation = error_details_pb2.BadRequest.FieldViolation(description=error.message)
        _attach(details, error_details_pb2.BadRequest(field_violations=[violation]))
    await context.abort(status, error.message, ((_STATUS_KEY, details.SerializeToString()),))
    raise refused  # abort never returns; this tells the type checker


def _attach(details: status_pb2.Status, detail: Message) -> None:
    packed = AnyMessage()
    packed.Pack(detail)
    details.details.append(packed)
