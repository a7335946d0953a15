"""The file that says what a mirror publishes and where, with the secret behind all addresses.

It lies beside the database and not in it, so that a rebuild keeps it. Nothing deletes it or changes
its secret, because every printed label depends on that.

A publication is for exactly one model id or free label. Another version of the model, or a model
that extends it, may give a name another meaning or more fields, so it needs its own publication.
"""

import json
import os
import pwd
import secrets
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, ValidationError, field_serializer, model_validator

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import unique_keys
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.records import TwinRecord
from twinledger.portal.public import addresses
from twinledger.portal.web.operator_files import private_bytes
from twinledger.portal.web.settings import Settings
from twinledger.system.files import durable
from twinledger.system.files.settings import Section, sentences
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import errors_naming

FILE_NAME: Final = "public.json"
"""The name of the file, in the mirror's folder."""
DEFAULT_LISTEN: Final = "127.0.0.1:7482"
PUBLICATIONS_MAX: Final = 1_000
VALUES_MAX: Final = 100
PARTS_MAX: Final = 20
"""The relationships of one publication."""
WITHDRAWN_MAX: Final = 10_000
VALUE_PREFIXES: Final = ("reported/", "telemetry/")
_VERSION: Final = 3
"""The version that is written. Versions 1 and 2 only lack fields, and are read as they are."""
_PATH_DEPTH_MAX: Final = 64
NORMAL_MAX: Final = 200


def _checked(check: Callable[[str], str]) -> AfterValidator:
    """Makes one of the ledger's checks a validator, so that its error names the setting."""

    def validate(text: str) -> str:
        try:
            return check(text)
        except LedgerError as error:
            raise ValueError(error.summary) from None

    return AfterValidator(validate)


def _value_key(key: str) -> str:
    if not key.startswith(VALUE_PREFIXES):
        raise ValueError(f"{excerpt(key)} is neither reported/PATH nor telemetry/SERIES")
    names.path(key.partition("/")[2], _PATH_DEPTH_MAX)
    return key


def _listen_address(text: str) -> str:
    if not names.is_address(text):
        raise ValueError(f"{excerpt(text)} is not HOST:PORT with a fixed port, like 127.0.0.1:7482")
    return text


class PartRelationship(Section):
    """A relationship under which a page lists parts.

    Attributes:
        name: The relationship's name.
        incoming: Whether the parts point to the twin, and not the twin to its parts.
    """

    name: Annotated[str, _checked(names.relationship)]
    incoming: Annotated[bool, Field(strict=True)] = False


class Condition(Section):
    """A published value that says how a product is, with its text while all is well."""

    key: str
    normal: str = Field(min_length=1, max_length=NORMAL_MAX)


class Publication(Section):
    """The content of the pages of one model's twins.

    Attributes:
        model: The model's id with its version, or a free label.
        values: Keys of leaves, in the page's order: ``reported/PATH``, or ``telemetry/SERIES`` for
            the newest sample. A key stands for that one leaf, and for none below it.
        parts: The relationships. A part is listed only if it has a page itself.
        conditions: Among the `values`. A key may have several normal values.
    """

    model: Annotated[str, Field(min_length=1), _checked(names.model)]
    values: tuple[Annotated[str, _checked(_value_key)], ...] = Field(
        default=(), max_length=VALUES_MAX
    )
    parts: tuple[PartRelationship, ...] = Field(default=(), max_length=PARTS_MAX)
    conditions: tuple[Condition, ...] = Field(
        default=(), max_length=VALUES_MAX, exclude_if=lambda conditions: not conditions
    )

    def normal_values(self, key: str) -> list[str]:
        """Returns the texts that a value has while all is well; none if the owner named none."""
        return [condition.normal for condition in self.conditions if condition.key == key]


