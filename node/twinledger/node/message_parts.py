"""Counts the parts of a serialized message, so that one with too many is never parsed.

Two bytes are enough for a part, and each part costs the parser memory and time, in which the whole
node stands still: a message of 60 MiB can hold 31 million. Bytes alone would bound that only if
messages were too small to carry transactions.
"""

from dataclasses import dataclass
from typing import Final

from google.protobuf.descriptor import Descriptor

from twinledger.ledger.errors import Code, LedgerError

PARTS_MAX: Final = 5_000
"""Of one request, at any depth. The most that any needs are 1,024 log entries of four parts."""
UNCOUNTED_BYTES: Final = 64 << 10
"""So small a message is parsed, whatever it is full of, in less time than its parts are counted."""

_MORE: Final = 0x80
"""A byte of a number from this on is followed by another."""
_NUMBER_BITS: Final = 70
_VARINT, _FIXED_64, _LENGTH, _GROUP, _GROUP_END, _FIXED_32 = range(6)
_SKIPPED: Final = {_FIXED_64: 8, _GROUP: 0, _GROUP_END: 0, _FIXED_32: 4}


@dataclass(frozen=True, slots=True)
class Shape:
    """Which fields of a message hold messages, by their numbers."""

    nested: "dict[int, Shape]"

    @classmethod
    def of(cls, kind: Descriptor) -> "Shape":
        """Return the shape of a message type, which must not contain itself."""
        messages = ((each.number, each.message_type) for each in kind.fields)
        return cls({number: cls.of(each) for number, each in messages if each is not None})


def check_parts(raw: bytes, shape: Shape, most: int = PARTS_MAX) -> None:
    """Refuse a message with more than `most` parts, without reading further than those.

    Raises:
        LedgerError: TOO_LARGE; MALFORMED for what no parser would take.
    """
    if len(raw) <= UNCOUNTED_BYTES:
        return
    try:
        _count(raw, 0, len(raw), shape, 0, most)
    except IndexError:
        raise LedgerError(Code.MALFORMED, "a message that ends too early") from None


def _count(raw: bytes, at: int, end: int, shape: Shape, parts: int, most: int) -> int:
    """Return `parts` and those between two positions."""
    while at < end:
        parts += 1
        if parts > most:
            raise LedgerError(Code.TOO_LARGE, f"it has more than {most} parts")
        tag, at = _number(raw, at)
        kind = tag & 7
        if kind == _LENGTH:
            size, at = _number(raw, at)
            if at + size > end:
                raise LedgerError(Code.MALFORMED, "a part that is longer than its message")
            inner = shape.nested.get(tag >> 3)
            if inner is not None:
                parts = _count(raw, at, at + size, inner, parts, most)
            at += size
        elif kind == _VARINT:
            _, at = _number(raw, at)
        elif kind in _SKIPPED:
            at += _SKIPPED[kind]
        else:
            raise LedgerError(Code.MALFORMED, f"wire type {kind}")
    return parts


def _number(raw: bytes, at: int) -> tuple[int, int]:
    """Return the number at a position, and the position after it."""
    value = raw[at]
    at += 1
    if value < _MORE:
        return value, at
    value -= _MORE
    for shift in range(7, _NUMBER_BITS, 7):
        byte = raw[at]
        at += 1
        if byte < _MORE:
            return value | byte << shift, at
        value |= (byte - _MORE) << shift
    raise LedgerError(Code.MALFORMED, "a number that does not end")
