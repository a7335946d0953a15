"""Single sign-on with a mock provider. `test_keycloak.py` has a real one."""

import html
import json
import re
from itertools import count
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
import requests
from fastapi import Request
from joserfc.jwk import ECKey

from tests.support.execution.chain import signer
from tests.support.mirror.served import PASSWORD, Served, serving
from tests.support.servers.mock_provider import (
    CLIENT_ID,
    CLIENT_SECRET,
    MockProvider,
    mock_provider,
)
from twinledger.client.operations import admit_identity, revoke_identity
from twinledger.core.ledger.roles import Role
from twinledger.portal.access_log import AccessLog
from twinledger.portal.web import logins
from twinledger.portal.web.principals import principal_of
from twinledger.portal.web.public_url import PublicUrl
from twinledger.portal.web.sso import configuration, flow
from twinledger.portal.web.sso import provider as asking

DISCOVERY = "/.well-known/openid-configuration"
MARKUP = "<img src=x onerror=hit()>"
FILE = """
issuer = "ISSUER"
client_id = "mirror"
client_secret_file = "secret"
label = "<b>Utility</b>"
[[mapping]]
name = "boss@utility.example"
identity = "utility/admin"
[[mapping]]
group = "crew"
domain = "utility.example"
identity = "utility/{name}"
sign = true
[[mapping]]
group = "guests"
identity = "utility/guest"
"""
ANA = {"email": "ana@utility.example", "email_verified": True, "groups": ["guests", "crew"]}
_EDITIONS = count()


class Browser:
    """Keeps cookies whatever their path, as the mirror is asked without its proxy."""

    def __init__(self, served: Served, provider: MockProvider) -> None:
        self.served, self.provider, self.cookies = served, provider, dict[str, str]()

    def ask(self, path: str, method: str = "GET", **parameters: str) -> requests.Response:
        answer = self.served.request(method, path, params=parameters, cookies=self.cookies)
        for header in answer.raw.headers.getlist("Set-Cookie"):
            name, _, content = header.partition(";")[0].partition("=")
            self.cookies[name] = content.strip('"')
        return answer

    def leave(self, target: str = "/twins", **claims: Any) -> dict[str, str]:
        address = self.ask("/login/sso", next=target).headers["Location"]
        return self.provider.approve(address, ANA | claims)

    def come_back(self, parameters: dict[str, str]) -> requests.Response:
        return self.ask("/login/sso/callback", **parameters)

    def sign_on(self, **claims: Any) -> requests.Response:
        return self.come_back(self.leave(**claims))

    def who(self) -> object:
        answer = self.ask("/api/probe/principal")
        return answer.json() if answer.ok else None

    def refusal(self, answer: requests.Response) -> str:
        """Returns the page's words, after checking that there is no session."""
        assert self.who() is None
        assert answer.status_code in (403, 404, 429, 503)
        assert "<img" not in answer.text
        return html.unescape(re.findall('role="alert"><b>(.*?)</b>', answer.text)[0])


@pytest.fixture(scope="module")
def provider():
    with mock_provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def served(tmp_path_factory, provider):
    folder = tmp_path_factory.mktemp("mirror")
    (folder / "secret").touch(0o600)
    (folder / "secret").write_text(f"{CLIENT_SECRET}\n")
    (folder / "sso.toml").write_text(FILE.replace("ISSUER", provider.issuer))
    more = {"public_url": PublicUrl.parse("https://example.com/ledger"), "sso": folder / "sso.toml"}
    with serving(folder, with_logins=True, **more) as served:
        for name in ("utility/ana", "utility/eve", "utility/guest"):
            served.mirrored.run(admit_identity(name, signer(name).key.public_key, Role.OPERATOR))

        @served.app.get("/api/probe/principal")
        async def principal(request: Request) -> list[object]:
            who = principal_of(request)
            return [who.account, who.identity, who.may_sign]

        yield served


def rewrite(served: Served, provider: MockProvider, old: str = "", new: str = "") -> None:
    """Writes the file with one change. Any new text makes the mirror discover its provider anew."""
    assert served.settings.sso
    text = FILE.replace(old, new).replace("ISSUER", provider.issuer)
    served.settings.sso.write_text(f"{text}# {next(_EDITIONS)}")


@pytest.fixture
def browser(served, provider) -> Browser:
    provider.reset()
    rewrite(served, provider)
    return Browser(served, provider)


