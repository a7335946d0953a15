"""The tables that the settings files of all connectors have."""

import os
import tomllib
from collections.abc import Iterable
from datetime import tzinfo
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    PlainValidator,
    ValidationInfo,
    model_validator,
)

from twinledger.connectors.readings import Reading
from twinledger.core.inputs.unit_names import unit_named
from twinledger.core.inputs.zones import read_zone
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MAX_DEPTH
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.system.consent import declared_paths
from twinledger.system.credentials.profile import Profile
from twinledger.system.files.settings import (
    Section,
)
from twinledger.system.files.text import plain_text


def _beside_the_file(path: Path, info: ValidationInfo) -> Path:
    return Path(info.context or "") / path


def _address(text: str) -> str:
    if not names.is_address(text):
        raise ValueError("an address is HOST:PORT without mqtt://, such as broker.example:8883")
    return text


def _json_path(text: str) -> str:
    if text.startswith(("$.", "$[")):
        raise ValueError("this is not JSONPath: write it like data.values.0")
    return text


def _zone(name: object) -> tzinfo:
    if zone := read_zone(str(name)):
        return zone
    raise ValueError(
        f"this machine knows no zone {name}: write it like Europe/Berlin, UTC or -05:00"
    )


def _listed(public: object) -> object:
    if public is False or public == "false":  # a variable's value is a text
        return ()
    if not isinstance(public, list | tuple):
        raise ValueError(  # noqa: TRY004 - pydantic reports only this kind
            'list the series and properties that every member may see, such as ["battery"]'
        )
    return public


def _check_public(public: tuple[str, ...]) -> tuple[str, ...]:
    try:
        declared_paths(public)
    except LedgerError as error:
        raise ValueError(error.message) from error
    return public


File = Annotated[Path, AfterValidator(_beside_the_file)]
Address = Annotated[str, AfterValidator(_address)]
JsonPath = Annotated[str, AfterValidator(_json_path)]


class LedgerSection(Section):
    """The ledger, and the identity that signs; by default the profile's."""

    profile: File
    key: File | None = None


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


class MetricsSection(Section):
    """The address at which Prometheus gets the metrics; none by default."""

    listen: Address | None = None


class Destination(_WithReaders):
    """The series or the property to which a mapping's readings go, and the source's unit."""

    twin: str
    series: str | None = None
    property: str | None = None
    unit: Annotated[str, AfterValidator(unit_named)] | None = None

    @model_validator(mode="after")
    def _check_kind(self) -> Self:
        if (self.series is None) == (self.property is None):
            raise ValueError("name either a series or a property")
        return self

    def _check_names(self, twin: str, name: str) -> None:
        """Takes an example of each template."""
        try:
            escape_twin_id(twin)
            names.path(escape_path(name), MAX_DEPTH)
        except LedgerError as error:
            raise ValueError(error.message) from error


class PayloadMapping(Destination):
    """A mapping from payloads to a series or a property. Keys ending in `_at` are JSON paths."""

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
    unit_at: JsonPath | None = None

    def is_bare(self) -> bool:
        """Returns whether the whole payload is the value, and nothing states its type."""
        return not (self.text or self.numeric or self.value_at or self.each_at)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.unit and self.unit_at:
            raise ValueError("give either unit or unit_at")
        if self.text and self.numeric:
            raise ValueError("give either text or numeric")
        if self.time_zone and (self.time_unit or not self.time_at):
            raise ValueError("time_zone needs time_at, and no time_unit: a number is always UTC")
        if (self.time_at or self.unit_at) and not self.value_at:
            raise ValueError("time_at and unit_at need value_at")
        return self


def with_profile_zone[Mapped: PayloadMapping](
    mappings: Iterable[Mapped], ledger: LedgerSection
) -> tuple[Mapped, ...]:
    """Returns mappings in which the profile's zone stands in for a missing `time_zone`."""
    zone = None
    with suppress_codes(Code.CONFIG_INVALID):  # whatever connects with the profile reports that
        zone = Profile.load(ledger.profile).time_zone
    return tuple(
        mapping.model_copy(update={"time_zone": zone})
        if zone and mapping.time_at and not (mapping.time_unit or mapping.time_zone)
        else mapping
        for mapping in mappings
    )


class RecordingSection(_WithReaders):
    """The options with which readings are sent."""

    max_age_seconds: float = Field(default=1.0, gt=0, le=3600)
    one_by_one: bool = False
    public: Annotated[tuple[str, ...], BeforeValidator(_listed), AfterValidator(_check_public)] = ()
    copies: int = Field(default=0, ge=0, le=32)
    ignore_rules: bool = False
    allow_implausible: bool = False

    def check_properties(self, mappings: Iterable[Destination]) -> None:
        """Raises ValueError if readers apply to the mapping of a property."""
        for mapping in mappings:
            if mapping.property and (mapping.is_private() or self.is_private()):
                raise ValueError(
                    f"every member would see the property {mapping.property}; give readers and keep"
                    " only to the mappings of series"
                )


class OutboxSection(RecordingSection):
    """The file in which readings wait for the ledger."""

    file: File = Field(default=Path("outbox.sqlite"), validate_default=True)
    max_mib: int = Field(default=1024, ge=1)
    max_rejected_mib: int = Field(default=64, ge=1)
    inherit_from: str = ""

    def options(self) -> dict[str, Any]:
        """Returns the arguments of `Outbox` that this table sets, besides its file."""
        sizes = {"max_bytes": self.max_mib << 20, "max_rejected_bytes": self.max_rejected_mib << 20}
        others = ("file", "max_mib", "max_rejected_mib")
        return {key: value for key, value in self if key not in others} | sizes


def require_readers_kept(path: Path, prefix: str, table: str, section: RecordingSection) -> None:
    """Raises CONFIG_INVALID if a variable leaves a table's readers or retention unset."""
    for key in _WithReaders.model_fields:
        if getattr(section, key) is None and (
            variable := _variable_that_loses(path, prefix, table, key)
        ):
            name = f"{prefix}{table}__{key}".upper()
            detail = f"{variable} leaves {table}.{key} unset; remove it, or give {name} a value"
            raise LedgerError(Code.CONFIG_INVALID, detail)


def _variable_that_loses(path: Path, prefix: str, name: str, key: str) -> str | None:
    """Returns one that is empty, is misspelt, or replaces the table. It could publish readings."""
    table = f"{prefix}{name.upper()}__"
    if table in os.environ:
        content = tomllib.loads(plain_text(path.read_bytes()).decode()).get(name)
        if isinstance(content, dict) and key in content:
            return table
    spellings = table + key.upper(), table[:-1] + key.upper()
    return next((variable for variable in os.environ if variable.upper() in spellings), None)
