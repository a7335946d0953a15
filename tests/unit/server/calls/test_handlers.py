"""The path of a call: declarations, reserved memory, and errors on the wire."""

import asyncio
import threading
import weakref
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from itertools import accumulate
from types import SimpleNamespace
from typing import Any, ClassVar, NoReturn, cast
from urllib.parse import quote

import pytest
from google.rpc import status_pb2
from grpc_health.v1 import health_pb2

from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.reading import new_readers
from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.errors import LedgerError
from twinledger.server.calls import handlers
from twinledger.server.calls.admission_control import AdmissionControl, CallSender
from twinledger.server.calls.handlers import (
    Admission,
    ExpectBytes,
    Interceptor,
    abort,
    network_of,
    service_handler,
)
from twinledger.server.calls.methods import FIELDS, Audience, Method, Service, rpc
from twinledger.server.calls.readers import ReaderThreads
from twinledger.server.storage.disk.failure import OutOfFiles

SOFT_LIMIT_BYTES = 8192
"""gRPC's default for all metadata of an answer; what is larger may be dropped with its code."""
OTHER_METADATA_BYTES = 512

HEALTH = health_pb2.DESCRIPTOR.services_by_name["Health"]


class AbortedError(Exception):
    """Stands for the end of the call."""


class Context:
    """Keeps what the call was ended with."""

    message = ""
    status = b""

    def __init__(self) -> None:
        self.when_done: list[Callable[[object], None]] = []

    def peer(self) -> str:
        return "ipv4:127.0.0.1:1"

    def add_done_callback(self, callback: Callable[[object], None]) -> None:
        self.when_done.append(callback)

    async def abort(self, _code: object, message: str, metadata: Any) -> None:
        self.message, ((_, self.status),) = message, metadata
        raise AbortedError

    @property
    def size(self) -> int:
        """Bytes on the wire: the message in percent-encoding, the status in base64."""
        return len(quote(self.message)) + (len(self.status) + 2) // 3 * 4


CONTEXT = Context()


class Held:
    """Stands for a request that somebody still holds."""


class Refusing:
    """Serves health by refusing it."""

    DESCRIPTOR: ClassVar = HEALTH
    held: "weakref.ref[Held]"

    @rpc(Audience.ANYBODY, FIELDS)
    async def check(self, _: object) -> NoReturn:
        held = Held()
        self.held = weakref.ref(held)
        raise LedgerError(Code.TOO_LARGE)

    list = watch = check


class Slow:
    """Serves health when it is told to."""

    DESCRIPTOR: ClassVar = HEALTH

    def __init__(self, *, open_: bool = False) -> None:
        self.calls = 0
        self.go = asyncio.Event()
        if open_:
            self.go.set()

    @rpc(Audience.ANYBODY, FIELDS)
    async def check(self, _: object) -> health_pb2.HealthCheckResponse:
        self.calls += 1
        await self.go.wait()
        return health_pb2.HealthCheckResponse()

    list = watch = check


def port() -> AdmissionControl:
    """Each caller has room for one request."""
    return AdmissionControl(FIELDS, bytes_each=FIELDS, bytes_all=4 * FIELDS, parties=lambda: 1)


def admission(
    control: AdmissionControl,
    expect_bytes: ExpectBytes | None = None,
    readers: ReaderThreads | None = None,
) -> Admission:
    return Admission(
        control=control,
        authenticator=None,
        readers=readers,
        expect_bytes=expect_bytes,
        on_refusal=None,
    )


async def check_health(
    implementation: Service,
    control: AdmissionControl,
    expect_bytes: ExpectBytes | None = None,
    readers: ReaderThreads | None = None,
    requests: AsyncIterator[bytes] | None = None,
) -> object:
    """Call a service as gRPC does, with the smallest request there is."""
    handler = service_handler(implementation, admission(control, expect_bytes, readers))
    details = SimpleNamespace(method=f"/{HEALTH.full_name}/Check", invocation_metadata=())
    method: Any = handler.service(cast("Any", details))

    async def smallest() -> AsyncIterator[bytes]:
        yield b""

    return await method.stream_unary(requests or smallest(), CONTEXT)


def test_the_error_of_a_refused_call_retains_nothing_of_the_call() -> None:
    health = Refusing()
    with pytest.raises(AbortedError) as ended:
        asyncio.run(check_health(health, port()))
    assert health.held() is None, f"kept by {ended.value!r}"


class WithoutFiles:
    """Serves health by needing a file that cannot be opened."""

    DESCRIPTOR: ClassVar = HEALTH

    @rpc(Audience.ANYBODY, FIELDS)
    async def check(self, _: object) -> NoReturn:
        raise OutOfFiles("Could not read the store.")

    list = watch = check


def test_a_call_that_runs_out_of_file_descriptors_may_be_retried() -> None:
    with pytest.raises(AbortedError):
        asyncio.run(check_health(WithoutFiles(), port()))
    assert "no more files" in CONTEXT.message
    assert b"OVERLOADED" in CONTEXT.status


@looped
async def test_a_connection_may_send_a_calls_largest_message_while_it_is_being_read() -> None:
    """Calls that had no room let a device send 1.8 GB of other frames over one connection."""
    control, read, waits, comes = port(), list[int](), list[int](), asyncio.Event()

    async def late() -> AsyncIterator[bytes]:
        await comes.wait()
        yield b""

    async with asyncio.TaskGroup() as calls:
        for allowed in (read, waits):
            note = partial(lambda allowed, _, count: allowed.append(count), allowed)
            calls.create_task(check_health(Slow(open_=True), control, note, requests=late()))
            await until(partial(bool, allowed))
        assert max(accumulate(read)) == sum(waits) + FIELDS
        comes.set()
    assert sum(read) == sum(waits) == waits[0]