def test_the_first_mapping_that_fits_decides_who_somebody_is_and_whether_they_sign(browser):
    assert browser.sign_on().headers["Location"] == "/ledger/twins"
    assert browser.who() == ["sso:ana@utility.example", "utility/ana", True]
    browser.sign_on(email="boss@utility.example")
    assert browser.who() == ["sso:boss@utility.example", "utility/admin", False]
    browser.sign_on(email="ana@utility.example.evil")
    assert browser.who() == ["sso:ana@utility.example.evil", "utility/guest", False]


def test_the_login_page_offers_both_and_the_provider_is_asked_with_pkce(browser):
    page = browser.ask("/login", next='/twins?q="a"').text
    button = '"/ledger/login/sso?next=/twins%3Fq%3D%22a%22">Log in with &lt;b&gt;Utility&lt;/b&gt;<'
    assert button in page
    assert "<div hidden>" not in page
    asked = parse_qs(urlsplit(browser.ask("/login/sso").headers["Location"]).query)
    assert asked["redirect_uri"] == ["https://example.com/ledger/login/sso/callback"]
    assert (asked["code_challenge_method"], asked["response_type"]) == (["S256"], ["code"])
    assert not {"code_verifier", "prompt"} & asked.keys()


def test_after_a_logout_the_provider_must_ask_who_comes_next(browser):
    browser.sign_on()
    browser.ask("/logout", "POST")
    assert browser.who() is None
    assert "prompt=login" in browser.ask("/login/sso").headers["Location"]
    browser.sign_on()
    assert "prompt=" not in browser.ask("/login/sso").headers["Location"]


def test_an_answer_works_once_and_only_in_the_browser_that_asked(browser, served, provider):
    answer, thief = browser.leave(), Browser(served, provider)
    assert "did not begin in this browser" in thief.refusal(thief.come_back(answer))
    own = thief.leave()
    assert "did not begin in this browser" in thief.refusal(thief.come_back(answer))
    assert "invalid_grant" in thief.refusal(thief.come_back(own | {"code": answer["code"]}))
    thief.cookies = dict(browser.cookies)
    assert browser.come_back(answer).status_code == 303
    assert "used already" in thief.refusal(thief.come_back(answer))


def test_an_answer_that_comes_too_late_is_refused(browser, monkeypatch):
    monkeypatch.setattr(flow, "TRIP_S", -1)
    assert "it took over" in browser.refusal(browser.sign_on())


@pytest.mark.parametrize(
    ("claim", "content"),
    [
        *(("aud", "other"), ("iss", "https://other.example"), ("nonce", "other"), ("nonce", None)),
        *(("exp", 1_000_000), ("exp", None), ("azp", "other")),
    ],
)
def test_a_token_for_another_client_attempt_or_time_is_refused(browser, claim, content):
    assert claim in browser.refusal(browser.sign_on(**{claim: content}))


@pytest.mark.parametrize("algorithm", ["none", "HS256", "ES256"])
def test_a_token_that_the_providers_key_has_not_signed_is_refused(browser, provider, algorithm):
    provider.algorithm, provider.signing_key = algorithm, ECKey.generate_key("P-256")
    assert "did not succeed" in browser.refusal(browser.sign_on())


def test_a_provider_that_wants_the_secret_in_the_body_gets_it_there(browser, provider):
    provider.answers[DISCOVERY] = {"token_endpoint_auth_methods_supported": ["client_secret_post"]}
    provider.takes_basic = False
    assert browser.sign_on().status_code == 303


def test_the_provider_may_change_its_key_at_any_time(browser, provider):
    for _ in range(3):
        provider.reset()
        assert browser.sign_on().status_code == 303


@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"email_verified": False}, "not an address that the provider has verified"),
        ({"email_verified": None}, "not an address that the provider has verified"),
        ({"email_verified": "false"}, "not an address that the provider has verified"),
        ({"email": ["ana@utility.example"]}, "no usable claim 'email'"),
        ({"email": "ana\n@utility.example"}, "no usable claim 'email'"),
        ({"email": MARKUP, "groups": "crews"}, f"'{MARKUP}' fits no mapping"),
        ({"groups": []}, "has no groups in the claim 'groups'"),
        ({"email": "Ana@utility.example"}, "utility/Ana, which the ledger does not have"),
        ({"email": "ana+x@utility.example"}, "does not fit into utility/{name}"),
        ({"email": "a" * 65 + "@utility.example"}, "does not fit into utility/{name}"),
        ({"email": "guest@utility.example"}, "utility/guest, which is somebody else's"),
        ({"email": "mirror@utility.example"}, "utility/mirror, which is somebody else's"),
    ],
)
def test_somebody_unmapped_learns_why_and_gets_no_session(browser, claims, reason):
    assert reason in browser.refusal(browser.sign_on(**claims))


