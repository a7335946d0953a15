"""Which names are allowed."""

from collections.abc import Callable

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.untrusted import excerpt

GOOD: list[tuple[Callable[[str], str], str]] = [
    (names.twin_id, "p"),
    (names.twin_id, "7"),
    (names.twin_id, "a" * 128),
    (names.twin_id, "urn:x-Pump_7.b"),
    (names.model, ""),
    (names.model, "dtmi:com:example:Pump;1"),
    (names.model, " ~" * 64),
    (names.identity, "utility/admin"),
    (names.identity, "._-/._-"),
    (names.identity, "m" * 64 + "/" + "n" * 64),
    (names.relationship, "feeds"),
    (names.relationship, "motor.drives"),
    (names.relationship, "A_9" + "x" * 61),
]
BAD: list[tuple[Callable[[str], str], str, Code]] = [
    (names.twin_id, "", Code.BAD_TWIN_ID),
    (names.twin_id, "a" * 129, Code.BAD_TWIN_ID),
    (names.twin_id, "-a", Code.BAD_TWIN_ID),
    (names.twin_id, "a/b", Code.BAD_TWIN_ID),
    (names.twin_id, "a\n", Code.BAD_TWIN_ID),
    (names.twin_id, "pümp", Code.BAD_TWIN_ID),
    (names.twin_id, "\u0661", Code.BAD_TWIN_ID),  # a digit to Unicode, not to us
    (names.model, "a" * 129, Code.BAD_MODEL),
    (names.model, "tab\t", Code.BAD_MODEL),
    (names.model, "é", Code.BAD_MODEL),
    (names.identity, "", Code.BAD_IDENTITY),
    (names.identity, "admin", Code.BAD_IDENTITY),
    (names.identity, "/admin", Code.BAD_IDENTITY),
    (names.identity, "utility/", Code.BAD_IDENTITY),
    (names.identity, "a/b/c", Code.BAD_IDENTITY),
    (names.identity, "m" * 65 + "/n", Code.BAD_IDENTITY),
    (names.identity, "utility/admin\n", Code.BAD_IDENTITY),
    (names.relationship, "", Code.BAD_RELATIONSHIP),
    (names.relationship, "9x", Code.BAD_RELATIONSHIP),
    (names.relationship, "x" * 65, Code.BAD_RELATIONSHIP),
    (names.relationship, "a.", Code.BAD_RELATIONSHIP),
    (names.relationship, "a.b.c", Code.BAD_RELATIONSHIP),
    (names.relationship, "a-b", Code.BAD_RELATIONSHIP),
    (names.relationship, "a\n", Code.BAD_RELATIONSHIP),
]


@pytest.mark.parametrize(("check", "text"), GOOD)
def test_a_good_name_passes(check: Callable[[str], str], text: str):
    assert check(text) == text


@pytest.mark.parametrize(("check", "text", "code"), BAD)
def test_a_bad_name_is_refused_with_its_code(check: Callable[[str], str], text: str, code: Code):
    with refused(code):
        check(text)


@pytest.mark.parametrize("text", ["a", "motor/temperature", "A-Z_0.9", "s" * 64, "a/b/c"])
def test_a_good_path_passes(text: str):
    assert names.path(text, 3) == text


@pytest.mark.parametrize(
    "text", ["", "/", "/a", "a/", "a//b", "s" * 65, "a b", "a\n", "a/ü", "a:b"]
)
def test_a_bad_path_is_refused(text: str):
    with refused(Code.BAD_PATH):
        names.path(text, 3)


def test_a_path_has_no_more_segments_than_allowed():
    with refused(Code.PATH_TOO_DEEP, "at most 3"):
        names.path("a/b/c/d", 3)


def test_an_identity_belongs_to_the_member_before_the_slash():
    assert names.member_of(IdentityName("utility/admin")) == "utility"


def test_foreign_text_is_displayed_as_short_ascii():
    assert excerpt("é\n") == r"'\xe9\n'"
    assert len(excerpt("x" * 10_000)) < 50


@pytest.mark.parametrize(
    "address",
    [
        "127.0.0.1:7100",
        "[::1]:65535",
        "node-1.example.com:1",
        "unix:80",
        "a" * 63 + ".b:80",
        ".".join(["a" * 63] * 3 + ["b" * 61]) + ":80",
    ],
)
def test_an_address_is_a_host_and_a_port(address: str):
    assert names.is_address(address)


@pytest.mark.parametrize(
    "address",
    [
        *("", "h", ":80", "h:", "h:0", "h:080", "h:65536", "h:80\n", "h h:80", "::1:80", "[]:80"),
        *(".:80", "a..b:80", ".a:80", "a.:80", "-a:80", "a-:80", "a.-.b:80", "a_b:80", "\xe9:80"),
        "a" * 64 + ":80",
        ".".join(["a" * 63] * 3 + ["b" * 62]) + ":80",
    ],
)
def test_an_address_that_a_resolver_would_refuse_is_invalid(address: str):
    assert not names.is_address(address)


@pytest.mark.parametrize(
    ("node_id", "owner"), [("a-1", "a"), ("a-b-1", "a-b"), ("a-", None), ("a", None), ("-1", None)]
)
def test_a_nodes_id_belongs_to_one_member(node_id: str, owner: str | None):
    assert [name for name in ("a", "a-b") if names.is_node_of(node_id, name)] == (
        [] if owner is None else [owner]
    )
