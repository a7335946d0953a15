"""Writes tables as CSV. A spreadsheet that opens them finds no formula in any cell."""

import csv
import json
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.tables.exported import ABOUT
from twinledger.bulk.writers.tables import Cell, TableWriter, Value
from twinledger.bulk.writers.writer import ExportedRelationship
from twinledger.core.inputs.cells import cell_text, may_be_formula

FOLDER_FILES: Final = frozenset(
    {ABOUT, "twins.csv", "relationships.csv", "samples.csv", "private_samples.csv"}
)

_FOREIGN_LETTER: Final = re.compile(r"[^\W\d\x00-\x7f]")


class CsvFolderWriter(TableWriter):
    """Writes a folder with a file for each table, and a description."""

    def __init__(self, path: Path, source: Source) -> None:
        super().__init__(path, source)
        self._rows: Any = None

    def begin_table(self, name: str, columns: Sequence[str]) -> None:
        """Opens the table's file. Excel needs the byte order mark to recognize UTF-8."""
        file = self._file_of(name).open("x", encoding="utf-8-sig", newline="")
        self._rows = csv.writer(self.open_files.enter_context(file))
        self.write_row(columns)

    def _file_of(self, table: str) -> Path:
        self.path.mkdir(exist_ok=True)
        return self.path / f"{table}.csv"

    def write_row(self, cells: Sequence[Cell]) -> None:
        """Adds a row."""
        self._rows.writerow(map(_text, cells))

    def finish(self) -> None:
        """Writes the description."""
        self.open_files.close()
        (self.path / ABOUT).write_bytes(json.dumps(self.description(), indent=2).encode() + b"\n")


class CsvFileWriter(CsvFolderWriter):
    """Writes the table of twins alone, as one file."""

    holds_samples = False

    def _file_of(self, table: str) -> Path:  # noqa: ARG002 - there is only one
        return self.path

    def write_relationships(self, relationships: Iterable[ExportedRelationship]) -> None:
        """Counts the relationships as left out."""
        self.left_out[Omission.UNFIT_RELATIONSHIPS] = sum(1 for _ in relationships)

    def finish(self) -> None:
        """Closes the file."""
        self.open_files.close()


def _text(cell: Cell) -> str:
    """Returns a cell as `cell_text` does, but with the letters of every language left legible."""
    if not isinstance(cell, Value):
        would_change = cell.startswith(("'", '"')) or cell != cell.strip()
        return _as_json(cell) if would_change or may_be_formula(cell) else cell
    value = cell.content
    if not isinstance(value, str):
        return cell_text(value, among_numbers=False)
    in_ascii = _FOREIGN_LETTER.sub("x", value)
    return value if cell_text(in_ascii, among_numbers=False) == in_ascii else _as_json(value)


def _as_json(text: str) -> str:
    return json.dumps(text, ensure_ascii=not text.isprintable()).replace(";", "\\u003b")
