"""Writes a line into the log of access for each request, when its answer begins.

A line has the path, and of the query only the names: filters and searches hold values. It has no
header and nothing of a body. Strangers get only so many lines, so that they cannot push others out.
"""

import asyncio
import re
from http import HTTPStatus
from itertools import islice
from typing import Final
from urllib.parse import unquote_plus

from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from twinledger.core.ledger.untrusted import shortened
from twinledger.portal import access_log
from twinledger.portal.web.connections import client_address, network_of
from twinledger.portal.web.limits import TokenBucket
from twinledger.portal.web.principals import principal_in
from twinledger.portal.web.settings import Settings

REFUSALS_OF_AN_ADDRESS: Final = (20, 60.0)
"""The refusals that get a line at once, and the seconds after which one more does."""
REFUSALS_OF_ALL: Final = (200, 30.0)
SUMMARY_S = 60.0
"""How long refusals without a line of their own are counted for a common one."""

_UNLOGGED: Final = re.compile(
    r"/(_nicegui.*|socket\.io/|favicon\.ico|healthz|readyz|metrics)", re.DOTALL
)
"""Static files, the socket of a page that was logged, and probes."""
_NAME: Final = re.compile(r"[\w./-]{1,64}")
_PARAMETERS_MAX: Final = 20
_TEXT_MAX: Final = 300


class RequestLog:
    """Stands outside the guard, so that it sees refusals too."""

    def __init__(self, app: ASGIApp, settings: Settings) -> None:
        self.app, self._on_loopback = app, settings.host.is_loopback
        self._of_address = TokenBucket(*REFUSALS_OF_AN_ADDRESS)
        self._of_all = TokenBucket(*REFUSALS_OF_ALL)
        self._omitted = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one request or websocket."""
        if scope["type"] == "lifespan" or not access_log.is_on():
            await self.app(scope, receive, send)
            return
        access_log.note(scope, address=client_address(HTTPConnection(scope), self._on_loopback))
        is_logged = False

        async def log_and_send(message: Message) -> None:
            nonlocal is_logged
            if not is_logged:
                is_logged = True
                self._log(scope, message)
            await send(message)

        try:
            await self.app(scope, receive, log_and_send)
        finally:
            if not is_logged:  # its sender has left, but a write may have taken effect
                self._log(scope, {})

    def _log(self, scope: Scope, start: Message) -> None:
        notes = dict(access_log.notes_in(scope))
        principal = principal_in(scope)
        is_closed = start.get("type") == "websocket.close"
        status = HTTPStatus.FORBIDDEN.value if is_closed else start.get("status")
        is_error = (status or 0) >= HTTPStatus.BAD_REQUEST
        action = notes.pop("action", None)
        is_stranger = principal is None and action is None
        if is_error and (is_stranger or status == HTTPStatus.TOO_MANY_REQUESTS):
            action = "refused"
            if not self._has_turn(access_log.address_in(scope)):
                return
        elif action is None and (is_stranger or _UNLOGGED.fullmatch(scope["path"])):
            return
        who = {"account": principal.account, "identity": principal.identity} if principal else {}
        fields = who | _request_fields(scope) | notes | {"status": status}
        access_log.record(str(action or _action(scope, start)), **fields)

    def _has_turn(self, address: str | None) -> bool:
        network = network_of(address) if address else ""
        if not (self._of_address.wait_s(network) or self._of_all.wait_s(None)):
            self._of_address.take(network)
            self._of_all.take(None)
            return True
        if not self._omitted:
            asyncio.get_running_loop().call_later(SUMMARY_S, self._summarise)
        self._omitted += 1
        return False

    def _summarise(self) -> None:
        access_log.record("refused", omitted=self._omitted)
        self._omitted = 0


def _action(scope: Scope, start: Message) -> str:
    if scope.get("method", "GET") not in ("GET", "HEAD"):
        return "write"
    for name, value in start.get("headers", ()):
        if name == b"content-disposition":
            return "export"
        if name == b"content-type" and value.startswith(b"text/event-stream"):
            return "stream"
    return "read"


def _request_fields(scope: Scope) -> dict[str, object]:
    twins = [twin] if (twin := scope.get("path_params", {}).get("twin")) else []
    names = dict[str, None]()
    for pair in filter(None, scope["query_string"].decode("latin-1").split("&")):
        name, equals, value = map(unquote_plus, pair.partition("="))
        # Of `?flow>5` or a bare search word, the name would be the value.
        names[name if equals and _NAME.fullmatch(name) else "?"] = None
        if name == "twin" and value:
            twins.append(value)
    return {
        "method": shortened(scope.get("method", "GET"), _TEXT_MAX),
        "path": shortened(scope["path"], _TEXT_MAX),
        "parameters": [*islice(names, _PARAMETERS_MAX)] or None,
        "twins": access_log.listed_twins(twins) if principal_in(scope) else None,
    }