def test_a_name_alone_makes_nobody_an_admin_or_the_owner_of_a_login(browser, served, provider):
    rewrite(served, provider, '"utility/admin"', '"utility/eve"')
    admin = "admin@utility.example"
    assert "somebody else's" in browser.refusal(browser.sign_on(email=admin))
    logins.remove(served.logins, "first")
    try:
        assert "the admin utility/admin" in browser.refusal(browser.sign_on(email=admin))
        assert "<div hidden>" in browser.ask("/login").text
    finally:
        logins.add(served.logins, "first", "utility/admin", PASSWORD)


def test_nobody_signs_as_a_login_does_whichever_file_changes(browser, served, provider, tmp_path):
    boss, signing = "boss@utility.example", ('"utility/admin"', '"utility/eve"\nsign = true')
    rewrite(served, provider, *signing)
    browser.sign_on(email=boss)
    assert browser.who() == [f"sso:{boss}", "utility/eve", True]
    logins.add(served.logins, "eve", "utility/eve", PASSWORD, signs=True)
    try:
        assert browser.who() is None
        rewrite(served, provider, '"utility/admin"', '"utility/eve"')
        browser.sign_on(email=boss)
        assert browser.who() == [f"sso:{boss}", "utility/eve", False]
        rewrite(served, provider, *signing)
        answer = browser.leave(email=boss)
        with AccessLog(tmp_path / "access.jsonl"):
            refused = browser.come_back(answer)
        assert "would sign as utility/eve, as a login or token does" in browser.refusal(refused)
    finally:
        logins.remove(served.logins, "eve")
    line = json.loads((tmp_path / "access.jsonl").read_text())
    assert (line["action"], line["account"]) == ("refused", f"sso:{boss}")


def test_claims_beside_the_token_count_only_for_its_subject_and_its_address(browser, provider):
    provider.answers["/userinfo"] = ANA | {"sub": "2"}
    assert "sub" in browser.refusal(browser.sign_on(groups=None))
    provider.answers["/userinfo"] = ANA
    boss = {"email": "boss@utility.example", "email_verified": None, "groups": None}
    assert "verified" in browser.refusal(browser.sign_on(**boss))
    browser.sign_on(email=None, email_verified=None, groups=None)
    assert browser.who() == ["sso:ana@utility.example", "utility/ana", True]


def test_a_thin_token_is_completed_by_userinfo_and_xms_edov_verifies_an_address(browser, provider):
    provider.answers["/userinfo"] = ANA
    assert browser.sign_on(email_verified=None).status_code == 303
    provider.answers["/userinfo"] = b"not asked"
    assert browser.sign_on(email_verified=None, xms_edov=True).status_code == 303
    assert browser.who() == ["sso:ana@utility.example", "utility/ana", True]


def test_somebody_whose_groups_are_withheld_does_not_get_what_all_others_get(
    browser, served, provider
):
    rewrite(served, provider, 'group = "guests"', 'domain = "utility.example"')
    withheld = {"groups": None, "_claim_names": {"groups": "src1"}}
    assert "too many groups" in browser.refusal(browser.sign_on(**withheld))
    assert "sent no claim 'groups'" in browser.refusal(browser.sign_on(groups=None))
    browser.sign_on(groups=[])
    assert browser.who() == ["sso:ana@utility.example", "utility/guest", False]


@pytest.mark.parametrize(
    ("path", "setting", "scope"),
    [
        ("/oauth2/v1/authorize", "", "openid email profile groups"),
        ("/oauth2/v1/authorize", 'scopes = ["email"]', "openid email"),
        ("/protocol/openid-connect/auth", "", "openid email profile"),
    ],
)
def test_only_okta_is_asked_for_groups_by_default(browser, served, provider, path, setting, scope):
    described = {"authorization_endpoint": provider.issuer + path, "scopes_supported": ["groups"]}
    provider.answers[DISCOVERY] = described
    rewrite(served, provider, "label", f"{setting}\nlabel")
    assert parse_qs(urlsplit(browser.ask("/login/sso").headers["Location"]).query)["scope"] == [
        scope
    ]


