"""Finds the rows that may sum up others although they have a time.

A total among the samples doubles every sum. But a reading can look the same, so none is left out
until --totals says so.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, cached_property
from itertools import compress, groupby, islice, pairwise, product
from typing import Any, Final, TypeAlias

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import HEAD_ROWS, Block, Row, Table, quoted
from twinledger.bulk.tables.time_headers import END_WORDS, START_WORDS, words
from twinledger.bulk.tables.times.intervals import METER
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import ORDERS, looks_like_time, parse_date_and_clock
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

_TOTALS: Final = "totals over the periods of other rows"
_WORD: Final = lazy_pattern(
    r"(?i)\b(grand |sub-?|day |daily |weekly |monthly |shift |tages|monats|gesamt|zwischen)?"
    r"(total[se]?|totaal|sum|summ[ae]|somme|suma|toplam|celkem|razem|gesamt|average"
    r"|mittel(wert)?)\b:?"
)
_GAP: Final = lazy_pattern(r"-99+([.,][09]+)?")
_DIGITS: Final = lazy_pattern(r"\d+")
_SUMS_MAX: Final = 500_000
_COLUMNS_EXAMINED: Final = 50
_ROWS_AT_ONCE: Final = 5_000
_RUNS_EXAMINED: Final = 100
_SPANS_EXAMINED: Final = 100
_TOTALS_MAX: Final = 1_000_000
_ROUNDING: Final = 0.02

_Span: TypeAlias = Sequence[Any]
"""The cells of a row's start and end."""
_Sum: TypeAlias = tuple[float, int]
"""The sum of some numbers, and how many of them are not 0."""
_Hint: TypeAlias = tuple[int, str]
"""A column and a text in it, which marks totals only if the rows with that text add up."""


def without_totals(
    table: Table, first: Block, mapping: TableMapping, doubts: Doubts
) -> tuple[Table, Block]:
    """Returns a table in which the totals are remarks, and its first block.

    Without --totals, reading a block that has one adds a doubt.
    """
    if mapping.totals not in (None, "skip", "keep"):
        detail = f"--totals takes skip or keep, not {quoted(mapping.totals)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if mapping.totals == "keep" or not first.lines:
        return table, first
    totals_in = _finder(table, first, mapping)

    def sorted_out(block: Block) -> Block:
        if not (lines := totals_in(block)):
            return block
        totals = [(block.row(i), _TOTALS) for i, line in enumerate(block.lines) if line in lines]
        if not mapping.totals:
            _ask(totals[0][0], doubts)
        others = block.only([line not in lines for line in block.lines])
        return others._replace(remarks=[*block.remarks, *totals])

    return replace(table, blocks=lambda: map(sorted_out, table.blocks())), sorted_out(first)


def _ask(row: Row, doubts: Doubts) -> None:
    doubts.add(
        f"{quoted(', '.join(filter(None, map(written, row[1]))))} may be a total of other rows: add"
        " --totals skip to leave such rows out, or --totals keep if they are readings",
        "totals",
        topic="--totals",
        line=row[0],
        answers=[
            FileAnswer("such rows are totals; leave them out", {"totals": "skip"}),
            FileAnswer("they are readings", {"totals": "keep"}),
        ],
    )


def _finder(table: Table, first: Block, mapping: TableMapping) -> Callable[[Block], set[int]]:
    """Returns a function that gives the lines of a block's totals."""
    headers = list(map(words, table.header))
    options = filter(None, (mapping.twin_column, mapping.series_column, *mapping.group_by))
    keys = {i for i in map(table.find, options) if i is not None}
    keys.update(
        i
        for i, header in enumerate(headers)
        if METER.fullmatch(header) or header.endswith(("id", "twin"))
    )
    dated = [i for i, column in enumerate(first.columns) if looks_like_time(written(column[0]))]
    starts, ends = (
        [i for i in dated if pattern.search(headers[i])] for pattern in (START_WORDS, END_WORDS)
    )
    if len(starts) != 1 or ends != [starts[0] + 1]:
        return _Marks(table, first, dated, keys, is_expected=bool(mapping.totals)).totals_in
    lines = _Periods(table, starts[0], dated, keys).total_lines()
    return lambda block: lines.intersection(block.lines)


def _rows(table: Table) -> Iterator[Row]:
    for block in table.blocks():
        yield from zip(block.lines, zip(*block.columns, strict=True), strict=True)


def _number(cell: object) -> float:
    text = written(cell)[:40]
    numeral = None if _GAP.fullmatch(text) else numeral_of(text)
    return numeral.value(numeral.marks[0]) if numeral else 0


