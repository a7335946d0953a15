"""The login in a real Chromium, and a page of another site that tries to use it."""

import pytest
from fastapi import FastAPI
from fastapi.responses import HTMLResponse
from playwright.sync_api import Page, expect

from tests.support.certificates.web_certificate import write_certificate
from tests.support.mirror.browser import DEADLINE_MS, chromium, settle, watched
from tests.support.mirror.served import PASSWORD, in_a_thread, serving
from tests.support.proofs.files import published_files
from tests.support.proofs.html_verifier import HtmlVerifier
from twinledger.core.ledger.errors import LedgerError
from twinledger.portal.web import logins, origins
from twinledger.portal.web.server import Port
from twinledger.portal.web.settings import Settings
from twinledger.system.files import html_verifier

__all__ = ["chromium"]

ATTACK = """async (mirror) => {
    const outcome = (start) => new Promise((done) =>
        start(() => done("got in"), () => done("refused")));
    const element = (tag, src) => outcome((onload, onerror) =>
        document.body.append(Object.assign(document.createElement(tag), {src, onload, onerror})));
    const socket = `${mirror}/_nicegui_ws/socket.io/?EIO=4&transport=`;
    const sent = (url, options) => outcome((good, bad) =>
        fetch(url, {credentials: "include", ...options}).then(good, bad));
    await element("iframe", `${mirror}/`);
    return [
        await sent(`${mirror}/api/probe/identity`),
        await sent(`${socket}polling`),
        await sent(`${mirror}/logout`, {method: "POST", mode: "no-cors"}),
        await element("script", `${mirror}/api/probe/identity`),
        await outcome((onmessage, onerror) => Object.assign(
            new WebSocket(`${socket.replace("https", "wss")}websocket`), {onmessage, onerror})),
    ];
}"""
OWN_PAGE = """async ([api, authorization]) => {
    const headers = {Authorization: authorization};
    const file = await fetch(`${api}/twins?format=csv`, {headers});
    const stream = await fetch(`${api}/events`, {headers: {...headers, "Last-Event-ID": "1"}});
    const posted = await fetch(`${api}/transactions`, {
        method: "POST", body: "[]", headers: {...headers, "Content-Type": "application/json"}});
    return [
        file.headers.has("Twinledger-Height"),
        new TextDecoder().decode((await stream.body.getReader().read()).value).split(":")[0],
        (await posted.json()).code,
        (await (await fetch(`${api}/twins`)).json()).code,
        await fetch(`${api}/twins`, {credentials: "include"}).catch(() => "refused"),
    ];
}"""


@pytest.fixture(scope="module")
def other_site(tmp_path_factory):
    """The address of an empty page on another port. Chromium lets no mocked page reach loopback."""
    site = FastAPI()
    site.get("/")(lambda: HTMLResponse("<body>"))
    settings = Settings("127.0.0.1:0", None, *write_certificate(tmp_path_factory.mktemp("site")))
    with Port(settings) as port:
        stop = in_a_thread(site, port)
        yield port.url
        stop()


@pytest.fixture(scope="module")
def served(tmp_path_factory, other_site):
    """A mirror that allows the other site to call its REST API, which must open nothing else."""
    with serving(tmp_path_factory.mktemp("mirror"), with_logins=True, origin=other_site) as served:
        yield served


def type_in(page: Page, field: str, *texts: str) -> None:
    """Fills in the form by keyboard alone, from the field that must have the focus."""
    expect(page.get_by_label(field)).to_be_focused()
    for text in texts:
        page.keyboard.type(text)
        page.keyboard.press("Enter" if text is texts[-1] else "Tab")


def test_a_person_logs_in_by_keyboard_and_out_and_no_other_site_can_use_the_login(
    served, other_site, chromium, monkeypatch
):
    name, context = served.new_login(), chromium.contexts[0]
    context.set_default_timeout(DEADLINE_MS)
    with context.new_page() as page:
        page.goto(f"{served.url}/no-such-page?at=now")
        type_in(page, "Name", name, "a wrong password")
        expect(page.get_by_role("alert")).to_contain_text("The name or the password is wrong")
        type_in(page, "Password", PASSWORD)
        page.wait_for_url(f"{served.url}/no-such-page?at=now")
        settle(page)
        expect(page.get_by_text(f"Logged in as {name}")).to_be_visible()
        assert page.evaluate("document.cookie.replace(/^twinledger-zone=[^;]*/, '')") == ""

        # Another port of the same host is the hardest case: the browser sends the cookie along.
        refused, require_same_origin = [], origins.require_same_origin

        def recorded(request):
            try:
                require_same_origin(request)
            except LedgerError:
                refused.append((request.scope["path"], len(request.cookies) > 1))
                raise

        monkeypatch.setattr(origins, "require_same_origin", recorded)
        with context.new_page() as evil:
            evil.goto(other_site)
            assert evil.evaluate(ATTACK, served.url) == ["refused"] * 5
        assert [with_cookie for _, with_cookie in refused] == [True] * 6

        page.get_by_role("button", name="Log out").click()
        page.wait_for_url(f"{served.url}/login")
        page.go_back()
        expect(page.get_by_role("heading", name="Log in")).to_be_visible()


@pytest.mark.full
def test_an_open_page_returns_to_the_form_when_its_login_is_removed(served, chromium):
    name = served.new_login()
    chromium.contexts[0].clear_cookies()
    with chromium.contexts[0].new_page() as page:
        page.set_default_timeout(DEADLINE_MS)
        page.goto(served.url)
        type_in(page, "Name", name, PASSWORD)
        page.wait_for_url(f"{served.url}/")
        settle(page)
        logins.remove(served.logins, name)
        expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_a_page_of_an_allowed_origin_calls_the_api_with_a_password_but_not_with_a_session(
    served, other_site, chromium
):
    name = served.new_login()
    with chromium.contexts[0].new_page() as page:
        page.goto(other_site)
        basic = "Basic " + page.evaluate("text => btoa(text)", f"{name}:{PASSWORD}")
        results = page.evaluate(OWN_PAGE, [f"{served.url}/api/v1", basic])
    assert results == [True, "event", "BAD_REQUEST", "LOGIN_REQUIRED", "refused"]
    session = served.log_in(name)
    assert served.get("/api/v1/twins", headers=session).ok
    assert served.get("/api/v1/twins", headers=session | {"Origin": other_site}).status_code == 401


@pytest.mark.full
def test_a_stranger_uses_the_mirrors_verifier_and_saves_it(served, chromium):
    chromium.contexts[0].clear_cookies()
    with watched(chromium.contexts[0].new_page()) as page:
        verifier = HtmlVerifier(page, f"{served.url}/verifier.html")
        with page.expect_download() as saved:
            page.get_by_role("link", name="Save this page").click()
        assert saved.value.path().read_bytes() == html_verifier.read()
        assert verifier.check(next(published_files())) == "PROVEN"
