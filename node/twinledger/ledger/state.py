"""The interfaces to the agreed state: a sorted map of byte keys to canonical values."""

from __future__ import annotations

from collections.abc import Callable, Iterator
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
