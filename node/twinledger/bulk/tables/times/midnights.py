"""Meters write the 00:00 that ends a day beside that day's date. It is 24 hours later."""

from collections.abc import Hashable, Iterable, Sequence
from typing import Final, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.table import Block, argument, quoted
from twinledger.bulk.tables.times.time_parts import TimeParts
from twinledger.core.ledger.patterns import lazy_pattern

_MIDNIGHT: Final = lazy_pattern(r"(?i)0+([:., ]0+)*(?![\d:.,]| \d)|12(:00)+ ?a")


class _Row(NamedTuple):
    """A row's time. `day` is its cell with the date."""

    line: int
    day: str
    time_us: int
    is_midnight: bool


class Midnights:
    """Adds a doubt if the order of a series' rows puts a 00:00 at the end of its date."""

    def __init__(self, parts: TimeParts, doubts: Doubts) -> None:
        self._parts, self._doubts = parts, doubts
        self._previous: dict[Hashable, tuple[_Row | None, _Row | None]] = {}

    def check(self, block: Block, keys: Iterable[Hashable], times_us: Sequence[int]) -> None:
        """Takes the next rows. `keys` name their series, and a time of 0 stands for none."""
        days, clocks = self._parts.dates_and_clocks(block)
        midnights = set(filter(_MIDNIGHT.match, set(clocks)))
        rows = map(
            _Row, block.lines, days, times_us, map(midnights.__contains__, clocks), strict=False
        )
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
            clock = self._parts.clock_columns[0]
            end, start = (self._parts.option(clock, side) for side in ("end", "start"))
            (other,) = set(start).difference(end)
            end_options = " ".join(f"--time {argument(option)}" for option in end)
            self._doubts.add(
                f"00:00 on {quoted(midnight.day)} stands where that day ends: add"
                f" {end_options} if each 00:00 ends its date,"
                f" or else {argument(other)}",
                "time",
                topic="00:00",
                line=midnight.line,
                answers=[
                    FileAnswer("each 00:00 ends its date", {"time": end}),
                    FileAnswer("each 00:00 starts its date", {"time": start}),
                ],
            )
