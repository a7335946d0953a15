"""The file of single sign-on: the provider, and the identity that each person stands for.

Names are compared and copied exactly. Folding, escaping or cutting one could give two people one
identity, so a name that does not fit an identity is refused. So is somebody who nearly fits one
mapping and would get a later one, which may give more.
"""

import hashlib
import re
import unicodedata
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property, lru_cache
from itertools import combinations
from pathlib import Path
from typing import Annotated, Final, NamedTuple, Self
from urllib.parse import urlsplit

from pydantic import Field, StrictBool, ValidationInfo, field_validator, model_validator

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IDENTITY_PATTERN, IdentityName
from twinledger.portal.web.logins import Login
from twinledger.portal.web.operator_files import secret_text, settings_text
from twinledger.portal.web.public_url import is_loopback_name
from twinledger.system.files.settings import Section, read_settings

NAME_LENGTH_MAX: Final = 255
MAPPINGS_MAX: Final = 1000
GOOGLE: Final = "https://accounts.google.com"
_PLACEHOLDER: Final = "{name}"
_IDENTITY: Final = re.compile(IDENTITY_PATTERN)
_DISPLAY_CLAIMS: Final = ("name", "given_name", "family_name", "middle_name", "nickname")
_TRUSTED_CLAIMS: Final = ("sub", "email")
"""OpenID Connect makes `sub` unique and stable, and an `email` counts only if it is verified."""
_Text = Annotated[str, Field(min_length=1, max_length=NAME_LENGTH_MAX)]
_Domain = Annotated[_Text, Field(pattern=r"^[^@*\s]+$")]


@dataclass(frozen=True, slots=True)
class Person:
    """Somebody for whom the provider has vouched.

    Attributes:
        name: Their name.
        groups: The groups that they are known to be in.
        groups_unknown_because: Why they may be in others too; empty if they are not.
        has_private_account: Whether the owner of their address has no say over their account.
        groups_are_text: Whether the claim was one text, in which even spaces may part names.
    """

    name: str
    groups: frozenset[str]
    groups_unknown_because: str = ""
    has_private_account: bool = False
    groups_are_text: bool = False


