"""Opens xlsx spreadsheets.

calamine reads the cells. It allocates a sheet's whole rectangle, copies a shared text into every
cell that uses it, returns errors as empty cells, and hides number formats. So a scan of the XML
comes first.
"""

import re
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import date, time, timedelta
from functools import lru_cache, partial
from itertools import chain, dropwhile, islice
from pathlib import Path, PurePosixPath
from typing import Any, Final
from xml.parsers import expat

from twinledger.exchange.packages import UNPACKED_BYTES_ALLOWED, open_zip, refuse_xml_entities
from twinledger.exchange.tables import number_formats
from twinledger.exchange.tables.header import HEAD_ROWS, find_heading
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import (
    BLOCK_CELLS,
    CELL_CHARACTERS_MAX,
    Block,
    Table,
    argument,
    check_width,
    folded,
    listed,
    quoted,
)
from twinledger.files.extras import needing_extra
from twinledger.ledger.errors import Code, LedgerError

CELLS_MAX: Final = 12_000_000
"""Of the rectangle from A1 to the last cell with a value."""
_SPARSE_CELLS_MAX: Final = 2_000_000
_SPARSENESS_MAX: Final = 100
_STYLES_MAX: Final = 65_536
_UNCALCULATED: Final = "#UNCALCULATED!"
_REFERENCE: Final = re.compile(r"([A-Za-z]{1,7})(\d{1,9})", re.ASCII)
_EXACT_MAX: Final = 2**53


@dataclass(slots=True)
class _Part:
    """What the scan of one XML file in the package shows."""

    rows: int = 0
    columns: int = 0
    cells: int = 0
    characters: int = 0
    merged: dict[int, dict[int, int]] = field(default_factory=dict)
    """The last row of each cell that spans several, by its first row from 1 and column from 0."""
    texts: dict[int, dict[int, str]] = field(default_factory=dict)
    """What errors and padded codes show, by row and column likewise."""
    percentages: set[int] = field(default_factory=set)
    """The columns that have some."""


