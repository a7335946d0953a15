"""Reads OpenDocument's ods and fods, and Excel's XML of 2003, which portals often call xls."""

import re
from abc import ABC, abstractmethod
from datetime import datetime, timedelta
from typing import IO, Final
from xml.parsers import expat

from twinledger.bulk.tables.table import CELL_CHARACTERS_MAX, quoted
from twinledger.bulk.tables.workbooks import number_formats
from twinledger.bulk.tables.workbooks.grid import UNCALCULATED, Grid, Grids
from twinledger.core.ledger.errors import Code, LedgerError

_DURATION: Final = re.compile(r"(-?)P(?:(\d+)D)?T?(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?")
_PADDED: Final = re.compile(r"(?:[^\W\d]+[ -]?)?0[\d -]*\d")
_BESIDE_CELLS: Final = frozenset(
    {"annotation", "frame", "custom-shape", "shapes", "tracked-changes", "dde-links", "Comment"}
)
_DEPTH_MAX: Final = 200


class _XmlSheets(ABC):
    """Follows the elements of a workbook, by their names without prefix."""

    def __init__(self, name: str) -> None:
        self._grids = Grids(name)
        self._row = self._column = self._depth = self._skipped_depth = 0
        self._cell: dict[str, str] = {}
        self._text = ""
        self._is_in_text = False

    def read(self, stream: IO[bytes]) -> dict[str, Grid]:
        """Returns the sheets, or raises FILE_UNREADABLE or FILE_TOO_LARGE."""
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartElementHandler, parser.EndElementHandler = self._enter, self._leave
        parser.CharacterDataHandler = self._add_text
        parser.StartDoctypeDeclHandler = self._refuse_entities
        try:
            piece = stream.read(2**20).lstrip()
            while piece:
                parser.Parse(piece, False)
                piece = stream.read(2**20)
            parser.Parse(b"", True)
        except (expat.ExpatError, ValueError, LookupError, OverflowError) as error:
            detail = f"{self._grids.name} is truncated or damaged: {quoted(str(error))}"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None
        return self._grids.sheets

    def _refuse_entities(self, *_: object) -> None:
        detail = f"{self._grids.name} defines XML entities; none are allowed"
        raise LedgerError(Code.FILE_UNREADABLE, detail)

    def _enter(self, tag: str, attributes: dict[str, str]) -> None:
        element = tag.rpartition(":")[2]
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            raise ValueError("it is nested too deeply")
        if self._skipped_depth or element in _BESIDE_CELLS:
            self._skipped_depth += 1
        else:
            self._start(
                element, {key.rpartition(":")[2]: value for key, value in attributes.items()}
            )

    def _leave(self, tag: str) -> None:
        self._depth -= 1
        if self._skipped_depth:
            self._skipped_depth -= 1
        else:
            self._end(tag.rpartition(":")[2])

    def _add_text(self, text: str) -> None:
        if self._is_in_text and not self._skipped_depth:
            self._text = self._grids.checked(self._text + text)

    @abstractmethod
    def _start(self, element: str, attributes: dict[str, str]) -> None: ...

    @abstractmethod
    def _end(self, element: str) -> None: ...


def _count(attributes: dict[str, str], key: str, least: int = 1) -> int:
    if (count := int(attributes.get(key, least))) < least:
        raise ValueError(f"{key} is {count}")
    return count


def _time(text: str) -> object:
    return number_formats.date_or_time(datetime.fromisoformat(text))


