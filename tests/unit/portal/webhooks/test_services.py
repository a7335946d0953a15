"""One message through apprise: its address, its text, and the guards around its process."""

import asyncio
import logging
import socket
import sys
from dataclasses import asdict

import pytest

from tests.support.certificates.web_certificate import write_certificate
from tests.support.cli.commands import answer
from tests.support.mirror.people import Chat, Mailbox
from tests.support.mirror.receiving import Receiving, write_webhooks
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal import webhooks
from twinledger.portal.webhooks import notes, services
from twinledger.portal.webhooks.failures import Outcome
from twinledger.portal.webhooks.notes import Note
from twinledger.portal.webhooks.settings import read_hooks

MESSAGE = {"form": "message", "events": ["alarms"], "secret_file": None}
MAIL = "mailtos://me:sesame@mail.example?from=a@example.com&to=b@example.com"
LINK = "https://ledger.example/alarms?twin=box"
NOTE = Note.of("Alarm on box: warm", "Alarm on box: warm, peak 9.5.", LINK)
HOSTILE = (
    "<!channel> <at>ann</at> @here [pay](https://evil.example) evil.example {{link}}"
    " =?utf-8?b?QQ==?= 10.1.2.3\r\nBcc: eve@evil.example"
)


def hook_of(folder, **entry):
    return read_hooks(write_webhooks(folder / "webhooks.toml", MESSAGE | entry))["erp"]


def sent(folder, **entry):
    """Returns why a message from a real process has failed, or None."""
    hook = hook_of(folder, **entry)
    failure = asyncio.run(notes.send(hook, NOTE, hook.recipients)).failure
    return failure and failure.reason


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"url": None}, "just one of url, secret_file"),
        ({"secret_file": "hook.secret"}, "just one of url, secret_file"),
        ({"events": ["alarms", "updates"]}, "only of alarms"),
        ({"form": None, "secret_file": "hook.secret"}, 'needs form = "message"'),
        ({"url": "json://sesame.example/"}, "must be like mailtos://"),
        ({"url": "https://erp.example/sesame"}, "must be like mailtos://"),
        ({"url": "slack://xoxb-sesame-1234/alarms"}, "must be like mailtos://"),
        ({"url": MAIL.replace("sesame", "sesame/x")}, "percent-encoded"),
        ({"url": MAIL.replace("sesame", "x@sesame")}, "percent-encoded"),
        ({"url": None, "secret_file": MAIL}, "must not be the secret itself"),
        ({"url": MAIL.replace("sesame", "12?sesame")}, "its address"),
        ({"url": MAIL.replace("sesame", "12/sesame")}, "percent-encoded"),
        ({"url": MAIL.replace("b@example.com", "sesame")}, "must be like mailtos://"),
        ({"url": MAIL.replace("mailtos", "mailto")}, "allow_plain_http = true"),
        ({"url": f"{MAIL}&mode=insecure"}, "allow_plain_http = true"),
        (
            {"url": "mailto://me@localhost?to=a@b.example&from=a@b.example&smtp=b.example"},
            "allow_plain_http",
        ),
        ({"url": f"{MAIL}&verify=no"}, "only the options"),
        ({"url": f"{MAIL}&wkd=yes"}, "only the options"),
        ({"url": f"{MAIL}&+Bcc=sesame"}, "only the options"),
        ({"url": "workflows://127.0.0.1/id/sesame?template=/x"}, "only the options"),
        ({"url": "workflows://127.0.0.1/id/sesame?redirect=yes"}, "only the options"),
        ({"proxy": "http://127.0.0.1:1"}, "through a proxy"),
    ],
)
def test_a_mistake_in_an_address_is_named_without_its_secret(tmp_path, caplog, entry, words):
    caplog.set_level(logging.DEBUG)
    with pytest.raises(LedgerError, match="CONFIG_INVALID") as caught:
        hook_of(tmp_path, **{"url": MAIL} | entry)
    assert words in caught.value.detail
    assert "sesame" not in caught.value.detail + caplog.text


@pytest.mark.parametrize(
    ("url", "host"),
    [
        (MAIL, "mail.example:587"),
        (
            MAIL.replace("me:", "me%40example.com:").replace("?", ":465?mode=ssl&"),
            "mail.example:465",
        ),
        ("https://hooks.slack.com/services/T1/B1/sesame", "hooks.slack.com"),
        (
            (
                "https://a.westeurope.logic.azure.com:443/workflows/1f/triggers/manual/paths/invoke"
                "?api-version=2016-06-01&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=sesame"
            ),
            "a.westeurope.logic.azure.com:443",
        ),
    ],
)
def test_an_address_is_read_from_its_secret_file_and_only_its_host_shows(tmp_path, url, host):
    (tmp_path / "address").touch(0o600)
    (tmp_path / "address").write_text(f"{url}\n")
    hook = hook_of(tmp_path, secret_file="address")
    assert (hook.host, hook.url) == (host, url)
    assert "sesame" not in repr(hook)


