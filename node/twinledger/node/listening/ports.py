"""Opens listening ports. Nothing else in the node does: here it is decided who may connect.

The credentials of a gRPC server never change. gRPC (1.85.1) accepts new ones for a running server,
but frees the previous ones while handshakes of other connections still use them, and the process
dies. So when a port needs other credentials, a new server takes it over:

1. The new server listens beside the previous one (SO_REUSEPORT), and soon the kernel gives it every
   new connection.
2. When the previous one has accepted those that had begun, its listening socket is shut down. That
   server keeps its connections and goes on answering calls: `stop` would cancel those that are just
   arriving.
3. Previous servers are stopped when there are too many. Whoever is connected then connects again.

gRPC counts connections and calls for each server. `ConnectionWatch` and `Intake` count them for the
port, whichever server has them.
"""

import asyncio
import ctypes
import socket
import struct
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final, NamedTuple, Protocol, Self

import grpc

from twinledger.credentials.certificates import to_pem
from twinledger.credentials.channels import ANSWER_BYTES_MAX, Credential
from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.calls.intake import MAX_OPEN_CALLS
from twinledger.node.listening.connections import Port, listening_sockets

_MAX_CALLS: Final = 2 * MAX_OPEN_CALLS
"""Where gRPC itself refuses, without a word; our own gate closes long before."""

_OPTIONS: Final = (
    ("grpc.max_send_message_length", ANSWER_BYTES_MAX),
    # What nobody reads stays with the client. gRPC would raise how much it gathers for each call
    # with the connection's speed, to many MiB.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.max_metadata_size", 16 << 10),
    # A client that lost power sends no FIN: without a ping its streams would be open for ever.
    ("grpc.keepalive_time_ms", 60_000),
    ("grpc.keepalive_timeout_ms", 20_000),
    # Clients ping quiet streams every 20 s; gRPC's default would hang up on them.
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    # Who floods is named by it (`channelz`).
    ("grpc.enable_channelz", 1),
    # Whoever connects has this long to say who it is.
    ("grpc.server_handshake_timeout_ms", 10_000),
)

SERVERS_MAX: Final = 16
"""Of one port, those included that were replaced. A peer that connects stays connected for as many
changes, however fast a hostile member makes them."""

SETTLE_S = 1.0
"""How long a connection may take to come about: a round trip, also of a node that is far away."""
_SETTLE_TRIES: Final = 20

_SO_ATTACH_REUSEPORT_CBPF: Final = 51
"""Of Linux; Python does not name it."""
_RETURN_SECOND: Final = struct.pack("=HBBI", 0x06, 0, 0, 1)
"""BPF_RET | BPF_K, 1: of the sockets that listen at an address, the second. Without one, any."""
_TCP_INFO_UNACKED: Final = 24
"""Of a listening socket: how many connections wait to be accepted."""


class Tls(NamedTuple):
    """What a server presents in TLS handshakes, and which clients it accepts."""

    pairs: list[tuple[bytes, bytes]]
    """Private keys and certificates (PEM), the first unless a client asks for another's name."""
    roots: bytes | None = None
    """The certificates (PEM) of which each client must present one; None accepts every client."""

    @classmethod
    def of(cls, own: Sequence[Credential], roots: bytes | None = None) -> Self:
        """TLS with these keys and certificates."""
        return cls([(each.key, to_pem(each.certificate)) for each in own], roots)


