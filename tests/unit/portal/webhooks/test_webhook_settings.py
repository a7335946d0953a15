"""The file of webhooks: each mistake is named, and no error repeats a secret."""

import pytest

from tests.support.mirror.receiving import SECRET, write_webhooks
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.webhooks.settings import read_hooks

URL = "https://erp.example/hook"


def detail_of(file):
    with pytest.raises(LedgerError) as caught:
        read_hooks(file)
    assert caught.value.code is Code.CONFIG_INVALID
    return caught.value.detail


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"url": "http://erp.example/sesame"}, "allow_plain_http = true"),
        ({"url": "http://127.0.0.1.example/"}, "allow_plain_http = true"),
        ({"url": "http://localhost/", "proxy": "http://proxy.example"}, "allow_plain_http = true"),
        ({"url": "erp.example/sesame"}, "write it like https://"),
        ({"url": "https://erp:sesame/x@erp.example/"}, "percent-encoded"),
        ({"url": "https://sesame/x@erp.example/"}, "percent-encoded"),
        ({"url": "https://erp.example:99999/"}, "write it like https://"),
        ({"url": "https:///sesame"}, "write it like https://"),
        ({"url": "https://999.1.1.1/"}, "write it like https://"),
        ({"name": "../erp"}, "lowercase letters"),
        ({"identity": "erp"}, "webhook erp: "),
        ({"events": []}, "some of updates, alarms, approvals, proposals"),
        ({"events": ["alarm"]}, "'alarms'"),
        ({"twins": []}, "leave it out"),
        ({"prefix": "pump-*"}, "no wildcards"),
        ({"twin": "pump"}, "no such setting"),
        ({"after": -1}, "after: "),
        ({"secret_file": None}, "openssl rand"),
        ({"secret_file": "missing"}, "openssl rand"),
        ({"secret_file": "whsec_sesame"}, "not be the secret itself"),
        ({"secret": "whsec_sesame"}, "no such setting"),
        ({"secret_file": None, "secret_variable": "NO_SUCH"}, "the variable NO_SUCH must hold"),
        ({"ca_file": "webhooks.toml"}, "no certificate in PEM"),
    ],
)
def test_a_mistake_in_an_entry_is_named_without_its_secrets(tmp_path, entry, words):
    detail = detail_of(write_webhooks(tmp_path / "webhooks.toml", {"url": URL} | entry))
    assert words in detail
    assert "sesame" not in detail


@pytest.mark.parametrize("text", ["", "sesame", "whsec_sesame12", SECRET[6:], f"{SECRET}!"])
def test_a_weak_secret_is_refused_with_the_way_to_make_one(tmp_path, text):
    file = write_webhooks(tmp_path / "webhooks.toml", {"url": URL})
    (tmp_path / "hook.secret").write_text(text)
    assert "openssl rand" in (detail := detail_of(file))
    assert "sesame" not in detail


def test_a_secret_that_others_can_read_and_a_repeated_name_are_refused(tmp_path):
    file = write_webhooks(tmp_path / "webhooks.toml", {"url": URL}, {"url": URL})
    assert "two webhooks have the name erp" in detail_of(file)
    write_webhooks(file, {"url": URL})
    (tmp_path / "hook.secret").chmod(0o644)
    assert "hook.secret has the mode 0644 and is open to other users" in detail_of(file)
    file.chmod(0o666)
    assert "webhooks.toml has the mode 0666" in detail_of(file)


def test_plain_http_is_allowed_to_this_machine_or_when_the_entry_says_so(tmp_path):
    entries = [
        {"name": "a", "url": "http://[::1]:9000/"},
        {"name": "b", "url": "http://user:sesame@erp.example:81/", "allow_plain_http": True},
    ]
    hooks = read_hooks(write_webhooks(tmp_path / "webhooks.toml", *entries))
    assert [each.host for each in hooks.values()] == ["[::1]:9000", "erp.example:81"]
