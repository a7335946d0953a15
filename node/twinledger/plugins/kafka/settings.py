"""The settings of the Kafka connector: a TOML file and the environment, checked first."""

import hashlib
import re
from pathlib import Path
from typing import Annotated, Final, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from twinledger.connectors.mapping.settings import (
    File,
    LedgerSection,
    MetricsSection,
    PayloadMapping,
    RecordingSection,
    require_readers_kept,
    with_profile_zone,
)
from twinledger.core.ledger import names
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files.settings import (
    Section,
    connector_prefix,
    read_settings,
    setting_variables,
)

PART: Final = re.compile(r"\{(key|(?:header|field)\.[^{}]+)\}")
"""A part of a message in the template of a name."""

PREFIX: Final = connector_prefix("kafka")


def _topic(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", text):
        raise ValueError("a topic has letters, digits, dots, - and _, and no wildcard")
    return text


def _positions(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}", text):
        raise ValueError("name a twin with letters, digits, dots, - and _, such as kafka-plant")
    return text


def _broker(text: str) -> str:
    if not names.is_address(text):
        raise ValueError("a broker is HOST:PORT without a scheme, such as kafka.example:9093")
    return text


def _listed(value: object) -> object:
    """Kafka's own tools take brokers in one text."""
    return [part.strip() for part in value.split(",")] if isinstance(value, str) else value


Topic = Annotated[str, AfterValidator(_topic)]
Brokers = Annotated[tuple[Annotated[str, AfterValidator(_broker)], ...], BeforeValidator(_listed)]


class PositionsSection(LedgerSection):
    """The ledger, with the twin that says how far each partition is recorded."""

    positions: Annotated[str, AfterValidator(_positions)]


class ClusterSection(Section):
    """The brokers, and how to log in."""

    brokers: Brokers
    group: str | None = Field(default=None, min_length=1, max_length=249)
    start: Literal["earliest", "latest"] = "earliest"
    session_timeout_seconds: int = Field(default=45, ge=1, le=300)
    tls: bool = True
    ca_file: File | None = None
    certificate: File | None = None
    key: File | None = None
    username: str | None = None
    password_file: File | None = None
    mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] = "PLAIN"

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.tls and (self.ca_file or self.certificate):
            raise ValueError("ca_file and certificate need tls = true")
        if (self.key and not self.certificate) or bool(self.password_file) != bool(self.username):
            raise ValueError("key needs a certificate, and password_file and username each other")
        return self


class RejectedSection(Section):
    """The topic for messages that are set aside."""

    topic: Topic | None = None
    max_mib: int = Field(default=256, ge=8, le=4096)
    copy_all: bool = False


class TopicMapping(PayloadMapping):
    """A mapping for the messages of one topic."""

    topic: Topic

    @model_validator(mode="after")
    def _check_parts(self) -> Self:
        templates = self.twin, self.series or self.property or ""
        for template in templates:
            if {"{", "}"} & set(PART.sub("x", template)):
                parts = "{key}, {header.NAME} or {field.PATH}"
                raise ValueError(f"{excerpt(template)}: a part of a message is {parts}")
        self._check_names(*(PART.sub("x", template) for template in templates))
        return self


class Settings(Section):
    """The whole file."""

    ledger: PositionsSection
    cluster: ClusterSection
    recording: RecordingSection = RecordingSection()
    rejected: RejectedSection = RejectedSection()
    metrics: MetricsSection = MetricsSection()
    readings: tuple[TopicMapping, ...] = Field(default=(), max_length=1000)

    @property
    def topics(self) -> list[str]:
        """The topics that are recorded."""
        return sorted({reading.topic for reading in self.readings})

    @property
    def group(self) -> str:
        """The consumer group."""
        return self.cluster.group or self.ledger.positions

    @property
    def rejected_topic(self) -> str:
        """The topic for messages that are set aside."""
        return self.rejected.topic or f"{self.ledger.positions}.rejected"

    def claim(self, topic: str) -> str:
        """Returns a digest of the settings on which all connectors of a topic must agree."""
        mappings = [
            [f"{key} {value}" for key, value in sorted(reading) if value]
            for reading in self.readings
            if reading.topic == topic
        ]
        text = repr([mappings, self.recording.readers, self.recording.keep])
        return hashlib.blake2b(text.encode(), digest_size=6).hexdigest()

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not (self.readings and self.cluster.brokers):
            raise ValueError("it needs [[readings]], and a broker in cluster.brokers")
        self.recording.check_properties(self.readings)
        if self.rejected_topic in self.topics:
            raise ValueError(f"{self.rejected_topic} is the topic for rejected messages")
        if len({*map(repr, self.readings)}) < len(self.readings):
            raise ValueError("two [[readings]] are equal, and would record each value twice")
        return self


def load(path: Path, prefix: str = PREFIX) -> Settings:
    """Reads a settings file, which the environment overrides, or raises CONFIG_INVALID."""
    settings = read_settings(path, Settings, setting_variables(prefix))
    require_readers_kept(path, prefix, "recording", settings.recording)
    readings = with_profile_zone(settings.readings, settings.ledger)
    return settings.model_copy(update={"readings": readings})
