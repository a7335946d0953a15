"""The settings and certificates with which a mirror does not start."""

import socket

import pytest

from tests.support.certificates.web_certificate import write_certificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web import errors, logins
from twinledger.portal.web.public_url import PublicUrl
from twinledger.portal.web.server import Port
from twinledger.portal.web.settings import Settings


@pytest.mark.parametrize("host", ["127.0.0.1", "127.8.9.1", "[::1]", "localhost"])
def test_on_loopback_a_login_is_demanded_unless_the_mirror_is_opened(host):
    assert Settings(f"{host}:7480").demands_login
    assert not Settings(f"{host}:7480", is_open=True).demands_login


@pytest.mark.parametrize(
    "settings",
    [
        {"address": "0.0.0.0:7480"},
        {"require_login": True},
        {"public_url": PublicUrl.parse("https://ledger.example")},
    ],
    ids=["address", "required", "proxy"],
)
def test_a_mirror_that_others_can_reach_cannot_be_opened(settings):
    with pytest.raises(LedgerError, match=r"CONFIG_INVALID.*--open works only on a loopback"):
        Settings(**settings, is_open=True)


@pytest.mark.parametrize("host", ["0.0.0.0", "0", "[::]", "192.0.2.1"])
def test_any_other_address_needs_tls_and_a_login(host, path):
    with pytest.raises(LedgerError, match=r"MIRROR_EXPOSED.*no TLS certificate"):
        Settings(f"{host}:7480", path)
    with pytest.raises(LedgerError, match=r"MIRROR_EXPOSED.*no login yet"):
        Port(Settings(f"{host}:7480", path, *write_certificate(path.parent)))


def test_a_mirror_on_loopback_without_a_login_names_the_options_that_demand_one(path):
    with pytest.raises(LedgerError, match="no login yet, which --sign and --public-url demand"):
        Port(Settings("127.0.0.1:7480", path, require_login=True))


def test_the_name_localhost_is_not_loopback_if_it_resolves_to_another_address(monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", ("192.0.2.1", 0))])
    with pytest.raises(LedgerError, match="MIRROR_EXPOSED"):
        Settings("localhost:7480")


@pytest.mark.parametrize("address", ["", "7480", ":7480", "127.0.0.1", "127.0.0.1:65536", "..:1"])
def test_a_bad_address_is_named(address):
    with pytest.raises(LedgerError, match="CONFIG_INVALID"):
        Settings(address)


def test_a_port_in_use_is_named():
    with Port(Settings("127.0.0.1:0")) as first, pytest.raises(LedgerError, match="ADDRESS_IN_USE"):
        Port(Settings(f"127.0.0.1:{first.number}"))


@pytest.mark.parametrize(
    ("host", "certified", "name"),
    [
        ("0.0.0.0", ("localhost", "mirror.example"), "mirror.example"),
        ("0.0.0.0", ("mirror.example", "vm"), "vm"),
        ("0.0.0.0", ("*.example", "2001:db8::1"), "[2001:db8::1]"),
        ("0.0.0.0", ("*.example",), "vm.example"),
        ("0.0.0.0", ("127.0.0.1",), "127.0.0.1"),
        ("127.0.0.1", ("localhost", "127.0.0.1"), "127.0.0.1"),
        ("127.0.0.1", ("mirror.example", "localhost"), "localhost"),
        ("127.0.0.1", ("mirror.example",), "127.0.0.1"),
    ],
)
def test_the_printed_address_has_a_name_of_the_certificate(
    path, monkeypatch, host, certified, name
):
    monkeypatch.setattr(socket, "gethostname", lambda: "vm")
    monkeypatch.setattr(logins, "read", lambda _: {"anna": None})
    files = write_certificate(path.parent, hosts=certified)
    with Port(Settings(f"{host}:0", path, *files)) as port:
        assert port.url == f"https://{name}:{port.number}"


def test_each_problem_of_a_certificate_is_named(tmp_path):
    certificate, key = write_certificate(tmp_path)
    _, other_key = write_certificate(tmp_path, "other")
    exposed = write_certificate(tmp_path, "exposed")
    exposed[1].chmod(0o644)
    for problem, files in {
        "CONFIG_INVALID.*both": (certificate, None),
        "TLS_UNUSABLE.*missing.pem: No such file": (tmp_path / "missing.pem", key),
        "TLS_UNUSABLE.*missing.key: No such file": (certificate, tmp_path / "missing.key"),
        "TLS_UNUSABLE.*mirror.key has no certificate": (key, certificate),
        "TLS_UNUSABLE.*no private key": (certificate, certificate),
        "TLS_UNUSABLE.*other.key does not work with": (certificate, other_key),
        "TLS_UNUSABLE.*valid only from": write_certificate(tmp_path, "old", days_left=-1),
        "TLS_UNUSABLE.*passphrase:? ?\\.": write_certificate(tmp_path, "locked", passphrase=b"x"),
        "KEY_EXPOSED.*0644": exposed,
    }.items():
        with pytest.raises(LedgerError, match=problem):
            Port(Settings("127.0.0.1:0", None, *files))


def test_every_error_of_the_catalogue_has_an_http_answer():
    assert all(
        errors.error_response(LedgerError(code, "\ud800")).status_code >= 400 for code in Code
    )


@pytest.mark.parametrize(
    "origin",
    ["*", "null", "", "a.example", "https://*.example", "https://a.example/", "https://a:443"],
)
def test_only_an_exact_origin_can_be_allowed(origin):
    Settings(allowed_origins=("http://localhost:3000", "https://a.example", "http://[::1]:8080"))
    with pytest.raises(LedgerError, match="is not an origin"):
        Settings(allowed_origins=(origin,))
