"""Keeps an export's twins on disk, so that its memory does not grow with their number."""

import errno
import pickle
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from twinledger.bulk.writers.writer import ExportedRelationship, ExportedTwin
from twinledger.core.twins.private.bindings import PrivateSeries


class SeriesSpan(NamedTuple):
    """A series with its number of samples, and times between which they all lie."""

    name: str
    samples: int
    earliest_us: int
    latest_us: int


class PrivatePath(NamedTuple):
    """The newest version of a private value or a file, without its bytes."""

    path: str
    author: str
    commitment: bytes
    readers: tuple[str, ...]
    holders: frozenset[str]


class SpooledTwin(NamedTuple):
    """A twin at the export's height, with its relationships and series."""

    twin: ExportedTwin
    version: int
    relationships: list[ExportedRelationship]
    series: list[SeriesSpan]
    private_records: tuple[tuple[str, bytes], ...] = ()
    private_paths: tuple[PrivatePath, ...] = ()
    rights: tuple[dict[str, Any], ...] = ()
    """Its rights and sign-offs, in an archive's form."""

    @property
    def private(self) -> list[PrivateSeries]:
        """Its private series."""
        return [PrivateSeries.decode(*record) for record in self.private_records]


class Spool:
    """The twins that were added. Iterating yields them in that order."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        database.executescript(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;"
            " CREATE TABLE listed (id TEXT, version INTEGER);"
            " CREATE TABLE twins (id TEXT UNIQUE, content BLOB)"
        )

    def add_listed(self, versions: Mapping[str, int]) -> None:
        """Notes twins that are yet to be read, each with its version at the height, or 0."""
        self._database.executemany("INSERT INTO listed VALUES (?, ?)", versions.items())

    def listed(self, page_size: int) -> Iterator[dict[str, int]]:
        """Yields what `add_listed` was given, in pages."""
        rows = self._database.execute("SELECT id, version FROM listed ORDER BY rowid")
        while page := dict(rows.fetchmany(page_size)):
            yield page

    def add(self, entry: SpooledTwin) -> None:
        """Adds a twin."""
        row = entry.twin.id, pickle.dumps(entry)
        self._database.execute("INSERT INTO twins VALUES (?, ?)", row)

    def __contains__(self, twin_id: str) -> bool:
        rows = self._database.execute("SELECT 1 FROM twins WHERE id = ?", (twin_id,))
        return rows.fetchone() is not None

    def __iter__(self) -> Iterator[SpooledTwin]:
        for (content,) in self._database.execute("SELECT content FROM twins ORDER BY rowid"):
            yield pickle.loads(content)  # noqa: S301 - from `add`, in a folder only this user opens


@contextmanager
def open_spool(folder: Path) -> Iterator[Spool]:
    """Yields an empty spool in a private folder. A failure of its disk is an OSError."""
    try:
        with closing(sqlite3.connect(folder / "spool", check_same_thread=False)) as database:
            yield Spool(database)
    except sqlite3.OperationalError as error:
        raise OSError(errno.EIO, str(error)) from error