class Selection(Section):
    """What a company publishes of its own twins.

    Attributes:
        publications: At most one for each model.
        withdrawn: Twins that show nothing, although their model is published.
    """

    publications: tuple[Publication, ...] = Field(default=(), max_length=PUBLICATIONS_MAX)
    withdrawn: frozenset[Annotated[str, _checked(names.twin_id)]] = Field(
        default=frozenset(), max_length=WITHDRAWN_MAX
    )

    @model_validator(mode="after")
    def _has_each_model_once(self) -> Self:
        if len({publication.model for publication in self.publications}) < len(self.publications):
            raise ValueError("a model has two publications")
        return self

    @field_serializer("withdrawn", when_used="json")
    def _in_order(self, withdrawn: frozenset[str]) -> list[str]:
        return sorted(withdrawn)

    def changed(self, **fields: Any) -> Self:
        """Returns a copy with other fields, or raises CONFIG_INVALID."""
        try:
            return self.model_validate(dict(self) | fields)
        except ValidationError as error:
            raise LedgerError(Code.CONFIG_INVALID, sentences(error)) from None

    def publishing(self, publication: Publication) -> Self:
        """Returns a copy with a publication, in place of any earlier one of its model."""
        others = [other for other in self.publications if other.model != publication.model]
        return self.changed(
            publications=sorted([*others, publication], key=lambda entry: entry.model)
        )

    def withdrawing(self, model: str) -> Self:
        """Returns a copy without the publication of a model."""
        return self.changed(
            publications=[
                publication for publication in self.publications if publication.model != model
            ]
        )

    def publication(self, model: str) -> Publication | None:
        """Returns the publication of exactly this model."""
        return next(
            (candidate for candidate in self.publications if candidate.model == model), None
        )

    def publication_of(self, twin: TwinRecord) -> Publication | None:
        """Returns what is published of one of the company's twins; None if nothing is."""
        return None if twin.twin_id in self.withdrawn else self.publication(twin.model)


class _WithoutLogins(Settings):
    """The mirror's rule holds here too, that others are served only with TLS."""

    @property
    def demands_login(self) -> bool:
        return False


class PublicSettings(Selection):
    """The whole file.

    Attributes:
        version: The version of the file's form.
        chain_id: The ledger, in hex. A mirror of another one must publish nothing.
        company: The member whose twins have pages. Another member's mirror must publish nothing.
        secret: The key of all addresses, in hex.
        listen: HOST:PORT of the public server.
        url: The beginning of all addresses, if it is not that of `listen`.
        tls_certificate: The server's certificate with its chain, in PEM.
        tls_key: That certificate's private key.
        withdrawn_models: Withdrawn models to which a twin with a label may have been migrated.
            Such a twin has no page, unlike one whose model was never published.
        has_old_labels: Whether a model was withdrawn. Its labels then get a notice, also when
            nothing else is published.
    """

    version: Literal[1, 2, 3]
    chain_id: str = Field(pattern="^[0-9a-f]{64}$")
    company: Annotated[str, _checked(names.member)]
    secret: str = Field(pattern="^[0-9a-f]{64}$", repr=False)
    listen: Annotated[str, AfterValidator(_listen_address)] = DEFAULT_LISTEN
    url: Annotated[str, _checked(addresses.base_url)] | None = None
    tls_certificate: Path | None = None
    tls_key: Path | None = None
    withdrawn_models: tuple[Annotated[str, _checked(names.model)], ...] = Field(
        default=(), max_length=WITHDRAWN_MAX
    )
    has_old_labels: Annotated[bool, Field(strict=True)] = False

    @model_validator(mode="after")
    def _is_consistent(self) -> Self:
        if (self.tls_certificate is None) != (self.tls_key is None):
            raise ValueError("TLS needs both a certificate and its key")
        return self

    @classmethod
    def new(cls, chain_id: bytes, company: str, listen: str = DEFAULT_LISTEN) -> Self:
        """Returns settings with a new secret, which publish nothing."""
        secret = secrets.token_hex(32)
        return cls(
            version=_VERSION, chain_id=chain_id.hex(), company=company, secret=secret, listen=listen
        )

    def changed(self, **fields: Any) -> Self:
        """Returns a copy of the present version with other fields, or raises CONFIG_INVALID."""
        return super().changed(**fields, version=_VERSION)

    def publishing(self, publication: Publication) -> Self:
        """Returns a copy with a publication, in place of any earlier one of its model."""
        others = {*self.withdrawn_models} - {publication.model}
        return super().publishing(publication).changed(withdrawn_models=sorted(others))

    def withdrawing(self, model: str) -> Self:
        """Returns a copy in which the twins of a model have no page."""
        new = super().withdrawing(model).changed(has_old_labels=True)
        if new.publications and model.startswith(CHECKED_PREFIX):  # no migration leads to a label
            return new.changed(withdrawn_models=sorted({*self.withdrawn_models, model}))
        return new

    @property
    def base_url(self) -> str:
        """The beginning of all addresses, without a last slash."""
        return self.url or f"{'https' if self.tls_certificate else 'http'}://{self.listen}"

    @property
    def prefix(self) -> str:
        """The path of `base_url`, which a proxy may or may not take off; often empty."""
        return urlsplit(self.base_url).path

    @property
    def opens_port(self) -> bool:
        """Whether the server listens at all."""
        return bool(self.publications) or self.has_old_labels

    def for_server(self) -> Settings:
        """Returns the settings of the port. Raises CONFIG_INVALID beyond loopback without TLS."""
        try:
            return _WithoutLogins(self.listen, None, self.tls_certificate, self.tls_key)
        except LedgerError as error:
            if error.code is not Code.MIRROR_EXPOSED:  # whose advice is about logins too
                raise
            detail = (
                f"public pages on {self.listen} need a TLS certificate (--tls-certificate and"
                " --tls-key); behind a proxy use 127.0.0.1"
            )
            raise LedgerError(Code.CONFIG_INVALID, detail) from None

    def publication_of(self, twin: TwinRecord) -> Publication | None:
        """Returns what is published of a twin; None if nothing is, or if another member owns it."""
        return super().publication_of(twin) if twin.owner == self.company else None

    def path_of(self, twin_id: TwinId) -> str:
        """Returns ``/p/TWIN/CODE``, whether or not the twin has a page."""
        return addresses.path_of(bytes.fromhex(self.secret), twin_id)

    def address_of(self, twin_id: TwinId) -> str:
        """Returns the whole address, as a label has it."""
        return self.base_url + self.path_of(twin_id)

    def twin_at(self, twin: str, code: str) -> TwinId | None:
        """Returns the twin that two steps of a path name, or None. It may have no page."""
        return addresses.twin_at(bytes.fromhex(self.secret), twin, code)


