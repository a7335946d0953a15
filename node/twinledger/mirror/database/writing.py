"""The one writer of a mirror's database.

Each call is one SQL transaction that begins by reading the position, so the writer remembers
nothing that a failure could make untrue. Only `replace_state` needs many; `mirror.height` is NULL
from its first to its last. An unfinished tree is given up at every failure.
"""

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import dropwhile, repeat
from typing import Any, Final

from sqlalchemy import Connection, delete, func, insert, select, update

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.series.corrections import CORRECTIONS
from twinledger.mirror.database import (
    bulk,
    lake_index,
    moved_samples,
    schema,
    state_tables,
    subtrees,
)
from twinledger.mirror.database.alarm_tables import reopen_alarms, store_alarms
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.connecting import WAL_BYTES_MAX, Database, begin_changing_schema
from twinledger.mirror.database.deriving.changes import ChangeRows, Writes
from twinledger.mirror.database.deriving.history_rows import HistoryRows
from twinledger.mirror.database.failures import is_database_failure, typed_errors
from twinledger.mirror.database.migrations import FORMAT, migrated_as
from twinledger.mirror.database.position import Position, identify, read_label, read_position
from twinledger.mirror.database.roots import Roots, scratch_database
from twinledger.mirror.database.sample_tables import (
    apply_corrections,
    store_samples,
    undo_corrections,
)
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.stored_changes import StoredPast, complete_changes
from twinledger.mirror.database.values import storable
from twinledger.mirror.database.versions import compaction, upkeep
from twinledger.mirror.database.versions import storing as versions
from twinledger.mirror.database.views import VIEWS, view_definition

CHUNK_BYTES: Final = 4 << 20
"""How much of a state is copied in one SQL transaction."""
_SQLITE_SETTINGS: Final = (
    "journal_mode = WAL",
    f"journal_size_limit = {WAL_BYTES_MAX}",
    f"wal_autocheckpoint = {WAL_BYTES_MAX // 2 // 4096}",  # pages; most are written many times
    "synchronous = FULL",  # the node may prune what the mirror has confirmed
    "cache_size = -65536",  # KiB
    "secure_delete = FAST",  # with ON, emptying a table would write all its pages to the log
)
_EMPTY: Final = {
    "height": None,
    "history_from": 0,
    "changes_complete": True,
    "transaction_count": 0,
    "update_count": 0,
    "sample_count": 0,
    "checkpoint": None,
    "proof": None,
}
_OBSTACLES: Final = {
    Code.DATABASE_READ_ONLY: "the mirror's role must own the tables and views",
    Code.DATABASE_IN_USE: "other programs must end their open transactions",
}

_logger = logging.getLogger(__name__)


