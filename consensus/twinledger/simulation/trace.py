"""The trace of a run: the number of events, their hash, and the last events as text.

Every line has the same grammar:

    TIME NODE VERB NAME=VALUE ...

TIME is virtual seconds with six decimals, NODE is a node's id or `-` for the world, and a message's
fields appear in the order of its class. A line is formatted only when it is read. The hash is over
numbers, because formatting text would cost more than the core itself.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import fields
from hashlib import sha256
from struct import pack
from typing import Any, Final

from twinledger.consensus import Entry, Snapshot

_KEPT: Final = 50
_HASH_BLOCK: Final = 1 << 13

Listener = Callable[[str], None]


class Trace:
    """Every event that changed anything, in order."""

    __slots__ = ("_hasher", "_last", "_listener", "_numbers", "count")

    def __init__(self, listener: Listener | None = None) -> None:
        """Takes a `listener` for every line, which makes the run several times slower."""
        self.count = 0
        self._last: deque[tuple[int, str, str, Any]] = deque(maxlen=_KEPT)
        self._numbers: list[int] = []
        self._hasher = sha256()
        self._listener = listener

    def note(self, time_us: int, node: str, verb: str, subject: Any = None) -> None:
        """Records one event. `subject` is a message, a mapping of values, or None."""
        self.count += 1
        event = (time_us, node, verb, subject)
        self._last.append(event)
        if self._listener is not None:
            self._listener(line(event))

    def mark(self, *numbers: int) -> None:
        """Adds the state after an event to the hash."""
        self._numbers.extend(numbers)
        # The numbers are buffered in a plain list, which grows several times faster than an array.
        if len(self._numbers) > _HASH_BLOCK:
            self._absorb()

    def _absorb(self) -> None:
        self._hasher.update(pack(f"<{len(self._numbers)}q", *self._numbers))
        self._numbers.clear()

    def hash(self) -> str:
        """Returns the hash over everything marked so far."""
        self._absorb()
        return self._hasher.hexdigest()

    def last(self) -> list[str]:
        """Returns the lines of the last events."""
        return [line(event) for event in self._last]


def line(event: tuple[int, str, str, Any]) -> str:
    """Returns one event in the grammar of this module."""
    time_us, node, verb, subject = event
    words = " ".join(f"{name}={_value(value)}" for name, value in _pairs(subject))
    return f"{time_us / 1_000_000:.6f} {node} {verb} {words}".rstrip()


def _pairs(subject: Any) -> list[tuple[str, Any]]:
    if subject is None:
        return []
    if isinstance(subject, dict):
        return list(subject.items())
    named = [(field.name, getattr(subject, field.name)) for field in fields(subject)]
    return [("type", type(subject).__name__), *named]


def _value(value: Any) -> str:
    if isinstance(value, bytes):
        return value[:6].hex() or "-"
    if isinstance(value, Entry):
        return f"{value.index}/{value.term}"
    if isinstance(value, tuple):
        return "[" + ",".join(map(_value, value)) + "]"
    if isinstance(value, Snapshot):
        return f"{value.index}/{value.term}"
    return "-" if value is None else str(value).replace(" ", "_")
