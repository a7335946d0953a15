"""The only addresses that answer without a login: /login, /logout and /healthz.

They are no routes of the application, so a request without a login never reaches that.
"""

import html
import logging
import re
from http import HTTPStatus
from importlib.resources import files
from string import Template
from typing import Final
from urllib.parse import parse_qsl, quote

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from twinledger.ledger.errors import LedgerError
from twinledger.mirror.web import errors
from twinledger.mirror.web.admission import Admission, cookie_name
from twinledger.mirror.web.origins import is_encrypted
from twinledger.mirror.web.passwords import browser_mark
from twinledger.mirror.web.public_url import prefix_of
from twinledger.mirror.web.sessions import key_of

OPEN_REQUESTS: Final = frozenset(
    {("GET", "/login"), ("POST", "/login"), ("POST", "/logout")}
    | {("GET", "/healthz"), ("HEAD", "/healthz")}  # many uptime checks send HEAD
)
_OWN_TARGET: Final = re.compile(r"/(?!/)[!-\[\]-~]{0,2000}")
"""A path of this site. Browsers read a backslash as a slash and skip tabs, so neither may occur."""
_STEP_UP: Final = re.compile(r"/(\.|%2e){2}(/|#|$)", re.IGNORECASE)
"""With `..` a target could leave the mirror's sub-path."""
_MARK_LIFETIME_S: Final = 365 * 86_400
_PAGE: Final = Template(files(__package__).joinpath("login.html").read_text(encoding="utf-8"))

logger = logging.getLogger(__name__)


async def answer(request: Request, admission: Admission) -> Response:
    """Answers one of `OPEN_REQUESTS`."""
    if request.scope["path"] == "/healthz":
        return PlainTextResponse("ok\n")
    if not admission.demands_login:
        return RedirectResponse("/", HTTPStatus.SEE_OTHER)
    if request.method == "GET":
        return _form(request, request.query_params.get("next", ""))
    if request.scope["path"] == "/login":
        return await _log_in(request, admission)
    _end_session(request, admission)
    response = RedirectResponse("/login", HTTPStatus.SEE_OTHER)
    set_cookie(request, response, "session", "", lifetime_s=0)
    return response


def to_login(request: Request) -> Response:
    """Returns the answer that sends a browser to the form, and from there back."""
    path = request.scope["raw_path"].partition(b"?")[0]
    target = path + b"?" + query if (query := request.scope["query_string"]) else path
    url = "/login" if target == b"/" else f"/login?next={quote(target)}"
    return RedirectResponse(url, HTTPStatus.SEE_OTHER)


async def _log_in(request: Request, admission: Admission) -> Response:
    fields = dict(parse_qsl((await request.body()).decode(errors="replace")))
    name, target = fields.get("name", "").strip(), fields.get("next", "")
    try:
        login = await admission.log_in(request, name, fields.get("password", ""))
    except LedgerError as error:
        return _form(request, target, name, error)
    logger.info("%s has logged in as %s", login.name, login.identity)
    _end_session(request, admission)
    response = RedirectResponse(own_target(target), HTTPStatus.SEE_OTHER)
    set_cookie(request, response, "session", admission.sessions.start(login))
    set_cookie(request, response, "browser", browser_mark(login), _MARK_LIFETIME_S)
    return response


def _end_session(request: Request, admission: Admission) -> None:
    admission.sessions.end(key_of(request.cookies.get(cookie_name(request, "session"), "")))


def set_cookie(
    request: Request, response: Response, purpose: str, value: str, lifetime_s: int | None = None
) -> None:
    """Sets one of this mirror's cookies, which no script can read."""
    # Lax and not Strict, so that a link from a dashboard opens without another login.
    name, secure = cookie_name(request, purpose), is_encrypted(request)
    path = prefix_of(request) or "/"
    response.set_cookie(
        name, value, lifetime_s, path=path, secure=secure, httponly=True, samesite="lax"
    )


def own_target(target: str) -> str:
    """Returns a path of this mirror as it is, and for any other address the first page."""
    is_own = _OWN_TARGET.fullmatch(target) and not _STEP_UP.search(target.partition("?")[0])
    return target if is_own else "/"


def _form(
    request: Request, target: str, name: str = "", error: LedgerError | None = None
) -> Response:
    status, headers, problem = HTTPStatus.OK, {}, ""
    if error is not None:
        status, headers = errors.status_of(error), errors.retry_header(error)
        message, next_step = html.escape(error.message), html.escape(error.next_step)
        problem = f'<p id="problem" role="alert"><b>{message}</b> {next_step}</p>'
    page = _PAGE.substitute(
        prefix=prefix_of(request),
        problem=problem,
        next=html.escape(own_target(target)),
        name=html.escape(name),
        name_focus="" if name else "autofocus",
        password_focus='autofocus aria-describedby="problem"' if name else "",
    )
    # 401 needs a challenge, at which a browser would open its own dialog.
    return HTMLResponse(
        page, HTTPStatus.FORBIDDEN if status is HTTPStatus.UNAUTHORIZED else status, headers
    )
