"""The one encoding of everything in agreed state and in receipts.

The encoding is the project's own, so that a new release of a library cannot fork the state. It is
specified in ``docs/formats``, "Canonical values". Each value has one encoding, and a decoder
accepts nothing else.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, TypeAlias, TypeVar

from twinledger.ledger.errors import Code, LedgerError, invariant

V = TypeVar("V")

MAX_DEPTH = 16
"""How deeply lists and maps may nest."""
INT_MIN = -(2**63)
INT_MAX = 2**63 - 1

_TAGGED_INT = struct.Struct(">Bq")
_TAGGED_DOUBLE = struct.Struct(">Bd")
_TAGGED_SIZE = struct.Struct(">BI")
_INT = struct.Struct(">q")
_DOUBLE = struct.Struct(">d")
_SIZE = struct.Struct(">I")

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class Timestamp:
    """A point in time, microseconds since 1970. It is a type of its own, distinct from int."""

    us: int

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


def encode(value: CanonicalValue) -> bytes:
    """Encodes a value.

    Raises:
        LedgerError: NOT_FINITE, VALUE_TOO_DEEP, or BAD_VALUE for a value without an encoding.
    """
    return b"".join(_encode_all((value,), 0))


def _encode_all(values: Iterable[Any], depth: int) -> list[bytes]:
    find = _SCALARS.get
    try:
        return [
            scalar(value) if (scalar := find(type(value))) else _encode_container(value, depth)
            for value in values
        ]
    except struct.error:
        raise LedgerError(Code.BAD_VALUE, "an int needs more than 64 bits") from None
    except UnicodeEncodeError:
        raise LedgerError(Code.BAD_VALUE, "text holds a lone surrogate") from None


def _encode_container(value: Any, depth: int) -> bytes:
    container = _CONTAINERS.get(type(value))
    if container is None:
        raise LedgerError(Code.BAD_VALUE, f"{type(value).__name__} has no canonical encoding")
    if depth >= MAX_DEPTH:
        raise LedgerError(Code.VALUE_TOO_DEEP, f"at most {MAX_DEPTH} lists and maps nest")
    # Empty containers are precomputed: per byte on the wire they would be the slowest input.
    return container(value, depth) if value else _EMPTY[type(value)]


def _encode_list(value: list[Any], depth: int) -> bytes:
    return _TAGGED_SIZE.pack(8, len(value)) + b"".join(_encode_all(value, depth + 1))


def _encode_map(value: dict[str, Any], depth: int) -> bytes:
    texts = [_key(key) for key in value]
    entries = zip(texts, _encode_all(value.values(), depth + 1), strict=True)
    parts = [_TAGGED_SIZE.pack(9, len(value))]
    for text, item in sorted(entries):  # keys differ, so items are never compared
        parts += (_SIZE.pack(len(text)), text, item)
    return b"".join(parts)


def _key(key: Any) -> bytes:
    if type(key) is not str:
        raise LedgerError(Code.BAD_VALUE, "a map's key is not text")
    try:
        return key.encode()
    except UnicodeEncodeError:
        raise LedgerError(Code.BAD_VALUE, "a map's key holds a lone surrogate") from None


def _encode_double(value: float) -> bytes:
    if not math.isfinite(value):
        raise LedgerError(Code.NOT_FINITE, repr(value))
    return _TAGGED_DOUBLE.pack(4, value)


def _encode_string(value: str) -> bytes:
    text = value.encode()
    return _TAGGED_SIZE.pack(5, len(text)) + text


def _encode_bytes(value: bytes) -> bytes:
    return _TAGGED_SIZE.pack(6, len(value)) + value


def _encode_timestamp(value: Timestamp) -> bytes:
    return _TAGGED_INT.pack(7, value.us)


# Looked up by exact type: a bool is no int here. Where C code can do it, no Python frame is made:
# this is the hottest code of execution.
_SCALARS: dict[type, Callable[[Any], bytes]] = {
    type(None): {None: b"\x00"}.__getitem__,
    bool: {False: b"\x01", True: b"\x02"}.__getitem__,
    int: partial(_TAGGED_INT.pack, 3),
    float: _encode_double,
    str: _encode_string,
    bytes: _encode_bytes,
    Timestamp: _encode_timestamp,
}

_CONTAINERS: dict[type, Callable[[Any, int], bytes]] = {list: _encode_list, dict: _encode_map}
_EMPTY: dict[type, bytes] = {list: _TAGGED_SIZE.pack(8, 0), dict: _TAGGED_SIZE.pack(9, 0)}


def decode(raw: bytes) -> CanonicalValue:
    """Decodes a value. Accepts only bytes that ``encode`` could have written.

    Raises:
        LedgerError: MALFORMED.
    """
    value: CanonicalValue = _whole(raw, _read)
    return value


def ascii_text(raw: bytes) -> str | None:
    """Returns the ASCII text that some bytes encode, or None. It is faster than ``decode``."""
    start = _TAGGED_SIZE.size
    if len(raw) < start or not raw.startswith(_TAGGED_SIZE.pack(5, len(raw) - start)):
        return None
    try:
        return str(memoryview(raw)[start:], "ascii")
    except UnicodeDecodeError:
        return None


def decode_first(raw: bytes) -> tuple[CanonicalValue, int]:
    """Returns the value that the bytes begin with, and the offset of its end.

    Raises:
        LedgerError: MALFORMED.
    """
    return _guarded(raw, _read)


def _whole(raw: bytes, read: Callable[[bytes], tuple[V, int]]) -> V:
    """Returns a reader's result, after checking that it consumed all the bytes."""
    value, end = _guarded(raw, read)
    if end != len(raw):
        raise LedgerError(Code.MALFORMED, "bytes follow a canonical value")
    return value


