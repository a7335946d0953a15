"""Leaves out the rows that sum up others although they have a time."""

import math
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from itertools import compress, pairwise
from typing import Any, Final, TypeAlias

from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.headings.shapes import SUMMARY
from twinledger.exchange.tables.table import Block, Row, Table
from twinledger.exchange.tables.time_headers import END_WORDS, START_WORDS, words
from twinledger.exchange.tables.times.intervals import METER
from twinledger.inputs.dates import ORDERS, looks_like_time, parse_date_and_clock
from twinledger.inputs.numerals import numeral_of

_TOTALS: Final = "totals over the periods of other rows"
_CANDIDATES_MAX: Final = 100_000
_RIVALS_MAX: Final = 100
_ROWS_EXAMINED: Final = 5
_COLUMNS_EXAMINED: Final = 20
_DIGITS_MAX: Final = 40
_TERMS_MIN: Final = 4
_ROUNDING: Final = 0.002

_Span: TypeAlias = Sequence[Any]
"""The cells of a row's start and end."""


def without_totals(table: Table, first: Block) -> tuple[Table, Block]:
    """Returns a table in which the totals are remarks, and its first block."""
    if table.keeps_totals:
        return table, first
    headers = list(map(words, table.header))
    dated = [i for i, it in enumerate(first.columns) if it and looks_like_time(written(it[0]))]
    starts, ends = ([i for i in dated if it.search(headers[i])] for it in (START_WORDS, END_WORDS))
    finder: _Periods | _Marks
    if len(starts) == 1 and ends == [starts[0] + 1]:
        finder = _Periods(table, starts[0], dated)
    elif dated:
        finder = _Marks(table, first, dated[0])
    else:
        return table, first
    total_lines = cache(finder.total_lines)

    def sorted_out(block: Block) -> Block:
        is_plain = isinstance(finder, _Marks) and not finder.marked(block)
        if is_plain or (lines := total_lines()).isdisjoint(block.lines):
            return block
        totals = [(block.row(i), _TOTALS) for i, it in enumerate(block.lines) if it in lines]
        others = block.only([it not in lines for it in block.lines])
        return others._replace(remarks=[*block.remarks, *totals])

    return replace(table, blocks=lambda: map(sorted_out, table.blocks())), sorted_out(first)


class _Marks:
    """A total has a word such as "Total" in an empty column, or only a date among whole times.

    A reading at midnight or with a remark may look the same, so all such rows must add up.
    """

    def __init__(self, table: Table, first: Block, time: int) -> None:
        self._table, self._time = table, time
        cells = [[*map(written, it[:_ROWS_EXAMINED])] for it in first.columns[:_COLUMNS_EXAMINED]]
        self._has_clocks = any(":" in written(it) for it in first.columns[time][:_ROWS_EXAMINED])
        self._labels = [
            i for i, it in enumerate(cells) if "" in it and all(map(SUMMARY.match, {*it} - {""}))
        ]
        self._values = [i for i, it in enumerate(cells) if any(map(numeral_of, it))]

    def marked(self, block: Block) -> set[int]:
        """Returns the lines of a block that look like totals."""
        marks = {
            index: {it for it in {*block.columns[index]} if SUMMARY.match(written(it))}
            for index in self._labels
        }
        if self._has_clocks:
            days = {it for it in block.columns[self._time] if type(it) is str and ":" not in it}
            marks[self._time] = set(filter(looks_like_time, days))
        rows = (
            compress(block.lines, map(texts.__contains__, block.columns[index]))
            for index, texts in marks.items()
            if texts
        )
        return set().union(*rows)

    def total_lines(self) -> set[int]:
        """Returns the marked lines, if in one column they sum up the rows above or below."""
        lines: set[int] = set()
        sums = {index: _Sums() for index in self._values}
        for block in self._table.blocks():
            lines |= self.marked(block)
            for index, column in [*sums.items()]:
                is_marked = map(lines.__contains__, block.lines)
                if not all(map(column.add, block.columns[index], is_marked)):
                    del sums[index]
            if not sums or len(lines) > _CANDIDATES_MAX:
                return set()
        return lines if any(each.add_up() for each in sums.values()) else set()


