"""How ints and doubles mix in a property (docs/design/twins.md).

Many sources cannot tell ``5`` from ``5.0``: JavaScript writes both as ``5``. So a double stays a
double when it meets an int. An int is never rounded to make that happen.
"""

from __future__ import annotations

import math
from typing import TypeAlias

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue

Number: TypeAlias = int | float
"""Never just `float`: compiled code turns an int into a double wherever that type stands."""


def as_double(value: CanonicalValue) -> float | None:
    """Returns the double that equals a value, or None if there is none."""
    if type(value) is float:
        return value
    if type(value) is int and float(value) == value:  # Python compares the two exactly
        return float(value)
    return None


def double_if_equal(number: int) -> Number:
    """Returns an int as it is stored over a double: as the double that equals it, if one does."""
    return double if (double := float(number)) == number else number


def add(current: Number, amount: Number) -> Number | None:
    """Returns the sum of two numbers, or None if it does not fit.

    Two ints give an int, and anything else a double. An int that equals no double does not mix.
    """
    if type(current) is int and type(amount) is int:
        return current + amount if INT_MIN <= current + amount <= INT_MAX else None
    left = as_double(current)
    right = as_double(amount)
    if left is None or right is None:
        return None
    return left + right if math.isfinite(left + right) else None
