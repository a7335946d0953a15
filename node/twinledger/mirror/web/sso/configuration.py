"""The file of single sign-on: the provider, and the identity that each person stands for.

Names are compared and copied exactly. Folding, escaping or cutting one could give two people one
identity, so a name that does not fit an identity is refused.
"""

import hashlib
import logging
import os
import re
import stat
from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property, lru_cache
from itertools import combinations
from pathlib import Path
from typing import Annotated, Final, NamedTuple, Self
from urllib.parse import urlsplit

from pydantic import Field, StrictBool, ValidationInfo, field_validator, model_validator

from twinledger.files.settings import Section, read_settings
from twinledger.files.text import plain_text
from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import IDENTITY_PATTERN, IdentityName
from twinledger.mirror.web.public_url import is_loopback_name

NAME_LENGTH_MAX: Final = 255
MAPPINGS_MAX: Final = 1000
_PLACEHOLDER: Final = "{name}"
_IDENTITY: Final = re.compile(IDENTITY_PATTERN)
_DISPLAY_CLAIMS: Final = ("name", "given_name", "family_name", "middle_name", "nickname")
_Text = Annotated[str, Field(min_length=1, max_length=NAME_LENGTH_MAX)]

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Person:
    """Somebody for whom the provider has vouched."""

    name: str
    groups: frozenset[str]


class Secrets(NamedTuple):
    """The values that tie the provider's answer to one attempt of one browser."""

    state: str
    nonce: str
    code_verifier: str


class Mapping(Section):
    """Gives an identity to the people who meet all of its conditions.

    Attributes:
        name: The one name that it is for.
        group: The group that they must be in.
        domain: The end of their names, after `@`. It is no part of `{name}`.
        identity: An identity, or a template that ends in `{name}`.
        sign: Whether they may have the mirror sign as that identity.
    """

    name: _Text | None = None
    group: _Text | None = None
    domain: Annotated[_Text, Field(pattern=r"^[^@*\s]+$")] | None = None
    identity: str
    sign: StrictBool = False

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not (self.name or self.group or self.domain):
            raise ValueError("say whom it is for, with name, group or domain")
        if not _IDENTITY.fullmatch(f"{self.stem}x" if self.is_template else self.identity):
            raise ValueError("identity is like maker/ana, or ends in {name} like maker/{name}")
        if self.name and (self.domain or self.is_template):
            raise ValueError("with name, write the identity out and give no domain")
        if self.sign and not (self.name or self.is_template):
            raise ValueError("each person who signs needs an identity: end identity in {name}")
        return self

    @property
    def is_template(self) -> bool:
        """Whether the identity depends on the person's name."""
        return self.identity.endswith(_PLACEHOLDER)

    @property
    def stem(self) -> str:
        """The identity without `{name}`."""
        return self.identity.removesuffix(_PLACEHOLDER)

    def fits(self, person: Person) -> bool:
        """Returns whether a person meets its conditions."""
        _, at, domain = person.name.partition("@")
        return (
            self.name in (None, person.name)
            and (self.group is None or self.group in person.groups)
            and (self.domain is None or (at, domain) == ("@", self.domain))
        )


@dataclass(frozen=True, slots=True)
class Grant:
    """The identity that a mapping gives one person.

    Attributes:
        identity: The identity.
        mapping: The mapping.
        credential: A hash of the mapping and its provider. If that changes, the sessions end.
    """

    identity: IdentityName
    mapping: Mapping
    credential: bytes


