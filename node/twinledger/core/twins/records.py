"""A twin's records in the agreed state: its own, its properties, relationships and series.

Each record but the twin's own includes the salt of its leaf in the twin's tree. The leaf
hashes the record without that field.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue, MapForm, Timestamp, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.names import (
    IdentityName,
    MemberName,
    PropertyPath,
    RelationshipName,
    Section,
    TwinId,
)
from twinledger.core.ledger.state import (
    decode_leaf,
    first_of_leaf,
    last_of_leaf,
    split_leaf,
    take_out_of_leaf,
)
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.trees.state_tree_page import Branch

_TWIN: Final = MapForm(
    history=bytes,
    model=str,
    owner=str,
    properties=int,
    property_height=int,
    property_root=bytes,
    retired=bool,
    successor=str,
    version=int,
)
_ORIGIN: Final = MapForm(
    authors=list,
    block_time=Timestamp,
    height=int,
    index=int,
    observed_at=object,
    transaction=bytes,
)
PROPERTY_FORM: Final = MapForm(origin=dict, salt=bytes, value=object)
RELATIONSHIP_FORM: Final = MapForm(origin=dict, salt=bytes)
DESCRIBED_RELATIONSHIP_FORM: Final = MapForm(origin=dict, properties=dict, salt=bytes)
"""The form of a relationship with properties."""
SERIES_FORM: Final = MapForm(
    count=int, earliest_us=int, latest_us=int, origin=dict, salt=bytes, value=object
)
SAMPLE_MAGNITUDE_MAX: Final = 1e280
"""No sum of fewer than 2^63 such numbers overflows."""
SAMPLE_BYTES_MAX: Final = 1_024
"""The size of a canonical value. Every batch rewrites its series' last sample, whatever it adds."""
SAMPLE_LEAD_US_MAX: Final = 600_000_000
"""How far a sample's time may lie after the time of its block."""
_NUMBER_SIZE: Final = 9
"""The size of an encoded int or double."""


class Action(StrEnum):
    """The effect of a change on a property."""

    SET = "set"
    DELETE = "delete"
    INCREMENT = "increment"


@dataclass(init=False, slots=True, unsafe_hash=True)
class TwinRecord:
    """A twin's own record, a leaf of the state tree.

    Attributes:
        twin_id: Its id.
        model: The kind of thing that it represents.
        owner: The member that owns it.
        version: The number of its updates; 1 after its creation.
        history_head: The end of the hash chain over its updates.
        retired: Whether it is retired.
        successor_id: The twin that replaced it.
        property_count: The number of its properties in both sections.
        property_root: The root of its tree of properties and relationships.
        property_height: The block that last changed that tree; 0 if none ever did.
    """

    twin_id: Final[TwinId]
    model: Final[str]
    owner: Final[MemberName]
    version: Final[int]
    history_head: Final[bytes]
    retired: Final[bool]
    successor_id: Final[TwinId | None]
    property_count: Final[int]
    property_root: Final[bytes]
    property_height: Final[int]

    def __init__(
        self,
        twin_id: TwinId,
        model: str,
        owner: MemberName,
        version: int,
        history_head: bytes,
        retired: bool,
        successor_id: TwinId | None,
        property_count: int,
        property_root: bytes,
        property_height: int,
    ) -> None:
        self.twin_id = twin_id
        self.model = model
        self.owner = owner
        self.version = version
        self.history_head = history_head
        self.retired = retired
        self.successor_id = successor_id
        self.property_count = property_count
        self.property_root = property_root
        self.property_height = property_height

    @property
    def tree(self) -> Branch:
        """The root of its tree, and the block that wrote its page."""
        return Branch(self.property_root, self.property_height)

    def with_tree(self, root: bytes, height: int) -> TwinRecord:
        """Returns the twin with the tree that the block of a height gave it."""
        # Not dataclasses.replace: that takes three times as long, for every twin a block changes.
        return TwinRecord(
            self.twin_id,
            self.model,
            self.owner,
            self.version,
            self.history_head,
            self.retired,
            self.successor_id,
            self.property_count,
            root,
            height,
        )

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return _TWIN.encode(
            self.history_head,
            self.model,
            self.owner,
            self.property_count,
            self.property_height,
            self.property_root,
            self.retired,
            self.successor_id or "",
            self.version,
        )

    @classmethod
    def decode(cls, twin_id: TwinId, raw: bytes) -> TwinRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        head, model, owner, count, height, root, retired, successor, version = split_leaf(
            _TWIN, raw
        )
        return cls(
            twin_id, model, owner, version, head, retired, successor or None, count, root, height
        )


