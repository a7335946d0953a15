"""A leaf: the samples or corrections of one binding in one hour, with its figures and hashes."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import reduce
from operator import add
from typing import Any, Final, NamedTuple

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.domains import sha256_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.segments.scans import min_max_sum, types_of
from twinledger.core.twins.private.days import SegmentEntry, read_details
from twinledger.core.twins.private.keys import PART_MASK, key_range
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.corrections import SampleChange

SALT_BYTES: Final = 16
NUMBER_TYPES: Final = frozenset({int, float})
_FINITE: Final = 2.0**63
"""Every int and double of a smaller magnitude has an encoding."""


def bad_segment(detail: str) -> LedgerError:
    """Returns the error for bytes that break the format. The detail must hold no value."""
    return LedgerError(Code.BAD_SEGMENT, detail)


@dataclass(slots=True, repr=False)
class Leaf:
    """A leaf without its salt. Its printed form shows nothing of it.

    Attributes:
        key: Its binding and its part (``twins.private.keys``).
        times_us: The times of its samples, in the order of recording.
        values: Their canonical values.
        segments: In a seal, the number of each sample's segment.
        notes: Corrections, figures or omissions, as canonical lists.
        blank: Its hash, if all else was erased from this copy.
    """

    key: int
    times_us: list[int] = field(default_factory=list)
    values: list[Any] = field(default_factory=list)
    segments: list[int] = field(default_factory=list)
    notes: list[Any] = field(default_factory=list)
    blank: bytes = b""

    @property
    def figures(self) -> Figures:
        """Its totals before any correction."""
        return Figures(*self._figures())

    def _figures(self) -> list[Any]:
        numbers = values = self.values
        if not types_of(values) <= NUMBER_TYPES:
            numbers = [value for value in values if type(value) in NUMBER_TYPES]
        return [len(values), len(numbers), *min_max_sum(numbers), len(self.notes)]

    def body(self, salt: bytes) -> bytes:
        """Returns all of it but the key. Unlike `==`, equal bodies tell 5 from 5.0."""
        return encode([salt, self.times_us, self.values, self.segments, self.notes])

    def summary(self, salt: bytes) -> bytes:
        """Returns its figures with the hash of its body."""
        return encode([self._figures(), sha256_of(domains.SEGMENT_LEAF, self.body(salt))])

    def node(self, salt: bytes) -> bytes:
        """Returns its node in the tree."""
        if self.blank:
            return self.key.to_bytes(8) * 2 + self.blank
        if len(self.values) == 1 and not (self.notes or self.segments):
            value = self.values[0]
            if (faster := ONE_NUMBER.get(type(value))) and -_FINITE < value < _FINITE:
                return faster(self.key, salt, self.times_us[0], value)
        return leaf_node(self.key, self.summary(salt))


def _one_number(tag: bytes, code: str) -> Callable[[int, bytes, int, Any], bytes]:
    """Returns a faster `Leaf.node` for one int or double, as in most leaves of a wide plant.

    Their encodings differ only in some fields, so it fills those in between the constant bytes.
    """
    body = encode([bytes(16), [0], [0], [], []])
    summary = encode([[1, 1, 0, 0, 0.0, 0], bytes(32)])
    to_salt = body[:10]
    to_time = body[26:32]
    to_value = body[40:45] + tag
    rest = body[54:]
    to_min = summary[:28] + tag
    to_sum = summary[46:47]
    to_hash = summary[55:69]
    pack_body = struct.Struct(f">10s16s6sq6s{code}").pack
    pack_figures = struct.Struct(f">x8s29s{code}c{code}cd14s").pack

    def node(number: int, salt: bytes, time_us: int, value: Any) -> bytes:
        key = number.to_bytes(8)
        start = pack_body(to_salt, salt, to_time, time_us, to_value, value)
        figures = pack_figures(key, to_min, value, tag, value, to_sum, 0.0 + value, to_hash)
        return key + key + sha256_of(figures, sha256_of(domains.SEGMENT_LEAF, start, rest))

    return node


ONE_NUMBER: Final = {
    int: _one_number(encode(0)[:1], "q"),
    float: _one_number(encode(0.0)[:1], "d"),
}


def leaf_node(key: int, summary: bytes) -> bytes:
    """Returns the node of the leaf with a key and a summary."""
    raw = key.to_bytes(8)
    return raw + raw + sha256_of(b"\x00", raw, summary)


def read_body(key: int, body: bytes) -> tuple[Leaf, bytes]:
    """Returns the leaf and the salt in a body, or raises MALFORMED or BAD_SEGMENT."""
    items: Any = decode(body)
    if type(items) is list and list(map(type, items)) == [bytes, list, list, list, list]:
        salt, times_us, values, segments, notes = items
        are_ints = {int}.issuperset(map(type, times_us + segments))
        if are_ints and len(times_us) == len(values) and len(segments) in (0, len(values)):
            return Leaf(key, times_us, values, segments, notes), salt
    raise bad_segment("a leaf is malformed")


class Figures(NamedTuple):
    """The totals of leaves before any correction. In an hour, `notes` counts the corrections."""

    samples: int = 0
    numbers: int = 0
    min: float | None = None
    max: float | None = None
    sum: float = 0.0
    notes: int = 0

    @classmethod
    def read(cls, item: Any) -> Figures:
        """Reads the canonical list, or raises BAD_SEGMENT."""
        match item:
            case [samples, numbers, least, greatest, float(), notes]:
                extremes = NUMBER_TYPES if numbers else {type(None)}
                are_counts = type(samples) is type(numbers) is type(notes) is int
                is_typed = are_counts and {type(least), type(greatest)} <= extremes
                if is_typed and 0 <= numbers <= samples and notes >= 0:
                    return cls(*item)
        raise bad_segment("a leaf's figures are malformed")

    @classmethod
    def together(cls, parts: Iterable[Figures]) -> Figures:
        """Returns the figures of several leaves. Of equal extremes the first stays."""
        samples, numbers, leasts, greatests, sums, notes = zip(cls(), *parts, strict=True)
        least = min((bound for bound in leasts if bound is not None), default=None)
        greatest = max((bound for bound in greatests if bound is not None), default=None)
        return cls(sum(samples), sum(numbers), least, greatest, reduce(add, sums), sum(notes))


def correction_note(change: SampleChange, reason: str) -> list[Any]:
    """Returns a correction as a segment's leaf holds it."""
    return [change.time_us, change.old, [] if change.withdrawn else [change.new], reason]


