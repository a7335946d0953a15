"""Finds where the samples of a table begin, and which of the rows above them names them.

The rows of data are found first, as the heaviest run of rows of one shape. The rows above are then
judged by how they cover the columns that the data fills.
"""

from collections.abc import Sequence
from itertools import groupby, takewhile
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.headings.shapes import (
    DIGITS,
    NUMBER,
    SUMMARY,
    TIME,
    TIME_OF_DAY,
    WORD,
    Anchor,
    Shape,
    form_of,
    is_pattern,
)
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import folded, listed
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

HEADING_ROWS_MAX: Final = 12
"""How many rows of names, units and types are looked for."""
_ROWS_COMPARED: Final = 50
_RUN_MIN: Final = 4
_WEIGHT_OF_TIME: Final = 4
_HALF: Final = 0.5
_SERIAL: Final = lazy_pattern(r"\d{4}")
_ATTRIBUTE: Final = lazy_pattern(
    r"(?i).*:$|(\w+[ _])?(serial|serien\w+|s/?n|id|channel|kanal|sensor|height|depth|elevation"
    r"|lat|lon|latitude|longitude|scale|offset|range|interval|resolution|limit|decimals)\b"
)
"""Matches the start of a row whose numbers describe the columns."""


def find_data(rows: Sequence[Shape]) -> tuple[int, Anchor] | None:
    """Returns the index of the first row of data and its anchor, if there is one."""
    runs = [
        (anchor, list(indexes))
        for (anchor, _), indexes in groupby(
            range(len(rows)), lambda i: (rows[i].anchor, rows[i].width)
        )
        if anchor
    ]
    if not runs:
        return None
    main, heaviest = max(runs, key=lambda candidate: _weight(rows, *candidate))
    usual = rows[heaviest[0]]
    above = (i for i in range(heaviest[0]) if not rows[i].is_date_line)
    header = max((i for i in above if rows[i].names_times(main.column)), default=-1)
    # A short table above the heaviest one is data too, and must not pass for its titles.
    for anchor, run in runs[: runs.index((main, heaviest))]:
        row = rows[run[0]]
        is_alike = anchor == main and row.forms[: main.column] == usual.forms[: main.column]
        is_alike &= row.forms == usual.forms or not SUMMARY.match(row.label)
        is_alike &= 2 * len(row.filled) > len(usual.filled)
        has_numbers = NUMBER in row.forms
        if not _is_headed(rows, anchor, run) and _is_setting(rows, run, usual.at(main.column)):
            continue
        if anchor.form == NUMBER:
            is_below = run[0] > header and row.width == usual.width
            is_data = is_alike and (is_below or _is_headed(rows, anchor, run))
        elif _is_headed(rows, anchor, run):
            is_data = (has_numbers and WORD not in row.forms) or (is_alike and run[0] > header)
            is_data |= len(run) > 1 and (has_numbers or is_alike)
        else:
            is_alone = len(run) == 1 and rows[run[0] + 1].anchor != main
            is_alike &= row.width == usual.width or not is_alone
            is_data = is_alike and (run[0] > header or row.forms == usual.forms)
        is_like_data = row.forms == usual.forms or (row.forms[0] == TIME and has_numbers)
        if is_data or (is_like_data and len(run) >= _RUN_MIN and row.forms[0] != WORD):
            return run[0], anchor
    return heaviest[0], main


