"""Blocks and agreed state on disk, derived from the log.

All changes of a block go into one write batch together with the applied height, so the state is
always at the height that it claims (etcd v3.5 wrote the two separately and diverged). The batch
is not synced: a power cut leaves an earlier height, and the later blocks are replayed from the
log. If it leaves a hole instead (``holes``), the chain is rebuilt. Bodies stay in the log.

LevelDB holds the newest state and pages. The journal `replaced` holds what each recent block
overwrote, which gives the states of older heights, and `changed` holds its writes for mirrors. Both
are pruned by deleting files.
"""

import logging
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from threading import BoundedSemaphore
from types import TracebackType
from typing import Final, Self

from twinledger.consensus import Index
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.header import header_hash
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.trees.history_tree import SubtreeId, append
from twinledger.core.ledger.trees.merkle import leaf_hash
from twinledger.core.ledger.trees.state_tree_page import encode_page, page_hash, page_key
from twinledger.core.proofs.building.sources import Location
from twinledger.core.twins import state_kinds
from twinledger.server.storage.chain.caches import NewestState, ParentState
from twinledger.server.storage.chain.changed_records import (
    KEPT_CHANGES_BYTES,
    encoded_parts,
    numbered,
    segment_bytes,
)
from twinledger.server.storage.chain.holes import discard, finish_discarding, first_missing_height
from twinledger.server.storage.chain.id_filter import SLOTS, IdFilter
from twinledger.server.storage.chain.reader import Bodies, ChainReader, Companions
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    EXPIRY_KEY,
    OLDEST_KEY,
    PAGE_PREFIX,
    RECEIPTS_FROM_KEY,
    STATE_PREFIX,
    Change,
    changes_of,
    consortium_key,
    decode_height,
    encode_height,
    history_key,
    index_changes,
    page_changes,
    receipts_key,
)
from twinledger.server.storage.chain.trees import PageCache
from twinledger.server.storage.disk.database import (
    CheckRead,
    Database,
    Snapshot,
    View,
    folder_exists,
)
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, REPLACE_NODE, damaged
from twinledger.server.storage.disk.journal import Journal
from twinledger.server.storage.disk.segment import Records
from twinledger.server.storage.log.store import LogStore

WRITE_BUFFER_BYTES: Final = 16 << 20
"""LevelDB rewrites much of the chain after each full buffer. The disk reserve covers two."""
KEPT_HEIGHTS: Final = 256
"""The default number of heights before the newest whose state can be proven."""
REPLACED: Final = "replaced"
CHANGED: Final = "changed"
"""The folders of the journals, within that of the chain."""
MAX_SNAPSHOTS: Final = 256
"""The most open snapshots. Each keeps old values on disk while it is open."""

logger = logging.getLogger(__name__)


def open_database(path: Path, *, create: bool = False) -> Database:
    """Opens the LevelDB of a chain, as `Database` does.

    It is not compressed, because LevelDB rewrites each record several times (docs/design/state.md).
    """
    return Database(
        path,
        REBUILD_CHAIN,
        create=create,
        cache_bytes=8 << 20,
        write_buffer_bytes=WRITE_BUFFER_BYTES,
        compress=False,
    )


class ChainSnapshot(ChainReader):
    """The chain and its state pinned at one height. Close it, or use it in a `with`."""

    def __init__(self, snapshot: Snapshot, companions: Companions, slots: BoundedSemaphore) -> None:
        """Use `ChainStore.snapshot` instead."""
        super().__init__(snapshot, companions)
        self._snapshot = snapshot
        self._slots: BoundedSemaphore | None = slots
        # Without an iterator, which would keep all of LevelDB's files for as long as this is open.
        record = View.get(snapshot, APPLIED_KEY)
        self._applied = None if record is None else decode_height(record)

    @property
    def applied_height(self) -> int | None:
        """The height this is pinned at."""
        return self._applied

    def release_past(self) -> None:
        """Lets pruning free the journals' files, for a reader who stays long and needs none."""
        self.replaced.close()
        self.changed.close()

    def close(self) -> None:
        """Releases the snapshot. Closing twice is harmless."""
        self._snapshot.close()
        self.release_past()
        slots, self._slots = self._slots, None
        if slots is not None:
            slots.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