def new_server(
    message_bytes: int,
    unread_bytes: int,
    calls: int,
    connections: int,
    handlers: "Sequence[grpc.GenericRpcHandler[Any, Any]]",
    *,
    takes_over: bool,
) -> grpc.aio.Server:
    """Return a gRPC server without a port yet.

    Args:
        message_bytes: The largest message that it accepts; gRPC refuses others by their headers.
        unread_bytes: How much it takes of each call before anybody reads it. A stream gets no
            further than this in each round trip.
        calls: How many each connection may have open.
        connections: How many each host that it listens at holds. What comes beyond is closed at
            once, before a handshake.
        handlers: Answer the calls.
        takes_over: Whether a server of this process may listen at the same address. Without it
            nobody may: two nodes must never share a port by accident.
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
    """Makes a server for one port."""

    def __call__(self, *, takes_over: bool) -> grpc.aio.Server:
        """Return a server without a port yet."""


class ServedPort:
    """A listening port, with one server after another."""

    def __init__(
        self,
        port: Port,
        address: str,
        server: "NewServer",
        tls: Callable[[], Tls | None],
        grace_s: float,
    ) -> None:
        """Nothing listens yet.

        Args:
            port: Where connections arrive.
            address: The same as host:port.
            server: Makes a server for it, as `new_server` does.
            tls: Returns what the port is to use now; None where nothing is encrypted.
            grace_s: How long calls may go on when their server stops.
        """
        self.port = port
        self._address, self._new_server, self._wanted = address, server, tls
        self._grace_s = grace_s
        self._tls: Tls | None = None
        self._servers: list[grpc.aio.Server] = []
        """The newest, which listens, is the last."""

    async def open(self) -> None:
        """Start to listen.

        Raises:
            LedgerError: ADDRESS_IN_USE.
        """
        wanted = self._wanted()
        await self._serve(wanted, takes_over=False)
        self._tls = wanted

    async def update(self) -> None:
        """Have a new server take over if the port is to use other credentials than it does.

        Raises:
            LedgerError: ADDRESS_IN_USE; the previous server goes on.
            OSError: no more files can be opened, or the previous server still listens.
        """
        wanted = self._wanted()
        if wanted == self._tls:
            return
        with ExitStack() as duplicates:
            previous = await self._listening()
            for each in previous:
                duplicates.enter_context(each)
                each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            await self._serve(wanted, takes_over=True)
            for each in previous:
                # A kernel that cannot do this gives some to the previous server until it is shut
                # down; whoever it had not accepted then connects again.
                with suppress(OSError):
                    leave_to_next(each)
            await _all_accepted(previous)
            for each in previous:
                each.shutdown(socket.SHUT_RDWR)
        # Not before the previous server is out of use: what fails until then is done again.
        self._tls = wanted
        while len(self._servers) > SERVERS_MAX:
            # If a `stop` is cancelled after its grace, every later one raises CancelledError, and
            # `close` would end the node's shutdown before its stores are closed.
            await asyncio.shield(self._servers[0].stop(self._grace_s))
            del self._servers[0]

    async def _listening(self) -> list[socket.socket]:
        """Duplicates of the sockets that listen here, looked up in a thread: there may be many."""
        looking = asyncio.create_task(asyncio.to_thread(listening_sockets, self.port))
        try:
            return await asyncio.shield(looking)
        except asyncio.CancelledError:
            # The thread cannot be cancelled, and nobody else would close what it finds.
            for each in await looking:
                each.close()
            raise

    async def close(self) -> None:
        """Stop all servers."""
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
    """Open a server's port; without TLS it speaks plaintext.

    Raises:
        LedgerError: ADDRESS_IN_USE.
    """
    try:
        if tls is None:
            bound = server.add_insecure_port(address)
        else:
            credentials = grpc.ssl_server_credentials(
                tls.pairs, tls.roots, require_client_auth=tls.roots is not None
            )
            bound = server.add_secure_port(address, credentials)
    except RuntimeError as error:
        raise LedgerError(Code.ADDRESS_IN_USE, f"{address}: {error}") from error
    if bound == 0:
        raise LedgerError(Code.ADDRESS_IN_USE, address)


def leave_to_next(listening: socket.socket) -> None:
    """Have the kernel give all new connections to the second socket that listens at the address."""
    program = ctypes.create_string_buffer(_RETURN_SECOND)
    # struct sock_fprog: how many instructions, and where they are.
    value = struct.pack("HP", 1, ctypes.addressof(program))
    listening.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_REUSEPORT_CBPF, value)


async def _all_accepted(listening: Sequence[socket.socket]) -> None:
    """Wait until nobody waits to be accepted, but not for ever: a server may be out of files."""
    for _ in range(_SETTLE_TRIES):
        await asyncio.sleep(SETTLE_S)
        if not any(_waiting(each) for each in listening):
            return


def _waiting(listening: socket.socket) -> int:
    size = _TCP_INFO_UNACKED + 4
    info = listening.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)
    return int.from_bytes(info[_TCP_INFO_UNACKED:size], sys.byteorder)
