"""Keeps the samples and refusals of an import on disk, so that a file of any size fits in memory.

The database is SQLite's temporary one: it has no name, and vanishes however the process ends.
"""

import pickle
import sqlite3
import weakref
from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.bulk.records import Position, Refusal
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US

HOUR_SAMPLES_MAX: Final = 4_000_000
"""An hour of one series is sorted and compared in memory."""

_SCHEMA: Final = """
    PRAGMA journal_mode = OFF;
    CREATE TABLE staged (series INTEGER, hour INTEGER, content BLOB);
    CREATE INDEX staged_hours ON staged (series, hour);
    CREATE TABLE outgoing (series INTEGER, day INTEGER, content BLOB);
    CREATE INDEX outgoing_series ON outgoing (series);
    CREATE TABLE refusals (is_of_file INTEGER, content BLOB);
"""


class Hour(NamedTuple):
    """Samples of one series in one hour, as columns. `files` has the number of each file."""

    times_us: list[int]
    values: list[Any]
    lines: list[int]
    files: list[int]


class Spool:
    """The temporary database. One thread at a time may use it."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._database.close)
        self._database.executescript(_SCHEMA)

    def stage(self, series: int, hours: Iterable[tuple[int, Hour, Sequence[str]]]) -> None:
        """Adds samples with their cells. An hour, numbered from 1970, may come in many parts."""
        rows = ((series, n, pickle.dumps((*hour, "\0".join(texts)))) for n, hour, texts in hours)
        with _room_needed():
            self._database.executemany("INSERT INTO staged VALUES (?, ?, ?)", rows)

    def span(self, series: int) -> tuple[int, int]:
        """Returns the first and the last time of a staged series."""
        rows = self._database.execute("SELECT content FROM staged WHERE series = ?", (series,))
        ends = [
            end(times_us)
            for (blob,) in rows
            for times_us in _unpickle(blob)[:1]
            for end in (min, max)
        ]
        return min(ends), max(ends)

    def staged(self, series: int, name: str, *, as_written: bool = False) -> Iterator[Hour]:
        """Yields the hours of a series in the order of time, each in the order of the files.

        With `as_written`, a number or a boolean is the text of its cell, if it had one.

        Raises:
            LedgerError: FILE_TOO_LARGE, which calls the series `name`.
        """
        query = "SELECT hour, content FROM staged WHERE series = ? ORDER BY hour, rowid"
        for _, rows in groupby(self._database.execute(query, (series,)), itemgetter(0)):
            hour = Hour([], [], [], [])
            for _, content in rows:
                *parts, cells = _unpickle(content)
                if as_written and cells and len(texts := cells.split("\0")) == len(parts[1]):
                    pairs = zip(parts[1], map(str.strip, texts), strict=True)
                    parts[1] = [
                        text if text and isinstance(value, int | float) else value
                        for value, text in pairs
                    ]
                for column, part in zip(hour, parts, strict=True):
                    column.extend(part)
                if len(hour.times_us) > HOUR_SAMPLES_MAX:
                    detail = f"{name} has more than {HOUR_SAMPLES_MAX:,} samples in one hour"
                    raise LedgerError(Code.FILE_TOO_LARGE, detail)
            yield hour

    def add_outgoing(self, series: int, hours: Iterable[Hour]) -> None:
        """Adds samples that the ledger lacks."""
        rows = ((series, hour.times_us[0] // DAY_US, pickle.dumps(tuple(hour))) for hour in hours)
        with _room_needed():
            self._database.executemany("INSERT INTO outgoing VALUES (?, ?, ?)", rows)

    def outgoing(self, series: int) -> Iterator[Hour]:
        """Yields those of a series, in the order in which they were added."""
        query = "SELECT content FROM outgoing WHERE series = ? ORDER BY rowid"
        for (content,) in self._database.execute(query, (series,)):
            yield Hour(*_unpickle(content))

    def outgoing_by_day(self, series: Container[int]) -> Iterator[tuple[int, Hour]]:
        """Yields those of several series, each with its number, one day after another."""
        with _room_needed():
            self._database.execute("CREATE INDEX IF NOT EXISTS outgoing_days ON outgoing (day)")
        query = "SELECT series, content FROM outgoing ORDER BY day, rowid"
        for number, content in self._database.execute(query):
            if number in series:
                yield number, Hour(*_unpickle(content))

    def add_refusal(self, refusal: Refusal, *, is_of_file: bool) -> None:
        """Adds a refusal. One that `is_of_file` does not depend on the ledger."""
        content = pickle.dumps((*refusal.position, *refusal[1:]))
        with _room_needed():
            self._database.execute("INSERT INTO refusals VALUES (?, ?)", (is_of_file, content))

    def refusals(self) -> Iterator[Refusal]:
        """Yields all refusals."""
        for (content,) in self._database.execute("SELECT content FROM refusals ORDER BY rowid"):
            file, line, *rest = _unpickle(content)
            yield Refusal(Position(file, line), *rest)

    def forget_comparison(self) -> None:
        """Removes all that came from comparing with the ledger."""
        self._database.execute("DELETE FROM outgoing")
        self._database.execute("DELETE FROM refusals WHERE NOT is_of_file")


def _unpickle(content: bytes) -> Any:
    return pickle.loads(content)  # noqa: S301 - this process wrote it, into a file without a name


@contextmanager
def _room_needed() -> Iterator[None]:
    try:
        yield
    except sqlite3.OperationalError as error:
        detail = f"the import's temporary file cannot grow ({error}); TMPDIR chooses its folder"
        raise LedgerError(Code.FILE_TOO_LARGE, detail) from error
