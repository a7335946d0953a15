"""The rows above a table's data, and which rows fit below them."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.headings.shapes import (
    NUMBER,
    NUMERIC_TIME,
    TIME,
    WORD,
    Anchor,
    Shape,
    form_of,
)
from twinledger.bulk.tables.table import (
    Block,
    Row,
    listed,
    quoted,
)
from twinledger.core.inputs.cells import written
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

_CHANGING: Final = lazy_pattern(
    r"(?i)(?<![\w.:+-])(\d{4}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.]\d\d?[-/.]\d{4}|\d\d?/\d\d?/\d\d)"
    r"([T ,]{1,2}\d\d?:\d\d(:\d\d)?( [AP]M)?)?|(page|seite) \d+"
)
"""The parts of a title that differ between two exports of one sensor."""


@dataclass
class Heading:
    """The rows above a table's data.

    Attributes:
        header: The name of each column; an empty text where it has none.
        widths: The numbers of cells that a row may have.
        first_line: Where the data begins.
        titles: The rows above the header.
        rows: The header, and the rows between it and the data.
        units: The rows that may hold units, the likeliest first.
        anchor: What marks a row of samples.
        key: The header of a register's names.
        short_width: The usual width of a row, if it lacks cells for the last names.
        is_confirmed: Whether --header-row says that the names count from the left.
        joins_decimals: Whether a decimal comma may split the last cell.
        strays: The rows of data above the header, which have another separator.
    """

    header: list[str]
    widths: set[int]
    first_line: int
    titles: list[Shape]
    rows: Sequence[Shape] = ()
    units: list[Shape] = field(default_factory=list)
    anchor: Anchor | None = None
    key: str = ""
    short_width: int = 0
    is_confirmed: bool = False
    joins_decimals: bool = False
    strays: Sequence[Row] = ()

    @cached_property
    def names(self) -> frozenset[str]:
        """The words of the finished header."""
        return frozenset(cell for cell in self.header if form_of(cell) == WORD)

    @property
    def is_dated(self) -> bool:
        """Whether each row of data has its date in one cell."""
        return self.anchor is not None and self.anchor.form in (TIME, NUMERIC_TIME)

    def title(self, row: Shape) -> str:
        """Returns a title without its dates, unless the rows below may depend on them."""
        text = " ".join(essence(row))
        return _CHANGING.sub("", text) if self.is_dated else text

    def misfit_error(self, name: str, width: int) -> LedgerError:
        """Returns the question which names belong to rows of another width than the header."""
        line = self.rows[0].line
        doubts = Doubts(name)
        doubts.add(
            f"the header has {len(self.header)} cells, and the rows have {width}: add --header-row"
            f" {line} if the names count from the left, or --header-row 0 to number the columns",
            "header_row",
            line=line,
            answers=[
                FileAnswer("the names count from the left", {"header_row": line}),
                FileAnswer("call the columns by their numbers", {"header_row": 0}),
            ],
        )
        return doubts.error()

    def notes(self) -> Iterator[str]:
        """Yields what is made of the rows beside the header."""
        for row in self.units:
            units = listed(printable(cell, 20) for cell in row.filled)
            yield f"line {row.line} is taken for units: {units}"
        if others := [str(shape.line) for shape in self.rows[1:] if shape not in self.units]:
            yield f"lines below the header that are no data: {listed(others)}"
        if self.short_width:
            missing = listed(map(quoted, self.header[self.short_width :]))
            yield f"rows that end early are taken to have nothing in {missing}"

    def block(self, rows: Iterable[Row], remarks: Sequence[tuple[Row, str]] = ()) -> Block:
        """Returns the block of some rows that are not empty."""
        width = len(self.header)
        fitting: list[Row] = []
        misfits: list[Row] = []
        for line, cells in rows:
            if len(cells) == width:
                fitting.append((line, cells))
            elif len(cells) in self.widths and not any(map(written, cells[width:])):
                fitting.append((line, [*cells, *[""] * width][:width]))
            elif self.joins_decimals and len(cells) == width + 1 and has_split_number(cells):
                fitting.append((line, [*cells[:-2], f"{cells[-2]},{cells[-1]}"]))
            else:
                misfits.append((line, cells))
        return Block.of(fitting, width, misfits)._replace(remarks=remarks)

    def is_data(self, cells: Sequence[Any]) -> bool:
        """Returns whether a row has its time in place, or in a register, is no header."""
        if self.anchor is None:
            is_rule = len(cells) == 1 < len(self.header) and Shape((0, cells)).is_rule
            return not self.key or not (any(cell in self.names for cell in cells) or is_rule)
        form, column = self.anchor
        if max(column, 1) >= len(cells) or str(cells[0]).startswith("# "):
            return False
        own = form_of(cells[column])
        if own == form and len(cells) in self.widths:
            return True
        return own == form and form != NUMBER and form_of(cells[0]) != WORD


def essence(row: Shape) -> tuple[str, ...]:
    """Returns what must be equal in two rows of headings that say the same."""
    texts = [written(cell).lstrip("\ufeff").strip('"') for cell in row.row[1]]
    while texts and not texts[-1]:
        texts.pop()
    return tuple(texts)


def has_split_number(cells: Sequence[Any]) -> bool:
    """Returns whether the last two cells may be the halves of a number with a decimal comma."""
    return bool(re.fullmatch(r"-?\d+,\d+", ",".join(map(written, cells[-2:]))))
