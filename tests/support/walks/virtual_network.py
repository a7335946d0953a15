"""gRPC between simulated machines in one process: channels, calls and errors without sockets.

It replaces the functions of `grpc` and `grpc.aio` with which this project opens channels and
servers. Messages take `DELAY_S` and arrive in order. A handshake compares certificates as TLS
would. Calls and servers are kept in dicts: the order of a set depends on addresses in memory, and
with it the outcome of an election.
"""

import asyncio
import itertools
from collections import deque
from collections.abc import (
    AsyncIterator,
    Callable,
    Generator,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import ExitStack, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial, partialmethod
from typing import Any, Final, Self
from unittest.mock import patch

import grpc
import grpc.aio

from tests.support.walks.virtual_time import ON, Machine
from twinledger.server.listening import connections, ports
from twinledger.system.credentials import diagnosis
from twinledger.system.credentials.certificates import host_names, to_der
from twinledger.system.credentials.diagnosis import Handshake

DELAY_S: Final = 0.002
_NOT_CONNECTED: Final = "failed to connect to all addresses; last error: UNKNOWN: "

_READY: Final = grpc.ChannelConnectivity.READY
_CONNECTING: Final = grpc.ChannelConnectivity.CONNECTING
_FAILED: Final = grpc.ChannelConnectivity.TRANSIENT_FAILURE

End = tuple[grpc.StatusCode, str, tuple[tuple[str, str | bytes], ...]]
"""How a call ended: status, details and trailing metadata."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """The keys and certificates that one side of a connection presents, and its roots (PEM)."""

    pairs: Sequence[tuple[bytes, bytes]]
    roots: bytes | None


def _channel_credentials(
    root_certificates: bytes, private_key: bytes | None = None, chain: bytes | None = None
) -> Credentials:
    return Credentials([(private_key, chain)] if private_key and chain else [], root_certificates)


def _server_credentials(
    pairs: Sequence[tuple[bytes, bytes]], roots: bytes | None, *, require_client_auth: bool
) -> Credentials:
    return Credentials(pairs, roots if require_client_auth else None)


@dataclass(eq=False)
class Server:
    """A fake `grpc.aio.Server` on a machine."""

    network: "Network"
    handlers: Sequence[Any]
    machine: Machine | None = field(default_factory=ON.get)
    credentials: Credentials | None = None
    calls: "dict[Call, None]" = field(default_factory=dict)
    stopped: bool = False

    def add_insecure_port(self, address: str) -> int:
        return self.add_secure_port(address, None)

    def add_secure_port(self, address: str, credentials: Credentials | None) -> int:
        self.credentials = credentials
        self.network.listening[address] = self
        return 1

    async def start(self) -> None:
        self.network.servers[self] = None

    async def stop(self, grace: float | None) -> None:
        self.network.stop_listening(self)
        if grace and (served := [call.served for call in self.calls if call.served]):
            await asyncio.wait(served, timeout=grace)
        await _disconnect(self.calls)
        self.network.forget(self)  # only now: a kill meanwhile must find its calls

    def handler(self, details: "_Details") -> Any:
        for each in self.handlers:
            handler = each.service(details)
            if handler is not None:
                return handler
        return None

    def presented(self, credentials: Credentials | None, name: str | None) -> bytes | None:
        """Returns the certificate that this server presents, or None if the handshake fails."""
        if credentials is None or self.credentials is None:
            return b"" if credentials is self.credentials else None
        certificates = [certificate for _, certificate in self.credentials.pairs]
        named = [each for each in certificates if name in host_names(to_der(each))]
        presented = (named or certificates)[0]
        own = credentials.pairs[0][1] if credentials.pairs else b""
        accepted = self.credentials.roots is None or (own and own in self.credentials.roots)
        return presented if accepted and presented == credentials.roots else None


@dataclass(frozen=True, slots=True)
class _Details:
    method: str
    invocation_metadata: tuple[Any, ...]


@dataclass(eq=False)
class Channel:
    """A fake `grpc.aio.Channel`: one connection, which is reopened when it is lost."""

    network: "Network"
    address: str
    credentials: Credentials | None
    name: str | None
    machine: Machine | None = field(default_factory=ON.get)
    calls: "dict[Call, None]" = field(default_factory=dict)
    server: Server | None = None
    peer: str = ""
    _state: grpc.ChannelConnectivity = grpc.ChannelConnectivity.IDLE

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close(None)

    async def close(self, _grace: float | None = None) -> None:
        for call in list(self.calls):
            call.cancel()

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        if self.server is not None and self.server.stopped:
            self._state = grpc.ChannelConnectivity.IDLE
        if self._state is grpc.ChannelConnectivity.IDLE and try_to_connect:
            self._state = _CONNECTING
        return self._state

    async def wait_for_state_change(self, _last: grpc.ChannelConnectivity) -> None:
        await self.connect()

    async def connect(self) -> bool:
        """Performs a handshake with the current listener, and returns whether it succeeded."""
        if self._state is _READY and self.server is not None and not self.server.stopped:
            return True
        await asyncio.sleep(2 * DELAY_S)
        self.server = self.network.listening.get(self.address)
        up = (
            self.server is not None
            and self.server.presented(self.credentials, self.name) is not None
        )
        self._state = _READY if up else _FAILED
        self.peer = f"ipv4:127.0.0.1:{next(self.network.numbers)}"
        return up

    def unary_unary(
        self,
        path: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        *,
        streams: bool = False,
        **_: Any,
    ) -> Any:
        def call(requests: Any = None, timeout: float | None = None, metadata: Any = ()) -> Call:
            new_call = Call(
                self, path, request_serializer, response_deserializer, tuple(metadata), streams
            )
            new_call.begin(requests, timeout)
            return new_call

        return call

    unary_stream = unary_unary
    stream_stream = stream_unary = partialmethod(unary_unary, streams=True)


_OVER: Final = object()
"""Marks the end of a queue."""


@dataclass(eq=False, slots=True)
class Line:
    """The messages in transit in one direction, in order: simultaneous timers have no order."""

    in_transit: "deque[Callable[[], Any]]" = field(default_factory=deque)

    def send(self, arrive: Callable[..., Any], *args: Any, later_s: float = 0.0) -> None:
        self.in_transit.append(partial(arrive, *args))
        asyncio.get_running_loop().call_later(DELAY_S + later_s, self._arrive)

    def _arrive(self) -> None:
        self.in_transit.popleft()()


@dataclass(eq=False)
class Call:
    """One call, with both of its sides. The client awaits it, or reads it as a stream."""

    channel: Channel
    path: str
    serialize: Callable[[Any], bytes] | None
    deserialize: Callable[[bytes], Any] | None
    metadata: tuple[Any, ...]
    streams: bool
    requests: "asyncio.Queue[Any]" = field(default_factory=asyncio.Queue)
    responses: "asyncio.Queue[Any]" = field(default_factory=asyncio.Queue)
    end: End | None = None
    cancelled_here: bool = False
    served: "asyncio.Task[None] | None" = None
    server: Server | None = None
    _connected: asyncio.Event = field(default_factory=asyncio.Event)
    up: Line = field(default_factory=Line)
    down: Line = field(default_factory=Line)
    _own: "list[asyncio.Task[None]]" = field(default_factory=list)
    _deadline: asyncio.TimerHandle | None = None

    def begin(self, requests: Any, timeout: float | None) -> None:
        loop = asyncio.get_running_loop()
        self.channel.calls[self] = None
        if timeout is not None:
            self._deadline = loop.call_later(timeout, self._late)
        self._own.append(loop.create_task(self._run(requests)))

    async def _run(self, requests: Any) -> None:
        if not await self.channel.connect():
            self._finish(grpc.StatusCode.UNAVAILABLE, _NOT_CONNECTED + self.channel.address)
            return
        server = self.server = self.channel.server
        assert server is not None
        server.calls[self] = None
        self.up.send(self._arrive)
        self._connected.set()
        if not self.streams:
            self._send(requests)
            self._to_server(_OVER)
        elif isinstance(requests, Iterator):
            for each in requests:
                self._send(each)
            self._to_server(_OVER)
        elif requests is not None:
            async for each in requests:
                self._send(each)
            self._to_server(_OVER)

    def _send(self, request: Any) -> None:
        self._to_server(self.serialize(request) if self.serialize else request)

    def _to_server(self, item: Any) -> None:
        to_peer = self.server.machine if self.server and self.channel.machine else None
        self.up.send(self.requests.put_nowait, item, later_s=self.channel.network.late_s(to_peer))

    async def write(self, request: Any) -> None:
        await self._connected.wait()
        self._send(request)

    async def done_writing(self) -> None:
        self._to_server(_OVER)

    # The server's side.

    def _arrive(self) -> None:
        """Starts the handler on the server's machine, unless the call or the server is gone."""
        server = self.server
        assert server is not None
        if self.end is not None or server.stopped:
            self.disconnect("Socket closed")
            return
        context = copy_context()
        context.run(ON.set, server.machine)
        loop = asyncio.get_running_loop()
        self.served = loop.create_task(self._serve(server), context=context)

    async def _serve(self, server: Server) -> None:
        context = Context(self)
        try:
            handler = server.handler(_Details(self.path, self.metadata))
            if handler is None:
                context.end = (grpc.StatusCode.UNIMPLEMENTED, "Method not found!", ())
            elif handler.response_streaming:
                answers = handler.stream_stream(self._received(), context)
                async for each in answers:
                    self._to_client(each)
            else:
                self._to_client(await handler.stream_unary(self._received(), context))
        except grpc.aio.AbortError:
            pass
        except asyncio.CancelledError:
            context.end = (grpc.StatusCode.UNAVAILABLE, "Socket closed", ())
        finally:
            for done in context.done:
                done(context)
            server.calls.pop(self, None)
        later_s = self.channel.network.late_s(self.channel.machine)
        self.down.send(self._finish, *context.end, later_s=later_s)

    async def _received(self) -> AsyncIterator[bytes]:
        while (item := await self.requests.get()) is not _OVER:
            yield item

    def _to_client(self, answer: bytes) -> None:
        later_s = self.channel.network.late_s(self.channel.machine)
        self.down.send(self.responses.put_nowait, answer, later_s=later_s)

    def disconnect(self, reason: str) -> None:
        """Ends the call as a broken connection would."""
        if self.served is not None:
            self.served.cancel()
        if self.server is not None:
            self.server.calls.pop(self, None)
        self._finish(grpc.StatusCode.UNAVAILABLE, reason)

    # The client's side.

    def _late(self) -> None:
        self._leave()
        self._finish(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

    def _leave(self) -> None:
        """Notifies the server that the client no longer waits for the answer."""
        if self.served is not None:
            self.up.send(self.served.cancel)

    def _finish(self, code: grpc.StatusCode, details: str, trailing: Any = ()) -> None:
        if self.end is not None:
            return
        self.end = (code, details, trailing)
        self.channel.calls.pop(self, None)
        self.responses.put_nowait(_OVER)
        if self._deadline is not None:
            self._deadline.cancel()
        for task in self._own:
            task.cancel()

    def add_done_callback(self, _: Callable[["Call"], None]) -> None:
        """Does nothing: clients use it to save a status that real gRPC can lose, unlike this."""

    def cancel(self) -> bool:
        if self.end is not None:
            return False
        self.cancelled_here = True
        self._leave()
        self._finish(grpc.StatusCode.CANCELLED, "Locally cancelled by application!")
        return True

    def __await__(self) -> Generator[Any, None, Any]:
        return self._only().__await__()

    async def _only(self) -> Any:
        answer = await anext(self, None)
        if answer is not None:
            await anext(self, None)  # its status
        return answer

    def __aiter__(self) -> "Call":
        return self

    async def __anext__(self) -> Any:
        try:
            item = await self.responses.get()
        except asyncio.CancelledError:
            self.cancel()
            raise
        if item is not _OVER:
            return self.deserialize(item) if self.deserialize else item
        self.responses.put_nowait(_OVER)  # further reads get the same result
        assert self.end is not None
        code, details, trailing = self.end
        if code is grpc.StatusCode.OK:
            raise StopAsyncIteration
        if self.cancelled_here:
            raise asyncio.CancelledError
        metadata = grpc.aio.Metadata(*trailing)
        raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), metadata, details, None)


