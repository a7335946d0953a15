"""Finds the units that a table states once for several columns: in a merged cell or a footer."""

from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Final

from twinledger.bulk.tables.headings.heading import Heading, essence
from twinledger.bulk.tables.headings.shapes import UNIT_HEADER, Shape
from twinledger.bulk.tables.headings.titles import (
    is_general,
    possible_units,
    stated_units,
    unit_titles,
)
from twinledger.bulk.tables.table import Row, folded
from twinledger.bulk.tables.time_headers import TIME_HEADER, words
from twinledger.core.inputs.headers import OR, is_mere_word, of_title, unit_in, unit_like
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.unit_names import bare_symbol, read_unit
from twinledger.core.inputs.units import is_same_quantity

TAIL_ROWS: Final = 50
"""How many of a table's last rows are searched for a footer."""
_UPPER_ROWS_MAX: Final = 3


def footer_in(tail: Sequence[Row], heading: Heading) -> list[str]:
    """Returns the lines of text below the last row of data."""

    def is_below(row: Shape) -> bool:
        if heading.anchor:
            return not heading.is_data(row.row[1])
        return len(row.filled) == 1 and " " in row.label

    rows = takewhile(
        is_below, (shape for shape in map(Shape, tail[::-1][:TAIL_ROWS]) if shape.filled)
    )
    repeated = {*map(essence, (*heading.titles, *heading.rows))}
    texts = (shape for shape in rows if not shape.has_data and essence(shape) not in repeated)
    return [_setting(text, heading) or " ".join(text.filled) for text in texts][::-1]


def group_units(heading: Heading, footer: Sequence[str]) -> tuple[dict[int, str], set[str]]:
    """Returns the uncertain units by column, and the titles whose units are among them.

    In a row above the header, a column's own group displaces the other units of its quantity.
    """
    settings = {shape: text for shape in heading.titles if (text := _setting(shape, heading))}
    upper = [
        shape
        for shape in heading.titles[-_UPPER_ROWS_MAX:]
        if shape.width > 1 and not shape.has_data
    ]
    units = _as_titles([*settings.values(), *footer], heading)
    titles = set[str]()
    for row in (shape for shape in (*upper, *heading.rows) if shape not in settings):
        spread = dict(_spread_units(row, heading, is_upper=row in upper))
        pooled: list[str] = []
        if (
            row in upper
            and len({unit for spread_units in spread.values() for unit in spread_units}) > 1
        ):
            titles.add(title := " ".join(row.filled))
            pooled = possible_units([title], {}).split(OR)
        cells = essence(row)
        is_centred = bool(pooled) and _may_be_centred(cells, heading)
        for column, column_units in units.items():
            column_units.extend(own := spread.get(column, []))
            own = [] if is_centred and not any(cells[column : column + 1]) else own
            column_units.extend(
                unit
                for unit in pooled
                if not any(is_same_quantity(unit, own_unit) for own_unit in own)
            )
    joined = {
        i: OR.join(filter(None, dict.fromkeys(candidates)))
        for i, candidates in units.items()
        if any(candidates)
    }
    return joined, titles


def _may_be_centred(cells: Sequence[str], heading: Heading) -> bool:
    """Returns whether a column of values stands left of all labels, so a group may begin there."""
    first = next((index for index, cell in enumerate(cells) if index and cell), 0)
    return not all(TIME_HEADER.fullmatch(folded(name)) for name in heading.header[1:first])


def _as_titles(lines: Sequence[str], heading: Heading) -> dict[int, list[str]]:
    headers = dict(enumerate(heading.header))
    named = stated_units(lines, headers, only_named=True)
    of_all = possible_units(lines, headers)
    return {i: [of_title(bare_symbol(named[i][0])) if i in named else of_all] for i in headers}


def _setting(row: Shape, heading: Heading) -> str:
    """Returns "Level unit,m" as a title; nothing for other rows, or for "Air handling unit,F"."""
    if not (row.filled[1:] == [row.at(1)] and UNIT_HEADER.fullmatch(row.label)):
        return ""
    title = f"{row.label.rstrip(':= ')}: {row.at(1)}"
    subject = words(row.label).rpartition(" ")[0]
    is_unit = row.at(1)[1:] or is_general(subject) or subject in map(words, heading.header)
    return title if is_unit and unit_titles([title]) else ""


def _spread_units(
    row: Shape, heading: Heading, *, is_upper: bool
) -> Iterator[tuple[int, list[str]]]:
    cells = essence(row)
    last = list[str]()
    if not is_upper and all(cells) and len(cells) >= len(heading.header):
        return
    has_facts = is_upper and _has_facts(row)
    for column, name in enumerate(heading.header[1:], 1):
        if own := "".join(cells[column : column + 1]):
            is_anchor = heading.anchor is not None and heading.anchor.column == column
            is_time = is_anchor or TIME_HEADER.fullmatch(folded(name))
            units = [own] if row in heading.units and unit_like(own) else _units_in(own)
            if has_facts and "_" not in own:
                units = [unit for unit in units if unit != own and not is_mere_word(unit)]
            last = [] if is_time else [of_title(bare_symbol(unit)) for unit in units]
        if is_upper or not own:
            yield column, last


def _has_facts(row: Shape) -> bool:
    """Returns whether a row has keys and values, as "Site,Bar" does."""
    cells = essence(row)
    is_heading = UNIT_HEADER.fullmatch(row.label) or row.names_times()
    return all(cells) and not is_heading and not any(map(_units_in, cells[2::2]))


def _units_in(cell: str) -> list[str]:
    if cell[1:] and read_unit(cell):
        return [cell]
    units = "" if numeral_of(cell) else unit_in(cell) or possible_units([cell], {})
    return [*filter(unit_like, units.split(OR))]