class OpenDocument(_XmlSheets):
    """Reads the content of an ods file. Empty rows and cells may be repeated without limit."""

    _copies = 0
    _has_paragraph = False

    def _start(self, element: str, attributes: dict[str, str]) -> None:
        match element:
            case "table-cell" | "covered-table-cell":
                self._cell = attributes
                self._text = ""
                self._has_paragraph = False
            case "p":
                self._is_in_text = self._has_paragraph = True
                self._add_text("\n" if self._text else "")
            case "table-row":
                self._row = self._row + 1
                self._column = 0
                self._copies = _count(attributes, "number-rows-repeated") - 1
            case "s":
                self._add_text(" " * min(int(attributes.get("c", 1)), CELL_CHARACTERS_MAX + 1))
            case "tab" | "line-break":
                self._add_text("\t" if element == "tab" else "\n")
            case "table":
                self._grids.begin_sheet(attributes.get("name", ""))
                self._row = 0

    def _end(self, element: str) -> None:
        grids = self._grids
        row = self._row
        column = self._column
        match element:
            case "p":
                self._is_in_text = False
            case "table-cell" | "covered-table-cell":
                self._column += (count := _count(self._cell, "number-columns-repeated"))
                grids.put(row, column, self._value(), count)
                grids.merge(row, column, row + int(self._cell.get("number-rows-spanned", 1)) - 1)
                if self._cell.get("value-type") == "percentage":
                    grids.sheet.percentages.update(range(column, self._column))
            case "table-row":
                grids.repeat(row, self._copies)
                self._row += self._copies

    def _value(self) -> object:
        cell, text = self._cell, self._text
        kind = cell.get("value-type")
        if kind == "error" or ("formula" in cell and re.match(r"#[A-Z]|Err:\d", text)):
            return text if text.startswith("#") else "#VALUE!"
        if kind in ("float", "percentage", "currency"):
            number = float(cell["value"])
            is_code = _PADDED.fullmatch(text) and float(re.sub(r"\D", "", text)) == number
            return text if is_code else number
        if kind == "date":
            return _time(cell["date-value"])
        if kind == "time":
            return _duration(cell["time-value"])
        if kind == "boolean":
            return cell["boolean-value"].lower() in ("true", "1")
        is_uncalculated = "formula" in cell and kind is None and not self._has_paragraph
        return UNCALCULATED if is_uncalculated else cell.get("string-value") or text


def _duration(text: str) -> object:
    if not (match := _DURATION.fullmatch(text)):
        raise ValueError(text)
    days, hours, minutes, seconds = map(float, match.groups("0")[1:])
    days += hours / 24 + minutes / 1440 + seconds / 86_400
    days *= -1 if match[1] else 1
    value = number_formats.meaning(days, "h:mm")
    return timedelta(days=days) if isinstance(value, timedelta) else value  # with microseconds


class ExcelXml(_XmlSheets):
    """Reads an "XML Spreadsheet 2003"."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._formats: dict[str, str] = {}
        self._style = ""

    def _start(self, element: str, attributes: dict[str, str]) -> None:
        match element:
            case "Cell":
                self._cell, self._text = attributes, ""
                self._column = _count(attributes, "Index", self._column + 1)
            case "Data":
                self._cell |= attributes
                self._is_in_text = True
            case "Row":
                self._row = _count(attributes, "Index", self._row + 1)
                self._column = 0
            case "Worksheet":
                self._grids.begin_sheet(attributes.get("Name", ""))
                self._row = 0
            case "Style":
                self._style = attributes.get("ID", "")
            case "NumberFormat":
                text = attributes.get("Format", "")[: number_formats.FORMAT_CHARACTERS_MAX]
                if not re.match(r"[A-Z][a-z]{2}|On/", text):  # a name, such as Fixed
                    self._formats[self._style] = text

    def _end(self, element: str) -> None:
        if element != "Cell":
            self._is_in_text &= element != "Data"
            return
        grids = self._grids
        cell = self._cell
        row = self._row
        column = self._column - 1
        try:
            value = self._value(cell.get("Type"), self._text.strip())
        except ValueError:  # portals call any cell a number
            value = self._text
        if isinstance(value, float):
            grids.put_number(row, column, value, self._formats.get(cell.get("StyleID", ""), ""))
        else:
            grids.put(row, column, value)
        grids.merge(row, column, row + _count(cell, "MergeDown", 0))
        self._column += _count(cell, "MergeAcross", 0)

    def _value(self, kind: str | None, text: str) -> object:
        if kind == "DateTime" and text < "1904":  # a duration; Excel has a 29 February 1900
            since = datetime.fromisoformat(text[:23]) - number_formats.DAY_ZERO
            return since - timedelta(days=text < "1900-03")
        if kind == "DateTime":
            return _time(text)
        if kind in ("Number", "Boolean"):
            return float(text) if kind == "Number" else bool(int(text))
        return UNCALCULATED if kind is None and "Formula" in self._cell else text
