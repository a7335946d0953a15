"""Blocks and agreed state on disk, derived from the log.

All changes of a block go into one write batch together with the applied height, so the state is
always at the height that it claims (etcd v3.5 wrote the two separately and diverged). No block
waits for a sync: a power cut leaves an earlier height, and the later blocks are replayed from the
log. If it leaves a hole instead (``holes``), the chain is rebuilt. Bodies stay in the log.

Old states are pruned in order of height, each by the list of stale records that its block left. A
block prunes at most two heights, so its work is bounded by the writes of two blocks. If the
operator lowers the number of kept heights, the chain catches up while it runs.
"""

import logging
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from threading import BoundedSemaphore
from types import TracebackType
from typing import Final, Self

from twinledger.consensus import Index
from twinledger.execution.results import Execution
from twinledger.ledger.errors import Code, LedgerError, invariant
from twinledger.ledger.header import header_hash
from twinledger.ledger.state import StateView
from twinledger.ledger.trees.history_tree import SubtreeId, append
from twinledger.ledger.trees.merkle import leaf_hash
from twinledger.ledger.trees.state_tree_page import encode_page, page_hash, page_key
from twinledger.storage.chain.changed_records import KEPT_CHANGES_BYTES, keeping_changes
from twinledger.storage.chain.holes import discard, finish_discarding, first_missing_height
from twinledger.storage.chain.reader import Bodies, ChainReader
from twinledger.storage.chain.records import (
    APPLIED_KEY,
    OLDEST_KEY,
    PAGE_PREFIX,
    RECEIPTS_FROM_KEY,
    Change,
    changes_of,
    decode_height,
    decode_list,
    encode_height,
    encode_list,
    history_key,
    index_changes,
    receipts_key,
    replaced_key,
    stale_key,
)
from twinledger.storage.chain.trees import PageCache
from twinledger.storage.disk.database import CheckRead, Database, Snapshot, View, folder_exists
from twinledger.storage.disk.failure import REBUILD_CHAIN, REPLACE_NODE, damaged
from twinledger.storage.log.store import LogStore
from twinledger.twins import state_kinds

WRITE_BUFFER_BYTES: Final = 16 << 20
"""LevelDB rewrites much of the chain after each full buffer. The disk reserve covers two."""
KEPT_HEIGHTS: Final = 256
"""The default number of heights before the newest whose state can be proven."""
MAX_PRUNED: Final = 2
"""The most heights that one block prunes."""
MAX_SNAPSHOTS: Final = 256
"""The most open snapshots. Each keeps old values on disk while it is open."""

RECORDS_MAX: Final = 4096

GENERATION_BYTES: Final = 16 << 20
"""The cache holds two generations, each of this size and one record more."""
_ENTRY_BYTES: Final = 160
"""The memory of a cached record besides its key and value."""

logger = logging.getLogger(__name__)


class ParentState:
    """Execution's StateReader. Only for the thread that applies blocks.

    Another thread could read a record, be overtaken by a block, and then cache the old value.

    Records, and the absence of records, enter the young generation when they are read or written.
    When that is full it becomes the old one, and what was not used since the last time is dropped.
    """

    def __init__(self, chain: ChainReader, generation_bytes: int = GENERATION_BYTES) -> None:
        self.seen: Final = chain.seen
        self.tally: Final = chain.tally
        self.tree_page: Final = chain.trees.tree_page
        self._chain = chain
        self._generation_bytes = generation_bytes
        self._young: dict[bytes, bytes | None] = {}
        self._old: dict[bytes, bytes | None] = {}
        self._young_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        if key in self._young:
            return self._young[key]
        value = self._old.pop(key) if key in self._old else self._chain.get(key)
        self._young[key] = value
        self._count(len(key) + len(value or b"") + _ENTRY_BYTES)
        return value

    def advance(self, writes: Mapping[bytes, bytes | None]) -> None:
        """Takes the writes of a block, once they are stored."""
        for key, value in writes.items():
            young = self._young
            replaced = len(young[key] or b"") if key in young else -len(key) - _ENTRY_BYTES
            young[key] = value  # hides the old generation's value, and outlives it
            if grown := len(value or b"") - replaced:
                self._count(grown)

    def _count(self, added_bytes: int) -> None:
        self._young_bytes += added_bytes
        if self._young_bytes > self._generation_bytes:
            self._old, self._young, self._young_bytes = self._young, {}, 0


