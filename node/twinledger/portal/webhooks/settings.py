"""The file of webhooks. Its errors repeat no secret and no address, which may hold one."""

import os
import re
import ssl
from base64 import b64decode
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final, Self
from urllib.parse import urlsplit

import httpx2
from pydantic import AfterValidator, Field, ValidationInfo, field_validator, model_validator

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_prefix, watched_id
from twinledger.mirror.reading.history import WATCHED_MAX
from twinledger.portal.web.operator_files import secret_text, settings_text
from twinledger.portal.web.public_url import is_loopback_name
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.settings import Section, read_settings
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import read_file

WEBHOOKS_FILE: Final = "webhooks.toml"
"""The default name of the file, in the mirror's folder."""
WEBHOOKS_MAX: Final = 32
_SECRET_PREFIX: Final = "whsec_"  # noqa: S105 - every secret begins with it
_SECRET_BYTES: Final = range(24, 65)
_SECRETS_MAX: Final = 2
_HOW_TO_MAKE: Final = 'make one with (umask 077; echo "whsec_$(openssl rand -base64 32)" > FILE)'


class Kind(StrEnum):
    """The kinds of events that a webhook can ask for."""

    UPDATES = "updates"
    ALARMS = "alarms"
    APPROVALS = "approvals"
    PROPOSALS = "proposals"
    ALARM_STATES = "alarm_states"


_OF_ALARMS: Final = frozenset({Kind.ALARMS, Kind.ALARM_STATES})


class Form(StrEnum):
    """What a webhook sends: events to a program, or sentences to people."""

    JSON = "json"
    MESSAGE = "message"


def _name(text: str) -> str:
    if not re.fullmatch("[a-z0-9][a-z0-9_-]{0,39}", text):
        raise ValueError("a name has up to 40 lowercase letters, digits, - and _")
    return text


def _url(text: str) -> str:
    with suppress(ValueError, httpx2.InvalidURL):
        parts = urlsplit(text)
        is_plain = re.fullmatch("[!-~]{1,2000}", text) and not {"#", "\\"} & set(text)
        # After a raw / or ? in a password, a part of the credentials would count as the host.
        is_misread = "@" in parts.path + parts.query and "@" not in parts.netloc
        is_whole = parts.scheme in ("http", "https") and parts.port != 0 and httpx2.URL(text).host
        if is_plain and is_whole and not is_misread:
            return text
    if re.match("(mailtos?|slack|workflows?)://", text):
        raise ValueError('an address of people needs form = "message"')
    raise ValueError("write it like https://erp.example/path, special characters percent-encoded")


def _not_the_secret(text: str) -> str:
    if text.startswith(_SECRET_PREFIX) or "://" in text:
        raise ValueError("it names where the secret is, and must not be the secret itself")
    return text


_Url = Annotated[str, AfterValidator(_url)]
_SecretSource = Annotated[str, Field(pattern="^[^\0]+$"), AfterValidator(_not_the_secret)]


class Entry(Section):
    """One `[[webhook]]`. docs/webhooks.md describes its keys."""

    name: Annotated[str, AfterValidator(_name)]
    form: Form = Form.JSON
    url: str | None = Field(default=None, repr=False)
    identity: str
    events: tuple[Kind, ...]
    secret_file: _SecretSource | None = None
    secret_variable: _SecretSource | None = None
    twins: tuple[str, ...] | None = Field(default=None, max_length=WATCHED_MAX)
    prefix: str = ""
    after: int | None = Field(default=None, ge=0, lt=INT_MAX, strict=True)
    ca_file: str | None = Field(default=None, pattern="^[^\0]+$")
    proxy: _Url | None = Field(default=None, repr=False)
    allow_plain_http: bool = False
    private_values: bool = Field(default=False, strict=True)
    skip_unreadable: bool = Field(default=False, strict=True)

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str, info: ValidationInfo) -> str:
        return _url(url) if info.data.get("form") is Form.JSON else url

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.form is Form.MESSAGE:
            self._check_message()
        else:
            self._check_json()
        if self.twins == ():
            raise ValueError("twins is empty; leave it out to get every twin")
        return self

    def _check_message(self) -> None:
        if [self.url, self.secret_file, self.secret_variable].count(None) != 2:  # noqa: PLR2004
            raise ValueError("give its address in just one of url, secret_file and secret_variable")
        if not self.events or not {*self.events} <= _OF_ALARMS:
            raise ValueError('a message tells only of alarms; write events = ["alarms"]')

    def _check_json(self) -> None:
        if self.url is None:
            raise ValueError("it needs a url")
        if (self.secret_file is None) == (self.secret_variable is None):
            raise ValueError(f"it needs either secret_file or secret_variable; {_HOW_TO_MAKE}")
        if not self.events:
            raise ValueError(f"events needs some of {', '.join(Kind)}")
        if self.private_values and _OF_ALARMS.isdisjoint(self.events):
            raise ValueError("private_values needs alarms or alarm_states in events")
        hosts = (urlsplit(address).hostname or "" for address in (self.url, self.proxy) if address)
        is_local = all(map(is_loopback_name, hosts))
        if not (self.is_encrypted or is_local or self.allow_plain_http):
            raise ValueError("others could read http; use https, or set allow_plain_http = true")
        if self.ca_file and not self.is_encrypted:
            raise ValueError("ca_file needs a url with https")

    @property
    def is_encrypted(self) -> bool:
        """Whether its `url` has https."""
        return urlsplit(self.url or "").scheme == "https"


