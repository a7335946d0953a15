"""`Reading` and `Answer`, which a connector puts into an outbox, and `Row`, their stored form."""

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import Any, Final, NamedTuple

from twinledger.client import Value, operations
from twinledger.client.internal.writing import Keep, Privacy, from_message, sample_of, to_message
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_path, escape_segment, escape_twin_id
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.arguments.checking import checked_fields
from twinledger.system.arguments.forms import Time

VALUE_BYTES_MAX: Final = 65_536
NUMBER_OR_TEXT: Final = "number or text"
"""Stands for the unit of a payload such as 0071, which waits as a text until a model decides."""
_UNIT_LENGTH_MAX: Final = 40
_ROW_BYTES: Final = 40
"""About what a row takes in the file besides its names and its value."""


class Kind(StrEnum):
    """The kind of update that a row becomes on the ledger."""

    SAMPLE = "sample"
    """A sample of a series."""
    PROPERTY = "property"
    """The new value of a reported property."""
    ANSWER = "answer"
    """The answer to a command; only for `Answer`."""


class Row(NamedTuple):
    """A reading or an answer as it is stored.

    Attributes:
        kind: A value of `Kind`.
        twin: The twin's id.
        name: The series, property or command.
        time_us: The reading's time; for an answer, the request's number.
        value: The canonical encoding of the value; for an answer, of its result and its error.
        id: Its position in the order of arrival; 0 until it is stored.
        unit: The unit that the device gave the value; empty if none.
    """

    kind: str
    twin: str
    name: str
    time_us: int
    value: bytes
    id: int = 0
    unit: str = ""

    @property
    def subject(self) -> str:
        """Names its series, property or command. Rows with the same subject keep their order."""
        return f"{self.kind} {self.name} of {self.twin}"

    @property
    def size(self) -> int:
        """The bytes that it counts towards an outbox's `max_bytes`."""
        return _ROW_BYTES + len(self.twin) + len(self.name) + len(self.unit) + len(self.value)

    @property
    def digest(self) -> bytes:
        """Is the same for two rows only if one repeats the other."""
        head = f"{self.subject} {self.time_us} {self.unit}\0".encode()
        return hashlib.blake2b(head + self.value, digest_size=16).digest()

    @property
    def public_names(self) -> tuple[str, ...]:
        """The entries of `public` that declare it: its name, or the path of each field."""
        if self.kind != Kind.PROPERTY:
            return (self.name,)
        return tuple(_field_paths(self.name, decode(self.value)))

    def operation(self, *, unless_late: bool = False) -> operations.Operation:
        """Returns the operation of a property or an answer. Samples share theirs."""
        value: Any = decode(self.value)
        if self.kind == Kind.PROPERTY:
            changes = {self.name: value}
            return operations.update_twin(
                self.twin, set=changes, observed_at=self.time_us, unless_late=unless_late
            )
        result, error = value
        return operations.answer_command(self.twin, self.name, self.time_us, result, error=error)


def _field_paths(path: str, value: object) -> Iterator[str]:
    """Yields the path of a value or, for an object, the escaped paths of its fields."""
    if not (isinstance(value, dict) and value):
        yield path
        return
    for key, field in value.items():
        yield from _field_paths(f"{path}/{_segment(key)}", field)


def _segment(key: str) -> str:
    """Returns a key as the segment of a path. One that fits none is quoted, and so never listed."""
    with suppress_codes(Code.BAD_PATH):
        return escape_segment(key)
    return excerpt(key)


def twin_of(subject: str) -> str:
    """Returns the twin's id in a row's subject."""
    return subject.rpartition(" ")[2]


@checked_fields
@dataclass(frozen=True, slots=True)
class Reading:
    """A value that a device measured.

    Attributes:
        twin: The twin's id.
        name: The series, or the path of the reported property.
        time: When it was measured: a datetime with a zone, or microseconds since 1970.
        value: The value.
        kind: SAMPLE or PROPERTY.
        unit: The value's unit, as DTDL names it or as a symbol. When it is sent, it is converted to
            the unit of the twin's model, or else rejected. That needs the right to read the twin.
        readers: Makes a sample's series private, as in `Twins.record`. Default: the outbox's.
        keep: How long it is kept then.

    Raises:
        LedgerError: no ledger accepts its names, its time or its value, such as a NaN.
    """

    twin: str
    name: str
    time: Time
    value: Value
    kind: Kind = Kind.SAMPLE
    unit: str = ""
    readers: Sequence[str] | None = None
    keep: Keep | None = None

    def __post_init__(self) -> None:
        privacy_of(self)
        if len(self.unit) > _UNIT_LENGTH_MAX or not self.unit.isprintable():
            raise LedgerError(Code.BAD_REQUEST, f"{excerpt(self.unit)} is not a unit")
        self.row()

    def row(self) -> Row:
        """Returns it as it is stored."""
        if self.kind == Kind.SAMPLE:
            return _row(
                self.kind, self.twin, self.name, *sample_of(self.time, self.value), self.unit
            )
        if self.kind != Kind.PROPERTY:
            raise LedgerError(Code.BAD_REQUEST, "a reading is a sample or a property")
        time_us, _ = sample_of(self.time, 0.0)
        value = from_message(to_message(self.value))
        return _row(self.kind, self.twin, self.name, time_us, value, self.unit)


@checked_fields
@dataclass(frozen=True, slots=True)
class Answer:
    """A device's answer to a command: it is done, perhaps with a `result`, or has an `error`.

    Raises:
        LedgerError: as `Reading`.
    """

    twin: str
    name: str
    number: int
    result: Value = None
    error: str | None = None

    def __post_init__(self) -> None:
        if not 0 <= self.number < 2**63:
            raise LedgerError(Code.BAD_REQUEST, "no request has such a number")
        self.row().operation()

    def row(self) -> Row:
        """Returns it as it is stored."""
        value = from_message(to_message([self.result, self.error]))
        return _row(Kind.ANSWER, self.twin, self.name, self.number, value)


_privacy: Final = lru_cache(1024)(Privacy.of)


def privacy_of(item: Reading | Answer, usual: Privacy | None = None) -> Privacy | None:
    """Returns the readers of an item, if it has any; raises BAD_REQUEST for a property then."""
    if isinstance(item, Answer):
        return None
    if item.readers is not None or item.keep is not None:
        own = _privacy(tuple(item.readers or ()), item.keep)
        readers = usual.readers if usual and item.readers is None else own.readers
        usual = Privacy(readers, usual.keep_days if usual and item.keep is None else own.keep_days)
    if usual and item.kind != Kind.SAMPLE:
        detail = (
            f"readers are for samples; every member would see the property {excerpt(item.name)}"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
    return usual


def _row(kind: Kind, twin: str, name: str, time_us: int, value: object, unit: str = "") -> Row:
    raw = encode(value)
    if len(raw) > VALUE_BYTES_MAX:
        raise LedgerError(Code.TOO_LARGE, f"a value of {len(raw):,} of {VALUE_BYTES_MAX:,} bytes")
    name = names.path(escape_path(name), PATH_DEPTH_MAX)
    return Row(str(kind), escape_twin_id(twin), name, time_us, raw, unit=unit)
