"""Opens the mirror's port and serves an application on it, with uvicorn."""

import asyncio
import errno
import logging
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from ipaddress import IPv6Address
from typing import Final, Self

import uvicorn
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web import logins, tls
from twinledger.portal.web.connections import IDLE_S, Listener
from twinledger.portal.web.settings import Settings
from twinledger.portal.web.sso.configuration import check_at_start

SEND_S: Final = 30.0
"""How long a client may refuse to take the next part of an answer."""
_HEADER_BYTES_MAX: Final = 32 << 10
_MESSAGE_BYTES_MAX: Final = 1 << 20
_BACKLOG: Final = 128
_GRACE_S: Final = 0.5
_SWEEP_S: Final = 1.0
_HANG_UP: Final = "twinledger.hang_up"


class Port:
    """An open port. Connections wait until it is served. Leaving `with` closes it."""

    def __init__(self, settings: Settings) -> None:
        """Opens the port.

        Raises:
            LedgerError: ADDRESS_IN_USE, CONFIG_INVALID, TLS_UNUSABLE, KEY_EXPOSED,
                IDENTITY_SHARED, or MIRROR_EXPOSED if it is for others, who have no login.
        """
        accounts = (
            logins.read(settings.logins) if settings.demands_login and settings.logins else {}
        )
        if settings.sso:
            check_at_start(settings.sso, accounts.values())
        if settings.demands_login and not (accounts or settings.sso or settings.is_local):
            detail = "it has no login yet, which --sign and --public-url demand on 127.0.0.1 too"
            raise LedgerError(Code.MIRROR_EXPOSED, detail)
        self.tls = None
        host = settings.host
        self._name = socket.gethostname() if host.is_unspecified else str(host)
        if settings.certificate and settings.key:
            self.tls = tls.server_context(settings.certificate, settings.key)
            self._name = tls.certified_name(settings.certificate, self._name, host.is_loopback)
        self.listener = _listen(settings)
        self.number: int = self.listener.getsockname()[1]

    @property
    def url(self) -> str:
        """The address to open in a browser, without a slash at its end."""
        name = f"[{self._name}]" if ":" in self._name else self._name
        return f"{'https' if self.tls else 'http'}://{name}:{self.number}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.listener.close()


async def serve(app: ASGIApp, port: Port) -> None:
    """Serves until it is cancelled, and then ends open streams. It handles no signals.

    The event loop must be asyncio's own: uvloop would pass by the limits on connections.
    """
    server = _Server(_configuration(app, port))
    serving = asyncio.create_task(server.serve([port.listener]), name="web")
    try:
        while not serving.done():
            await asyncio.wait([serving], timeout=_SWEEP_S)
            port.listener.end_idle()
    finally:
        server.should_exit = True
        while not serving.done():
            await asyncio.wait([serving], timeout=_GRACE_S)
            port.listener.end_all()
        await serving


def hang_up(scope: Scope) -> None:
    """Ends the connection of a request. For its route it is as if the client had left."""
    scope[_HANG_UP]()


class _Server(uvicorn.Server):
    """Leaves signals and the exit status to the program."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        try:
            await super().startup(sockets)
        except SystemExit:
            raise LedgerError(Code.INTERNAL, "the web server did not start; see the log") from None


def _configuration(app: ASGIApp, port: Port) -> uvicorn.Config:
    configuration = uvicorn.Config(
        _SendTimeouts(app, port.listener),
        http="h11",  # the other parser has no limit on the size of a header
        h11_max_incomplete_event_size=_HEADER_BYTES_MAX,
        ws_max_size=_MESSAGE_BYTES_MAX,
        interface="asgi3",
        lifespan="on",
        backlog=_BACKLOG,
        timeout_keep_alive=int(IDLE_S),
        timeout_graceful_shutdown=5,
        proxy_headers=False,
        server_header=False,
        access_log=False,
        log_config=None,
        log_level=logging.ERROR,  # it warns of every malformed request, so strangers could flood
    )
    configuration.load()
    configuration.ssl = port.tls
    return configuration


class _SendTimeouts:
    """Tells the listener which connections are in use, and ends those that do not read."""

    def __init__(self, app: ASGIApp, listener: Listener) -> None:
        self.app, self._listener = app, listener

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        peer = scope.get("client") or ("", 0)
        scope[_HANG_UP] = partial(self._listener.end, peer)

        async def send_in_time(message: Message) -> None:
            timer = asyncio.get_running_loop().call_later(SEND_S, hang_up, scope)
            try:
                await send(message)
            finally:
                timer.cancel()

        with self._listener.answering(peer):
            await self.app(scope, receive, send_in_time)


def _listen(settings: Settings) -> Listener:
    listener = Listener(
        socket.AF_INET6 if isinstance(settings.host, IPv6Address) else socket.AF_INET
    )
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((str(settings.host), settings.port))
        listener.listen(_BACKLOG)
    except OSError as error:
        listener.close()
        if error.errno == errno.EADDRINUSE:
            raise LedgerError(Code.ADDRESS_IN_USE, settings.address) from None
        detail = f"nothing can listen on {settings.address}: {error.strerror}"
        raise LedgerError(Code.CONFIG_INVALID, detail) from None
    return listener