def read(path: Path) -> PublicSettings | None:
    """Returns the settings, or None if there is no file.

    Raises:
        LedgerError: CONFIG_INVALID if the file is damaged, or open to other users.
    """
    if (raw := private_bytes(path)) is None:
        return None
    try:
        return _parsed(raw)
    except (ValueError, RecursionError) as error:
        reason = sentences(error) if isinstance(error, ValidationError) else error
        advice = "Repair it or restore it from a backup, because printed labels need its secret"
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {reason}. {advice}") from None


def replace(path: Path, old: PublicSettings | None, new: PublicSettings) -> None:
    """Writes the file if it still has `old`, on which its user has decided.

    Raises:
        LedgerError: CONFIG_INVALID, also in the folder of another user.
    """
    unused = set[str]()
    if not new.withdrawn_models:
        unused.add("withdrawn_models")
    content = new.model_dump(mode="json", exclude_none=True, exclude=unused)
    content |= {name: content.pop(name) for name in Selection.model_fields}  # the long ones last
    with errors_naming(path), durable.locked(path.parent):
        _require_owner(path.parent)
        if read(path) != old:
            detail = f"{path} was changed by another command meanwhile; run this one again"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        durable.replace(path, json.dumps(content, indent=2).encode() + b"\n", private=True)


def _require_owner(folder: Path) -> None:
    """Only its writer can read the file, and a mirror that cannot read it serves no page."""
    owner = folder.stat().st_uid
    if owner not in (0, os.geteuid()):
        name = str(owner)
        with suppress(KeyError):
            name = pwd.getpwuid(owner).pw_name
        detail = f"the mirror could not read what you write in {folder}; act as its owner, {name}"
        raise LedgerError(Code.CONFIG_INVALID, detail)


@lru_cache(maxsize=1)  # only for speed: the server reads the file twice a second
def _parsed(raw: bytes) -> PublicSettings:
    # A second list of withdrawn twins would publish the first.
    content = json.loads(plain_text(raw), object_pairs_hook=unique_keys)
    version = content.get("version") if isinstance(content, dict) else None
    if isinstance(version, int) and version > _VERSION:
        raise ValueError(f"a newer release wrote it, in version {version} of its form")
    return PublicSettings.model_validate(content)
