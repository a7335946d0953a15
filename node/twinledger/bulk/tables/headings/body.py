"""Sorts the rows below a heading: data, remarks such as a footer, and the next part's heading.

A row is left out as a remark only if it plainly holds no reading. Any other odd row goes on to the
reader, which refuses it.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from heapq import merge
from itertools import pairwise
from operator import itemgetter
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.headings.column_groups import footer_in, group_units
from twinledger.bulk.tables.headings.heading import Heading, essence
from twinledger.bulk.tables.headings.shapes import (
    DIGITS,
    EMPTY,
    NUMBER,
    NUMERIC_TIME,
    SUMMARY,
    TIME,
    UNIT_HEADER,
    WORD,
    Shape,
    form_of,
)
from twinledger.bulk.tables.table import (
    NO_HEADER,
    Block,
    Row,
    Table,
    folded,
    quoted,
)
from twinledger.core.inputs.cells import written
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

FOOTERS: Final = "rows of a footer"
HEADINGS: Final = "rows that repeat the heading"
COMMENTS: Final = "comments"
SUMS: Final = "rows that sum up others"
_WAITING_CELLS_MAX: Final = 200_000
_SENSOR_LINE: Final = lazy_pattern(
    r"(?i)\W*(sensor|station|logger|device|meter|channel|probe|site|location|serial)"
    r"[\w ]{0,8}?[:=#\d]"
)


@dataclass(slots=True, kw_only=True)
class HeadedTable(Table):
    """A table that may have further headings. `unsorted` reads all rows below the first."""

    heading: Heading
    unsorted: Callable[[], Iterator[Block]]
    tail: Sequence[Row]


def headed_table(
    heading: Heading,
    name: str,
    blocks: Callable[[], Iterator[Block]],
    remarks: list[str],
    tail: Sequence[Row],
) -> Table:
    """Returns the table with a heading, given all rows below it and the last rows of its file."""
    table = HeadedTable(
        name,
        heading.header,
        lambda: Body(heading).blocks(name, blocks()),
        remarks,
        heading=heading,
        unsorted=blocks,
        below_header=[row.row[1] for row in heading.rows[1:]],
        tail=tail,
    )
    table.group_units, table.group_titles = group_units(heading, footer_in(tail, heading))
    table.titles = [" ".join(title.filled) for title in heading.titles]
    for upper, lower in pairwise(heading.titles):  # a small table of settings
        pairs = zip(upper.texts[1:], lower.texts[1:], strict=False)
        table.titles += (f"{key}: {text}" for key, text in pairs if UNIT_HEADER.fullmatch(key))
    if count := len(heading.titles) - len(heading.strays):
        table.heading_remarks.append(f"{count} title row{'s' if count > 1 else ''}")
    if not any(heading.header):
        table.heading_remarks.append(NO_HEADER)
    table.units = [list(map(written, unit.row[1])) for unit in heading.units]
    # A row with more cells than the header may have its units in any column.
    table.units = [unit for unit in table.units if not any(unit[len(heading.header) :])]
    table.notes += heading.notes()
    return table


def rows_of(block: Block) -> Iterator[Row]:
    """Yields the rows of a block in order, with its misfits."""
    fitting = zip(block.lines, zip(*block.columns, strict=True), strict=True)
    return merge(fitting, block.misfits, key=itemgetter(0))


def _first_word(row: Shape) -> str:
    return next(iter(re.findall(r"[^\W\d_]+", row.label)), "")


class Body:
    """Sorts the rows below one heading, once.

    Attributes:
        next_part: The heading and the first row of the next part, once it has begun.
        begins_again: Whether that part has other readings for the time of the first row.
    """

    def __init__(self, heading: Heading) -> None:
        self._heading = heading
        self._known = set(map(essence, heading.rows))
        # Between rows that spaces separate, a heading comes word by word.
        words = (tuple(" ".join(row.filled).split()) for row in heading.rows)
        self._known.update(word for word in words if len(word) > len(heading.header))
        self._titles = {
            heading.title(title) for title in heading.titles if not title.hides_readings
        }
        labels = [*heading.titles, *(row for row in heading.rows[1:] if len(row.filled) == 1)]
        self._title_words = set(map(_first_word, labels)) - {""}
        self._has_dated_title = any(title.is_date_line for title in heading.titles)
        self._label = labels[-1] if labels else None
        self._names = set(map(folded, heading.header)) - {""}
        self._waiting: list[Shape] = []
        """The odd rows since the last row of data. What follows them tells what they are."""
        self._waiting_cells = 0
        self._header: Shape | None = None
        self._last_line = heading.first_line - 1
        self._rows: list[Row] = []
        self._remarks: list[tuple[Row, str]] = []
        self._first: Row | None = None
        self.next_part: list[Shape] = []
        self.begins_again = False

    def blocks(self, name: str, blocks: Iterator[Block]) -> Iterator[Block]:
        """Yields the blocks with their remarks set apart. A new part raises FILE_AMBIGUOUS."""
        heading = self._heading
        for block in blocks:
            if heading.short_width and not heading.is_confirmed:
                # With numbers in the last columns, the short rows may lack any of theirs.
                last = {cell for column in block.columns[heading.short_width :] for cell in column}
                if NUMBER in map(form_of, last):
                    raise heading.misfit_error(name, heading.short_width)
            if not self._waiting and self._is_plain(block):
                self._first, self._last_line = self._first or block.row(0), block.lines[-1]
                yield block
                continue
            result = self.sort(rows_of(block))
            if self.next_part:
                raise self._question(name)
            if result.lines or result.misfits or result.remarks:
                yield result
        if self._waiting or heading.strays:
            yield self.end()

    def sort(self, rows: Iterable[Row]) -> Block:
        """Returns the block of some rows. It takes none beyond the first of the next part."""
        is_data = self._heading.is_data
        for row in rows:
            if is_data(row[1]):
                if self._waiting and self._begins_part(Shape(row)):
                    break
                self._release()
                self._first = self._first or row
                self._rows.append(row)
                self._last_line = row[0]
                continue
            shape = Shape(row)
            if self._is_other_data(shape) and self._begins_part(shape):
                break
            if self._waiting_cells > _WAITING_CELLS_MAX:
                self._release()
            self._waiting.append(shape)
            self._waiting_cells += shape.width
            if len(shape.filled) > 1 and not shape.has_data and shape.names_times(0):
                self._header = shape
        return self._taken()

    def end(self) -> Block:
        """Returns the rows below the last row of data."""
        is_footer, line = False, self._last_line
        for row in self._waiting:
            kind = self._kind(row)
            is_text = is_footer and row.forms == DIGITS and not row.hides_readings
            if not kind and (is_text or not self._may_be_data(row)):
                is_apart = row.line > line + 1 or row.width not in self._heading.widths
                is_apart |= row.label.startswith(("$", "*", "<"))
                is_footer = is_footer or is_apart or len(row.filled) == 1 or row.label.endswith(":")
                kind = FOOTERS if is_footer else ""
            self._put(row, kind)
            is_footer = is_footer or kind == SUMS
            line = row.line
        self._waiting, block = [], self._taken()
        return block._replace(misfits=[*self._heading.strays, *block.misfits])

    def _is_plain(self, block: Block) -> bool:
        """Returns whether all rows are data, without looking at each in Python."""
        heading = self._heading
        if block.misfits or not block.lines:
            return False
        if heading.anchor is None:
            return not heading.key or all(map(heading.names.isdisjoint, block.columns))
        if heading.anchor.column >= len(block.columns):
            return False
        cells = block.columns[heading.anchor.column]
        try:
            least = min(cells)
            most = max(cells)
        except TypeError:  # texts among typed numbers
            return False
        has_digits = not isinstance(least, str) or (least >= "0" and most < ":")
        return has_digits and heading.is_data(block.row(-1)[1])

    def _taken(self) -> Block:
        block = self._heading.block(self._rows, self._remarks)
        self._rows = []
        self._remarks = []
        return block

    def _put(self, row: Shape, kind: str) -> None:
        if kind:
            self._remarks.append((row.row, kind))
        elif self._is_day(row):  # for the reader of times
            cells = [" ".join(row.filled), *[""] * (len(self._heading.header) - 1)]
            self._rows.append((row.line, cells))
        else:
            self._rows.append(row.row)

    def _release(self) -> None:
        if self._waiting:
            for row in self._waiting:
                is_message = (
                    self._heading.is_dated
                    and row.forms.rstrip() == WORD
                    and not self._may_be_data(row)
                )
                self._put(row, self._kind(row) or (COMMENTS if is_message else ""))
            self._waiting = []
            self._waiting_cells = 0
            self._header = None

    def _is_day(self, row: Shape) -> bool:
        return bool(self._heading.anchor) and not self._heading.is_dated and row.is_date_line

    def _kind(self, row: Shape) -> str:
        """Returns the kind of remark that a row is wherever it stands; empty if none."""
        if self._heading.anchor is None:
            return COMMENTS if row.is_rule else ""
        if self._is_day(row):
            return ""
        if essence(row) in self._known or self._heading.title(row) in self._titles:
            return HEADINGS
        if row.is_rule or (row.is_comment and not re.match(r"#(#|[A-Z/0]+[!?]?$)", row.label)):
            return COMMENTS
        return SUMS if SUMMARY.match(row.label) else ""

    def _may_be_data(self, row: Shape) -> bool:
        """Returns whether a row may hold readings, if only with a broken time."""
        if self._heading.anchor is None or row.hides_readings:
            return True
        if len(row.filled) == 1:
            return row.forms.strip() != WORD and not re.search(r"[^\W\d]{4,}\W*$", row.label)
        is_dated = TIME in row.forms and NUMBER in row.forms and not row.label.endswith(":")
        is_full = row.width in self._heading.widths and row.forms.count(NUMBER) > 1
        return is_dated or is_full or row.forms.strip()[:1] not in (WORD, "")

    def _is_other_data(self, row: Shape) -> bool:
        """Returns whether a row is data below a new header, with its time in another place."""
        header, own = self._header, self._heading.anchor
        if not (header and own and row.anchor) or essence(header) in self._known:
            return False
        is_dated = row.anchor.form in (TIME, NUMERIC_TIME, own.form)
        fits = is_dated and abs(row.width - header.width) <= 1 and not SUMMARY.match(row.label)
        return fits and not self._kind(header) and self._is_heading(header, row)

    def _begins_part(self, row: Shape) -> bool:
        """Returns whether the waiting rows give this row another meaning than the heading does."""
        waiting = self._waiting
        last_header = max(
            (shape.line for shape in waiting if essence(shape) in self._known), default=0
        )
        self.begins_again = bool(last_header) and self._contradicts_first(row)
        for shape in waiting:
            if self._kind(shape) in (HEADINGS, SUMS) or shape.is_rule:
                continue
            if self._is_day(shape) and not (shape.line < last_header and self._has_dated_title):
                continue
            is_title = shape.line < last_header or self._is_like_title(shape)
            is_title = is_title and not self._may_be_data(shape)
            if is_title or self._is_heading(shape, row):
                return self._split(shape.line, row)
        return self.begins_again and self._split(last_header, row)

    def _split(self, line: int, row: Shape) -> bool:
        """Begins the next part, at this line or above it."""
        waiting = self._waiting
        start = next(
            i for i, shape in enumerate(waiting) if shape.line == line or not self._ends(shape)
        )
        self._waiting, self.next_part = waiting[:start], [*waiting[start:], row]
        return True

    def _contradicts_first(self, row: Shape) -> bool:
        """Returns whether a row differs from the first in nothing but its readings."""
        if not (self._first and self._heading.is_dated):
            return False
        first = Shape(self._first)
        pairs = zip(first.texts, row.texts, first.forms, row.forms, strict=False)
        changed = {form for old, new, *forms in pairs if old != new for form in forms}
        return NUMBER in changed and changed <= {NUMBER, EMPTY}

    def _is_like_title(self, row: Shape) -> bool:
        if _first_word(row) in self._title_words or _SENSOR_LINE.match(" ".join(row.filled[:2])):
            return True
        last = self._label
        if (
            not last
            or len(last.filled) > 1
            or len(row.filled) > 1
            or last.is_comment != row.is_comment
        ):
            return False
        return abs(len(last.label.split()) - len(row.label.split())) <= 1

    def _ends(self, row: Shape) -> bool:
        """Returns whether an odd row between two parts belongs to the first."""
        kind = self._kind(row)
        return kind == SUMS or (not kind and self._may_be_data(row))

    def _is_heading(self, row: Shape, below: Shape) -> bool:
        """Returns whether a row has other names or units for the row below it."""
        anchor = self._heading.anchor
        shared = self._names & set(map(folded, row.filled))
        if anchor is None:
            key = self._heading.key
            is_in_place = (key, key) in zip(self._heading.header, row.texts, strict=False)
            is_names = is_in_place or (len(shared) > 1 and 2 * len(shared) >= len(row.filled))
            return is_names and not row.has_data and essence(row) not in self._known
        if len(row.filled) > 1 and row.names_times(anchor.column):
            return 2 * len(row.filled) > len(below.filled)
        numbers = [i for i, form in enumerate(below.forms) if form == NUMBER]
        words = sum(form_of(row.at(i)) in (WORD, DIGITS) for i in numbers)
        if row.has_data or form_of(row.at(anchor.column)) not in (WORD, EMPTY):
            return False
        is_whole = row.width == below.width and len(row.filled) > 1 and 2 * words > len(numbers)
        return is_whole or len(shared) > 1 or (row.width > 1 and 2 * row.unit_share(numbers) >= 1)

    def _question(self, name: str) -> LedgerError:
        new = [
            shape for shape in self.next_part if self._kind(shape) != HEADINGS and not shape.is_rule
        ]
        answers = [
            FileAnswer("each part has series of its own", {"parts": "apart"}),
            FileAnswer(
                "columns of one name belong together",
                {"parts": "join"},
                is_safe=self._heading.anchor is None,
            ),
            FileAnswer("read only the first part", {"parts": "first"}),
        ]
        advice = "--parts join to read each part by its own heading"
        if self._heading.anchor:
            advice += ", --parts apart if they are of different sensors"
        problem = f"the heading changes to {quoted(', '.join(new[0].filled))}"
        if not new[1:]:
            problem = "the times begin again below the same heading, with other readings"
        doubts = Doubts(name)
        doubts.add(
            f"{problem}: add {advice}, or --parts first",
            "parts",
            line=new[0].line,
            answers=answers[self._heading.anchor is None :],
        )
        return doubts.error()
