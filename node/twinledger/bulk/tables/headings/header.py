"""Finds the header among a table's first rows, between titles above it and units below it."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import islice, takewhile
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.headings.column_names import (
    completed_names,
    names_in,
    names_in_titles,
    realigned,
)
from twinledger.bulk.tables.headings.header_rows import HEADING_ROWS_MAX, Above, find_data
from twinledger.bulk.tables.headings.heading import Heading, has_split_number
from twinledger.bulk.tables.headings.shapes import (
    NUMBER,
    TIME,
    TIME_OF_DAY,
    UNIT_HEADER,
    Anchor,
    Shape,
    is_unit,
)
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import HEAD_ROWS, Row, folded
from twinledger.bulk.tables.time_headers import TIME_HEADER, names_time
from twinledger.core.inputs.cells import written
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

TITLE_ROWS_MAX: Final = 3000
_SECTION: Final = lazy_pattern(r"\[[\w ]{1,40}\]")
_DATA_SECTION: Final = lazy_pattern(r"(?i)\[(?!meta)\w{0,20}data\d?\]")
EXPORTED_COLUMNS: Final = ("id", "model", "owner", "retired", "successor")


def find_heading(name: str, rows: Iterable[Row], mapping: TableMapping) -> Heading:
    """Returns the heading of a table, given its rows that are not empty.

    Raises:
        LedgerError: FILE_UNREADABLE if there are none; FILE_AMBIGUOUS; BAD_REQUEST.
    """
    rest = map(Shape, rows)
    titles = list[Shape]()
    head = list[Shape]()
    for row in rest:
        if row.line >= (mapping.header_row or 0):
            head = [row, *islice(rest, HEAD_ROWS - 1)]
            break
        titles += [row] if len(titles) < TITLE_ROWS_MAX else []
    if mapping.header_row and (not head or head[0].line != mapping.header_row):
        detail = f"{name}: line {mapping.header_row} is empty, but --header-row names it"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not head:
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} is empty")
    if mapping.header_row != 0 and is_exported_register(head[0].texts):
        heading = _heading(head, 0, 1)
    elif (
        mapping.id
        or mapping.source_column
        or any(
            names_relationships(shape.texts)
            for shape in head
            if not shape.has_data or shape is head[0]
        )
    ):
        heading = _of_register(head, mapping)
    else:
        has_sections = _SECTION.fullmatch(" ".join(head[0].filled))
        while (has_sections or not _ends_in_data(head)) and len(head) < TITLE_ROWS_MAX:
            if not (more := list(islice(rest, HEAD_ROWS))):
                break
            head += more
        heading = _of_samples(name, head, mapping)
    heading.titles[:0] = titles
    return heading


def names_a_column(cells: Sequence[str], mapping: TableMapping) -> bool:
    """Returns whether a row has the header of times, or one that the options name."""
    wanted = {folded(name) for name in (mapping.id, mapping.source_column, *mapping.time) if name}
    names = {folded(cell) for cell in cells if not cell.isdecimal()}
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


def _ends_in_data(head: Sequence[Shape]) -> bool:
    last = Counter(shape.anchor for shape in head[-HEAD_ROWS // 4 :])
    anchor, count = last.most_common(1)[0]
    return anchor not in (None, Anchor(NUMBER, 1)) and count > HEAD_ROWS // 5


def _data_section(head: Sequence[Shape]) -> int:
    """Returns the index of a line such as [Data] below lists of dated settings; else 0."""
    for index, row in enumerate(head if _SECTION.fullmatch(head[0].label) else ()):
        if TIME in row.forms[:2] and NUMBER in row.forms:
            break
        if _DATA_SECTION.fullmatch(row.label):
            is_dated = any(
                shape.forms.startswith(TIME) for shape in head[index:][:HEADING_ROWS_MAX]
            )
            return index if is_dated and 2 * index < len(head) else 0
    return 0


def _heading(head: Sequence[Shape], header: int | None, first: int) -> Heading:
    """Returns a heading by the indexes of its header and of the first row of data."""
    data = head[first:]
    breaks = sum(len(re.findall(r"\r\n?|\n", str(cell))) for cell in head[-1].row[1])
    first_line = data[0].line if data else head[-1].line + 1 + breaks
    widths = Counter(shape.width for shape in data)
    if header is None:
        width = widths.most_common(1)[0][0]
        return Heading([""] * width, {width}, first_line, list(head[:first]))
    names = names_in(head[header])
    # Either the header or the rows of data may end with spare separators.
    width = max(widths, key=lambda width: (widths[width], width == len(names)), default=len(names))
    spare = (cell for shape in data if shape.width == width for cell in shape.row[1][len(names) :])
    if any(names[width:]) or any(map(written, spare)):
        width = len(names)
    padded = [*names, *[""] * width][:width]
    return Heading(padded, {width, len(names)}, first_line, list(head[:header]), head[header:first])


def _of_register(head: Sequence[Shape], mapping: TableMapping) -> Heading:
    if mapping.header_row == 0:
        return _heading(head, None, 0)
    fullest = max(len(shape.filled) for shape in head)
    full = [i for i, row in enumerate(head) if 2 * len(row.filled) > fullest] or [0]
    named = (
        i
        for i in full
        if names_a_column(head[i].texts, mapping) or names_relationships(head[i].texts)
    )
    header = 0 if mapping.header_row else next(named, full[0])
    names = head[header].texts
    wanted = folded(mapping.id or mapping.source_column or "source")
    key = next((i for i, name in enumerate(names) if wanted in (folded(name), str(i + 1))), None)
    columns = range(len(names))

    def is_units(row: Shape) -> bool:
        has_no_id = key is not None and row.at(key) in ("", "-", "[-]")
        return has_no_id and not row.has_data and 2 * row.unit_share(columns) >= 1

    def is_types(row: Shape) -> bool:
        return (
            len(row.filled) > 1
            and row.is_types(columns)
            and row.is_types([key or 0])
            and not row.label[0].isdigit()
        )

    below = [
        *takewhile(
            lambda shape: is_units(shape) or is_types(shape) or shape.is_rule, head[header + 1 :]
        )
    ]
    heading = _heading(head, header, header + 1 + len(below))
    heading.units = [shape for shape in below if is_units(shape) and not shape.is_rule]
    heading.key = "" if key is None else names[key]
    return heading


def _of_samples(name: str, head: Sequence[Shape], mapping: TableMapping) -> Heading:
    start = bool(mapping.header_row)
    skipped = start or _data_section(head)
    if not (data := find_data(head[skipped:])):
        if mapping.header_row == 0:
            return _heading(head, None, 0)
        named = (i for i, row in enumerate(head) if names_a_column(row.texts, mapping))
        index = 0 if start else next(named, 0)
        return _heading(head, index, index + 1)
    sure = data[0] + skipped
    anchor = data[1]
    above = Above(head, sure, anchor)
    header = above.header(name, mapping) if mapping.header_row is None else 0 if start else None
    first = above.first_data(header)
    # The rows below another header, and footers, say nothing about this table's width.
    run = list(takewhile(lambda shape: shape.anchor or len(shape.filled) == 1, head[sure:]))
    run = [shape for shape in run if shape.anchor]
    heading = _heading([*head[:sure], *run], header, first)
    heading.anchor = anchor
    strays = [
        title.row for title in heading.titles if title.hides_readings and not title.is_comment
    ]
    heading.strays = strays if strays[1:] and not start else []
    if header is None:
        if mapping.header_row is None:
            heading.header = names_in_titles(heading.titles, len(heading.header)) or heading.header
        return heading
    heading.header = realigned(heading.header, run, anchor.column)
    _fit_width(heading, run, anchor)
    _check_width(name, heading, run, mapping)
    upper = list(
        takewhile(lambda shape: shape.width > 1, head[:header][: -HEADING_ROWS_MAX - 1 : -1])
    )
    heading.units = _unit_rows(above, upper, head[header + 1 : first], anchor)
    plain = heading.header
    if len(heading.header) <= head[header].width or not heading.header[-1]:
        heading.header = completed_names(heading, upper, above.values, mapping)
    if heading.header != plain:  # a second row of names is no row of units
        heading.units = list(filter(above.is_units, heading.units))
    return heading


def _unit_rows(
    above: Above, upper: Sequence[Shape], lower: Sequence[Shape], anchor: Anchor
) -> list[Shape]:
    """Returns the rows above and below the header that may hold units, the likeliest first."""
    below = [
        shape
        for shape in lower
        if shape.width > 1 and not (shape.is_rule or shape.is_types(above.values))
    ]
    stated = [
        shape for shape in upper if UNIT_HEADER.fullmatch(shape.at(0)) and above.covers(shape)
    ]
    stated = [
        shape for shape in stated if shape.filled[2:] or not above.values[1:]
    ]  # else a mere title
    stated += [
        shape
        for shape in upper[:1]
        if not shape.at(anchor.column)
        and above.is_units(shape)
        and any(text[1:] for text in shape.filled)
    ]
    units = [*filter(above.is_units, below), *stated[:1]]
    return units + [shape for shape in below if shape not in units and not shape.has_data]


def _check_width(name: str, heading: Heading, data: Sequence[Shape], mapping: TableMapping) -> None:
    """Asks about rows that still do not fit their header, unless an option explains them."""
    width = len(heading.header)
    heading.is_confirmed = bool(mapping.header_row)
    wider = [
        shape for shape in data if shape.width == width + 1 and shape.width not in heading.widths
    ]
    if wider[1:] and all(
        shape.forms.count(NUMBER) == len(shape.texts[-2:]) and has_split_number(shape.texts)
        for shape in wider
    ):
        heading.joins_decimals = mapping.decimal in (",", "comma")
        if mapping.decimal is None:
            answers = [
                FileAnswer(f"{','.join(wider[0].texts[-2:])} is one number", {"decimal": "comma"}),
                FileAnswer("they are two", {"decimal": "point"}),
            ]
            doubts = Doubts(name)
            doubts.add(
                "the last two cells may be one number: add --decimal comma or --decimal point",
                "decimal",
                line=wider[0].line,
                answers=answers,
            )
            raise doubts.error()
    if (
        data[1:]
        and not heading.joins_decimals
        and heading.widths.isdisjoint(shape.width for shape in data)
    ):
        usual = data[0].width
        if not heading.is_confirmed:
            raise heading.misfit_error(name, usual)
        heading.header += [f"column {index + 1}" for index in range(width, usual)]
        heading.widths = {usual, len(heading.header)}


def _fit_width(heading: Heading, data: Sequence[Shape], anchor: Anchor) -> None:
    """Explains a header that has more or fewer cells than the rows, where that is safe."""
    names = heading.header
    header = heading.rows[0]
    usual = Counter(shape.width for shape in data).most_common(1)[0][0]
    row = next(shape for shape in data if shape.width == usual)
    if usual == len(names) + 1 and anchor.form == TIME:
        if not header.names_times(0) and not anchor.column:
            unnamed = 0  # the times have no name
        elif anchor.column and names_time(header.at(anchor.column - 1)):
            unnamed = 0  # the row numbers have none, as R writes them
        elif row.forms[anchor.column + 1 :].startswith(TIME_OF_DAY) and not names_time(
            header.at(anchor.column + 1)
        ):
            unnamed = anchor.column + 1  # one name for the date and the time of day
        else:
            return
        if not heading.rows[1:] and (unnamed or anchor.column or "." in "".join(row.texts[1:])):
            names.insert(unnamed, "")
            heading.widths = {usual}
    elif 1 < usual < len(names) and len(data) > 1:
        # "Date,Time" above one cell, or "Temp, °C" without quotes, would shift the other names.
        times = [i for i, text in enumerate(header.texts) if TIME_HEADER.fullmatch(folded(text))]
        is_shifted = any(row.forms[i : i + 1] == NUMBER for i in times)
        if not is_shifted and not any(cell[1:] and is_unit(cell) for cell in header.filled):
            heading.widths.update(range(usual, len(names)))
            heading.short_width = usual
