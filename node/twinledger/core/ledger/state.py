"""The interfaces to the agreed state, a sorted map of keys to canonical values, and its drafts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, Protocol, cast

from twinledger.core.ledger.canonical import CanonicalValue, MapForm, decode
from twinledger.core.ledger.errors import Code, LedgerError


class StateView(Protocol):
    """Reads the agreed state at one height."""

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        ...


class SortedState(StateView, Protocol):
    """Also reads ranges. Execution never does, because their length is not known beforehand."""

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, ascending by bytes."""
        ...


class CountedState(StateView, Protocol):
    """Also reads the counts that are kept beside the state, in no tree (``twins.tallies``)."""

    def tally(self, key: bytes) -> int:
        """Returns the count at a key."""
        ...


class PagedState(CountedState, Protocol):
    """Also reads a bounded range of keys, which an action on each related twin needs."""

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns the first `count` keys with a prefix that are greater than `after`, ascending."""
        ...


class Record(Protocol):
    """An immutable value that a draft holds as it is, until somebody asks for its bytes."""

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        ...


class StateDraft(CountedState, Protocol):
    """Reads and changes a state that nobody else sees until it is agreed."""

    def put(self, key: bytes, value: bytes | Record) -> None:
        """Sets the value at a key."""
        ...

    def delete(self, key: bytes) -> None:
        """Removes a key."""
        ...

    def count(self, key: bytes, by: int) -> int:
        """Adds to the count at a key and returns the sum."""
        ...


class Overlay:
    """A draft of uncommitted changes over a base state.

    Overlays stack: a transaction's is on top of its block's, which is on top of the parent's state.
    So a transaction that fails halfway leaves no trace, and each sees the effects of the last. A
    `Record` stays decoded, so a block decodes and encodes a twin once, however often it changes.
    """

    __slots__ = ("_base", "_below", "_entries", "_tallies")

    def __init__(self, base: CountedState) -> None:
        self._base: Final = base
        self._below: Final[Overlay | None] = base if isinstance(base, Overlay) else None
        self._entries: Final[dict[bytes, bytes | Record | None]] = {}
        self._tallies: Final[dict[bytes, int]] = {}

    @property
    def entries(self) -> dict[bytes, bytes | Record | None]:
        """The changed keys with what was put there, in no particular order; None if deleted."""
        return self._entries

    @property
    def changes(self) -> dict[bytes, bytes | None]:
        """A copy of `entries` in which the records are encoded."""
        return {key: _encoded(entry) for key, entry in self._entries.items()}

    @property
    def tallies(self) -> Mapping[bytes, int]:
        """The changed counts, in no particular order."""
        return self._tallies

    def entry(self, key: bytes) -> bytes | Record | None:
        """Returns the value at a key as it was put here or below, or else as the base has it."""
        if key in self._entries:
            return self._entries[key]
        return self._base.get(key) if self._below is None else self._below.entry(key)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key as changed here, or else in the base."""
        return _encoded(self.entry(key))

    def changed(self, key: bytes) -> bytes | None:
        """Returns the value that was put at a key here, or None."""
        return _encoded(self._entries.get(key))

    def put(self, key: bytes, value: bytes | Record) -> None:
        """Sets the value at a key."""
        self._entries[key] = value

    def delete(self, key: bytes) -> None:
        """Removes a key."""
        self._entries[key] = None

    def tally(self, key: bytes) -> int:
        """Returns the count at a key, from this overlay or else from the base."""
        counted = self._tallies.get(key)
        return self._base.tally(key) if counted is None else counted

    def count(self, key: bytes, by: int) -> int:
        """Adds to the count at a key and returns the sum."""
        counted = self._tallies[key] = self.tally(key) + by
        return counted

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns what `PagedState` does. The lowest base must be one."""
        own = [key for key in self._entries if key.startswith(prefix) and key > after]
        deleted = {key for key in own if self._entries[key] is None}
        below = cast("PagedState", self._base).keys_after(prefix, after, count + len(deleted))
        return sorted({*below, *own} - deleted)[:count]

    def merge(self, above: Overlay) -> None:
        """Merges the changes of an overlay that is on top of this one."""
        self._entries.update(above._entries)
        self._tallies.update(above._tallies)


def _encoded(entry: bytes | Record | None) -> bytes | None:
    return entry if entry is None or isinstance(entry, bytes) else entry.encode()


def decode_leaf(raw: bytes) -> CanonicalValue:
    """Decodes a leaf that execution wrote.

    Raises:
        LedgerError: DATA_DAMAGED: unlike untrusted input, these bytes can only be wrong by
            corruption.
    """
    try:
        return decode(raw)
    except LedgerError as error:
        raise _damaged(error) from None


def split_leaf(form: MapForm, raw: bytes) -> list[Any]:
    """Returns the values of a map that execution wrote in this form, or raises DATA_DAMAGED."""
    try:
        return form.split(raw)
    except LedgerError as error:
        raise _damaged(error) from None


def first_of_leaf(form: MapForm, raw: bytes, count: int) -> list[Any]:
    """Returns the first values of such a map, or raises DATA_DAMAGED."""
    try:
        return form.first(raw, count)
    except LedgerError as error:
        raise _damaged(error) from None


def take_out_of_leaf(form: MapForm, raw: bytes, position: int) -> tuple[Any, bytes]:
    """Returns one value of such a map and the map without it, or raises DATA_DAMAGED."""
    try:
        return form.take_out(raw, position)
    except LedgerError as error:
        raise _damaged(error) from None


def last_of_leaf(form: MapForm, raw: bytes) -> bytes:
    """Returns the encoded last value of such a map, or raises DATA_DAMAGED."""
    try:
        return form.last(raw)
    except LedgerError as error:
        raise _damaged(error) from None


def decode_last_of_leaf(form: MapForm, raw: bytes) -> object:
    """Returns the last value of such a map, or raises DATA_DAMAGED."""
    try:
        return form.decode_last(raw)
    except LedgerError as error:
        raise _damaged(error) from None


def _damaged(error: LedgerError) -> LedgerError:
    return LedgerError(Code.DATA_DAMAGED, f"in the state, {error.detail}")
