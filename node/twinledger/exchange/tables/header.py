"""Finds the header among a table's first rows, between titles above it and units below it."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from twinledger.exchange.tables.cells import name_in, written
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import NO_HEADER, Block, Row, Table, folded, listed
from twinledger.exchange.tables.time_headers import TIME_HEADER
from twinledger.inputs.dates import looks_like_time
from twinledger.inputs.numerals import numeral_of
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable

HEAD_ROWS: Final = 200
EXPORTED_COLUMNS: Final = ("id", "model", "owner", "retired", "successor")
_UNIT: Final = re.compile(
    r"[(\[].*[)\]]|.*[°%³²µ].*|[-1]|units?|([kMGm]?(W|Wh|VA|var|V|A|Pa|bar|Hz|J|g|m|l|L|s|N|Nm)"
    r"|h|min|K|C|F|deg ?[CF]?|psi|rpm|ppm|m3|m2|t|1|lx|dB)(/\S{1,5})?"
)
_COLUMNS_EXAMINED: Final = 100


@dataclass(frozen=True, slots=True)
class Heading:
    """What stands above a table's data.

    Attributes:
        header: The name of each column; an empty text where it has none.
        written_width: The number of cells in the header's line. Either that line or the rows of
            data may end with a spare separator.
        first_line: Where the data begins.
        titles: The number of rows above the header.
        units: The rows between the header and the data.
    """

    header: Sequence[str]
    written_width: int
    first_line: int
    titles: int = 0
    units: Sequence[Row] = ()
    above: Sequence[Row] = ()

    def table(self, name: str, blocks: Callable[[], Iterator[Block]], remarks: list[str]) -> Table:
        """Returns the table with this heading."""
        table = Table(name, self.header, blocks, remarks)
        table.titles = [" ".join(filter(None, map(written, it))) for _, it in self.above]
        if self.titles:
            table.heading_remarks.append(f"{self.titles} title row{'s' * (self.titles > 1)}")
        if not any(self.header):
            table.heading_remarks.append(NO_HEADER)
        for line, cells in self.units:
            table.units.append(list(map(written, cells)))
            units = listed(printable(each, 20) for each in map(written, cells) if each)
            table.notes.append(f"line {line} is taken for units: {units}")
        return table


def find_heading(name: str, head: Sequence[Row], mapping: TableMapping) -> Heading:
    """Returns the heading of a table, given its first rows that are not empty.

    Raises:
        LedgerError: FILE_UNREADABLE if there are none; FILE_AMBIGUOUS; BAD_REQUEST.
    """
    if mapping.header_row and (not head or head[0][0] != mapping.header_row):
        detail = f"{name}: line {mapping.header_row} is empty, but --header-row names it"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not head:
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} is empty")
    rows = [[written(cell) for cell in cells[:_COLUMNS_EXAMINED]] for _, cells in head]
    header: int | None
    if mapping.header_row == 0:
        header, first = None, 0
    elif is_exported_register(rows[0]):
        header, first = 0, 1
    elif mapping.id or mapping.source_column or any(map(names_relationships, rows)):
        header, first = _in_register(rows, mapping)
    else:
        header, first = _in_samples(name, rows, mapping)
    first_line = head[first][0] if first < len(head) else head[-1][0] + _line_count(head[-1])
    widths = Counter(len(cells) for _, cells in head[first:])
    if header is None:
        width = widths.most_common(1)[0][0]
        return Heading([""] * width, width, first_line, first)
    # Files that were joined or saved twice have a further byte-order mark.
    names = [name_in(written(cell).lstrip("\ufeff")) for cell in head[header][1]]
    width = max(widths, key=lambda it: (widths[it], it == len(names)), default=len(names))
    spare = [
        cell for _, cells in head[first:] if len(cells) == width for cell in cells[len(names) :]
    ]
    if any(names[width:]) or any(map(written, spare)):
        width = len(names)
    titles = mapping.header_row - 1 if mapping.header_row else header
    padded = [*names, *[""] * width][:width]
    return Heading(padded, len(names), first_line, titles, head[header + 1 : first], head[:header])


def _line_count(row: Row) -> int:
    return 1 + sum(len(re.findall(r"\r\n?|\n", each)) for each in map(str, row[1]))


def names_a_column(cells: Sequence[str], mapping: TableMapping) -> bool:
    """Returns whether a row has the header of times, or one that the options name."""
    wanted = {folded(each) for each in (mapping.id, mapping.source_column, *mapping.time) if each}
    names = {folded(each) for each in cells if not each.isdecimal()}
    if wanted & names:
        return True
    return not (mapping.id or mapping.source_column) and any(map(TIME_HEADER.fullmatch, names))


def is_exported_register(header: Sequence[str]) -> bool:
    """Returns whether this is the header of the table of twins that an export writes."""
    return tuple(header[: len(EXPORTED_COLUMNS)]) == EXPORTED_COLUMNS


def names_relationships(cells: Sequence[str]) -> bool:
    """Returns whether a row is the usual header of a table of relationships."""
    names = set(map(folded, cells))
    return {"source", "target"} <= names and not any(map(TIME_HEADER.fullmatch, names))


def _filled(cells: Sequence[Any]) -> int:
    return sum(map(bool, cells))


def _in_register(rows: Sequence[Sequence[str]], mapping: TableMapping) -> tuple[int, int]:
    """Returns the indexes of the header and of the first row of data."""
    fullest = max(map(_filled, rows))
    full = [i for i, row in enumerate(rows) if 2 * _filled(row) > fullest]
    named = [i for i in full if names_a_column(rows[i], mapping) or names_relationships(rows[i])]
    header = 0 if mapping.header_row else (named or full)[0]
    below = rows[header + 1] if header + 1 < len(rows) else []
    wanted = folded(mapping.id or "")
    ids = [cell for name, cell in zip(rows[header], below, strict=False) if folded(name) == wanted]
    has_units = ids in ([""], ["-"]) and _is_units(below)
    return header, header + 1 + has_units


def _is_units(cells: Sequence[str]) -> bool:
    units = sum(bool(_UNIT.fullmatch(each)) and not numeral_of(each) for each in cells)
    return units > 0 and 2 * units >= _filled(cells) and not any(map(_is_data, cells))


def _is_data(cell: str) -> bool:
    numeral = numeral_of(cell)
    return looks_like_time(cell) or bool(numeral and not numeral.unit)


def _in_samples(
    name: str, rows: Sequence[Sequence[str]], mapping: TableMapping
) -> tuple[int | None, int]:
    """Returns the indexes of the header, if there is one, and of the first row of data."""
    is_data = _rows_of_data(rows)
    named = [
        i
        for i, row in enumerate(rows)
        if not is_data[i] and names_a_column(row, mapping) and not any(map(looks_like_time, row))
    ]
    start = 0
    if mapping.header_row:
        start = 1
    elif named and all(
        _filled(rows[i]) < _filled(rows[named[0]]) for i in range(named[0]) if is_data[i]
    ):
        start = named[0]  # a title such as "Exported,2026-03-01" looks like data
    first = next((i for i in range(start, len(rows)) if is_data[i]), None)
    if first is None:
        header = named[0] if named and not mapping.header_row else 0
        return header, header + 1
    named = [i for i in named if i < first and 2 * _filled(rows[i]) >= _filled(rows[first])]
    if mapping.header_row or named:
        header = 0 if mapping.header_row else max(named, key=lambda i: (_filled(rows[i]), i))
    elif (unnamed := _unnamed_header(name, rows[:first], rows[first])) is None:
        return None, next((i for i in range(first) if rows[i][0][:1].isdigit()), first)
    else:
        header = unnamed
    # A row with a number is data whose time is broken, and must be refused, not skipped.
    numbered = (i for i in range(header + 1, first) if any(_is_data(it) for it in rows[i]))
    return header, next(numbered, first)


def _rows_of_data(rows: Sequence[Sequence[str]]) -> list[bool]:
    """Returns for each row whether it has a time or a number where most rows have theirs."""
    scores: Counter[int] = Counter()
    for row in rows:
        for index, cell in enumerate(row):
            scores[index] += looks_like_time(cell) + _is_data(cell)
    column = max(scores, key=scores.__getitem__)
    cells = [row[column] if column < len(row) and len(row) > 1 else "" for row in rows]
    return [cell[:1].isdigit() or _is_data(cell) for cell in cells]


def _unnamed_header(name: str, above: Sequence[Sequence[str]], first: Sequence[str]) -> int | None:
    """Returns the header among the rows above the data, when no cell in them says "time"."""
    full = [
        i
        for i, row in enumerate(above)
        if len(row) > 1 and (2 * _filled(row) > _filled(first) or (_filled(row) and not row[0]))
    ]
    worded = [i for i in full if not any(map(_is_data, above[i]))] or full
    if len(worded) < 2 or worded[-2] != worded[-1] - 1:  # noqa: PLR2004
        return worded[-1] if worded else None
    upper, lower = worded[-2:]
    if _is_units(above[lower]):
        return upper
    if _filled(above[upper]) < _filled(above[lower]):
        return lower
    detail = f"{name} has several rows that could be its header: add --header-row with its line"
    raise LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "header_row"})