@dataclass(frozen=True, slots=True)
class Origin:
    """The source of a write, with two times: the device's and the ledger's.

    Attributes:
        transaction_id: The transaction that wrote it.
        authors: The signers of that transaction, in order.
        observed_at_us: The device's time; None if it was not stated.
        block_time_us: The block's time.
        height: The block's height.
        index: The transaction's position in the block.
    """

    transaction_id: TransactionId
    authors: tuple[IdentityName, ...]
    observed_at_us: int | None
    block_time_us: int
    height: int
    index: int

    @property
    def effective_time_us(self) -> int:
        """The device's time if it was stated, else the block's."""
        return self.block_time_us if self.observed_at_us is None else self.observed_at_us

    @property
    def credible_time_us(self) -> int:
        """The effective time, but the block's if the device's is too far ahead to be true.

        Otherwise one value from a wrong clock would make all later ones late.
        """
        time_us = self.effective_time_us
        return self.block_time_us if time_us > self.block_time_us + SAMPLE_LEAD_US_MAX else time_us

    def encode(self) -> bytes:
        """Returns the canonical map."""
        return encode_origin(
            self.transaction_id,
            list(self.authors),
            self.observed_at_us,
            self.block_time_us,
            self.height,
            self.index,
        )

    @classmethod
    def read(cls, value: CanonicalValue) -> Origin:
        """Reads the canonical map, or raises DATA_DAMAGED."""
        fields: Any = value
        if _ORIGIN.fits(fields):
            authors = fields["authors"]
            observed = fields["observed_at"]
            has_names = all(type(author) is str for author in authors)
            if has_names and (observed is None or isinstance(observed, Timestamp)):
                return cls(
                    fields["transaction"],
                    tuple(authors),
                    None if observed is None else observed.us,
                    fields["block_time"].us,
                    fields["height"],
                    fields["index"],
                )
        raise LedgerError(Code.DATA_DAMAGED, "the record of an origin")


def encode_origin(
    transaction_id: bytes,
    authors: list[CanonicalValue],
    observed_at_us: int | None,
    block_time_us: int,
    height: int,
    index: int,
) -> bytes:
    """Returns the canonical map of an `Origin` with these fields."""
    observed = None if observed_at_us is None else Timestamp(observed_at_us)
    return _ORIGIN.encode(
        authors, Timestamp(block_time_us), height, index, observed, transaction_id
    )