@looped
async def test_the_bytes_of_a_message_that_timed_out_do_not_count_as_a_flood(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Every upload that timed out on a slow line brought its connection closer to its end."""
    monkeypatch.setattr(handlers, "_LINE_BYTES_PER_S", 1 << 60)
    allowed = list[int]()

    async def never() -> AsyncIterator[bytes]:
        await asyncio.Event().wait()
        yield b""

    note = lambda _, count: allowed.append(count)  # noqa: E731
    call = asyncio.create_task(check_health(Slow(), port(), note, requests=never()))
    await until(lambda: len(allowed) > 1)
    call.cancel()
    await asyncio.wait([call])
    assert sum(allowed) == max(accumulate(allowed)) == allowed[0] + FIELDS


class Reading:
    """Serves health as services do that read: by plain functions."""

    DESCRIPTOR: ClassVar = HEALTH
    thread: threading.Thread | None = None

    @rpc(Audience.ANYBODY, FIELDS)
    def check(self, _: object) -> health_pb2.HealthCheckResponse:
        self.thread = threading.current_thread()
        return health_pb2.HealthCheckResponse(status=health_pb2.HealthCheckResponse.SERVING)

    list = watch = check


@looped
async def test_a_plain_function_reads_beside_the_event_loop_and_renders_its_answer_there() -> None:
    health = Reading()
    answer = await check_health(health, port(), readers=new_readers())
    assert health.thread is not threading.current_thread()
    assert isinstance(answer, bytes)
    assert health_pb2.HealthCheckResponse.FromString(answer).status


@looped
async def test_a_call_that_was_read_takes_no_more_room_than_its_request() -> None:
    health, control = Slow(), port()
    async with asyncio.TaskGroup() as calls:
        for _ in range(5):
            calls.create_task(check_health(health, control))
        await until(lambda: health.calls == 5)
        health.go.set()


@pytest.mark.parametrize(
    ("submits", "code"), [(True, Code.OUTCOME_UNKNOWN), (False, Code.OVERLOADED)]
)
def test_an_answer_without_buffer_space_is_not_reported_as_a_refused_write(
    submits: bool, code: Code
) -> None:
    """The transactions are on the ledger by then."""
    unused = cast("Any", object())
    method = Method(Audience.PER_CALLER, FIELDS, submits=submits)
    interceptor = Interceptor("/", method, replace(admission(port()), authenticator=unused))
    sender, answer = CallSender("a/device", "a", lambda: None), bytes(1 << 20)
    with refused(code):
        for _ in range(1000):
            interceptor.hold(sender, cast("Any", Context()), answer)


@pytest.mark.parametrize(
    ("one", "neighbour", "stranger"),
    [
        ("ipv4:10.1.2.3", "ipv4:10.1.2.200", "ipv4:10.1.3.3"),
        ("ipv6:%5B2001:db8:1:2::1%5D", "ipv6:%5B2001:db8:1:ffff::%5D", "ipv6:%5B2001:db8:2::%5D"),
        ("ipv6:%5Bfe80::1%25eth0%5D", "ipv6:%5Bfe80::2%25eth0%5D", "ipv6:%5B::1%5D"),
    ],
)
def test_unauthenticated_callers_of_one_network_share_a_quota(
    one: str, neighbour: str, stranger: str
) -> None:
    assert network_of(one) == network_of(neighbour) != network_of(stranger)


def aborted(error: LedgerError) -> Context:
    context = Context()
    with pytest.raises(AbortedError):
        asyncio.run(abort(cast("Any", context), error))
    return context


@pytest.mark.slow
@pytest.mark.parametrize("detail", ["x" * 100_000, "\u00e9" * 50_000, "\U0001f9ea" * 30_000])
def test_an_error_of_any_length_stays_within_what_grpc_carries(detail: str) -> None:
    for code in Code:
        context = aborted(LedgerError(code, detail, retry_after_us=1))
        assert context.size + OTHER_METADATA_BYTES < SOFT_LIMIT_BYTES, code
        assert context.message.endswith(" [...].")
        assert status_pb2.Status.FromString(context.status).message == context.message


def test_a_short_detail_is_returned_in_full() -> None:
    detail = "h\u00e9ight 7 of 5"
    assert detail in aborted(LedgerError(Code.HEIGHT_NOT_REACHED, detail)).message


def health_with(**handlers_by_name: object) -> Any:
    return type("Health", (), {"DESCRIPTOR": HEALTH, **handlers_by_name})()


def declared(audience: Audience = Audience.ANYBODY, request_bytes: int = FIELDS) -> object:
    return rpc(audience, request_bytes)(lambda _service, _request: None)


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"watch": None}, "Health.Watch needs a handler `watch`"),
        ({"watch": lambda _service, _request: None}, "declared with @rpc"),
        ({"ping": declared()}, "no method for ping"),
        (
            {"watch": declared(Audience.STAFF)},
            "Watch is for admins, delegates, operators and auditors",
        ),
        ({"watch": declared(request_bytes=FIELDS + 1)}, "larger requests than its port"),
    ],
    ids=["no handler", "no audience", "not in the proto", "nobody checks tokens", "too large"],
)
def test_a_service_that_is_declared_wrongly_is_not_served(changed: Any, reason: str) -> None:
    complete = dict.fromkeys(("check", "list", "watch"), declared())
    service_handler(health_with(**complete), admission(port()))
    with pytest.raises(LedgerError, match=reason):
        service_handler(health_with(**complete | changed), admission(port()))


def test_a_method_for_anybody_is_not_served_beside_those_that_take_tokens() -> None:
    with_tokens = replace(admission(port()), authenticator=cast("Any", object()))
    with pytest.raises(LedgerError, match="is for anyone who connects"):
        service_handler(Slow(), with_tokens)
