"""The HTTP routes of the public server.

A wrong code is refused before any work, and with the very answer of a twin that has no page. Errors
have fixed texts, because their details may name the database, the node or a twin.
"""

import json
import logging
import math
import time
from functools import cache, lru_cache
from http import HTTPStatus
from importlib.resources import files
from ipaddress import ip_address
from typing import Final, NamedTuple

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Router
from starlette.types import ASGIApp, Receive, Scope, Send

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.public import addresses, document, page
from twinledger.portal.public.content import Blank
from twinledger.portal.public.editions import Edition, Editions
from twinledger.portal.public.settings import PublicSettings
from twinledger.portal.public.words import languages_of
from twinledger.portal.web import verifier_page
from twinledger.portal.web.bodies import HTML, Body, weight
from twinledger.portal.web.connections import client_address, network_of
from twinledger.portal.web.limits import Clock, TokenBucket

REQUESTS_PER_S: Final = 10
BURST: Final = 100
"""Of one address. Many phones can share one."""
_JSON: Final = "application/json"
_ALWAYS: Final = {
    "Cache-Control": "no-store",  # so that withdrawing takes effect
    "Content-Security-Policy": page.POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "Vary": "Accept, Accept-Encoding, Accept-Language",
    "X-Content-Type-Options": "nosniff",
    "X-Robots-Tag": "noindex, nofollow",
}
_FOR_ANY_SITE: Final = {"Access-Control-Allow-Origin": "*"}

_logger = logging.getLogger(__name__)


class _Refusal(NamedTuple):
    status: HTTPStatus
    code: Code
    message: str
    next_step: str


_NOT_FOUND: Final = _Refusal(
    HTTPStatus.NOT_FOUND,
    Code.URL_NOT_FOUND,
    "Nothing is published at this address",
    "Scan the label again. If this stays, its page was withdrawn: ask the product's owner.",
)
_TOO_MANY: Final = _Refusal(
    HTTPStatus.TOO_MANY_REQUESTS,
    Code.RATE_LIMITED,
    "Too many requests come from your network",
    "Try again in a few seconds.",
)
_UNAVAILABLE: Final = _Refusal(
    HTTPStatus.SERVICE_UNAVAILABLE,
    Code.OVERLOADED,
    "This site cannot answer right now",
    "Try again in a minute.",
)
_DIFFERS: Final = _Refusal(
    HTTPStatus.INTERNAL_SERVER_ERROR,
    Code.PROOF_DIFFERS,
    "The ledger does not confirm what this site shows",
    "Do not rely on this page, and tell its publisher.",
)
_READ_ONLY: Final = _Refusal(
    HTTPStatus.METHOD_NOT_ALLOWED, Code.BAD_REQUEST, "This site can only be read", "Use GET."
)


def application(editions: Editions, clock_s: Clock = time.monotonic) -> ASGIApp:
    """Returns the public server's application."""
    return Router(default=_Site(editions, clock_s), redirect_slashes=False)


