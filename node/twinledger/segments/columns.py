"""Turns lists of numbers into bytes that compress well, and back, without losing a bit."""

import math
import struct
from itertools import accumulate
from operator import sub
from typing import Any, Final

from twinledger.ledger.canonical import INT_MAX, INT_MIN
from twinledger.segments.leaves import bad_segment

DECIMALS_MAX: Final = 9
"""The kinds up to this are doubles with so many decimals."""
INTS: Final = 16
BITS: Final = 17
OTHERS: Final = 18

_HEAD: Final = struct.Struct(">qQB")
_INT_BYTES: Final = 8
_EXACT_MAX: Final = 2.0**53
_PROBE: Final = 4
"""So many values rule out most numbers of decimals before all are tried."""


def pack_column(numbers: list[int]) -> bytes:
    """Returns 64-bit ints as planes of the bytes of their differences."""
    if not numbers:
        return b""
    steps = _wrapped(list(map(sub, numbers[1:], numbers)))
    unit = math.gcd(*steps)
    if not unit:
        return _HEAD.pack(numbers[0], 0, 0)
    if unit > 1:
        steps = [each // unit for each in steps]
    zigzag = [each + each if each >= 0 else -1 - each - each for each in steps]
    width, raw = (max(zigzag).bit_length() + 7) // 8, struct.pack(f"<{len(zigzag)}Q", *zigzag)
    planes = [raw[plane::_INT_BYTES] for plane in range(width)]
    return _HEAD.pack(numbers[0], unit, width) + b"".join(planes)


def unpack_column(raw: bytes, count: int) -> list[int]:
    """Returns the ints of a column that must have so many, or raises BAD_SEGMENT."""
    if not count and not raw:
        return []
    if not count or len(raw) < _HEAD.size:
        raise bad_segment("a column has the wrong length")
    (first, unit, width), size = _HEAD.unpack_from(raw), count - 1
    if width > _INT_BYTES or len(raw) != _HEAD.size + width * size:
        raise bad_segment("a column has the wrong length")
    if not width:
        return [first] * count
    whole = bytearray(size * _INT_BYTES)
    for plane in range(width):
        start = _HEAD.size + plane * size
        whole[plane::_INT_BYTES] = raw[start : start + size]
    zigzag = struct.unpack(f"<{size}Q", whole)
    steps = {each: (each >> 1 ^ -(each & 1)) * unit for each in set(zigzag)}
    return _wrapped(list(accumulate(map(steps.__getitem__, zigzag), initial=first)))


def _wrapped(numbers: list[int]) -> list[int]:
    if not numbers or (min(numbers) >= INT_MIN and max(numbers) <= INT_MAX):
        return numbers
    return [(each - INT_MIN) % 2**64 + INT_MIN for each in numbers]


def to_numbers(values: list[Any]) -> tuple[int, list[int]]:
    """Returns the kind that holds these values exactly, and their ints; none for `OTHERS`."""
    types = set(map(type, values))
    if types <= {int}:
        return INTS, values
    if types != {float}:
        return OTHERS, []
    bits, largest = _bits(values), max(map(abs, values))
    for decimals in range(DECIMALS_MAX + 1):
        scale = 10.0**decimals
        if largest * scale >= _EXACT_MAX:
            break
        if all(round(each * scale) / scale == each for each in values[:_PROBE]):
            numbers = [round(each * scale) for each in values]
            if _bits(from_numbers(decimals, numbers)) == bits:  # -0.0 has no decimal form
                return decimals, numbers
    return BITS, list(struct.unpack(f"<{len(values)}q", bits))


def from_numbers(kind: int, numbers: list[int]) -> list[Any]:
    """Returns the values of the ints of a kind, or raises BAD_SEGMENT for an unknown kind."""
    if kind <= DECIMALS_MAX:
        scale = 10.0**kind
        return [each / scale for each in numbers]
    if kind == BITS:
        return list(struct.unpack(f"<{len(numbers)}d", struct.pack(f"<{len(numbers)}q", *numbers)))
    if kind != INTS:
        raise bad_segment("a leaf is of an unknown kind")
    return numbers


def _bits(doubles: list[float]) -> bytes:
    return struct.pack(f"<{len(doubles)}d", *doubles)
