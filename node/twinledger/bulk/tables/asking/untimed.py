"""Asks whether a table without times is a register, instead of asking about its samples."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

from twinledger.bulk.questions import FileAmbiguous, FileAnswer, FileQuestion, ambiguity
from twinledger.bulk.records import Position
from twinledger.bulk.tables.asking.first_rows import showing_rows
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Table, first_block
from twinledger.bulk.tables.time_headers import names_time
from twinledger.core.inputs.cells import Kind, kind_of, written
from twinledger.core.inputs.dates import looks_like_time
from twinledger.core.ledger.errors import LedgerError

_OF_ANY_TABLE: Final = frozenset({"sheet", "encoding", "separator", "decimal", "header_row"})
_ANSWERS_MAX: Final = 4
_LAST_ROWS: Final = 20


@contextmanager
def asking_for_names(
    open_table: Callable[[TableMapping], Table], mapping: TableMapping
) -> Iterator[None]:
    """Replaces questions about the header or the times, unless an option speaks for samples."""
    try:
        yield
    except FileAmbiguous as error:
        asked = {key for question in error.questions for key in question.options}
        if mapping.given().keys() <= _OF_ANY_TABLE and asked & {"header_row", "time"}:
            ask_for_names(open_table, mapping)
        raise


def ask_for_names(open_table: Callable[[TableMapping], Table], mapping: TableMapping) -> None:
    """Raises FILE_AMBIGUOUS if a table has no times, and columns that may name twins."""
    columns = []
    with suppress(LedgerError):
        table = open_table(replace(mapping, id="1"))
        columns = _columns_of_names(table)[:_ANSWERS_MAX]
    if columns:
        label = "each row is a twin, whose name is in the column"
        question = FileQuestion.of(
            Position(table.name),
            "there is no time column, so this may be a register of twins",
            "if so, add --id COL; for samples, add --twin NAME and --time COL",
            [
                FileAnswer(f"{label} {reference}", {"id": reference})
                for reference in map(table.reference, columns)
            ],
        )
        with showing_rows(table):
            raise ambiguity([question._replace(options=("id", "twin", "time"))]) from None


def _columns_of_names(table: Table) -> list[int]:
    """Returns the columns that are mostly different words; none if the table may have times."""
    block = first_block(table)
    last = (written(cell) for column in block.columns for cell in column[-_LAST_ROWS:])
    if any(map(names_time, table.header)) or 2 * sum(map(looks_like_time, last)) >= min(
        _LAST_ROWS, len(block.lines)
    ):
        return []
    words = (
        {cell for cell in cells if cell and kind_of(cell) is Kind.WORD} for cells in block.columns
    )
    return [
        i for i, word in enumerate(words) if 2 * len(word) > len(block.lines) + len(block.misfits)
    ]
