"""Reads of the chain and its state at one height: the newest one, or a snapshot's."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Protocol

from twinledger.consensus import Entry, EntryKind, Index
from twinledger.core.consortium.members import consortium_hash
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Refusal, decode_refusals, receipts_match
from twinledger.core.ledger.trees.state_tree_page import Page, PageKey
from twinledger.core.proofs.building.sources import Location, UpdateLocation
from twinledger.core.twins.state_kinds import INCOMING, StateIndex
from twinledger.server.storage.chain.id_filter import IdFilter
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    RECEIPTS_FROM_KEY,
    STATE_PREFIX,
    after_prefix,
    consortium_key,
    decode_height,
    decode_location,
    decode_receipts,
    decode_update,
    header_key,
    index_key,
    receipts_key,
    tally_key,
    transaction_key,
    update_key,
    updates_prefix,
)
from twinledger.server.storage.chain.trees import ChainTrees, PageCache
from twinledger.server.storage.disk.database import View
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, damaged
from twinledger.server.storage.disk.journal import JournalReader


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A block: its log entry's content and the results of executing it."""

    header: bytes
    kind: EntryKind
    payload: bytes
    """The log entry's payload, empty at height 0."""
    receipts: tuple[bytes, ...]
    refusals: tuple[Refusal, ...]


class Bodies(Protocol):
    """The source of block bodies: the log."""

    def entry(self, index: Index) -> Entry:
        """Returns the entry at an index."""
        ...


class NoBodies:
    """`Bodies` for a chain without a log, whose bodies are never read."""

    def entry(self, index: Index) -> Entry:
        """Always raises.

        Raises:
            LedgerError: INTERNAL.
        """
        raise LedgerError(Code.INTERNAL, f"there is no log to ask for block {index}")


@dataclass(frozen=True, slots=True)
class Companions:
    """The parts of a chain that are not in its LevelDB. The defaults suit a chain without them."""

    bodies: Bodies = field(default_factory=NoBodies)
    replaced: JournalReader = field(default_factory=JournalReader)
    changed: JournalReader = field(default_factory=JournalReader)
    pages: PageCache = field(default_factory=PageCache)
    ids: IdFilter = field(default_factory=IdFilter)


