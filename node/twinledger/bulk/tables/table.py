"""A table of any format: a header, and blocks of rows that can be read any number of times."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import compress
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.bulk.records import Loss, Note, Position, Refusal, advised_options, advising
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.headers import is_mere_word, may_be_unit, unit_in, unit_under
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import first_few, printable
from twinledger.system.files import shells

COLUMNS_MAX: Final = 16_384
"""As many as a spreadsheet has."""
CELL_CHARACTERS_MAX: Final = 131_072
"""The limit of Python's `csv`, which is one for the whole process."""
HEAD_ROWS: Final = 200
"""How many rows show what a table is like."""
BLOCK_CELLS: Final = 100_000
WRONG_WIDTH: Final = "rows with a wrong number of cells"
NO_HEADER: Final = "no header"
_NAMED_MAX: Final = 8
_OTHER_UNIT: Final = lazy_pattern(r"\S{1,12}|\S{1,20}/\S{1,20}")
"""Below a header, this is a unit even if it is unknown. A dash or a description is none."""

Row: TypeAlias = tuple[int, Sequence[Any]]
"""A line's number and its cells."""


class Block(NamedTuple):
    """Some rows of a table, by column. An empty cell is an empty text, and a time is ISO text.

    Attributes:
        lines: The line of each row.
        columns: The cells of each column.
        misfits: The rows with a wrong number of cells, which are not in `columns`.
        remarks: The rows that are no data, such as a footer, with a plural noun for their kind.
    """

    lines: Sequence[int]
    columns: Sequence[Sequence[Any]]
    misfits: Sequence[Row] = ()
    remarks: Sequence[tuple[Row, str]] = ()

    @classmethod
    def of(cls, rows: Sequence[Row], width: int, misfits: Sequence[Row] = ()) -> "Block":
        """Returns the block of rows that all have this width."""
        columns = list(zip(*(cells for _, cells in rows), strict=True)) or [()] * width
        return cls([line for line, _ in rows], columns, misfits)

    def only(self, keep: Sequence[bool]) -> "Block":
        """Returns the rows for which `keep` is true."""
        columns = [list(compress(column, keep)) for column in self.columns]
        return Block(list(compress(self.lines, keep)), columns, self.misfits, self.remarks)

    def row(self, index: int) -> Row:
        """Returns one row."""
        return self.lines[index], [column[index] for column in self.columns]


