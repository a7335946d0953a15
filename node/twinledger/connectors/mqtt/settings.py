"""The settings of the MQTT connector: a TOML file and the environment, checked first."""

import os
import tomllib
from datetime import tzinfo
from itertools import combinations
from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    PlainValidator,
    ValidationInfo,
    model_validator,
)

from twinledger.connectors.mqtt.topics import Pattern, covers, fill, names_in, overlap
from twinledger.connectors.readings import Reading
from twinledger.files.settings import MQTT_PREFIX, Section, read_settings, setting_variables
from twinledger.files.text import plain_text
from twinledger.inputs.unit_names import unit_named
from twinledger.inputs.zones import DEVICE, read_zone
from twinledger.ledger import names
from twinledger.ledger.canonical import MAX_DEPTH
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import escape_path, escape_prefix, escape_twin_id
from twinledger.ledger.untrusted import excerpt


def _beside_the_file(path: Path, info: ValidationInfo) -> Path:
    return Path(info.context or "") / path


def _address(text: str) -> str:
    if not names.is_address(text):
        raise ValueError("an address is HOST:PORT without mqtt://, such as broker.example:8883")
    return text


def _pattern(text: object) -> Pattern:
    if not isinstance(text, str):
        raise ValueError("a topic is a text")  # noqa: TRY004 - pydantic reports only this kind
    if "*" in text.split("/"):
        raise ValueError("* is no wildcard in MQTT: write + for one level, or # for the rest")
    return Pattern(text)


def _qos(value: object) -> object:
    return int(value) if value in ("0", "1") else value  # a variable's value is a text


def _json_path(text: str) -> str:
    if text.startswith(("$.", "$[")):
        raise ValueError("this is not JSONPath: write it like data.values.0")
    return text


def _zone(name: object) -> tzinfo:
    if zone := read_zone(str(name), DEVICE):
        return zone
    raise ValueError(
        f"this machine knows no zone {name}: write it like Europe/Berlin, UTC or -05:00"
    )


def _of_one_twin(pattern: Pattern) -> Pattern:
    if names_in(pattern.text) != {"twin"} or {"+", "#"} & set(pattern.text):
        raise ValueError("it needs the level {twin}, and may have no other name, + or #")
    return pattern


File = Annotated[Path, AfterValidator(_beside_the_file)]
Address = Annotated[str, AfterValidator(_address)]
JsonPath = Annotated[str, AfterValidator(_json_path)]
Topic = Annotated[Pattern, PlainValidator(_pattern)]
TwinTopic = Annotated[Topic, AfterValidator(_of_one_twin)]


class LedgerSection(Section):
    """The ledger, and the identity that signs; by default the profile's."""

    profile: File
    key: File | None = None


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
    """Further topics to listen to, so that those without a mapping are reported."""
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


class _WithReaders(Section):
    """The keys that make series private."""

    readers: tuple[str, ...] | None = None
    keep: str | None = None

    def is_private(self) -> bool:
        """Returns whether one of them is given."""
        return self.readers is not None or self.keep is not None

    @model_validator(mode="after")
    def _check_readers(self) -> Self:
        try:
            Reading("any", "any", 0, 0, readers=self.readers, keep=self.keep)
        except LedgerError as error:
            raise ValueError(error.message) from error
        return self


class OutboxSection(_WithReaders):
    """The file in which readings wait for the ledger."""

    file: File = Field(default=Path("outbox.sqlite"), validate_default=True)
    max_mib: int = Field(default=1024, ge=1)
    max_age_seconds: float = Field(default=1.0, gt=0, le=3600)
    one_by_one: bool = False
    public: bool = False
    inherit_from: str = ""
    copies: int = Field(default=0, ge=0, le=32)
    ignore_rules: bool = False


class MetricsSection(Section):
    """The address at which Prometheus gets the metrics; none by default."""

    listen: Address | None = None


