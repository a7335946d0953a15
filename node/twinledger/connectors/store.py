"""The file of an outbox: one SQLite database, in which each step is one synced transaction.

A row is in `queue` until its outcome is known. It then leaves, perhaps for `rejected`, in the same
step that removes its transaction from `pending`. So after a crash a row is either in the pending
transaction, or in none that can take effect. Nothing leaves `rejected` to make room.
"""

import json
import os
import sqlite3
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol
from urllib.parse import quote

from twinledger.client import PropertyValue, SignedTransaction
from twinledger.client.internal.writing import Privacy
from twinledger.connectors import private_table, unusable
from twinledger.connectors.private_table import IS_GONE, STAYS_PRIVATE, PrivateTable, Series
from twinledger.connectors.problems import Problem
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.unusable import Unusable, UnusableTable, code_named, reason_of
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.system.files import durable, paths, platform
from twinledger.system.files.migration import Format

SEEN_MAX: Final = 500_000
"""How many of the latest readings are remembered, to recognise their repeats."""
FORMAT: Final = Format[sqlite3.Connection](
    oldest=1, migrations=(private_table.MIGRATION, unusable.MIGRATION)
)
"""Add a migration with every change of the tables. It must not commit, as `executescript` does."""
_APPLICATION_ID: Final = int.from_bytes(b"TLO0")
"""A file's application id is this plus its version: release 1.0.0 looks at nothing else."""
_VERSION_MAX: Final = 0xFF - ord("0")

ROW: Final = "kind, twin, name, time_us, value, id, unit"
_COLUMNS: Final = (
    "kind TEXT, twin TEXT, name TEXT, time_us INTEGER, value BLOB, unit TEXT, size INTEGER"
)
_SUBJECT: Final = "kind || ' ' || name || ' of ' || twin"
RETRIED: Final = """code != 'READING_LATE'
    AND NOT (kind = 'answer' AND code IN ('TWIN_NOT_FOUND', 'COMMAND_NOT_FOUND'))"""
"""The rejected rows that a retry sends. It must not put an older value over a newer one, and an
answer that came before its request must not answer it later."""
_SCHEMA: Final = f"""
BEGIN;
CREATE TABLE state (
    chain_id BLOB, identity TEXT, max_bytes INTEGER, problems TEXT DEFAULT '[]',
    waiting INTEGER DEFAULT 0, waiting_bytes INTEGER DEFAULT 0, accepted INTEGER DEFAULT 0,
    recorded INTEGER DEFAULT 0, repeats INTEGER DEFAULT 0, rejected INTEGER DEFAULT 0,
    rejected_bytes INTEGER DEFAULT 0, discarded INTEGER DEFAULT 0, retry INTEGER DEFAULT 0
);
CREATE TABLE queue (id INTEGER PRIMARY KEY AUTOINCREMENT, {_COLUMNS});
CREATE INDEX queue_subjects ON queue ({_SUBJECT});
CREATE TABLE rejected (id INTEGER PRIMARY KEY, {_COLUMNS}, code TEXT, detail TEXT);
CREATE INDEX rejected_properties ON rejected (twin, name) WHERE kind = 'property';
CREATE INDEX rejected_worth ON rejected (code NOT IN ('TWIN_NOT_FOUND', 'PROPERTY_UNSEEN'));
CREATE TABLE pending (id BLOB, raw BLOB, expires_at_us INTEGER, height INTEGER, row_ids TEXT);
CREATE TABLE seen (id INTEGER PRIMARY KEY, digest BLOB UNIQUE);
CREATE TABLE marks (key TEXT PRIMARY KEY, value BLOB) WITHOUT ROWID;
"""
"""The tables of version 1. A new file gets the migrations too."""
_AMONG: Final = "IN (SELECT value FROM json_each(?))"
_ID_MAX: Final = 2**63 - 1
_SERIES_KEPT: Final = 10_000
_REREAD_BYTES_MAX: Final = 2**18
RETRY_REJECTED: Final = 1
RETRY_UNCERTAIN: Final = 2

