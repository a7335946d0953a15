"""Opens spreadsheets, and chooses the sheet with the data."""

import zipfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from itertools import dropwhile, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.bulk.file_kinds import FileKind, kind_of_file
from twinledger.bulk.packages import UNPACKED_BYTES_ALLOWED, open_zip
from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.headings.body import headed_table
from twinledger.bulk.tables.headings.column_groups import TAIL_ROWS
from twinledger.bulk.tables.headings.header import find_heading
from twinledger.bulk.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.bulk.tables.relevance import holds_data, is_side_sheet
from twinledger.bulk.tables.table import (
    BLOCK_CELLS,
    Block,
    Table,
    argument,
    folded,
    listed,
    quoted,
)
from twinledger.bulk.tables.text.wrappers import is_own_header, unwrapped
from twinledger.bulk.tables.workbooks import number_formats
from twinledger.bulk.tables.workbooks.grid import Grid
from twinledger.bulk.tables.workbooks.xlsx import XlsxCells, scanned_sheets
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError

if TYPE_CHECKING:
    from twinledger.bulk.tables.workbooks import html_tables, xls, xml_sheets
else:
    html_tables = deferred("twinledger.bulk.tables.workbooks.html_tables")
    xls = deferred("twinledger.bulk.tables.workbooks.xls")
    xml_sheets = deferred("twinledger.bulk.tables.workbooks.xml_sheets")

_ANSWERS_MAX: Final = 20
_EXACT_MAX: Final = 2**53


def _sheets_of(path: Path, name: str, encoding: str | None) -> dict[str, Grid]:
    form = kind_of_file(path, name)
    if form is FileKind.XLSX:
        return scanned_sheets(path, name)
    if form in (FileKind.XLS, FileKind.HTML):
        return (xls.read_xls if form is FileKind.XLS else html_tables.read_html)(
            path, name, encoding
        )
    if form is FileKind.ODS:
        with open_zip(path, name) as package, package.open("content.xml") as stream:
            if _is_encrypted(package):
                detail = f"{name} is protected by a password; save it without one"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            return xml_sheets.OpenDocument(name).read(stream)
    reader = (
        xml_sheets.ExcelXml(name) if form is FileKind.EXCEL_XML else xml_sheets.OpenDocument(name)
    )
    with path.open("rb") as file:
        return reader.read(file)


def _is_encrypted(ods: zipfile.ZipFile) -> bool:
    with suppress(KeyError), ods.open("META-INF/manifest.xml") as stream:
        return b"encryption-data" in stream.read(2**20)
    return False


class Workbook:
    """A spreadsheet. It raises as `sheet_rows` does.

    Attributes:
        sheets: What is known of each sheet, by its name.
        filled: The names of those that have cells.
    """

    def __init__(self, path: Path, name: str, encoding: str | None = None) -> None:
        self._name = name
        self._xlsx = XlsxCells(path, name)
        self.sheets = _sheets_of(path, name, encoding)
        self.filled = [name for name, part in self.sheets.items() if part.cells]

    def table(self, sheet: str, mapping: TableMapping | None = None) -> Table:
        """Opens a sheet. Without options, its first row is its header."""
        name = f"{self._name}, sheet {argument(sheet)}"
        return _table(self, sheet, name, mapping or TableMapping(header_row=1))

    def chosen(self, wanted: str | None, candidates: list[str], *, offers_all: bool = False) -> str:
        """Returns the sheet that its user names, or else the only candidate."""
        if wanted is not None:
            matches = [
                sheet for sheet in self.sheets if sheet == wanted or folded(sheet) == folded(wanted)
            ]
            if not matches:
                sheets = listed(map(argument, self.sheets))
                detail = f"{self._name} has no sheet {quoted(wanted)}; it has {sheets}"
                raise LedgerError(Code.BAD_REQUEST, detail)
            return wanted if wanted in matches else matches[0]
        if not candidates:
            raise LedgerError(Code.FILE_UNREADABLE, f"{self._name} is empty")
        if len(candidates) == 1:
            return candidates[0]
        likely = sorted(candidates, key=lambda name: -self.sheets[name].cells)[:_ANSWERS_MAX]
        all_sheets_answer = FileAnswer("all sheets with data", {"sheet": ALL_SHEETS}, is_safe=True)
        advice = "--sheet '*' for all with data, or " * offers_all + "--sheet NAME"
        doubts = Doubts(self._name)
        doubts.add(
            f"it has the sheets {listed(map(argument, self.filled))}: add {advice}",
            "sheet",
            answers=[all_sheets_answer] * offers_all
            + [
                FileAnswer(
                    f"only {quoted(name)}, with {self.sheets[name].rows:,} rows", {"sheet": name}
                )
                for name in likely
            ],
        )
        raise doubts.error()

    def with_data(self, mapping: TableMapping) -> list[str]:
        """Returns the sheets that hold data, and do not merely describe it."""
        sheets = [
            name for name in self.filled if holds_data((r for _, r in self.rows(name)), mapping)
        ]
        most = max(
            (self.sheets[sheet].rows for sheet in sheets if not is_side_sheet(sheet)), default=0
        )
        return [
            sheet for sheet in sheets if not is_side_sheet(sheet) or self.sheets[sheet].rows >= most
        ]

    def possible_registers(self, mapping: TableMapping) -> list[str]:
        """Returns the sheets that may prove to hold data once --id is given."""
        is_open = not (mapping.id or mapping.source_column or mapping.only_for("samples"))
        return [name for name in self.filled if is_open and not is_side_sheet(name)]

    def rows(self, sheet: str, first_line: int = 0) -> Iterator[tuple[int, list[object]]]:
        """Yields what `sheet_rows` does."""
        part = self.sheets[sheet]
        is_held = part.values or not part.cells
        rows = sorted(part.values.items()) if is_held else self._xlsx.rows(sheet, part.rows)
        for number, cells in dropwhile(lambda row: row[0] < first_line, rows):
            row = ([_plain(cell) for cell in cells] + [""] * part.columns)[: part.columns]
            for column, text in part.texts.get(number, {}).items():
                row[column] = text
            if any(cell.strip() if isinstance(cell, str) else True for cell in row):
                yield number, row


