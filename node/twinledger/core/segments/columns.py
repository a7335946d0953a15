"""Turns lists of numbers into bytes that compress well, and back, without losing a bit.

It is compiled, so a plain loop is faster here than a chain of built-in functions.
"""

import math
import struct
from typing import Any, Final

from librt.strings import BytesWriter, read_i64_le, write_i64_le

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.segments.leaves import bad_segment
from twinledger.core.segments.scans import types_of

DECIMALS_MAX: Final = 9
"""A column of kind n, for n up to this, holds doubles with n decimals."""
INTS: Final = 16
BITS: Final = 17
OTHERS: Final = 18

_HEAD: Final = struct.Struct(">qQB")
_INT_BYTES: Final = 8
_EXACT_MAX: Final = 2.0**53
_SHORT_INT: Final = 2**61
"""Compiled, a comparison with this is one instruction, and one with INT_MAX makes an object."""
_SCALES: Final[list[float]] = [float(10**exponent) for exponent in range(DECIMALS_MAX + 1)]
_HALF: Final = 0.5


def pack_column(numbers: list[int]) -> bytes:
    """Returns 64-bit ints as planes of the bytes of their differences."""
    if not numbers:
        return b""
    unit = _unit(numbers)
    if not unit:
        return _HEAD.pack(numbers[0], 0, 0)
    offer_interpreter_lock()
    out = BytesWriter()
    previous = numbers[0]
    used_bits = 0
    for number in numbers[1:]:
        step = number - previous
        previous = number
        is_short = -_SHORT_INT < step < _SHORT_INT
        if not is_short:
            step = _wrapped(step)
        if unit > 1:
            step = 1 if step == unit else step // unit  # dividing takes longer than all the rest
        zigzag = step + step if step >= 0 else -1 - step - step
        used_bits |= zigzag
        write_i64_le(out, zigzag if is_short else _wrapped(zigzag))
    width = (used_bits.bit_length() + 7) // 8
    raw = out.getvalue()
    planes = [raw[plane::_INT_BYTES] for plane in range(width)]
    return _HEAD.pack(numbers[0], unit, width) + b"".join(planes)


def _unit(numbers: list[int]) -> int:
    """Returns the greatest common divisor of the differences, or 0 if they all are 0."""
    unit = 0
    previous = numbers[0]
    for number in numbers:
        step = number - previous
        previous = number
        if step != unit:
            unit = math.gcd(unit, step if -_SHORT_INT < step < _SHORT_INT else _wrapped(step))
            if unit == 1:
                break
    return unit


def unpack_column(raw: bytes, count: int) -> list[int]:
    """Returns the ints of a column that must have `count` of them, or raises BAD_SEGMENT."""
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
    return _accumulated(first, unit, bytes(whole))


def _accumulated(number: int, unit: int, steps: bytes) -> list[int]:
    """Returns a number and those that follow it, given 8 bytes in zigzag form for each step."""
    offer_interpreter_lock()
    numbers = [number]
    previous = 0
    step = 0
    for offset in range(0, len(steps), _INT_BYTES):
        signed: int = read_i64_le(steps, offset)
        if signed != previous:
            zigzag = signed if signed >= 0 else signed + 2**64
            previous = signed
            step = (zigzag + 1 >> 1) * unit
            if zigzag & 1:
                step = -step
        number += step
        if not -_SHORT_INT < number < _SHORT_INT:
            number = _wrapped(number)
        numbers.append(number)
    return numbers


def _wrapped(number: int) -> int:
    return number if INT_MIN <= number <= INT_MAX else (number - INT_MIN) % 2**64 + INT_MIN


def to_numbers(values: list[Any]) -> tuple[int, list[int]]:
    """Returns the kind that holds these values exactly, and their ints; none for `OTHERS`."""
    types = types_of(values)
    if types <= {int}:
        return INTS, values
    if types != {float}:
        return OTHERS, []
    for decimals in range(DECIMALS_MAX + 1):
        if numbers := _scaled(values, _SCALES[decimals]):
            return decimals, numbers
    bits = struct.pack(f"<{len(values)}d", *values)
    return BITS, list(struct.unpack(f"<{len(values)}q", bits))


def _scaled(doubles: list[float], scale: float) -> list[int]:
    """Returns the ints that give exactly these doubles when divided by a scale; else none."""
    numbers = []
    for double in doubles:
        scaled = double * scale
        if not -_EXACT_MAX < scaled < _EXACT_MAX:
            return []
        number = math.floor(scaled + _HALF)  # compiled, `round` is several times slower
        if not -_HALF < number - scaled < _HALF:
            number = round(scaled)
        if number / scale != double or (not number and math.copysign(1.0, double) < 0):
            return []  # -0.0 has no decimal form
        numbers.append(number)
    offer_interpreter_lock()
    return numbers


def from_numbers(kind: int, numbers: list[int]) -> list[Any]:
    """Returns the values of the ints of a kind, or raises BAD_SEGMENT for an unknown kind."""
    if kind <= DECIMALS_MAX:
        scale = _SCALES[kind]
        return [number / scale for number in numbers]
    if kind == BITS:
        return list(struct.unpack(f"<{len(numbers)}d", struct.pack(f"<{len(numbers)}q", *numbers)))
    if kind != INTS:
        raise bad_segment("a leaf is of an unknown kind")
    return numbers
