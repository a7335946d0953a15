"""A minimal HTTP server for metrics and probes, whose cost is bounded whatever its callers do.

Prometheus' own server starts a thread for each connection, and accepts them as fast as they come.
"""

import asyncio
import logging
import socket
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError

CONNECTIONS_MAX: Final = 32
"""A further connection ends the oldest, so that silent ones cannot keep a probe out."""
_ACCEPT_EVERY_S: Final = 0.01
_REQUEST_S: Final = 10.0
_REQUEST_BYTES_MAX: Final = 8192
_READS_MAX: Final = 16
"""A request that arrives in more pieces is dropped: each piece costs a turn of the event loop."""

logger = logging.getLogger(__name__)


class Answer(NamedTuple):
    """A response."""

    status: HTTPStatus
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


Handler = Callable[[str], Awaitable[Answer]]
"""Returns the answer for a path."""


def listening_socket(host: str, port: int, setting: str) -> socket.socket:
    """Listens at an address; raises CONFIG_INVALID, naming the setting, if that fails."""
    try:
        family, *_, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        is_dual = address[0] == "::" and socket.has_dualstack_ipv6()
        listener = socket.create_server(address, family=family, dualstack_ipv6=is_dual)
    except (OSError, OverflowError, UnicodeError) as error:
        reason = getattr(error, "strerror", error)
        raise LedgerError(Code.CONFIG_INVALID, f"{setting}: {reason}") from error
    listener.setblocking(False)
    return listener


async def serve(listener: socket.socket, handler: Handler) -> None:
    """Answers one request on each connection, until it is cancelled."""
    loop = asyncio.get_running_loop()
    calls = deque[asyncio.Task[None]]()
    async with asyncio.TaskGroup() as group:
        while True:
            with suppress(OSError):  # the caller has left, or no file can be opened now
                connection, _ = await loop.sock_accept(listener)
                calls = deque(call for call in calls if not call.done())
                if len(calls) >= CONNECTIONS_MAX:
                    calls.popleft().cancel()
                calls.append(group.create_task(_converse(connection, handler)))
                calls[-1].add_done_callback(lambda _, own=connection: own.close())  # type: ignore[misc]
            await asyncio.sleep(_ACCEPT_EVERY_S)


async def _converse(connection: socket.socket, handler: Handler) -> None:
    with suppress(OSError):  # the caller has left or is too slow: TimeoutError is an OSError
        async with asyncio.timeout(_REQUEST_S):
            request = await _read_request(connection)
            method, _, rest = request.partition(" ")
            answer = await _answer(method, rest.partition(" ")[0].partition("?")[0], handler)
            head = (
                f"HTTP/1.0 {answer.status.value} {answer.status.phrase}\r\n"
                f"Content-Type: {answer.content_type}\r\nContent-Length: {len(answer.body)}\r\n"
                "Allow: GET, HEAD\r\nX-Content-Type-Options: nosniff\r\n\r\n"
            )
            body = b"" if method == "HEAD" else answer.body
            await asyncio.get_running_loop().sock_sendall(connection, head.encode() + body)


async def _read_request(connection: socket.socket) -> str:
    """Reads a request's headers, and returns its first line; nothing if they do not end."""
    loop = asyncio.get_running_loop()
    request = b""
    for _ in range(_READS_MAX):
        piece = await loop.sock_recv(connection, _REQUEST_BYTES_MAX - len(request))
        request += piece
        if b"\r\n\r\n" in request:
            return request.partition(b"\r\n")[0].decode("latin-1")
        if not piece or not request[:1].isalpha():  # such as a TLS handshake
            break
    return ""


async def _answer(method: str, path: str, handler: Handler) -> Answer:
    if not path:
        return Answer(HTTPStatus.BAD_REQUEST, b"This port speaks plain HTTP.\n")
    if method not in ("GET", "HEAD"):
        return Answer(HTTPStatus.METHOD_NOT_ALLOWED, b"Use GET.\n")
    try:
        return await handler(path)
    except Exception:
        logger.exception("a probe or scrape failed")
        return Answer(HTTPStatus.INTERNAL_SERVER_ERROR, b"See the log.\n")
