"""Lists, retries and discards what an outbox has set aside, whether or not its connector runs.

That is the readings which the ledger has rejected, and the messages which the connector could not
read. Each function raises as `read_status` does.
"""

import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from twinledger.client import PropertyValue
from twinledger.connectors import unusable
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.store import (
    RETRIED,
    RETRY_REJECTED,
    RETRY_UNCERTAIN,
    ROW,
    open_shared,
)
from twinledger.connectors.unusable import Unusable, code_named
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code, LedgerError

_PAGE_ROWS: Final = 100
_HAS_CODE: Final = "code = coalesce(:code, code)"

# ruff: noqa: S608 - statements are composed only of constants


@dataclass(frozen=True, slots=True)
class Rejection:
    """The rejected readings of one series, property or command that have the same code.

    Attributes:
        kind: What they are.
        twin: The twin's id.
        name: The series, property or command.
        count: How many there are.
        time_us: The time of the latest one; for an answer, the request's number.
        value: Its value.
        error: Why it was rejected.
    """

    kind: Kind
    twin: str
    name: str
    count: int
    time_us: int
    value: PropertyValue
    error: LedgerError


def _rejection(columns: Any) -> Rejection:
    kind, twin, name, count, time_us, raw, code, detail = columns
    error = LedgerError(code_named(code), detail)
    return Rejection(Kind(kind), twin, name, count, time_us, decode(raw), error)


def _keeps_messages(database: sqlite3.Connection) -> bool:
    """A file of an earlier release does so only once a connector has opened it."""
    return bool(database.execute("SELECT 1 FROM sqlite_master WHERE name = 'unusable'").fetchall())


def read_rejections(path: Path | str, count_max: int = 1000) -> list[Rejection]:
    """Returns an outbox's rejected readings, the latest first. Raises as `read_status` does."""
    query = """SELECT max(id), kind, twin, name, count(*), time_us, value, code, detail
        FROM rejected GROUP BY kind, twin, name, code ORDER BY max(id) DESC LIMIT ?"""
    with open_shared(Path(path)) as database:
        return [_rejection(row[1:]) for row in database.execute(query, (count_max,))]


def count_unusable(path: Path, count_max: int = 1000) -> list[tuple[str, int, LedgerError]]:
    """Returns the source, the number and the latest reason of unusable messages that are alike."""
    query = """SELECT max(id), source, count(*), code, detail FROM unusable
        GROUP BY source, code ORDER BY max(id) DESC LIMIT ?"""
    with open_shared(path) as database:
        groups = database.execute(query, (count_max,)) if _keeps_messages(database) else ()
        return [
            (source, count, LedgerError(code_named(code), detail))
            for _, source, count, code, detail in groups
        ]


def read_set_aside(path: Path | str, code: Code | None = None) -> Iterator[Rejection | Unusable]:
    """Yields each rejected reading of an outbox, and then each unusable message; the oldest first.

    With a `code`, only those that have it. Raises as `read_status` does.
    """
    with open_shared(Path(path)) as database:
        columns = "kind, twin, name, 1, time_us, value, code, detail"
        yield from map(_rejection, _in_pages(database, "rejected", columns, code))
        if _keeps_messages(database):
            messages = _in_pages(database, "unusable", unusable.COLUMNS, code)
            yield from map(unusable.message_of, messages)


def _in_pages(
    database: sqlite3.Connection, table: str, columns: str, code: Code | None
) -> Iterator[Any]:
    """Keeps no snapshot open for a slow caller, since that would hold up an erasure."""
    query = f"""SELECT id, {columns} FROM {table} WHERE id > :after AND {_HAS_CODE}
        ORDER BY id LIMIT {_PAGE_ROWS}"""
    after = 0
    while page := database.execute(query, {"after": after, "code": code}).fetchall():
        yield from (row[1:] for row in page)
        after = page[-1][0]


def request_retry(path: Path | str, *, uncertain: bool = False) -> int:
    """Has an outbox send its rejected readings again, when it runs; returns how many there are.

    It also reads its unusable messages again. Readings with READING_UNCERTAIN may be on the ledger
    already, so they need `uncertain`. Raises as `read_status` does.
    """
    query = f"SELECT count(*) FROM rejected WHERE {RETRIED} AND (? OR code != 'READING_UNCERTAIN')"
    with open_shared(Path(path)) as database, database:
        database.execute("BEGIN IMMEDIATE")
        (count,) = database.execute(query, (uncertain,)).fetchone()
        request = RETRY_UNCERTAIN if uncertain else RETRY_REJECTED
        database.execute("UPDATE state SET retry = retry | ?", (request,))
        if _keeps_messages(database):
            database.execute("UPDATE unusable SET is_due = 1")
        return int(count)


def discard_set_aside(path: Path | str, code: Code | None = None) -> tuple[int, int]:
    """Deletes an outbox's rejected readings and unusable messages for good; returns their numbers.

    With a `code`, only those that have it. Raises as `read_status` does.
    """
    chosen = {"code": code}
    totals = f"SELECT count(*), coalesce(sum(size), 0) FROM rejected WHERE {_HAS_CODE}"
    recount = """UPDATE state SET rejected = rejected - :count, discarded = discarded + :count,
        rejected_bytes = rejected_bytes - :size"""
    with open_shared(Path(path)) as database, database:
        execute = database.execute
        execute("BEGIN IMMEDIATE")
        # Their source may send them again, and they must not count as repeats then.
        rows = map(Row._make, execute(f"SELECT {ROW} FROM rejected WHERE {_HAS_CODE}", chosen))
        database.executemany("DELETE FROM seen WHERE digest = ?", ((row.digest,) for row in rows))
        readings, size = execute(totals, chosen).fetchone()
        execute(f"DELETE FROM rejected WHERE {_HAS_CODE}", chosen)
        execute(recount, {"count": readings, "size": size})
        if not _keeps_messages(database):
            return readings, 0
        return readings, execute(f"DELETE FROM unusable WHERE {_HAS_CODE}", chosen).rowcount