class ReadingMapping(_WithReaders):
    """A mapping from topics to a series or a property. Keys that end in `_at` are JSON paths."""

    topic: Topic
    twin: str
    series: str | None = None
    property: str | None = None
    each_at: JsonPath | None = None
    """A list of readings, within each of which the other paths begin."""
    value_at: JsonPath | None = None
    optional: bool = False
    """Whether a message may lack the value."""
    text: bool = False
    """Whether a value that looks like a number stays a text, as it is written."""
    numeric: bool = False
    """Whether the value must be a number, which may stand in quotes."""
    time_at: JsonPath | None = None
    time_unit: Literal["s", "ms", "us", "ns"] | None = None
    time_zone: Annotated[tzinfo | None, PlainValidator(_zone)] = None
    unit: Annotated[str, AfterValidator(unit_named)] | None = None
    unit_at: JsonPath | None = None

    def is_bare(self) -> bool:
        """Returns whether the whole payload is the value, and nothing states its type."""
        return not (self.text or self.numeric or self.value_at or self.each_at)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if (self.series is None) == (self.property is None):
            raise ValueError("name either a series or a property")
        if self.unit and self.unit_at:
            raise ValueError("give either unit or unit_at")
        if self.text and self.numeric:
            raise ValueError("give either text or numeric")
        if self.time_zone and (self.time_unit or not self.time_at):
            raise ValueError("time_zone needs time_at, and no time_unit: a number is always UTC")
        if (self.time_at or self.unit_at) and not self.value_at:
            raise ValueError("time_at and unit_at need value_at")
        name = self.series or self.property or ""
        example = dict.fromkeys(names_in(self.topic.text), "x")
        if missing := sorted((names_in(self.twin) | names_in(name)) - example.keys()):
            raise ValueError(f"the topic has no part {{{missing[0]}}}")
        for template in (self.twin, name):
            # A misspelt part must not pass for a name that has braces.
            if {"{", "}"} & set(fill(template, example)) or template in ("+", "#"):
                raise ValueError(f"{excerpt(template)}: write a part of the topic like {{name}}")
        try:
            escape_twin_id(fill(self.twin, example))
            names.path(escape_path(fill(name, example)), MAX_DEPTH)
        except LedgerError as error:
            raise ValueError(error.message) from error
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


class Settings(Section):
    """The whole file."""

    ledger: LedgerSection
    broker: BrokerSection
    outbox: OutboxSection = Field(default={}, validate_default=True)
    metrics: MetricsSection = MetricsSection()
    readings: tuple[ReadingMapping, ...] = Field(default=(), max_length=1000)
    publish: tuple[Publication, ...] = Field(default=(), max_length=16)

    @property
    def outgoing(self) -> list[Pattern]:
        """The topics to which the connector publishes."""
        return [topic for each in self.publish for topic in (each.state, each.commands) if topic]

    @property
    def incoming(self) -> list[Pattern]:
        """The topics that the connector stores."""
        answers = [each.answers for each in self.publish if each.answers]
        return [*(each.topic for each in self.readings), *answers]

    @property
    def filters(self) -> list[str]:
        """The subscriptions: every filter that no other one covers."""
        wanted = {each.filter for each in (*self.incoming, *self.broker.subscribe)}
        return sorted(one for one in wanted if not any(covers(w, one) for w in wanted - {one}))

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.readings and not self.publish:
            raise ValueError("there is neither [[readings]] nor [[publish]]")
        for each in self.readings:
            if each.property and (each.is_private() or self.outbox.is_private()):
                raise ValueError(
                    f"every member would see the property {each.property}; give readers and keep"
                    " only to the mappings of series"
                )
        for own in self.outgoing:
            for other in self.incoming:
                if overlap(own.filter, other.filter):
                    raise ValueError(f"{other.text} would read what is published to {own.text}")
        # A broker may deliver a message once for each subscription that it matches.
        for one, another in combinations(self.filters, 2):
            if overlap(one, another):
                raise ValueError(
                    f"a topic can match both {one} and {another}, and would arrive twice; "
                    "add a filter that covers both to broker.subscribe"
                )
        return self


def load(path: Path) -> Settings:
    """Reads and checks a settings file, which the environment overrides.

    Paths are relative to the file's folder.

    Raises:
        LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
    """
    settings = read_settings(path, Settings, setting_variables(MQTT_PREFIX))
    for key in _WithReaders.model_fields:
        if getattr(settings.outbox, key) is None and (variable := _variable_that_loses(path, key)):
            name = f"{MQTT_PREFIX}OUTBOX__{key.upper()}"
            detail = f"{variable} leaves outbox.{key} unset; remove it, or give {name} a value"
            raise LedgerError(Code.CONFIG_INVALID, detail)
    return settings


def _variable_that_loses(path: Path, key: str) -> str | None:
    """Returns one that is empty, is misspelt, or replaces the table. It could publish readings."""
    table = f"{MQTT_PREFIX}OUTBOX__"
    if table in os.environ:
        outbox = tomllib.loads(plain_text(path.read_bytes()).decode()).get("outbox")
        if isinstance(outbox, dict) and key in outbox:
            return table
    spellings = table + key.upper(), table[:-1] + key.upper()
    return next((each for each in os.environ if each.upper() in spellings), None)
