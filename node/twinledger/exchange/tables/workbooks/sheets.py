"""Opens spreadsheets, and chooses the sheet with the data.

calamine reads the cells of xlsx. It allocates a sheet's whole rectangle, copies a shared text into
every cell that uses it, returns errors as empty cells, and hides number formats. So a scan of the
XML comes first. The other formats are read by ``workbooks``.
"""

import re
import zipfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import date, datetime, time, timedelta
from functools import cached_property, lru_cache
from itertools import chain, dropwhile, islice
from pathlib import Path, PurePosixPath
from typing import Any, Final
from xml.parsers import expat

from twinledger.exchange.formats import Format, format_of
from twinledger.exchange.packages import UNPACKED_BYTES_ALLOWED, open_zip, refuse_xml_entities
from twinledger.exchange.questions import Doubts, FileAnswer
from twinledger.exchange.tables.headings.header import find_heading
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.relevance import holds_data, is_side_sheet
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
from twinledger.exchange.tables.text.wrappers import is_own_header, unwrapped
from twinledger.exchange.tables.workbooks import number_formats
from twinledger.exchange.tables.workbooks.grid import CELLS_MAX, UNCALCULATED, Grid
from twinledger.files.extras import needing_extra
from twinledger.ledger.errors import Code, LedgerError

_SPARSE_CELLS_MAX: Final = 2_000_000
_SPARSENESS_MAX: Final = 100
_STYLES_MAX: Final = 65_536
_ANSWERS_MAX: Final = 20
_REFERENCE: Final = re.compile(r"([A-Za-z]{1,7})(\d{1,9})", re.ASCII)
_EXACT_MAX: Final = 2**53


