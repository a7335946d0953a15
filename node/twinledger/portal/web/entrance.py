"""The only addresses that need no login: /login and below, /logout, /healthz and /verifier.html.

They are no routes of the application, so a request without a login never reaches that. The guard
itself answers /readyz for a stranger, on a mirror that serves only its own machine.
"""

import html
import logging
import re
from http import HTTPStatus
from importlib.resources import files
from string import Template
from typing import Final
from urllib.parse import parse_qsl, quote, urlencode

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal import access_log
from twinledger.portal.web import errors, verifier_page
from twinledger.portal.web.admission import Admission, cookie_name
from twinledger.portal.web.limits import TokenBucket
from twinledger.portal.web.origins import is_encrypted
from twinledger.portal.web.passwords import browser_mark
from twinledger.portal.web.principals import SSO_PREFIX, Principal
from twinledger.portal.web.public_url import prefix_of
from twinledger.portal.web.sessions import key_of
from twinledger.portal.web.settings import SSO_PATH, SSO_RETURN_PATH, Settings
from twinledger.portal.web.sso.configuration import Configuration
from twinledger.portal.web.sso.flow import TRIP_S, Flow, target_of

OPEN_REQUESTS: Final = frozenset(
    {("GET", "/login"), ("POST", "/login"), ("POST", "/logout")}
    | {("GET", SSO_PATH), ("GET", SSO_RETURN_PATH)}
    | {("GET", "/healthz"), ("HEAD", "/healthz")}  # many uptime checks send HEAD
    | {("GET", verifier_page.PATH), ("HEAD", verifier_page.PATH)}
)
VERIFIERS_OF_AN_ADDRESS: Final = (30, 0.5)
"""The downloads that are allowed at once, and the seconds after which there is one more."""
_OWN_TARGET: Final = re.compile(r"/(?!/)[!-\[\]-~]{0,2000}")
"""A path of this site. Browsers read a backslash as a slash and skip tabs, so neither may occur."""
_STEP_UP: Final = re.compile(r"/(\.|%2e){2}(/|#|$)", re.IGNORECASE)
"""With `..` a target could leave the mirror's sub-path."""
_MARK_LIFETIME_S: Final = 365 * 86_400
_TICKET: Final = "sso"
_LEFT: Final = "left"
"""A browser with this cookie has logged out or was refused. The provider must then ask who it is,
or the next user of a shared tablet would get in as the last."""
_PAGE: Final = Template(files(__package__).joinpath("login.html").read_text(encoding="utf-8"))

logger = logging.getLogger(__name__)


