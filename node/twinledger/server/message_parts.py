"""Counts the parts (fields and elements) of a serialized message before it is parsed.

A part needs only two bytes, so a message of 60 MiB can hold 31 million. Each costs the parser
memory and time, during which the whole node stands still. A limit on bytes alone would prevent that
only if messages were too small to carry transactions.
"""

from dataclasses import dataclass
from typing import Final

from google.protobuf.descriptor import Descriptor

from twinledger.core.ledger.errors import Code, LedgerError

PARTS_MAX: Final = 5_000
"""The limit for one request, at any depth. The largest need is 1,024 log entries of four parts."""
UNCOUNTED_BYTES: Final = 64 << 10
"""A message this small is parsed faster than its parts are counted, whatever it contains."""

_MORE: Final = 0x80
"""The continuation bit of a varint."""
_NUMBER_BITS: Final = 70
_VARINT, _FIXED_64, _LENGTH, _GROUP, _GROUP_END, _FIXED_32 = range(6)
_SKIPPED: Final = {_FIXED_64: 8, _GROUP: 0, _GROUP_END: 0, _FIXED_32: 4}


@dataclass(frozen=True, slots=True)
class Shape:
    """The fields of a message that hold messages, by field number."""

    nested: "dict[int, Shape]"

    @classmethod
    def of(cls, kind: Descriptor) -> "Shape":
        """Returns the shape of a message type, which must not contain itself."""
        messages = ((field.number, field.message_type) for field in kind.fields)
        return cls(
            {
                number: cls.of(descriptor)
                for number, descriptor in messages
                if descriptor is not None
            }
        )


def check_parts(raw: bytes, shape: Shape, most: int = PARTS_MAX) -> None:
    """Refuses a message with more than `most` parts, and reads no further than those.

    Raises:
        LedgerError: TOO_LARGE; MALFORMED for what no parser would take.
    """
    if len(raw) <= UNCOUNTED_BYTES:
        return
    try:
        _count(raw, 0, len(raw), shape, 0, most)
    except IndexError:
        raise LedgerError(Code.MALFORMED, "a message that ends too early") from None


def _count(raw: bytes, position: int, end: int, shape: Shape, parts: int, most: int) -> int:
    """Returns `parts` plus the number of parts between two positions."""
    while position < end:
        parts += 1
        if parts > most:
            raise LedgerError(Code.TOO_LARGE, f"it has more than {most} parts")
        tag, position = _number(raw, position)
        kind = tag & 7
        if kind == _LENGTH:
            size, position = _number(raw, position)
            if position + size > end:
                raise LedgerError(Code.MALFORMED, "a part that is longer than its message")
            inner = shape.nested.get(tag >> 3)
            if inner is not None:
                parts = _count(raw, position, position + size, inner, parts, most)
            position += size
        elif kind == _VARINT:
            _, position = _number(raw, position)
        elif kind in _SKIPPED:
            position += _SKIPPED[kind]
        else:
            raise LedgerError(Code.MALFORMED, f"wire type {kind}")
    return parts


def _number(raw: bytes, position: int) -> tuple[int, int]:
    """Returns the varint at a position, and the position after it."""
    value = raw[position]
    position += 1
    if value < _MORE:
        return value, position
    value -= _MORE
    for shift in range(7, _NUMBER_BITS, 7):
        byte = raw[position]
        position += 1
        if byte < _MORE:
            return value | byte << shift, position
        value |= (byte - _MORE) << shift
    raise LedgerError(Code.MALFORMED, "a number that does not end")
