"""The settings of the MQTT connector: a TOML file and the environment, checked first."""

from itertools import combinations
from pathlib import Path
from typing import Annotated, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    PlainValidator,
    model_validator,
)

from twinledger.connectors.mapping.settings import (
    Address,
    File,
    MetricsSection,
    PayloadMapping,
    require_readers_kept,
    with_profile_zone,
)
from twinledger.connectors.plugin import OutboxSettings
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_prefix
from twinledger.core.ledger.untrusted import excerpt
from twinledger.plugins.mqtt.topics import Pattern, covers, fill, names_in, overlap
from twinledger.system.files.settings import (
    Section,
    connector_prefix,
    read_settings,
    setting_variables,
)

PREFIX: Final = connector_prefix("mqtt")


def _pattern(text: object) -> Pattern:
    if not isinstance(text, str):
        raise ValueError("a topic is a text")  # noqa: TRY004 - pydantic reports only this kind
    if "*" in text.split("/"):
        raise ValueError("* is no wildcard in MQTT: write + for one level, or # for the rest")
    return Pattern(text)


def _qos(value: object) -> object:
    return int(value) if value in ("0", "1") else value  # a variable's value is a text


def _of_one_twin(pattern: Pattern) -> Pattern:
    if names_in(pattern.text) != {"twin"} or {"+", "#"} & set(pattern.text):
        raise ValueError("it needs the level {twin}, and may have no other name, + or #")
    return pattern


Topic = Annotated[Pattern, PlainValidator(_pattern)]
TwinTopic = Annotated[Topic, AfterValidator(_of_one_twin)]


class BrokerSection(Section):
    """The broker, and how to log in."""

    address: Address
    client_id: str = Field(min_length=1, max_length=128)
    """The name under which the broker keeps messages while the connector is away."""
    version: Literal["5", "3.1.1"] = "5"
    tls: bool = True
    ca_file: File | None = None
    certificate: File | None = None
    key: File | None = None
    username: str | None = None
    password_file: File | None = None
    subscribe: tuple[Topic, ...] = ()
    """Further topics to listen to, so that those without a mapping are kept."""
    ignore: tuple[Topic, ...] = ()
    """Topics whose messages are dropped if they have no mapping."""
    retain_available: bool = True
    max_qos: Annotated[Literal[0, 1], BeforeValidator(_qos)] = 1
    """What the broker takes from a publisher. Only with MQTT 5 does it say so itself."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.tls and (self.ca_file or self.certificate):
            raise ValueError("ca_file and certificate need tls = true")
        if (self.key and not self.certificate) or (self.password_file and not self.username):
            raise ValueError("key needs a certificate, and password_file a username")
        return self

    def ignores(self, topic: str) -> bool:
        """Returns whether a topic without a mapping is dropped on purpose."""
        return any(pattern.match(topic) is not None for pattern in self.ignore)


class ReadingMapping(PayloadMapping):
    """A mapping for the topics that match a pattern."""

    topic: Topic

    @model_validator(mode="after")
    def _check_parts(self) -> Self:
        name = self.series or self.property or ""
        example = dict.fromkeys(names_in(self.topic.text), "x")
        if missing := sorted((names_in(self.twin) | names_in(name)) - example.keys()):
            raise ValueError(f"the topic has no part {{{missing[0]}}}")
        for template in (self.twin, name):
            # A misspelt part must not pass for a name that has braces.
            if {"{", "}"} & set(fill(template, example)) or template in ("+", "#"):
                raise ValueError(f"{excerpt(template)}: write a part of the topic like {{name}}")
        self._check_names(fill(self.twin, example), fill(name, example))
        return self


class Publication(Section):
    """The topics of the twins whose ids begin with a prefix."""

    prefix: str
    state: TwinTopic | None = None
    commands: TwinTopic | None = None
    answers: TwinTopic | None = None

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not (self.state or self.commands) or bool(self.commands) != bool(self.answers):
            raise ValueError("give state, or commands and answers, or all three")
        try:
            escape_prefix(self.prefix)
        except LedgerError as error:
            raise ValueError(error.message) from error
        return self


class Settings(OutboxSettings):
    """The whole file."""

    broker: BrokerSection
    metrics: MetricsSection = MetricsSection()
    readings: tuple[ReadingMapping, ...] = Field(default=(), max_length=1000)
    publish: tuple[Publication, ...] = Field(default=(), max_length=16)

    @property
    def outgoing(self) -> list[Pattern]:
        """The topics to which the connector publishes."""
        return [
            topic
            for publication in self.publish
            for topic in (publication.state, publication.commands)
            if topic
        ]

    @property
    def incoming(self) -> list[Pattern]:
        """The topics that the connector stores."""
        answers = [publication.answers for publication in self.publish if publication.answers]
        return [*(reading.topic for reading in self.readings), *answers]

    @property
    def filters(self) -> list[str]:
        """The subscriptions: every filter that no other one covers."""
        wanted = {pattern.filter for pattern in (*self.incoming, *self.broker.subscribe)}
        return sorted(
            topic_filter
            for topic_filter in wanted
            if not any(covers(w, topic_filter) for w in wanted - {topic_filter})
        )

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.readings and not self.publish:
            raise ValueError("there is neither [[readings]] nor [[publish]]")
        self.outbox.check_properties(self.readings)
        for own in self.outgoing:
            for other in self.incoming:
                if overlap(own.filter, other.filter):
                    raise ValueError(f"{other.text} would read what is published to {own.text}")
        # A broker may deliver a message once for each subscription that it matches.
        for first, another in combinations(self.filters, 2):
            if overlap(first, another):
                raise ValueError(
                    f"a topic can match both {first} and {another}, and would arrive twice; "
                    "add a filter that covers both to broker.subscribe"
                )
        return self


def load(path: Path, prefix: str = PREFIX) -> Settings:
    """Reads and checks a settings file, which the environment overrides.

    Paths are relative to the file's folder.

    Raises:
        LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
    """
    settings = read_settings(path, Settings, setting_variables(prefix))
    require_readers_kept(path, prefix, "outbox", settings.outbox)
    readings = with_profile_zone(settings.readings, settings.ledger)
    return settings.model_copy(update={"readings": readings})