class _File(Section):
    webhook: tuple[Entry, ...] = Field(default=(), max_length=WEBHOOKS_MAX)

    @model_validator(mode="after")
    def _check(self) -> Self:
        for name, count in Counter(entry.name for entry in self.webhook).items():
            if count > 1:
                raise ValueError(f"two webhooks have the name {name}")
        return self


@dataclass(frozen=True, slots=True)
class Hook:
    """An entry with the content of the files that it names, so a change of those makes it unequal.

    Attributes:
        url: The receiver's address, wherever the entry has it.
        host: The receiver's host and port: the only part of its address that may be logged.
        twin_ids: Its twins in the ledger's form.
        prefix: Its prefix in the ledger's form.
        secrets: Each signs every request. There are two while one replaces the other.
        authority: The certificates that the receiver's must come from; None for the system's.
        recipients: The addresses of a mail, in lowercase; none for any other receiver.
    """

    entry: Entry
    url: str = field(repr=False)
    host: str
    twin_ids: tuple[str, ...]
    prefix: str
    secrets: tuple[bytes, ...] = field(repr=False)
    authority: str | None = field(repr=False)
    recipients: tuple[str, ...] = field(default=(), repr=False)

    @property
    def has_alarms(self) -> bool:
        """Whether it hears of every alarm that people see."""
        return not _OF_ALARMS.isdisjoint(self.entry.events)

    @property
    def has_states(self) -> bool:
        """Whether it gets each change of an alarm, and not only its opening."""
        return Kind.ALARM_STATES in self.entry.events

    @property
    def has_firings(self) -> bool:
        """Whether it also gets each event that a rule has raised as a part of an alarm."""
        return _OF_ALARMS.issubset(self.entry.events)

    def is_for(self, twin_ids: Sequence[str]) -> bool:
        """Returns whether its filter lets an event about these twins pass."""
        is_named = not {*self.twin_ids}.isdisjoint(twin_ids)
        has_prefix = bool(self.prefix) and any(
            twin_id.startswith(self.prefix) for twin_id in twin_ids
        )
        return is_named or has_prefix or not (self.twin_ids or self.prefix)


def read_hooks(path: Path) -> dict[str, Hook]:
    """Returns a file's webhooks by name. Raises CONFIG_INVALID or MISSING_EXTRA."""
    hooks = {}
    for entry in read_settings(path, _File, text=settings_text(path)).webhook:
        try:
            names.identity(entry.identity)
            twin_ids = tuple(names.twin_id(watched_id(twin_id)) for twin_id in entry.twins or ())
            prefix = names.twin_id_prefix(escape_prefix(entry.prefix))
            authority = _authority(path.parent / entry.ca_file) if entry.ca_file else None
            hooks[entry.name] = _hook(entry, path.parent, twin_ids, prefix, authority)
        except LedgerError as error:
            code = error.code if error.code is Code.MISSING_EXTRA else Code.CONFIG_INVALID
            reason = error.detail if error.code is code else error.message
            raise LedgerError(code, f"{path}: webhook {entry.name}: {reason}") from None
    return hooks


def _hook(
    entry: Entry, folder: Path, twin_ids: tuple[str, ...], prefix: str, authority: str | None
) -> Hook:
    if entry.form is Form.JSON and entry.url:
        host = urlsplit(entry.url).netloc.rpartition("@")[2]
        return Hook(entry, entry.url, host, twin_ids, prefix, _secrets(entry, folder), authority)
    with needing_extra("messages"):
        from twinledger.portal.webhooks import services  # noqa: PLC0415 - it is optional
    file = None if entry.secret_file is None else folder / entry.secret_file
    url = entry.url or secret_text(file, entry.secret_variable)
    server = services.server_of(url)
    if not (server.is_encrypted or is_loopback_name(server.name) or entry.allow_plain_http):
        detail = "others could read its mail; use mailtos://, or set allow_plain_http = true"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    if entry.ca_file and not server.is_encrypted:
        raise LedgerError(Code.CONFIG_INVALID, "ca_file needs an address with mailtos://")
    if entry.proxy and server.recipients:
        raise LedgerError(Code.CONFIG_INVALID, "mail cannot go through a proxy")
    entry = entry.model_copy(update={"events": (Kind.ALARM_STATES,)})
    return Hook(entry, url, server.host, twin_ids, prefix, (), authority, server.recipients)


def _authority(path: Path) -> str:
    text = plain_text(read_file(path, Code.CONFIG_INVALID)).decode("ascii", "ignore")
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except ssl.SSLError, ValueError:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} has no certificate in PEM") from None
    return text


def _secrets(entry: Entry, folder: Path) -> tuple[bytes, ...]:
    file = None if entry.secret_file is None else folder / entry.secret_file
    source = entry.secret_file or f"the variable {entry.secret_variable}"
    if file is not None and not os.path.lexists(file):
        raise LedgerError(Code.CONFIG_INVALID, f"{file}: No such file; {_HOW_TO_MAKE}")
    words = secret_text(file, entry.secret_variable).split()
    with suppress(ValueError):
        keys = tuple(b64decode(word.removeprefix(_SECRET_PREFIX), validate=True) for word in words)
        are_marked = all(word.startswith(_SECRET_PREFIX) for word in words)
        are_long = all(len(key) in _SECRET_BYTES for key in keys)
        if are_marked and are_long and 0 < len(keys) <= _SECRETS_MAX:
            return keys
    detail = f"{source} must hold one or two secrets, whsec_ and 24 to 64 bytes in base64"
    raise LedgerError(Code.CONFIG_INVALID, f"{detail}; {_HOW_TO_MAKE}")