# ruff: noqa: S608 - statements are composed only of this module's constants


@dataclass(frozen=True, slots=True)
class Status:
    """The counts of an outbox since its file was made. Answers count as readings.

    `accepted` is always the sum of `waiting`, `recorded`, `rejected` and `discarded`.

    Attributes:
        waiting: Readings on disk that are not known to be on the ledger.
        waiting_bytes: Their size.
        max_bytes: The size at which `put` waits.
        accepted: Readings that were put, without repeats.
        recorded: Readings on the ledger.
        repeats: Readings that were dropped because the outbox had had them.
        rejected: Readings that are set aside.
        discarded: Readings that are gone: somebody has discarded them, or a private series was
            erased or has expired.
        problems: The open problems.
        unusable: Messages that are set aside, because the connector could not read them.
        rejected_bytes: The size of the readings and messages that are set aside.
    """

    waiting: int
    waiting_bytes: int
    max_bytes: int
    accepted: int
    recorded: int
    repeats: int
    rejected: int
    discarded: int
    problems: tuple[Problem, ...]
    unusable: int = 0
    rejected_bytes: int = 0


class Items(NamedTuple):
    """Rows, each with its readers, and messages that are unusable."""

    rows: Sequence[Row] = ()
    readers: Sequence[Privacy | None] = ()
    unusable: Sequence[Unusable] = ()


class OnDisk(Protocol):
    """Runs a method of the store in the store's thread."""

    def __call__[Result](
        self, method: Callable[..., Result], /, *arguments: Any
    ) -> Awaitable[Result]:
        """Returns the method's result."""


class Pending(NamedTuple):
    """A transaction that may have been sent, a height before it was signed, and its rows."""

    transaction: SignedTransaction
    height: int
    rows: Sequence[Row]


@contextmanager
def _typed_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (sqlite3.OperationalError, OSError) as error:
        raise LedgerError(Code.OUTBOX_UNWRITABLE, f"{path}: {error}") from error
    except sqlite3.DatabaseError as error:
        raise LedgerError(Code.OUTBOX_INVALID, f"{path}: {error}") from error


def _protect_log(path: Path) -> None:
    """Gives SQLite's other files the database's permissions, as it does itself only on Unix."""
    for file in (Path(f"{path}-wal"), Path(f"{path}-shm")):
        with suppress(FileExistsError):
            durable.create(file, b"", platform.PRIVATE)
        platform.copy_permissions(path, file)


def _connect(path: Path) -> sqlite3.Connection:
    # Not `as_uri`: SQLite refuses the host that it makes of a Windows share.
    name = quote(os.fsencode(path.absolute()), safe="")
    database = sqlite3.connect(f"file:{name}?mode=rw", uri=True, isolation_level=None)
    database.execute("PRAGMA fullfsync = ON")  # else macOS leaves a commit in the drive's cache
    database.execute("PRAGMA secure_delete = ON")
    return database


def _read_version(database: sqlite3.Connection, path: Path) -> int:
    version: int = database.execute("PRAGMA application_id").fetchone()[0] - _APPLICATION_ID
    if not FORMAT.oldest <= version <= _VERSION_MAX:
        raise LedgerError(Code.OUTBOX_INVALID, f"{path} holds something else")
    if not FORMAT.knows(version):
        detail = f"{path} is an outbox of version {version}, not {FORMAT.version}"
        raise LedgerError(Code.FORMAT_UNKNOWN, detail)
    return version


def _write_version(database: sqlite3.Connection, version: int) -> None:
    database.execute(f"PRAGMA application_id = {_APPLICATION_ID + version}")


def _status(database: sqlite3.Connection) -> Status:
    cursor = database.execute("SELECT * FROM state")
    columns = (column[0] for column in cursor.description)
    state = dict(zip(columns, cursor.fetchone(), strict=True))
    stored = json.loads(state["problems"])
    state["problems"] = tuple(
        Problem(**record | {"code": code_named(record["code"])}) for record in stored
    )
    state["rejected_bytes"] += state.get("unusable_bytes", 0)  # versions 1 and 2 have no messages
    return Status(
        **{field.name: state[field.name] for field in fields(Status) if field.name in state}
    )


