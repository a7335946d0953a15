"""Meters write the 00:00 that ends a day beside that day's date. It is 24 hours later."""

import re
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from twinledger.exchange.questions import Doubts
from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.table import Block, Table, argument, quoted

_MIDNIGHT: Final = re.compile(r"(?i)0+([:., ]0+)*(?![\d:.,]| \d)|12(:00)+ ?a")


class _Row(NamedTuple):
    """A row's time. `day` is its cell with the date."""

    line: int
    day: Any
    time_us: int
    is_midnight: bool


def midnight_option(table: Table, option: str) -> tuple[str, str]:
    """Splits a value of --time into its column and "start", "end" or nothing."""
    column, _, meaning = option.rpartition("=")
    has_meaning = column and meaning in ("start", "end") and table.find(option) is None
    return (column, meaning) if has_meaning else (option, "")


class Midnights:
    """Adds a doubt if the order of a series' rows puts a 00:00 at the end of its date."""

    def __init__(self, table: Table, columns: Sequence[int], doubts: Doubts) -> None:
        """Takes the column of dates, followed by those of the time of day."""
        self._table, self._columns, self._doubts = table, columns, doubts
        self._previous: dict[Hashable, tuple[_Row | None, _Row | None]] = {}

    def check(self, block: Block, keys: Iterable[Hashable], times_us: Sequence[int]) -> None:
        """Takes the next rows. `keys` name their series, and a time of 0 stands for none."""
        days, *parts = (block.columns[each] for each in self._columns)
        clocks = list(zip(*parts, strict=True))
        midnights = {it for it in set(clocks) if _MIDNIGHT.match(" ".join(map(written, it)))}
        rows = map(_Row, block.lines, days, times_us, map(midnights.__contains__, clocks))
        for key, third in zip(keys, rows, strict=True):
            first, second = self._previous.get(key, (None, None))
            if not third.time_us or (second and second.time_us == third.time_us):
                continue
            self._previous[key] = second, third
            if second and third.is_midnight:  # the oldest row comes first
                self._check(third, second, first)
            elif second and first and first.is_midnight:  # the newest row comes first
                self._check(first, second, third)

    def _check(self, midnight: _Row, neighbour: _Row, beyond: _Row | None) -> None:
        """Checks whether the times of one date rise towards its 00:00."""
        if neighbour.day == midnight.day and (not beyond or beyond.time_us < neighbour.time_us):
            *others, last = self._columns
            label = self._table.label
            given = "".join(f"--time {label(each)} " for each in others)
            clock = self._table.header[last] or str(last + 1)
            self._doubts.add(
                f"00:00 on {quoted(midnight.day)} stands where that day ends: add {given}--time"
                f" {argument(f'{clock}=end')} if each 00:00 ends its date, or else"
                f" {argument(f'{clock}=start')}",
                "time",
                topic="00:00",
                line=midnight.line,
            )