class ChainReader:
    """Read access to the chain and its state through one view of the database.

    Implements execution's StateReader. Any method raises LedgerError DATA_DAMAGED for data that
    does not read back as it was written, and StorageFailure if a read fails.
    """

    def __init__(self, view: View, companions: Companions | None = None) -> None:
        """All views of one chain share the caches in `companions`."""
        self._view = view
        self._companions = companions = companions or Companions()
        self.trees = ChainTrees(view, companions.replaced, companions.pages)
        self.replaced = companions.replaced
        """The pages and values that the newest blocks replaced."""
        self.changed = companions.changed
        """The records that the newest blocks changed, for `changed_records.read_part`."""
        self.may_hold = companions.ids.may_hold
        """Returns False, from memory, for nearly every transaction that is in no block."""

    @property
    def view(self) -> View:
        """The raw records."""
        return self._view

    @property
    def applied_height(self) -> int | None:
        """The height of everything read here; None before genesis is applied."""
        record = self._view.get(APPLIED_KEY)
        return None if record is None else decode_height(record)

    # The agreed state: execution's StateReader.

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        return self._view.get(STATE_PREFIX + key)

    def tally(self, key: bytes) -> int:
        """Returns the count at a key of the tallies."""
        record = self._view.get(tally_key(key))
        return 0 if record is None else int.from_bytes(record)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields every key that begins with the prefix, with its value, keys ascending by bytes."""
        start = STATE_PREFIX + prefix
        for key, value in self._view.short_scan(start, after_prefix(start)):
            yield key[len(STATE_PREFIX) :], value

    def scan_after(self, prefix: bytes, after: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields as `scan` does, but only keys greater than `after`: the next page."""
        start = STATE_PREFIX + max(prefix, after + b"\0")
        for key, value in self._view.scan(start, after_prefix(STATE_PREFIX + prefix)):
            yield key[len(STATE_PREFIX) :], value

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns the first keys that `scan_after` yields."""
        return [key for key, _ in islice(self.scan_after(prefix, after), count)]

    def seen(self, transaction_id: bytes, expires_at_us: int) -> bool:
        """Returns whether a block consumed the id of a transaction."""
        may_hold = self.may_hold(transaction_id, expires_at_us)
        return may_hold and self._view.get(transaction_key(transaction_id)) is not None

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of the state tree or of a twin's."""
        return self.trees.tree_page(key)

    def consortium_at(self, height: int) -> bytes:
        """Returns the consortium's leaf after a block, even if that block's state is pruned.

        Raises:
            LedgerError: BLOCK_NOT_FOUND.
        """
        expected = self.header(height).consortium_hash
        changed = self._view.last_key(consortium_key(0), consortium_key(height + 1))
        leaf = None if changed is None else self._view.get(changed)
        if leaf is None or consortium_hash(leaf) != expected:
            raise _damaged(f"The consortium at height {height} does not match its hash")
        return leaf

    @property
    def consortium_changed_at(self) -> int:
        """The newest height that changed the consortium's leaf."""
        stop = consortium_key((self.applied_height or 0) + 1)
        changed = self._view.last_key(consortium_key(0), stop)
        if changed is None:
            raise _damaged("The consortium is missing")
        return decode_height(changed[1:])

    # Blocks.

    def header(self, height: int) -> BlockHeader:
        """Returns a block's header.

        Raises:
            LedgerError: BLOCK_NOT_FOUND.
        """
        raw = self.header_bytes(height)
        try:
            return BlockHeader.decode(raw)
        except LedgerError as error:
            raise _damaged(f"The header at height {height} is not readable") from error

    def header_bytes(self, height: int) -> bytes:
        """Returns a block's header as it was hashed.

        Raises:
            LedgerError: BLOCK_NOT_FOUND.
        """
        # Read the record first: a block that another thread is writing appears before its height.
        record = self._view.get(header_key(height)) if height >= 0 else None
        if record is None:
            applied = self.applied_height
            if applied is None or not 0 <= height <= applied:
                raise LedgerError(Code.BLOCK_NOT_FOUND, f"height {height}, the newest is {applied}")
            raise _damaged(f"The header at height {height} is missing")
        return record

    @property
    def receipts_from(self) -> int:
        """The oldest height whose receipts are kept."""
        record = self._view.get(RECEIPTS_FROM_KEY)
        return 0 if record is None else decode_height(record)

    def receipts(self, height: int) -> tuple[bytes, ...]:
        """Returns a block's receipts, checked against its header.

        Raises:
            LedgerError: BLOCK_NOT_FOUND; PRUNED, naming the oldest height.
        """
        return self.outcomes(height)[0]

    def outcomes(self, height: int) -> tuple[tuple[bytes, ...], tuple[Refusal, ...]]:
        """Returns a block's receipts as `receipts` does, and the reasons for its refusals.

        The reasons come from the node that executed the block; no hash covers them.
        """
        root = self.header(height).receipts_root
        if height < self.receipts_from:
            raise LedgerError(
                Code.PRUNED, f"the oldest receipts it keeps are of {self.receipts_from}"
            )
        receipts, refusals = decode_receipts(self._view.get(receipts_key(height)) or b"")
        if not receipts_match(receipts, root):
            raise _damaged(f"The receipts at height {height} do not match their root")
        try:
            return receipts, decode_refusals(refusals)
        except LedgerError as error:
            raise _damaged(f"The refusals at height {height} are not readable") from error

    def block(self, height: int) -> StoredBlock:
        """Returns a block with its body.

        Raises:
            LedgerError: BLOCK_NOT_FOUND; PRUNED, naming the oldest height.
        """
        header = self.header_bytes(height)
        if height == 0:
            return StoredBlock(header, EntryKind.BLOCK, b"", *self.outcomes(height))
        # Read the body first: after a snapshot a node has receipts of blocks without their bodies.
        entry = self._companions.bodies.entry(Index(height))
        return StoredBlock(header, entry.kind, entry.payload, *self.outcomes(height))

    # Indexes.

    def location(self, transaction_id: bytes) -> Location | None:
        """Returns the location at which a transaction's id was consumed, or None."""
        record = self._view.get(transaction_key(transaction_id))
        return None if record is None else decode_location(record)

    def updates(self, twin_id: str, after_version: int, limit: int) -> tuple[UpdateLocation, ...]:
        """Returns the locations of at most `limit` updates after a version, ascending."""
        # Not the key of the next version: the greatest number has no successor.
        start = update_key(twin_id, after_version) + b"\0"
        stop = after_prefix(updates_prefix(twin_id))
        records = islice(self._view.scan(start, stop), limit)
        return tuple([decode_update(key, record) for key, record in records])

    def scan_index(self, index: StateIndex, prefix: bytes, after: bytes = b"") -> Iterator[bytes]:
        """Yields the keys of an index that begin with a prefix, ascending, without the prefix.

        `after` is the last one of the previous page.
        """
        start = index_key(index, prefix)
        first = start + after + b"\0" if after else start
        for key, _ in self._view.scan(first, after_prefix(start)):
            yield key[len(start) :]

    def incoming(self, target_id: str) -> Iterator[tuple[str, str]]:
        """Yields the (name, source) of every relationship that points to a twin."""
        for key in self.scan_index(INCOMING, f"{target_id}/".encode()):
            name, _, source = key.decode().partition("/")
            yield name, source


def _damaged(detail: str) -> LedgerError:
    return damaged(detail, REBUILD_CHAIN)
