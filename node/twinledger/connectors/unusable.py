"""The messages that a connector could not read, and the part of an outbox's file that keeps them.

A message is kept whole, since only mended settings can tell what is in it. So it is destroyed with
any sample that it may hold. If its series are unknown, the erasure of any series destroys it.
"""

import json
import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from twinledger.connectors.private_table import Series
from twinledger.connectors.readings import Reading
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.system.arguments.checking import checked_fields
from twinledger.system.files.migration import Migration, Progress

DETAIL_LENGTH_MAX: Final = 300
COLUMNS: Final = "source, time_us, payload, code, detail, public, note"
"""The columns from which `message_of` makes a message."""
_ROW_BYTES: Final = 150
"""About what a message takes in the file besides its source, its payload and its note."""

# ruff: noqa: S608 - statements are composed only of this module's constants


@checked_fields
@dataclass(frozen=True, slots=True)
class Unusable:
    """A message that cannot be turned into readings, or not into all of its readings.

    Attributes:
        source: Where it came from, such as a topic or a file.
        time_us: When it arrived, in microseconds since 1970.
        payload: Its content.
        error: Why it cannot be used.
        samples: The twin, series and time in microseconds of each sample that it may hold. Their
            erasure destroys it. None if they are unknown, so that any erasure does.
        public: If it may have private readings, the names of the series and properties that a
            retry may record without readers. In an outbox with readers, the default is none.
        note: What the connector needs to read it again, such as which readings it has taken.
    """

    source: str
    time_us: int
    payload: bytes
    error: LedgerError
    samples: Sequence[tuple[str, str, int]] | None = None
    public: Sequence[str] | None = None
    note: str = ""

    @property
    def size(self) -> int:
        """The bytes that it counts towards an outbox's `max_rejected_bytes`."""
        return _ROW_BYTES + len(self.source) + len(self.payload) + len(self.note)


def code_named(name: str) -> Code:
    """Returns a stored code. Another release may have written it."""
    return Code.__members__.get(name, Code.INTERNAL)


def reason_of(error: LedgerError) -> tuple[str, str]:
    """Returns the code and the detail that are stored of an error."""
    return str(error.code), printable(error.detail, DETAIL_LENGTH_MAX)


def message_of(columns: Sequence[Any]) -> Unusable:
    """Returns a stored message. Its samples stay in the file."""
    source, time_us, payload, code, detail, public, note = columns
    error = LedgerError(code_named(code), detail)
    return Unusable(source, time_us, payload, error, public=json.loads(public), note=note)


_TABLES: Final = (
    "ALTER TABLE state ADD COLUMN unusable INTEGER DEFAULT 0",
    "ALTER TABLE state ADD COLUMN unusable_bytes INTEGER DEFAULT 0",
    """CREATE TABLE unusable (
        id INTEGER PRIMARY KEY AUTOINCREMENT, source TEXT, time_us INTEGER, code TEXT, detail TEXT,
        size INTEGER, has_series INTEGER DEFAULT 0, is_due INTEGER DEFAULT 0, public TEXT,
        note TEXT, payload BLOB
    )""",
    "CREATE INDEX unusable_due ON unusable (id) WHERE is_due",
    "CREATE INDEX unusable_unknown ON unusable (time_us) WHERE NOT has_series",
    """CREATE TABLE unusable_series (
        message INTEGER, twin TEXT, name TEXT, first_us INTEGER, last_us INTEGER,
        PRIMARY KEY (message, twin, name)
    ) WITHOUT ROWID""",
    "CREATE INDEX unusable_series_names ON unusable_series (twin, name)",
    "CREATE TABLE applied_erasures (series INTEGER PRIMARY KEY, periods TEXT)",
    """CREATE TRIGGER unusable_added AFTER INSERT ON unusable BEGIN
        UPDATE state SET unusable = unusable + 1, unusable_bytes = unusable_bytes + new.size;
    END""",
    """CREATE TRIGGER unusable_deleted AFTER DELETE ON unusable BEGIN
        UPDATE state SET unusable = unusable - 1, unusable_bytes = unusable_bytes - old.size;
        DELETE FROM unusable_series WHERE message = old.id;
    END""",
    "DROP INDEX rejected_worth",
    "DROP INDEX rejected_properties",
    """CREATE INDEX rejected_properties ON rejected (twin, name)
        WHERE kind = 'property' AND code != 'READING_LATE'""",
)


