"""Hands out the columns of a table to the options that name them."""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import HEAD_ROWS, Block, Table, folded, listed, quoted
from twinledger.core.inputs.cells import GAPS_AMONG_NUMBERS, written
from twinledger.core.inputs.findings import Weight
from twinledger.core.ledger.errors import Code, LedgerError

_ROW_NUMBERS: Final = re.compile(r"|Unnamed: 0|index|level_0|__index_level_0__")
_COUNTERS: Final = ("#", "RECORD")
"""The row numbers of loggers, which may stand in any column."""
_MIRROR_HEADER: Final = ["time", "time_us", "value"]


class Columns:
    """Hands out each column of a table once.

    Attributes:
        free: The columns that have no purpose yet.
        ignored: The columns that --ignore names.
        notes: Sentences about columns that are left out.
        series_names: The new names that --rename gives to what is no column.
    """

    def __init__(self, table: Table, first: Block, mapping: TableMapping, doubts: Doubts) -> None:
        self._table = table
        self._first = first
        self._mapping = mapping
        self._doubts = doubts
        self.free = dict.fromkeys(range(len(table.header)))
        self.ignored = ignored = [self.take(reference, "--ignore") for reference in mapping.ignore]
        self.notes = [f"columns left out: {table.labels(ignored)}"] if ignored else []
        self._names: dict[int, str] = {}
        self._cells: dict[int, list[str]] = {}
        self.series_names: dict[str, str] = {}
        for text in mapping.rename:
            wanted, name = column_in(table, text)
            if (index := table.find(wanted)) is not None:
                self._names[index] = name
            else:
                wanted, _, name = text.rpartition("=")
                self.series_names[wanted] = name
            if not (wanted and name.strip()):
                raise LedgerError(Code.BAD_REQUEST, f"--rename takes COL=NAME, not {quoted(text)}")
            if mapping.id:
                table.index(wanted, "--rename")

    def name(self, index: int) -> str:
        """Returns the name for a column's values."""
        fallback = f"column {index + 1}" if self._mapping.header_row == 0 else ""
        return self._names.get(index) or self._table.header[index] or fallback

    def take(self, wanted: str, option: str) -> int:
        """Returns the column that an option names."""
        index = self._table.index(wanted, option)
        self.free.pop(index, None)
        return index

    def take_optional(self, wanted: str | None, option: str) -> int | None:
        """Returns the column that an option names, if it is given."""
        return None if wanted is None else self.take(wanted, option)

    def take_usual(self, *names: str) -> int | None:
        """Returns the free column with the first of these headers that there is."""
        for name in names:
            matches = [index for index in self.free if folded(self._table.header[index]) == name]
            if len(matches) == 1:
                del self.free[matches[0]]
                return matches[0]
        return None

    def take_chosen(self) -> dict[int, str]:
        """Returns the columns that --column names, with their new names."""
        chosen = {}
        for text in self._mapping.column:
            wanted, name = column_in(self._table, text)
            index = self.take(wanted, "--column")
            chosen[index] = name or self.name(index)
        return chosen

    def take_rest(self, chosen: dict[int, str]) -> dict[int, str]:
        """Returns the names of the chosen columns, or else of all free ones that have values."""
        if chosen and self.free:
            self.notes.append(f"columns left out: {self._table.labels(self.free)}")
            self.free.clear()
        for index in [] if chosen else list(self.free):
            name = self._table.header[index]
            cells = self.cells(index)
            is_counter = name in _COUNTERS or (index == 0 and _ROW_NUMBERS.fullmatch(name))
            if is_counter and index not in self._names and cells and all(map(str.isdecimal, cells)):
                self.notes.append(f"column {index + 1} is taken for row numbers, and left out")
                del self.free[index]
            elif name or cells or index in self._names:
                chosen[index] = self.name(index)
                del self.free[index]
        return chosen

    def typed(self) -> set[int | None]:
        """Returns the columns that --text or --number names, and so declares to hold values."""
        return set(map(self._table.find, (*self._mapping.text, *self._mapping.number)))

    def number_equal_names(self, names: dict[int, str]) -> None:
        """Adds its number to each column whose header an earlier one has too, or that has none."""
        header = self._table.header
        seen = {""}
        changed = []
        for index, name in names.items() if any(header[index] for index in names) else ():
            if name in seen and name == header[index] and index not in self._names:
                names[index] = f"{name} column {index + 1}".lstrip()
                changed.append(quoted(names[index]))
            seen.add(header[index] if name == header[index] else "")
        if changed:
            note = f"columns without a name of their own are called {listed(changed)}; see --rename"
            self.notes.append(advising(note, "rename", weight=Weight.NOTE))

    def check_names(self, names: dict[int, str]) -> None:
        """Adds a doubt if a column has no name of its own."""
        seen: dict[str, int] = {}
        faulty = [i for i, name in names.items() if not name or seen.setdefault(name, i) != i]
        if not faulty:
            return
        if not any(self._table.header) and self._mapping.header_row != 0:
            self._doubts.add(
                "no line names the columns: add --header-row 0 to number them, or name each as in"
                f" --rename {faulty[0] + 1}=NAME",
                "header_row rename",
                answers=[FileAnswer("call them by their numbers", {"header_row": 0}, is_safe=True)],
            )
            return
        number = faulty[0] + 1
        name = names[faulty[0]]
        problem = f"column {number} has no name"
        if name:
            problem = f"columns {seen[name] + 1} and {number} are both called {quoted(name)}"
        if faulty[1:]:
            problem += f", and {listed(str(i + 1) for i in faulty[1:])} lack names of their own too"
        renames = [f"{i + 1}={names[i] + ' ' if names[i] else ''}column {i + 1}" for i in faulty]
        self._doubts.add(
            f"{problem}: add --rename {number}=NAME, or --ignore {number}",
            "rename ignore",
            answers=[
                FileAnswer("call them by their numbers", {"rename": renames}, is_safe=True),
                FileAnswer("leave them out", {"ignore": [str(i + 1) for i in faulty]}),
            ],
        )

    def cells(self, index: int) -> list[str]:
        """Returns the first cells of a column that are no gaps."""
        if index not in self._cells:
            columns = self._first.columns
            texts = map(written, columns[index][: min(HEAD_ROWS, 50_000 // len(columns))])
            gaps = GAPS_AMONG_NUMBERS | {gap_mark.strip().lower() for gap_mark in self._mapping.gap}
            self._cells[index] = [text for text in texts if text.lower() not in gaps]
        return self._cells[index]

    def mostly(self, test: Callable[[str], Any], among: Iterable[int]) -> list[int]:
        """Returns the columns in which at least half of the first cells pass a test."""
        columns = ((index, self.cells(index)) for index in among)
        return [
            i
            for i, cells in columns
            if cells and 2 * sum(map(bool, map(test, cells))) >= len(cells)
        ]


def column_in(table: Table, text: str) -> tuple[str, str]:
    """Splits COL=NAME, where both may contain "=". The name is empty if there is none."""
    cuts = [len(text), *(match.start() for match in re.finditer("=", text))]
    cut = next((at for at in cuts if at and table.find(text[:at]) is not None), len(text))
    return text[:cut], text[cut + 1 :]


def is_from_mirror(table: Table) -> bool:
    """Returns whether a table is the mirror's export of a series."""
    return list(table.header[: len(_MIRROR_HEADER)]) == _MIRROR_HEADER
