"""The interfaces to the agreed state, a sorted map of keys to canonical values, and its drafts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Protocol, TypeVar

from twinledger.ledger.canonical import CanonicalValue, MapForm, decode
from twinledger.ledger.errors import Code, LedgerError

V = TypeVar("V")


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


class StateDraft(CountedState, Protocol):
    """Reads and changes a state that nobody else sees until it is agreed."""

    def put(self, key: bytes, value: bytes) -> None:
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
    So a transaction that fails halfway leaves no trace, and each sees the effects of the last.
    """

    __slots__ = ("_base", "_changes", "_tallies")

    def __init__(self, base: CountedState) -> None:
        self._base = base
        self._changes: dict[bytes, bytes | None] = {}
        self._tallies: dict[bytes, int] = {}

    @property
    def changes(self) -> Mapping[bytes, bytes | None]:
        """The changed keys, in no particular order; None marks a deleted key."""
        return self._changes

    @property
    def tallies(self) -> Mapping[bytes, int]:
        """The changed counts, in no particular order."""
        return self._tallies

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key as changed here, or else in the base."""
        if key in self._changes:
            return self._changes[key]
        return self._base.get(key)

    def put(self, key: bytes, value: bytes) -> None:
        """Sets the value at a key."""
        self._changes[key] = value

    def delete(self, key: bytes) -> None:
        """Removes a key."""
        self._changes[key] = None

    def tally(self, key: bytes) -> int:
        """Returns the count at a key, from this overlay or else from the base."""
        counted = self._tallies.get(key)
        return self._base.tally(key) if counted is None else counted

    def count(self, key: bytes, by: int) -> int:
        """Adds to the count at a key and returns the sum."""
        counted = self._tallies[key] = self.tally(key) + by
        return counted

    def merge(self, above: Overlay) -> None:
        """Merges the changes of an overlay that is on top of this one."""
        self._changes.update(above.changes)
        self._tallies.update(above.tallies)


def decode_leaf(raw: bytes) -> CanonicalValue:
    """Decodes a leaf that execution wrote.

    Raises:
        LedgerError: DATA_DAMAGED: unlike untrusted input, these bytes can only be wrong by
            corruption.
    """
    return _undamaged(decode, raw)


def split_leaf(form: MapForm, raw: bytes) -> list[Any]:
    """Returns the values of a map that execution wrote in this form, or raises DATA_DAMAGED."""
    return _undamaged(form.split, raw)


def take_out_of_leaf(form: MapForm, raw: bytes, position: int) -> tuple[Any, bytes]:
    """Returns one value of such a map and the map without it, or raises DATA_DAMAGED."""
    return _undamaged(form.take_out, raw, position)


def last_of_leaf(form: MapForm, raw: bytes) -> bytes:
    """Returns the encoded last value of such a map, or raises DATA_DAMAGED."""
    return _undamaged(form.last, raw)


def _undamaged(read: Callable[..., V], *arguments: Any) -> V:
    try:
        return read(*arguments)
    except LedgerError as error:
        raise LedgerError(Code.DATA_DAMAGED, f"in the state, {error.detail}") from None
