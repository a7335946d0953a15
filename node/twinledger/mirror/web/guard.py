"""The one gate that every request and every websocket passes."""

from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Receive, Scope, Send
from twinledger.mirror.reading.mirror import Mirror

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.web import origins
from twinledger.mirror.web.errors import error_response
from twinledger.mirror.web.settings import Settings
from twinledger.mirror.web.visitors import Visitor, admit


class Guard:
    """Admits or refuses each request."""

    def __init__(self, app: ASGIApp, mirror: Mirror, settings: Settings) -> None:
        self.app, self._mirror, self._settings = app, mirror, settings

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one request."""
        if scope["type"] != "lifespan":
            try:
                origins.require_same_origin(HTTPConnection(scope))
                if self._settings.demands_login:
                    raise LedgerError(Code.LOGIN_REQUIRED)  # noqa: TRY301
                origins.require_local(HTTPConnection(scope))
            except LedgerError as error:
                await error_response(error)(scope, receive, send)
                return
            admit(scope, Visitor(self._mirror.follower.identity), self._mirror)
        await self.app(scope, receive, send)
