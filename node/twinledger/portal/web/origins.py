"""Refuses requests that a page of another site makes the principal's browser send.

The one exception is a page of an origin that the operator has allowed, when it calls REST or AAS.
"""

import re
from typing import Final

from starlette.middleware.cors import CORSMiddleware
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Scope

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.public_url import is_loopback_name, public_url_of
from twinledger.portal.web.settings import AAS_PREFIX, API_PREFIX

_HOST: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9.-]+))(?::[0-9]{1,5})?")
_PROXY_HEADERS: Final = ("forwarded", "x-forwarded-", "x-real-ip", "via")


def is_for_api(scope: Scope) -> bool:
    """Returns whether a request is for the REST API. A websocket never is."""
    return scope["type"] == "http" and f"{scope['path']}/".startswith(f"{API_PREFIX}/")


def is_allowed_call(scope: Scope, allowed: tuple[str, ...]) -> bool:
    """Returns whether a page of an allowed origin calls REST or AAS."""
    is_for_aas = scope["type"] == "http" and scope["path"].startswith(AAS_PREFIX)
    origin = HTTPConnection(scope).headers.get("origin")
    return (is_for_api(scope) or is_for_aas) and origin in allowed


def with_cors(app: ASGIApp, allowed: tuple[str, ...]) -> ASGIApp:
    """Returns an application that answers preflights, and lets allowed pages read its answers.

    It allows no credentials, so a page never reads with a password that the browser remembers.
    """
    return CORSMiddleware(
        app,
        allow_origins=allowed,
        allow_methods=("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"),
        allow_headers=(
            *("Authorization", "Idempotency-Key", "If-Match", "If-Range"),
            *("Last-Event-ID", "Range"),
        ),
        expose_headers=("*",),
    )


def require_same_origin(request: HTTPConnection) -> None:
    """Raises CROSS_SITE unless a program, the user or one of the mirror's pages sent the request.

    Another site may link to the mirror: it cannot read the page, and no GET changes anything.
    Another port of the same host counts as another site.
    """
    headers = request.headers
    origin = headers.get("origin")  # the only sign on a websocket, and in old browsers
    if origin is not None and origin.lower() not in _own_origins(request):
        public = public_url_of(request)
        raise LedgerError(Code.CROSS_SITE, f"the mirror's address is {public}/" if public else "")
    if headers.get("sec-fetch-site", "none") in ("none", "same-origin"):
        return
    if request.scope.get("method") != "GET" or headers.get("sec-fetch-dest") != "document":
        raise LedgerError(Code.CROSS_SITE)


def require_local(request: HTTPConnection) -> None:
    """Raises NOT_LOCAL unless the request was addressed to this machine, and came directly.

    A site can point its own name at 127.0.0.1 (DNS rebinding). Its requests then are same-origin
    for the browser, and only the header Host gives them away.
    """
    if not _is_loopback(request.headers.get("host", "")):
        raise LedgerError(Code.NOT_LOCAL, "this request names another host")
    # By default nginx adds no header, and shows itself only by speaking HTTP/1.0.
    is_old = request.scope.get("http_version") == "1.0"
    if is_old or any(name.startswith(_PROXY_HEADERS) for name in request.headers):
        raise LedgerError(Code.NOT_LOCAL, "this request seems to come through a proxy")


def is_encrypted(request: HTTPConnection) -> bool:
    """Returns whether the principal uses TLS, to the mirror or to a proxy in front of it."""
    forwarded = request.headers.get("x-forwarded-proto") in ("https", "wss")
    return forwarded or request.scope["scheme"] in ("https", "wss")


def _own_origins(request: HTTPConnection) -> list[str]:
    host = request.headers.get("host", "").lower()
    return [f"https://{host}"] if is_encrypted(request) else [f"https://{host}", f"http://{host}"]


def _is_loopback(host_header: str) -> bool:
    parts = _HOST.fullmatch(host_header.lower())
    return parts is not None and is_loopback_name(parts[1] or parts[2])
