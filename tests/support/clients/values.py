"""The JSON in which tests and drivers exchange values. It is independent of every client's code.

Null, booleans, texts and lists stand for themselves. Any other value is an object with one key::

    {"$int": "13"}  {"$double": "402a000000000000"}  {"$bytes": "00ff"}  {"$time": "7"}
    {"$map": [["key", VALUE]]}  {"$native": "a cycle"}
"""

import struct
from dataclasses import dataclass
from typing import Any

from twinledger.core.ledger.canonical import Timestamp


@dataclass(frozen=True)
class Native:
    """A value that JSON cannot carry, by its name in the drivers' tables."""

    name: str


def to_json(value: Any) -> Any:
    match value:
        case None | bool() | str():
            return value
        case list():
            return [to_json(each) for each in value]
    tag, content = _tagged(value)
    return {tag: content}


def _tagged(value: Any) -> tuple[str, Any]:
    match value:
        case int():
            return "$int", str(value)
        case float():
            return "$double", struct.pack(">d", value).hex()
        case bytes():
            return "$bytes", value.hex()
        case Timestamp():
            return "$time", str(value.us)
        case Native():
            return "$native", value.name
    return "$map", [[key, to_json(value[key])] for key in sorted(value)]


_READERS = {
    "$int": int,
    "$double": lambda bits: struct.unpack(">d", bytes.fromhex(bits))[0],
    "$bytes": bytes.fromhex,
    "$time": lambda us: Timestamp(int(us)),
    "$map": dict,
    "$native": Native,
}


def from_json(entries: dict[str, Any]) -> Any:
    """The `object_hook` that reads values wherever they stand."""
    tag = next(iter(entries), "")
    return _READERS[tag](entries[tag]) if tag in _READERS else entries


def assert_same(actual: Any, expected: Any) -> None:
    """Unlike `==`, this tells 1 from 1.0 and True, and 0.0 from -0.0."""
    assert to_json(actual) == to_json(expected)
