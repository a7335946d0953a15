"""Describes a record of the chain in words, for the reports of audits."""

import struct
from collections.abc import Callable
from typing import Final, NamedTuple

from twinledger.core.twins import state_kinds
from twinledger.server.storage.chain.records import PAGE_PREFIX


class Named(NamedTuple):
    """A record's description, and the height of the block that wrote it, if the record has it."""

    words: str
    height: int | None


def name_record(key: bytes, value: bytes) -> Named:
    """Describes a record from its key and its expected value. Both may be malformed."""
    if index := state_kinds.TABLE.indexes.get(key[:1]):
        return Named(f"{index.name} '{_text(key[1:])}'", None)
    try:
        return _NAMES[key[:1]](key[1:], value)
    except KeyError, ValueError, struct.error:
        return Named(f"record {key.hex()}", None)


def name_replaced(key: bytes, height: int) -> str:
    """Describes a record that a block replaced, from its key in the journal."""
    if key.startswith(PAGE_PREFIX):
        key, value = PAGE_PREFIX + key[9:], key[1:9]
        return f"{name_record(key, value).words}, replaced at height {height}"
    return f"{name_record(key, b'').words} before height {height}"


def _number(raw: bytes) -> int:
    (number,) = struct.unpack(">Q", raw[:8])
    return int(number)


def _of_block(words: str) -> Callable[[bytes, bytes], Named]:
    def name(key: bytes, _: bytes) -> Named:
        height = _number(key)
        return Named(f"{words} {height}", height)

    return name


def _applied(_: bytes, value: bytes) -> Named:
    return Named("applied height", _number(value))


def _receipts_from(_: bytes, value: bytes) -> Named:
    return Named("oldest height whose receipts are kept", _number(value))


def _oldest(_: bytes, value: bytes) -> Named:
    return Named("oldest height whose state is kept", _number(value))


def _expiry(_key: bytes, _value: bytes) -> Named:
    return Named("latest expiry of the executed transactions", None)


def _state(key: bytes, _: bytes) -> Named:
    return Named(f"state at '{_text(key)}'", None)


def _location(key: bytes, value: bytes) -> Named:
    return Named(f"location of transaction {key.hex()}", _number(value))


def _update(key: bytes, value: bytes) -> Named:
    twin = key[:-9]
    version = _number(key[-8:])
    return Named(f"location of update {version} of twin '{_text(twin)}'", _number(value))


def _tally(key: bytes, _: bytes) -> Named:
    return Named(f"count at '{_text(key)}'", None)


def _page(key: bytes, value: bytes) -> Named:
    tree, _, digits = key.partition(b"\0")
    owner = f"twin '{_text(tree)}'" if tree else "the state"
    height = _number(value)
    return Named(f"page '{_text(digits)}' of the tree of {owner}, of height {height}", height)


def _history(key: bytes, _: bytes) -> Named:
    level = key[0]
    number = _number(key[1:])
    return Named(f"history hash {number} of level {level}", ((number + 1) << level) - 1)


def _text(raw: bytes) -> str:
    return raw.decode("ascii", errors="backslashreplace")


_NAMES: Final[dict[bytes, Callable[[bytes, bytes], Named]]] = {
    b"a": _applied,
    b"b": _receipts_from,
    b"c": _of_block("consortium after height"),
    b"e": _expiry,
    b"h": _of_block("header of height"),
    b"k": _tally,
    b"m": _history,
    b"p": _oldest,
    b"q": _page,
    b"r": _of_block("receipts of height"),
    b"s": _state,
    b"t": _location,
    b"u": _update,
    b"v": _of_block("updates made by block"),
}
