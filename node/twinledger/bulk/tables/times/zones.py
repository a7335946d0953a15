"""Local times: a zone's offsets, and which of the two autumn hours a row belongs to."""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import timezone
from functools import lru_cache
from itertools import cycle, pairwise
from typing import Final

from twinledger.bulk.tables.table import quoted
from twinledger.core.inputs.dates import CALENDAR_US
from twinledger.core.inputs.times import MICROSECOND, WALL_EPOCH
from twinledger.core.inputs.zones import instants, read_table_zone
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US

_REPEATED_ROWS_MAX: Final = 1_000_000


class Zone:
    """A time zone.

    Attributes:
        name: What messages call it.
    """

    def __init__(self, name: str) -> None:
        """Raises BAD_REQUEST unless `name` is a zone, such as Europe/Berlin or +01:00."""
        if (zone := read_table_zone(name)) is None:
            detail = f"--zone takes a zone such as Europe/Berlin or +01:00, not {quoted(name)}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self.name, self._zone = name, zone
        self._steady_offset = lru_cache(maxsize=4096)(self._offset_of_day)

    def offsets(self, clock_us: int) -> tuple[int, int]:
        """Returns the offset of each of the two `instants` of a wall time."""
        before_us, after_us = instants(WALL_EPOCH + clock_us * MICROSECOND, self._zone)
        return clock_us - before_us, clock_us - after_us

    def steady_offsets(self, clocks_us: Iterable[int]) -> dict[int, int | None]:
        """Returns the offset on each day of these times; None if the clocks change on it."""
        return {
            day: self._steady_offset(day) for day in {clock_us // DAY_US for clock_us in clocks_us}
        }

    def seasons(self, clock_us: int) -> list[int]:
        """Returns the offsets of standard time and, if there is one, of summer time in a year."""
        clocks_us = (clock_us + quarter * 90 * DAY_US for quarter in range(-2, 2))
        return sorted({self.offsets(time_us)[0] for time_us in clocks_us if time_us in CALENDAR_US})

    def abbreviation(self, clock_us: int) -> str:
        """Returns what the zone is called at a wall time, such as CEST."""
        return self._zone.tzname(WALL_EPOCH + clock_us * MICROSECOND) or ""

    def _offset_of_day(self, day: int) -> int | None:
        offsets = {*self.offsets(day * DAY_US), *self.offsets((day + 1) * DAY_US - 1)}
        return offsets.pop() if len(offsets) == 1 else None


def offset_name(offset_us: int) -> str:
    """Returns an offset as --zone takes it."""
    return str(timezone(offset_us * MICROSECOND))


@dataclass(slots=True)
class _Stretch:
    """Rows that follow each other and lie in one repeated hour."""

    before_us: int | None
    rows: list[Hashable] = field(default_factory=list)
    clocks_us: list[int] = field(default_factory=list)


class RepeatedHours:
    """Decides by the order of the rows whether a repeated time is its first or second pass.

    The clock must jump back exactly once within a series' rows of that hour. For a series with too
    few rows, it may do so within the rows of all series. A row is known by its line and its key.

    Attributes:
        paired: The passes of rows that have each time twice in turn, if they are in the order of
            their times. Sorting by the clock may have swapped them.
        once: The rows of an hour that their series runs through only once.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._passes: dict[Hashable, int] = {}
        self.paired: dict[Hashable, int] = {}
        self.once: set[Hashable] = set()
        self._passes_in_file: dict[Hashable, int] = {}
        self._last_us: dict[Hashable, int] = {}
        self._open: dict[Hashable, _Stretch] = {}
        self._count = 0

    def add(
        self,
        keys: Iterable[Hashable],
        lines: Sequence[int],
        clocks_us: Sequence[int],
        repeated: set[int],
    ) -> None:
        """Takes the next rows. `keys` name their series, and `repeated` are the doubtful times."""
        if not repeated and not self._open:
            self._last_us.update(zip(keys, clocks_us, strict=True))
            self._last_us.update((None, last_us) for last_us in clocks_us[-1:])
            return
        for key, line, clock_us in zip(keys, lines, clocks_us, strict=True):
            self._count += clock_us in repeated
            for group_key in (key, None):
                self._add_row(group_key, (line, key), clock_us, clock_us in repeated)
        if self._count > _REPEATED_ROWS_MAX:
            detail = f"{self._name} has more than {_REPEATED_ROWS_MAX:,} rows in repeated hours"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def passes(self) -> dict[Hashable, int]:
        """Returns 0 or 1 for each row whose pass is known, after all rows were added."""
        for key in list(self._open):
            self._close(key, None)
        return self._passes_in_file | self._passes

    def _add_row(self, key: Hashable, row: Hashable, clock_us: int, is_repeated: bool) -> None:
        stretch = self._open.get(key)
        if stretch and (not is_repeated or abs(clock_us - stretch.clocks_us[0]) > 2 * HOUR_US):
            self._close(key, clock_us)
        if is_repeated:
            stretch = self._open.setdefault(key, _Stretch(self._last_us.get(key)))
            stretch.rows.append(row)
            stretch.clocks_us.append(clock_us)
        self._last_us[key] = clock_us

    def _close(self, key: Hashable, after_us: int | None) -> None:
        stretch = self._open.pop(key)
        clocks_us = stretch.clocks_us
        ends = ((stretch.before_us, clocks_us[0]), (clocks_us[-1], after_us))
        directions = [1 if b > a else -1 for a, b in ends if a is not None and b is not None]
        if key is None and directions not in ([1, 1], [-1, -1]):
            return  # the file is not sorted by time
        is_paired = clocks_us[::2] == clocks_us[1::2] == [*dict.fromkeys(clocks_us)]
        if key is not None and is_paired and len(set(directions)) == 1:
            self.paired.update(zip(stretch.rows, cycle((0, 1)[:: directions[0]])))
        readings = []
        for direction in set(directions) or {1, -1}:
            # Rows of different series may share a time; within a series that is the jump.
            steps = [direction * (b - a) for a, b in pairwise(clocks_us)]
            jumps = [i for i, step in enumerate(steps) if step < (0 if key is None else 1)]
            if not jumps and key is not None:
                self.once.update(stretch.rows)
            if len(jumps) == 1:
                readings.append(
                    [int((i > jumps[0]) == (direction > 0)) for i in range(len(clocks_us))]
                )
        if len(readings) == 1:
            passes = self._passes_in_file if key is None else self._passes
            passes.update(zip(stretch.rows, readings[0], strict=True))