def _create(database: sqlite3.Connection, _progress: Progress) -> None:
    for statement in _TABLES:
        database.execute(statement)


MIGRATION: Final = Migration("it keeps the messages that it cannot use", _create, is_optional=True)


class UnusableTable:
    """The unusable messages of one file. Its methods that write run in a step of the store."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database

    def add(self, message: Unusable) -> None:
        """Keeps a message."""
        public = json.dumps(None if message.public is None else [*message.public])
        content = message.source, message.time_us, message.payload, *reason_of(message.error)
        cursor = self._database.execute(
            f"INSERT INTO unusable ({COLUMNS}, size) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (*content, public, message.note, message.size),
        )
        self._note_samples(cursor.lastrowid or 0, message)

    def _note_samples(self, number: int, message: Unusable) -> None:
        """Only adds to the known ones, so that a wrong mapping hides it from no erasure."""
        if message.samples is None:
            return
        times_us: dict[Series, list[int]] = {}
        for twin, name, time_us in message.samples:
            times_us.setdefault((twin, name), []).append(time_us)
        put = """INSERT INTO unusable_series VALUES (?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET
            first_us = min(first_us, excluded.first_us), last_us = max(last_us, excluded.last_us)"""
        try:
            spans = [
                (number, *_stored_series(*key), min(own), max(own)) for key, own in times_us.items()
            ]
        except LedgerError:
            return  # a name that no ledger takes stands for a series that is unknown
        self._database.executemany(put, spans)
        self._database.execute("UPDATE unusable SET has_series = 1 WHERE id = ?", (number,))

    def due(self, bytes_max: int) -> dict[int, Unusable]:
        """Returns the oldest messages that are to be read again, by their numbers."""
        messages = {}
        query = f"SELECT id, {COLUMNS} FROM unusable WHERE is_due ORDER BY id"
        cursor = self._database.execute(query)
        for number, *columns in cursor:
            messages[number] = message_of(columns)
            bytes_max -= messages[number].size
            if bytes_max <= 0:
                break
        cursor.close()
        return messages

    def settle(self, number: int, rest: Unusable | None) -> bool:
        """Deletes a message that was read again, or notes why the rest of it is still unusable.

        Returns:
            Whether it was still due. It may have been erased or discarded meanwhile.
        """
        execute = self._database.execute
        if rest is None:
            return execute("DELETE FROM unusable WHERE id = ? AND is_due", (number,)).rowcount > 0
        update = """UPDATE unusable SET code = ?, detail = ?, note = ?, is_due = 0
            WHERE id = ? AND is_due"""
        if not execute(update, (*reason_of(rest.error), rest.note, number)).rowcount:
            return False
        self._note_samples(number, rest)
        return True

    def erase(self, gone: Mapping[Series, Iterable[range]], numbers: Mapping[Series, int]) -> int:
        """Deletes the messages that may hold a sample in `gone`, and returns how many.

        An erased period can reach into the future. So it takes the messages of unknown series only
        once. Otherwise one erasure would keep the outbox from holding any.

        Args:
            gone: The erased and expired periods of private series.
            numbers: The numbers of those series in the table `private`.
        """
        execute, count = self._database.execute, 0
        new_periods = set[tuple[int, int]]()
        applied = dict(execute("SELECT series, periods FROM applied_erasures"))
        overlapping = """DELETE FROM unusable WHERE id IN (SELECT message FROM unusable_series
            WHERE twin = ? AND name = ? AND last_us >= ? AND first_us <= ?)"""
        for series, ranges in gone.items():
            periods = {(span[0], span[-1]) for span in ranges}
            count += sum(execute(overlapping, (*series, *period)).rowcount for period in periods)
            earlier = {*map(tuple, json.loads(applied.get(numbers[series], "[]")))}
            if periods != earlier:
                new_periods |= periods - earlier
                put = "INSERT OR REPLACE INTO applied_erasures VALUES (?, ?)"
                execute(put, (numbers[series], json.dumps(sorted(periods))))
        unknown = "DELETE FROM unusable WHERE NOT has_series AND time_us BETWEEN ? AND ?"
        return count + sum(execute(unknown, period).rowcount for period in new_periods)


def _stored_series(twin: str, name: str) -> Series:
    row = Reading(twin, name, 0, 0).row()
    return row.twin, row.name