class _Scan:
    """Scans the XML files of a package. Shared texts and styles must come before the sheets."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._lengths: list[int] = []
        self._part = Grid()
        self._row = self._column = 0
        self._type = self._text = ""
        self._has_formula = False
        self._formats = dict(number_formats.BUILT_IN)
        self._styles = 0
        self._style = ""
        self._code_styles: dict[str, str] = {}
        self._percent_styles: set[str] = set()
        self._clock_styles: set[str] = set()
        self._has_cell_styles = False
        self.sheet_ids: dict[str, str] = {}
        self.targets: dict[str, str] = {}

    def of(self, package: zipfile.ZipFile, member: zipfile.ZipInfo) -> Grid:
        self._part, self._row = Grid(), 0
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
            if not self._has_cell_styles:  # later ones belong to conditional formats
                self._formats[format_id] = text
        elif element == "cellXfs":  # the styles before it are not those of cells
            self._styles, self._code_styles, self._percent_styles = 0, {}, set()
            self._clock_styles, self._has_cell_styles = set(), True
        elif self._styles < _STYLES_MAX:
            text = self._formats.get(format_id, "")
            if number_formats.is_code(text):
                self._code_styles[str(self._styles)] = text
            elif number_formats.is_percentage(text):
                self._percent_styles.add(str(self._styles))
            elif number_formats.is_clock(text):
                self._clock_styles.add(str(self._styles))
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
                self._type, self._text = "e", UNCALCULATED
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
        elif self._style in self._clock_styles and self._type in ("", "n"):
            self._add_duration(text)
        if max(part.cells, part.rows * part.columns) > CELLS_MAX:
            raise self._too_large(
                f"has a sheet of {part.rows:,} rows and {part.columns:,} columns; the limit is"
                f" {CELLS_MAX:,} cells, empty ones included"
            )
        if part.characters > UNPACKED_BYTES_ALLOWED:
            raise self._too_large(f"has more than {UNPACKED_BYTES_ALLOWED >> 20} MiB of text")

    def _add_duration(self, number: str) -> None:
        """Of 30 hours in the format h:mm, calamine would make a date in 1900."""
        with suppress(ValueError):
            if duration := number_formats.duration_of(float(number)):
                cells = self._part.texts.setdefault(self._row, {})
                cells[self._column - 1] = number_formats.time_text(duration)

    def _too_large(self, words: str) -> LedgerError:
        return LedgerError(Code.FILE_TOO_LARGE, f"{self._name} {words}")


@lru_cache(maxsize=1024)
def _column_number(letters: str) -> int:
    return sum(26**power * (ord(it) - 64) for power, it in enumerate(reversed(letters.upper())))


def _base_name(member: str) -> str:
    return PurePosixPath(member.replace("\\", "/")).name.lower()


def _scanned_sheets(path: Path, name: str) -> dict[str, Grid]:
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
        parts: dict[str, Grid] = {}
        for base_name, member in sheets:
            part = scan.of(package, member)
            _check_size(name, part)
            # A chart sheet may have the file name of a worksheet, in another folder.
            parts[base_name] = max(part, parts.get(base_name, part), key=lambda it: it.cells)
    return {it: parts.get(scan.targets.get(key, ""), Grid()) for it, key in scan.sheet_ids.items()}


def _check_size(name: str, part: Grid) -> None:
    check_width(name, part.columns)
    if part.rows * part.columns > max(_SPARSE_CELLS_MAX, _SPARSENESS_MAX * part.cells):
        detail = (
            f"{name} spreads {part.cells:,} cells over {part.rows:,} rows and {part.columns:,}"
            f" columns; the limit for so empty a sheet is {_SPARSE_CELLS_MAX:,} cells"
        )
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


def _sheets_of(path: Path, name: str, encoding: str | None) -> dict[str, Grid]:
    form = format_of(path, name)
    if form is Format.XLSX:
        return _scanned_sheets(path, name)
    from twinledger.exchange.tables.workbooks import html_tables, xls, xml_sheets  # noqa: PLC0415

    if form in (Format.XLS, Format.HTML):
        return (xls.read_xls if form is Format.XLS else html_tables.read_html)(path, name, encoding)
    if form is Format.ODS:
        with open_zip(path, name) as package, package.open("content.xml") as stream:
            if _is_encrypted(package):
                detail = f"{name} is protected by a password; save it without one"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            return xml_sheets.OpenDocument(name).read(stream)
    reader = (
        xml_sheets.ExcelXml(name) if form is Format.EXCEL_XML else xml_sheets.OpenDocument(name)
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
        self._path, self._name = path, name
        self.sheets = _sheets_of(path, name, encoding)
        self.filled = [each for each, part in self.sheets.items() if part.cells]
        self._loaded: dict[str, Any] = {}

    def table(self, sheet: str) -> Table:
        """Opens a sheet whose first row is its header."""
        name = f"{self._name}, sheet {argument(sheet)}"
        return _table(self, sheet, name, TableMapping(header_row=1))

    def chosen(self, wanted: str | None, candidates: list[str]) -> str:
        """Returns the sheet that its user names, or else the only candidate."""
        if wanted is not None:
            matches = [it for it in self.sheets if it == wanted or folded(it) == folded(wanted)]
            if not matches:
                sheets = listed(map(argument, self.sheets))
                detail = f"{self._name} has no sheet {quoted(wanted)}; it has {sheets}"
                raise LedgerError(Code.BAD_REQUEST, detail)
            return wanted if wanted in matches else matches[0]
        if not candidates:
            raise LedgerError(Code.FILE_UNREADABLE, f"{self._name} is empty")
        if len(candidates) == 1:
            return candidates[0]
        likely = sorted(candidates, key=lambda it: -self.sheets[it].cells)[:_ANSWERS_MAX]
        doubts = Doubts(self._name)
        doubts.add(
            f"it has the sheets {listed(map(argument, self.filled))}: add --sheet NAME",
            "sheet",
            answers=[
                FileAnswer(f"only {quoted(it)}, with {self.sheets[it].rows:,} rows", {"sheet": it})
                for it in likely
            ],
        )
        raise doubts.error()

    def with_data(self, mapping: TableMapping) -> list[str]:
        """Returns the sheets that hold data, and do not merely describe it."""
        sheets = [it for it in self.filled if holds_data((r for _, r in self.rows(it)), mapping)]
        most = max((self.sheets[it].rows for it in sheets if not is_side_sheet(it)), default=0)
        return [it for it in sheets if not is_side_sheet(it) or self.sheets[it].rows >= most]

    def rows(self, sheet: str) -> Iterator[tuple[int, list[object]]]:
        """Yields what `sheet_rows` does."""
        part = self.sheets[sheet]
        rows = sorted(part.values.items()) if part.values or not part.cells else self._xlsx(sheet)
        for number, cells in rows:
            row = ([_plain(each) for each in cells] + [""] * part.columns)[: part.columns]
            for column, text in part.texts.get(number, {}).items():
                row[column] = text
            if any(each.strip() if isinstance(each, str) else True for each in row):
                yield number, row

    @cached_property
    def _calamine(self) -> Any:
        with needing_extra("exchange"):
            from python_calamine import CalamineWorkbook  # noqa: PLC0415

        with self._damage_reported(), self._path.open("rb") as file:
            return CalamineWorkbook.from_filelike(file)

    def _xlsx(self, sheet: str) -> Iterator[tuple[int, list[object]]]:
        book = self._calamine
        with self._damage_reported():
            if sheet not in self._loaded:
                self._loaded.clear()  # one sheet at a time is in memory
                self._loaded[sheet] = book.get_sheet_by_name(sheet)
            if (cells := self._loaded[sheet]).start is not None:
                margin: list[object] = [""] * cells.start[1]
                rows = (margin + each for each in chain(cells.iter_rows(), iter(list, None)))
                yield from enumerate(islice(rows, self.sheets[sheet].rows), 1)

    @contextmanager
    def _damage_reported(self) -> Iterator[None]:
        from python_calamine import CalamineError  # noqa: PLC0415

        try:
            yield
        except BaseException as error:
            is_panic = type(error).__name__ == "PanicException"  # Rust's; it cannot be imported
            if not is_panic and not isinstance(error, CalamineError | ValueError | OverflowError):
                raise
            detail = f"{self._name} is damaged: {quoted(str(error))}"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None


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


def open_sheet(path: Path, name: str, mapping: TableMapping) -> Table:
    """Finds the sheet and its header, or raises as `sheet_rows` does."""
    book = Workbook(path, name, mapping.encoding)
    is_open = mapping.sheet is None and len(book.filled) > 1
    candidates = book.with_data(mapping) if is_open else []
    if not book.filled and format_of(path, name) is Format.HTML:
        detail = f"{name} is not CSV but an HTML page without a table; download the data again"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    return _table(book, book.chosen(mapping.sheet, candidates or book.filled), name, mapping)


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
        for line, cells in dropwhile(lambda row: row[0] < first_line, book.rows(sheet)):
            yield line, [as_text[type(it)](it) if type(it) in as_text else it for it in cells]

    heading = find_heading(name, rows(0), mapping)
    width = len(heading.header)

    def blocks() -> Iterator[Block]:
        rest = rows(heading.first_line)
        rest = _unmerged(rest, part, name) if part.merged else rest
        while some := list(islice(rest, BLOCK_CELLS // width)):
            yield Block.of(some, width)

    table = heading.table(name, blocks, [f"sheet {argument(sheet)}"])
    if others := [each for each in book.filled if each != sheet]:
        table.notes.append(f"sheets left out: {listed(map(argument, others))}")
    if any(row >= heading.first_line for row in part.merged):
        table.notes.append("a cell that is merged over several rows counts for each of them")
    if columns := sorted(each for each in part.percentages if each < width):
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
