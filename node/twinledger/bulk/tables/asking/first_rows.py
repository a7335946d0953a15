"""Adds a table's first rows to the questions about it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.questions import FileAmbiguous, FirstRows
from twinledger.bulk.tables.table import Table, first_block
from twinledger.bulk.tables.text.encodings import text_of, unicode_form
from twinledger.core.inputs.cells import written
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable

_ROWS: Final = 5
_LINES: Final = 10
_COLUMNS_MAX: Final = 200
_CELL_LENGTH_MAX: Final = 100
_LINE_LENGTH_MAX: Final = 200
_START_BYTES: Final = 2**18


@contextmanager
def showing_rows(table: Table) -> Iterator[None]:
    """Gives the questions that are raised within it the first rows of a table."""
    try:
        yield
    except FileAmbiguous as error:
        with suppress(LedgerError):
            block = first_block(table)
            rows = [*map(block.row, range(min(_ROWS, len(block.lines)))), *block.misfits[:_ROWS]]
            texts = sorted((line, _texts(cells)) for line, cells in rows)[:_ROWS]
            error.first_rows = FirstRows(table.name, _texts(table.header), texts, len(table.header))
        raise


@contextmanager
def showing_lines(path: Path, name: str, encoding: str | None) -> Iterator[None]:
    """Adds a text file's lines to questions that have no rows, from just above the first doubt."""
    try:
        yield
    except FileAmbiguous as error:
        if error.first_rows:
            raise
        with path.open("rb") as file:
            start = file.read(_START_BYTES)
        start = _as_utf8(start, unicode_form(path), encoding)
        if b"\0" not in start:
            headers = [
                answer.options.get("header_row") for q in error.questions for answer in q.answers
            ]
            headers += (question.line for question in error.questions)
            first = (
                min((header for header in headers if header and isinstance(header, int)), default=0)
                - 1
            )
            texts = (
                line.decode("utf-8-sig", "replace").expandtabs() for line in start.splitlines()
            )
            rows = (
                (line, [printable(text, _LINE_LENGTH_MAX)])
                for line, text in enumerate(texts, 1)
                if line >= first and text.strip()
            )
            if lines := [*islice(rows, _LINES)]:
                error.first_rows = FirstRows(name, (), lines)
        raise


def _as_utf8(start: bytes, form: str, given: str | None) -> bytes:
    """Converts the start of a file for display. Bytes that cannot be decoded are replaced."""
    if form == "utf-8" and b"\0" not in start:
        whole_lines = start if len(start) < _START_BYTES else start[: start.rfind(b"\n")]
        with suppress(LedgerError):
            return text_of(whole_lines, "", given, "")[0].encode(errors="replace")
    return start.decode(form, "replace").encode()


def _texts(cells: Sequence[Any]) -> list[str]:
    return [printable(written(cell), _CELL_LENGTH_MAX) for cell in cells[:_COLUMNS_MAX]]
