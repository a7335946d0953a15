"""The HTTP application: authentication, responses and errors.

A caller presents a read token for `TILES_METHOD` as `Authorization: Bearer`, in base64url. The
token is checked like that of any call. An unauthenticated caller learns nothing, not even which
paths exist.
"""

import asyncio
import binascii
import logging
from base64 import urlsafe_b64decode
from typing import Final

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from twinledger.ledger.catalogue import CATALOGUE
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.read_token import METADATA_KEY, TILES_METHOD, TOKEN_BYTES_MAX
from twinledger.node.calls.authentication import Authenticator
from twinledger.node.calls.intake import Gate
from twinledger.node.calls.methods import Audience
from twinledger.node.tiles.answers import Answer, Tiles

MAX_REQUESTS: Final = 32
"""The most requests being answered at once. Further ones are asked to retry later."""
_AUDIENCE: Final = Audience.LEDGER_READERS
"""The tree's entries are block headers, so its audience is that of GetBlock."""
_SCHEME: Final = "bearer "
_HEADER_MAX: Final = len(_SCHEME) + 4 * (TOKEN_BYTES_MAX // 3 + 1)

_STATUSES: Final = {
    "UNAUTHENTICATED": 401,
    "PERMISSION_DENIED": 403,
    "NOT_FOUND": 404,
    "RESOURCE_EXHAUSTED": 503,
    "UNAVAILABLE": 503,
    "FAILED_PRECONDITION": 503,
}
"""The HTTP status for an error's gRPC status. Any other error is a fault of the node."""

logger = logging.getLogger(__name__)


def application(tiles: Tiles, authenticator: Authenticator, gate: Gate | None = None) -> Starlette:
    """Returns the application. Every path needs authentication."""
    limit = gate or Gate(MAX_REQUESTS)

    async def answer(request: Request) -> Response:
        try:
            with limit:
                authenticator.enter(TILES_METHOD, _AUDIENCE, _token(request))
                content = await asyncio.to_thread(tiles.answer, request.path_params["path"])
        except LedgerError as error:
            return _refusal(error)
        except Exception:
            logger.exception("a tile could not be served", extra={"path": request.url.path})
            return _refusal(LedgerError(Code.INTERNAL, "see the node's log"))
        return _response(content)

    return Starlette(routes=[Route("/{path:path}", answer, methods=["GET"])])


def _token(request: Request) -> list[tuple[str, bytes]]:
    """Returns the token of a request, in the form of gRPC metadata."""
    headers = request.headers.getlist("authorization")
    if not headers:
        return []
    text = headers[0]
    if len(headers) > 1 or len(text) > _HEADER_MAX or not text.lower().startswith(_SCHEME):
        raise LedgerError(Code.TOKEN_REFUSED, "it is not one bearer token")
    raw = text[len(_SCHEME) :].strip().rstrip("=")
    try:
        return [(METADATA_KEY, urlsafe_b64decode(raw + "=" * (-len(raw) % 4)))]
    except (binascii.Error, ValueError):
        raise LedgerError(Code.TOKEN_REFUSED, "it is not base64url") from None


def _response(answer: Answer) -> Response:
    """Returns the response. The caller may cache it, but a shared cache must not."""
    caching = "private, max-age=31536000, immutable" if answer.immutable else "private, no-cache"
    headers = {"Cache-Control": caching, "Content-Type": answer.media_type}
    return Response(answer.content, headers=headers)


def _refusal(error: LedgerError) -> Response:
    """Returns an error response with three lines: the code, the message and the next step."""
    status = 429 if error.code is Code.RATE_LIMITED else _STATUSES.get(_status_of(error), 500)
    if error.code is Code.NOT_CERTIFIED:
        status = 404
    headers = {"Cache-Control": "no-store"}
    if status == 401:  # noqa: PLR2004 - HTTP's own number
        headers["WWW-Authenticate"] = "Bearer"
    if error.retry_after_us:
        headers["Retry-After"] = str(-(-error.retry_after_us // 1_000_000))
    text = f"{error.code}\n{error.message}\n{error.next_step}\n"
    return Response(text, status, headers, "text/plain; charset=utf-8")


def _status_of(error: LedgerError) -> str:
    return CATALOGUE[error.code].status
