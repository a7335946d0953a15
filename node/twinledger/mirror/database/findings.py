"""The findings of a check, and the comparison of expected and stored rows in bounded memory."""

import sqlite3
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from google.protobuf.message import DecodeError
from sqlalchemy import Table

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.database import schema
from twinledger.mirror.database.failures import is_database_failure, typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME
from twinledger.mirror.database.schema import Values

FINDINGS_IN_A_TABLE_MAX: Final = 20
_KEY_LENGTH_MAX: Final = 1_500
_STATE: Final = frozenset(
    table.name for table in (schema.records, schema.record_versions, *schema.STATE_TABLES)
)
_DIFFERENCES: Final = """
    SELECT name, key, sum(stored), count(*) FROM rows GROUP BY name, key
    HAVING count(*) != 2 OR sum(stored) != 1 OR min(digest) != max(digest)
        OR min(value) != max(value)
"""


@dataclass(frozen=True, slots=True)
class Finding:
    """Something in the database that differs from the ledger.

    Attributes:
        table: The table's name.
        key: The row's key, or its beginning, with spaces between the columns; empty for no row.
        problem: The rest of a sentence that begins with the row.
    """

    table: str
    key: str
    problem: str

    @property
    def in_state(self) -> bool:
        """Whether copying the state again repairs it."""
        return self.table in _STATE

    def __str__(self) -> str:
        return f"{self.table} {self.key}".rstrip() + f": {self.problem}"


class Findings:
    """Collects findings, and rows to be compared.

    Attributes:
        listed: The first findings of each table.
        counts: The number of all findings, by table.
    """

    def __init__(self, scratch: sqlite3.Connection) -> None:
        self.listed: list[Finding] = []
        self.counts: Counter[str] = Counter()
        self._scratch = scratch
        scratch.execute("CREATE TABLE rows (name, key, stored, digest, value)")

    def add(self, table: str, key: Values, problem: str) -> None:
        """Notes a finding."""
        self.counts[table] += 1
        if self.counts[table] <= FINDINGS_IN_A_TABLE_MAX:
            text = printable(_key_text(key), _KEY_LENGTH_MAX)
            self.listed.append(Finding(table, text, problem))

    @contextmanager
    def unless_unreadable(self, table: Table, key: Values) -> Iterator[None]:
        """Turns a failure to decode a row into a finding. SQLite takes any type in any column."""
        try:
            yield
        except (LedgerError, DecodeError, ValueError, TypeError, LookupError) as error:
            if is_database_failure(error):
                raise
            self.add(table.name, key, "is not readable")

    def note_rows(self, table: Table, rows: Iterable[Values], *, stored: bool) -> None:
        """Notes rows that are stored, or that should be."""
        self.note_rows_with_values(table, ((row, None) for row in rows), stored=stored)

    def note_rows_with_values(
        self, table: Table, rows: Iterable[tuple[Values, str | None]], *, stored: bool
    ) -> None:
        """Notes rows, each with a value that is compared too unless it is None."""
        name = table.name
        length = len(table.primary_key)
        entries = (
            (name, _key_text(row[:length]), stored, _digest(row), value and _digest(value))
            for row, value in rows
        )
        with typed_errors(SCRATCH_NAME):
            self._scratch.executemany("INSERT INTO rows VALUES (?, ?, ?, ?, ?)", entries)

    def compare(self, source: str) -> None:
        """Notes the differences among the rows noted so far, which it forgets."""
        with typed_errors(SCRATCH_NAME):
            for name, key, stored, count in self._scratch.execute(_DIFFERENCES):
                if stored == 0:
                    problem = f"is missing, though {source} have it"
                elif stored == count:
                    problem = f"is not in {source}"
                else:
                    problem = f"differs from {source}"
                self.add(name, (key,), problem)
            self._scratch.execute("DELETE FROM rows")


def _key_text(key: Values) -> str:
    return " ".join(
        [
            part.decode(errors="backslashreplace") if type(part) is bytes else str(part)
            for part in key
        ]
    )


def _digest(content: object) -> bytes:
    return sha256(ascii(content).encode()).digest()[:16]
