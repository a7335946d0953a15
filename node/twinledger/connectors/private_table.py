"""The part of an outbox's file that says which readings are private, and for whom."""

import json
import sqlite3
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

from twinledger.client.internal.writing import Privacy
from twinledger.connectors.readings import Kind, Row
from twinledger.system.files.migration import Migration, Progress

Series: TypeAlias = tuple[str, str]
"""A twin's id and the name of one of its series."""

STAYS_PRIVATE: Final = Privacy(())
"""For the readers that the ledger has, or else for no other member than the twin's owner."""
IS_GONE: Final = """kind = 'sample' AND EXISTS (
    SELECT 1 FROM gone WHERE of_twin = twin AND of_name = name AND time_us BETWEEN first AND last
)"""
"""The condition for the rows that `PrivateTable.choose` has chosen."""


def _create(database: sqlite3.Connection, _progress: Progress) -> None:
    database.execute(
        "CREATE TABLE private (id INTEGER PRIMARY KEY, twin TEXT, name TEXT, spans TEXT)"
    )
    # A digest lets anybody test guesses of its reading, so an erasure must find it.
    database.execute("ALTER TABLE seen ADD COLUMN series INTEGER")
    database.execute("ALTER TABLE seen ADD COLUMN time_us INTEGER")


MIGRATION: Final = Migration("it notes which readings are private", _create, is_optional=True)


class _Span(NamedTuple):
    """The readers and the retention of a series' rows above an id."""

    after_id: int
    privacy: Privacy


class _Entry(NamedTuple):
    id: int
    spans: list[_Span]


class PrivateTable:
    """The private series of one file. Its methods that write run in a step of the store.

    Attributes:
        series: Its content. Any thread may look a series up.
        erased: The periods that were erased from the file since it was opened.
    """

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self.series: dict[Series, _Entry] = {}
        self.erased: dict[Series, list[range]] = {}

    def load(self) -> None:
        """Reads the table."""
        self.series = {
            (twin, name): _Entry(number, [_span(*span) for span in json.loads(spans)])
            for number, twin, name, spans in self._database.execute("SELECT * FROM private")
        }

    def privacy_of(self, row: Row) -> Privacy | None:
        """Returns the readers with which a row was queued; None unless it is private."""
        entry = self.series.get((row.twin, row.name)) if row.kind == Kind.SAMPLE else None
        return entry and next(privacy for after, privacy in reversed(entry.spans) if row.id > after)

    def note(self, series: Series, privacy: Privacy, after_id: int) -> None:
        """Notes the readers of the rows above `after_id`, or of all rows if the series is new."""
        if (entry := self.series.get(series)) is None:
            self._put(series, None, [_Span(0, privacy)])
        elif entry.spans[-1].privacy != privacy:
            (first_id,) = self._database.execute("SELECT min(id) FROM queue").fetchone()
            spans = [*entry.spans, _Span(after_id, privacy)]
            while first_id and len(spans) > 1 and spans[1].after_id < first_id:
                spans[:2] = [_Span(0, spans[1].privacy)]
            self._put(series, entry.id, spans)

    def note_seen(self, rows: Iterable[Row]) -> None:
        """Ties the digests of private rows to their series and times."""
        values = ((self.series[row.twin, row.name].id, row.time_us, row.digest) for row in rows)
        self._database.executemany(
            "UPDATE seen SET series = ?, time_us = ? WHERE digest = ?", values
        )

    def use_latest(self) -> None:
        """Gives all rows of a series its latest readers, so that a retry can mend wrong ones."""
        for series, entry in list(self.series.items()):
            if len(entry.spans) > 1:
                self._put(series, entry.id, [_Span(0, entry.spans[-1].privacy)])

    def _put(self, series: Series, number: int | None, spans: list[_Span]) -> None:
        text = json.dumps([(after, privacy.readers, privacy.keep_days) for after, privacy in spans])
        put = "INSERT OR REPLACE INTO private VALUES (?, ?, ?, ?)"
        cursor = self._database.execute(put, (number, *series, text))
        self.series[series] = _Entry(cursor.lastrowid or 0, spans)

    def choose(self, gone: Mapping[Series, Iterable[range]]) -> None:
        """Destroys the digests of the periods in `gone`, and lets `IS_GONE` find their rows."""
        execute = self._database.execute
        execute("DROP TABLE IF EXISTS gone")
        execute("CREATE TEMP TABLE gone (number INTEGER, of_twin TEXT, of_name TEXT, first, last)")
        periods = [
            (self.series[key].id, *key, period[0], period[-1])
            for key in gone
            for period in gone[key]
        ]
        self._database.executemany("INSERT INTO gone VALUES (?, ?, ?, ?, ?)", periods)
        execute("CREATE INDEX gone_numbers ON gone (number)")
        execute("CREATE INDEX gone_names ON gone (of_twin, of_name)")
        execute("""DELETE FROM seen WHERE EXISTS (
            SELECT 1 FROM gone WHERE number = series AND time_us BETWEEN first AND last
        )""")

    def prune(self) -> None:
        """Forgets the series of which the file has nothing, since a publisher can invent any."""
        query = """SELECT twin, name FROM private
            WHERE id NOT IN (SELECT series FROM seen WHERE series NOT NULL)
            EXCEPT SELECT twin, name FROM queue EXCEPT SELECT twin, name FROM rejected
            EXCEPT SELECT twin, name FROM unusable_series"""
        for series in self._database.execute(query).fetchall():
            self.erased.pop(series, None)
            number = self.series.pop(series).id
            self._database.execute("DELETE FROM private WHERE id = ?", (number,))
            self._database.execute("DELETE FROM applied_erasures WHERE series = ?", (number,))


def _span(after_id: int, readers: list[str], keep_days: int | None) -> _Span:
    return _Span(after_id, Privacy(tuple(readers), keep_days))
