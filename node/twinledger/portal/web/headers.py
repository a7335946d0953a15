"""The headers that tell a browser what an answer of the mirror may do, and how current it is."""

import re
from typing import Final

from starlette.datastructures import MutableHeaders
from starlette.requests import HTTPConnection
from starlette.types import Message

from twinledger.portal.web import verifier_page
from twinledger.portal.web.pages import is_page
from twinledger.portal.web.principals import mirror_of, principal_in
from twinledger.portal.web.public_url import prefixed

BEHIND_HEADER: Final = "Twinledger-Blocks-Behind"
_FILE_STEM_MAX: Final = 100
_NOTHING: Final = "default-src 'none'; base-uri 'none'; frame-ancestors 'none'"
_PLAIN_POLICY: Final = f"{_NOTHING}; style-src 'unsafe-inline'; img-src data:; form-action 'self'"
"""For everything but the explorer's pages: no script runs, and nothing is loaded."""
_EXPLORER_POLICY: Final = (
    # NiceGUI starts from inline scripts without a nonce, and Vue compiles its templates.
    f"{_NOTHING}; script-src 'self' 'unsafe-inline' 'unsafe-eval';"
    " style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; font-src 'self' data:;"
    " connect-src 'self'; form-action 'self'; frame-src 'self'"
)
PICTURES: Final = ("image/png", "image/jpeg", "image/gif", "image/webp", "image/avif")
"""The types of files that a browser may show, beside PDF. SVG can have scripts."""
PDF: Final = "application/pdf"
_PDF_POLICY: Final = "default-src 'none'; base-uri 'none'; frame-ancestors 'self'"
"""A twin's page shows a PDF in a frame. The browser's viewer runs outside the mirror's origin."""
_ALWAYS: Final = {
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "same-origin",  # with no-referrer the login form would have no Origin
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
}
_ALWAYS_ENCODED: Final = {name.lower().encode(): text.encode() for name, text in _ALWAYS.items()}


def secure(start: Message, request: HTTPConnection) -> None:
    """Adds the headers to the start of an answer. A route may set its own caching."""
    start["headers"] = [
        (name, value)
        for name, value in start.get("headers", ())
        if not name.lower().startswith(b"access-control-")  # NiceGUI's socket allows any origin
        and name.lower() not in _ALWAYS_ENCODED
    ] + [*_ALWAYS_ENCODED.items()]
    headers = MutableHeaders(scope=start)
    headers.setdefault("Cache-Control", "no-store")
    if principal_in(request.scope) is not None:
        progress = mirror_of(request).follower.progress
        if progress.lag and not progress.caught_up:
            headers[BEHIND_HEADER] = str(progress.lag)
    if "location" in headers:
        headers["Location"] = prefixed(request, headers["location"])
    if "www-authenticate" in headers and "sec-fetch-site" in request.headers:
        # At Basic a browser opens a dialog, and keeps the password where no logout reaches it.
        headers["WWW-Authenticate"] = "Bearer"
    policy = _EXPLORER_POLICY if is_page(request.scope) else _PLAIN_POLICY
    if request.scope["path"] == verifier_page.PATH:
        policy = verifier_page.policy()
    if headers.get("content-type") == PDF:
        policy, headers["X-Frame-Options"] = _PDF_POLICY, "SAMEORIGIN"
    headers["Content-Security-Policy"] = policy


def file_name(stem: str, suffix: str) -> str:
    """Returns a download's name that is safe in a header, a shell and any file system."""
    return f"{re.sub(r'[^A-Za-z0-9._-]+', '-', stem)[:_FILE_STEM_MAX]}.{suffix}"
