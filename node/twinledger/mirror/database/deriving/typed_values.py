"""Derives the rows of `typed_values`: each value, field and member in a form that can be compared.

Neither database reads every spelling of a time, folds the case of every script, or compares a
64-bit integer with a double exactly. So each row has a sort key: a digit for its kind, and then
characters whose order is that of the values. The rows are stored, so a change here needs a
migration.
"""

import re
import struct
import unicodedata
from collections import Counter, deque
from datetime import datetime
from enum import StrEnum
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MIN, CanonicalValue, Timestamp
from twinledger.mirror.database.schema import TEXT_PREFIX, Values
from twinledger.mirror.database.values import TYPE_NAMES, storable

ITEMS_MAX: Final = 1_000
"""The fields and members of one value that get rows. Those nearest to its top come first."""
_NAME_BYTES_MAX: Final = 128 * ITEMS_MAX
"""The most bytes of names that the rows of one value may repeat."""
_FIELD_BYTES_MAX: Final = 512
"""PostgreSQL refuses long entries in an index."""
_SIGN_BIT: Final = 1 << 63
_ROUNDING_MAX: Final = 512
"""The greatest distance between an integer of 64 bits and the nearest double."""
_INSTANT: Final = re.compile(
    r"(?P<day>\d{4}-\d\d-\d\d)"
    r"(?:[T ](?P<clock>(?!24)\d\d:\d\d)(?::(?P<second>[0-5]\d|60)(?:[.,](?P<fraction>\d+))?)?"
    r" ?(?:Z|UTC|(?P<offset>[+-]\d\d(?::?\d\d)?))?)?",
    re.ASCII | re.IGNORECASE,
)


class Kind(StrEnum):
    """The first character of a sort key. Only values of one kind can be compared."""

    NUMBER = "1"
    TIME = "2"
    TRUTH = "3"
    TEXT = "4"
    BYTES = "5"
    MAP = "6"
    LIST = "7"
    NULL = "8"
    CUT = "9"
    """No value: it marks a list or map that has more items than rows."""

    @property
    def end(self) -> str:
        """The least text that follows all sort keys of this kind."""
        return chr(ord(self) + 1)


ORDERED_KINDS: Final = (Kind.NUMBER, Kind.TIME, Kind.TRUTH, Kind.TEXT)


class TypedValue(NamedTuple):
    """The columns of one value."""

    sort_key: str
    type: str
    number: float | None = None
    int64: int | None = None
    instant_us: int | None = None
    text: str | None = None
    folded: str | None = None

    @property
    def kind(self) -> Kind:
        """What it can be compared with."""
        return Kind(self.sort_key[0])


class Item(NamedTuple):
    """A value, or something inside it.

    Attributes:
        field: Empty for the value and its members, ``/town`` for a field and that one's members.
        position: 0 outside lists, from 1 on inside them, and -1 for a mark of `Kind.CUT`.
        value: Its columns.
    """

    field: str
    position: int
    value: TypedValue


def fold(text: str) -> str:
    """Returns a text without case, in any script, and with one spelling for each accent."""
    if text.isascii():
        return text.lower()
    folded = unicodedata.normalize("NFD", text).casefold()
    # Turkish pairs the dotted and the dotless I in another way than other languages do.
    return unicodedata.normalize("NFC", folded.replace("\u0131", "i").replace("i\u0307", "i"))


def instant_of(text: str) -> int | None:
    """Returns the microseconds of an ISO 8601 date or time, which is in UTC without a zone."""
    if (match := _INSTANT.fullmatch(text)) is None:
        return None
    try:
        minute = datetime.fromisoformat(
            f"{match['day']}T{match['clock'] or '00:00'}{match['offset'] or 'Z'}"
        )
    except ValueError:
        return None
    seconds = int(minute.timestamp()) + int(match["second"] or 0)
    return seconds * 1_000_000 + int((match["fraction"] or "")[:6].ljust(6, "0"))