@dataclass(frozen=True, slots=True)
class Property:
    """One property with the origin of its value."""

    path: PropertyPath
    section: Section
    value: CanonicalValue
    origin: Origin

    def to_json(self) -> object:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))

    @classmethod
    def read(cls, _twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> Property:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        section, _, path = leaf_key.partition("/")
        origin = Origin.read(record["origin"])
        return cls(PropertyPath(path), Section(section), record["value"], origin)


@dataclass(frozen=True, slots=True)
class Relationship:
    """One outgoing relationship with its origin and its properties."""

    name: RelationshipName
    target_id: TwinId
    origin: Origin
    properties: Mapping[str, CanonicalValue] = field(default_factory=dict, hash=False)

    def to_json(self) -> object:
        """Returns its JSON form, which has `properties` only if there are any."""
        fields = record_to_json(self, properties=value_to_json(dict(self.properties)))
        if not self.properties:
            del fields["properties"]
        return fields

    @classmethod
    def read(cls, _twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> Relationship:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        _, name, target_id = leaf_key.split("/", 2)
        origin = Origin.read(record["origin"])
        properties = record.get("properties", {})
        return cls(RelationshipName(name), TwinId(target_id), origin, properties)


@dataclass(frozen=True, slots=True)
class Series:
    """One series of samples.

    Attributes:
        name: Its name, such as ``temperature`` or ``motor/speed``.
        count: The number of its samples.
        earliest_us: The least time of a sample.
        latest_us: The greatest time of a sample.
        value: The value at that time; of several, the one that was recorded last.
        origin: The last write to the series, which may have added only older samples.
    """

    name: str
    count: int
    earliest_us: int
    latest_us: int
    value: CanonicalValue
    origin: Origin

    def to_json(self) -> object:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))

    @classmethod
    def read(cls, _twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> Series:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        return cls(
            name=leaf_key.partition("/")[2],
            count=record["count"],
            earliest_us=record["earliest_us"],
            latest_us=record["latest_us"],
            value=record["value"],
            origin=Origin.read(record["origin"]),
        )


class SeriesSpan(NamedTuple):
    """The part of a series' record that a write carries over. The last value stays encoded."""

    samples: int
    earliest_us: int
    latest_us: int
    value: bytes

    @property
    def ends_in_double(self) -> bool:
        """Whether the last value is a double."""
        return len(self.value) == _NUMBER_SIZE and type(decode_leaf(self.value)) is float

    @classmethod
    def after(
        cls, span: SeriesSpan | None, times_us: Sequence[int], last: CanonicalValue
    ) -> SeriesSpan:
        """Returns a series after a batch with these times and this last value."""
        if span is None:
            return cls(len(times_us), times_us[0], times_us[-1], encode(last))
        return cls(
            span.samples + len(times_us),
            min(span.earliest_us, times_us[0]),
            max(span.latest_us, times_us[-1]),
            encode(last) if times_us[-1] >= span.latest_us else span.value,
        )

    def encode(self, origin: bytes, salt: bytes) -> bytes:
        """Returns the series' record. `origin` is encoded."""
        samples, earliest_us, latest_us, value = self
        return SERIES_FORM.join(
            encode(samples), encode(earliest_us), encode(latest_us), origin, encode(salt), value
        )

    @classmethod
    def decode(cls, raw: bytes) -> SeriesSpan:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        value = last_of_leaf(SERIES_FORM, raw)
        if not value:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a series")
        samples, earliest_us, latest_us = first_of_leaf(SERIES_FORM, raw, 3)
        return cls(samples, earliest_us, latest_us, value)


def encode_property(value: CanonicalValue, origin: bytes, salt: bytes) -> bytes:
    """Returns a property's record. `origin` is encoded, because an operation's changes share it."""
    return PROPERTY_FORM.join(origin, encode(salt), encode(value))


def property_number(raw: bytes) -> int | float | None:
    """Returns the number in a property's record, or raises DATA_DAMAGED.

    Returns None for any other value, without decoding a long one.
    """
    encoded = last_of_leaf(PROPERTY_FORM, raw)
    value = decode_leaf(encoded) if len(encoded) == _NUMBER_SIZE else None
    return value if type(value) is int or type(value) is float else None


def encode_relationship(origin: bytes, salt: bytes, properties: bytes = b"") -> bytes:
    """Returns a relationship's record. `origin` and any `properties` are encoded."""
    if properties:
        return DESCRIBED_RELATIONSHIP_FORM.join(origin, properties, encode(salt))
    return RELATIONSHIP_FORM.join(origin, encode(salt))


def relationship_origin(raw: bytes) -> Origin:
    """Returns the origin in a relationship's record, or raises DATA_DAMAGED."""
    is_described = DESCRIBED_RELATIONSHIP_FORM.has_size_of(raw)
    return leaf_origin(DESCRIBED_RELATIONSHIP_FORM if is_described else RELATIONSHIP_FORM, raw)


def relationship_properties(raw: bytes) -> dict[str, CanonicalValue]:
    """Returns the properties in a relationship's record, or raises DATA_DAMAGED."""
    if not DESCRIBED_RELATIONSHIP_FORM.has_size_of(raw):
        return {}
    properties: dict[str, CanonicalValue] = split_leaf(DESCRIBED_RELATIONSHIP_FORM, raw)[1]
    return properties


def leaf_origin(form: MapForm, raw: bytes) -> Origin:
    """Returns the origin in the record of any of a twin's leaves, or raises DATA_DAMAGED.

    The value is not decoded: it may be a list of many thousand items.
    """
    return Origin.read(take_out_of_leaf(form, raw, form.keys.index("origin"))[0])
