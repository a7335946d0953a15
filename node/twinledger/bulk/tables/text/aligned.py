"""Splits the lines of a table whose columns are set apart by runs of spaces."""

import re
from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from twinledger.bulk.tables.headings.header_rows import find_data
from twinledger.bulk.tables.headings.shapes import NUMBER, TIME, TIME_OF_DAY, WORD, Shape
from twinledger.bulk.tables.table import Row
from twinledger.bulk.tables.time_headers import names_time
from twinledger.core.ledger.patterns import lazy_pattern

_CELL: Final = lazy_pattern(
    r'"[^"]{0,200}"(?!\S)|\d\d?:\d\d(?::\d\d)? (?:[AP]M|[ap]m?)(?!\S)|\[[^][]{1,30}\](?!\S)'
    r"|(?:(?<![^\n])[#%] +)?\S+"
)
_NAME: Final = lazy_pattern(r"(?:^[#%] +)?[^\s(\[]+(?: ?[(\[][^][()]{1,30}[)\]]\S*)?")
_HEADING_LINES: Final = 8


def cells_in(line: str) -> list[str]:
    """Returns the cells of a line of data."""
    cells: list[str] = _CELL.findall(line)
    return [cell.strip('"') for cell in cells] if '"' in line else cells


def has_remarks(lines: Sequence[str], width: int) -> bool:
    """Returns whether some rows of numbers have one more cell, a word such as "Provisional"."""
    longer = {Shape((0, cells)).forms for cells in map(cells_in, lines) if len(cells) == width + 1}
    longer = {row_forms for row_forms in longer if row_forms[0] != WORD}
    return bool(longer) and all(row_forms.find(WORD) == width for row_forms in longer)


def head_rows(lines: Sequence[tuple[int, str]]) -> list[Row]:
    """Returns the first rows. A line above the data stays whole unless it fits the columns."""
    rows: list[Row] = [(number, cells_in(text)) for number, text in lines]
    shapes = list(map(Shape, rows))
    if not (data := find_data(shapes)):
        return rows
    first = data[0]
    near = range(max(0, first - _HEADING_LINES), first)
    fitted = {i: _fitted(lines[i][1], lines[first][1], shapes[first]) for i in near}
    fitted |= {i: [] for i in near if shapes[i].is_date_line}
    named = [i for i in near if Shape((0, fitted[i])).names_times(data[1].column)]
    for index in range(first):
        number, text = lines[index]
        if named:
            is_upper = index == named[0] - 1 and fitted.get(index, [])[:1] == [""]
            is_heading = is_upper or index >= named[0]
        else:
            is_heading = (
                index >= first - len(("names", "units")) and fitted[index] == rows[index][1]
            )
        rows[index] = number, (is_heading and fitted[index]) or [text.strip()]
    return rows


def _fitted(line: str, below: str, data: Shape) -> list[str]:
    """Returns the cells of a line of names or units; none if it does not fit the data below."""
    for mark in ";,":  # names may have a separator that the data has not
        if 4 * line.count(mark) >= 3 * data.width and not line.lstrip()[0].isdigit():
            return [part.strip() for part in line.strip().rstrip(mark).split(mark)]
    splits = [cells_in(line), re.split(r"\s{2,}|\t", line.strip()), _NAME.findall(line)]
    clock = data.forms.find(TIME + TIME_OF_DAY) + 1
    if len(splits[1]) == data.width - 1 and clock:
        splits.reverse()
    for cells in splits:
        is_dated = clock and len(cells) > clock and names_time(cells[clock - 1])
        if is_dated and not (
            names_time(cells[clock]) or len(splits[0]) == data.width == len(splits[2])
        ):
            cells = [*cells[:clock], "", *cells[clock:]]  # noqa: PLW2901 - one name for two cells
        forms = zip(cells, data.forms, strict=False)
        is_shifted = TIME in data.forms and any(
            cell.lower() == "time" and form == NUMBER for cell, form in forms
        )
        if len(cells) == data.width and not is_shifted:
            return cells
    return _by_position(line.expandtabs(), below.expandtabs()) if "  " in line.strip() else []


def _by_position(line: str, below: str) -> list[str]:
    """Gives each word to the column that it stands above, or else to that of its neighbour."""
    spans = [match.span() for match in _CELL.finditer(below)]
    ends = [end for _, end in spans]
    cells = [""] * len(spans)
    last = 0
    for word in re.finditer(r"\S+", line):
        index = bisect_right(ends, word.start())
        if index + 1 < len(spans) and spans[index + 1][0] < word.end():
            return []
        if index == len(spans) or word.end() <= spans[index][0]:
            joins_left = bool(line[max(0, word.start() - 2) : word.start()].strip())
            joins_right = bool(line[word.end() : word.end() + 2].strip())
            if joins_left and (not joins_right or index == len(spans)):
                index = last
            elif not joins_right or index == len(spans):
                return []
        cells[index], last = f"{cells[index]} {word[0]}".lstrip(), index
    return cells