class Configuration(Section):
    """The whole file. Of its mappings, the first that fits a person decides."""

    issuer: _Text
    client_id: _Text
    client_secret_file: Path | None = None
    client_secret_variable: _Text | None = None
    label: _Text = "single sign-on"
    name_claim: _Text = "email"
    groups_claim: _Text = "groups"
    scopes: tuple[Annotated[str, Field(pattern=r"^[!-~]+$")], ...] = ("email", "profile")
    mapping: tuple[Mapping, ...] = Field(default=(), max_length=MAPPINGS_MAX)

    @field_validator("issuer")
    @classmethod
    def _check_issuer(cls, issuer: str) -> str:
        if not is_safe_address(issuer, issuer) or re.search(r"[?#@]|/\.well-known/", issuer):
            raise ValueError("it is like https://login.example.com, without /.well-known/...")
        return issuer

    @field_validator("client_secret_file")
    @classmethod
    def _beside_the_file(cls, path: Path, info: ValidationInfo) -> Path:
        return Path(info.context or "", path)

    @field_validator("name_claim")
    @classmethod
    def _check_claim(cls, claim: str) -> str:
        if claim in _DISPLAY_CLAIMS:
            raise ValueError("people choose that themselves; take email, sub or another unique one")
        return claim

    @model_validator(mode="after")
    def _check(self) -> Self:
        if (self.client_secret_file is None) == (self.client_secret_variable is None):
            raise ValueError("give either client_secret_file or client_secret_variable")
        templates = {(each.stem, each.domain) for each in self.mapping if each.is_template}
        if self.name_claim == "email" and any(domain is None for _, domain in templates):
            raise ValueError("an identity has no @, so a mapping with {name} needs a domain")
        for first, second in combinations(sorted(stem for stem, _ in templates), 2):
            if second.startswith(first):
                raise ValueError(
                    f"{first}{_PLACEHOLDER} and {second}{_PLACEHOLDER} could give two people one"
                    " identity; begin them differently, like maker/a-{name} and maker/b-{name}"
                )
        signers: dict[str, str] = {}
        for each in self.mapping:
            if each.sign and each.name and signers.setdefault(each.stem, each.name) != each.name:
                raise ValueError(f"two names sign as {each.identity}; give each an identity")
        return self

    def client_secret(self) -> str:
        """Reads the client's secret, or raises CONFIG_INVALID."""
        if (path := self.client_secret_file) is None:
            secret = os.environ.get(self.client_secret_variable or "", "")
        else:
            secret = _read_text(path, stat.S_IRWXO)
        if not secret.strip():
            source = path or f"the variable {self.client_secret_variable}"
            raise LedgerError(Code.CONFIG_INVALID, f"{source} has no client secret")
        return secret.strip()

    def grant(self, person: Person, taken: Collection[str]) -> Grant:
        """Returns a person's identity. No template gives one of `taken`, or of another mapping.

        Raises:
            LedgerError: SSO_NOT_MAPPED.
        """
        mapping = next((each for each in self.mapping if each.fits(person)), None)
        if mapping is None:
            lacks_groups = not person.groups and any(each.group for each in self.mapping)
            hint = f", and has no groups in the claim {self.groups_claim!a}" if lacks_groups else ""
            raise not_mapped(person.name, f"fits no mapping{hint}")
        identity = mapping.stem
        if mapping.is_template:
            own_part = person.name.partition("@")[0] if mapping.domain else person.name
            identity += own_part
            if not (own_part and _IDENTITY.fullmatch(identity)):
                raise not_mapped(person.name, f"does not fit into {mapping.identity}")
            if identity in taken or any(each.identity == identity for each in self.mapping):
                raise not_mapped(person.name, f"would be {identity}, which is somebody else's")
        return Grant(IdentityName(identity), mapping, self._credential_of(mapping))

    def grant_again(self, name: str, credential: bytes, taken: Collection[str]) -> Grant | None:
        """Returns a session's grant, or None if its mapping is gone or no longer decides."""
        if (mapping := self._by_credential.get(credential)) is None:
            return None
        try:
            grant = self.grant(Person(name, frozenset({mapping.group or ""})), taken)
        except LedgerError:
            return None
        return grant if grant.credential == credential else None

    @cached_property
    def _by_credential(self) -> dict[bytes, Mapping]:
        return {self._credential_of(each): each for each in self.mapping}

    def _credential_of(self, mapping: Mapping) -> bytes:
        terms = (self.issuer, self.client_id, self.name_claim, self.groups_claim, mapping)
        return hashlib.sha256(ascii(terms).encode()).digest()


def not_mapped(name: str, reason: str) -> LedgerError:
    """Returns the error for a person who gets no identity. It has the whole name, to pass on."""
    return LedgerError(Code.SSO_NOT_MAPPED, f"{name!a} {reason}")


def is_safe_address(address: str, issuer: str) -> bool:
    """Returns whether an address has TLS, or is on this machine as the issuer is."""
    try:
        parts, of_issuer = urlsplit(address), urlsplit(issuer)
        is_local = all(is_loopback_name(each.hostname or "") for each in (parts, of_issuer))
        has_host = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    is_plain = re.fullmatch(r"[!-\[\]-~]+", address) is not None
    return is_plain and has_host and parts.scheme in (("https", "http") if is_local else ("https",))


def read(path: Path) -> Configuration:
    """Reads and checks the file, or raises CONFIG_INVALID."""
    return _parsed(path, _read_text(path, stat.S_IWOTH))


def check_at_start(path: Path) -> None:
    """Raises CONFIG_INVALID unless somebody could log in with the file. It asks no provider."""
    configuration = read(path)
    configuration.client_secret()
    if not configuration.mapping:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} has no [[mapping]], so it admits nobody")


class CurrentConfiguration:
    """The file of a running mirror. It is read each time, so a change counts at once."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._problem: str | None = None

    def get(self) -> Configuration | None:
        """Returns the file's content; None without a file, and while it cannot be used."""
        try:
            configuration = read(self._path) if self._path else None
        except LedgerError as error:
            if self._problem != error.summary:
                logger.error("single sign-on is off: %s", error.summary)  # noqa: TRY400 - no fault
            self._problem = error.summary
            return None
        self._problem = None
        return configuration


@lru_cache(maxsize=1)
def _parsed(path: Path, text: str) -> Configuration:
    return read_settings(path, Configuration, text=text)


def _read_text(path: Path, forbidden_mode: int) -> str:
    with errors_naming(path):
        mode, raw = stat.S_IMODE(path.stat().st_mode), path.read_bytes()
    if mode & forbidden_mode:
        detail = f"{path} has the mode {mode:04o} and is open to other users; run chmod 600 on it"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    try:
        return plain_text(raw).decode()
    except UnicodeDecodeError:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is not UTF-8") from None