@dataclass(slots=True)
class Table:
    """An open table.

    Attributes:
        name: What messages call it.
        header: The name of each column; an empty text where it has none.
        blocks: Reads all rows of data from the start.
        remarks: How its format is read, such as its separator.
        heading_remarks: What stands above its data, such as "2 title rows".
        notes: What else its user should know, as sentences.
        units: The rows between the header and the data.
        titles: The lines above the header.
        separator: That of a text file; empty for the formats whose cells have types.
        has_typed_columns: Whether a column of texts is known to be meant as texts.
        is_encoding_assumed: Whether it is not Unicode, and nobody named its encoding.
        has_added_column: Whether its last column holds times that are no cells of the file.
        sheet: Its name in its workbook.
        below_header: All rows of its heading below the names, such as units and types.
        group_units: By column, the units that may stand once for it and its neighbours.
        group_titles: The titles whose units `group_units` has shared out.
    """

    name: str
    header: Sequence[str]
    blocks: Callable[[], Iterator[Block]]
    remarks: list[str] = field(default_factory=list)
    heading_remarks: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    units: list[list[str]] = field(default_factory=list)
    titles: list[str] = field(default_factory=list)
    separator: str = ""
    has_typed_columns: bool = False
    is_encoding_assumed: bool = False
    has_added_column: bool = False
    sheet: str = ""
    below_header: Sequence[Sequence[Any]] = ()
    group_units: dict[int, str] = field(default_factory=dict)
    group_titles: set[str] = field(default_factory=set)

    @property
    def general_titles(self) -> list[str]:
        """The titles whose units may be those of any column."""
        return [title for title in self.titles if title not in self.group_titles]

    def find(self, wanted: str) -> int | None:
        """Returns the index of a column that is given by its header or its number, if it exists.

        Raises:
            LedgerError: FILE_AMBIGUOUS if several have this header.
        """
        matches = [i for i, header in enumerate(self.header) if header == wanted] or [
            i for i, header in enumerate(self.header) if header and folded(header) == folded(wanted)
        ]
        if len(matches) > 1:
            numbers = listed(str(match + 1) for match in matches)
            detail = f"{self.name}: the columns {numbers} are all called {quoted(wanted)}"
            raise LedgerError(Code.FILE_AMBIGUOUS, f"{detail}; give the number of one instead")
        if matches:
            return matches[0]
        is_number = wanted.isascii() and wanted.isdecimal() and len(wanted) <= len(str(COLUMNS_MAX))
        if not is_number:
            return self.find_below(wanted)
        return int(wanted) - 1 if 0 < int(wanted) <= len(self.header) else None

    def find_below(self, wanted: str) -> int | None:
        """Returns the only column with this unit or type, by which older commands may call it."""
        for row in self.below_header:
            cells = enumerate(map(str, row[: len(self.header)]))
            matches = [i for i, cell in cells if cell and folded(cell) == folded(wanted)]
            if len(matches) == 1:
                return matches[0]
        return None

    def index(self, wanted: str, option: str) -> int:
        """Returns what `find` does, or raises BAD_REQUEST with the columns that there are."""
        if (index := self.find(wanted)) is None:
            detail = f"{self.name} has no column {quoted(wanted)} for {option}"
            columns = self.labels(range(len(self.header)))
            raise LedgerError(Code.BAD_REQUEST, f"{detail}; it has {columns}")
        return index

    def reference(self, index: int) -> str:
        """Returns what stands for a column in an option: its header, or else its number."""
        name = self.header[index]
        is_plain = name and name == printable(name, 100) and self.header.count(name) == 1
        return name if is_plain else str(index + 1)

    def label(self, index: int) -> str:
        """Returns what a user types for a column."""
        return argument(self.reference(index))

    def labels(self, indexes: Iterable[int]) -> str:
        """Returns some columns for a sentence."""
        return listed(argument(self.header[index] or str(index + 1)) for index in indexes)

    def unit(self, index: int) -> str:
        """Returns the unit that stands in a column's header or below it; empty if none."""
        below = [row[index] for row in self.units if index < len(row)]
        in_header = unit_in(self.header[index])
        known = filter(read_unit, below if is_mere_word(in_header) else [*below, in_header])
        others = (cell for cell in below[:1] if _OTHER_UNIT.fullmatch(cell) and may_be_unit(cell))
        unit = next(known, "") or next(others, in_header)
        return unit_under(self.header[index], unit)

    def summary(self, of_numbers: Sequence[str], of_times: Sequence[str] = ()) -> Iterator[Note]:
        """Yields the line that says how the table is read, if there is anything to say."""
        form = ", ".join([*self.remarks, *of_numbers, *self.heading_remarks])
        if parts := list(filter(None, (form, ", ".join(of_times)))):
            remarks = {*self.remarks, *of_numbers, *self.heading_remarks, *of_times} - {NO_HEADER}
            is_plain = self.separator == "," and len(remarks) == 1  # that about the separator
            text = f"{self.name}: {'; '.join(parts)}"
            if self.is_encoding_assumed:
                text += "; if letters are wrong, add --encoding"
                text = advising(text, "encoding", weight=Weight.NOTE)
            yield Note(text, is_plain and not self.is_encoding_assumed)

    def note(self, sentence: str) -> Note:
        """Returns a note about this table, which keeps the options that the sentence advises."""
        text = f"{self.name}: {sentence}"
        options = " ".join(advised_options(sentence))
        return Note(advising(text, options, weight=Weight.NOTE) if options else text)

    def refusal(self, row: Row, cause: str, detail: str = "") -> Refusal:
        """Returns the refusal of a row, or of one of its cells."""
        return Refusal(Position(self.name, row[0]), cause, detail, list(map(written, row[1])))

    def misfits(self, block: Block) -> Iterator[Refusal]:
        """Yields a refusal for each row of a block that has a wrong number of cells."""
        width = len(self.header) - self.has_added_column
        for row in block.misfits:
            yield self.refusal(row, WRONG_WIDTH, f"{len(row[1])} instead of {width}")


def check_width(name: str, width: int) -> None:
    """Raises FILE_TOO_LARGE if a table has too many columns."""
    if width > COLUMNS_MAX:
        detail = f"{name} has {width:,} columns; the limit is {COLUMNS_MAX:,}"
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


def folded(name: str) -> str:
    """Returns a header without the differences that people do not mean: case, spaces, a first #."""
    return " ".join((name.lstrip("#") or name).replace("_", " ").casefold().split())


def quoted(cell: object) -> str:
    """Returns a cell for a message."""
    return f"'{printable(written(cell), 60)}'"


def argument(name: str) -> str:
    """Returns a name as it is typed after an option."""
    return shells.quoted(printable(name, 100))


def listed(words: Iterable[str]) -> str:
    """Returns the first few of some words, and how many more there are."""
    return first_few(list(words), _NAMED_MAX)


def first_block(table: Table) -> Block:
    """Returns the first block of a table, which is empty if it has no rows."""
    return next(table.blocks(), None) or Block.of([], len(table.header))


def unused_cells(table: Table, block: Block, columns: Iterable[int]) -> Iterator[Loss]:
    """Yields the loss of the cells in columns that nothing reads."""
    for index in columns:
        if count := len(block.lines) - block.columns[index].count(""):
            yield Loss(f"cells in the column {table.label(index)} of {table.name}", count)
