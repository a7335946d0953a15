"""Reads the rows of a spreadsheet."""

from collections.abc import Iterator
from pathlib import Path

from twinledger.exchange.packages import open_zip, refuse_xml_entities


def sheet_rows(path: Path, name: str, sheet: str | None) -> Iterator[tuple[int, list[object]]]:
    """Yields the number and the typed cells of each row that is not empty. An empty cell is ""."""
    from python_calamine import CalamineWorkbook  # noqa: PLC0415

    with open_zip(path, name) as package:
        refuse_xml_entities(package, name)
    with path.open("rb") as file:
        book = CalamineWorkbook.from_filelike(file)
    rows = book.get_sheet_by_name(sheet or book.sheet_names[0]).to_python(skip_empty_area=False)
    for number, row in enumerate(rows, start=1):
        if any(cell != "" for cell in row):
            yield number, list(row)
