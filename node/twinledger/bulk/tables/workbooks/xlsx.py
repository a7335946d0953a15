"""Reads xlsx with calamine, after a scan of its XML.

calamine allocates a sheet's whole rectangle, copies a shared text into every cell that uses it,
returns errors as empty cells, and hides number formats. The scan checks the limits, and finds
what would be lost.
"""

import re
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property, lru_cache
from itertools import chain, islice, repeat
from pathlib import Path, PurePosixPath
from typing import Any, Final
from xml.parsers import expat

from twinledger.bulk.packages import UNPACKED_BYTES_ALLOWED, open_zip, refuse_xml_entities
from twinledger.bulk.tables.table import (
    CELL_CHARACTERS_MAX,
    check_width,
    quoted,
)
from twinledger.bulk.tables.workbooks import number_formats
from twinledger.bulk.tables.workbooks.grid import CELLS_MAX, UNCALCULATED, Grid
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.extras import needing_extra

_SPARSE_CELLS_MAX: Final = 2_000_000
_SPARSENESS_MAX: Final = 100
_STYLES_MAX: Final = 65_536
_REFERENCE: Final = re.compile(r"([A-Za-z]{1,7})(\d{1,9})", re.ASCII)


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
        self._part = Grid()
        self._row = 0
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
                self._type = attributes.get("t", "")
                self._text = ""
                self._has_formula = False
                self._column += 1
                self._style = attributes.get("s", "0")
                if reference := attributes.get("r"):
                    self._locate(reference)
            case "v" | "is" | "si":
                self._text = ""
            case "f":
                self._has_formula, self._text = True, ""
            case "row":
                self._row = int(attributes.get("r", self._row + 1))
                self._column = 0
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
            self._clock_styles = set()
            self._has_cell_styles = True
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
        part = self._part
        text = self._text.strip()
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
    return sum(
        26**power * (ord(letter) - 64) for power, letter in enumerate(reversed(letters.upper()))
    )


def _base_name(member: str) -> str:
    return PurePosixPath(member.replace("\\", "/")).name.lower()


def scanned_sheets(path: Path, name: str) -> dict[str, Grid]:
    """Returns what the scan shows of each sheet, by its name."""
    scan = _Scan(name)
    with open_zip(path, name) as package:
        refuse_xml_entities(package, name)
        members = package.infolist()
        names = [_base_name(member.filename) for member in members]
        if "workbook.xml" not in names or {"workbook.bin", "content.xml"} & set(names):
            detail = f"{name} is a zip file, but no xlsx spreadsheet; save the table as xlsx or CSV"
            raise LedgerError(Code.FILE_UNREADABLE, detail)
        for wanted in ("workbook.xml", "workbook.xml.rels", "sharedstrings.xml", "styles.xml"):
            for member in (member for member in members if _base_name(member.filename) == wanted):
                scan.of(package, member)
        targets = set(scan.targets.values())
        sheets = [pair for pair in zip(names, members, strict=True) if pair[0] in targets]
        parts: dict[str, Grid] = {}
        for base_name, member in sheets:
            part = scan.of(package, member)
            _check_size(name, part)
            # A chart sheet may have the file name of a worksheet, in another folder.
            parts[base_name] = max(part, parts.get(base_name, part), key=lambda grid: grid.cells)
    return {
        name: parts.get(scan.targets.get(key, ""), Grid()) for name, key in scan.sheet_ids.items()
    }


def _check_size(name: str, part: Grid) -> None:
    check_width(name, part.columns)
    if part.rows * part.columns > max(_SPARSE_CELLS_MAX, _SPARSENESS_MAX * part.cells):
        detail = (
            f"{name} spreads {part.cells:,} cells over {part.rows:,} rows and {part.columns:,}"
            f" columns; the limit for so empty a sheet is {_SPARSE_CELLS_MAX:,} cells"
        )
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


class XlsxCells:
    """The cells of a file that `scanned_sheets` has accepted. It is opened on first use."""

    def __init__(self, path: Path, name: str) -> None:
        self._path, self._name = path, name
        self._loaded: dict[str, Any] = {}

    @cached_property
    def _calamine(self) -> Any:
        with needing_extra("exchange"):
            from python_calamine import CalamineWorkbook  # noqa: PLC0415

        with self._damage_reported(), self._path.open("rb") as file:
            return CalamineWorkbook.from_filelike(file)

    def rows(self, sheet: str, count: int) -> Iterator[tuple[int, list[object]]]:
        """Yields the number and the cells of a sheet's first rows."""
        book = self._calamine
        with self._damage_reported():
            if sheet not in self._loaded:
                self._loaded.clear()  # one sheet at a time is in memory
                self._loaded[sheet] = book.get_sheet_by_name(sheet, load_merged_cells=False)
            if (cells := self._loaded[sheet]).start is not None:
                margin: list[object] = [""] * cells.start[1]
                rows = ([*margin, *row] for row in chain(cells.iter_rows(), repeat(())))
                yield from enumerate(islice(rows, count), 1)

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
