"""The settings of the OPC UA connector: a TOML file and the environment, checked first."""

import base64
import re
import uuid
from collections import Counter
from pathlib import Path
from typing import Annotated, Final, Literal, NamedTuple, Self
from urllib.parse import unquote

from pydantic import AfterValidator, Field, PlainValidator, model_validator

from twinledger.connectors.mapping.settings import (
    Destination,
    File,
    MetricsSection,
    require_readers_kept,
)
from twinledger.connectors.plugin import OutboxSettings
from twinledger.connectors.readings import Kind, Reading, Row
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.files.settings import (
    Section,
    connector_prefix,
    read_settings,
    setting_variables,
)

VARIABLES_MAX: Final = 50_000
STANDARD_NAMESPACE: Final = "http://opcfoundation.org/UA/"
_NUMBER_MAX: Final = 2**32 - 1

PREFIX: Final = connector_prefix("opcua")


class NodeName(NamedTuple):
    """A node, by its namespace's URI. A namespace's index can change when the server starts."""

    namespace: str
    identifier: int | str | uuid.UUID | bytes

    def __str__(self) -> str:
        """Returns it as OPC 10000-6 writes an ExpandedNodeId."""
        match self.identifier:
            case bytes() as raw:
                identifier = f"b={base64.b64encode(raw).decode()}"
            case other:
                kind = "i" if isinstance(other, int) else "s" if isinstance(other, str) else "g"
                identifier = f"{kind}={other}"
        if self.namespace == STANDARD_NAMESPACE:
            return identifier
        return f"nsu={self.namespace.replace('%', '%25').replace(';', '%3B')};{identifier}"


def node_name(text: object) -> NodeName:
    """Reads a node's name, or raises ValueError."""
    example = "write it like nsu=urn:plant;s=Pump7.Flow"
    if str(text).startswith("ns="):
        raise ValueError(f"a namespace's index can change, so name its URI: {example}")
    if not (match := re.fullmatch(r"(?:nsu=([^;]+);)?([isgb])=(.+)", str(text), re.DOTALL)):
        raise ValueError(example)
    namespace = unquote(match[1] or STANDARD_NAMESPACE)
    kind = match[2]
    rest = match[3]
    if kind == "i":
        if not re.fullmatch(r"[0-9]{1,10}", rest) or int(rest) > _NUMBER_MAX:
            raise ValueError(f"i= needs a number up to {_NUMBER_MAX}")
        return NodeName(namespace, int(rest))
    if kind == "b":
        return NodeName(namespace, base64.b64decode(rest, validate=True))
    return NodeName(namespace, uuid.UUID(rest) if kind == "g" else rest)


def _url(text: str) -> str:
    if "@" in text:
        raise ValueError("give the login as username and password_file, not in the address")
    match = re.fullmatch(r"opc\.tcp://([^/]+)(/[!-~]*)?", text)
    if not match or not names.is_address(match[1]):
        raise ValueError("write it with its port, like opc.tcp://plc.example:4840")
    return text


def _fingerprint(text: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{64}", digits := text.replace(":", "").lower()):
        raise ValueError("a fingerprint is the certificate's SHA-256, in 64 hexadecimal digits")
    return digits


class ServerSection(Section):
    """The server, how the two trust each other, and how often it looks at its variables."""

    address: Annotated[str, AfterValidator(_url)]
    security: Literal["encrypt", "sign", "none"] = "encrypt"
    fingerprints: tuple[Annotated[str, AfterValidator(_fingerprint)], ...] = ()
    ca_file: File | None = None
    certificate: File = Field(default=Path("opcua-client.der"), validate_default=True)
    key: File = Field(default=Path("opcua-client.key"), validate_default=True)
    username: str | None = Field(default=None, min_length=1)
    password_file: File | None = None
    sampling_seconds: float = Field(default=0.1, ge=0, le=3600)
    queue_size: int = Field(default=100, ge=2, le=100_000)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if (self.username is None) != (self.password_file is None):
            raise ValueError("give both username and password_file, or neither")
        if self.username and self.security != "encrypt":
            raise ValueError('a password is sent only with security = "encrypt"')
        if self.security == "none" and (self.fingerprints or self.ca_file):
            raise ValueError('with security = "none", fingerprints and ca_file would prove nothing')
        return self


class VariableMapping(Destination):
    """A variable of the server, and the series or the property that gets its values."""

    node: Annotated[NodeName, PlainValidator(node_name)]

    def row(self) -> Row:
        """Returns a row with its destination, as the ledger names it."""
        kind = Kind.PROPERTY if self.series is None else Kind.SAMPLE
        return Reading(self.twin, self.series or self.property or "", 0, 0.0, kind).row()

    @model_validator(mode="after")
    def _check(self) -> Self:
        try:
            self.row()
        except LedgerError as error:
            raise ValueError(error.message) from error
        return self


class Settings(OutboxSettings):
    """The whole file."""

    server: ServerSection
    metrics: MetricsSection = MetricsSection()
    variables: tuple[VariableMapping, ...] = Field(default=(), max_length=VARIABLES_MAX)

    @model_validator(mode="after")
    def _check(self) -> Self:
        self.outbox.check_properties(self.variables)
        for subject, count in Counter(
            variable.row().subject for variable in self.variables
        ).items():
            if count > 1:
                raise ValueError(f"{count} variables go to the {subject}")
        return self


def load(path: Path, prefix: str = PREFIX) -> Settings:
    """Reads a settings file, which the environment overrides, or raises CONFIG_INVALID."""
    settings = read_settings(path, Settings, setting_variables(prefix))
    require_readers_kept(path, prefix, "outbox", settings.outbox)
    return settings