class Entrance:
    """Answers `OPEN_REQUESTS`."""

    def __init__(self, admission: Admission, settings: Settings) -> None:
        self._admission = admission
        self._verifiers = TokenBucket(*VERIFIERS_OF_AN_ADDRESS)
        self._flow = Flow(f"{settings.public_url}{SSO_RETURN_PATH}") if settings.sso else None

    async def answer(self, request: Request) -> Response:
        """Answers one of them."""
        path = request.scope["path"]
        if path == "/healthz":
            return PlainTextResponse("ok\n")
        if path == verifier_page.PATH:
            return self._verifier(request)
        return await self._answer_about_login(request, path)

    async def _answer_about_login(self, request: Request, path: str) -> Response:
        target = own_target(request.query_params.get("next", ""))
        if not self._admission.demands_login:
            return RedirectResponse(target, HTTPStatus.SEE_OTHER)
        if path == "/logout":
            return self._log_out(request)
        if request.method == "POST":
            return await self._log_in(request)
        if self._flow and path != "/login":
            step = self._go_to_provider if path == SSO_PATH else self._come_from_provider
            return await step(request, self._flow)
        if "token" in request.query_params:
            return self._follow_link(request, target)
        is_refused = request.query_params.get("link") == "refused"
        error = LedgerError(Code.LINK_REFUSED) if is_refused else None
        return self._form(request, target, error=error)

    def _follow_link(self, request: Request, target: str) -> Response:
        """Logs a devnet's owner in. It always redirects, so that no page's address has a token."""
        if self._admission.is_owners_token(request.query_params["token"]):
            return self._start_session(request, self._admission.owner(request), target)
        query = urlencode({"link": "refused", "next": target})
        return RedirectResponse(f"/login?{query}", HTTPStatus.SEE_OTHER)

    def _verifier(self, request: Request) -> Response:
        address = self._admission.address_of(request)
        if wait_s := self._verifiers.wait_s(address):
            detail = f"{address} asks for the verifier too often"
            raise LedgerError(Code.OVERLOADED, detail, int(wait_s * 1e6))
        self._verifiers.take(address)
        return verifier_page.response(request.headers)

    async def _log_in(self, request: Request) -> Response:
        fields = dict(parse_qsl((await request.body()).decode(errors="replace")))
        name = fields.get("name", "").strip()
        target = fields.get("next", "")
        try:
            login = await self._admission.log_in(request, name, fields.get("password", ""))
        except LedgerError as error:
            return self._form(request, target, name, error)
        response = self._start_session(request, Principal.of(login), target)
        set_cookie(request, response, "browser", browser_mark(login), _MARK_LIFETIME_S)
        return response

    async def _go_to_provider(self, request: Request, flow: Flow) -> Response:
        target = own_target(request.query_params.get("next", ""))
        address = self._admission.address_of(request)
        ask_again = bool(_cookie(request, _LEFT))
        try:
            url, ticket = await flow.begin(self._sso(), address, target, ask_again=ask_again)
        except LedgerError as error:
            return self._form(request, target, error=error)
        response = RedirectResponse(url, HTTPStatus.SEE_OTHER)
        set_cookie(request, response, _TICKET, ticket, TRIP_S)
        return response

    async def _come_from_provider(self, request: Request, flow: Flow) -> Response:
        ticket = _cookie(request, _TICKET)
        address = self._admission.address_of(request)
        try:
            configuration = self._sso()
            person = await flow.finish(configuration, address, ticket, request.query_params)
            access_log.note(request.scope, account=SSO_PREFIX + person.name)
            login = await self._admission.sign_on(configuration, person)
        except LedgerError as error:
            response = self._form(request, target_of(ticket), error=error)
            if error.code is Code.SSO_NOT_MAPPED:
                logger.warning("refused a single sign-on from %s: %s", address, error.detail)
                set_cookie(request, response, _LEFT, "yes", _MARK_LIFETIME_S)
            return response
        response = self._start_session(request, Principal.of(login), target_of(ticket))
        for purpose in (_TICKET, _LEFT):
            set_cookie(request, response, purpose, "", lifetime_s=0)
        return response

    def _sso(self) -> Configuration:
        if (configuration := self._admission.sso.get()) is None:
            raise LedgerError(Code.SSO_UNAVAILABLE)
        return configuration

    def _start_session(self, request: Request, who: Principal, target: str) -> Response:
        logger.info("%s has logged in as %s", who.login or "the devnet's owner", who.identity)
        access_log.note(request.scope, action="login", account=who.account, identity=who.identity)
        self._admission.sessions.end(key_of(_cookie(request, "session")))
        response = RedirectResponse(own_target(target), HTTPStatus.SEE_OTHER)
        set_cookie(request, response, "session", self._admission.sessions.start(who))
        return response

    def _log_out(self, request: Request) -> Response:
        session = key_of(_cookie(request, "session"))
        if who := self._admission.sessions.use(session):
            access_log.note(
                request.scope, action="logout", account=who.account, identity=who.identity
            )
        self._admission.sessions.end(session)
        response = RedirectResponse("/login", HTTPStatus.SEE_OTHER)
        set_cookie(request, response, "session", "", lifetime_s=0)
        if self._flow:
            set_cookie(request, response, _LEFT, "yes", _MARK_LIFETIME_S)
        return response

    def _form(
        self, request: Request, target: str, name: str = "", error: LedgerError | None = None
    ) -> Response:
        status = HTTPStatus.OK
        headers = {}
        problem = ""
        button = ""
        if error is not None:
            access_log.note(request.scope, code=error.code)
            status = errors.status_of(error)
            headers = errors.retry_header(error)
            message = html.escape(error.message)
            next_step = html.escape(error.next_step)
            problem = f'<p id="problem" role="alert"><b>{message}</b> {next_step}</p>'
        if sso := self._admission.sso.get():
            # A link, because the page's policy lets no form lead to another site.
            start = f"{prefix_of(request)}{SSO_PATH}?next={quote(own_target(target))}"
            button = f'<a id="sso" href="{start}">Log in with {html.escape(sso.label)}</a>'
        has_passwords = self._admission.has_passwords()
        page = _PAGE.substitute(
            prefix=prefix_of(request),
            introduction=self._introduction(has_form=has_passwords or sso is not None),
            problem=problem,
            sso=button,
            passwords="" if has_passwords else "hidden",
            footer="" if has_passwords or sso else "hidden",
            next=html.escape(own_target(target)),
            name=html.escape(name),
            name_focus="" if name or sso else "autofocus",
            password_focus='autofocus aria-describedby="problem"' if name else "",
        )
        # 401 needs a challenge, at which a browser would open its own dialog.
        return HTMLResponse(
            page, HTTPStatus.FORBIDDEN if status is HTTPStatus.UNAUTHORIZED else status, headers
        )

    def _introduction(self, *, has_form: bool) -> str:
        """Returns the HTML that says how to get in. It names no folder: strangers read it."""
        if self._admission.has_owner:
            return (
                "<p>This is a trial ledger. Open the link that was printed when it started."
                " This command prints the link again, with the ledger's folder for DEVNET:</p>"
                f"<code>{Step.SHOW_DEVNET.command()}</code>"
            )
        if has_form:
            return "<p>Your login decides which twins you see.</p>"
        return (
            "<p>Nobody has a password for this mirror yet. Its operator adds a login with this"
            f" command, and you then reload this page:</p><code>{Step.ADD_LOGIN.command()}</code>"
        )


def to_login(request: Request) -> Response:
    """Returns the answer that sends a browser to the form, and from there back."""
    path = request.scope["raw_path"].partition(b"?")[0]
    target = path + b"?" + query if (query := request.scope["query_string"]) else path
    url = "/login" if target == b"/" else f"/login?next={quote(target)}"
    return RedirectResponse(url, HTTPStatus.SEE_OTHER)


def _cookie(request: Request, purpose: str) -> str:
    return request.cookies.get(cookie_name(request, purpose), "")


def set_cookie(
    request: Request, response: Response, purpose: str, value: str, lifetime_s: int | None = None
) -> None:
    """Sets one of this mirror's cookies, which no script can read."""
    # Lax and not Strict, so that a link from a dashboard opens without another login.
    name = cookie_name(request, purpose)
    secure = is_encrypted(request)
    path = prefix_of(request) or "/"
    response.set_cookie(
        name, value, lifetime_s, path=path, secure=secure, httponly=True, samesite="lax"
    )


def own_target(target: str) -> str:
    """Returns a path of this mirror as it is, and for any other address the first page."""
    is_own = _OWN_TARGET.fullmatch(target) and not _STEP_UP.search(target.partition("?")[0])
    return target if is_own else "/"
