"""The one encoding of everything in agreed state and in receipts.

The encoding is the project's own, so that a new release of a library cannot fork the state. It is
specified in ``docs/formats``, "Canonical values". Each value has one encoding, and a decoder
accepts nothing else.

This is the hottest code of execution. Compiled, each call of ``librt.strings`` becomes a few
machine instructions.
"""

from __future__ import annotations

import math
from datetime import UTC, datetime, timedelta
from typing import Any, Final, TypeAlias, final

from librt.strings import (
    BytesWriter,
    read_f64_be,
    read_i32_be,
    read_i64_be,
    write_f64_be,
    write_i32_be,
    write_i64_be,
)

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.errors import Code, LedgerError, invariant

MAX_DEPTH: Final = 16
"""How deeply lists and maps may nest."""
INT_MIN: Final = -(2**63)
INT_MAX: Final = 2**63 - 1
_SHORT_INT: Final = 2**61
"""Compiled, a comparison with this is one instruction, and one with INT_MAX makes an object."""

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)

# The first byte of an encoding.
_NULL: Final = 0
_FALSE: Final = 1
_TRUE: Final = 2
_INT: Final = 3
_DOUBLE: Final = 4
_STRING: Final = 5
_BYTES: Final = 6
_TIMESTAMP: Final = 7
_LIST: Final = 8
_MAP: Final = 9

_HEADER_BYTES: Final = 5
"""The length of a first byte and the size that follows it."""
_EMPTY_LIST: Final = bytes([_LIST, 0, 0, 0, 0])
_EMPTY_MAP: Final = bytes([_MAP, 0, 0, 0, 0])


@final
class Timestamp:
    """A point in time, microseconds since 1970. It is a type of its own, distinct from int."""

    __slots__ = ("_us",)
    __match_args__: Final = ("us",)

    def __init__(self, us: int) -> None:
        self._us: Final[int] = us

    @property
    def us(self) -> int:
        """The microseconds."""
        return self._us

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Timestamp) and other.us == self.us

    def __hash__(self) -> int:
        return hash(self.us)

    def __repr__(self) -> str:
        return f"Timestamp(us={self.us})"

    def __reduce__(self) -> tuple[type[Timestamp], tuple[int]]:
        return Timestamp, (self.us,)

    def to_datetime(self) -> datetime:
        """Returns it in UTC; raises OverflowError outside the years 1 to 9999."""
        return EPOCH + timedelta(microseconds=self.us)

    def in_calendar(self) -> datetime | None:
        """Returns it in UTC, or None outside the years 1 to 9999."""
        try:
            return self.to_datetime()
        except OverflowError:
            return None

    def isoformat(self) -> str:
        """Returns it exactly, like ``2026-12-24T18:00:00Z``; raises as `to_datetime` does."""
        return self.to_datetime().isoformat().replace("+00:00", "Z")


# One line, with the recursion in aliases of its own: pyright cannot resolve it otherwise.
CanonicalValue: TypeAlias = "bool | int | float | str | bytes | Timestamp | _List | _Map | None"
_List: TypeAlias = list[CanonicalValue]
_Map: TypeAlias = dict[str, CanonicalValue]


def encode(value: object) -> bytes:
    """Encodes a canonical value. It takes any object, so that both forms refuse the others alike.

    Raises:
        LedgerError: NOT_FINITE, VALUE_TOO_DEEP, or BAD_VALUE for a value without an encoding.
    """
    out = BytesWriter()
    write(out, value, 0)
    return out.getvalue()


def write(out: BytesWriter, value: Any, depth: int) -> None:
    """Appends the encoding of a value inside `depth` lists and maps; raises as ``encode`` does."""
    kind: object = type(value)  # the exact type: a bool is no int here
    if kind is str:
        write_string(out, value)
    elif kind is int:
        _write_number(out, _INT, value)
    elif kind is bytes:
        write_bytes(out, value)
    elif kind is float:
        _write_double(out, value)
    elif value is None:
        out.append(_NULL)
    elif kind is bool:
        out.append(_TRUE if value else _FALSE)
    elif isinstance(value, Timestamp):
        _write_number(out, _TIMESTAMP, value.us)
    else:
        _write_container(out, value, depth)


