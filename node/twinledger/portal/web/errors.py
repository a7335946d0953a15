"""Turns every failure into one kind of answer: a status, and JSON with code, message and next step.

A route only raises `LedgerError`. The status follows from the error's entry in the catalogue.
Below /aas the same three stand in the `Result` that clients of that standard expect.
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final

from fastapi import FastAPI
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.requests import HTTPConnection
from starlette.responses import JSONResponse, Response
from starlette.routing import Match

from twinledger.core.ledger.catalogue import CATALOGUE, entry
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.portal import access_log
from twinledger.portal.web.origins import is_for_api
from twinledger.portal.web.settings import AAS_PREFIX, API_PREFIX

_BY_GRPC_STATUS: Final = {
    entry.INVALID: HTTPStatus.BAD_REQUEST,
    entry.RANGE: HTTPStatus.BAD_REQUEST,
    entry.UNKNOWN_CALLER: HTTPStatus.UNAUTHORIZED,
    entry.DENIED: HTTPStatus.FORBIDDEN,
    entry.MISSING: HTTPStatus.NOT_FOUND,
    entry.STATE: HTTPStatus.CONFLICT,
    entry.EXISTS: HTTPStatus.CONFLICT,
    entry.FULL: HTTPStatus.SERVICE_UNAVAILABLE,
    entry.DOWN: HTTPStatus.SERVICE_UNAVAILABLE,
    "DEADLINE_EXCEEDED": HTTPStatus.GATEWAY_TIMEOUT,
    entry.LOST: HTTPStatus.INTERNAL_SERVER_ERROR,
    entry.INTERNAL: HTTPStatus.INTERNAL_SERVER_ERROR,
}
_BY_CODE: Final = {
    Code.ALLOWANCE_USED: HTTPStatus.TOO_MANY_REQUESTS,
    Code.RATE_LIMITED: HTTPStatus.TOO_MANY_REQUESTS,
    Code.LOGIN_THROTTLED: HTTPStatus.TOO_MANY_REQUESTS,
    Code.LOGIN_OVER_LIMIT: HTTPStatus.TOO_MANY_REQUESTS,
    Code.TOO_LARGE: HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
    Code.REQUEST_TIMEOUT: HTTPStatus.REQUEST_TIMEOUT,
    Code.PROPERTY_NOT_FOUND: HTTPStatus.NOT_FOUND,
    Code.IDEMPOTENCY_KEY_REUSED: HTTPStatus.UNPROCESSABLE_ENTITY,
    Code.PRUNED: HTTPStatus.GONE,
    Code.CURSOR_CUT_OFF: HTTPStatus.GONE,
    # These are about a transaction that was sent. With 401 a browser would ask for a password.
    Code.UNKNOWN_SIGNER: HTTPStatus.FORBIDDEN,
    Code.BAD_SIGNATURE: HTTPStatus.FORBIDDEN,
}
"""The errors for which HTTP has a more exact status than gRPC."""
_CHALLENGE: Final = 'Basic realm="twinledger", charset="UTF-8"'
_PROBLEMS_MAX: Final = 5
_TEXT_MAX: Final = 2000

_logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class ErrorBody:
    """The body of every answer that reports an error.

    Attributes:
        code: The stable reason; docs/errors.md lists them all.
        message: A sentence that describes the error.
        next_step: A sentence that says what to do about it.
        fields: The particulars for a program, as docs/errors.md lists them; absent if none.
    """

    code: str
    message: str
    next_step: str
    fields: dict[str, str] = field(default_factory=dict, kw_only=True)


def status_of(error: LedgerError) -> HTTPStatus:
    """Returns the HTTP status of an error."""
    return _BY_CODE.get(error.code) or _BY_GRPC_STATUS[CATALOGUE[error.code].status]


def body_of(error: LedgerError) -> dict[str, Any]:
    """Returns an error as a JSON object; also for an error in the middle of a stream."""
    message = printable(error.message, _TEXT_MAX)
    body = {"code": error.code.value, "message": message, "next_step": error.next_step}
    fields = {name: printable(text, _TEXT_MAX) for name, text in error.fields.items()}
    return {**body, "fields": fields} if fields else body


def retry_header(error: LedgerError) -> dict[str, str]:
    """Returns the header Retry-After if waiting helps, and otherwise no header."""
    if not (error.retry_after_us or CATALOGUE[error.code].waiting_helps):
        return {}
    return {"Retry-After": str(max(1, -(-error.retry_after_us // 1_000_000)))}


def _body_at(path: str, error: LedgerError) -> object:
    body = body_of(error)
    if not path.startswith(AAS_PREFIX):
        return body
    texts = {"Error": body["message"], "Info": body["next_step"]}
    messages = [{"code": body["code"], "messageType": k, "text": text} for k, text in texts.items()]
    return {"messages": messages}


def error_response(error: LedgerError, path: str = "") -> Response:
    """Returns the answer that reports an error to a request for a path."""
    status = status_of(error)
    headers = retry_header(error)
    if status is HTTPStatus.UNAUTHORIZED:
        headers["WWW-Authenticate"] = _CHALLENGE
    return JSONResponse(_body_at(path, error), status, headers)


def answer_errors(app: FastAPI) -> None:
    """Makes an application report its own errors, and those of the framework, in the one form."""
    app.exception_handler(LedgerError)(_refused)
    app.exception_handler(RequestValidationError)(_invalid)
    app.exception_handler(HTTPException)(_not_routed)


async def _refused(request: HTTPConnection, error: LedgerError) -> Response:
    access_log.note(request.scope, code=error.code)
    if status_of(error) is HTTPStatus.INTERNAL_SERVER_ERROR:
        _logger.error("a request for %s failed: %s", excerpt(request.scope["path"]), error.code)
    return error_response(error, request.scope["path"])


async def _invalid(_request: HTTPConnection, error: RequestValidationError) -> Response:
    problems = [
        f"{'.'.join(map(str, problem['loc'][1:] or problem['loc']))}: {problem['msg']}"
        for problem in error.errors()[:_PROBLEMS_MAX]
    ]
    return error_response(LedgerError(Code.BAD_REQUEST, "; ".join(problems)))


async def _not_routed(request: HTTPConnection, error: HTTPException) -> Response:
    path = request.scope["path"]
    if isinstance(error.__cause__, LedgerError):  # FastAPI wraps what reading a body raises
        return error_response(error.__cause__, path)
    if error.status_code == HTTPStatus.NOT_FOUND:
        return error_response(LedgerError(Code.URL_NOT_FOUND), path)
    detail = error.detail
    headers = dict(error.headers or {})
    if error.status_code == HTTPStatus.METHOD_NOT_ALLOWED:
        detail = f"this address takes no {request.scope['method']}; {API_PREFIX} lists all routes"
        if is_for_api(request.scope):
            headers["Allow"] = ", ".join(_methods(request))
    body = _body_at(path, LedgerError(Code.BAD_REQUEST, detail))
    return JSONResponse(body, error.status_code, headers)


def _methods(request: HTTPConnection) -> Iterator[str]:
    """Yields the methods of all routes at an address. The framework names only the first's."""
    for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
        scope = {"type": "http", "method": method, "path": request.scope["path"], "headers": []}
        if any(route.matches({**scope})[0] is Match.FULL for route in request.app.routes):
            yield "GET, HEAD" if method == "GET" else method  # the guard answers HEAD
