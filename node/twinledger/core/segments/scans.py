"""Single passes over a whole column of times or values.

Compiled, a loop over ints or doubles is several times faster than the built-in functions.
Interpreted it is slower, so the built-in ones are used then, as they are for any other content.
"""

import math
import struct
import sys
from collections.abc import Iterable, Sequence
from functools import reduce
from operator import add
from typing import Any, Final

from librt.strings import BytesWriter, write_i64_le

from twinledger.compiled import FORM

_IS_COMPILED: Final[bool] = FORM == "compiled"


def surely_ascends(numbers: object) -> bool:
    """Returns True only for a list of one or more ints from 0, each greater than the one before."""
    if not _IS_COMPILED or type(numbers) is not list or not numbers:
        return False
    previous = -1
    for candidate in numbers:
        if type(candidate) is not int:
            return False
        number: int = candidate
        if number <= previous:
            return False
        previous = number
    return True


def surely_within(values: object, magnitude_max: float) -> bool:
    """Returns True only for a list of doubles that are no NaN and of no greater magnitude."""
    if not _IS_COMPILED or type(values) is not list:
        return False
    for value in values:
        if type(value) is not float:
            return False
        number: float = value
        if not -magnitude_max <= number <= magnitude_max:
            return False
    return True


def least(numbers: Sequence[Any]) -> Any:
    """Does what `min` does, and is quicker for ascending times."""
    return numbers[0] if surely_ascends(numbers) else min(numbers)


def greatest(numbers: Sequence[Any]) -> Any:
    """Does what `max` does, and is quicker for ascending times."""
    return numbers[-1] if surely_ascends(numbers) else max(numbers)


def types_of(values: Iterable[object]) -> set[object]:
    """Returns the exact types of `values`."""
    if not _IS_COMPILED or type(values) is not list:
        return set(map(type, values))
    types: set[object] = set()
    previous: object = None
    for value in values:
        kind: object = type(value)
        if kind is not previous:
            types.add(kind)
            previous = kind
    return types


def concatenated(lists: list[Any]) -> list[Any]:
    """Returns the items of several lists in a new one."""
    items: list[Any] = []
    for group in lists:
        items.extend(group)
    return items


def int_bytes(numbers: list[int]) -> bytes:
    """Returns 64-bit ints as an array in this machine's byte order."""
    if not _IS_COMPILED or sys.byteorder != "little":
        return struct.pack(f"{len(numbers)}q", *numbers)
    out = BytesWriter()
    for number in numbers:
        write_i64_le(out, number)
    return out.getvalue()


def min_max_sum(numbers: Any) -> list[Any]:
    """Returns a list's extremes, the first of equal ones or None, and its sum from the left."""
    if not numbers or not surely_within(numbers, math.inf):
        # Not sum(): it compensates for rounding since 3.12.
        return [min(numbers, default=None), max(numbers, default=None), reduce(add, numbers, 0.0)]
    doubles: list[float] = numbers
    low = doubles[0]
    high = doubles[0]
    total = 0.0
    for double in doubles:
        if double < low:
            low = double
        elif double > high:
            high = double
        total += double
    return [low, high, total]
