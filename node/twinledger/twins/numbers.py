"""How ints and doubles mix in a property (decision 0033).

Many sources cannot tell ``5`` from ``5.0``: JavaScript writes both as ``5``. So a double stays a
double when it meets an int. An int is never rounded to make that happen.
"""

from __future__ import annotations

import math
from typing import Final

from twinledger.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue

_WHOLE_BELOW: Final = 2**53
"""Doubles of a smaller magnitude are at most 1 apart, so they include every whole number."""


def as_double(value: CanonicalValue) -> float | None:
    """Returns the double that equals a value, or None if there is none."""
    if type(value) is float:
        return value
    if type(value) is int and float(value) == value:  # Python compares the two exactly
        return float(value)
    return None


def add(current: float, amount: float) -> int | float | None:
    """Returns the sum of two numbers, or None if it does not fit.

    Two ints give an int, and anything else a double. An int and a double are added only while the
    sum can still count in ones: beyond that, the int would be lost without notice.
    """
    if type(current) is int and type(amount) is int:
        return current + amount if INT_MIN <= current + amount <= INT_MAX else None
    left, right = as_double(current), as_double(amount)
    if left is None or right is None:
        return None
    bound = math.inf if type(current) is type(amount) else _WHOLE_BELOW
    return left + right if abs(left + right) < bound else None
