"""Hands out the columns of a table to the options that name them."""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from twinledger.exchange.questions import Doubts
from twinledger.exchange.tables.cells import GAPS_AMONG_NUMBERS, written
from twinledger.exchange.tables.header import HEAD_ROWS
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Block, Table, folded, quoted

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
    """

    def __init__(self, table: Table, first: Block, mapping: TableMapping, doubts: Doubts) -> None:
        self._table, self._first, self._mapping, self._doubts = table, first, mapping, doubts
        self.free = dict.fromkeys(range(len(table.header)))
        self.ignored = ignored = [self.take(each, "--ignore") for each in mapping.ignore]
        self.notes = [f"columns left out: {table.labels(ignored)}"] if ignored else []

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
            matches = [each for each in self.free if folded(self._table.header[each]) == name]
            if len(matches) == 1:
                del self.free[matches[0]]
                return matches[0]
        return None

    def take_chosen(self) -> dict[int, str]:
        """Returns the columns that --column names, with their new names."""
        chosen = {}
        for text in self._mapping.column:
            # Headers and names may both contain "=".
            cuts = [len(text), *(each.start() for each in re.finditer("=", text))]
            cut = next((at for at in cuts if at and self._table.find(text[:at]) is not None), None)
            index = self.take(text[:cut], "--column")
            chosen[index] = text[len(text[:cut]) + 1 :] or self._table.header[index]
        return chosen

    def take_rest(self, chosen: dict[int, str]) -> dict[int, str]:
        """Returns the names of the chosen columns, or else of all free ones that have values."""
        if chosen and self.free:
            self.notes.append(f"columns left out: {self._table.labels(self.free)}")
            self.free.clear()
        for index in [] if chosen else list(self.free):
            name, cells = self._table.header[index], self.cells(index)
            is_counter = name in _COUNTERS or (index == 0 and _ROW_NUMBERS.fullmatch(name))
            if is_counter and cells and all(map(str.isdecimal, cells)):
                self.notes.append(f"column {index + 1} is taken for row numbers, and left out")
                del self.free[index]
            elif name or cells:
                chosen[index] = name
                del self.free[index]
        return chosen

    def typed(self) -> set[int | None]:
        """Returns the columns that --text or --number names, and so declares to hold values."""
        return set(map(self._table.find, (*self._mapping.text, *self._mapping.number)))

    def check_names(self, names: dict[int, str]) -> None:
        """Adds a doubt for each column without a name of its own."""
        seen: dict[str, int] = {}
        for index, name in names.items():
            number = index + 1
            advice = f"add --ignore {number}, or choose columns as in --column {number}=NAME"
            if not name:
                self._doubts.add(
                    f"column {number} has no name: {advice}", "ignore column", topic="no name"
                )
            elif (other := seen.setdefault(name, number)) != number:
                sentence = f"columns {other} and {number} are both called {quoted(name)}"
                self._doubts.add(f"{sentence}: {advice}", "ignore column")

    def cells(self, index: int) -> list[str]:
        """Returns the first cells of a column that are no gaps."""
        texts = map(
            written,
            self._first.columns[index][: min(HEAD_ROWS, 50_000 // len(self._first.columns))],
        )
        return [each for each in texts if each.lower() not in GAPS_AMONG_NUMBERS]

    def mostly(self, test: Callable[[str], Any], among: Iterable[int]) -> list[int]:
        """Returns the columns in which at least half of the first cells pass a test."""
        columns = ((index, self.cells(index)) for index in among)
        return [
            i
            for i, cells in columns
            if cells and 2 * sum(map(bool, map(test, cells))) >= len(cells)
        ]


def is_from_mirror(table: Table) -> bool:
    """Returns whether a table is the mirror's export of a series."""
    return list(table.header[: len(_MIRROR_HEADER)]) == _MIRROR_HEADER
