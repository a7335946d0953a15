"""The addresses of public pages."""

from urllib.parse import quote

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.names import TwinId
from twinledger.portal.public import addresses

SECRET = bytes(range(32))


def test_the_address_on_a_printed_label_never_changes() -> None:
    assert addresses.path_of(SECRET, TwinId("pack-7")) == "/p/pack-7/7y4f3hujn2ljta5m"


@pytest.mark.parametrize("name", ["a", "urn:x:1.2_b-c", "AHU 1/2?#%", "泵", "..", "x" * 128])
def test_every_twin_is_found_at_its_address_which_needs_no_quoting(name: str) -> None:
    twin_id = TwinId(escape_twin_id(name))
    path = addresses.path_of(SECRET, twin_id)
    _, _, twin, code = path.split("/")
    assert quote(path, safe="/:") == path
    assert addresses.twin_at(SECRET, twin, code) == twin_id
    assert addresses.twin_at(SECRET, twin, code.upper()) == twin_id


def test_a_code_opens_no_other_twin_and_nothing_under_another_secret() -> None:
    code = addresses.code_of(SECRET, TwinId("pack-7"))
    assert addresses.twin_at(bytes(32), "pack-7", code) is None
    for twin in ("pack-8", "Pack-7", "pack-7\n", "", "\ud800"):
        assert addresses.twin_at(SECRET, twin, code) is None
    for wrong in ("", code[:-1], f"{code}a", "é" * 16, "\ud800"):
        assert addresses.twin_at(SECRET, "pack-7", wrong) is None


@pytest.mark.parametrize(
    ("typed", "url", "is_local"),
    [
        ("HTTPS://Example.com:443/Shop/", "https://example.com/Shop", False),
        ("http://192.0.2.7:8080", "http://192.0.2.7:8080", False),
        ("http://[::1]:80", "http://[::1]", True),
        ("https://shop.localhost", "https://shop.localhost", True),
        ("http://0.0.0.0:7482/", "http://0.0.0.0:7482", True),
    ],
)
def test_a_base_url_has_one_spelling(typed: str, url: str, is_local: bool) -> None:
    assert (addresses.base_url(typed), addresses.is_local(url)) == (url, is_local)


@pytest.mark.parametrize(
    "rest", ["", "a@b.com", "a.com?x", "a.com#x", "a.com/../b", "a.com:0", "a b", "[a]", "a" * 200]
)
def test_a_url_that_would_break_on_a_label_is_refused(rest: str) -> None:
    with pytest.raises(LedgerError, match="is not like https://products"):
        addresses.base_url(f"https://{rest}")
