"""Reads the log from a position on and detects every missing entry and every changed byte.

A checksum per entry would not be enough. An intact entry from another log, or a missing entry
between two intact ones, is revealed only by the chain of hashes.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from twinledger.consensus import Entry, EntryKind, Index, entry_hash
from twinledger.server.storage.disk.database import View
from twinledger.server.storage.disk.failure import damaged
from twinledger.server.storage.log.marker import Mark
from twinledger.server.storage.log.records import (
    LogState,
    Position,
    configuration_key,
    decode_entry,
    entry_key,
    index_of,
)

BEYOND_EVERY_INDEX: Final = 2**64 - 1


def checked_entries(view: View, after: Position) -> Iterator[Entry]:
    """Yields every entry after a position, checking each.

    Raises:
        LedgerError: DATA_DAMAGED, naming the first index that is wrong.
        StorageFailure: the read failed.
    """
    configurations = list[Index]()
    records = view.scan(entry_key(after.index + 1), entry_key(BEYOND_EVERY_INDEX))
    for entry in followers(after, (decode_entry(index_of(key), record) for key, record in records)):
        if entry.kind is EntryKind.CONFIGURATION:
            configurations.append(entry.index)
        yield entry
    _check_configurations(view, after.index, configurations)


def followers(after: Position, entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yields the entries, checking that each follows its predecessor.

    Raises:
        LedgerError: DATA_DAMAGED, naming the first index that is wrong.
    """
    previous = after
    for entry in entries:
        if entry.index != previous.index + 1:
            raise damaged(f"The log has no entry at index {previous.index + 1}")
        if entry.term < previous.term:
            raise damaged(f"The log's entry at index {entry.index} is of an earlier term")
        expected = entry_hash(previous.hash, entry.index, entry.term, entry.kind, entry.payload)
        if entry.hash != expected:
            raise damaged(f"The log's entry at index {entry.index} does not match its hash")
        previous = Position(entry.index, entry.term, entry.hash)
        yield entry


def _check_configurations(view: View, after: Index, actual: list[Index]) -> None:
    """Raises DATA_DAMAGED if the log's list of configurations does not match its entries."""
    keys = view.scan(configuration_key(after + 1), configuration_key(BEYOND_EVERY_INDEX))
    listed = [index_of(key) for key, _ in keys]
    if listed != actual:
        wrong = min(set(listed) ^ set(actual))
        raise damaged(f"The log's list of configurations is wrong about index {wrong}")


def check_mark(mark: Mark, marked: Position, last: Position, state: LogState) -> None:
    """Raises DATA_DAMAGED if the log is behind its marker.

    `marked` is the log's own position at the marker's index, if it has one.
    """
    hard_term = state.hard_state.term
    if last.index < mark.index:
        raise damaged(
            f"The log lost what it acknowledged: it ends at index {last.index}, "
            f"but index {mark.index} was on the disk"
        )
    if hard_term < mark.hard_term:
        raise damaged(
            f"The log lost what it acknowledged: it knows of term {hard_term}, "
            f"but term {mark.hard_term} was on the disk"
        )
    if state.sequence < mark.sequence:
        raise damaged(
            f"The log lost what it acknowledged: it has seen {state.sequence} writes, "
            f"but {mark.sequence} were on the disk"
        )
    if marked.index == mark.index and (marked.term, marked.hash) != (mark.term, mark.hash):
        raise damaged(f"The log's entry at index {mark.index} is not the one it acknowledged")
