"""The lake's manifest: a SQLite file that says which files count, and which segments they hold.

It has no value of any sample. A file is complete and synced before a transaction names it, and
that transaction also marks its segments as taken. So a kill neither loses nor doubles a sample.
"""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.days import Seal, SegmentEntry, chain_links
from twinledger.core.twins.private.keys import ROOT_BYTES
from twinledger.mirror.database.failures import file_error
from twinledger.system.files import paths
from twinledger.system.files.migration import Format, Migration, Progress

FOLDER_NAME: Final = "lake"
FILE_NAME: Final = "manifest.db"
MISSING: Final = Code.CONTENT_UNAVAILABLE.value
UNDONE: Final = "ERASURE_UNDONE"
"""The code of an omission that stands for a slot's whole day, whose erasure a recovery has lost."""
SUMMARIZED: Final = 1 << 31
"""Set in the hours of an omission that stands for many, with samples that count between them."""
OF_DAY: Final = "collection = ? AND day = ?"

COMMITS_MAX: Final = 2
"""How often the lake takes in one root on a day. A writer's own retry can commit it twice."""
_ROOT: Final = f"substr(entry, 1, {ROOT_BYTES})"
_CHARGES: Final = """CREATE TABLE charges (
    collection, day, member, weight, PRIMARY KEY (collection, day, member)
) WITHOUT ROWID"""
_BY_ROOT: Final = f"CREATE INDEX segments_by_root ON segments (collection, day, {_ROOT})"
_ROW_WEIGHT: Final = 64
"""About the bytes of a sample's row in memory."""

_TABLES: Final = f"""
BEGIN;
CREATE TABLE lake (version, height, block_height, block_hash, member);
INSERT INTO lake VALUES (0, 0, 0, '', '');
CREATE TABLE collections (collection PRIMARY KEY, revision);
CREATE TABLE hidden (collection, slot, is_gone, PRIMARY KEY (collection, slot)) WITHOUT ROWID;
CREATE INDEX hidden_left ON hidden (collection) WHERE NOT is_gone;
CREATE TABLE days (
    collection, day, segments, digest, sealed, dispute, source_seal, is_foreign, checked_root,
    PRIMARY KEY (collection, day)
) WITHOUT ROWID;
CREATE TABLE segments (
    collection, day, number, height, author, entry, version, missed_us, retry_us,
    PRIMARY KEY (collection, day, number)
) WITHOUT ROWID;
CREATE INDEX segments_by_version ON segments (version);
CREATE INDEX segments_to_retry ON segments (retry_us) WHERE retry_us IS NOT NULL;
CREATE TABLE omissions (collection, day, segment, author, code, first_key, last_key, hours);
CREATE INDEX omissions_by_segment ON omissions (collection, day, segment);
CREATE TABLE files (
    id INTEGER PRIMARY KEY, kind, collection, day, last_day, run, part, rows, size, checksums,
    first_slot, last_slot, first_us, last_us, first_height, last_height, is_summed
);
CREATE INDEX files_by_day ON files (kind, day, collection, last_slot, first_slot);
CREATE INDEX files_by_height ON files (kind, last_height);
CREATE INDEX files_to_sum ON files (kind, day) WHERE NOT is_summed;
CREATE TABLE loans (
    collection, day, seal, root, is_foreign, first_segment, last_segment, first_key, last_key
);
CREATE INDEX loans_by_day ON loans (collection, day);
{_CHARGES};
{_BY_ROOT};
PRAGMA user_version = 3;
COMMIT;
"""
_LOANS_OF_VERSION_1: Final = f"""SELECT collection, day, source_seal AS seal, x'' AS root,
    is_foreign, 1 AS first_segment, segments AS last_segment, 0 AS first_key, {INT_MAX} AS last_key
    FROM days WHERE source_seal"""


