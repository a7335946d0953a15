"""Writes tables as the sheets of an xlsx file, row by row. Every text is stored as a text."""

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.writers.tables import Cell, TableWriter, Value
from twinledger.core.inputs.cells import LEFT_OUT, sheet_value
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.json_form import value_to_json
from twinledger.system.files.extras import needing_extra

ROWS_MAX: Final = 1_048_576
CELL_LENGTH_MAX: Final = 32_767
_INTEGER_MAX: Final = 10**15 - 1
"""A spreadsheet keeps 15 digits of a number that is edited, and shows no more of any."""
_ALTERED: Final = re.compile(r'^[\s"]|\s\Z|[\0-\x08\x0b-\x1f\ufffe\uffff]|_x[0-9A-Fa-f]{4}_')
"""Finds what does not come back from a sheet as it is, unless the text is written as JSON."""


class _Exact(float):
    """A double that XlsxWriter writes with all its digits; it would round it to 16."""

    def __format__(self, _specification: str) -> str:
        return float.__repr__(self).upper()


class WorkbookWriter(TableWriter):
    """Writes a sheet for each table, and `about`. A long table goes on in `samples 2` and so on."""

    def __init__(self, path: Path, source: Source) -> None:
        with needing_extra("exchange"):
            import xlsxwriter  # noqa: PLC0415

        super().__init__(path, source)
        options = {"constant_memory": True, "tmpdir": str(path.parent), "use_zip64": True}
        self._book = xlsxwriter.Workbook(str(path), options)
        self._sheet: Any = None
        self._name = ""
        self._columns: Sequence[str] = ()
        self._sheets = self._row = 0

    def begin_table(self, name: str, columns: Sequence[str]) -> None:
        """Adds the table's first sheet."""
        self._name = name
        self._columns = columns
        self._sheets = 0
        self._add_sheet()

    def _add_sheet(self) -> None:
        self._sheets = self._sheets + 1
        self._row = 0
        name = self._name if self._sheets == 1 else f"{self._name} {self._sheets}"
        self._sheet = self._book.add_worksheet(name)
        self.open_files.callback(_close_rows, self._sheet)
        self._sheet.freeze_panes(1, 0)
        self._sheet.set_column(0, len(self._columns) - 1, 22)
        self.write_row(self._columns)

    def write_row(self, cells: Sequence[Cell]) -> None:
        """Adds a row, on a further sheet if this one is full."""
        if self._row == ROWS_MAX:
            self._add_sheet()
        for column, cell in enumerate(cells):
            if isinstance(cell, Value):
                self._write_value(column, cell.content)
            elif cell:
                self._write_text(column, _as_json(cell) if _ALTERED.search(cell) else cell)
        self._row += 1

    def _write_value(self, column: int, value: CanonicalValue) -> None:
        match value:
            case bool():
                self._sheet.write_boolean(self._row, column, value)
            case int() if abs(value) > _INTEGER_MAX:
                self.left_out[Omission.LONG_INTEGERS] += 1
                self._write_text(column, str(value))
            case int():
                self._sheet.write_number(self._row, column, value)
            case float():
                self._sheet.write_number(self._row, column, _Exact(value))
            case str() if _stands_for_itself(value):
                self._write_text(column, value)
            case Timestamp() if value.in_calendar():
                self._write_text(column, value.isoformat())
            case _:
                self._write_text(column, _as_json(value))

    def _write_text(self, column: int, text: str) -> None:
        if (length := len(text.encode("utf-16-le")) // 2) > CELL_LENGTH_MAX:
            self.left_out[Omission.LONG_CELLS] += 1
            text = f"[left out: {length:,} characters]"
        if text.startswith("<r>"):  # XlsxWriter would copy it into the sheet as raw XML
            self._sheet.write_rich_string(self._row, column, text[0], text[1], text[2:])
        else:
            self._sheet.write_string(self._row, column, text)

    def finish(self) -> None:
        """Writes the sheet `about`, and packs the file."""
        from xlsxwriter.exceptions import FileCreateError  # noqa: PLC0415 - as above

        description = self.description()
        counts = description.pop("counts")
        left_out = description.pop("left_out")
        self.begin_table("about", ("item", "value", "remark"))
        for key, value in (description | counts).items():
            self.write_row([key, value if isinstance(value, str) else Value(value)])
        for omission in left_out:
            self.write_row(
                [f"left out: {omission['what']}", Value(omission["number"]), omission["why"]]
            )
        try:
            self._book.close()
        except FileCreateError as error:
            raise error.args[0] from None  # the OSError


def _stands_for_itself(text: str) -> bool:
    """Returns whether an import reads this text as itself, and not as a time or a list, say."""
    try:
        is_other = sheet_value(text) != text
    except LedgerError:
        return False
    return bool(text) and not (is_other or _ALTERED.search(text) or LEFT_OUT.fullmatch(text))


def _as_json(value: CanonicalValue) -> str:
    text = json.dumps(value_to_json(value), ensure_ascii=False)
    return re.sub(
        r"_(?=x[0-9A-Fa-f]{4}_)|[\ufffe\uffff]", lambda match: f"\\u{ord(match[0]):04x}", text
    )


def _close_rows(sheet: Any) -> None:
    """Closes a sheet's temporary file, for which XlsxWriter has no call that writes nothing."""
    sheet.row_data_fh.close()
