"""Opens the node's gRPC ports, and decides by TLS who may connect.

The credentials of a gRPC server never change. gRPC (1.85.1) accepts new ones for a running server,
but frees the previous ones while handshakes of other connections still use them, and the process
dies. So when a port needs other credentials, a new server takes it over:

    1. The new server listens beside the previous one (SO_REUSEPORT), and soon the kernel gives it
       every new connection.
    2. Once the previous server has accepted its pending connections, its listening socket is shut
       down. It keeps its connections and goes on answering calls, because `stop` would cancel calls
       that are just arriving.
    3. Previous servers are stopped when there are too many. Their clients then reconnect.

Only Linux can hand a port over like this. Elsewhere the previous server stops before the new one
starts, and all callers reconnect.

gRPC counts connections and calls per server. `ConnectionWatch` and `AdmissionControl` count them
per port, across its servers.
"""

import asyncio
import ctypes
import errno
import socket
import struct
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final, NamedTuple, Protocol, Self

import grpc

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.admission_control import MAX_OPEN_CALLS
from twinledger.server.listening.connections import (
    TCP_INFO,
    Port,
    can_inspect_sockets,
    listening_sockets,
)
from twinledger.system.credentials.certificates import to_pem
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX, Credential

_MAX_CALLS: Final = 2 * MAX_OPEN_CALLS
"""The limit at which gRPC itself refuses calls silently. `AdmissionControl` refuses long before."""

_OPTIONS: Final = (
    ("grpc.max_send_message_length", ANSWER_BYTES_MAX),
    # Leave unread data with the client. gRPC would otherwise raise its buffer for each call with
    # the connection's speed, to many MiB.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.max_metadata_size", 16 << 10),
    # A client that lost power sends no FIN: without a ping its streams would be open for ever.
    ("grpc.keepalive_time_ms", 60_000),
    ("grpc.keepalive_timeout_ms", 20_000),
    ("grpc.http2.ping_timeout_ms", 20_000),  # the wait for a ping's answer; by default a minute
    # Clients ping quiet streams every 20 s; by default gRPC would disconnect them.
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    # Needed to name a flooding node (`channelz`).
    ("grpc.enable_channelz", 1),
    # The time that a new connection has for its handshake.
    ("grpc.server_handshake_timeout_ms", 10_000),
)

SERVERS_MAX: Final = 16
"""The most servers of one port, including replaced ones.

A peer stays connected through this many changes, however fast a hostile member makes them.
"""

SETTLE_S = 1.0
"""How long establishing a connection may take: one round trip, even to a distant node."""
_SETTLE_TRIES: Final = 20

_SO_ATTACH_REUSEPORT_CBPF: Final = 51
"""A constant of Linux that Python does not define."""
_RETURN_SECOND: Final = struct.pack("=HBBI", 0x06, 0, 0, 1)
"""BPF_RET | BPF_K, 1: selects the second socket that listens at an address, or else any."""
_TCP_INFO_UNACKED: Final = 24
"""The offset in a listening socket's TCP_INFO of the number of pending connections."""


class Tls(NamedTuple):
    """The certificates that a server presents in TLS handshakes, and the clients it accepts."""

    pairs: list[tuple[bytes, bytes]]
    """Private keys and certificates (PEM). The first is used unless a client names another."""
    roots: bytes | None = None
    """The certificates (PEM) of which each client must present one; None accepts every client."""

    @classmethod
    def of(cls, own: Sequence[Credential], roots: bytes | None = None) -> Self:
        """Returns TLS settings with these keys and certificates."""
        return cls([(credential.key, to_pem(credential.certificate)) for credential in own], roots)


def new_server(
    message_bytes: int,
    unread_bytes: int,
    calls: int,
    connections: int,
    handlers: "Sequence[grpc.GenericRpcHandler[Any, Any]]",
    *,
    takes_over: bool,
) -> grpc.aio.Server:
    """Returns a gRPC server that has no port yet.

    Args:
        message_bytes: The largest message that it accepts. gRPC refuses larger ones by their
            headers.
        unread_bytes: How much of each call it buffers before that is read. A stream advances by at
            most this much in each round trip.
        calls: The most open calls of one connection.
        connections: The most connections at each host where it listens. Further ones are closed at
            once, before a handshake.
        handlers: The handlers of the calls.
        takes_over: Whether it may share its address with a server of this process. Otherwise it
            shares with nobody: two nodes must never share a port by accident.
    """
    options = (
        *_OPTIONS,
        ("grpc.max_receive_message_length", message_bytes),
        ("grpc.http2.lookahead_bytes", unread_bytes),
        ("grpc.max_concurrent_streams", calls),
        ("grpc.max_allowed_incoming_connections", connections),
        ("grpc.so_reuseport", int(takes_over)),
    )
    return grpc.aio.server(handlers=handlers, options=options, maximum_concurrent_rpcs=_MAX_CALLS)


class NewServer(Protocol):
    """A factory of servers for one port."""

    def __call__(self, *, takes_over: bool) -> grpc.aio.Server:
        """Returns a server that has no port yet."""