class NewestState:
    """The newest state, of which each record is read from the disk once between two blocks.

    Nothing is remembered across or during the write of a block, so a read never returns an older
    value than the disk has: a revocation takes effect at once. Any thread may read.
    """

    def __init__(self, stored: StateView) -> None:
        """Remembers nothing yet."""
        self._stored = stored
        self._records: dict[bytes, bytes | None] | None = {}

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key of the agreed state."""
        records = self._records  # if a write begins meanwhile, this one is never used again
        if records is not None and key in records:
            return records[key]
        value = self._stored.get(key)
        if records is not None and len(records) < RECORDS_MAX:
            records[key] = value
        return value

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Forgets everything, and remembers nothing while the caller changes the stored state."""
        self._records = None
        try:
            yield
        finally:
            self._records = {}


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

    def __init__(
        self, snapshot: Snapshot, bodies: Bodies, pages: PageCache, slots: BoundedSemaphore
    ) -> None:
        """Use `ChainStore.snapshot` instead."""
        super().__init__(snapshot, bodies, pages)
        self._snapshot = snapshot
        self._slots: BoundedSemaphore | None = slots
        self._applied = super().applied_height

    @property
    def applied_height(self) -> int | None:
        """The height this is pinned at."""
        return self._applied

    def close(self) -> None:
        """Releases the snapshot. Closing twice is harmless."""
        self._snapshot.close()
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
        """Use `create` and `open` instead. Only an audit fills a chain that has no log."""
        self._pages = PageCache()
        super().__init__(database, bodies, self._pages)
        self.parent_state: Final = ParentState(self)
        """The state to execute the next block on. Only for the thread that applies."""
        self._database = database
        self.newest = NewestState(self)
        """The same state, for the records that admission reads again and again."""
        self._kept_heights = kept_heights
        self._kept_changes_bytes = kept_changes_bytes
        self.check_read = check_read
        """Called at each read of a snapshot; None where reads are not limited."""
        self._slots = BoundedSemaphore(MAX_SNAPSHOTS)
        self._applied: int | None = None
        self._oldest = 0
        self._head = b""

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

    def resume(self) -> None:
        """Continues a chain that was built from a snapshot. Only audits do so without a log."""
        height = self._applied = super().applied_height
        if height is not None:
            self._head = self.header(height).hash()
            self._oldest = self.trees.oldest_height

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
        oldest = next_oldest(self._oldest, header.height, self._kept_heights, certified_height)
        with self.newest.changing():
            self._database.write(self._changes(execution, oldest), sync=False)
        self._applied, self._head, self._oldest = header.height, execution.header_hash, oldest
        self._pages.advance(execution.tree)
        self.parent_state.advance(execution.writes)

    def _changes(self, execution: Execution, oldest: int) -> list[Change]:
        height = execution.header.height
        changes = changes_of(execution)
        changes += _tree_and_index_changes(self.parent_state, execution)
        for subtree, subtree_hash in append(self.trees, height, execution.header_bytes).items():
            changes.append((history_key(subtree), subtree_hash))
        changes += pruning_changes(self._database, self._oldest, oldest)
        changes += keeping_changes(
            self._database, height, execution.writes, self._kept_changes_bytes
        )
        return changes

    def prune_receipts(self, oldest: int) -> None:
        """Deletes the receipts of blocks before a height. Only for the thread that applies.

        Raises:
            StorageFailure: the write failed; no further write is possible.
        """
        pruned = range(self.receipts_from, oldest)
        if pruned:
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
            snapshot = self._database.snapshot(self.check_read)
            return ChainSnapshot(snapshot, self._bodies, self._pages, self._slots)
        except BaseException:
            self._slots.release()
            raise

    def close(self) -> None:
        """Closes the files. Closing twice is harmless."""
        self._database.close()

    def _check(self, log: LogStore) -> bool:
        """Returns False for a hole that the log can fill. Raises for any other damage."""
        self._applied = super().applied_height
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
        self._head = header.hash()

    def _check_trees(self, height: int) -> None:
        """Checks the tops of both trees against the newest header. Reads check the rest."""
        raw = self.header_bytes(height)
        if page_hash(self.tree_page(page_key(height, b""))) != self.header(height).state_root:
            raise damaged(f"The state tree is not that of height {height}", REBUILD_CHAIN)
        if self.trees.history_hash(SubtreeId(0, height)) != leaf_hash(raw):
            raise damaged(f"The history tree does not end with height {height}", REBUILD_CHAIN)
        self._oldest = self.trees.oldest_height


def _tree_and_index_changes(parent: ParentState, execution: Execution) -> list[Change]:
    """Returns a block's pages, the values that it replaces, and its changes to the indexes."""
    height, tree = execution.header.height, execution.tree
    changes: list[Change] = [
        (PAGE_PREFIX + key, encode_page(page)) for key, page in tree.pages.items()
    ]
    stale = [PAGE_PREFIX + key for key in tree.stale]
    indexed = state_kinds.TABLE.indexed_prefixes
    for key, value in execution.writes.items():
        previous = parent.get(key)
        if key.startswith(indexed):
            changes += index_changes(key, previous, value)
        if previous is not None and previous != value:
            stale.append(replaced_key(key, height))
            changes.append((stale[-1], previous))
    if stale:  # always, except for genesis: every other block replaces the root's page
        changes.append((stale_key(height), encode_list(stale)))
    return changes


def next_oldest(oldest: int, height: int, kept_heights: int, certified: int) -> int:
    """Returns the oldest height whose state can be proven after the block of this height.

    Proofs need a certified head, so the state of the newest certified height is kept, however far
    certification lags behind.
    """
    # Keep at least one: this block's own list of stale records cannot be read yet.
    wanted = min(height - max(kept_heights, 1), certified)
    return max(oldest, min(oldest + MAX_PRUNED, wanted))


def pruning_changes(view: View, oldest: int, reached: int) -> list[Change]:
    """Returns the deletions that raise the oldest provable height from `oldest` to `reached`."""
    changes: list[Change] = [(OLDEST_KEY, encode_height(reached))]
    for height in range(oldest + 1, reached + 1):
        record = view.get(stale_key(height))
        if record is None:
            detail = f"The list of what height {height} made stale is missing"
            raise damaged(detail, REBUILD_CHAIN)
        changes += [(key, None) for key in (*decode_list(record), stale_key(height))]
    return changes