def _add_loans(database: sqlite3.Connection, _progress: Progress) -> None:
    database.execute(f"CREATE TABLE loans AS {_LOANS_OF_VERSION_1}")
    database.execute("CREATE INDEX loans_by_day ON loans (collection, day)")


def _add_charges(database: sqlite3.Connection, _progress: Progress) -> None:
    """The rows that the lake has already count against nobody's quota."""
    database.execute(_CHARGES)
    database.execute(_BY_ROOT)
    weights = f"SELECT collection, day, '', sum(rows) * {_ROW_WEIGHT} FROM files GROUP BY 1, 2"
    database.execute(f"INSERT INTO charges {weights}")


FORMAT: Final = Format(
    1,
    (
        Migration("it notes what came from each seal", _add_loans, True),
        Migration("it notes the room that each member's samples take", _add_charges, True),
    ),
)
VERSION: Final = FORMAT.version


class Kind(StrEnum):
    """The rows of a file."""

    SAMPLES = "samples"
    CORRECTIONS = "corrections"
    TOTALS = "totals"


class DayId(NamedTuple):
    """A day of a collection."""

    collection: str
    day: int


class Head(NamedTuple):
    """How far a lake has come.

    Attributes:
        version: It rises whenever an answer may have changed.
        height: Each segment up to this block is taken in, or noted as missing.
        block_height: The newest block on whose state anything in the lake rests.
        block_hash: That block's hash; empty in a new lake.
        member: Whose samples it holds.
    """

    version: int = 0
    height: int = 0
    block_height: int = 0
    block_hash: str = ""
    member: str = ""


class DayRow(NamedTuple):
    """The lake's record of a day.

    Attributes:
        segments: How many entries it has.
        digest: The day's digest after those; empty if the day is to be taken again.
        sealed: How many segments the owner has sealed.
        dispute: A sentence on who disputes the newest seal, or nothing.
        source_seal: The number of the last seal from which it took samples; 0 if it may use any.
        is_foreign: Whether one of its loans is.
        checked_root: The last seal that it has made, or has finished comparing.
    """

    segments: int = 0
    digest: bytes = bytes(32)
    sealed: int = 0
    dispute: str = ""
    source_seal: int = 0
    is_foreign: bool = False
    checked_root: bytes = b""


class Loan(NamedTuple):
    """The samples of a day that were taken from one seal.

    Attributes:
        seal: That seal's number; 0 if a recovery may have cut it off.
        root: Its root; empty if version 1 took it.
        is_foreign: Whether only other members vouched for it.
        first_segment: The first segment of which it has samples.
        last_segment: The last.
    """

    seal: int
    root: bytes
    is_foreign: bool
    first_segment: int
    last_segment: int

    def source(self, seals: Sequence[Seal]) -> Seal | None:
        """Returns its seal, if that is among `seals`."""
        same = (
            seal for seal in seals if seal.number == self.seal and self.root in (seal.root, b"")
        )
        return next(same, None)


class File(NamedTuple):
    """A Parquet file. The parts of one `run` continue each other's order.

    Totals can span the days up to `last_day`. Samples that are not `is_summed` are in no totals.
    """

    id: int
    kind: str
    collection: str
    day: int
    last_day: int
    run: int = 0
    part: int = 0
    rows: int = 0
    size: int = 0
    checksums: bytes = b""
    first_slot: int = 0
    last_slot: int = 0
    first_us: int = 0
    last_us: int = 0
    first_height: int = 0
    last_height: int = 0
    is_summed: bool = True

    @property
    def at(self) -> DayId:
        """Its collection and its first day."""
        return DayId(self.collection, self.day)

    @property
    def name(self) -> str:
        """Its path below the lake's folder."""
        return f"{self.day}/{self.kind}-{self.id}.parquet"