@dataclass(eq=False, slots=True)
class Context:
    """A fake `grpc.aio.ServicerContext`."""

    call: Call
    end: End = (grpc.StatusCode.OK, "", ())
    done: "list[Callable[[Any], None]]" = field(default_factory=list)

    def invocation_metadata(self) -> tuple[Any, ...]:
        return self.call.metadata

    def auth_context(self) -> dict[str, list[bytes]]:
        own = self.call.channel.credentials
        return {"x509_pem_cert": [own.pairs[0][1]]} if own and own.pairs else {}

    def peer(self) -> str:
        return self.call.channel.peer

    def add_done_callback(self, callback: Callable[[Any], None]) -> None:
        self.done.append(callback)

    async def abort(self, code: grpc.StatusCode, details: str = "", trailing: Any = ()) -> None:
        self.end = (code, details, tuple(trailing))
        raise grpc.aio.AbortError("Locally aborted.")


async def _disconnect(calls: Iterable[Call]) -> None:
    """Ends calls, and waits until their handlers have finished."""
    served = [call.served for call in calls if call.served]
    for call in list(calls):
        call.disconnect("Socket closed")
    if served:
        await asyncio.wait(served)


@dataclass(slots=True)
class Network:
    """The servers by address, and the delays between machines."""

    listening: dict[str, Server] = field(default_factory=dict)
    servers: dict[Server, None] = field(default_factory=dict)
    """All running servers: one whose port was taken over by another still answers its calls."""
    round_trip_s: float = 0.0
    """The round trip between any two nodes, on top of `DELAY_S`. Clients have no such delay."""
    peer_delays_s: dict[Machine, float] = field(default_factory=dict)
    """An additional delay for the messages that a machine receives from other nodes."""
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(40_000))

    def late_s(self, to: Machine | None) -> float:
        """Returns the extra delay of a node's message to a machine; None means a client."""
        return 0.0 if to is None else self.round_trip_s / 2 + self.peer_delays_s.get(to, 0.0)

    def stop_listening(self, server: Server) -> None:
        server.stopped = True
        for address in [each for each, listener in self.listening.items() if listener is server]:
            del self.listening[address]

    def forget(self, server: Server) -> None:
        self.stop_listening(server)
        self.servers.pop(server, None)

    async def cut_off(self, machine: Machine) -> None:
        """Ends all calls to and from a machine that is gone, as its peers' kernels would."""
        calls = list[Call]()
        for server in list(self.servers):
            if server.machine is machine:
                self.forget(server)
            calls += [
                each for each in server.calls if machine in (server.machine, each.channel.machine)
            ]
        await _disconnect(calls)

    def probe(self, address: str, expected: Any, own: Any) -> Handshake:
        """Replaces `diagnosis.probe`."""
        server = self.listening.get(address)
        if server is None or server.credentials is None:
            return Handshake(answered=server is not None)
        certificate = to_der(server.credentials.pairs[0][1])
        for _, each in server.credentials.pairs:
            if expected and to_der(each) in expected:
                certificate = to_der(each)
        return Handshake(True, certificate)