def _is_headed(rows: Sequence[Shape], anchor: Anchor, run: list[int]) -> bool:
    """Returns whether a header of times stands just above some rows."""
    above = rows[max(0, run[0] - HEADING_ROWS_MAX // 2) : run[0]]
    least = max(2, len(rows[run[0]].filled) - 1)
    names = [shape.at(anchor.column) for shape in above if len(shape.filled) >= least]
    if anchor.form == NUMBER:
        return any(shape.names_times() and len(shape.filled) >= least for shape in above[-2:])
    return any(Shape((0, [name])).names_times(0) for name in names)


def _weight(rows: Sequence[Shape], anchor: Anchor, run: list[int]) -> tuple[int, int]:
    """Ranks some rows by how much they look like data. Of two equal runs, the later one wins."""
    cells = sum(1 + rows[i].forms.count(NUMBER) for i in run)
    factors = (anchor.form != NUMBER) + _is_headed(rows, anchor, run)
    are_settings = rows[run[0]].forms[0] == WORD and (len(run) == 1 or not factors)
    return (1 if are_settings else cells) * _WEIGHT_OF_TIME**factors, run[0]


def _is_setting(rows: Sequence[Shape], run: list[int], usual_time: str) -> bool:
    """Returns whether some rows list a setting by date, below a label such as "valid since:"."""
    has_label = run[0] > 0 and rows[run[0] - 1].label.endswith(":")
    return has_label and ":" in usual_time and not any(":" in text for text in rows[run[0]].texts)


class Above:
    """The rows above a table's first row of data.

    Attributes:
        values: The columns that the data fills with anything but times.
    """

    def __init__(self, rows: Sequence[Shape], first: int, anchor: Anchor) -> None:
        self._rows = rows[:first]
        self._anchor = anchor
        self._first = rows[first]
        data = [
            row for row in rows[first : first + _ROWS_COMPARED] if row.width == self._first.width
        ]
        self._filled = {i for shape in data for i, text in enumerate(shape.texts) if text}
        times = {i for i, form in enumerate(self._first.forms) if form in (TIME, TIME_OF_DAY)}
        self.values = sorted(self._filled - times - {anchor.column})

    def header(self, name: str, mapping: TableMapping) -> int | None:
        """Returns the index of the header, if there is one, or raises FILE_AMBIGUOUS."""
        rows = self._rows
        wanted = {folded(name) for name in mapping.time if not name.isdecimal()}
        covering = [i for i, row in enumerate(rows) if self.covers(row)]
        named = [
            i
            for i in covering
            if rows[i].names_times()
            or (wanted & {*map(folded, rows[i].texts)} and TIME not in rows[i].forms)
        ]
        if named:
            index = max(named, key=lambda i: (self._cover(rows[i]), not rows[i].has_data, i))
            is_title = rows[index].has_data or self._cover(rows[index]) < len(self._filled) - 1
            if not (is_title and any(self._is_names(rows[i]) for i in covering if i > index)):
                return self._above_units(index, covering)
        covering = [i for i in covering if rows[i].width >= self._first.width - 1]
        # Without a word for times, only its position and width tell a header from a title.
        covering = [i for i in covering if self._may_be_header(i)]
        worded = [i for i in covering if not rows[i].has_data]
        numbered = [i for i in covering[-1:] if not self._is_broken_time(rows[i])]
        if numbered and (not worded or rows[numbered[0]].names_times(self._anchor.column)):
            worded = numbered  # such as depths, or the hours of a day
        return self._unnamed(name, worded[-1], covering) if worded else None

    def first_data(self, header: int | None) -> int:
        """Returns the first row of data. One whose time is broken is refused, and not skipped."""
        rows = self._rows
        if header is None:
            return len(rows) - len([*takewhile(self._is_broken_time, reversed(rows))])
        broken = (i for i in range(header + 1, len(rows)) if self._has_readings(rows[i]))
        return next(broken, len(rows))

    def covers(self, row: Shape) -> bool:
        """Returns whether a row has a cell for most columns of data."""
        cover = self._cover(row)
        columns = len(self._filled)
        is_enough = 2 * cover > columns or (cover and not row.at(0))
        is_enough = is_enough or (2 * cover == columns and row.names_times())
        return bool(is_enough) and row.width > 1 and not row.is_rule

    def is_units(self, row: Shape) -> bool:
        """Returns whether a row is mostly units."""
        return row.unit_share(self.values) >= _HALF and not row.is_types(self.values)

    def _may_be_header(self, index: int) -> bool:
        row = self._rows[index]
        below = self._rows[index + 1 : index + 1 + HEADING_ROWS_MAX]
        is_setting = row.at(0).endswith(":") and len(row.filled) == len(("key", "value"))
        if (row.is_comment and row.has_data) or (is_setting and not row.names_times(0)):
            return False
        if (
            below
            and len(row.filled) > self._first.width
            and not row.names_times(self._anchor.column)
        ):
            return False
        others = (
            shape
            for shape in below
            if not (self.covers(shape) or shape.is_rule or self.is_units(shape))
        )
        return not any(other.is_comment for other in others) or not row.is_comment

    def _cover(self, row: Shape) -> int:
        return sum(bool(row.at(index)) for index in self._filled)

    def _is_names(self, row: Shape) -> bool:
        return not (row.has_data or self.is_units(row) or row.is_types(self.values))

    def _is_broken_time(self, row: Shape) -> bool:
        cell = row.at(self._anchor.column)
        return row.width == self._first.width and cell[:1].isdigit() and row.has_data

    def _has_readings(self, row: Shape) -> bool:
        if form_of(row.at(self._anchor.column)) == TIME:
            return True
        if row.is_date_line and self._anchor.form != TIME:
            return True
        if row.is_comment or self.is_units(row) or row.is_types(self.values):
            return False
        if SUMMARY.match(row.label) or _ATTRIBUTE.match(row.label):
            return False
        return row.has_data or form_of(row.at(self._anchor.column)) == DIGITS

    def _above_units(self, index: int, covering: list[int]) -> int:
        """A row of units or types may have a word for times too, as in "TS,RN,Volts"."""
        row = self._rows[index]
        column = self._anchor.column
        share = 1 if row.is_types(self.values) else row.unit_share(self.values)
        for other in range(index - 1, -1, -1):
            upper = self._rows[other]
            if other not in covering or upper.has_data:
                break
            if not upper.is_types(self.values) and upper.unit_share(self.values) < share:
                if upper.names_times(column) and (share >= _HALF or row.at(column) == "TS"):
                    return other
                if share > _HALF and not upper.at(column) and all(map(upper.at, self.values)):
                    return other
            elif row.at(column) == "TS" and upper.names_times():
                return other
        return index

    def _unnamed(self, name: str, last: int, covering: list[int]) -> int:
        """Chooses among the rows that end with `last`, when none has a sure word for times."""
        rows = self._rows
        column = self._anchor.column
        start = last
        while start - 1 in covering and last - start < HEADING_ROWS_MAX:
            start -= 1
        choice = list(range(start, last + 1))
        is_units_last = not self._is_names(rows[last]) or not rows[last].at(column)
        is_close = self._first.line - rows[-1].line == 1
        for rank in (
            lambda i: not is_close or rows[last].line - rows[i].line == last - i,
            lambda i: i == last or not rows[i].has_data,
            lambda i: not (self.is_units(rows[i]) or rows[i].is_types(self.values)),
            lambda i: not rows[i].at(0).endswith(":") and not is_pattern(rows[i].at(column)),
            lambda i: len({*map(rows[i].at, self.values)} - {""}),
            lambda i: (i == last or is_units_last) and rows[i].names_times(column),
            lambda i: not rows[i].is_comment,
            lambda i: not all(_SERIAL.search(rows[i].at(value)) for value in self.values),
            lambda i: i == last and self._cover(rows[i]) > self._cover(rows[i - 1]),
            lambda i: i == last - 1 and self.is_units(rows[last]),
        ):
            ranks = list(map(rank, choice))
            choice = [
                i for i, row_rank in zip(choice, ranks, strict=True) if row_rank == max(ranks)
            ]
        if len(choice) == 1:
            return choice[0]
        doubts = Doubts(name)
        lines = listed(str(rows[i].line) for i in choice)
        doubts.add(
            f"each of the lines {lines} could be the header: add --header-row with one of them",
            "header_row",
            answers=[
                FileAnswer(printable(", ".join(rows[i].filled), 70), {"header_row": rows[i].line})
                for i in choice
            ],
        )
        raise doubts.error()