class Manifest:
    """A connection to the manifest, for one thread at a time."""

    def __init__(self, folder: Path, *, writes: bool = False) -> None:
        """Opens it. A reader gets one snapshot, which is empty if there is no lake yet."""
        self.folder = folder
        path = folder / FILE_NAME
        if writes and not paths.exists(path):
            path.touch(mode=0o600)
        self._connection = _connect(path if paths.exists(path) else ":memory:")
        with ExitStack() as on_error:
            on_error.callback(self.close)
            self.run("PRAGMA journal_mode = WAL" if writes else "BEGIN")
            version = self.value("PRAGMA user_version")
            if version > VERSION:
                detail = f"{folder} has the version {version}, not {VERSION}"
                raise LedgerError(Code.DATABASE_NEWER, detail)
            if not version:
                if not writes:
                    self.close()
                    self._connection = _connect(":memory:")
                self._connection.executescript(_TABLES)
            elif writes:
                FORMAT.migrate(str(path), version, self._migrating)
            elif version == 1:
                self.run(f"CREATE TEMP VIEW loans AS {_LOANS_OF_VERSION_1}")
            on_error.pop_all()

    @contextmanager
    def _migrating(self, version: int) -> Iterator[sqlite3.Connection]:
        with self.transaction():
            yield self._connection
            self.run(f"PRAGMA user_version = {version}")

    def close(self) -> None:
        """Ends the connection, and a reader's snapshot."""
        self._connection.close()

    def run(self, statement: str, *parameters: object) -> list[Any]:
        """Runs a statement, and returns its rows."""
        return self._connection.execute(statement, parameters).fetchall()

    def stream(self, query: str, *parameters: object) -> Iterator[Any]:
        """Yields the rows of a query."""
        cursor = self._connection.execute(query, parameters)
        while rows := cursor.fetchmany(256):
            yield from rows

    def value(self, statement: str, *parameters: object) -> Any:
        """Returns the first column of a query's first row, or None."""
        rows = self.run(statement, *parameters)
        return rows[0][0] if rows else None

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commits the statements of its block together, or none."""
        with self._connection:
            self.run("BEGIN IMMEDIATE")
            yield

    @property
    def head(self) -> Head:
        """How far the lake has come."""
        return Head(*self.run("SELECT * FROM lake")[0])

    def files(self, condition: str, *parameters: object) -> list[File]:
        """Returns the files that meet a condition."""
        rows = self.run(f"SELECT * FROM files WHERE {condition}", *parameters)
        return list(map(File._make, rows))

    def files_of(self, kind: Kind, at: DayId) -> list[File]:
        """Returns the files of exactly one day, in the order of their runs."""
        order = "ORDER BY run, part"
        return self.files(f"kind = ? AND {OF_DAY} AND last_day = day {order}", kind, *at)

    def insert(self, table: str, row: Sequence[object]) -> None:
        """Adds a row."""
        self.run(f"INSERT INTO {table} VALUES ({','.join('?' * len(row))})", *row)

    def next_version(self) -> int:
        """Raises the lake's version, and returns it."""
        self.run("UPDATE lake SET version = version + 1")
        return self.head.version

    def has_older_readers(self, wait_ms: int) -> bool:
        """Returns whether a snapshot from before the last commit is open, in any process.

        SQLite cannot finish a checkpoint while one is, and forgets those of a killed process.
        """
        usual_ms = self.value("PRAGMA busy_timeout")
        self.run(f"PRAGMA busy_timeout = {wait_ms}")
        ((is_busy, frames, copied),) = self.run("PRAGMA wal_checkpoint(FULL)")
        self.run(f"PRAGMA busy_timeout = {usual_ms}")
        return bool(is_busy or copied < frames)

    def day(self, at: DayId) -> DayRow:
        """Returns what the lake knows of a day, which may be nothing."""
        rows = self.run(f"SELECT * FROM days WHERE {OF_DAY}", *at)
        return DayRow(*rows[0][2:]) if rows else DayRow()

    def set_day(self, at: DayId, **fields: object) -> None:
        """Changes the given fields of a `DayRow`."""
        names = ", ".join(f"{name} = ?" for name in fields)
        self.run(f"UPDATE days SET {names} WHERE {OF_DAY}", *fields.values(), *at)

    def loans(self, at: DayId) -> list[Loan]:
        """Returns what a day has taken from seals."""
        query = f"""SELECT seal, root, max(is_foreign), min(first_segment), max(last_segment)
            FROM loans WHERE {OF_DAY} GROUP BY seal, root"""
        return list(map(Loan._make, self.run(query, *at)))

    def foreign_parts(self, at: DayId, number: int) -> list[Omission]:
        """Returns the parts of a segment that rest on other members' word, as if they were missing.

        A segment that was taken whole from a seal has none.
        """
        query = f"""SELECT first_key, last_key FROM loans WHERE {OF_DAY} AND is_foreign
            AND first_segment = ? AND (first_key > 0 OR last_key < {INT_MAX})"""
        rows = self.run(query, *at, number)
        return [Omission(number, "", MISSING, first, last, 0) for first, last in rows]

    def digest(self, at: DayId, segments: int) -> bytes:
        """Returns the digest over the entries of a day's first segments."""
        query = f"SELECT number, entry FROM segments WHERE {OF_DAY} AND number <= ? ORDER BY number"
        rows = self.stream(query, *at, segments)
        return chain_links(bytes(32), (SegmentEntry.decode(*row).link for row in rows))

    def revision(self, collection: str) -> int:
        """Returns the revision of a collection up to which `hidden` is complete."""
        return self.value("SELECT revision FROM collections WHERE collection = ?", collection) or 0

    def hidden(self, collection: str, condition: str = "true") -> list[int]:
        """Returns the slots that the member has lost, ascending."""
        query = f"SELECT slot FROM hidden WHERE collection = ? AND {condition} ORDER BY slot"
        return [slot for (slot,) in self.run(query, collection)]

    def entry(self, at: DayId, number: int) -> SegmentEntry:
        """Returns a segment's entry, or raises MALFORMED."""
        raw = self.value(f"SELECT entry FROM segments WHERE {OF_DAY} AND number = ?", *at, number)
        return SegmentEntry.decode(number, raw or b"")

    def is_repeat(self, at: DayId, number: int) -> bool:
        """Returns whether a segment's root was committed so often before that it is left out."""
        root = f"SELECT {_ROOT} FROM segments WHERE {OF_DAY} AND number = ?"
        earlier = f"""SELECT 1 FROM segments INDEXED BY segments_by_root
            WHERE {OF_DAY} AND {_ROOT} = ? AND number < ? LIMIT {COMMITS_MAX}"""
        return len(self.run(earlier, *at, self.value(root, *at, number), number)) == COMMITS_MAX

    def omissions(self, at: DayId, condition: str, *parameters: object) -> list[Omission]:
        """Returns those omissions of a day that meet a condition."""
        query = f"SELECT * FROM omissions WHERE {OF_DAY} AND {condition}"
        return [Omission(*row[2:]) for row in self.run(query, *at, *parameters)]


def _connect(path: Path | str) -> sqlite3.Connection:
    return sqlite3.connect(path, isolation_level=None, check_same_thread=False)


def damaged(folder: Path, problem: str) -> LedgerError:
    """Returns the error for a lake that must be built again."""
    remedy = "Stop the mirror and delete only that folder. It is filled again from the node."
    return LedgerError(Code.DATABASE_DAMAGED, f"in {folder}, {problem}", next_step=remedy)


@contextmanager
def lake_errors(folder: Path) -> Iterator[None]:
    """Turns the errors of the disk and of the manifest into those of a database."""
    try:
        yield
    except OSError as error:
        raise file_error(str(folder), error) from None
    except sqlite3.OperationalError as error:
        raise LedgerError(Code.DATABASE_UNAVAILABLE, f"{folder}: {error}") from None
    except sqlite3.DatabaseError as error:
        raise damaged(folder, "the manifest cannot be read") from error