def _dialled(target: str) -> str:
    return target.removeprefix("dns:///")


async def _for_ever(_: object) -> None:
    await asyncio.Event().wait()


@contextmanager
def virtual_network() -> Iterator[Network]:
    """Replaces gRPC's channels and servers with those of a new virtual network."""
    network = Network()

    def insecure(target: str, options: Any = ()) -> Channel:
        return Channel(network, _dialled(target), None, None)

    def secure(target: str, credentials: Credentials, options: Any = ()) -> Channel:
        name = dict(options).get("grpc.ssl_target_name_override")
        return Channel(network, _dialled(target), credentials, name)

    def server(handlers: Sequence[Any], **_: Any) -> Server:
        return Server(network, handlers)

    replaced: list[tuple[Any, str, Any]] = [
        (grpc.aio, "insecure_channel", insecure),
        (grpc.aio, "secure_channel", secure),
        (grpc.aio, "server", server),
        (grpc, "ssl_channel_credentials", _channel_credentials),
        (grpc, "ssl_server_credentials", _server_credentials),
        (diagnosis, "probe", network.probe),
        # These inspect the real sockets of this process.
        (ports, "listening_sockets", lambda _: []),
        (connections.ConnectionWatch, "run", _for_ever),
    ]
    with ExitStack() as stack:
        for where, name, new in replaced:
            stack.enter_context(patch.object(where, name, new))
        yield network