class ChainStore(ChainReader):
    """The chain of one node. One thread applies blocks; any thread may read.

    Reads see the newest height, which may advance between two of them. For several consistent
    reads, take a snapshot.
    """

    def __init__(
        self,
        database: Database,
        bodies: Bodies,
        kept_heights: int,
        kept_changes_bytes: int,
        check_read: CheckRead | None = None,
    ) -> None:
        """Takes over a database. Use `open` instead: only an audit fills a chain without a log."""
        self._database = database
        record = database.get(APPLIED_KEY)
        self._applied = None if record is None else decode_height(record)
        self._replaced, self._changed = open_journals(
            database.path, self._applied, kept_changes_bytes
        )
        self._pages = PageCache()
        self._ids = IdFilter(_latest_expiry_us(database), SLOTS)
        companions = Companions(bodies, self._replaced, self._changed, self._pages, self._ids)
        super().__init__(database, companions)
        self._seeking = database.seeking()
        self.parent_state: Final = ParentState(ChainReader(self._seeking, companions))
        """The state to execute the next block on. Only for the thread that applies."""
        self.newest = NewestState(self)
        """The same state, for the records that admission reads again and again."""
        self._kept_heights = kept_heights
        self._kept_changes_bytes = kept_changes_bytes
        self.check_read = check_read
        """Called at each read of a snapshot; None where reads are not limited."""
        self._slots = BoundedSemaphore(MAX_SNAPSHOTS)
        self._oldest = 0
        self._head = b""
        self._headers: dict[int, bytes] = {}
        """The two newest: the event loop learns of a block a moment after it is stored."""
        self._receipts_from = super().receipts_from
        self._consortium: tuple[int, bytes] | None = None
        """The newest height that changed the consortium's leaf, and that leaf."""

    @classmethod
    def create(cls, path: Path) -> None:
        """Creates an empty chain.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        open_database(path, create=True).close()

    @staticmethod
    def height_in(path: Path) -> int | None:
        """Returns the applied height of the chain in a folder, or None if it has none.

        A chain with a hole has none: it must be rebuilt like one that is missing.

        Raises:
            LedgerError: DATA_DAMAGED, DATA_IN_USE.
            StorageFailure: the disk failed or is full.
        """
        if not folder_exists(path):
            return None
        database = open_database(path)
        try:
            record = database.get(APPLIED_KEY)
            if record is None:
                return None
            applied = decode_height(record)
            missing = first_missing_height(database, applied)
        finally:
            database.close()
        if missing is None:
            return applied
        logger.warning(
            "the chain lost a block and must be rebuilt",
            extra={"missing_height": missing, "height": applied},
        )
        return None

    @classmethod
    def open(
        cls,
        path: Path,
        log: LogStore,
        *,
        kept_heights: int = KEPT_HEIGHTS,
        kept_changes_bytes: int = KEPT_CHANGES_BYTES,
        check_read: CheckRead | None = None,
    ) -> Self:
        """Opens the chain, and checks it for consistency and against the log.

        If the whole folder is missing and the log still begins at 1, an empty chain is created, to
        be replayed. That is why the operator of a damaged chain is advised to move it away. A
        chain with a hole is discarded for the same purpose.

        `kept_heights` is the number of heights before the newest whose state can be proven.
        `kept_changes_bytes` is the budget for the records that the newest blocks changed.

        Raises:
            LedgerError: DATA_DAMAGED, DATA_IN_USE.
            StorageFailure: the disk failed or is full.
        """
        finish_discarding(path)
        if log.oldest == 1 and not folder_exists(path):
            cls.create(path)
        database = open_database(path)
        try:
            store = cls(database, log, kept_heights, kept_changes_bytes, check_read)
            whole = store._check(log)
        except BaseException:
            database.close()
            raise
        if whole:
            return store
        database.close()
        discard(path)
        cls.create(path)
        return cls(open_database(path), log, kept_heights, kept_changes_bytes, check_read)

    @property
    def applied_height(self) -> int | None:
        """The height of the newest applied block; None before genesis is applied."""
        return self._applied

    @property
    def consortium_changed_at(self) -> int:
        """The newest height that changed the consortium's leaf."""
        return super().consortium_changed_at if self._consortium is None else self._consortium[0]

    def consortium_at(self, height: int) -> bytes:
        """Returns the consortium's leaf after a block, as any reader does."""
        applied, newest = self._applied or 0, self._consortium  # the reverse order of `apply`
        if newest is not None and newest[0] <= height <= applied:
            return newest[1]
        return super().consortium_at(height)

    def header_bytes(self, height: int) -> bytes:
        """Returns a block's header, as any reader does; a recent one from memory."""
        return self._headers.get(height) or super().header_bytes(height)

    @property
    def receipts_from(self) -> int:
        """The oldest height whose receipts are kept."""
        return self._receipts_from

    @contextmanager
    def reading(self) -> Iterator[ChainReader]:
        """Yields a reader for many lookups in a thread. It may miss blocks stored meanwhile."""
        view = self._database.seeking()
        try:
            yield ChainReader(view, self._companions)
        finally:
            view.release()

    def locations(self, transaction_ids: Iterable[TransactionId]) -> dict[TransactionId, Location]:
        """Returns the locations of those transactions that are in blocks."""
        with self.reading() as chain:
            return {
                transaction_id: at
                for transaction_id in transaction_ids
                if (at := chain.location(transaction_id))
            }

    def resume(self) -> None:
        """Continues a stored chain. Only audits do so without checking it against a log."""
        if self._applied is not None:
            self._headers = {self._applied: self.header_bytes(self._applied)}
            self._head = self.header(self._applied).hash()
            self._oldest = self.trees.oldest_height
            changed_at = self.consortium_changed_at
            self._consortium = changed_at, self.consortium_at(changed_at)

    def apply(self, execution: Execution, certified_height: int = sys.maxsize) -> None:
        """Writes all changes of the next block atomically.

        The state at `certified_height` and all later ones are kept, however old they are.

        Raises:
            StorageFailure: the write failed; no further write is possible.
        """
        header = execution.header
        following = 0 if self._applied is None else self._applied + 1
        invariant(header.height == following, "blocks are applied in order")
        invariant(
            header.height == 0 or header.parent_hash == self._head, "each block follows its parent"
        )
        height, writes = header.height, execution.writes
        # Proofs need a certified head, so its state is kept, however far certification lags behind.
        oldest = max(self._oldest, min(height - max(self._kept_heights, 1), certified_height))
        for consumed, expires_at_us in zip(execution.consumed, execution.expiries, strict=True):
            self._ids.add(consumed.transaction_id, expires_at_us)
        changes, replaced = self._changes(execution, oldest)
        self._replaced.append(height, replaced)
        if self._kept_changes_bytes:
            self._changed.append(height, numbered(encoded_parts(writes)))
        self._seeking.release()
        with self.newest.changing(writes):
            self._database.write(changes, sync=False)
        if leaf := writes.get(CONSORTIUM_KEY):
            self._consortium = height, leaf
        self._applied = height
        self._head = execution.header_hash
        self._oldest = oldest
        self._headers[height] = execution.header_bytes
        self._headers.pop(height - 2, None)
        self._pages.advance(execution.tree)
        self.parent_state.advance(writes, execution.tallies)
        self._replaced.drop_before(oldest + 1)
        self._changed.drop_beyond(self._kept_changes_bytes)

    def _changes(self, execution: Execution, oldest: int) -> tuple[list[Change], Records]:
        """Returns the changes of a block to LevelDB, and the records that they replace."""
        height, tree = execution.header.height, execution.tree
        changes = changes_of(execution) + page_changes(tree.pages, tree.stale)
        changes.append((OLDEST_KEY, encode_height(oldest)))
        changes.append((EXPIRY_KEY, encode_height(self._ids.latest_us)))
        for subtree, subtree_hash in append(self.trees, height, execution.header_bytes).items():
            changes.append((history_key(subtree), subtree_hash))
        replaced = {PAGE_PREFIX + key: encode_page(page) for key, page in tree.stale.items()}
        indexed, stored = state_kinds.TABLE.indexed_prefixes, self.parent_state.get
        for key, value in execution.writes.items():
            previous = stored(key)
            if key.startswith(indexed):
                changes += index_changes(key, previous, value)
            if previous is not None and previous != value:
                replaced[STATE_PREFIX + key] = previous
        return changes, replaced

    def prune_receipts(self, oldest: int) -> None:
        """Deletes the receipts of blocks before a height. Only for the thread that applies.

        Raises:
            StorageFailure: the write failed; no further write is possible.
        """
        pruned = range(self.receipts_from, oldest)
        if pruned:
            self._receipts_from = oldest  # first, so that no reader takes the deletion for damage
            changes: list[Change] = [(receipts_key(height), None) for height in pruned]
            self._database.write([*changes, (RECEIPTS_FROM_KEY, encode_height(oldest))], sync=False)

    def reclaim(self) -> None:
        """Frees the disk space of pruned receipts. Any thread may call it.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self._database.reclaim(receipts_key(0), receipts_key(self.receipts_from))

    def snapshot(self) -> ChainSnapshot:
        """Returns a reader that is pinned at the newest height until the caller closes it.

        Raises:
            LedgerError: OVERLOADED, if too many are open.
        """
        if not self._slots.acquire(blocking=False):
            raise LedgerError(Code.OVERLOADED, f"{MAX_SNAPSHOTS} reads are open")
        try:
            while True:  # again, if a block pruned what the database's snapshot still counts on
                oldest = self._replaced.heights.start
                snapshot = self._database.snapshot(self.check_read)
                replaced = self._replaced.snapshot(self.check_read)
                if replaced.heights.start == oldest:
                    break
                snapshot.close()
            changed = self._changed.snapshot(self.check_read)
            companions = replace(self._companions, replaced=replaced, changed=changed)
            return ChainSnapshot(snapshot, companions, self._slots)
        except BaseException:
            self._slots.release()
            raise

    def close(self) -> None:
        """Closes the files. Closing twice is harmless."""
        self._seeking.release()
        self._database.close()
        self._replaced.close()
        self._changed.close()

    def _check(self, log: LogStore) -> bool:
        """Returns False for a hole that the log can fill. Raises for any other damage."""
        if self._applied is None:
            if self._database.last_key(b"", b"\xff") is not None:
                raise damaged("The chain does not record its height", REBUILD_CHAIN)
            return True
        if self._applied > log.last_index():
            raise damaged(
                f"The log lost what it acknowledged: it ends at index {log.last_index()}, "
                f"but height {self._applied} was executed",
                REPLACE_NODE,
            )
        missing = first_missing_height(self._database, self._applied)
        if missing is not None:
            if log.oldest == 1:
                return False
            raise damaged(f"The header at height {missing} is missing", REBUILD_CHAIN)
        self._check_head(self._applied, log)
        self._check_trees(self._applied)
        self.resume()
        return True

    def _check_head(self, height: int, log: LogStore) -> None:
        """Checks that the newest header follows its parent and matches the log."""
        header = self.header(height)
        parent = header_hash(self.header_bytes(height - 1)) if height else log.hash(Index(0))
        if header.height != height or header.parent_hash != parent:
            detail = f"The header at height {height} does not follow its parent"
            raise damaged(detail, REBUILD_CHAIN)
        if header.term != log.term(Index(height)):
            raise damaged(f"The block at height {height} is not the log's", REBUILD_CHAIN)

    def _check_trees(self, height: int) -> None:
        """Checks the tops of both trees against the newest header. Reads check the rest."""
        raw = self.header_bytes(height)
        if page_hash(self.tree_page(page_key(height, b""))) != self.header(height).state_root:
            raise damaged(f"The state tree is not that of height {height}", REBUILD_CHAIN)
        if self.trees.history_hash(SubtreeId(0, height)) != leaf_hash(raw):
            raise damaged(f"The history tree does not end with height {height}", REBUILD_CHAIN)


def open_journals(
    path: Path, applied: int | None, changes_bytes: int = KEPT_CHANGES_BYTES
) -> tuple[Journal, Journal]:
    """Opens the journals `replaced` and `changed` of a chain, as `Journal` does."""
    following = 0 if applied is None else applied + 1
    replaced = Journal(path / REPLACED, following)
    if not changes_bytes:
        following = 0  # which deletes all its files
    return replaced, Journal(path / CHANGED, following, segment_bytes(changes_bytes))


def _latest_expiry_us(chain: View) -> int:
    """Returns a time that is not before the expiry of any executed transaction."""
    record = chain.get(EXPIRY_KEY)
    if record is not None:
        return decode_height(record)
    reader = ChainReader(chain)  # of a snapshot or an earlier format, which have no expiries
    if reader.applied_height is None:
        return 0
    leaves = chain.scan(consortium_key(0), consortium_key(reader.applied_height + 1))
    lifetimes = [Consortium.decode(leaf).limits.max_lifetime_us for _, leaf in leaves]
    longest_us = max(lifetimes, default=WIDEST_LIMITS.max_lifetime_us)
    return reader.header(reader.applied_height).time_us + longest_us
