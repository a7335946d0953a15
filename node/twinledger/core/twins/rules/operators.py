"""Comparison, arithmetic and indexing. Each returns a value or a `Failure`, and counts no steps.

Numbers stay in variables of type ``Any``: compiled code would turn an int into a double, or a bool
into an int, in any other. Python compares an int with a double exactly, and orders texts by code
points, which is the order of their UTF-8 bytes.
"""

from __future__ import annotations

import math
from typing import Any, Final

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, Timestamp
from twinledger.core.twins.rules.operands import WRONG_TYPES, Duration, Failure

UNORDERED: Final = 2
"""The result of `order` for values that have none."""

NO_KEY: Final = Failure("a map has no such key", missing=True)
_NO_ITEM: Final = Failure("an index is outside its list")
_OVERFLOW: Final = Failure("an int needs more than 64 bits")
_NOT_FINITE: Final = Failure("a double is not finite")
_INEXACT: Final = Failure("an int that equals no double meets a double")
_BY_ZERO: Final = Failure("division by zero")
_EMPTY: Final = Failure("an empty list has no least or greatest item")
_TIME_RANGE: Final = Failure("a timestamp is outside the years 1 to 9999")
_DURATION_RANGE: Final = Failure("a duration is longer than 292 years")

_FIRST_US: Final = -62_135_596_800_000_000
_LAST_US: Final = 253_402_300_799_999_999
_LONGEST_US: Final = 9_223_372_036_854_775
"""CEL's durations are 64 bits of nanoseconds."""
_FLOAT: Final[Any] = float
_IS_FINITE: Final[Any] = math.isfinite


def checked_int(number: int) -> object:
    """Returns an int if it fits 64 bits."""
    return number if INT_MIN <= number <= INT_MAX else _OVERFLOW


def checked_double(number: object) -> object:
    """Returns a double if it is finite."""
    return number if _IS_FINITE(number) else _NOT_FINITE


def checked_timestamp(us: int) -> object:
    """Returns a timestamp if it lies in the years 1 to 9999."""
    return Timestamp(us) if _FIRST_US <= us <= _LAST_US else _TIME_RANGE


def checked_duration(us: int) -> object:
    """Returns a duration if it is within CEL's range."""
    return Duration(us) if -_LONGEST_US <= us <= _LONGEST_US else _DURATION_RANGE


def _is_int(value: object) -> bool:
    return type(value) is int


def _is_number(value: object) -> bool:
    kind: object = type(value)
    return kind is float or kind is int


def order(left: Any, right: Any) -> int:
    """Returns -1, 0 or 1 as the left value is less, equal or greater; or `UNORDERED`."""
    kind: object = type(left)
    if _is_number(left):
        if not _is_number(right):
            return UNORDERED
    elif kind is not type(right):
        return UNORDERED
    elif kind is Timestamp or kind is Duration:
        return order(left.us, right.us)
    elif kind is not str and kind is not bytes and kind is not bool:
        return UNORDERED
    return -1 if left < right else 1 if left > right else 0


def equal(left: Any, right: Any) -> bool:
    """Returns whether two values are equal, in a time that the weight of the right one bounds."""
    kind: object = type(right)
    if kind is not list and kind is not dict:
        return left is right or order(left, right) == 0
    other: object = type(left)
    if kind is not other or len(left) != len(right):
        return False
    if kind is list:
        items: list[object] = right
        return all(equal(left[position], item) for position, item in enumerate(items))
    entries: dict[str, object] = right
    return all(key in left and equal(left[key], item) for key, item in entries.items())


def is_in(item: object, container: object) -> object:
    """Returns whether a list has an equal item, or a map such a key."""
    if isinstance(container, list):
        return any(equal(item, element) for element in container)
    if isinstance(container, dict):
        return isinstance(item, str) and item in container
    return WRONG_TYPES


def index(container: object, key: Any) -> object:
    """Returns a list's item or a map's value."""
    if isinstance(container, dict) and isinstance(key, str):
        return container.get(key, NO_KEY)
    if isinstance(container, list) and _is_int(key):
        position: int = key
        return container[position] if 0 <= position < len(container) else _NO_ITEM
    return WRONG_TYPES