class _Scan:
    """Scans the XML files of a package. Shared texts and styles must come before the sheets."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._lengths: list[int] = []
        self._part = _Part()
        self._row = self._column = 0
        self._type = self._text = ""
        self._has_formula = False
        self._formats = dict(number_formats.PERCENTAGES)
        self._styles = 0
        self._style = ""
        self._code_styles: dict[str, str] = {}
        self._percent_styles: set[str] = set()
        self.sheet_ids: dict[str, str] = {}
        self.targets: dict[str, str] = {}

    def of(self, package: zipfile.ZipFile, member: zipfile.ZipInfo) -> _Part:
        self._part, self._row = _Part(), 0
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartElementHandler, parser.EndElementHandler = self._start, self._end
        parser.CharacterDataHandler = self._characters
        parser.StartDoctypeDeclHandler = self._refuse_entities
        try:
            with package.open(member) as stream:
                while piece := stream.read(2**20):
                    parser.Parse(piece, False)
            parser.Parse(b"", True)
        except (expat.ExpatError, ValueError, LookupError) as error:
            detail = f"{self._name} is damaged in {quoted(member.filename)}: {quoted(str(error))}"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None
        return self._part

    def _refuse_entities(self, *_: object) -> None:
        raise LedgerError(
            Code.FILE_UNREADABLE, f"{self._name} defines XML entities; none are allowed"
        )

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        match tag.rpartition(":")[2]:
            case "c":
                self._type, self._text, self._has_formula = attributes.get("t", ""), "", False
                self._column += 1
                self._style = attributes.get("s", "0")
                if reference := attributes.get("r"):
                    self._locate(reference)
            case "v" | "is" | "si":
                self._text = ""
            case "f":
                self._has_formula, self._text = True, ""
            case "row":
                self._row, self._column = int(attributes.get("r", self._row + 1)), 0
            case "sst" if int(attributes.get("uniqueCount", 0)) > CELLS_MAX:
                raise self._too_large(f"declares more than the limit of {CELLS_MAX:,} texts")
            case "mergeCell":
                self._add_merged(*attributes.get("ref", "").partition(":")[::2])
            case element:
                self._start_outside_sheet(element, attributes)

    def _start_outside_sheet(self, element: str, attributes: dict[str, str]) -> None:
        match element:
            case "numFmt" | "cellXfs" | "xf":
                self._add_style(element, attributes)
            case "sheet":
                ids = (value for key, value in attributes.items() if key.endswith(":id"))
                self.sheet_ids[attributes.get("name", "")] = next(ids, "")
            case "Relationship" if attributes.get("Type", "").endswith("sheet"):
                self.targets[attributes.get("Id", "")] = _base_name(attributes.get("Target", ""))

    def _add_merged(self, first: str, last: str) -> None:
        self._locate(last or first)
        last_row = self._row
        self._locate(first)
        if last_row > self._row:
            self._part.merged.setdefault(self._row, {})[self._column - 1] = last_row

    def _add_style(self, element: str, attributes: dict[str, str]) -> None:
        format_id = attributes.get("numFmtId", "")
        if element == "numFmt":
            text = attributes.get("formatCode", "")[: number_formats.FORMAT_CHARACTERS_MAX]
            self._formats.setdefault(format_id, text)
        elif element == "cellXfs":  # the styles before it are not those of cells
            self._styles, self._code_styles, self._percent_styles = 0, {}, set()
        elif self._styles < _STYLES_MAX:
            text = self._formats.get(format_id, "")
            if number_formats.is_code(text):
                self._code_styles[str(self._styles)] = text
            elif number_formats.is_percentage(text):
                self._percent_styles.add(str(self._styles))
            self._styles += 1

    def _locate(self, reference: str) -> None:
        if not (match := _REFERENCE.fullmatch(reference)):
            raise ValueError(reference)
        self._column, self._row = _column_number(match[1]), int(match[2])

    def _characters(self, text: str) -> None:
        self._text += text
        if len(self._text) > CELL_CHARACTERS_MAX:
            raise self._too_large(
                f"has a cell beyond the limit of {CELL_CHARACTERS_MAX:,} characters"
            )

    def _end(self, tag: str) -> None:
        match tag.rpartition(":")[2]:
            case "v" | "is":
                self._add_cell()
            case "c" if self._has_formula:  # a program wrote it, and no spreadsheet saved it since
                self._type, self._text = "e", _UNCALCULATED
                self._add_cell()
            case "si":
                self._lengths.append(len(self._text))
                if len(self._lengths) > CELLS_MAX:
                    raise self._too_large(f"has more than the limit of {CELLS_MAX:,} texts")
            case _ if tag.endswith(("t", "r", "rPr", "rPh")):  # the runs of one text
                return
        self._text = ""

    def _add_cell(self) -> None:
        part, text = self._part, self._text.strip()
        if not text and self._type not in ("s", "str", "inlineStr"):
            return
        self._has_formula = False
        part.cells += 1
        part.rows, part.columns = max(part.rows, self._row), max(part.columns, self._column)
        if self._type == "s":
            part.characters += self._lengths[int(text or 0)]
        elif self._type == "e":
            part.texts.setdefault(self._row, {})[self._column - 1] = text
        elif self._style in self._percent_styles and self._type in ("", "n"):
            part.percentages.add(self._column - 1)
        elif self._style in self._code_styles and self._type in ("", "n") and text.isdecimal():
            code = number_formats.code_text(text, self._code_styles[self._style])
            part.texts.setdefault(self._row, {})[self._column - 1] = code
            part.characters += len(code)
        if max(part.cells, part.rows * part.columns) > CELLS_MAX:
            raise self._too_large(
                f"has a sheet of {part.rows:,} rows and {part.columns:,} columns; the limit is"
                f" {CELLS_MAX:,} cells, empty ones included"
            )
        if part.characters > UNPACKED_BYTES_ALLOWED:
            raise self._too_large(f"has more than {UNPACKED_BYTES_ALLOWED >> 20} MiB of text")

    def _too_large(self, words: str) -> LedgerError:
        return LedgerError(Code.FILE_TOO_LARGE, f"{self._name} {words}")


@lru_cache(maxsize=1024)
def _column_number(letters: str) -> int:
    return sum(26**power * (ord(it) - 64) for power, it in enumerate(reversed(letters.upper())))


def _base_name(member: str) -> str:
    return PurePosixPath(member.replace("\\", "/")).name.lower()


def _scanned_sheets(path: Path, name: str) -> dict[str, _Part]:
    """Returns what the scan shows of each sheet, by its name."""
    scan = _Scan(name)
    with open_zip(path, name) as package:
        refuse_xml_entities(package, name)
        members = package.infolist()
        names = [_base_name(each.filename) for each in members]
        if "workbook.xml" not in names or {"workbook.bin", "content.xml"} & set(names):
            detail = f"{name} is a zip file, but no xlsx spreadsheet; save the table as xlsx or CSV"
            raise LedgerError(Code.FILE_UNREADABLE, detail)
        for wanted in ("workbook.xml", "workbook.xml.rels", "sharedstrings.xml", "styles.xml"):
            for member in (it for it in members if _base_name(it.filename) == wanted):
                scan.of(package, member)
        targets = set(scan.targets.values())
        sheets = [each for each in zip(names, members, strict=True) if each[0] in targets]
        parts: dict[str, _Part] = {}
        for base_name, member in sheets:
            part = scan.of(package, member)
            _check_size(name, part)
            # A chart sheet may have the file name of a worksheet, in another folder.
            parts[base_name] = max(part, parts.get(base_name, part), key=lambda it: it.cells)
    return {it: parts.get(scan.targets.get(key, ""), _Part()) for it, key in scan.sheet_ids.items()}


def _check_size(name: str, part: _Part) -> None:
    check_width(name, part.columns)
    if part.rows * part.columns > max(_SPARSE_CELLS_MAX, _SPARSENESS_MAX * part.cells):
        detail = (
            f"{name} spreads {part.cells:,} cells over {part.rows:,} rows and {part.columns:,}"
            f" columns; the limit for so empty a sheet is {_SPARSE_CELLS_MAX:,} cells"
        )
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


class _Sheet:
    """One sheet, in memory."""

    def __init__(self, path: Path, name: str, parts: dict[str, _Part], wanted: str | None) -> None:
        with needing_extra("exchange"):
            from python_calamine import CalamineWorkbook  # noqa: PLC0415

        self._file_name = name
        filled = [each for each, part in parts.items() if part.cells]
        self.name = _chosen(name, list(parts), filled, wanted)
        self.others = [each for each in filled if each != self.name]
        self.part = parts[self.name]
        with self._damage_reported(), path.open("rb") as file:
            book = CalamineWorkbook.from_filelike(file)
            self._cells = book.get_sheet_by_name(self.name) if self.part.cells else None

    def rows(self) -> Iterator[tuple[int, list[object]]]:
        if self._cells is None or self._cells.start is None:
            return
        margin: list[object] = [""] * self._cells.start[1]
        with self._damage_reported():
            rows = chain(self._cells.iter_rows(), iter(list, None))
            for number, cells in zip(range(1, self.part.rows + 1), rows, strict=False):
                row = margin + [_plain(each) for each in cells]
                row = (row + [""] * self.part.columns)[: self.part.columns]
                for column, text in self.part.texts.get(number, {}).items():
                    row[column] = text
                if any(each.strip() if isinstance(each, str) else True for each in row):
                    yield number, row

    @contextmanager
    def _damage_reported(self) -> Iterator[None]:
        from python_calamine import CalamineError  # noqa: PLC0415

        try:
            yield
        except BaseException as error:
            is_panic = type(error).__name__ == "PanicException"  # Rust's; it cannot be imported
            if not is_panic and not isinstance(error, CalamineError | ValueError | OverflowError):
                raise
            detail = f"{self._file_name} is damaged: {quoted(str(error))}"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None


def _plain(cell: object) -> object:
    # A spreadsheet has only doubles, and shows the whole ones as ints.
    is_whole = type(cell) is float and cell.is_integer() and abs(cell) <= _EXACT_MAX
    return int(cell) if is_whole and isinstance(cell, float) else cell


def _chosen(name: str, sheets: list[str], filled: list[str], wanted: str | None) -> str:
    if wanted is not None:
        matches = [it for it in sheets if it == wanted or folded(it) == folded(wanted)]
        if not matches:
            detail = f"{name} has no sheet {quoted(wanted)}; it has {listed(map(argument, sheets))}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return wanted if wanted in matches else matches[0]
    if len(filled) > 1:
        detail = f"{name} has the sheets {listed(map(argument, filled))}: add --sheet NAME"
        raise LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "sheet"})
    if not filled:
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} is empty")
    return filled[0]


def sheet_rows(path: Path, name: str, sheet: str | None) -> Iterator[tuple[int, list[object]]]:
    """Yields the number and the cells of each row that is not empty, all from column A on.

    An empty cell is "", a whole number an int, and an error its text, such as "#DIV/0!".

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE, FILE_AMBIGUOUS if several sheets have data and
            none is named, or BAD_REQUEST if the named one is missing.
    """
    yield from _Sheet(path, name, _scanned_sheets(path, name), sheet).rows()


def open_sheet(path: Path, name: str, mapping: TableMapping) -> Table:
    """Finds the sheet and its header, or raises as `sheet_rows` does."""
    return _table(_Sheet(path, name, _scanned_sheets(path, name), mapping.sheet), name, mapping)


class Workbook:
    """A file of which several sheets are read. It raises as `sheet_rows` does.

    Attributes:
        sheets: Their names.
    """

    def __init__(self, path: Path, name: str) -> None:
        parts = _scanned_sheets(path, name)
        self._name, self._sheet = name, partial(_Sheet, path, name, parts)
        self.sheets = list(parts)

    def rows(self, sheet: str) -> Iterator[tuple[int, list[object]]]:
        """Returns what `sheet_rows` does."""
        return self._sheet(sheet).rows()

    def table(self, sheet: str) -> Table:
        """Opens a sheet whose first row is its header."""
        name = f"{self._name}, sheet {argument(sheet)}"
        return _table(self._sheet(sheet), name, TableMapping(header_row=1))


def _table(sheet: _Sheet, name: str, mapping: TableMapping) -> Table:
    def rows(first_line: int) -> Iterator[tuple[int, list[Any]]]:
        for line, cells in dropwhile(lambda row: row[0] < first_line, sheet.rows()):
            yield (
                line,
                [_as_text(it) if isinstance(it, date | time | timedelta) else it for it in cells],
            )

    heading = find_heading(name, list(islice(rows(mapping.header_row or 0), HEAD_ROWS)), mapping)
    width = len(heading.header)

    def blocks() -> Iterator[Block]:
        rest = rows(heading.first_line)
        rest = _unmerged(rest, sheet.part, name) if sheet.part.merged else rest
        while some := list(islice(rest, BLOCK_CELLS // width)):
            yield Block.of(some, width)

    table = heading.table(name, blocks, [f"sheet {argument(sheet.name)}"])
    if sheet.others:
        table.notes.append(f"sheets left out: {listed(map(argument, sheet.others))}")
    if any(row >= heading.first_line for row in sheet.part.merged):
        table.notes.append("a cell that is merged over several rows counts for each of them")
    if columns := sorted(each for each in sheet.part.percentages if each < width):
        table.notes.append(f"percentages are fractions, 85 % is 0.85: {table.labels(columns)}")
    return table


def _unmerged(
    rows: Iterator[tuple[int, list[Any]]], part: _Part, name: str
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


def _as_text(cell: date | time | timedelta) -> str:
    if isinstance(cell, timedelta):
        minutes, seconds = divmod(round(abs(cell).total_seconds()), 60)
        return f"{'-' * (cell.days < 0)}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
    return cell.isoformat()
