"""Uncommitted changes on top of a state.

Overlays stack: a transaction's is on top of its block's, which is on top of the parent's state. So
a transaction that fails halfway leaves no trace, and each one sees the effects of the one before.
"""

from __future__ import annotations

from collections.abc import Mapping

from twinledger.ledger.state import CountedState


class Overlay:
    """A draft over a base state."""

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
