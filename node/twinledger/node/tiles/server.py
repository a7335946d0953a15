"""The port that serves tiles. Only a node with tiles imports this, as it loads an HTTP server."""

import asyncio
import logging
import ssl
from collections.abc import Callable, Sequence
from typing import Any, Final

from hypercorn.asyncio import serve
from hypercorn.config import Config, Sockets

from twinledger.credentials.channels import Credential
from twinledger.node.calls.authentication import Authenticator
from twinledger.node.tiles.answers import Tiles
from twinledger.node.tiles.application import application
from twinledger.node.tiles.listener import Listener, listen

Credentials = Callable[[], Sequence[Credential]]
"""Returns the credentials that this node presents now, the newest first."""

_REQUESTS_OF_A_CONNECTION: Final = 10_000
_IDLE_S: Final = 20
_HANDSHAKE_S: Final = 10
_GRACE_S: Final = 0.5
_HEADERS_MAX: Final = 8 << 10

_log = logging.getLogger("twinledger.node.tiles")
_log.setLevel(logging.WARNING)


class TileServer:
    """The HTTP server of tiles. It listens from `open` until `run` is cancelled."""

    def __init__(
        self,
        address: str,
        tiles: Tiles,
        authenticator: Authenticator,
        credentials: Credentials | None,
        most_connections: int,
    ) -> None:
        """Prepares the server. `credentials` is None if nothing is encrypted."""
        self._address, self._most_connections = address, most_connections
        self._application: Any = application(tiles, authenticator)
        self._credentials = credentials
        self._listener: Listener | None = None

    def open(self) -> None:
        """Opens the port.

        Raises:
            LedgerError: ADDRESS_IN_USE.
        """
        self._listener = listen(self._address, self._most_connections)

    async def run(self) -> None:
        """Serves until cancelled."""
        stop = asyncio.Event()
        listener = self._listener or listen(self._address, self._most_connections)
        config = _Config(listener, self._credentials)
        serving = asyncio.create_task(
            serve(self._application, config, shutdown_trigger=stop.wait), name="tiles"
        )
        try:
            await asyncio.shield(serving)
        finally:
            stop.set()
            # From Python 3.12 on the server waits for every connection before its own grace period
            # begins, so one client that does not read could keep the node from stopping.
            await asyncio.wait([serving], timeout=_GRACE_S)
            listener.disconnect_all()
            await serving

    def close(self) -> None:
        """Closes the port, unless `run` has already done so."""
        if self._listener is not None:
            self._listener.close()


class _Config(Config):
    """Hypercorn's settings for one port that is already open, with the node's credentials."""

    def __init__(self, listener: Listener, credentials: Credentials | None) -> None:
        super().__init__()
        self._listener, self._credentials = listener, credentials
        self.accesslog, self.errorlog = None, _log
        self.alpn_protocols = ["http/1.1"]
        self.include_server_header = False
        self.h11_max_incomplete_size = _HEADERS_MAX
        self.keep_alive_max_requests = _REQUESTS_OF_A_CONNECTION
        self.keep_alive_timeout = _IDLE_S
        self.read_timeout = _IDLE_S
        self.ssl_handshake_timeout = _HANDSHAKE_S
        self.graceful_timeout = _GRACE_S

    @property
    def ssl_enabled(self) -> bool:
        return self._credentials is not None

    def create_sockets(self) -> Sockets:
        mine: list[Any] = [self._listener]
        return Sockets(mine, [], []) if self.ssl_enabled else Sockets([], mine, [])

    def create_ssl_context(self) -> ssl.SSLContext | None:
        return None if self._credentials is None else rotating_context(self._credentials)


def rotating_context(credentials: Credentials) -> ssl.SSLContext:
    """Returns a TLS context that presents the node's current certificate at each handshake."""
    current = list[Any]()

    def choose(
        connection: ssl.SSLObject | ssl.SSLSocket, _name: str | None, _first: ssl.SSLContext
    ) -> None:
        connection.context = newest()

    def newest() -> ssl.SSLContext:
        credential = credentials()[0]
        if not current or current[0] != credential:
            current[:] = [credential, _context(credential)]
        newest_context: ssl.SSLContext = current[1]
        return newest_context

    context = _context(credentials()[0])
    context.sni_callback = choose
    return context


def _context(credential: Credential) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    credential.load_into(context)
    return context