class Writer:
    """Writes certified blocks and states. It blocks, and is for one thread at a time.

    Every method may raise a LedgerError whose code begins with DATABASE. Nothing is half written
    then, and the next call connects again. If the file or all tables are gone, it makes them anew.
    """

    def __init__(self, database: Database, chain_id: bytes) -> None:
        """Locks the database, and creates the tables if it is empty, or migrates them."""
        self._database = database
        self._chain_id = chain_id
        self._resources = ExitStack()
        self._connection: Connection | None = None
        self._inode: int | None = None
        self._wal_bytes_max = 2 * WAL_BYTES_MAX
        self._upkeep = upkeep.Upkeep()
        self.position()

    def close(self) -> None:
        """Releases the lock."""
        self._connection = None
        self._upkeep.restart()
        self._resources.close()

    def position(self) -> Position:
        """Returns how far the database has come."""
        with suppress_codes(Code.DATABASE_DAMAGED), self._transaction() as connection:
            return read_position(connection)
        with self._transaction() as connection:  # a new connection notices an emptied database
            return read_position(connection)

    def append(
        self,
        blocks: Sequence[CertifiedBlock],
        checkpoint: bytes | None = None,
        proof: bytes | None = None,
    ) -> Position:
        """Stores the next blocks, and with them a signed head and a proof unless those are None.

        From the first block without `writes` on, only history is stored, until `replace_state`.

        Raises:
            LedgerError: BLOCK_OUT_OF_ORDER for a gap, a duplicate or a wrong parent.
        """
        with self._transaction() as connection:
            position = read_position(connection)
            _check_order(position, self._chain_id, blocks)
            if blocks:
                _store(connection, position, blocks)
                self._upkeep.note_blocks(position.next_height)
            evidence = {"checkpoint": checkpoint, "proof": proof}
            if given := {name: raw for name, raw in evidence.items() if raw is not None}:
                _set(connection, **given)
            return read_position(connection)

    def replace_state(
        self, height: int, records: Iterable[tuple[bytes, bytes]], *, resumes: bool = False
    ) -> Position:
        """Replaces the state by that after the newest block, which must have this height.

        The records come in ascending order of keys. If it `resumes` an interrupted call with the
        same records, those that are stored stay, and are checked with the others.

        Raises:
            LedgerError: BLOCK_OUT_OF_ORDER; STATE_MISMATCH unless the records have that block's
                state root; or an error of `records`. After the last two there is no valid state.
        """
        with self._transaction() as connection:
            newest = read_position(connection).newest
            if newest is None or newest.height != height:
                detail = f"the state is of block {height}, which is not the newest"
                raise LedgerError(Code.BLOCK_OUT_OF_ORDER, detail)
            _set(connection, height=None)
            if not resumes:
                state_tables.empty_state(connection)
        with scratch_database() as scratch:
            roots = Roots(scratch)
            last_key = b""
            with self._continuing(newest) as connection, _refusing_bad_records():
                for chunk in filter(None, _chunks(StoredState(connection).scan(b""))):
                    roots.add(chunk)
                    last_key = chunk[-1][0]
            for chunk in _chunks(dropwhile(lambda record: b"" < record[0] <= last_key, records)):
                with self._continuing(newest) as connection, _refusing_bad_records():
                    roots.add(chunk)
                    state_tables.add_records(connection, chunk)
            for twin_id in roots.mismatches(newest.state_root):
                tree = f"the twin {excerpt(twin_id)}" if twin_id else "the state"
                raise LedgerError(Code.STATE_MISMATCH, f"{tree} has another root at {height}")
        with self._continuing(newest) as connection:
            state_tables.update_statistics(connection)
            _complete(connection)
            undo_corrections(connection, -1)  # those of a damaged state may have been applied
            apply_corrections(connection, -1)
            versions.store_state(connection, height)
            self._upkeep.restart()
            _set(connection, height=height)
            return read_position(connection)

    def store_replayed(self, blocks: Sequence[versions.ReplayedBlock]) -> Position:
        """Covers the first heights of a gap with the writes of its blocks, which were verified.

        Blocks beyond the gap are ignored. When it closes, the ranges around it become one.

        Raises:
            LedgerError: BLOCK_OUT_OF_ORDER unless they are consecutive stored blocks at the start
                of a gap. After a cut they may not be.
        """
        with self._transaction() as connection:
            if blocks:
                versions.store_replayed(connection, blocks)
                self._upkeep.note_blocks(blocks[0].header.height)
            return read_position(connection)

    def replace_versions(self, heights: range, blocks: Iterable[versions.ReplayedBlock]) -> None:
        """Replaces the versions of covered heights by their blocks' writes, unless those raise."""
        with self._transaction() as connection:
            versions.replace(connection, heights, blocks)
            self._upkeep.restart()

    def compact(self, progress: compaction.Progress) -> compaction.CompactionResult:
        """Frees the passing versions that have rows, and stores the trees that are missing."""
        self._upkeep.restart()
        result = compaction.compact(self._transaction, progress)
        self.store_trees(progress)
        return result

    def advance_trees(self, seconds: float) -> bool:
        """Works for about so long on the trees that checkpoints lack; returns whether more do."""
        if self._upkeep.may_have_work:
            with ExitStack() as on_failure:
                on_failure.callback(self._upkeep.restart)
                with self._transaction() as connection:
                    self._upkeep.advance(connection, seconds)
                on_failure.pop_all()
        return self._upkeep.may_have_work

    def store_trees(self, progress: compaction.Progress) -> None:
        """Stores all trees that checkpoints lack."""
        with self._transaction() as connection:
            total = len(connection.execute(upkeep.WITHOUT_TREE).all())
            before = self._upkeep.finished
        while self.advance_trees(1):
            progress("Storing trees", self._upkeep.finished - before, total)

    def replace_trees(self, progress: compaction.Progress) -> None:
        """Makes the trees of all checkpoints again, from the versions."""
        with self._transaction() as connection:
            upkeep.forget_trees(connection)
            self._upkeep.restart()
        self.store_trees(progress)

    def note_replay_failure(self, height: int, problem: str) -> Position:
        """Stores why the first block of a gap cannot be replayed, for those who ask for it."""
        with self._transaction() as connection:
            versions.store_failure(connection, height, storable(problem))
            return read_position(connection)

    def commit_lake(self, commit: lake_index.Commit) -> None:
        """Changes the Iceberg tables, or raises MIRROR_NOT_READY if a cut has come between."""
        with self._transaction() as connection:
            lake_index.store_commit(connection, commit)

    def store_episodes(self, store: Callable[[Connection], None]) -> None:
        """Runs one transaction on the tables of `episode_schema`."""
        with self._transaction() as connection:
            store(connection)

    def forget_lake(self) -> None:
        """Removes the Iceberg tables from the index and the catalogue."""
        self.return_all_samples()
        with self._transaction() as connection:
            lake_index.forget(connection)

    def move_samples(self, move: moved_samples.Move) -> bool:
        """Removes samples that the lake has; returns False if they must be chosen again."""
        with self._transaction() as connection:
            return moved_samples.move_out(connection, move)

    def return_samples(self, from_us: int = 0) -> bool:
        """Brings back a batch of moved samples from a time on; False once there are none."""
        with self._transaction() as connection:
            return moved_samples.return_step(connection, from_us)

    def return_all_samples(self) -> None:
        """Brings back every moved sample, in many transactions and without the lake."""
        while self.return_samples():
            pass

    def cut(self, height: int) -> Position:
        """Removes the blocks above a height. If there were any, the state must be replaced."""
        with self._transaction() as connection:
            if read_position(connection).next_height > height + 1:
                _cut(connection, height)
                self._upkeep.restart()
            return read_position(connection)

    def forget_state(self, unsound_heights: Iterable[range] = ()) -> Position:
        """Marks the state as one to be replaced, and removes the versions of unsound heights.

        History stays. The caller makes sure that those heights can be replayed from it.
        """
        with self._transaction() as connection:
            for heights in unsound_heights:
                versions.forget(connection, heights)
                self._upkeep.restart()
            _set(connection, height=None)
            return read_position(connection)

    def clear(self) -> Position:
        """Empties all tables, history too."""
        with self._transaction() as connection:
            state_tables.empty_state(connection)
            for table in (*schema.HISTORY_TABLES, *schema.VERSION_TABLES, schema.version_ranges):
                connection.execute(delete(table))
            for table in (schema.replay_failures, *schema.EPISODE_TABLES):
                connection.execute(delete(table))
            lake_index.cut(connection, -1)
            moved_samples.forget_all(connection)
            self._upkeep.restart()
            _set(connection, **_EMPTY)
            return read_position(connection)

    @contextmanager
    def _continuing(self, newest: BlockHeader) -> Iterator[Connection]:
        """Yields a later transaction of a copy, unless the database was lost meanwhile."""
        with self._transaction() as connection:
            if read_position(connection).newest != newest:
                raise LedgerError(Code.BLOCK_OUT_OF_ORDER, "the database changed during a copy")
            yield connection

    @contextmanager
    def _transaction(self) -> Iterator[Connection]:
        try:
            with typed_errors(self._database.name):
                connection = self._connected()
                with self._begin(connection):
                    yield connection
                self._shorten_wal(connection)
        except LedgerError as error:
            if is_database_failure(error):
                self.close()
            raise

    @contextmanager
    def _begin(self, connection: Connection) -> Iterator[None]:
        with connection.begin():
            if self._database.path is not None:
                connection.exec_driver_sql("BEGIN IMMEDIATE")
            yield

    def _connected(self) -> Connection:
        if self._connection is not None and self._inode == self._stat("").st_ino:
            return self._connection
        self.close()
        connection = self._resources.enter_context(self._database.writing())
        self._inode = self._stat("").st_ino
        name = self._database.name
        label = read_label(connection, name)
        if label is not None and label.chain_id != self._chain_id.hex():
            detail = f"{name} has the chain id {excerpt(label.chain_id)}"
            raise LedgerError(Code.DATABASE_OF_OTHER_CHAIN, detail)
        if label is not None:
            identify(connection, name, any_version=True)  # a damaged database stays as it is
        if self._database.path is not None:
            for setting in _SQLITE_SETTINGS:
                connection.exec_driver_sql(f"PRAGMA {setting}").close()
        connection.commit()
        if label is None:
            with self._begin(connection):
                self._create_tables(connection)
        else:
            self._migrate(connection, label.version)
        self._connection = connection
        return connection

    def _migrate(self, connection: Connection, version: int) -> None:
        name = self._database.name
        step = partial(self._step, connection)
        try:
            with typed_errors(name):
                FORMAT.migrate(f"the database {name}", migrated_as(version), step)
        except LedgerError as error:
            obstacle = _OBSTACLES.get(error.code)
            if obstacle is None:
                raise
            detail = f"{error.detail}; for its migration {obstacle}"
            if not FORMAT.is_usable(migrated_as(version)):
                raise LedgerError(error.code, detail) from None
            _logger.warning("going on without migrating until the next start: %s", detail)

    @contextmanager
    def _step(self, connection: Connection, version: int) -> Iterator[Connection]:
        """Yields the transaction of one migration."""
        with self._begin(connection):
            begin_changing_schema(connection)
            yield connection
            _set(connection, schema_version=version)

    def _create_tables(self, connection: Connection) -> None:
        schema.metadata.create_all(connection, checkfirst=False)
        for name, query in VIEWS.items():
            definition = view_definition(name, query, sqlite=self._database.path is not None)
            connection.exec_driver_sql(f"CREATE {definition}")
        identity = {"chain_id": self._chain_id.hex(), "schema_version": FORMAT.version}
        connection.execute(insert(schema.mirror).values(**identity, **_EMPTY))

    def _stat(self, suffix: str) -> os.stat_result:
        """Returns the status of one of SQLite's files; all zeros if there is none."""
        try:
            if self._database.path is not None:
                return os.stat(f"{self._database.path}{suffix}")  # noqa: PTH116
        except FileNotFoundError, NotADirectoryError, PermissionError:
            pass
        return os.stat_result((0,) * 10)

    def _shorten_wal(self, connection: Connection) -> None:
        """Waits for readers if their snapshots overlap so that SQLite's log never starts over."""
        if self._stat("-wal").st_size > self._wal_bytes_max:
            with connection.begin():
                connection.exec_driver_sql("PRAGMA wal_checkpoint(TRUNCATE)").close()
            # A snapshot that outlasts the wait, such as a check's, must not slow every batch.
            self._wal_bytes_max = self._stat("-wal").st_size + 2 * WAL_BYTES_MAX