def write_string(out: BytesWriter, value: str) -> None:
    """Appends the encoding of a text; raises BAD_VALUE for a lone surrogate."""
    try:
        text = value.encode()
    except UnicodeEncodeError:
        raise LedgerError(Code.BAD_VALUE, "text holds a lone surrogate") from None
    out.append(_STRING)
    write_i32_be(out, len(text))
    out.write(text)


def write_bytes(out: BytesWriter, value: bytes) -> None:
    """Appends the encoding of bytes."""
    out.append(_BYTES)
    write_i32_be(out, len(value))
    out.write(value)


def _write_number(out: BytesWriter, tag: int, number: int) -> None:
    if not -_SHORT_INT < number < _SHORT_INT and not INT_MIN <= number <= INT_MAX:
        raise LedgerError(Code.BAD_VALUE, "an int needs more than 64 bits")
    out.append(tag)
    write_i64_be(out, number)


def _write_double(out: BytesWriter, number: float) -> None:
    if not -math.inf < number < math.inf:
        raise LedgerError(Code.NOT_FINITE, repr(number))
    out.append(_DOUBLE)
    write_f64_be(out, number)


def _write_container(out: BytesWriter, value: Any, depth: int) -> None:
    kind: object = type(value)
    if kind is not list and kind is not dict:
        raise LedgerError(Code.BAD_VALUE, f"{type(value).__name__} has no canonical encoding")
    if depth >= MAX_DEPTH:
        raise LedgerError(Code.VALUE_TOO_DEEP, f"at most {MAX_DEPTH} lists and maps nest")
    if not value:  # per byte on the wire, empty ones would be the slowest input
        out.write(_EMPTY_LIST if kind is list else _EMPTY_MAP)
        return
    offer_interpreter_lock()
    out.append(_LIST if kind is list else _MAP)
    write_i32_be(out, len(value))
    if kind is list:
        items: list[object] = value
        for item in items:
            write(out, item, depth + 1)
    else:
        _write_entries(out, value, depth + 1)


def _write_entries(out: BytesWriter, entries: dict[Any, object], depth: int) -> None:
    by_key = {_key(key): item for key, item in entries.items()}
    for text in sorted(by_key):
        write_i32_be(out, len(text))
        out.write(text)
        write(out, by_key[text], depth)


def _key(key: object) -> bytes:
    if type(key) is not str:
        raise LedgerError(Code.BAD_VALUE, "a map's key is not text")
    try:
        return key.encode()
    except UnicodeEncodeError:
        raise LedgerError(Code.BAD_VALUE, "a map's key holds a lone surrogate") from None


def decode(raw: bytes) -> CanonicalValue:
    """Decodes a value. Accepts only bytes that ``encode`` could have written.

    Raises:
        LedgerError: MALFORMED.
    """
    reader = _Reader(raw)
    value: CanonicalValue = reader.value(0)
    reader.finish()
    return value


def ascii_text(raw: bytes) -> str | None:
    """Returns the ASCII text that `raw` encodes, or None. It is faster than ``decode``."""
    size = len(raw) - _HEADER_BYTES
    if size < 0 or raw[0] != _STRING or read_i32_be(raw, 1) != size:
        return None
    try:
        return str(memoryview(raw)[_HEADER_BYTES:], "ascii")
    except UnicodeDecodeError:
        return None


def decode_first(raw: bytes) -> tuple[CanonicalValue, int]:
    """Returns the value that the bytes begin with, and the offset of its end.

    Raises:
        LedgerError: MALFORMED.
    """
    reader = _Reader(raw)
    return reader.value(0), reader.offset


