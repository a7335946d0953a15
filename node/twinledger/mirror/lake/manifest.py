"""The lake's manifest: a SQLite file that says which files count, and which segments they hold.

It has no value of any sample. A file is complete and synced before a transaction names it, and
that transaction also marks its segments as taken. So a kill neither loses nor doubles a sample.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.database.failures import file_error
from twinledger.segments.leaves import Omission
from twinledger.twins.private.days import SegmentEntry

FOLDER_NAME: Final = "lake"
FILE_NAME: Final = "manifest.db"
VERSION: Final = 1
MISSING: Final = Code.CONTENT_UNAVAILABLE.value
OF_DAY: Final = "collection = ? AND day = ?"

_TABLES: Final = f"""
BEGIN;
CREATE TABLE lake (version, height, block_height, block_hash, member);
INSERT INTO lake VALUES (0, 0, 0, '', '');
CREATE TABLE collections (collection PRIMARY KEY, revision);
CREATE TABLE hidden (collection, slot, is_gone, PRIMARY KEY (collection, slot)) WITHOUT ROWID;
CREATE INDEX hidden_left ON hidden (collection) WHERE NOT is_gone;
CREATE TABLE days (
    collection, day, segments, digest, source_seal DEFAULT 0, is_foreign DEFAULT 0,
    checked_root DEFAULT x'', PRIMARY KEY (collection, day)
) WITHOUT ROWID;
CREATE TABLE segments (
    collection, day, number, height, entry, version, missed_us, retry_us,
    PRIMARY KEY (collection, day, number)
) WITHOUT ROWID;
CREATE INDEX segments_by_version ON segments (version);
CREATE INDEX segments_to_retry ON segments (retry_us) WHERE retry_us IS NOT NULL;
CREATE TABLE omissions (collection, day, segment, author, code, first_key, last_key, hours);
CREATE INDEX omissions_by_segment ON omissions (collection, day, segment);
CREATE TABLE files (
    id INTEGER PRIMARY KEY, kind, collection, day, last_day, run, rows, bytes, sha256,
    first_slot, last_slot, first_us, last_us, last_height, is_summed
);
CREATE INDEX files_by_day ON files (kind, day, collection);
CREATE INDEX files_by_height ON files (kind, last_height);
CREATE INDEX files_to_sum ON files (kind, day) WHERE NOT is_summed;
PRAGMA user_version = {VERSION};
COMMIT;
"""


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


class File(NamedTuple):
    """A Parquet file. Those of one `run` continue each other's order.

    Totals can span the days up to `last_day`. Samples that are not `is_summed` are in no totals.
    """

    id: int
    kind: str
    collection: str
    day: int
    last_day: int
    run: int
    rows: int
    bytes: int
    sha256: str
    first_slot: int
    last_slot: int
    first_us: int
    last_us: int
    last_height: int
    is_summed: bool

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
        if writes and not path.exists():
            path.touch(mode=0o600)
        self._connection = _connect(path if path.exists() else ":memory:")
        try:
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
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Ends the connection, and a reader's snapshot."""
        self._connection.close()

    def run(self, statement: str, *parameters: object) -> list[Any]:
        """Runs a statement, and returns its rows."""
        return self._connection.execute(statement, parameters).fetchall()

    def stream(self, query: str, *parameters: object) -> Iterator[Any]:
        """Yields the rows of a query."""
        return self._connection.execute(query, parameters)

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
        order = "ORDER BY run, first_slot, last_slot, id"
        return self.files(f"kind = ? AND {OF_DAY} AND last_day = day {order}", kind, *at)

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

    def omissions(self, at: DayId, condition: str, *parameters: object) -> list[Omission]:
        """Returns those omissions of a day that meet a condition."""
        query = f"SELECT * FROM omissions WHERE {OF_DAY} AND {condition}"
        return [Omission(*row[2:]) for row in self.run(query, *at, *parameters)]


def _connect(path: Path | str) -> sqlite3.Connection:
    return sqlite3.connect(path, isolation_level=None, check_same_thread=False)


def damaged(folder: Path, problem: str) -> LedgerError:
    """Returns the error for a lake that must be built again."""
    remedy = "stop the mirror and delete only that folder, which it then fills again from its node"
    return LedgerError(Code.DATABASE_DAMAGED, f"{problem} in {folder}; {remedy}")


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
