"""The one gate that every request and every websocket passes before it reaches a route."""

import asyncio
import logging
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final
from urllib.parse import unquote

from fastapi import FastAPI
from starlette.requests import ClientDisconnect, HTTPConnection, Request
from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import access_log
from twinledger.portal.signing.signer import Signer
from twinledger.portal.web import entrance, headers, origins, pages
from twinledger.portal.web.admission import Admission
from twinledger.portal.web.errors import answer_errors, error_response
from twinledger.portal.web.limits import TokenBucket
from twinledger.portal.web.principals import Principal, admit
from twinledger.portal.web.server import hang_up
from twinledger.portal.web.settings import API_PREFIX, Settings

REQUESTS_OF_AN_ACCOUNT: Final = (500, 0.01)
"""The requests that are allowed at once, and the seconds after which there is one more."""
OPEN_OF_AN_ACCOUNT_MAX: Final = 48
"""The most requests, streams and websockets of one login at a time."""
WRITES_OF_AN_ACCOUNT: Final = (2000, 0.0005)
OPEN_WRITES_OF_AN_ACCOUNT_MAX: Final = 128
"""The most open writes to the API of one login that signs. They are counted apart from reads."""
BODY: Final = (4 << 20, 30.0)
"""The most bytes in the body of a request, and the seconds in which they must arrive."""
STRANGERS_BODY: Final = (16 << 10, 5.0)
RECHECK_S: Final = 1.0
"""How often the principal of an open stream or websocket is checked again."""

logger = logging.getLogger(__name__)

_SLASHED_TWIN: Final = re.compile(rf"((?:{API_PREFIX})?/twins/)([^/?]*%2[Ff][^/?]*)([^?]*)")