class Taken(NamedTuple):
    """The identities that are in use outside single sign-on.

    Attributes:
        identities: The identities of the mirror, and of all logins and tokens.
        signing: The identities as which a login or token signs.
    """

    identities: Collection[str]
    signing: Collection[str]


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
        allow_private_account: Whether a private Google account with such an address will do.
    """

    name: _Text | None = None
    group: _Text | None = None
    domain: _Domain | None = None
    identity: str
    sign: StrictBool = False
    allow_private_account: StrictBool = False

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
        """Returns whether a person meets its conditions, or might if their groups were known."""
        _, at, domain = person.name.partition("@")
        return (
            self.name in (None, person.name)
            and (self.admits_groups(person) or bool(person.groups_unknown_because))
            and (self.domain is None or (at, domain) == ("@", self.domain))
        )

    def admits_groups(self, person: Person) -> bool:
        """Returns whether a person is known to be in its group, if it has one."""
        return self.group is None or self.group in person.groups

    def near_miss(self, person: Person, chosen: "Mapping") -> str | None:
        """Returns what keeps a person from it, if that is only a matter of spelling.

        A spelling that the `chosen` mapping has exactly is one that the operator knows.
        """
        groups = [] if self.admits_groups(person) else sorted(person.groups - {chosen.group})
        group = next((name for name in groups if self._resembles(name, person)), None)
        misses = []
        for key, own, known, sent in (
            ("name", self.name, chosen.name, person.name),
            ("domain", self.domain, chosen.domain, person.name.partition("@")[2]),
        ):
            if own is not None and own != sent:
                if own.casefold() != sent.casefold() or sent == known:
                    return None
                misses.append(f"the {key} {sent!a} is not exactly {own!a}")
        if group is not None:
            misses.append(f"the group {group[:NAME_LENGTH_MAX]!a} is not exactly {self.group!a}")
        elif not (self.admits_groups(person) or person.groups_unknown_because):
            return None
        return misses[0] if misses else None

    def _resembles(self, sent: str, person: Person) -> bool:
        """Returns whether a text has its group in another spelling, or among others.

        A provider may leave out a group's parents, and leave out or add its Windows domain.
        """
        own, sent = (
            unicodedata.normalize("NFC", text).casefold() for text in (self.group or "", sent)
        )
        short = own.rpartition("/" if own.startswith("/") else "\\")[2] or own
        name = rf"((/|[\w.-]{{1,64}}\\)?{re.escape(own.removeprefix('/'))}|{re.escape(short)})"
        mark = r"""[,;|\[\]"'\s]""" if person.groups_are_text else r"""[,;|\[\]"']"""
        return bool(re.search(rf"(^|{mark}) ?{name} ?($|{mark})", sent))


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
    name_claim_is_unique_and_stable: StrictBool = False
    groups_claim: _Text = "groups"
    groups_required: StrictBool = True
    hosted_domains: tuple[_Domain, ...] = ()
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
        templates = {(entry.stem, entry.domain) for entry in self.mapping if entry.is_template}
        if self.name_claim == "email" and any(domain is None for _, domain in templates):
            raise ValueError("an identity has no @, so a mapping with {name} needs a domain")
        for first, second in combinations(sorted(stem for stem, _ in templates), 2):
            if second.startswith(first):
                raise ValueError(
                    f"{first}{_PLACEHOLDER} and {second}{_PLACEHOLDER} could give two people one"
                    " identity; begin them differently, like maker/a-{name} and maker/b-{name}"
                )
        signers: dict[str, str] = {}
        for entry in self.mapping:
            if (
                entry.sign
                and entry.name
                and signers.setdefault(entry.stem, entry.name) != entry.name
            ):
                raise ValueError(f"two names sign as {entry.identity}; give each an identity")
        is_trusted = self.name_claim in _TRUSTED_CLAIMS or self.name_claim_is_unique_and_stable
        if not is_trusted and any(entry.sign for entry in self.mapping):
            raise ValueError(
                f"two people could have one {self.name_claim!a}, and so sign as one; take sub, or"
                " if your provider guarantees it, set name_claim_is_unique_and_stable = true"
            )
        return self

    @property
    def is_google(self) -> bool:
        """Whether the provider is Google, at which anybody can have an account."""
        return self.issuer.rstrip("/") == GOOGLE

    @property
    def uses_groups(self) -> bool:
        """Whether a mapping depends on a group."""
        return any(entry.group for entry in self.mapping)

    def client_secret(self) -> str:
        """Reads the client's secret, or raises CONFIG_INVALID."""
        if secret := secret_text(self.client_secret_file, self.client_secret_variable):
            return secret
        source = self.client_secret_file or f"the variable {self.client_secret_variable}"
        raise LedgerError(Code.CONFIG_INVALID, f"{source} has no client secret")

    def grant(self, person: Person, taken: Taken) -> Grant:
        """Returns a person's identity.

        No template gives one that is taken, or is another mapping's. Nobody gets to sign as a login
        or token does.

        Raises:
            LedgerError: SSO_NOT_MAPPED.
        """
        mapping = self._mapping_of(person)
        identity = mapping.stem
        if mapping.is_template:
            own_part = person.name.partition("@")[0] if mapping.domain else person.name
            identity += own_part
            if not (own_part and _IDENTITY.fullmatch(identity)):
                raise not_mapped(person.name, f"does not fit into {mapping.identity}")
            if identity in taken.identities or any(
                entry.identity == identity for entry in self.mapping
            ):
                raise not_mapped(person.name, f"would be {identity}, which is somebody else's")
        if mapping.sign and identity in taken.signing:
            raise not_mapped(person.name, f"would sign as {identity}, as a login or token does")
        return Grant(IdentityName(identity), mapping, self._credential_of(mapping))

    def grant_again(self, name: str, credential: bytes, taken: Taken) -> Grant | None:
        """Returns a session's grant, or None if its mapping is gone or no longer decides."""
        if (mapping := self._by_credential.get(credential)) is None:
            return None
        try:
            grant = self.grant(Person(name, frozenset({mapping.group or ""})), taken)
        except LedgerError:
            return None
        return grant if grant.credential == credential else None

    def _mapping_of(self, person: Person) -> Mapping:
        """Returns the first that fits. None is passed over in doubt: a later one may give more."""
        mapping = next((entry for entry in self.mapping if entry.fits(person)), None)
        if mapping is None:
            lacks_groups = not person.groups and self.uses_groups
            hint = f", and has no groups in the claim {self.groups_claim!a}" if lacks_groups else ""
            raise not_mapped(person.name, f"fits no mapping{hint}")
        if not mapping.admits_groups(person):
            reason = (
                f"has unknown groups: {person.groups_unknown_because}. Have the provider send them,"
                " or put a mapping with this name before those with a group"
            )
            raise not_mapped(person.name, reason)
        for number, earlier in enumerate(self.mapping[: self.mapping.index(mapping)], 1):
            is_same = (earlier.identity, earlier.sign) == (mapping.identity, mapping.sign)
            if not is_same and (miss := earlier.near_miss(person, mapping)):
                reason = (
                    f"nearly fits mapping {number}, and a later one may give more: {miss}."
                    " Correct the mapping, or have the provider send that spelling, and groups as a"
                    " list. For this person alone, put a mapping with this name and an identity of"
                    " their own first"
                )
                raise not_mapped(person.name, reason)
        if person.has_private_account and not mapping.allow_private_account:
            reason = (
                "is a private Google account, which no company manages (it has no claim hd)."
                " A mapping admits it only with allow_private_account = true"
            )
            raise not_mapped(person.name, reason)
        return mapping

    @cached_property
    def _by_credential(self) -> dict[bytes, Mapping]:
        return {self._credential_of(entry): entry for entry in self.mapping}

    def _credential_of(self, mapping: Mapping) -> bytes:
        claims = (self.name_claim, self.groups_claim, self.groups_required, self.hosted_domains)
        terms = (self.issuer, self.client_id, claims, mapping)
        return hashlib.sha256(ascii(terms).encode()).digest()


def not_mapped(name: str, reason: str) -> LedgerError:
    """Returns the error for a person who gets no identity. It has the whole name, to pass on."""
    return LedgerError(Code.SSO_NOT_MAPPED, f"{name!a} {reason}")


def is_safe_address(address: str, issuer: str) -> bool:
    """Returns whether an address has TLS, or is on this machine as the issuer is."""
    try:
        parts = urlsplit(address)
        of_issuer = urlsplit(issuer)
        is_local = all(is_loopback_name(address.hostname or "") for address in (parts, of_issuer))
        has_host = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    is_plain = re.fullmatch(r"[!-\[\]-~]+", address) is not None
    return is_plain and has_host and parts.scheme in (("https", "http") if is_local else ("https",))


def read(path: Path) -> Configuration:
    """Reads and checks the file, or raises CONFIG_INVALID."""
    return _parsed(path, settings_text(path))


def check_at_start(path: Path, logins: Iterable[Login]) -> None:
    """Checks that people could log in with the file, beside these logins. It asks no provider.

    Raises:
        LedgerError: CONFIG_INVALID or IDENTITY_SHARED.
    """
    configuration = read(path)
    configuration.client_secret()
    if not configuration.mapping:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} has no [[mapping]], so it admits nobody")
    signers = {entry.identity: entry.name for entry in configuration.mapping if entry.sign}
    for login in logins:
        if login.signs and (name := signers.get(login.identity)):
            detail = f"{login.name} signs as {login.identity}, and so does {name!a} in {path}"
            raise LedgerError(Code.IDENTITY_SHARED, detail)


@lru_cache(maxsize=1)
def _parsed(path: Path, text: str) -> Configuration:
    return read_settings(path, Configuration, text=text)