class _Site:
    def __init__(self, editions: Editions, clock_s: Clock) -> None:
        self._editions = editions
        self._requests = TokenBucket(BURST, 1 / REQUESTS_PER_S, clock_s)
        self._log_turns = TokenBucket(1, 60.0)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await send({"type": "websocket.close"})
            return
        request = Request(scope)
        try:
            response = await self._answer(request)
        except Exception as error:  # noqa: BLE001 - uvicorn would log it for every request
            self._log(error)
            differs = isinstance(error, LedgerError) and error.code is Code.PROOF_DIFFERS
            response = _refuse(request, _DIFFERS if differs else _UNAVAILABLE, retry_s=5)
        await response(scope, receive, send)

    async def _answer(self, request: Request) -> Response:
        visitor = _visitor(request)
        if visitor and (wait_s := self._requests.wait_s(visitor)):
            return _refuse(request, _TOO_MANY, math.ceil(wait_s))
        self._requests.take(visitor)
        if request.method not in ("GET", "HEAD"):
            return _refuse(request, _READ_ONLY)
        return await self._route(request, visitor)

    async def _route(self, request: Request, visitor: str) -> Response:
        path = request.scope["path"]
        settings = self._editions.settings
        if settings is None:
            return _refuse(request, _NOT_FOUND)
        # A proxy may have taken the prefix off. The prefix may itself be /p.
        for candidate in (path.removeprefix(settings.prefix), path):
            if candidate == page.SCRIPT_PATH:
                return _script().cacheable_response(request.headers, _ALWAYS)
            if candidate == verifier_page.PATH:
                return _verifier(request)
            if candidate == "/livez":
                return Response("ok\n", headers=_ALWAYS, media_type="text/plain")
            twin, _, last = candidate.removeprefix(addresses.PREFIX).partition("/")
            code, dot, suffix = last.partition(".")
            twin_id = (
                settings.twin_at(twin, code) if candidate.startswith(addresses.PREFIX) else None
            )
            is_form = dot + suffix in ("", document.JSON_SUFFIX, document.PROOF_SUFFIX)
            if twin_id and is_form and (edition := await self._editions.current(twin_id, visitor)):
                return await self._product(request, edition, settings, visitor)
        return _refuse(request, _NOT_FOUND)

    async def _product(
        self, request: Request, edition: Edition | Blank, settings: PublicSettings, visitor: str
    ) -> Response:
        if isinstance(edition, Blank):
            return _blank(request, edition, settings)
        if request.scope["path"].endswith(document.PROOF_SUFFIX):
            token = request.query_params.get(document.TICKET_PARAMETER, "")
            proof = await self._editions.proof(edition, token, visitor)
            if edition.settings is not self._editions.settings:  # it may have been withdrawn
                return _refuse(request, _UNAVAILABLE, retry_s=1)
            name = edition.ticket.twin_id.replace(":", "-") + document.PROOF_SUFFIX
            headers = _FOR_ANY_SITE | {"Content-Disposition": f'attachment; filename="{name}"'}
            return _response(request, _proof_body(proof), headers)
        self._editions.prepare_proof(edition, visitor)
        languages = languages_of(request.headers.get("accept-language", ""))
        return _response(request, _rendered(edition, languages, _wants_json(request)), {})

    def _log(self, error: Exception) -> None:
        """Logs each kind of failure at most once a minute, since strangers can repeat it."""
        kind = error.code if isinstance(error, LedgerError) else type(error).__name__
        if not self._log_turns.wait_s(kind):
            self._log_turns.take(kind)
            reason = error.summary if isinstance(error, LedgerError) else repr(error)
            _logger.warning("a visitor got no answer: %s", reason)


def _visitor(request: Request) -> str:
    """Returns a request's network; empty behind a proxy that does not name it."""
    is_local = request.client is not None and ip_address(request.client.host).is_loopback
    address = client_address(request, on_loopback=is_local)
    return "" if address is None or ip_address(address).is_loopback else network_of(address)


def _wants_json(request: Request) -> bool:
    if request.scope["path"].endswith((document.JSON_SUFFIX, document.PROOF_SUFFIX)):
        return True
    accept = request.headers.get("accept", "")
    return weight(accept, _JSON) > weight(accept, "text/html")


def _response(request: Request, body: Body, headers: dict[str, str], status: int = 200) -> Response:
    headers = _ALWAYS | headers | (_FOR_ANY_SITE if body.media_type == _JSON else {})
    return body.response(request.headers, headers, status)


def _blank(request: Request, blank: Blank, settings: PublicSettings) -> Response:
    if request.scope["path"].endswith(document.PROOF_SUFFIX):  # it would name the owner
        return _refuse(request, _NOT_FOUND)
    if _wants_json(request):
        body = Body.of(_JSON, json.dumps(document.blank_document(blank, settings)).encode())
    else:
        body = Body.of(HTML, page.render_blank(blank).encode())
    return _response(request, body, {})


@lru_cache(maxsize=32)
def _rendered(edition: Edition, languages: tuple[str, ...], as_json: bool) -> Body:
    if as_json:
        return Body.of(_JSON, json.dumps(document.document(edition, languages)).encode())
    return Body.of(HTML, page.render(edition, languages).encode())


@lru_cache(maxsize=32)
def _proof_body(proof: bytes) -> Body:
    return Body.of("application/octet-stream", proof)


def _refuse(request: Request, refusal: _Refusal, retry_s: int = 0) -> Response:
    headers = {"Retry-After": str(retry_s)} if retry_s else {}
    if refusal is _READ_ONLY:
        headers["Allow"] = "GET, HEAD"
    return _response(request, _refusal_body(refusal, _wants_json(request)), headers, refusal.status)


@cache
def _refusal_body(refusal: _Refusal, as_json: bool) -> Body:
    _, code, message, next_step = refusal
    if as_json:
        fields = {"code": code.value, "message": message, "next_step": next_step}
        return Body.of(_JSON, json.dumps(fields).encode())
    return Body.of(HTML, page.notice(message, next_step).encode())


def _verifier(request: Request) -> Response:
    response = verifier_page.response(request.headers)
    for name, text in (_ALWAYS | {"Content-Security-Policy": verifier_page.policy()}).items():
        response.headers.setdefault(name, text)
    return response


@cache
def _script() -> Body:
    raw = files(__package__).joinpath(f"static{page.SCRIPT_PATH}").read_bytes()
    return Body.of("text/javascript; charset=utf-8", raw)