class Guard:
    """Admits or refuses each request, and ends it when its principal may no longer look."""

    def __init__(
        self, app: ASGIApp, mirror: Mirror, settings: Settings, signer: Signer | None
    ) -> None:
        self.app = app
        self._mirror = mirror
        self._signer = signer
        self._admission = Admission(mirror, settings, signer)
        self._entrance = entrance.Entrance(self._admission, settings)
        self._requests = TokenBucket(*REQUESTS_OF_AN_ACCOUNT)
        self._writes = TokenBucket(*WRITES_OF_AN_ACCOUNT)
        self._messages = TokenBucket(*REQUESTS_OF_AN_ACCOUNT)
        self._open: Counter[tuple[str, bool]] = Counter()
        self._allowed_origins = settings.allowed_origins
        self._public_url = settings.public_url
        self._is_local = settings.is_local
        self._answer_with_cors = origins.with_cors(self._answer, settings.allowed_origins)
        pages.guard_messages()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one request or websocket."""
        if scope["type"] == "lifespan":
            await self.app(scope, receive, send)
            return
        if self._public_url:
            self._public_url.adopt(scope)
        if origins.is_allowed_call(scope, self._allowed_origins):
            # A session belongs to the explorer, but browsers send its cookie from other ports too.
            scope["headers"] = [
                (name, value) for name, value in scope["headers"] if name != b"cookie"
            ]
            await self._answer_with_cors(scope, receive, send)
        else:
            await self._answer(scope, receive, send)

    async def _answer(self, scope: Scope, receive: Receive, send: Send) -> None:
        answer = _Answer(scope, receive, send)
        try:
            await self._handle(scope, receive, answer)
        except ClientDisconnect:
            return
        except LedgerError as error:
            await answer.fail(error)
        except Exception:
            logger.exception("a request for %s failed", excerpt(scope["path"]))
            await answer.fail(LedgerError(Code.INTERNAL, "see the mirror's log"))

    async def _handle(self, scope: Scope, receive: Receive, answer: "_Answer") -> None:
        request = HTTPConnection(scope)
        if not self._admission.demands_login:
            origins.require_local(request)
        if not origins.is_allowed_call(scope, self._allowed_origins):
            origins.require_same_origin(request)
        if (scope.get("method"), scope["path"]) in entrance.OPEN_REQUESTS:
            form = Request(scope, _bounded_body(request, receive, *STRANGERS_BODY))
            response = await self._entrance.answer(form)
            await response(scope, receive, answer.send)
            return
        try:
            principal = await self._admission.identify(request)
        except LedgerError:
            if self._is_local and _is_probe_without_header(request):
                response = await self._readiness()
            elif _is_browser_without_header(request):
                response = entrance.to_login(Request(scope))
            else:
                raise
            await response(scope, receive, answer.send)
            return
        pages.require_own_socket(request, principal)
        check = partial(self._admission.check, principal)
        admit(scope, principal, self._mirror, check, self._signer)
        pages.tell_prefix(request)
        if scope["type"] == "http":
            _escape_slashed_twin(scope)
            receive = _bounded_body(request, receive, *BODY)
        else:
            receive = partial(self._paced, receive, principal)
        with self._counted(scope, principal), self._watched(scope, principal):
            try:
                if origins.is_for_api(scope) and scope["method"] == "HEAD":
                    await self.app({**scope, "method": "GET"}, receive, answer.send_headers_only)
                else:
                    await self.app(scope, receive, answer.send)
            finally:
                pages.drop_surplus(scope, principal)

    async def _readiness(self) -> Response:
        """Answers a stranger's /readyz. An error has no detail, which may name the database."""
        try:
            await self._mirror.require_ready()
        except LedgerError as error:
            raise LedgerError(error.code) from None
        return PlainTextResponse("ok\n")

    @contextmanager
    def _counted(self, scope: Scope, principal: Principal) -> Iterator[None]:
        """Counts a request for its account, or raises LOGIN_OVER_LIMIT."""
        if principal.credential is None:  # the mirror's owner has no limits
            yield
            return
        account = principal.account
        signs = principal.may_sign and self._signer is not None
        is_write = signs and origins.is_for_api(scope) and scope["method"] not in ("GET", "HEAD")
        if is_write:
            bucket, open_max = self._writes, OPEN_WRITES_OF_AN_ACCOUNT_MAX
            _, interval_s = WRITES_OF_AN_ACCOUNT
            counted, held_open = "writes", "writes"
        else:
            bucket, open_max = self._requests, OPEN_OF_AN_ACCOUNT_MAX
            _, interval_s = REQUESTS_OF_AN_ACCOUNT
            counted, held_open = "requests", "pages, streams and requests"
        if wait_s := bucket.wait_s(account):
            detail = f"more than {1 / interval_s:g} {counted} a second"
            raise LedgerError(Code.LOGIN_OVER_LIMIT, detail, int(wait_s * 1e6))
        if self._open[account, is_write] >= open_max:
            raise LedgerError(Code.LOGIN_OVER_LIMIT, f"it has {open_max} {held_open} open")
        bucket.take(account)
        self._open[account, is_write] += 1
        try:
            yield
        finally:
            self._open -= Counter([(account, is_write)])

    @contextmanager
    def _watched(self, scope: Scope, principal: Principal) -> Iterator[None]:
        """Hangs up if a request's principal loses the right to it."""
        watching: list[asyncio.TimerHandle | asyncio.Task[None]] = []

        def watch() -> None:  # most requests end sooner, and need no task
            watching.append(asyncio.create_task(self._watch(scope, principal)))

        watching.append(asyncio.get_running_loop().call_later(RECHECK_S, watch))
        try:
            yield
        finally:
            watching[-1].cancel()

    async def _watch(self, scope: Scope, principal: Principal) -> None:
        try:
            while True:
                await self._admission.confirm(principal)
                await asyncio.sleep(RECHECK_S)
        except LedgerError as error:
            logger.info("ended an open request of %s: %s", principal.account, error.summary)
        except Exception:
            logger.exception("ended an open request of %s, as it is unchecked", principal.account)
        hang_up(scope)

    async def _paced(self, receive: Receive, principal: Principal) -> Message:
        """Returns a websocket's next message, no sooner than the account's rate allows."""
        message = await receive()
        wait_s = self._messages.wait_s(principal.account)
        self._messages.take(principal.account)
        await asyncio.sleep(wait_s)
        return message


