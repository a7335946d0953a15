"""E-mail, Slack and Teams through apprise, and the main module of the process that sends.

Only these three plugins are loaded, and only with the options that name a receiver. Others could
fetch templates or keys, follow redirects, or accept any certificate. The templates beside this
file put the sentence into a field without markup, and have no images for readers to fetch.

apprise takes proxies and logins from the environment, reads answers of any size for any time, and
logs addresses with their secrets. So it sends in a process of its own, and its log goes nowhere.
"""

import json
import logging
import os
import re
import signal
import smtplib
import ssl
import sys
import tempfile
import warnings
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from functools import lru_cache
from html import escape
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.children import socket_to_mirror
from twinledger.portal.webhooks.failures import Failure, Outcome, cause_of

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # it imports imghdr
    from apprise import AppriseAsset, NotifyFormat
    from apprise.plugins.email.base import NotifyEmail
    from apprise.plugins.slack import NotifySlack
    from apprise.plugins.workflows import NotifyWorkflows

_PLUGINS: Final[dict[Any, tuple[str, str]]] = {
    NotifyEmail: ("mailtos?", "from to smtp mode user pass reply"),
    NotifySlack: ("slack", "mode"),
    NotifyWorkflows: ("workflows?", "api-version sp sv sig pa route"),
}
"""The schemes of each, and the options that an address may have."""
_TEMPLATES: Final = {NotifySlack: "slack.json", NotifyWorkflows: "teams.json"}
_WAIT_S: Final = 15
_PERMANENT: Final = range(500, 600)
"""The replies of a mail server after which another try is useless (RFC 5321, section 4.2.1)."""
_SILENT: Final = logging.CRITICAL + 1
_HOW: Final = (
    "its address must be like mailtos://USER:PASSWORD@SERVER?from=ADDRESS&to=ADDRESS, with special"
    " characters percent-encoded, or be a webhook's URL from Slack or Teams"
)

_logger = logging.getLogger("apprise")
_logger.propagate = False
_logger.setLevel(_SILENT)


class Server(NamedTuple):
    """The machine to which an address leads, and the recipients if it is that of a mail."""

    name: str
    port: int | None
    recipients: tuple[str, ...] = ()
    is_encrypted: bool = True

    @property
    def host(self) -> str:
        """Its name and port."""
        return f"{self.name}:{self.port}" if self.port else self.name


@lru_cache(64)
def server_of(url: str) -> Server:
    """Checks an address without any connection, or raises CONFIG_INVALID."""
    service = _service(url, {})
    if isinstance(service, NotifyEmail):
        recipients = tuple(dict.fromkeys(address.lower() for _, address in service.targets))
        is_encrypted = service.secure_mode != "insecure"
        return Server(service.smtp_host, service.port, recipients, is_encrypted)
    if isinstance(service, NotifySlack):
        return Server("hooks.slack-gov.com" if service.mode != "hook" else "hooks.slack.com", None)
    return Server(service.host, service.port)


def _service(url: str, tokens: dict[str, str]) -> Any:
    plugin, options = _parsed(url)
    _, option_names = _PLUGINS[plugin]
    allowed = option_names.split()
    if options["qsd"].keys() - allowed:
        detail = f"its address may have only the options {', '.join(allowed)}"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    asset = AppriseAsset(app_id="twinledger", http_redirects=False, interpret_emojis=False)
    options |= {"asset": asset, "rto": _WAIT_S, "cto": _WAIT_S, "store": False}
    if plugin in _TEMPLATES:
        template = Path(__file__).with_name(_TEMPLATES[plugin]).as_uri()
        options |= {"template": template, "tokens": tokens}
    with suppress(Exception):  # its words may repeat the address
        service = plugin(**options)
        if _is_usable(service, options["qsd"].get("to", "")):
            return service
    raise LedgerError(Code.CONFIG_INVALID, _HOW)


def _parsed(url: str) -> tuple[Any, dict[str, Any]]:
    # After a raw /, ? or @ in a password, a part of the credentials would count as the host.
    is_misread = re.match(r"[a-z]+://([^/?]*/[^?]*@|[^/?@]*:(?![0-9]+[/?])[^@]*\?.*@)", url)
    is_misread = is_misread or re.match(r"[a-z]+://[^/?]*@[^?]*@", url)
    is_plain = re.fullmatch("[!-~]{1,2000}", url) and not {"#", "\\"} & set(url)
    for plugin, (schemes, _) in _PLUGINS.items() if is_plain and not is_misread else ():
        parse = plugin.parse_url if re.match(f"{schemes}://", url) else plugin.parse_native_url
        with suppress(Exception):  # as above
            if options := parse(url):
                return plugin, options
    raise LedgerError(Code.CONFIG_INVALID, _HOW)