@pytest.mark.parametrize(
    ("path", "scopes", "granted", "is_refused"),
    [
        ("/oauth2/v1/authorize", "", {"scope": "openid email"}, True),
        ("/oauth2/v1/authorize", 'scopes = ["email"]', {}, True),
        ("/authorize", 'scopes = ["email", "groups"]', {"scope": "openid email"}, True),
        ("/oauth2/v1/authorize", "", {"scope": "openid email groups"}, False),
        ("/oauth2/v1/authorize", "", {}, False),
        ("/oauth2/default/v1/authorize", "", {"scope": "openid email"}, False),
        ("/protocol/openid-connect/auth", 'scopes = ["groups"]', {"scope": "email"}, False),
    ],
)
def test_groups_whose_scope_was_not_granted_are_unknown(
    browser, served, provider, path, scopes, granted, is_refused
):
    described = {"authorization_endpoint": provider.issuer + path, "scopes_supported": ["groups"]}
    provider.answers |= {DISCOVERY: described, "/token": granted}
    rewrite(served, provider, "label", f"{scopes}\ngroups_required = false\nlabel")
    refusal = browser.refusal(browser.sign_on(groups=None))
    assert ("'groups' was not granted" if is_refused else "fits no mapping") in refusal


@pytest.mark.parametrize("answer", [b'{"error": "insufficient_scope"}', b"{}", b""])
def test_a_userinfo_that_fails_is_not_taken_for_no_groups(browser, served, provider, answer):
    rewrite(served, provider, 'group = "guests"', 'domain = "utility.example"')
    provider.answers["/userinfo"] = answer
    assert browser.refusal(browser.sign_on(groups=None))


def test_the_page_and_the_log_say_which_mapping_nearly_fits(browser, caplog):
    refusal = browser.refusal(browser.sign_on(email="Boss@utility.example", groups=["guests"]))
    for text in (refusal, caplog.text):
        assert "nearly fits mapping 1" in text
        assert "is not exactly 'boss@utility.example'. Correct the mapping" in text
        assert "groups as a list" in text


def test_google_refuses_a_private_account_and_then_offers_the_others(
    browser, provider, monkeypatch
):
    monkeypatch.setattr(configuration, "GOOGLE", provider.issuer)
    assert "private Google account" in browser.refusal(browser.sign_on())
    assert "prompt=select_account" in browser.ask("/login/sso").headers["Location"]
    browser.sign_on(hd="utility.example")
    assert browser.who() == ["sso:ana@utility.example", "utility/ana", True]


def test_the_providers_error_is_text_and_only_shown_to_the_browser_that_asked(browser):
    error = {"error": "access_denied", "error_description": MARKUP}
    assert MARKUP not in browser.refusal(browser.come_back(error | {"state": "\u00e4"}))
    assert MARKUP in browser.refusal(browser.come_back(error | browser.leave()))


@pytest.mark.parametrize("target", ["//evil.example", "https://evil.example", "/\\evil", "/../a"])
def test_a_sign_on_leads_to_no_other_site(browser, target):
    assert browser.come_back(browser.leave(target)).headers["Location"] == "/ledger/"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("sign = true", ""),
        ('"crew"', '"staff"'),
        ("boss@", "ana@"),
        (f'"{CLIENT_ID}"', '"other"'),
        ("label", "no TOML"),
        ("label", 'hosted_domains = ["utility.example"]\nlabel'),
    ],
)
def test_a_change_of_the_mapping_ends_its_sessions(browser, served, provider, old, new):
    browser.sign_on()
    rewrite(served, provider, '"guests"', '"visitors"')
    assert browser.who()
    rewrite(served, provider, old, new)
    assert browser.who() is None


def test_revoking_an_identity_ends_its_sessions(browser, served):
    browser.sign_on(email="eve@utility.example")
    assert browser.who()
    served.mirrored.run(revoke_identity("utility/eve"))
    assert "revoked" in browser.refusal(browser.sign_on(email="eve@utility.example"))


@pytest.mark.parametrize(
    "answer",
    [
        *(b"<html>", b"[]", {"padding": "x" * asking.ANSWER_BYTES_MAX}),
        {"issuer": "https://other.example"},
        {"authorization_endpoint": "http://other.example/"},
        {"authorization_endpoint": "javascript:hit()"},
    ],
)
def test_nobody_is_sent_to_a_provider_that_describes_itself_wrongly(browser, provider, answer):
    provider.answers[DISCOVERY] = answer
    assert browser.refusal(browser.ask("/login/sso"))


def test_a_provider_that_hangs_holds_up_no_password(browser, served, provider, monkeypatch):
    monkeypatch.setattr(asking, "PATIENCE_S", 0.2)
    provider.released.clear()
    assert "cannot use its provider" in browser.refusal(browser.ask("/login/sso"))
    assert served.log_in("first")