def _plain(cell: object) -> object:
    # A spreadsheet has only doubles, and shows the whole ones as ints.
    is_whole = type(cell) is float and cell.is_integer() and abs(cell) <= _EXACT_MAX
    return int(cell) if is_whole and isinstance(cell, float) else cell


def sheet_rows(path: Path, name: str, sheet: str | None) -> Iterator[tuple[int, list[object]]]:
    """Yields the number and the cells of each row that is not empty, all from column A on.

    An empty cell is "", a whole number an int, and an error its text, such as "#DIV/0!".

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE, FILE_AMBIGUOUS if several sheets have data and
            none is named, or BAD_REQUEST if the named one is missing.
    """
    book = Workbook(path, name)
    yield from book.rows(book.chosen(sheet, book.filled))


def open_sheet(path: Path, name: str, mapping: TableMapping, *, offers_all: bool = False) -> Table:
    """Finds the sheet and its header, or raises as `sheet_rows` does."""
    book = Workbook(path, name, mapping.encoding)
    is_open = mapping.sheet is None and len(book.filled) > 1
    candidates = book.with_data(mapping) if is_open else []
    if not book.filled and kind_of_file(path, name) is FileKind.HTML:
        detail = f"{name} is not CSV but an HTML page without a table; download the data again"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    offers_all &= bool(candidates or book.possible_registers(mapping)[1:])
    sheet = book.chosen(mapping.sheet, candidates or book.filled, offers_all=offers_all)
    return _table(book, sheet, name, mapping)


def has_sheet_of_data(path: Path, name: str, mapping: TableMapping) -> bool:
    """Returns whether a spreadsheet holds data, or raises as `sheet_rows` does."""
    return bool(Workbook(path, name, mapping.encoding).with_data(mapping))


def _table(book: Workbook, sheet: str, name: str, mapping: TableMapping) -> Table:
    part = book.sheets[sheet]
    _, top = next(book.rows(sheet), (0, []))
    as_text: dict[type, Callable[[Any], str]] = (
        {} if is_own_header(",".join(map(str, top))) else {str: unwrapped}
    )
    as_text |= dict.fromkeys((date, datetime, time, timedelta), number_formats.time_text)

    def rows(first_line: int) -> Iterator[tuple[int, list[Any]]]:
        for line, cells in book.rows(sheet, first_line):
            yield (
                line,
                [as_text[type(cell)](cell) if type(cell) in as_text else cell for cell in cells],
            )

    heading = find_heading(name, rows(0), mapping)
    width = len(heading.header)

    def blocks() -> Iterator[Block]:
        rest = rows(heading.first_line)
        rest = _unmerged(rest, part, name) if part.merged else rest
        while some := list(islice(rest, BLOCK_CELLS // width)):
            yield Block.of(some, width)

    remarks = ["encoding CP1252"] if part.is_encoding_assumed else []
    is_alone = mapping.sheet != ALL_SHEETS
    if is_alone:
        remarks.append(f"sheet {argument(sheet)}")
    table = headed_table(heading, name, blocks, remarks, [*rows(part.rows - TAIL_ROWS)])
    table.sheet, table.is_encoding_assumed = sheet, part.is_encoding_assumed
    if is_alone and (others := [name for name in book.filled if name != sheet]):
        table.notes.append(f"sheets left out: {listed(map(argument, others))}")
    if any(row >= heading.first_line for row in part.merged):
        table.notes.append("a cell that is merged over several rows counts for each of them")
    if columns := sorted(percentage for percentage in part.percentages if percentage < width):
        table.notes.append(f"percentages are fractions, 85 % is 0.85: {table.labels(columns)}")
    return table


def _unmerged(
    rows: Iterator[tuple[int, list[Any]]], part: Grid, name: str
) -> Iterator[tuple[int, list[Any]]]:
    """Copies each merged cell into the further rows that it spans."""
    spans: dict[int, tuple[int, Any]] = {}
    characters = 0
    for line, cells in rows:
        spans = {column: span for column, span in spans.items() if span[0] >= line}
        for column, (_, cell) in spans.items():
            cells[column] = cell
            characters += len(str(cell))
        if characters > UNPACKED_BYTES_ALLOWED:
            detail = f"{name} has more than {UNPACKED_BYTES_ALLOWED >> 20} MiB in merged cells"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        for column, last in part.merged.get(line, {}).items():
            if column < len(cells):
                spans[column] = last, cells[column]
        yield line, cells
