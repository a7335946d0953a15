"""The values of expressions, their failures, and the steps that their sizes cost.

A value is a canonical value or a `Duration`. A failure is returned like a value, as in CEL:
``&&`` and ``||`` may ignore it, and raising it through a deep tree would cost more than a step.
"""

from __future__ import annotations

from typing import Any, Final, final

from twinledger.core.ledger.canonical import Timestamp

MAX_STEPS: Final = 10_000
"""The steps of one evaluation."""
CHARACTERS_PER_STEP: Final = 16


class OutOfSteps(Exception):  # noqa: N818 - it ends an evaluation, and is no fault of a value
    """An evaluation needed more steps than its meter had left."""


@final
class Meter:
    """Counts steps. When they run out, `used` equals `limit`."""

    __slots__ = ("limit", "used")

    def __init__(self, limit: int = MAX_STEPS) -> None:
        self.limit: Final = limit
        self.used = 0

    def charge(self, steps: int) -> None:
        """Counts steps before their work is done, or raises OutOfSteps."""
        self.used += steps
        if self.used > self.limit:
            self.used = self.limit
            raise OutOfSteps


@final
class Duration:
    """A length of time in microseconds. It exists only during an evaluation."""

    __slots__ = ("us",)

    def __init__(self, us: int) -> None:
        self.us: Final = us


@final
class Failure:
    """The result of an expression that has no value. Its reason never quotes a value."""

    __slots__ = ("missing", "reason")

    def __init__(self, reason: str, missing: bool = False) -> None:
        self.reason: Final = reason
        self.missing: Final = missing


WRONG_TYPES: Final = Failure("wrong types")
"""A function's answer to arguments that it cannot take. The evaluator adds their types."""

_TYPE_NAMES: Final[dict[object, str]] = {
    type(None): "null",
    bool: "bool",
    int: "int",
    float: "double",
    str: "string",
    bytes: "bytes",
    Timestamp: "timestamp",
    Duration: "duration",
    list: "list",
    dict: "map",
}


def type_name(value: object) -> str:
    """Returns the name that signatures have for a value's type."""
    return _TYPE_NAMES[type(value)]


def weigh(value: Any, meter: Meter) -> int:
    """Charges a value's weight, and returns how deeply its lists and maps nest.

    A part that occurs twice is paid twice, so the weight bounds every later walk of the value.
    The recursion is bounded, because neither the state nor an expression makes a deep value.
    """
    kind: object = type(value)
    if kind is str or kind is bytes:
        meter.charge(len(value) // CHARACTERS_PER_STEP)
        return 0
    depth = 0
    if kind is list:
        items: list[object] = value
        meter.charge(len(items))
        for item in items:
            depth = max(depth, weigh(item, meter))
        return depth + 1
    if kind is dict:
        entries: dict[str, object] = value
        for key, item in entries.items():
            meter.charge(2 + len(key) // CHARACTERS_PER_STEP)
            depth = max(depth, weigh(item, meter))
        return depth + 1
    return 0
