"""Finds the units that a heading states once for several columns, as in a merged cell."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.headings.heading import Heading
from twinledger.exchange.tables.headings.shapes import Shape
from twinledger.exchange.tables.time_headers import names_time
from twinledger.inputs.headers import OR, of_title, unit_in
from twinledger.inputs.unit_names import bare_symbol, read_unit

_UPPER_ROWS_MAX: Final = 3


def group_units(heading: Heading) -> dict[int, str]:
    """Returns by column the units above it or before its empty cell, marked as uncertain."""
    upper = [it for it in heading.titles[-_UPPER_ROWS_MAX:] if it.width > 1 and not it.has_data]
    symbols = defaultdict[int, dict[str, None]](dict)
    for row in (*upper, *heading.rows):
        for column, symbol in _spread_units(row, heading, is_upper=row in upper):
            symbols[column][symbol] = None
    return {column: OR.join(map(of_title, each)) for column, each in symbols.items()}


def _spread_units(row: Shape, heading: Heading, *, is_upper: bool) -> Iterator[tuple[int, str]]:
    cells, last = [*map(written, row.row[1])], ""
    if not is_upper and all(cells) and len(cells) >= len(heading.header):
        return
    for column in range(1, len(heading.header)):
        own = cells[column] if column < len(cells) else ""
        last = "" if own and names_time(heading.header[column]) else own or last
        if last and (is_upper or not own):
            is_unit = read_unit(last) and (last[1:] or row in heading.units)
            units = [last] if is_unit else unit_in(last).split(OR)
            yield from ((column, bare_symbol(it)) for it in units if read_unit(it))