@final
class _Reader:
    """Reads values one after the other. Every failure is a LedgerError with MALFORMED."""

    __slots__ = ("offset", "raw")

    def __init__(self, raw: bytes) -> None:
        self.raw: Final = raw
        self.offset = 0

    def value(self, depth: int) -> Any:  # noqa: C901, PLR0911 - one branch for each kind
        raw = self.raw
        start = self.offset + 1
        if start > len(raw):
            raise _too_short()
        tag = raw[start - 1]
        self.offset = start
        if tag == _STRING:
            return _text(self._sized())
        if tag == _BYTES:
            return self._sized()
        if tag == _INT:
            return read_i64_be(raw, self._skip(8))
        if tag == _TIMESTAMP:
            return Timestamp(read_i64_be(raw, self._skip(8)))
        if tag == _DOUBLE:
            return self._double()
        if tag == _NULL:
            return None
        if tag <= _TRUE:
            return tag == _TRUE
        if tag == _LIST:
            return self._list(depth)
        if tag == _MAP:
            return self._map(depth)
        raise LedgerError(Code.MALFORMED, f"canonical kind {tag} is unknown")

    def key(self, prefix: bytes) -> None:
        """Reads exactly these bytes."""
        start = self.offset
        self.offset = end = start + len(prefix)
        if self.raw[start:end] != prefix:
            raise LedgerError(Code.MALFORMED, "a canonical map has other keys")

    def field(self, prefix: bytes, kind: object) -> Any:
        """Reads a form's key, and returns the value after it, which must be of that type."""
        self.key(prefix)
        value = self.value(1)
        if type(value) is not kind and kind is not object:
            raise LedgerError(Code.MALFORMED, "a canonical map holds another kind of value")
        return value

    def finish(self) -> None:
        """Checks that all the bytes were read."""
        if self.offset != len(self.raw):
            raise LedgerError(Code.MALFORMED, "bytes follow a canonical value")

    def _skip(self, size: int) -> int:
        """Passes over `size` bytes, and returns the offset of the first."""
        start = self.offset
        self.offset = end = start + size
        if end > len(self.raw):
            raise _too_short()
        return start

    def _double(self) -> float:
        number = read_f64_be(self.raw, self._skip(8))
        if not -math.inf < number < math.inf:
            raise LedgerError(Code.MALFORMED, "a canonical double is not finite")
        return number

    def _sized(self) -> bytes:
        raw = self.raw
        start = self.offset + 4
        if start > len(raw):
            raise _too_short()
        size: int = read_i32_be(raw, start - 4)
        self.offset = end = start + size
        if size < 0 or end > len(raw):
            raise LedgerError(Code.MALFORMED, "a canonical length points past the end")
        return raw[start:end]

    def _count(self, depth: int) -> int:
        if depth >= MAX_DEPTH:
            raise LedgerError(Code.MALFORMED, f"more than {MAX_DEPTH} lists and maps nest")
        signed: int = read_i32_be(self.raw, self._skip(4))
        offer_interpreter_lock()
        return signed & 0xFFFF_FFFF

    def _list(self, depth: int) -> list[Any]:
        items = []  # it grows with what was read: the count may be a lie
        for _ in range(self._count(depth)):
            items.append(self.value(depth + 1))  # noqa: PERF401
        return items

    def _map(self, depth: int) -> dict[str, Any]:
        entries: dict[str, Any] = {}
        previous = b""
        for _ in range(self._count(depth)):
            key = self._sized()
            if entries and key <= previous:
                raise LedgerError(Code.MALFORMED, "a canonical map's keys are not ascending")
            previous = key
            item = self.value(depth + 1)
            entries[_text(key)] = item
        return entries


def _end_of_value(raw: bytes, start: int, depth: int = 1) -> int:
    """Returns the offset after a value, without building it. It checks only tags and lengths."""
    if start >= len(raw):
        raise _too_short()
    tag = raw[start]
    if tag <= _TRUE:
        return start + 1
    if tag in (_INT, _DOUBLE, _TIMESTAMP):
        return start + 9
    size = _size_at(raw, start + 1)
    end = start + _HEADER_BYTES
    if tag in (_STRING, _BYTES):
        return end + size
    if tag > _MAP or depth >= MAX_DEPTH:
        raise LedgerError(Code.MALFORMED, "a canonical value is of no known kind, or too deep")
    for _ in range(size):
        end = _end_of_value(raw, end + 4 + _size_at(raw, end) if tag == _MAP else end, depth + 1)
    return end


def _size_at(raw: bytes, start: int) -> int:
    if start + 4 > len(raw):
        raise _too_short()
    signed: int = read_i32_be(raw, start)
    return signed & 0xFFFF_FFFF


def _text(raw: bytes) -> str:
    try:
        return raw.decode()
    except UnicodeDecodeError:
        raise LedgerError(Code.MALFORMED, "a canonical text is not UTF-8") from None


def _too_short() -> LedgerError:
    return LedgerError(Code.MALFORMED, "a canonical value ends too early")


def _map_header(count: int) -> bytes:
    return bytes([_MAP]) + count.to_bytes(4)