class _Marks:
    """A total has a word such as "Total", or only a date among whole times.

    A word within a longer remark is only a hint, and so is a date beside totals that have a word.
    """

    def __init__(
        self, table: Table, first: Block, dated: list[int], keys: set[int], *, is_expected: bool
    ) -> None:
        self._table, self._first = table, first
        self._share_min = 0.2 if is_expected else 0.5  # an answer must hold while its file grows
        heads = {
            i: column[:HEAD_ROWS] for i, column in enumerate(first.columns[:_COLUMNS_EXAMINED])
        }
        self._values = [head for head in heads if head not in keys and head not in dated]
        self._labels = [
            i for i in self._values if not any(numeral_of(written(cell)) for cell in heads[i])
        ]
        self._times = [i for i in dated[:1] if any(":" in str(cell) for cell in heads.get(i, ()))]
        self._is_likely = cache(self._marks_totals)
        # Where no cell prevails, "Total power" names a series.
        usual = {i: Counter(heads[i]).most_common(1)[0] for i in self._labels}
        self._remarks = [
            i for i, (cell, count) in usual.items() if not cell or 2 * count > len(heads[i])
        ]
        self._usual = {usual[i][0] for i in self._remarks}
        self._has_words = any(self._with_word(first.columns[remark]) for remark in self._remarks)

    def totals_in(self, block: Block) -> set[int]:
        """Returns the lines of a block's totals."""
        lines = self._marked_lines(block)
        hints = self._hints(block, lines)
        if any(hint not in self._verdicts for hint in hints.values()):
            detail = f"{self._table.name} has too many rows that may be totals"
            raise LedgerError(Code.FILE_TOO_LARGE, f"{detail}; split it, or add --totals keep")
        return lines.union(line for line, hint in hints.items() if self._verdicts[hint])

    def _with_word(self, cells: Sequence[Any]) -> set[str]:
        return {
            cell
            for cell in {*cells} - self._usual
            if isinstance(cell, str) and _WORD.search(cell[:80])
        }

    def _hints(self, block: Block, marked: set[int]) -> dict[int, _Hint]:
        """Returns the hints of a block, by line. Remarks count without their numbers."""
        texts = {
            i: {cell: _DIGITS.sub("", cell) for cell in self._with_word(block.columns[i])}
            for i in self._remarks
        }
        for i in self._times if self._has_words or any(texts.values()) else ():
            texts = {i: {mark: mark for mark in self._marks(i, block.columns[i])}, **texts}
        return {
            line: (index, known[cell])
            for index, known in texts.items()
            if known
            for line, cell in zip(block.lines, block.columns[index], strict=True)
            if cell in known and line not in marked
        }

    def _hinted_rows(self) -> Iterator[tuple[_Hint | None, int, Sequence[Any]]]:
        """Yields the rows, each total and hint with its line. Other rows have the line 0."""
        for block in self._table.blocks():
            marked = self._marked_lines(block)
            hints = self._hints(block, marked)
            for line, cells in zip(block.lines, zip(*block.columns, strict=True), strict=True):
                yield hints.get(line), line if line in hints or line in marked else 0, cells

    @cached_property
    def _verdicts(self) -> dict[_Hint | None, bool]:
        """For each examined hint, whether enough of its rows add up those above or below them."""
        groups = groupby(self._hinted_rows(), lambda entry: entry[:2])
        runs = [
            (hint, bool(line), self._sums(entry[2] for entry in run))
            for (hint, line), run in islice(groups, _SUMS_MAX // (len(self._values) + 1))
        ]
        counts = Counter(hint for hint, _, _ in runs)
        proofs = Counter(
            hint
            for side, column in product((runs, runs[::-1]), self._values)
            for hint, fits in Counter(self._adding_up(side, column)).items()
            if fits >= self._share_min * counts[hint]
        )
        # Among many columns, one adds up by chance.
        width = len(self._values) - len(self._labels)
        return {
            count: count in proofs and 4 * proofs[count] * counts[count] >= width
            for count in counts
        }

    def _adding_up(
        self, runs: list[tuple[_Hint | None, bool, dict[int, _Sum]]], column: int
    ) -> Iterator[_Hint]:
        """Yields the hint of each row that sums up the readings since the top or another total."""
        so_far = top = last_total = last_grand_total = (0.0, 0)
        last_alike: dict[_Hint | None, _Sum] = {}
        for hint, is_marked, sums in runs:
            own = sums[column]
            is_total = is_marked
            if hint:
                starts = [top, last_grand_total]
                if hint[0] in self._remarks:
                    starts += last_total, last_alike.get(hint, top)
                spans = ((so_far[0] - total, so_far[1] - terms) for total, terms in starts)
                if is_total := any(_adds_up(own, span) for span in spans):
                    yield hint
                    last_grand_total = so_far if last_total == so_far else last_grand_total
            if is_total:
                last_total = so_far
            else:
                so_far = so_far[0] + own[0], so_far[1] + own[1]
            last_alike[hint] = so_far

    def _marked_lines(self, block: Block) -> set[int]:
        lines: set[int] = set()
        for index in (*self._times, *self._labels):
            cells = block.columns[index]
            if (marks := self._marks(index, cells)) and self._is_likely(index):
                lines.update(compress(block.lines, map(marks.__contains__, cells)))
        return lines

    def _marks(self, index: int, cells: Sequence[Any]) -> set[str]:
        if index in self._times:
            days = {cell for cell in cells if isinstance(cell, str) and ":" not in cell}
            return set(filter(looks_like_time, days))
        return {
            cell for cell in {*cells} if isinstance(cell, str) and _WORD.fullmatch(cell.strip())
        }

    def _marks_totals(self, index: int) -> bool:
        """A word among empty cells is enough. A midnight or a machine's mode must add up."""
        cells = self._first.columns[index]
        if index in self._labels and 2 * cells.count("") > len(cells):
            return True
        rows = (cells for _, cells in _rows(self._table))
        runs = groupby(rows, lambda row: bool(self._marks(index, [row[index]])))
        sums = [
            (is_marked, self._sums(islice(run, 1) if is_marked else run))
            for is_marked, run in islice(runs, _RUNS_EXAMINED)
        ]
        for side in (sums, sums[::-1]):  # a total stands below its rows, or above them
            pairs = [(total, run) for (is_marked, total), (_, run) in pairwise(side) if is_marked]
            for column in self._values:
                fits = [
                    _adds_up(total[column], run[column]) for total, run in pairs if run[column][1]
                ]
                if any(fits) and sum(fits) >= self._share_min * len(fits):
                    return True
        return False

    def _sums(self, rows: Iterator[Sequence[Any]]) -> dict[int, _Sum]:
        sums = dict.fromkeys(self._values, (0.0, 0))
        while some := [*islice(rows, _ROWS_AT_ONCE)]:
            for index in sums:
                for cell, count in Counter(row[index] for row in some).items():
                    if number := _number(cell):
                        sums[index] = sums[index][0] + number * count, sums[index][1] + count
        return sums


def _adds_up(marked: _Sum, run: _Sum) -> bool:
    (number, _), (total, terms) = marked, run
    return (
        terms > 1 and 0 < abs(total) < math.inf and math.isclose(number, total, rel_tol=_ROUNDING)
    )


class _Periods:
    """A total starts with one shorter row, ends with another, and stands next to one of them."""

    def __init__(self, table: Table, start: int, dated: list[int], keys: set[int]) -> None:
        self._table = table
        self._span = slice(start, start + 2)
        self._keys = keys
        self._others = {*range(len(table.header))} - {*dated, *keys}

    def total_lines(self) -> set[int]:
        """Reads the table once, and again if a row may be a total."""
        waiting: dict[tuple[int, Any], dict[_Span, list[int]]] = {}
        for count, (side, (line, cells)) in enumerate(self._candidates()):
            if count == _TOTALS_MAX:
                detail = f"{self._table.name} has over {_TOTALS_MAX:,} totals; split it"
                raise LedgerError(Code.FILE_TOO_LARGE, detail)
            span = cells[self._span]
            waiting.setdefault((side, span[side]), {}).setdefault(span, []).append(line)
        lines: set[int] = set()
        for _, cells in _rows(self._table) if waiting else ():
            for spans in filter(None, map(waiting.get, enumerate(cells[self._span]))):
                for span in [*islice(spans, _SPANS_EXAMINED)]:
                    lines.update(spans.pop(span) if _is_longer(span, cells[self._span]) else ())
        return lines

    def _candidates(self) -> Iterator[tuple[int, Row]]:
        """Yields each row that shares one side with a shorter neighbour, with its other side."""
        for upper, lower in pairwise(_rows(self._table)):
            (start, end), (next_start, next_end) = upper[1][self._span], lower[1][self._span]
            if (start == next_start) != (end == next_end):
                for row, neighbour in ((upper, lower), (lower, upper)):
                    if self._includes(row[1], neighbour[1]):
                        yield int(start == next_start), row

    def _includes(self, total: Sequence[Any], row: Sequence[Any]) -> bool:
        """Returns whether a row has a shorter period of one of the same series."""
        pairs = [(written(total[other]), written(row[other])) for other in self._others]
        return (
            all(total[key] in ("", row[key]) for key in self._keys)
            and all(
                cell in ("", own) or numeral_of(cell) or _is_remark(cell, own)
                for cell, own in pairs
            )
            and (
                any(numeral_of(cell) and own for cell, own in pairs)
                or not any(numeral_of(own) for _, own in pairs)
            )
            and _is_longer(total[self._span], row[self._span])
        )


def _is_remark(cell: str, neighbour: str) -> bool:
    """Beside another name, "Total power" names a series."""
    return bool(_WORD.fullmatch(cell) if neighbour else _WORD.search(cell[:80]))


def _is_longer(outer: _Span, inner: _Span) -> bool:
    cells = [*map(written, (outer[0], *inner, outer[1]))]
    for order in ORDERS if outer != inner else ():
        with suppress(ValueError):
            times = (parse_date_and_clock(cell, order) for cell in cells)
            times_us = [time.clock_us - (time.offset_us or 0) for time in times]
            # A day's row may have the same date for its start and its end.
            if times_us == sorted(times_us) and (inner[0] != inner[1] or ":" not in cells[1]):
                return True
    return False