def test_without_apprise_the_error_says_how_to_install_it(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "apprise", None)
    monkeypatch.delitem(sys.modules, services.__name__)
    monkeypatch.delattr(webhooks, "services")
    with pytest.raises(LedgerError, match=r"run `.+` to add the messages extra") as caught:
        hook_of(tmp_path, url=MAIL)
    assert caught.value.code is Code.MISSING_EXTRA


def test_a_users_text_makes_no_header_link_or_mention(tmp_path, monkeypatch):
    note, tls = asdict(Note.of(HOSTILE, HOSTILE, LINK)), write_certificate(tmp_path)
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(tls[0]))
    monkeypatch.setenv("no_proxy", "*")
    with Mailbox() as mailbox, Chat() as slack, Chat(tls) as teams:
        monkeypatch.setattr(services.NotifySlack, "webhook_url", f"http://{slack.host}")
        for url in (mailbox.url, "slack://T1/B1/c", f"workflows://{teams.host}/id/sesame"):
            assert services.send(url, ["ann@example.com"], **note) == Outcome(None, True)
    (mail,), (to_slack,) = mailbox.mails, slack.posted[0][2]["attachments"]
    card = teams.posted[0][2]["attachments"][0]["content"]
    text, link = (each["text"] for each in to_slack["blocks"])
    (run,) = card["body"][0]["inlines"]
    assert (mail.get_content_type(), mail["Bcc"]) == ("text/plain", None)
    assert (text["type"], run["type"]) == ("plain_text", "TextRun")
    texts = [mail["Subject"], mail.get_content().splitlines()[0], run["text"]]
    assert {it.replace("\u200c", "") for it in texts} == {HOSTILE.replace("\r\n", r"\r\n")}
    for each in (*texts, text["text"], to_slack["fallback"]):
        signs = ("<!", "<at", "@here", "](", "://", "evil.example", "10.1.2", "{{")
        assert [it for it in signs if it in each] == []
    assert mail.get_content().split()[-1] == card["actions"][0]["url"] == LINK
    assert link["text"].startswith(f"<{LINK}|")
    assert "github" not in str(slack.posted[0][2]) + str(card)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:Session.login_data:DeprecationWarning")
def test_mail_needs_a_trusted_certificate_and_the_right_login(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "twinledger")
    with Mailbox(tls := write_certificate(tmp_path)) as mailbox:
        assert "its certificate is refused" in sent(tmp_path, url=mailbox.url)
        wrong = mailbox.url.replace("open", "shut")
        assert sent(tmp_path, url=wrong, ca_file=str(tls[0])) == "answered 535 to the login"
        assert sent(tmp_path, url=mailbox.url, ca_file=str(tls[0])) is None
    assert mailbox.subjects == [NOTE.subject]
    assert "sesame" not in caplog.text


@pytest.mark.full
def test_only_the_settings_choose_a_proxy_and_no_redirect_is_followed(tmp_path, monkeypatch):
    tls = write_certificate(tmp_path)
    (netrc := tmp_path / "netrc").write_text("default login me password sesame\n")
    with Chat(tls) as teams, Chat() as proxy:
        entry = {"url": f"workflows://{teams.host}/id/sesame", "ca_file": str(tls[0])}
        monkeypatch.setenv("HTTPS_PROXY", f"http://{proxy.host}")
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(tls[0]))
        monkeypatch.setenv("NETRC", str(netrc))
        assert "its certificate is refused" in sent(tmp_path, url=entry["url"])
        teams.status = 307
        assert sent(tmp_path, **entry) == "answered 307, a redirect, which is not followed"
        ((_, headers, _),) = teams.posted
        assert (proxy.tunnels, headers["authorization"]) == ([], None)
        assert "cannot be reached" in sent(tmp_path, **entry, proxy=f"http://{proxy.host}")
        assert proxy.tunnels == [teams.host]


@pytest.mark.slow
def test_a_server_that_never_answers_is_given_up(tmp_path, monkeypatch):
    monkeypatch.setattr(notes, "DEADLINE_S", 1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"mailto://127.0.0.1:{silent.getsockname()[1]}?from=a@b.example&to=a@b.example"
        assert sent(tmp_path, url=url) == "did not answer within 1 s"


@pytest.mark.slow
def test_the_test_command_reaches_both_forms_without_a_mirror(tmp_path):
    with Mailbox() as mailbox, Receiving() as receiver:
        entries = {"url": receiver.url}, MESSAGE | {"name": "ann", "url": mailbox.url}
        write_webhooks(tmp_path / "webhooks.toml", *entries)
        for name in ("erp", "ann"):
            assert answer("mirror", "webhook", "test", name, "--dir", tmp_path)["webhook"] == name
    assert (receiver.types, mailbox.subjects) == (["webhook.test"], ["Test from twinledger"])