def _refusal_of_doubles(left: Any, right: Any) -> Failure | None:
    """Returns why two values are no operands for doubles. An int is never rounded to mix."""
    if not _is_number(left) or not _is_number(right):
        return WRONG_TYPES
    whole = left if _is_int(left) else right
    return _INEXACT if _is_int(whole) and _FLOAT(whole) != whole else None


def add(left: Any, right: Any) -> object:
    """Returns the sum of numbers or times, or two texts or lists joined."""
    kind: object = type(left)
    other: object = type(right)
    if kind is other:
        if kind is int:
            return checked_int(left + right)
        if kind is str or kind is bytes or kind is list:
            return left + right
        if kind is Duration:
            return checked_duration(left.us + right.us)
    elif (kind is Timestamp and other is Duration) or (kind is Duration and other is Timestamp):
        return checked_timestamp(left.us + right.us)
    return _refusal_of_doubles(left, right) or checked_double(left + right)


def subtract(left: Any, right: Any) -> object:
    """Returns the difference of numbers or times."""
    kind: object = type(left)
    other: object = type(right)
    if kind is other:
        if kind is int:
            return checked_int(left - right)
        if kind is Timestamp or kind is Duration:
            return checked_duration(left.us - right.us)
    elif kind is Timestamp and other is Duration:
        return checked_timestamp(left.us - right.us)
    return _refusal_of_doubles(left, right) or checked_double(left - right)


def multiply(left: Any, right: Any) -> object:
    """Returns the product of numbers."""
    if _is_int(left) and _is_int(right):
        return checked_int(left * right)
    return _refusal_of_doubles(left, right) or checked_double(left * right)


def divide(left: Any, right: Any) -> object:
    """Returns the quotient of numbers; that of two ints is rounded towards zero."""
    if _is_int(left) and _is_int(right):
        dividend: int = left
        divisor: int = right
        if divisor == 0:
            return _BY_ZERO
        quotient = abs(dividend) // abs(divisor)
        return checked_int(quotient if (dividend < 0) == (divisor < 0) else -quotient)
    return _refusal_of_doubles(left, right) or (checked_double(left / right) if right else _BY_ZERO)


def remainder(left: Any, right: Any) -> object:
    """Returns the remainder of two ints, with the sign of the first. It fails if `divide` does."""
    if not _is_int(left) or not _is_int(right):
        return WRONG_TYPES
    quotient = divide(left, right)
    return quotient if isinstance(quotient, Failure) else left - right * quotient


def negate(value: Any) -> object:
    """Returns a number or a duration with the other sign."""
    if isinstance(value, Duration):
        return Duration(-value.us)
    if _is_int(value):
        return checked_int(-value)
    return -value if _is_number(value) else WRONG_TYPES


def absolute(value: Any) -> object:
    """Returns a number or a duration without its sign."""
    if isinstance(value, Duration):
        return Duration(abs(value.us))
    if _is_int(value):
        return checked_int(abs(value))
    return abs(value) if _is_number(value) else WRONG_TYPES


def invert(value: object) -> object:
    """Returns the opposite of a bool."""
    return False if value is True else True if value is False else WRONG_TYPES


def size(value: Any) -> object:
    """Returns the number of characters, bytes, items or entries."""
    kind: object = type(value)
    sized = kind is str or kind is bytes or kind is list or kind is dict
    return len(value) if sized else WRONG_TYPES


def least(*values: object) -> object:
    """Returns the first least of several values, or of one list's items."""
    return _extreme(list(values), -1)


def greatest(*values: object) -> object:
    """Returns the first greatest of several values, or of one list's items."""
    return _extreme(list(values), 1)


def _extreme(values: list[object], direction: int) -> object:
    if len(values) == 1:
        only = values[0]
        if not isinstance(only, list):
            return WRONG_TYPES
        values = only
    if not values:
        return _EMPTY
    best = values[0]
    for value in values:
        ordering = order(value, best)
        if ordering == UNORDERED:
            return WRONG_TYPES
        if ordering == direction:
            best = value
    return best