class _StateAfter:
    """The stored records with newer writes on top."""

    def __init__(self, connection: Connection, writes: Writes) -> None:
        self._stored = StoredState(connection)
        self._writes = writes

    def get(self, key: bytes) -> bytes | None:
        return self._writes[key] if key in self._writes else self._stored.get(key)


def _check_order(position: Position, chain_id: bytes, blocks: Sequence[CertifiedBlock]) -> None:
    parent_hash = chain_id if position.newest is None else position.newest.hash()
    for height, block in enumerate(blocks, position.next_height):
        if block.header.height != height:
            detail = f"block {block.header.height} came where {height} is due"
            raise LedgerError(Code.BLOCK_OUT_OF_ORDER, detail)
        if block.header.parent_hash != parent_hash:
            raise LedgerError(Code.BLOCK_OUT_OF_ORDER, f"block {height} has another parent")
        parent_hash = block.header.hash()


def _store(connection: Connection, position: Position, blocks: Sequence[CertifiedBlock]) -> None:
    writes: dict[bytes, bytes | None] = {}
    for block in blocks:
        writes.update(block.writes or {})
    history_from, complete = position.history_from, position.changes_complete
    past = StoredPast(connection, _StateAfter(connection, writes), 0 if complete else history_from)
    history = HistoryRows()
    changes = ChangeRows(past)
    for block in blocks:
        if (updates := history.add(block)) is None:
            changes.skip_block()
            history_from = block.header.height + 1
            complete = False
        else:
            changes.add(updates, block.writes)
    bulk.insert(connection, schema.blocks, history.blocks)
    subtrees.grow(connection, position.next_height, position.next_height + len(blocks))
    bulk.insert(connection, schema.transactions, history.transactions)
    bulk.insert(connection, schema.updates, history.updates)
    store_samples(connection, history.samples)
    bulk.insert(connection, schema.firings, history.firings)
    bulk.insert(connection, schema.approval_attempts, history.approval_attempts)
    store_alarms(connection, history.alarms, history.alarm_closings)
    bulk.insert(connection, schema.changes, list(changes.rows.values()))
    has_state = position.height is not None or position.newest is None
    has_state = has_state and all(block.writes is not None for block in blocks)
    counts = schema.mirror.c
    _set(
        connection,
        height=blocks[-1].header.height if has_state else None,
        history_from=history_from,
        changes_complete=complete,
        transaction_count=counts.transaction_count + len(history.transactions),
        update_count=counts.update_count + len(history.updates),
        sample_count=counts.sample_count + len(history.samples),
    )
    if has_state:
        state_tables.apply_writes(connection, writes, changes.changed_twins)
        if any(map(bytes.startswith, writes, repeat(CORRECTIONS))):
            apply_corrections(connection, position.next_height - 1)
        if not complete:
            _complete(connection)
    versions.store_appended(connection, blocks, has_state=has_state)