class _Sums:
    """Compares the marked numbers of one column with the runs of other numbers between them."""

    def __init__(self) -> None:
        self._run = self._all = 0.0
        self._terms = 0
        self._mark: float | None = None
        self._proofs = {"above": 0, "below": 0}
        """For each side that every mark has summed up, how many numbers went into these sums."""

    def add(self, cell: object, is_marked: bool) -> bool:
        """Takes the next cell, and returns whether the marked ones may still be totals."""
        numeral = numeral_of(written(cell)[:_DIGITS_MAX])
        number = numeral.value(numeral.marks[0]) if numeral else 0
        if is_marked:
            self._compare("above", number, self._run, self._all)
            self._compare("below", self._mark, self._run)
            self._mark, self._run, self._terms = number, 0, 0
        else:
            self._run, self._all = self._run + number, self._all + number
            self._terms += number > 0
        return number >= 0 and bool(self._proofs)  # with both signs, sums agree by chance

    def add_up(self) -> bool:
        """Returns the verdict, after the last cell."""
        self._compare("below", self._mark, self._run)
        return max(self._proofs.values(), default=0) >= _TERMS_MIN

    def _compare(self, side: str, mark: float | None, *sums: float) -> None:
        if mark is None or side not in self._proofs:
            return
        if any(math.isclose(mark, each, rel_tol=_ROUNDING) for each in sums):
            self._proofs[side] += self._terms if self._terms > 1 else 0
        else:
            del self._proofs[side]


class _Periods:
    """A total starts with one shorter row, ends with another, and stands next to one of them."""

    def __init__(self, table: Table, start: int, dated: list[int]) -> None:
        self._table, self._span = table, slice(start, start + 2)
        self._headers = {i: words(it) for i, it in enumerate(table.header) if i not in dated}

    def total_lines(self) -> set[int]:
        """Reads the table once, and again if a row may be a total."""
        waiting: dict[tuple[int, Any], list[Row]] = {}
        for count, (side, row) in enumerate(self._candidates()):
            if count == _CANDIDATES_MAX:
                break
            waiting.setdefault((side, row[1][self._span][side]), []).append(row)
        lines: set[int] = set()
        for _, cells in self._rows() if waiting else ():
            for key in enumerate(cells[self._span]):
                rows = waiting.get(key, [])[:_RIVALS_MAX]
                lines.update(line for line, it in rows if self._includes(it, cells))
        return lines

    def _rows(self) -> Iterator[Row]:
        for block in self._table.blocks():
            yield from zip(block.lines, zip(*block.columns, strict=True), strict=True)

    def _candidates(self) -> Iterator[tuple[int, Row]]:
        """Yields each row that shares one side with a shorter neighbour, with its other side."""
        for upper, lower in pairwise(self._rows()):
            (start, end), (next_start, next_end) = upper[1][self._span], lower[1][self._span]
            if (start == next_start) != (end == next_end):
                for row, neighbour in ((upper, lower), (lower, upper)):
                    if self._includes(row[1], neighbour[1]):
                        yield int(start == next_start), row

    def _includes(self, total: Sequence[Any], row: Sequence[Any]) -> bool:
        """Returns whether a row is of the same sensor and of a shorter period."""
        for index, header in self._headers.items():
            if total[index] not in ("", row[index]):
                text, is_name = (
                    written(total[index]),
                    METER.fullmatch(header) or header[-2:] == "id",
                )
                if is_name or not (numeral_of(text) or SUMMARY.match(text)):
                    return False
        return _is_longer(total[self._span], row[self._span])


def _is_longer(outer: _Span, inner: _Span) -> bool:
    cells, verdicts = [*map(written, (outer[0], *inner, outer[1]))], set()
    for order in ORDERS if outer != inner else ():
        with suppress(ValueError):
            times = (parse_date_and_clock(it, order) for it in cells)
            times_us = [it.clock_us - (it.offset_us or 0) for it in times]
            verdicts.add(times_us == sorted(times_us))
    return True in verdicts