class ServedPort:
    """A listening port whose server is replaced when its credentials change."""

    def __init__(
        self,
        port: Port,
        address: str,
        server: "NewServer",
        tls: Callable[[], Tls | None],
        grace_s: float,
    ) -> None:
        """Prepares the port without listening yet.

        Args:
            port: The port and its limits.
            address: The same port as host:port.
            server: Creates a server for it, as `new_server` does.
            tls: Returns the port's current credentials; None if nothing is encrypted.
            grace_s: How long calls may continue when their server stops.
        """
        self.port = port
        self._address = address
        self._new_server = server
        self._wanted = tls
        self._grace_s = grace_s
        self._tls: Tls | None = None
        self._servers: list[grpc.aio.Server] = []
        """The newest, which listens, is the last."""

    async def open(self) -> None:
        """Starts listening.

        Raises:
            LedgerError: ADDRESS_IN_USE; CONFIG_INVALID if nothing could listen there.
        """
        wanted = self._wanted()
        try:
            await self._serve(wanted, takes_over=False)
        except LedgerError:
            require_usable(self.port, self._address)
            raise
        self._tls = wanted

    async def update(self) -> None:
        """Replaces the listening server if the port's credentials have changed.

        Raises:
            LedgerError: ADDRESS_IN_USE; on Linux the previous server goes on.
            OSError: no more files can be opened, or the previous server still listens.
        """
        wanted = self._wanted()
        if wanted == self._tls:
            return
        if not can_inspect_sockets():
            self._tls = None  # so that a failed update is repeated, whatever is wanted then
            await self._stop_oldest(keep=0)
            await self.open()
            return
        with ExitStack() as duplicates:
            previous = await self._listening()
            for former in previous:
                duplicates.enter_context(former)
                former.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            await self._serve(wanted, takes_over=True)
            for former in previous:
                # A kernel without this feature gives some connections to the previous server until
                # it is shut down. Those not accepted by then reconnect.
                with suppress(OSError):
                    leave_to_next(former)
            await _all_accepted(previous)
            for former in previous:
                former.shutdown(socket.SHUT_RDWR)
        # Set only once the previous server is out of use, so that a failed update is repeated.
        self._tls = wanted
        await self._stop_oldest(keep=SERVERS_MAX)

    async def _stop_oldest(self, keep: int) -> None:
        while len(self._servers) > keep:
            # If a `stop` is cancelled after its grace, every later one raises CancelledError, and
            # `close` would end the node's shutdown before its stores are closed.
            await asyncio.shield(self._servers[0].stop(self._grace_s))
            del self._servers[0]

    async def _listening(self) -> list[socket.socket]:
        """Returns duplicates of the listening sockets. A thread finds them among many files."""
        looking = asyncio.create_task(asyncio.to_thread(listening_sockets, self.port))
        try:
            return await asyncio.shield(looking)
        except asyncio.CancelledError:
            # The thread cannot be cancelled, and nobody else would close what it finds.
            for listener in await looking:
                listener.close()
            raise

    async def close(self) -> None:
        """Stops all servers."""
        await asyncio.gather(*(server.stop(self._grace_s) for server in self._servers))

    async def _serve(self, tls: Tls | None, *, takes_over: bool) -> None:
        server = self._new_server(takes_over=takes_over)
        try:
            listen(server, self._address, tls)
        except LedgerError:
            # gRPC frees only what was started.
            await server.start()
            await server.stop(None)
            raise
        self._servers.append(server)
        await server.start()


def listen(server: grpc.aio.Server, address: str, tls: Tls | None) -> None:
    """Opens a server's port; without TLS it speaks plaintext.

    Raises:
        LedgerError: ADDRESS_IN_USE.
    """
    try:
        if tls is None:
            bound_port = server.add_insecure_port(address)
        else:
            credentials = grpc.ssl_server_credentials(
                tls.pairs, tls.roots, require_client_auth=tls.roots is not None
            )
            bound_port = server.add_secure_port(address, credentials)
    except RuntimeError as error:
        raise LedgerError(Code.ADDRESS_IN_USE, f"{address}: {error}") from error
    if bound_port == 0:
        raise LedgerError(Code.ADDRESS_IN_USE, address)


def require_usable(port: Port, address: str) -> None:
    """Raises CONFIG_INVALID unless an address is free or only in use. gRPC does not say which."""
    reasons = list[str]()
    for host in port.hosts:
        try:
            with socket.socket(socket.AF_INET6 if ":" in str(host) else socket.AF_INET) as probe:
                probe.bind((str(host), port.number))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return
            reasons.append(
                f"{host} is not an address of this machine. Behind NAT or a proxy, name a local "
                "one under [listen]; the public one stays on the ledger"
                if error.errno == errno.EADDRNOTAVAIL
                else str(error.strerror)
            )
        else:
            return
    raise LedgerError(Code.CONFIG_INVALID, f"nothing can listen on {address}: {min(reasons)}")


def leave_to_next(listening: socket.socket) -> None:
    """Makes the kernel give all new connections to the second socket at the same address."""
    program = ctypes.create_string_buffer(_RETURN_SECOND)
    # struct sock_fprog: how many instructions, and where they are.
    value = struct.pack("HP", 1, ctypes.addressof(program))
    listening.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_REUSEPORT_CBPF, value)


async def _all_accepted(listening: Sequence[socket.socket]) -> None:
    """Waits until no connection is pending, but not for ever: a server may be out of files."""
    for _ in range(_SETTLE_TRIES):
        await asyncio.sleep(SETTLE_S)
        if not any(_waiting(listener) for listener in listening):
            return


def _waiting(listening: socket.socket) -> int:
    size = _TCP_INFO_UNACKED + 4
    info = listening.getsockopt(socket.IPPROTO_TCP, TCP_INFO, size)
    return int.from_bytes(info[_TCP_INFO_UNACKED:size], sys.byteorder)