class _Answer:
    """The answer to one request. It adds the headers, and knows whether it has begun."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._scope = scope
        self._receive = receive
        self._send = send
        self._begun = False

    async def send(self, message: Message) -> None:
        """Sends a part of the answer."""
        self._begun = True
        if message["type"] == "http.response.start":
            headers.secure(message, HTTPConnection(self._scope))
        await self._send(message)

    async def send_headers_only(self, start: Message) -> None:
        """Sends an answer without its body, and stops the route before it streams one."""
        await self.send(start)
        await self.send({"type": "http.response.body"})
        raise ClientDisconnect

    async def fail(self, error: LedgerError) -> None:
        """Reports an error. An answer that has begun is cut off, so that it cannot look whole."""
        access_log.note(self._scope, code=error.code)
        if self._begun:
            logger.warning("cut off the answer to %s: %s", excerpt(self._scope["path"]), error.code)
            hang_up(self._scope)
        elif self._scope["type"] == "http":
            response = error_response(error, self._scope["path"])
            await response(self._scope, self._receive, self.send)
        else:
            await self._send({"type": "websocket.close"})  # before its acceptance that means 403


def _is_probe_without_header(request: HTTPConnection) -> bool:
    """Returns whether somebody without credentials asks if the mirror is ready."""
    is_probe = request.scope["path"] == "/readyz" and request.scope.get("method") in ("GET", "HEAD")
    return is_probe and "authorization" not in request.headers


def _is_browser_without_header(request: HTTPConnection) -> bool:
    """Returns whether a person wants a page, and did not try HTTP's own authentication."""
    wants_page = "text/html" in request.headers.get("accept", "")
    is_get = request.scope.get("method") == "GET"
    return is_get and wants_page and "authorization" not in request.headers


def _escape_slashed_twin(scope: Scope) -> None:
    """Puts a twin's id in place of a name with %2F, which routes would take for a separator."""
    if parts := _SLASHED_TWIN.match(scope["raw_path"].decode("latin-1")):
        before, name, after = map(unquote, parts.groups())
        scope["path"] = before + escape_twin_id(name) + after


def _bounded_body(
    request: HTTPConnection, receive: Receive, bytes_max: int, timeout_seconds: float
) -> Receive:
    """Returns a `receive` that raises TOO_LARGE or REQUEST_TIMEOUT beyond the limits."""
    too_large = LedgerError(Code.TOO_LARGE, f"a body has at most {bytes_max} bytes")
    if int(request.headers.get("content-length", "0")) > bytes_max:
        raise too_large
    received = 0
    deadline_s = None
    complete = False

    async def bounded() -> Message:
        nonlocal received, deadline_s, complete
        if complete:
            return await receive()  # a stream waits here for its client to leave
        deadline_s = deadline_s or asyncio.get_running_loop().time() + timeout_seconds
        try:
            async with asyncio.timeout_at(deadline_s):
                message = await receive()
        except TimeoutError:
            raise LedgerError(
                Code.REQUEST_TIMEOUT, f"its body took over {timeout_seconds:g} s"
            ) from None
        received += len(message.get("body", b""))
        if received > bytes_max:
            raise too_large
        complete = not message.get("more_body")
        return message

    return bounded


def guarded_application(
    mirror: Mirror, settings: Settings, signer: Signer | None = None
) -> FastAPI:
    """Returns an application in which every route, also one added later, is behind the guard."""
    # FastAPI's own pages of documentation load their scripts from the internet.
    app = FastAPI(
        title="twinledger mirror",
        version="1",
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
    )
    answer_errors(app)
    app.add_middleware(Guard, mirror=mirror, settings=settings, signer=signer)
    return app