def read_correction(note: Any) -> tuple[SampleChange, str]:
    """Returns the change and the reason in a segment's note, or raises BAD_SEGMENT."""
    match note:
        case [time_us, old, [], str(reason)] if type(time_us) is int:
            return SampleChange(time_us, old, withdrawn=True), reason
        case [time_us, old, [new], str(reason)] if type(time_us) is int:
            return SampleChange(time_us, old, new), reason
    raise bad_segment("a correction is malformed")


class SealedCorrection(NamedTuple):
    """A correction with the number and the origin of its segment."""

    change: SampleChange
    reason: str
    segment: int
    origin: Origin

    @classmethod
    def read(cls, note: Any) -> SealedCorrection:
        """Reads a note of a seal's hour, or raises BAD_SEGMENT or MALFORMED."""
        match note:
            case [*correction, segment, bytes(details)] if type(segment) is int:
                return cls(*read_correction(correction), segment, read_details(details)[0])
        raise bad_segment("a correction is malformed")


class Omission(NamedTuple):
    """A segment, a page or a leaf that does not count.

    Attributes:
        segment: The segment's number in its day.
        author: Its first author.
        code: Why; CONTENT_UNAVAILABLE for bytes that have not arrived.
        first_key: The least key that it could hold.
        last_key: The greatest.
        hours: Bit h is set if it could hold samples of the hour h.
    """

    segment: int
    author: str
    code: str
    first_key: int
    last_key: int
    hours: int

    @classmethod
    def of_node(cls, entry: SegmentEntry, code: Code, node: bytes) -> Omission:
        """Returns the omission of a segment, given its root, or of one of its pages."""
        return cls(entry.number, entry.origin.authors[0], code.value, *key_range(node), entry.hours)

    @classmethod
    def of_leaf(cls, entry: SegmentEntry, code: Code, key: int) -> Omission:
        """Returns the omission of one leaf."""
        hours = entry.hours & 1 << (key & PART_MASK) or entry.hours
        return cls(entry.number, entry.origin.authors[0], code.value, key, key, hours)

    @classmethod
    def read(cls, note: Any) -> Omission:
        """Reads a note of a seal, or raises BAD_SEGMENT."""
        if type(note) is not list or list(map(type, note)) != [int, str, str, int, int, int]:
            raise bad_segment("an omission is malformed")
        return cls(*note)

    def concerns(self, slot: int, hours: int) -> bool:
        """Returns whether it could hold samples of a binding in an hour of the bit mask `hours`."""
        in_range = self.first_key <= slot | PART_MASK and slot <= self.last_key
        return in_range and bool(self.hours & hours)