def _ids(rows: Sequence[Row]) -> str:
    return json.dumps([row.id for row in rows])


class Store:
    """An open outbox file. It is used by one thread, and each method that writes is atomic.

    Attributes:
        status: The counts after the latest step. Any thread may read it.
        private: Its private series.
    """

    def __init__(
        self, path: Path, chain_id: bytes, identity: str, max_bytes: int, inherit_from: str = ""
    ) -> None:
        """Opens, creates or migrates the file, and locks it against other outboxes.

        Raises:
            LedgerError: OUTBOX_IN_USE, OUTBOX_FOREIGN, OUTBOX_INVALID or OUTBOX_UNWRITABLE;
                FORMAT_UNKNOWN if a later release wrote it.
        """
        self._path = path
        with _typed_errors(path), ExitStack() as stack:
            # A file of its own: closing any descriptor of the database would drop SQLite's locks.
            lock = os.open(f"{path.resolve()}.lock", os.O_RDWR | os.O_CREAT, 0o600)
            stack.callback(os.close, lock)
            if not platform.try_lock(lock):
                raise LedgerError(Code.OUTBOX_IN_USE, str(path))
            if not paths.exists(path):
                durable.create(path.resolve(), b"", platform.PRIVATE)
            if platform.is_windows():
                _protect_log(path.resolve())
            self._database = stack.enter_context(closing(_connect(path)))
            self.private: PrivateTable = PrivateTable(self._database)
            self._unusable = UnusableTable(self._database)
            self._series_max = _SERIES_KEPT
            self._prepare(chain_id, identity, inherit_from)
            with self._step() as execute:
                execute(
                    "UPDATE state SET identity = ?, max_bytes = ?, problems = '[]'",
                    (identity, max_bytes),
                )
            self.close = stack.pop_all().close

    def _prepare(self, chain_id: bytes, identity: str, inherit_from: str) -> None:
        execute = self._database.execute
        execute("PRAGMA synchronous = FULL")
        if execute("SELECT count(*) FROM sqlite_master").fetchone() == (0,):
            execute("PRAGMA journal_mode = WAL")
            self._database.executescript(_SCHEMA)
            execute("INSERT INTO state (chain_id, identity) VALUES (?, ?)", (chain_id, identity))
            for migration in FORMAT.migrations:
                migration.run(self._database, lambda _done, _total: None)
            _write_version(self._database, FORMAT.version)
            execute("COMMIT")
        version = _read_version(self._database, self._path)
        execute("PRAGMA cache_size = -32000")  # in KiB: the index of `seen` is read at random
        its_chain_id, its_identity = execute("SELECT chain_id, identity FROM state").fetchone()
        if its_chain_id != chain_id or its_identity not in (identity, inherit_from):
            owner = f"{printable(its_identity)} on chain {its_chain_id.hex()}"
            raise LedgerError(Code.OUTBOX_FOREIGN, f"{self._path} is that of {owner}")
        FORMAT.migrate(f"the outbox {self._path}", version, self._migration)
        self.private.load()

    @contextmanager
    def _migration(self, version: int) -> Iterator[sqlite3.Connection]:
        self._database.execute("BEGIN IMMEDIATE")
        with self._database:
            yield self._database
            _write_version(self._database, version)

    @contextmanager
    def _step(self) -> Iterator[Any]:
        with _typed_errors(self._path):
            self._database.execute("BEGIN IMMEDIATE")
            try:
                with self._database:
                    yield self._database.execute
                    status = _status(self._database)
            except BaseException:
                self.private.load()
                raise
            self.status: Status = status

    def _count(self, **amounts: int) -> None:
        sums = ", ".join(f"{name} = {name} + :{name}" for name in amounts)
        self._database.execute(f"UPDATE state SET {sums}", amounts)

    def marks(self) -> dict[str, bytes]:
        """Returns all marks, with encoded values."""
        with _typed_errors(self._path):
            return dict(self._database.execute("SELECT key, value FROM marks"))

    def add(
        self,
        rows: Sequence[Row],
        marks: Mapping[str, bytes | None],
        readers: Sequence[Privacy | None] = (),
        unusable: Iterable[Unusable] = (),
    ) -> None:
        """Queues rows, each with its `readers`; keeps unusable messages; sets or deletes marks."""
        with self._step() as execute:
            self._enqueue(rows, readers)
            for message in unusable:
                self._unusable.add(message)
            for key, value in marks.items():
                if value is None:
                    execute("DELETE FROM marks WHERE key = ?", (key,))
                else:
                    execute("INSERT OR REPLACE INTO marks VALUES (?, ?)", (key, value))

    def _enqueue(self, rows: Sequence[Row], readers: Sequence[Privacy | None]) -> None:
        """Queues the rows that are no repeats."""
        execute, remember = self._database.execute, "INSERT OR IGNORE INTO seen (digest) VALUES (?)"
        kept = [at for at, row in enumerate(rows) if execute(remember, (row.digest,)).rowcount]
        new = [
            (row.kind, row.twin, row.name, row.time_us, row.value, row.unit, row.size)
            for row in map(rows.__getitem__, kept)
        ]
        self._database.executemany("INSERT INTO queue VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)", new)
        if self.private.series or any(readers):
            self._note_readers([(rows[at], readers[at] if readers else None) for at in kept])
        execute("DELETE FROM seen WHERE id <= (SELECT max(id) FROM seen) - ?", (SEEN_MAX,))
        size = sum(record[-1] for record in new)
        count = len(new)
        self._count(accepted=count, waiting=count, waiting_bytes=size, repeats=len(rows) - count)

    def due_messages(self) -> dict[int, Unusable]:
        """Returns a batch of the unusable messages for which a retry was requested, by number."""
        with _typed_errors(self._path):
            return self._unusable.due(_REREAD_BYTES_MAX)

    def replace_messages(self, results: Mapping[int, Items]) -> None:
        """Queues the rows that messages have given, and forgets those that have nothing left."""
        with self._step():
            for number, items in results.items():
                if self._unusable.settle(number, next(iter(items.unusable), None)) and items.rows:
                    self._enqueue(items.rows, items.readers)

    def refresh(self) -> None:
        """Updates `status`, since another process may have discarded what was set aside."""
        with _typed_errors(self._path):
            self.status = _status(self._database)

    def _note_readers(self, newest: Sequence[tuple[Row, Privacy | None]]) -> None:
        known = self.private.series
        first = []
        private = []
        for after_id, (row, privacy) in enumerate(newest, self.last_id() - len(newest)):
            if row.kind == Kind.SAMPLE and (privacy or (row.twin, row.name) in known):
                series = row.twin, row.name
                if series not in known:
                    first.append(series)
                self.private.note(series, privacy or STAYS_PRIVATE, after_id)
                private.append(row)
        self.private.note_seen(private)
        self._note_earlier(first)

    def _note_earlier(self, series: Collection[Series]) -> None:
        """Lets an erasure find the digests of rows that were stored before they were private."""
        subjects = json.dumps(
            [Row(Kind.SAMPLE, twin_id, name, 0, b"").subject for twin_id, name in series]
        )
        for table in ("queue", "rejected") if series else ():
            query = f"SELECT {ROW} FROM {table} WHERE {_SUBJECT} {_AMONG}"
            self.private.note_seen(map(Row._make, self._database.execute(query, (subjects,))))

    def make_private(self, series: Collection[Series]) -> None:
        """Notes that the ledger has these series as private."""
        with self._step():
            for key in series:
                if key not in self.private.series:
                    self.private.note(key, STAYS_PRIVATE, 0)
            self._note_earlier(series)

    def private_series(self) -> list[Series]:
        """Returns the private series of which the file may have a reading or a digest."""
        if len(self.private.series) > self._series_max:
            with self._step():
                self.private.prune()
            self._series_max = _SERIES_KEPT + 2 * len(self.private.series)
        return [*self.private.series]

    def rejected_series(self) -> list[Series]:
        """Returns the series that have rows set aside, or may have samples in a message."""
        query = """SELECT twin, name FROM rejected WHERE kind = 'sample'
            UNION SELECT twin, name FROM unusable_series"""
        with _typed_errors(self._path):
            return self._database.execute(query).fetchall()

    def destroy(self, rows: Sequence[Row]) -> None:
        """Discards private rows with their digests, and overwrites them."""
        with self._step():
            self._dequeue(rows)
            self._count(discarded=len(rows))
            digests = [(row.digest,) for row in rows]
            self._database.executemany("DELETE FROM seen WHERE digest = ?", digests)
        self._empty_log()

    def erase(self, gone: Mapping[Series, Iterable[range]], marks: Mapping[str, bytes]) -> int:
        """Erases every trace of the periods in `gone` and of `marks`; returns how many rows."""
        with self._step() as execute:
            self.private.choose(gone)
            totals = f"SELECT count(*), coalesce(sum(size), 0) FROM queue WHERE {IS_GONE}"
            waiting, size = execute(totals).fetchone()
            execute(f"DELETE FROM queue WHERE {IS_GONE}")
            count: int = waiting + self._unreject(IS_GONE)[0]
            self._count(waiting=-waiting, waiting_bytes=-size, discarded=count)
            self._delete_marks(marks)
        with _typed_errors(self._path):  # a page that was split may still hold a row's old copy
            self._database.execute("VACUUM")
        self._empty_log()
        return count

    def erase_messages(self, gone: Mapping[Series, Iterable[range]]) -> int:
        """Deletes the unusable messages that may hold a sample in `gone`; returns how many.

        Only `erase` makes sure that they leave no trace.
        """
        with self._step():
            return self._unusable.erase(
                gone, {series: self.private.series[series].id for series in gone}
            )

    def destroy_marks(self, marks: Mapping[str, bytes]) -> bool:
        """Overwrites the marks that still have these values; returns whether there were any."""
        with self._step():
            count = self._delete_marks(marks)
        self._empty_log()
        return count > 0

    def _delete_marks(self, marks: Mapping[str, bytes]) -> int:
        delete = "DELETE FROM marks WHERE key = ? AND value = ?"
        return self._database.executemany(delete, marks.items()).rowcount

    def _empty_log(self) -> None:
        with _typed_errors(self._path):
            if self._database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]:
                raise LedgerError(Code.OUTBOX_UNWRITABLE, f"{self._path}: another program reads it")

    def oldest(
        self, count_max: int, bytes_max: int, without: Collection[str], last_id: int = _ID_MAX
    ) -> list[Row]:
        """Returns the oldest rows up to an id, but none of the subjects in `without`."""
        condition = f"{_SUBJECT} NOT {_AMONG}"
        return self._first(condition, json.dumps([*without]), last_id, count_max, bytes_max)

    def between(self, first_id: int, last_id: int, bytes_max: int) -> list[Row]:
        """Returns the rows from one id to another, while there is room."""
        return self._first("id >= ?", first_id, last_id, _ID_MAX, bytes_max)

    def subjects(self, count_max: int) -> list[str]:
        """Returns subjects that have rows. Each costs one look into the index."""
        query = f"""WITH RECURSIVE listed (subject) AS (
            SELECT '' UNION ALL
            SELECT (SELECT {_SUBJECT} FROM queue WHERE {_SUBJECT} > subject ORDER BY 1 LIMIT 1)
            FROM listed WHERE subject IS NOT NULL LIMIT ? + 1
        ) SELECT subject FROM listed WHERE subject != ''"""
        with _typed_errors(self._path):
            return [subject for (subject,) in self._database.execute(query, (count_max,))]

    def shares(
        self, count_max: int, bytes_max: int, subjects: Collection[str], last_id: int
    ) -> list[Row]:
        """Returns the oldest rows of each subject: an equal share, or one, while there is room."""
        rows = list[Row]()
        count = max(len(subjects), 1)
        share_rows = 1 + count_max // count
        share_bytes = bytes_max // count
        for subject in subjects:
            own = self._first(f"{_SUBJECT} = ?", subject, last_id, share_rows, share_bytes)
            rows += own
            if (bytes_max := bytes_max - sum(row.size for row in own)) <= 0:
                break
        return rows

    def following(self, last_ids: Mapping[str, int]) -> list[Row]:
        """Returns the row that comes after an id, for each subject that has one."""
        query = f"SELECT {ROW} FROM queue WHERE {_SUBJECT} = ? AND id > ? ORDER BY id LIMIT 1"
        with _typed_errors(self._path):
            rows = (
                self._database.execute(query, arguments).fetchall()
                for arguments in last_ids.items()
            )
            return [Row._make(row) for subject_rows in rows for row in subject_rows]

    def _first(
        self, condition: str, value: str | int, last_id: int, count_max: int, bytes_max: int
    ) -> list[Row]:
        query = f"SELECT {ROW} FROM queue WHERE {condition} AND id <= ? ORDER BY id LIMIT ?"
        rows = []
        with _typed_errors(self._path), closing(self._database.cursor()) as cursor:
            for row in map(Row._make, cursor.execute(query, (value, last_id, count_max))):
                rows.append(row)
                if (bytes_max := bytes_max - row.size) <= 0:
                    break
        return rows

    def last_id(self) -> int:
        """Returns the id of the newest row that was ever queued; 0 if there is none."""
        with _typed_errors(self._path):
            query = "SELECT max(seq) FROM sqlite_sequence"
            return int(self._database.execute(query).fetchone()[0] or 0)

    def is_settled(self, last_id: int) -> bool:
        """Returns whether all rows up to an id have left the queue, and no retry is due."""
        with _typed_errors(self._path):
            query = "SELECT NOT (retry OR EXISTS (SELECT 1 FROM queue WHERE id <= ?)) FROM state"
            return bool(self._database.execute(query, (last_id,)).fetchone()[0])

    def pending(self) -> Pending | None:
        """Returns the transaction whose outcome is not stored yet, if there is one."""
        with _typed_errors(self._path):
            execute = self._database.execute
            for *signed, height, ids in execute("SELECT * FROM pending").fetchall():
                rows = execute(f"SELECT {ROW} FROM queue WHERE id {_AMONG} ORDER BY id", (ids,))
                return Pending(SignedTransaction(*signed), height, [*map(Row._make, rows)])
        return None

    def begin(self, pending: Pending) -> None:
        """Stores a transaction. Only then may it be sent."""
        signed, height, rows = pending
        with self._step() as execute:
            values = signed.id, signed.raw, signed.expires_at_us, height, _ids(rows)
            execute("INSERT INTO pending VALUES (?, ?, ?, ?, ?)", values)

    def abandon(self) -> None:
        """Forgets the pending transaction, which has no effect. Its rows stay in the queue."""
        with self._step() as execute:
            execute("DELETE FROM pending")

    def finish(self, rows: Sequence[Row]) -> None:
        """Forgets the pending transaction and its rows, which are on the ledger."""
        with self._step():
            self._dequeue(rows)
            self._count(recorded=len(rows))
            # A retry must not put an older value over a newer one.
            latest = {(row.twin, row.name): row.id for row in rows if row.kind == Kind.PROPERTY}
            self._database.executemany(
                """UPDATE rejected SET code = 'READING_LATE', detail = ''
                WHERE kind = 'property' AND code != 'READING_LATE'
                AND twin = ? AND name = ? AND id < ?""",
                [(*key, row_id) for key, row_id in latest.items()],
            )

    def reject(self, rows: Sequence[Row], error: LedgerError) -> None:
        """Sets rows aside, and forgets the pending transaction if there is one."""
        with self._step() as execute:
            copy = f"INSERT INTO rejected SELECT *, ?, ? FROM queue WHERE id {_AMONG}"
            execute(copy, (*reason_of(error), _ids(rows)))
            self._count(rejected=len(rows), rejected_bytes=self._dequeue(rows))
            # The device's true answer may equal one that came too early.
            answers = [(row.digest,) for row in rows if row.kind == Kind.ANSWER]
            self._database.executemany("DELETE FROM seen WHERE digest = ?", answers)

    def _dequeue(self, rows: Sequence[Row]) -> int:
        # As they were stored: a value may have been converted to another unit since.
        query = f"SELECT coalesce(sum(size), 0) FROM queue WHERE id {_AMONG}"
        size: int = self._database.execute(query, (_ids(rows),)).fetchone()[0]
        self._database.execute("DELETE FROM pending")
        self._database.execute(f"DELETE FROM queue WHERE id {_AMONG}", (_ids(rows),))
        self._count(waiting=-len(rows), waiting_bytes=-size)
        return size

    def _unreject(self, condition: str) -> tuple[int, int]:
        """Deletes rejected rows, and returns their number and size."""
        totals = f"SELECT count(*), coalesce(sum(size), 0) FROM rejected WHERE {condition}"
        count, size = self._database.execute(totals).fetchone()
        self._database.execute(f"DELETE FROM rejected WHERE {condition}")
        self._count(rejected=-count, rejected_bytes=-size)
        return count, size

    def requeue(self) -> bool:
        """Queues rejected rows at their old positions if that was requested; returns whether."""
        with _typed_errors(self._path):
            if self._database.execute("SELECT retry FROM state").fetchone() == (0,):
                return False
        with self._step() as execute:
            also_uncertain = f"(SELECT retry FROM state) & {RETRY_UNCERTAIN}"
            chosen = f"{RETRIED} AND (code != 'READING_UNCERTAIN' OR {also_uncertain})"
            columns = f"{ROW}, size"
            execute(f"INSERT INTO queue ({columns}) SELECT {columns} FROM rejected WHERE {chosen}")
            count, size = self._unreject(chosen)
            self._count(waiting=count, waiting_bytes=size)
            self.private.use_latest()
            execute("UPDATE state SET retry = 0")
        return True

    def note(self, problems: Sequence[Problem]) -> None:
        """Stores the open problems, for `read_status`."""
        with self._step() as execute:
            execute("UPDATE state SET problems = ?", (json.dumps([*map(asdict, problems)]),))


@contextmanager
def open_shared(path: Path) -> Iterator[sqlite3.Connection]:
    """Opens the file of an outbox that may be running in another process."""
    with _typed_errors(path):
        if not paths.is_file(path):
            raise LedgerError(Code.OUTBOX_INVALID, f"there is no file {path}")
        with closing(_connect(path)) as database:
            if not FORMAT.is_usable(_read_version(database, path)):
                detail = f"{path} is of an earlier release; its connector migrates it at its start"
                raise LedgerError(Code.FORMAT_UNKNOWN, detail)
            yield database


def read_status(path: Path | str) -> Status:
    """Returns the status of an outbox, running or not. Its problems may be a second old.

    Raises:
        LedgerError: OUTBOX_INVALID or OUTBOX_UNWRITABLE.
    """
    with open_shared(Path(path)) as database:
        return _status(database)


def read_marks(path: Path | str, prefix: str) -> dict[str, PropertyValue]:
    """Returns an outbox's marks whose keys begin with a prefix. Raises as `read_status` does."""
    query = "SELECT key, value FROM marks WHERE substr(key, 1, ?) = ?"
    with open_shared(Path(path)) as database:
        return {key: decode(raw) for key, raw in database.execute(query, (len(prefix), prefix))}
