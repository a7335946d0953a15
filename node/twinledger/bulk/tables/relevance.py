"""Tells the sheets or files that hold data from those that describe it, by their first rows."""

from collections.abc import Iterable, Sequence
from itertools import accumulate, islice
from typing import Final

from twinledger.bulk.tables.headings.header import is_exported_register, names_relationships
from twinledger.bulk.tables.headings.shapes import (
    EMPTY,
    NUMBER,
    NUMERIC_TIME,
    TIME,
    TIME_OF_DAY,
    WORD,
    Shape,
    form_of,
)
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import folded
from twinledger.core.ledger.patterns import lazy_pattern

_ROWS_EXAMINED: Final = 1000
_COLUMNS_EXAMINED: Final = 100
_ROWS_OF_DATA: Final = 5
_YEAR_OR_DATE: Final = lazy_pattern(r"\d{1,4}[-./]\w{1,3}[-./]\d\d|(19|20)\d\d\b")
"""A doubtful table is kept, so this is enough of a time."""
_DESCRIPTION: Final = lazy_pattern(
    r"(?<![a-z])(read ?me|lies ?mich|lisez.?moi|licen[cs]e|copying|change ?log|citation"
    r"|meta ?dat(a|en)|disclaimer)(?![a-z])"
)
_BESIDE_DATA: Final = lazy_pattern(
    r"(\w+ )?(info(rmation)?(s|en)?|about|notes?|details|events|summary|statistics|settings"
    r"|legende?|cover|contents|description|instructions|help|meta"
    r"|hinweise|deckblatt|zusammenfassung)"
)


def is_description(name: str) -> bool:
    """Returns whether a file is called like one that describes others."""
    return bool(_DESCRIPTION.search(folded(name)))


def is_log(rows: Iterable[Sequence[str]]) -> bool:
    """Returns whether rows are samples, unlike a text with dates or a list of periods."""
    count = leading = inner = 0
    for row in filter(None, islice(rows, _ROWS_EXAMINED)):
        count = count + 1
        forms = Shape((0, row)).forms
        times = [i for i, form in enumerate(forms) if form in (TIME, NUMERIC_TIME)]
        if times and row[1:] and (NUMBER in forms or TIME_OF_DAY in forms or ":" in row[times[0]]):
            if times[0] == 0:
                leading += 1
            elif times[0] > 0 and len(times) == 1:
                inner += 1
    return 2 * leading >= count > 0 or leading + inner >= _ROWS_OF_DATA


def is_side_sheet(name: str) -> bool:
    """Returns whether a sheet is called like those that programs put beside their data."""
    return is_description(name) or bool(_BESIDE_DATA.fullmatch(folded(name)))


def holds_data(rows: Iterable[Sequence[object]], mapping: TableMapping) -> bool:
    """Returns whether rows may be the kind of table that the options ask for."""
    key = folded(mapping.id or mapping.source_column or "")
    are_timed = []
    for row in islice(rows, _ROWS_EXAMINED):
        cells = [text for cell in row[:_COLUMNS_EXAMINED] if (text := str(cell).strip())]
        if key:
            if key.isdecimal() or key in map(folded, cells):
                return True
        elif len(cells) > 1:
            if _is_time(cells[0]) or is_exported_register(cells) or names_relationships(cells):
                return True
            numbers = [form_of(cell) not in WORD + EMPTY for cell in cells]
            has_time = any(map(_is_time, cells)) and (numbers[0] or bool(cells[2:]))
            are_timed.append(has_time or (numbers[0] and any(numbers[1:])))
    # Titles may be many, so it is enough if most rows from some row on have times.
    counts = enumerate(accumulate(reversed(are_timed)), 1)
    return any(
        2 * n >= rows and (n >= _ROWS_OF_DATA or rows == len(are_timed)) for rows, n in counts
    )


def _is_time(cell: str) -> bool:
    return form_of(cell) in (TIME, NUMERIC_TIME, TIME_OF_DAY) or bool(_YEAR_OR_DATE.match(cell))
