"""A mirror on loopback needs a login, and the owner of a devnet gets in with a link."""

import json
import logging
import re

import pytest

from tests.support.mirror.browser import PHONE, launched, watched
from tests.support.mirror.served import OWN_IDENTITY, serving
from tests.support.mirror.sockets import POLLING
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.access_log import AccessLog
from twinledger.portal.web import owner

WHO = "/api/probe/identity"
TOKEN = "tlm_" + "0123456789abcdef" * 2
DATA = ("/api/v1/twins", "/aas/v3.0/shells", "/tiles/checkpoint", "/metrics", "/twins", POLLING)


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mirror")
    with serving(folder, with_logins=False, is_open=False, owner_token=TOKEN) as served:
        yield served


def session_of(answer) -> dict[str, str]:
    return {"Cookie": "; ".join(f"{each.name}={each.value}" for each in answer.cookies)}


@pytest.mark.parametrize("path", DATA)
def test_nothing_of_the_ledger_is_served_without_a_login(served, path):
    answer = served.get(path)
    assert (answer.status_code, "LOGIN_REQUIRED" in answer.text) == (401, True)
    assert "file named token" in answer.text
    page = served.get(path, headers={"Accept": "text/html"})
    assert page.headers["Location"].startswith("/login?next=")


@pytest.mark.parametrize("path", ["/api/v1/twins", "/api/v1/transactions", "/switch", "/readyz"])
def test_nothing_is_written_without_a_login(served, path):
    assert served.request("POST", path, json={}).status_code == 401


def test_the_probes_need_no_login_and_name_only_the_code_of_an_error(served, monkeypatch):
    assert served.get("/healthz").text == "ok\n"

    async def fail(_mirror):
        raise LedgerError(Code.DATABASE_UNAVAILABLE, "db.example")

    monkeypatch.setattr(Mirror, "require_ready", fail)
    answer = served.get("/readyz")
    assert (answer.status_code, answer.json()["code"]) == (503, "DATABASE_UNAVAILABLE")
    assert "db.example" not in answer.text


def test_a_program_sends_the_owners_token(served):
    assert served.get(WHO, headers={"Authorization": f"Bearer {TOKEN}"}).json() == OWN_IDENTITY
    assert served.get(WHO, headers={"Authorization": f"Bearer {TOKEN[:-1]}"}).status_code == 401
    assert served.get(f"{WHO}?token={TOKEN}").status_code == 401


def test_the_link_starts_a_session_that_a_logout_ends(served):
    answer = served.get(owner.link("", TOKEN, "/twins?model=Pump&sort=id"))
    assert (answer.status_code, answer.headers["Location"]) == (303, "/twins?model=Pump&sort=id")
    assert TOKEN not in str(answer.headers)
    session = session_of(answer)
    assert served.get(WHO, headers=session).json() == OWN_IDENTITY
    served.request("POST", "/logout", headers=session)
    assert served.get(WHO, headers=session).status_code == 401


def test_the_link_leads_to_no_other_site(served):
    assert served.get(owner.link("", TOKEN, "//other.example")).headers["Location"] == "/"


@pytest.mark.parametrize("token", ["", TOKEN[:-1], "tlm_ä"])
def test_a_wrong_link_is_taken_out_of_the_address_and_explained(served, token):
    answer = served.get(owner.link("", token))
    assert (answer.headers["Location"], session_of(answer)["Cookie"]) == (
        "/login?link=refused&next=%2F",
        "",
    )
    page = served.get(answer.headers["Location"])
    assert (page.status_code, "This link does not log you in" in page.text) == (403, True)


def test_no_log_has_the_token(served, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    with AccessLog(tmp_path / "access.jsonl"):
        served.get(owner.link("", TOKEN))
    text = (tmp_path / "access.jsonl").read_text()
    assert json.loads(text)["action"] == "login"
    assert "the devnet's owner has logged in" in caplog.text
    assert TOKEN not in text + caplog.text


@pytest.mark.full
def test_in_a_browser_the_token_is_in_no_address_referer_or_earlier_page(served):
    with launched() as browser, watched(browser.new_page(viewport=PHONE)) as page:
        page.goto(f"{served.url}/twins")
        assert "twinledger devnet status" in page.inner_text("main")
        requests = []
        page.on("request", lambda each: requests.append((each.url, each.headers.get("referer"))))
        page.goto(owner.link(served.url, TOKEN, "/twins"))
        page.get_by_role("button", name="Log out").wait_for(state="attached")
        assert page.url == f"{served.url}/twins"
        assert page.evaluate("navigation.entries().map(each => each.url)") == [
            f"{served.url}/login?next=/twins",
            f"{served.url}/twins",
        ]
        assert TOKEN not in page.evaluate("document.referrer")
        assert TOKEN in requests[0][0]
        assert TOKEN not in str(requests[1:])


def test_the_token_is_made_once_for_its_owner_alone(tmp_path):
    token = owner.token_in(tmp_path / "mirror")
    assert re.fullmatch("tlm_[0-9a-f]{32}", token)
    assert owner.token_in(tmp_path / "mirror") == token != owner.token_in(tmp_path / "other")
    assert (tmp_path / "mirror" / "token").stat().st_mode & 0o777 == 0o600


def test_a_token_that_is_empty_or_open_to_other_users_is_refused(tmp_path):
    owner.token_in(tmp_path)
    (tmp_path / "token").write_text("")
    with pytest.raises(LedgerError, match="holds no token; delete it"):
        owner.token_in(tmp_path)
    (tmp_path / "token").chmod(0o644)
    with pytest.raises(LedgerError, match="open to other users"):
        owner.token_in(tmp_path)
