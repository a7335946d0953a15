"""Carries a date down that is written once a day: on a line of its own, or on the first row."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice, pairwise
from typing import Any, Final

from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import HEAD_ROWS, Block, Table
from twinledger.bulk.tables.time_headers import DATE_WORDS, names_time, words
from twinledger.bulk.tables.times.time_numbers import date_format
from twinledger.bulk.tables.times.time_parts import MIDNIGHT, clock_of, heading_of
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import clock_in, looks_like_time, patterned_time
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.patterns import lazy_pattern

_LABELLED: Final = lazy_pattern(r"(\D*[:=]|\D*)\s*(.+)")
_MAY_NAME_DAY: Final = lazy_pattern(r"(?i)\d|\w(day|tag)\b")
_SECTIONS: Final = "rows that give the date of those below"
_ROWS_MIN: Final = 3
_COLUMNS_EXAMINED: Final = 4


def with_dates(table: Table, first: Block, mapping: TableMapping) -> tuple[Table, TableMapping]:
    """Returns the table with a date in each row and its options, or else its arguments."""
    if len(first.lines) < _ROWS_MIN:  # rows that look like a footer come in a block of their own
        starts = islice(table.blocks(), 2)
        head = [start.row(i) for start in starts for i in range(min(len(start.lines), HEAD_ROWS))]
        first = Block.of(head, len(table.header))
    heads = [list(map(written, column[:HEAD_ROWS])) for column in first.columns[:_COLUMNS_EXAMINED]]
    for clock, cells in enumerate(heads):
        digits = 2 * sum(
            pattern in heading_of(table, clock).lower() for pattern in ("hh", "hhmm", "hhmmss")
        )
        if not any(_clock_us(cell, digits) is not None for cell in cells[:10]):
            continue
        rows = [i for i, cell in enumerate(cells) if _clock_us(cell, digits) is not None]
        days = [heads[clock - 1][i] for i in rows] if clock else [""]
        filled = list(filter(None, days))
        if _is_day(days[0]) and 3 * len(filled) <= 2 * len(days):
            if all(a != b for a, b in pairwise(filled)):
                return _carried(table, clock - 1, clock, digits), mapping
        elif not any(looks_like_time(written(cell)) for cell in first.row(rows[0])[1]) and (
            (names_time(table.header[clock]) or not clock)
            and any(map(_section_date, zip(*first.columns, strict=True)))
        ):
            dated = _carried(table, len(table.header), clock, digits)
            time = dated.reference(len(table.header)), *(mapping.time or [dated.reference(clock)])
            return dated, mapping if mapping.time[1:] else replace(mapping, time=time)
        break
    return table, mapping


def _carried(table: Table, date: int, clock: int, digits: int) -> Table:
    """Fills the column `date`, which is a new one if the dates have lines of their own."""
    has_sections = date == len(table.header)

    def blocks() -> Iterator[Block]:
        day = _section_date(table.titles[-1:] or [""]) if has_sections else ""
        previous_us = 0
        for block in table.blocks():
            days = []
            keep = []
            remarks = list(block.remarks)
            breaks = sorted(_breaks(block, clock, digits, has_sections=has_sections), reverse=True)
            for line, row in zip(block.lines, zip(*block.columns, strict=True), strict=True):
                while breaks and breaks[-1] < line:
                    day = ""
                    _ = breaks.pop()
                if own := _section_date(row) if has_sections else written(row[date]):
                    day, previous_us = own, 0
                if (clock_us := _clock_us(written(row[clock]), digits)) is not None:
                    # A clock that goes back further than in autumn is of an unknown day.
                    if clock_us < previous_us - HOUR_US:
                        day = ""
                    previous_us = clock_us
                elif has_sections and not own and (written(row[clock]) or written(row[0])):
                    day = ""  # it may be the next date, in an unknown form
                # Without the question mark, a date would pass as 00:00.
                unknown = "?" if has_sections and clock_us is None else ""
                days.append((day or unknown) if written(row[clock]) else own)
                keep.append(not (own and has_sections))
                remarks += [] if keep[-1] else [((line, row), _SECTIONS)]
            day = "" if breaks else day
            columns = [*block.columns[:date], days, *block.columns[date + 1 :]]
            yield block._replace(columns=columns, remarks=remarks).only(keep)

    notes = [*table.notes, "each date also holds for the rows below it"]
    return replace(
        table,
        header=[*table.header, ""] if has_sections else [*table.header],
        blocks=blocks,
        notes=notes,
        has_added_column=has_sections,
    )


def _breaks(block: Block, clock: int, digits: int, *, has_sections: bool) -> Iterator[int]:
    """Yields the lines that are not read, and that may have begun another day."""
    for line, cells in block.misfits:
        has_clock = clock < len(cells) and _clock_us(written(cells[clock]), digits) is not None
        if not has_clock or (not has_sections and written(cells[clock - 1])):
            yield line
    for (line, cells), _ in block.remarks:
        if any(_MAY_NAME_DAY.search(written(cell)) for cell in cells[: clock + 1]):
            yield line


def _clock_us(cell: str, digits: int) -> int | None:
    """`digits` is the length of a pattern such as HHMM in the column's header."""
    if digits and cell.isdigit():
        cell = f"{cell.zfill(digits)[:2]}:{cell.zfill(digits)[2:4] or '00'}"
    clock = clock_of(cell)
    return clock.clock_us if clock else None


def _is_day(text: str) -> bool:
    return looks_like_time(text) and not clock_in(MIDNIGHT.sub("", text))


def _section_date(row: Sequence[Any]) -> str:
    """Returns the date of a row such as "Date: 14.03.2026"; an empty text for other rows."""
    if any(map(written, row[1:])):
        return ""
    if _is_day(text := written(row[0])[:100].strip("#*-=[]:,; ")):
        return text
    match = _LABELLED.fullmatch(text)
    if not match or not (DATE_WORDS.match(label := words(match[1])) or label in ("day", "tag")):
        return ""
    if "%d" in (form := date_format(match[1], [match[2]]) or "") and "%H" not in form:
        return patterned_time(match[2], form).isoformat().partition("T")[0]
    return match[2] if _is_day(match[2]) else ""
