"""Reads the tables of an HTML page, which portals often call xls. Each table is a sheet."""

import html
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from twinledger.bulk.packages import UNPACKED_BYTES_ALLOWED
from twinledger.bulk.tables.table import check_width
from twinledger.bulk.tables.text.encodings import text_of
from twinledger.bulk.tables.workbooks.grid import CELLS_MAX, Grid, Grids
from twinledger.core.ledger.errors import Code, LedgerError

# Python's own parser needs quadratic time for tags that never end.
_TOKEN: Final = re.compile(
    r"<!--.*?(?:-->|\Z)|<(script|style)\b.*?(?:</\1\s*>|\Z)"
    r"""|<(?P<tag>[/!?]?[a-z\[][\w:]*+)(?P<rest>(?:="[^"]{0,999}"|[^<>])*+)>?|(?P<text>.[^<]*+)""",
    re.DOTALL | re.IGNORECASE,
)
_SPAN: Final = re.compile(r"""(row|col)span\s{0,9}=\s{0,9}["']?([1-9][0-9]{0,6})""")
_CHARSET: Final = re.compile(rb"""(?i)charset=["']?([\w-]+)""")
_BORDERS: Final = frozenset({"table", "/table", "tr", "/tr", "td", "/td", "th", "/th"})


def read_html(path: Path, name: str, encoding: str | None) -> dict[str, Grid]:
    """Returns the tables by their numbers from 1, or raises as `text_of` and `Grids` do."""
    if path.stat().st_size > UNPACKED_BYTES_ALLOWED:
        detail = f"{name} has more than {UNPACKED_BYTES_ALLOWED >> 20} MiB, the limit of HTML"
        raise LedgerError(Code.FILE_TOO_LARGE, detail)
    raw = path.read_bytes()
    tables = _Tables(name)
    declared = _CHARSET.search(raw, 0, 4096)
    page, is_assumed = text_of(raw, name, encoding, declared[1].decode() if declared else "")
    for border in _borders(page, tables.grids):
        tables.add(*border)
    if tables.depth > 0 and tables.grids.sheet.cells:
        detail = f"{name} is an HTML page whose table never ends; it may be truncated"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    for grid in tables.grids.sheets.values():
        grid.is_encoding_assumed = is_assumed
    return tables.grids.sheets


def _borders(page: str, grids: Grids) -> Iterator[tuple[str, str, str]]:
    """Yields each tag of a table with its attributes, and for a cell its text."""
    border = attributes = text = ""
    for token in _TOKEN.finditer(page):
        tag = (token["tag"] or "").lower()
        if tag in _BORDERS:
            text = re.sub(r"&#(?=\d{9})", "&amp;#", text)  # too long for a character
            yield border, attributes, " ".join(html.unescape(text).split())
            border = tag
            attributes = token["rest"].lower()
            text = ""
        elif border in ("td", "th"):
            spacing = " " if tag in ("br", "p", "div") else ""
            text = grids.checked(text + (token["text"] or spacing))
    yield border, attributes, ""


class _Tables:
    """Places cells beside those that reach down from the rows above."""

    def __init__(self, name: str) -> None:
        self.grids = Grids(name)
        self.depth = self._row = self._column = self._steps = 0
        self._spans: dict[int, tuple[int, int]] = {}
        """The last row and the width of such a cell, by its column."""

    def add(self, tag: str, attributes: str, text: str) -> None:
        if tag in ("table", "/table"):
            self.depth += 1 if tag == "table" else -1
            if self.grids.sheet.cells or not self.grids.sheets:
                self.grids.begin_sheet()
            self._row = 1
            self._column = 0
            self._spans = {}
        elif tag in ("tr", "/tr") and self._column:
            self._row = self._row + 1
            self._column = 0
        elif tag in ("td", "th") and self.depth > 0:
            self._add_cell({key: int(span) for key, span in _SPAN.findall(attributes)}, text)

    def _add_cell(self, spans: dict[str, int], text: str) -> None:
        while (above := self._spans.get(self._column)) and above[0] >= self._row:
            self._column += above[1]
            self._steps += 1
        if self._steps > CELLS_MAX:
            detail = f"{self.grids.name} has more than the limit of {CELLS_MAX:,} cells"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        check_width(self.grids.name, self._column)
        last_row = self._row + spans.get("row", 1) - 1
        width = spans.get("col", 1)
        self.grids.put(self._row, self._column, text)
        self.grids.merge(self._row, self._column, last_row)
        self._spans[self._column] = last_row, width
        self._column += width
