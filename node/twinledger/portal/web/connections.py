"""The listening socket, with limits on the number of connections and on how long they may idle.

The HTTP server waits for ever for a TLS handshake or a header that trickles in. So here every
connection counts as idle while no request of it is being answered. An idle connection is closed
after a while, and sooner if a new one needs its room: silent connections keep nobody out.
"""

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import IPv6Address, IPv6Network, ip_address
from typing import Any, Final

from starlette.requests import HTTPConnection

CONNECTIONS_MAX: Final = 512
CONNECTIONS_OF_AN_ADDRESS_MAX: Final = 128
IDLE_S: Final = 15.0
"""The time for the TLS handshake and the header of a request, and between two requests."""
_LOOPBACK: Final = "loopback"

Peer = tuple[str, int]


def network_of(address: str) -> str:
    """Returns what counts as one address. With IPv6 everybody has a whole /64 network."""
    parsed = ip_address(address)
    if isinstance(parsed, IPv6Address):
        return str(parsed.ipv4_mapped or IPv6Network((int(parsed), 64), strict=False))
    return str(parsed)


def client_address(request: HTTPConnection, on_loopback: bool) -> str | None:
    """Returns a request's address, if it has one. Only on loopback is a proxy's word believed."""
    address = request.client.host if request.client else ""
    if on_loopback and (forwarded := request.headers.getlist("x-forwarded-for")):
        address = forwarded[-1].rpartition(",")[2].strip()  # the part that the proxy added
    try:
        return str(ip_address(address.partition("%")[0]))  # an IPv6 zone may be any text
    except ValueError:
        return None


class _Connection(socket.socket):
    """An accepted connection that leaves its listener's table when it is closed."""

    def __init__(
        self, accepted: socket.socket, peer: Peer, table: "dict[Peer, _Connection]"
    ) -> None:
        super().__init__(accepted.family, accepted.type, accepted.proto, fileno=accepted.detach())
        self.network = _LOOPBACK if ip_address(peer[0]).is_loopback else network_of(peer[0])
        self.requests = 0
        self.idle_since_s = time.monotonic()
        self._peer, self._table = peer, table
        table[peer] = self

    def end(self) -> None:
        """Ends the connection, so that whoever reads or writes it notices and closes it."""
        self._leave()
        with suppress(OSError):  # the client has disconnected already
            self.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Closes the connection. Closing twice is harmless."""
        self._leave()
        super().close()

    def _leave(self) -> None:
        if self._table.get(self._peer) is self:
            del self._table[self._peer]


class Listener(socket.socket):
    """A listening socket that knows its open connections. Used by the event loop only."""

    def __init__(self, family: int) -> None:
        # asyncio switches Nagle's delay off only on sockets that name their protocol.
        super().__init__(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        self._open: dict[Peer, _Connection] = {}

    def accept(self) -> tuple[socket.socket, Any]:
        """Accepts a connection. If there is no room, closes it and raises BlockingIOError."""
        accepted, address = super().accept()
        new = _Connection(accepted, address[:2], self._open)
        rivals = [
            connection for connection in self._open.values() if connection.network == new.network
        ]
        # Through a proxy everybody comes from loopback.
        if new.network == _LOOPBACK or len(rivals) <= CONNECTIONS_OF_AN_ADDRESS_MAX:
            if len(self._open) <= CONNECTIONS_MAX:
                return new, address
            rivals = list(self._open.values())
        oldest = min(
            (rival for rival in rivals if not rival.requests), key=lambda c: c.idle_since_s
        )
        if oldest is new:
            new.close()
            raise BlockingIOError
        oldest.end()
        return new, address

    @contextmanager
    def answering(self, peer: Peer) -> Iterator[None]:
        """Keeps a peer's connection open while a request of it is answered."""
        connection = self._open.get(peer)
        if connection is None:
            yield
            return
        connection.requests += 1
        try:
            yield
        finally:
            connection.requests -= 1
            connection.idle_since_s = time.monotonic()

    def end(self, peer: Peer) -> None:
        """Ends a peer's connection, if it is still open."""
        if connection := self._open.get(peer):
            connection.end()

    def end_idle(self) -> None:
        """Ends the connections that have been idle for too long."""
        for connection in list(self._open.values()):
            if not connection.requests and time.monotonic() - connection.idle_since_s > IDLE_S:
                connection.end()

    def end_all(self) -> None:
        """Ends every connection."""
        for connection in list(self._open.values()):
            connection.end()
