"""The sheets of a workbook in memory. A limit is checked before the memory is taken."""

from dataclasses import dataclass, field
from typing import Final

from twinledger.bulk.packages import UNPACKED_BYTES_ALLOWED
from twinledger.bulk.tables.table import CELL_CHARACTERS_MAX, check_width
from twinledger.bulk.tables.workbooks import number_formats
from twinledger.core.ledger.errors import Code, LedgerError

CELLS_MAX: Final = 12_000_000
"""Of the rectangle from A1 to the last cell with a value."""
UNCALCULATED: Final = "#UNCALCULATED!"
_SHEETS_MAX: Final = 10_000
_ROWS_MAX: Final = 2**21


@dataclass(slots=True)
class Grid:
    """The layout and cells of one sheet. Rows count from 1, and columns from 0."""

    rows: int = 0
    columns: int = 0
    cells: int = 0
    characters: int = 0
    is_encoding_assumed: bool = False
    merged: dict[int, dict[int, int]] = field(default_factory=dict)
    """The last row of each cell that spans several, by its first row and its column."""
    texts: dict[int, dict[int, str]] = field(default_factory=dict)
    """In xlsx, what errors, padded codes and durations show, by row and column."""
    values: dict[int, list[object]] = field(default_factory=dict)
    """In the other formats, the cells of each row."""
    percentages: set[int] = field(default_factory=set)
    """The columns that have some."""


class Grids:
    """Collects the cells of a workbook, a sheet after the other. The limits count for all of them.

    Attributes:
        name: What messages call the file.
        sheets: The sheets by name.
        sheet: The one that takes the cells.
        is_from_1904: Whether days count from 1904, as on early Macs.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.sheets: dict[str, Grid] = {}
        self.sheet = Grid()
        self.is_from_1904 = False
        self._earlier_cells = self._earlier_rows = self._characters = 0

    def begin_sheet(self, name: str = "") -> None:
        """Adds a sheet. One without a name of its own gets its number."""
        if len(self.sheets) == _SHEETS_MAX:
            raise self._too_large(f"{_SHEETS_MAX:,} sheets")
        while not name or name in self.sheets:
            name = f"{name} {len(self.sheets) + 1}".strip()
        self._earlier_cells += self.sheet.rows * self.sheet.columns
        self._earlier_rows += self.sheet.rows
        self.sheet = self.sheets[name] = Grid()

    def put(self, row: int, column: int, value: object, count: int = 1) -> None:
        """Sets a cell, or `count` cells side by side."""
        if value == "":
            return
        length = len(self.checked(value)) if isinstance(value, str) else 0
        self._grow(row, column + count, count, length * count)
        cells = self.sheet.values.setdefault(row, [])
        cells += [""] * (column - len(cells))
        cells[column : column + count] = [value] * count

    def put_number(self, row: int, column: int, number: float, number_format: str) -> None:
        """Sets a cell to what a number means in one of Excel's formats."""
        if number_formats.is_percentage(number_format):
            self.sheet.percentages.add(column)
        self.put(row, column, number_formats.meaning(number, number_format, self.is_from_1904))

    def repeat(self, row: int, count: int) -> None:
        """Adds copies of a row below it."""
        if count and (cells := self.sheet.values.get(row)):
            length = sum(len(cell) for cell in cells if isinstance(cell, str))
            self._grow(row + count, 0, count * (len(cells) - cells.count("")), count * length)
            self.sheet.values.update(dict.fromkeys(range(row + 1, row + count + 1), cells))

    def merge(self, row: int, column: int, last_row: int) -> None:
        """Notes that a cell reaches down to a row."""
        if last_row > row and column < len(self.sheet.values.get(row, ())):
            self.sheet.merged.setdefault(row, {})[column] = last_row

    def checked(self, text: str) -> str:
        """Returns the text of a cell, or raises FILE_TOO_LARGE."""
        if len(text) > CELL_CHARACTERS_MAX:
            raise self._too_large(f"{CELL_CHARACTERS_MAX:,} characters in a cell")
        return text

    def _grow(self, rows: int, columns: int, cells: int, characters: int) -> None:
        sheet = self.sheet
        sheet.rows, sheet.columns = max(sheet.rows, rows), max(sheet.columns, columns)
        sheet.cells += cells
        self._characters += characters
        check_width(self.name, columns)
        if self._earlier_cells + max(sheet.cells, sheet.rows * sheet.columns) > CELLS_MAX:
            raise self._too_large(f"{CELLS_MAX:,} cells, empty ones included")
        if self._earlier_rows + rows > _ROWS_MAX:
            raise self._too_large(f"{_ROWS_MAX:,} rows")
        if self._characters > UNPACKED_BYTES_ALLOWED:
            raise self._too_large(f"{UNPACKED_BYTES_ALLOWED >> 20} MiB of text")

    def _too_large(self, limit: str) -> LedgerError:
        return LedgerError(Code.FILE_TOO_LARGE, f"{self.name} has more than the limit of {limit}")