def _guarded(raw: bytes, read: Callable[[bytes], tuple[V, int]]) -> tuple[V, int]:
    try:
        return read(raw)
    except (struct.error, IndexError):
        raise LedgerError(Code.MALFORMED, "a canonical value ends too early") from None
    except UnicodeDecodeError:
        raise LedgerError(Code.MALFORMED, "a canonical text is not UTF-8") from None


def _read(raw: bytes, offset: int = 0, depth: int = 0) -> tuple[Any, int]:
    tag = raw[offset]
    if tag >= len(_READERS):
        raise LedgerError(Code.MALFORMED, f"canonical kind {tag} is unknown")
    return _READERS[tag](raw, offset + 1, depth)


def _read_int(raw: bytes, offset: int, _depth: int) -> tuple[int, int]:
    return _INT.unpack_from(raw, offset)[0], offset + 8


def _read_double(raw: bytes, offset: int, _depth: int) -> tuple[float, int]:
    value = _DOUBLE.unpack_from(raw, offset)[0]
    if not math.isfinite(value):
        raise LedgerError(Code.MALFORMED, "a canonical double is not finite")
    return value, offset + 8


def _read_timestamp(raw: bytes, offset: int, _depth: int) -> tuple[Timestamp, int]:
    return Timestamp(_INT.unpack_from(raw, offset)[0]), offset + 8


def _read_sized(raw: bytes, offset: int) -> tuple[bytes, int]:
    size = _SIZE.unpack_from(raw, offset)[0]
    start = offset + 4
    end = start + size
    if end > len(raw):
        raise LedgerError(Code.MALFORMED, "a canonical length points past the end")
    return raw[start:end], end


def _read_string(raw: bytes, offset: int, _depth: int) -> tuple[str, int]:
    text, end = _read_sized(raw, offset)
    return text.decode(), end


def _read_bytes(raw: bytes, offset: int, _depth: int) -> tuple[bytes, int]:
    return _read_sized(raw, offset)


def _read_list(raw: bytes, offset: int, depth: int) -> tuple[list[Any], int]:
    count, offset = _read_count(raw, offset, depth)
    items = []
    for _ in range(count):
        item, offset = _read(raw, offset, depth + 1)
        items.append(item)
    return items, offset


def _read_map(raw: bytes, offset: int, depth: int) -> tuple[dict[str, Any], int]:
    count, offset = _read_count(raw, offset, depth)
    entries: dict[str, Any] = {}
    previous = None
    for _ in range(count):
        key, offset = _read_sized(raw, offset)
        if previous is not None and key <= previous:
            raise LedgerError(Code.MALFORMED, "a canonical map's keys are not ascending")
        previous = key
        entries[key.decode()], offset = _read(raw, offset, depth + 1)
    return entries, offset


