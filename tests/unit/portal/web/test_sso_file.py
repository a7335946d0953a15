"""The file of single sign-on, as an operator may mistype it."""

import asyncio
from pathlib import Path

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web import logins
from twinledger.portal.web.public_url import PublicUrl
from twinledger.portal.web.server import Port
from twinledger.portal.web.settings import Settings
from twinledger.portal.web.sso import configuration, flow
from twinledger.portal.web.sso.configuration import Person, Taken, is_safe_address
from twinledger.portal.web.sso.provider import Provider

FILE = """
issuer = "https://login.example"
client_id = "mirror"
client_secret_variable = "SSO_SECRET"
mapping = [
    { name = "ana@a.example", identity = "maker/ana", sign = true },
    { group = "crew", domain = "a.example", identity = "maker/a-{name}", sign = true },
    { group = "guests", domain = "b.example", identity = "maker/b-{name}" },
]
"""


@pytest.fixture
def path(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("SSO_SECRET", "secret")
    (tmp_path / "sso.toml").write_text(FILE)
    return Path(tmp_path, "sso.toml")


def test_the_file_that_the_manual_shows_gives_the_identity_that_it_names(path):
    page = Path(__file__).parents[4] / "docs/operations/sso.md"
    path.write_text(page.read_text().partition("```toml\n")[2].partition("```")[0])
    ben = Person("ben@maker.example", frozenset({"technicians"}))
    mapping = next(each for each in configuration.read(path).mapping if each.fits(ben))
    assert (mapping.identity, mapping.sign) == ("maker/tech-{name}", True)


def test_a_mirror_with_only_single_sign_on_starts_without_asking_its_provider(path):
    public = PublicUrl.parse("https://example.com")
    with Port(Settings("127.0.0.1:0", public_url=public, sso=path)) as port:
        assert port.number
    with pytest.raises(LedgerError, match="--sso needs --public-url"):
        Settings(sso=path)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("https://login", "http://login", "issuer: it is like https://"),
        ("login.example", "login.example/.well-known/openid-configuration", "without /.well-known"),
        ("SSO_SECRET", "UNSET", "the variable UNSET has no client secret"),
        ('variable = "SSO_SECRET"', 'file = "sso.toml"', "open to other users"),
        ("client_secret_variable", "client_secret", "no such setting"),
        ("mapping =", 'name_claim = "nickname"\nmapping =', "people choose that themselves"),
        ("mapping =", 'name_claim = "preferred_username"\nmapping =', "and so sign as one"),
        ('name = "ana@a.example", ', "", "say whom it is for"),
        ('name = "ana@a.example"', 'group = "all"', "each person who signs needs an identity"),
        ("maker/a-{name}", "{name}/ana", "identity is like maker/ana"),
        ('domain = "a.example", ', "", "needs a domain"),
        ('"a.example"', '"@a.example"', "domain"),
        ("maker/a-{name}", "maker/{name}", "could give two people one identity"),
        ("maker/a-{name}", "maker/b-{name}", "could give two people one identity"),
        ("\n]", '{ name = "ben", identity = "maker/ana", sign = true }]', "two names sign as"),
        (FILE[FILE.index("mapping") :], "", "admits nobody"),
    ],
)
def test_a_file_that_is_unsafe_or_cannot_work_is_refused(path, old, new, problem):
    path.write_text(FILE.replace(old, new))
    path.chmod(0o644)
    with pytest.raises(LedgerError) as raised:
        configuration.check_at_start(path, ())
    assert (raised.value.code, problem in raised.value.message) == (Code.CONFIG_INVALID, True)


def test_no_spelling_of_a_name_gives_another_persons_identity(path):
    sso, identities = configuration.read(path), {}
    for name in ("kim", "Kim", "\u212aim", "kim ", "%6bim", "x/kim", "kim@a.example", "", "k" * 63):
        for domain in ("a.example", "A.example", "b.example"):
            person = Person(f"{name}@{domain}", frozenset({"crew", "guests"}))
            try:
                identities[person.name] = sso.grant(person, Taken((), ())).identity
            except LedgerError:
                continue
    assert identities == {
        f"{name}@{site}.example": f"maker/{site}-{name}" for name in ("kim", "Kim") for site in "ab"
    }


def test_only_a_provider_on_loopback_may_name_addresses_without_tls():
    assert is_safe_address("http://127.0.0.1:9/token", "http://localhost:9")
    assert not is_safe_address("http://127.0.0.1:9/token", "https://login.example")
    assert not is_safe_address("http://login.example/token", "http://localhost:9")


def test_an_address_that_keeps_failing_is_slowed_down_alone(path, monkeypatch):
    async def fail(*_arguments, **_options):
        raise LedgerError(Code.SSO_UNAVAILABLE)

    def code_for(address: str) -> Code:
        with pytest.raises(LedgerError) as raised:
            asyncio.run(trips.begin(configuration.read(path), address, "/", ask_again=False))
        return raised.value.code

    monkeypatch.setattr(Provider, "login_address", fail)
    monkeypatch.setattr(flow, "FAILURES_OF_AN_ADDRESS", (1, 3600))
    trips = flow.Flow("https://example.com/back")
    codes = [code_for(address) for address in "aab"]
    assert codes == [Code.SSO_UNAVAILABLE, Code.LOGIN_THROTTLED, Code.SSO_UNAVAILABLE]


def test_another_claim_may_sign_if_the_file_vouches_for_it_and_may_always_read(path):
    claim = 'name_claim = "preferred_username"\n'
    for text in (f"name_claim_is_unique_and_stable = true{FILE}", FILE.replace("true", "false")):
        path.write_text(claim + text)
        assert configuration.read(path).name_claim == "preferred_username"


def test_a_mirror_does_not_start_if_a_token_and_a_mapping_sign_as_one_identity(path):
    public, file = PublicUrl.parse("https://example.com"), path.with_name("logins.json")
    settings = Settings("127.0.0.1:0", file, public_url=public, sso=path)
    logins.add_token(file, "reader", "maker/ana")
    with Port(settings):
        logins.add_token(file, "erp", "maker/ana", signs=True)
    with pytest.raises(LedgerError, match="erp signs as maker/ana, and so does 'ana@") as raised:
        Port(settings)
    assert raised.value.code is Code.IDENTITY_SHARED
