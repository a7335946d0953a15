"""The compiled form of a model: sorted lines of ASCII, which are searched without being parsed.

A line is a key, a space and the words of its value. ``docs/formats``, "Models", specifies them:

    #6b1f03aa.0/"on"                                        a value of an enum
    #6b1f03aa.1/city string                                 a field of an object
    <dtmi:maker:Pump                                        it is or extends this, in some version
    @6b1f03aa dtmi:maker:Pump;1 3 0                         a tag: its model, DTDL version and depth
    flow 6b1f03aa property double                           a content, with the tag of its model
    motor/modes 0c77d2e1 writable array:enum:0c77d2e1.0     a content of a component

No line depends on the table that it is in, so inheriting is a union of lines.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import Final, NewType

Table = NewType("Table", str)
"""A newline, then the lines in ascending order, each ended by a newline."""

TABLE_BYTES_MAX: Final = 32_768
"""Every write to a twin reads its model's whole table, within the fixed work of the operation."""
NO_TYPE: Final = "-"
_WINDOW: Final = 512
"""A text of this length is scanned sooner than it is halved."""
_UNSAFE: Final = re.compile(r"[^!#$&-~]+")


def table_of(lines: Iterable[str]) -> Table:
    """Returns the table that consists of `lines`."""
    return Table("\n".join(["", *sorted(lines), ""]))


def lines_of(table: Table) -> list[str]:
    """Returns all lines of a table."""
    return table[1:-1].split("\n")


def look_up(table: Table, key: str) -> str | None:
    """Returns the value at a key, or None."""
    needle = f"\n{key} "
    start = _find(table, needle)
    return None if start < 0 else table[start + len(needle) : table.index("\n", start + 1)]


def keys_after(table: Table, prefix: str, count_max: int) -> list[str]:
    """Returns the first keys that begin with a prefix."""
    needle = f"\n{prefix}"
    start = _find(table, needle)
    keys: list[str] = []
    while start >= 0 and len(keys) < count_max and table.startswith(needle, start):
        keys.append(table[start + 1 : table.index(" ", start)])
        start = table.index("\n", start + 1)
    return keys


def _find(table: Table, needle: str) -> int:
    """Returns the position of the first line that begins with the needle, or -1."""
    low = 0
    high = len(table)
    size = len(needle)
    while high - low > _WINDOW:
        middle = (low + high) // 2
        start = table.rindex("\n", 0, middle + 1)
        if table[start : start + size] < needle:
            low = middle
        else:
            high = start
    return table.find(needle, low, high + size)


def tag_of(model_id: str) -> str:
    """Returns a short name for a model. Two models with one tag cannot share a table."""
    return hashlib.sha256(model_id.encode()).hexdigest()[:8]


def lineage_key(model_id: str) -> str:
    """Returns the key that says that a model is or extends any version of this one."""
    return "<" + model_id.partition(";")[0]


def enum_word(value: int | str) -> str:
    """Returns a value of an enum as a key ends with it."""
    return f'"{escaped(value)}"' if isinstance(value, str) else str(value)


def escaped(text: str) -> str:
    """Returns any text as one word of printable ASCII."""
    return _UNSAFE.sub(lambda match: "%" + match[0].encode().hex("%"), text)