def _read_count(raw: bytes, offset: int, depth: int) -> tuple[int, int]:
    if depth >= MAX_DEPTH:
        raise LedgerError(Code.MALFORMED, f"more than {MAX_DEPTH} lists and maps nest")
    return _SIZE.unpack_from(raw, offset)[0], offset + 4


# By the first byte of the encoding.
_READERS: tuple[Callable[[bytes, int, int], tuple[Any, int]], ...] = (
    lambda _raw, offset, _depth: (None, offset),
    lambda _raw, offset, _depth: (False, offset),
    lambda _raw, offset, _depth: (True, offset),
    _read_int,
    _read_double,
    _read_string,
    _read_bytes,
    _read_timestamp,
    _read_list,
    _read_map,
)


class MapForm:
    """A canonical map with fixed keys and value types, as the leaves of the state are.

    It writes the same bytes as ``encode`` and accepts only those. It is faster because it sorts no
    keys, builds no dict for each leaf, and needs no ``match`` (which costs twice the decoding).
    """

    __slots__ = ("_fields", "_template", "keys")

    def __init__(self, **kinds: type) -> None:
        """Takes each key's type, keys strictly ascending by bytes; ``object`` allows any value."""
        self.keys = tuple(kinds)
        texts = [key.encode() for key in kinds]
        invariant(texts == sorted(texts), "a form's keys are not ascending")
        prefixes = [_SIZE.pack(len(text)) + text for text in texts]
        prefixes[0] = _TAGGED_SIZE.pack(9, len(kinds)) + prefixes[0]
        self._fields = tuple(zip(prefixes, kinds.values(), strict=True))
        # Keys alternate with slots for their values.
        self._template = [part for prefix in prefixes for part in (prefix, b"")]

    def encode(self, *values: CanonicalValue) -> bytes:
        """Encodes the map of these values, given in key order; raises as ``encode`` does."""
        return self.join(*_encode_all(values, 1))

    def join(self, *values: bytes) -> bytes:
        """Returns the map of these encoded values, given in key order."""
        parts = self._template.copy()
        parts[1::2] = values
        return b"".join(parts)

    def split(self, raw: bytes) -> list[Any]:
        """Returns the values of such a map in key order, after checking their types.

        Raises:
            LedgerError: MALFORMED.
        """
        return _whole(raw, self._read)

    def take_out(self, raw: bytes, position: int) -> tuple[Any, bytes]:
        """Returns the value at a position other than the first, and the map without that entry.

        The entries after that position are not decoded.

        Raises:
            LedgerError: MALFORMED.
        """
        value, start, end = None, 0, 0
        try:
            for prefix, kind in self._fields[: position + 1]:
                start = end
                value, end = _read_field(raw, start, prefix, kind)
        except (struct.error, IndexError, UnicodeDecodeError):
            raise LedgerError(Code.MALFORMED, "a canonical map ends too early") from None
        header = _TAGGED_SIZE.pack(9, len(self._fields) - 1)
        return value, header + raw[len(header) : start] + raw[end:]

    def last(self, raw: bytes) -> bytes:
        """Returns the encoding of such a map's last value, without decoding it.

        Raises:
            LedgerError: MALFORMED.
        """
        return _guarded(raw, self._find_last)[0]

    def _find_last(self, raw: bytes) -> tuple[bytes, int]:
        end = 0
        for prefix, kind in self._fields[:-1]:
            _, end = _read_field(raw, end, prefix, kind)
        prefix, _ = self._fields[-1]
        if not raw.startswith(prefix, end):
            raise LedgerError(Code.MALFORMED, "a canonical map has other keys")
        return raw[end + len(prefix) :], len(raw)

    def _read(self, raw: bytes) -> tuple[list[Any], int]:
        values = []
        offset = 0
        for prefix, kind in self._fields:
            value, offset = _read_field(raw, offset, prefix, kind)
            values.append(value)
        return values, offset


def _read_field(raw: bytes, offset: int, prefix: bytes, kind: type) -> tuple[Any, int]:
    if not raw.startswith(prefix, offset):
        raise LedgerError(Code.MALFORMED, "a canonical map has other keys")
    value, offset = _read(raw, offset + len(prefix), 1)
    if type(value) is not kind and kind is not object:
        raise LedgerError(Code.MALFORMED, "a canonical map holds another kind of value")
    return value, offset