def typed(value: CanonicalValue) -> TypedValue:
    """Returns the columns of a value. A text that spells a time is of the kind of times."""
    name = TYPE_NAMES[type(value)]
    if isinstance(value, bool):
        return TypedValue(f"{Kind.TRUTH}{value:d}", name, text=str(value).lower())
    if isinstance(value, int | float):
        return TypedValue(
            _number_key(value), name, value + 0.0, value if type(value) is int else None
        )
    if isinstance(value, Timestamp):
        return TypedValue(_time_key(value.us), name, instant_us=value.us)
    if not isinstance(value, str):
        return TypedValue(Kind[name.upper()].value, name)
    if (instant_us := instant_of(value)) is not None:
        return typed_text(value)._replace(sort_key=_time_key(instant_us), instant_us=instant_us)
    return typed_text(value)


def typed_text(text: str) -> TypedValue:
    """Returns the columns of a text as a text, whatever it spells."""
    text = storable(text)
    folded = fold(text)
    return TypedValue(Kind.TEXT + folded[:TEXT_PREFIX], "text", text=text, folded=folded)


def _time_key(instant_us: int) -> str:
    return f"{Kind.TIME}{instant_us - INT_MIN:016x}"


def _number_key(number: float) -> str:
    """Returns the bits of the nearest double, in ascending order, and the distance from it."""
    nearest = number + 0.0
    bits = int.from_bytes(struct.pack(">d", abs(nearest)))
    distance = int(number) - int(nearest) + _ROUNDING_MAX
    return Kind.NUMBER + f"{_SIGN_BIT + (bits if nearest > 0 else -bits):016x}{distance:03x}"


def number_of(sort_key: str) -> float:
    """Returns the int or double that has a sort key. Raises ValueError or OverflowError."""
    bits = int(sort_key[1:17], 16) - _SIGN_BIT
    distance = int(sort_key[17:], 16) - _ROUNDING_MAX
    nearest: float = struct.unpack(">d", abs(bits).to_bytes(8))[0] * (-1 if bits < 0 else 1)
    whole = int(nearest)
    return whole + distance if whole == nearest and abs(whole) <= _SIGN_BIT else nearest


def items_of(key: str, value: CanonicalValue) -> list[Item]:
    """Returns the value at a twin's key with its fields and members, within the limits."""
    items = [Item("", 0, typed(value))]
    if not isinstance(value, list | dict):
        return items
    members = Counter[str]()
    cut = set[str]()
    name_bytes = 0
    pending = deque([("", False, value)])
    while pending:
        outer, in_list, container = pending.popleft()
        if isinstance(container, dict):
            inner = ((f"{outer}/{_segment(name)}", element) for name, element in container.items())
        else:
            inner = ((outer, element) for element in container)
            in_list = True
        for field, item in inner:
            size = len(field.encode())
            name_bytes += len(key) + size
            if len(items) > ITEMS_MAX or name_bytes > _NAME_BYTES_MAX or size > _FIELD_BYTES_MAX:
                cut.add(outer)
                break
            members[field] += in_list or field in members  # two odd names can share a field
            items.append(Item(field, members[field], typed(item)))
            if isinstance(item, list | dict):
                pending.append((field, in_list, item))
    return items + [Item(field, -1, TypedValue(Kind.CUT.value, "cut")) for field in sorted(cut)]


def _segment(name: str) -> str:
    """Returns a map's key as a part of a field, in which a slash would begin another part."""
    return storable(name).replace("/", "~1")


def typed_rows(key: str, value: CanonicalValue) -> list[Values]:
    """Returns the rows of a value without their first two columns, the twin and the key."""
    if type(value) is float:  # as most samples are
        return [("", 0, _number_key(value), "double", value + 0.0, None, None, None, None)]
    return [(field, position, *columns) for field, position, columns in items_of(key, value)]
