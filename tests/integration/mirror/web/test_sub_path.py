"""A mirror under a sub-path, asked as proxies of every kind would ask it."""

import re

import pytest

from tests.support.mirror.served import PASSWORD, serving
from twinledger.client.operations import create_twin
from twinledger.core.ledger.errors import LedgerError
from twinledger.portal.web.public_url import PublicUrl

ORIGIN = "https://example.com"
ADMIN = ("first", PASSWORD)
BROWSER = {"Accept": "text/html"}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder, public = tmp_path_factory.mktemp("mirror"), PublicUrl.parse(f"{ORIGIN}/ledger")
    with serving(folder, with_logins=True, public_url=public) as served:
        served.mirrored.run(create_twin("pump-1"), create_twin("pump-2"))
        yield served


@pytest.fixture(params=["", "/ledger"], ids=["stripped", "kept"])
def kept(request) -> str:
    return str(request.param)


def test_a_login_leads_back_to_its_page_and_its_cookies_stay_under_the_prefix(served, kept):
    sent = served.get(f"{kept}/twins?q=pump", headers=BROWSER).headers["Location"]
    assert sent == "/ledger/login?next=/twins%3Fq%3Dpump"
    assert 'action="/ledger/login"' in served.get(f"{kept}/login").text
    form = {"name": "first", "password": PASSWORD, "next": "/twins?q=pump"}
    answer = served.request("POST", f"{kept}/login", data=form, headers={"Origin": ORIGIN})
    assert answer.headers["Location"] == "/ledger/twins?q=pump"
    kinds = {(each.name.split("-")[0], each.path, each.secure) for each in answer.cookies}
    assert kinds == {("__Secure", "/ledger", True)}


@pytest.mark.parametrize("target", ["/../shop", "/x/%2E./.%2e/shop", "/..", "//evil.example"])
def test_a_login_never_leads_out_of_the_prefix(served, target):
    form = {"name": "first", "password": PASSWORD, "next": target}
    assert served.request("POST", "/login", data=form).headers["Location"] == "/ledger/"


def test_no_header_changes_the_mirrors_origin_or_prefix(served, kept):
    forged = {"Host": "evil.example", "X-Forwarded-Prefix": "/evil", "X-Forwarded-Proto": "http"}
    page = served.get(f"{kept}/twins", auth=ADMIN, headers=forged).text
    assert "evil" not in page
    paths = re.findall(r'(?:href|src|action)(?:=|":)"(/[^"]*)', page)
    assert "/ledger/blocks" in paths
    assert all(re.match("/ledger/(?!ledger)", each) for each in paths), paths
    for origin in ("https://evil.example", "http://example.com", served.url):
        refused = served.get(f"{kept}/twins", auth=ADMIN, headers=forged | {"Origin": origin})
        assert refused.json()["code"] == "CROSS_SITE"
        assert f"{ORIGIN}/ledger/" in refused.json()["message"]


def test_rest_names_its_addresses_with_the_prefix(served, kept):
    answer = served.get(f"{kept}/api/v1/twins?limit=1", auth=ADMIN)
    following = answer.json()["next"]
    assert following == answer.links["next"]["url"]
    assert following.startswith(f"{ORIGIN}/ledger/api/v1/twins?")
    second = served.get(following.removeprefix(ORIGIN), auth=ADMIN).json()
    assert [each["id"] for each in second["items"]] == ["pump-2"]
    description = served.get(f"{kept}/api/v1/openapi.json", auth=ADMIN).json()
    assert description["servers"] == [{"url": "/ledger"}]
    links = re.findall('href="(/[^"]*)', served.get(f"{kept}/api/v1", auth=ADMIN).text)
    assert links == ["/ledger/api/v1/openapi.json", "/ledger/"]


def test_only_a_whole_step_counts_as_the_prefix(served):
    assert served.get("/ledger", headers=BROWSER).headers["Location"] == "/ledger/login"
    assert served.get("/ledger/healthz").status_code == 200
    assert served.get("/ledgerhealthz").status_code == 401


def test_a_public_url_is_spelled_as_browsers_spell_it():
    assert str(PublicUrl.parse("HTTPS://Example.com:443/A/b/")) == "https://example.com/A/b"
    assert PublicUrl.parse("http://[::1]:8080/") == PublicUrl("http", "[::1]:8080", "")


@pytest.mark.parametrize(
    "text",
    [
        *("", "example.com/ledger", "http://example.com", "https://u:p@example.com"),
        *("https://example.com/a?b", "https://example.com/../a", "https://example.com//a"),
        *('https://example.com/a"b', "https://example.com:70000", "https://example.com/twins/a"),
    ],
)
def test_a_public_url_that_cannot_work_safely_is_refused(text):
    with pytest.raises(LedgerError, match="--public-url"):
        PublicUrl.parse(text).require_unlike(["/", "/twins/{twin}"])