def _complete(connection: Connection) -> None:
    """Derives from the state tables what no operation gave."""
    state_tables.recount_twins(connection)
    complete_changes(connection, read_position(connection))
    _set(connection, changes_complete=True)


def _cut(connection: Connection, height: int) -> None:
    moved_samples.return_above(connection, height)
    undo_corrections(connection, height)
    for table in schema.HISTORY_TABLES:
        connection.execute(delete(table).where(table.c.height > height))
    connection.execute(delete(schema.changes).where(schema.changes.c.copied_at_height > height))
    versions.cut(connection, height)
    lake_index.cut(connection, height)
    reopen_alarms(connection)
    state_tables.empty_state(connection)
    blocks = schema.blocks.c
    pruned = connection.scalar(select(func.max(blocks.height)).where(blocks.transactions.is_(None)))
    counts = {
        f"{name}_count": select(func.coalesce(func.sum(blocks[f"{name}s"]), 0)).scalar_subquery()
        for name in ("transaction", "update", "sample")
    }
    history = {} if pruned is None else {"history_from": pruned + 1, "changes_complete": False}
    _set(connection, **_EMPTY | counts | history)


def _set(connection: Connection, **columns: Any) -> None:
    connection.execute(update(schema.mirror).values(**columns))


def _chunks(records: Iterable[tuple[bytes, bytes]]) -> Iterator[list[tuple[bytes, bytes]]]:
    chunk = []
    size = 0
    previous = b""
    for key, raw in records:
        if key <= previous:
            raise LedgerError(Code.STATE_MISMATCH, "its keys are not ascending")
        previous = key
        chunk.append((key, raw))
        size += len(key) + len(raw)
        if size >= CHUNK_BYTES:
            yield chunk
            chunk = []
            size = 0
    yield chunk


@contextmanager
def _refusing_bad_records() -> Iterator[None]:
    """Raises STATE_MISMATCH for records that cannot be read: nothing has verified them yet."""
    try:
        yield
    except LedgerError as error:
        if is_database_failure(error):
            raise
        raise LedgerError(Code.STATE_MISMATCH, error.detail) from None
    except ValueError:
        raise LedgerError(Code.STATE_MISMATCH, "a record has a malformed key") from None