@final
class MapForm:
    """A canonical map with fixed keys and value types, as the leaves of the state are.

    It writes the same bytes as ``encode`` and accepts only those. It is faster because it sorts no
    keys, builds no dict for each leaf, and needs no ``match`` (which costs twice the decoding).
    """

    __slots__ = ("_kinds", "_prefixes", "_shorter_header", "keys")

    def __init__(self, **kinds: type) -> None:
        """`kinds` has each key's type; ``object`` allows any value.

        The keys must be strictly ascending by bytes.
        """
        texts = [key.encode() for key in kinds]
        invariant(texts == sorted(texts), "a form's keys are not ascending")
        prefixes = [len(text).to_bytes(4) + text for text in texts]
        prefixes[0] = _map_header(len(kinds)) + prefixes[0]
        self.keys: Final = tuple(kinds)
        self._kinds: Final[list[object]] = list(kinds.values())
        self._prefixes: Final = prefixes  # what stands before each value
        self._shorter_header: Final = _map_header(len(kinds) - 1)

    def encode(self, *values: CanonicalValue) -> bytes:
        """Encodes the map of these values, given in key order; raises as ``encode`` does."""
        self._check_size(len(values))
        out = BytesWriter()
        anything: tuple[object, ...] = values
        for position, prefix in enumerate(self._prefixes):
            out.write(prefix)
            write(out, anything[position], 1)
        return out.getvalue()

    def join(self, *values: bytes) -> bytes:
        """Returns the map of these encoded values, given in key order."""
        self._check_size(len(values))
        out = BytesWriter()
        for position, prefix in enumerate(self._prefixes):
            out.write(prefix)
            out.write(values[position])
        return out.getvalue()

    def has_size_of(self, raw: bytes) -> bool:
        """Returns whether a canonical map has as many entries as this form."""
        return raw[:_HEADER_BYTES] == self._prefixes[0][:_HEADER_BYTES]

    def fits(self, value: object) -> bool:
        """Returns whether a decoded value is a map with these keys and types, and perhaps more."""
        if not isinstance(value, dict):
            return False
        for position, key in enumerate(self.keys):
            kind = self._kinds[position]
            if key not in value or not (kind is object or type(value[key]) is kind):
                return False
        return True

    def _check_size(self, count: int) -> None:
        if count != len(self._prefixes):
            raise ValueError(f"a form of size {len(self._prefixes)} was given {count} values")

    def split(self, raw: bytes) -> list[Any]:
        """Returns the values of such a map in key order, after checking their types.

        Raises:
            LedgerError: MALFORMED.
        """
        reader = _Reader(raw)
        kinds = self._kinds
        values = [reader.field(prefix, kinds[at]) for at, prefix in enumerate(self._prefixes)]
        reader.finish()
        return values

    def first(self, raw: bytes, count: int) -> list[Any]:
        """Returns the first values of such a map as `split` does, without decoding the others."""
        reader = _Reader(raw)
        return [reader.field(self._prefixes[at], self._kinds[at]) for at in range(count)]

    def take_out(self, raw: bytes, position: int) -> tuple[Any, bytes]:
        """Returns the value at a position, and the map without that entry.

        The other entries are not decoded.

        Raises:
            LedgerError: MALFORMED.
        """
        reader = _Reader(raw)
        for earlier in range(position):
            reader.key(self._prefixes[earlier])
            reader.offset = _end_of_value(raw, reader.offset)
        start = max(reader.offset, _HEADER_BYTES)  # the first prefix includes the header
        value = reader.field(self._prefixes[position], self._kinds[position])
        return value, self._shorter_header + raw[_HEADER_BYTES:start] + raw[reader.offset :]

    def last(self, raw: bytes) -> bytes:
        """Returns the encoding of such a map's last value, without decoding any.

        Raises:
            LedgerError: MALFORMED.
        """
        return raw[self._start_of_last(raw) :]

    def decode_last(self, raw: bytes) -> object:
        """Returns such a map's last value, without decoding the others.

        Raises:
            LedgerError: MALFORMED.
        """
        reader = _Reader(raw)
        reader.offset = self._start_of_last(raw)
        value: object = reader.value(1)
        reader.finish()
        return value

    def _start_of_last(self, raw: bytes) -> int:
        offset = 0
        for prefix in self._prefixes:
            start = _end_of_value(raw, offset) if offset else 0
            offset = start + len(prefix)
            if raw[start:offset] != prefix:
                raise LedgerError(Code.MALFORMED, "a canonical map has other keys")
        return offset