def _is_usable(service: Any, recipients: str) -> bool:
    """Returns False for what apprise would drop with a warning, or would send without template."""
    if isinstance(service, NotifyEmail):
        named = {address.lower() for _, address in service.targets}
        return bool(service.smtp_host) and named == {*recipients.lower().split(",")}
    if isinstance(service, NotifySlack):
        return service.mode in ("hook", "gov-hook") and service.channels == [None]
    return True


class _Witness(logging.Handler):
    """Learns from apprise's log what has happened, since its result is only true or false."""

    def __init__(self) -> None:
        super().__init__()
        self.failure = Failure("did not take the message")
        self.reached: set[str] = set()
        self.refused: dict[str, int] = {}

    def emit(self, record: logging.LogRecord) -> None:
        error = sys.exception()
        text = record.getMessage()
        if sent := re.fullmatch("Sent Email to (.+)", text):
            self.reached.add(sent[1].lower())
        if isinstance(error, smtplib.SMTPRecipientsRefused):
            replies = error.recipients.items()
            self.refused |= {to.lower(): code for to, (code, _) in replies if code in _PERMANENT}
            self.failure = Failure(f"refused a recipient with {max(error.recipients.values())[0]}")
        elif isinstance(error, smtplib.SMTPResponseException):
            is_login = isinstance(error, smtplib.SMTPAuthenticationError)
            remark = " to the login" if is_login else ""
            self.failure = Failure(f"answered {error.smtp_code}{remark}")
        elif isinstance(error, smtplib.SMTPNotSupportedError):
            self.failure = Failure("does not offer STARTTLS or a login, which its address asks for")
        elif error:
            self.failure = Failure(f"cannot be reached: {cause_of(error)}")
        elif status := re.fullmatch(r"Failed to send.*error=(\d{3})\.", text):
            digits = status[1]
            remark = ", a redirect, which is not followed" if digits.startswith("3") else ""
            self.failure = Failure(f"answered {digits}{remark}", status=int(digits))


def send(url: str, recipients: Sequence[str], subject: str, sentence: str, link: str) -> Outcome:
    """Sends a message. A mail goes only to those of its address who are among `recipients`."""
    service = _service(url, {"link": link, "preview": escape(subject, quote=False)})
    if isinstance(service, NotifyEmail):
        service.targets = [target for target in service.targets if target[1].lower() in recipients]
    body = f"{sentence}\n\n{link}\n" if isinstance(service, NotifyEmail) else sentence
    body = escape(body, quote=False) if isinstance(service, NotifySlack) else body
    _logger.setLevel(logging.DEBUG)
    _logger.addHandler(witness := _Witness())
    try:
        is_sent = service.send(body, subject, body_format=NotifyFormat.TEXT)
    finally:
        _logger.removeHandler(witness)
        _logger.setLevel(_SILENT)
    if is_sent:
        return Outcome(None, is_delivered=True)
    settled = witness.reached | witness.refused.keys()
    deferred = tuple(recipient for recipient in recipients if recipient not in settled)
    refused_with = max(witness.refused.values(), default=None)
    return Outcome(witness.failure, bool(witness.reached), deferred, refused_with)


def _confine(proxy: str | None, authority: str | None, folder: Path) -> None:
    """Lets only the webhook's settings say which proxy is used, and whose certificates count."""
    for name in [
        variable for variable in os.environ if variable.lower().endswith(("_proxy", "_ca_bundle"))
    ]:
        del os.environ[name]
    os.environ.update({"https_proxy": proxy} if proxy else {"no_proxy": "*"}, NETRC=os.devnull)
    if authority:
        (file := folder / "authority.pem").write_text(authority)
        os.environ.update(SSL_CERT_FILE=str(file), SSL_CERT_DIR=str(folder))
    if bundle := ssl.get_default_verify_paths().cafile:
        os.environ["REQUESTS_CA_BUNDLE"] = bundle


def _main() -> None:
    with socket_to_mirror() as connection, connection.makefile("rw") as mirror:
        order = json.loads(mirror.readline())
        signal.alarm(order["seconds"])  # it ends this process even if the mirror was killed
        logging.root.handlers = [logging.NullHandler()]  # urllib3 may log an address too
        with tempfile.TemporaryDirectory() as folder:
            try:
                _confine(order["proxy"], order["authority"], Path(folder))
                outcome = send(order["url"], order["recipients"], **order["note"])
            except Exception as error:  # noqa: BLE001 - its words may repeat the address
                failure = Failure(f"cannot be reached: {cause_of(error)}")
                outcome = Outcome(failure, False, tuple(order["recipients"]))
        mirror.write(json.dumps(asdict(outcome)) + "\n")


if __name__ == "__main__":
    _main()
