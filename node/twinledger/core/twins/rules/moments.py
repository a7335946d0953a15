"""A twin at each moment of one transaction, as a rule of the second edition sees it.

A transaction's samples are put in the order of their times, and those with one time make one
moment. Samples older than their series' latest are *late*, and have a pass of their own. Properties
have no moments: in all of them they are as the transaction left them.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Any, Final, final

from twinledger.core.twins.change import Detail
from twinledger.core.twins.rules.deciding import Budget, Read, entry_at, leaf_keys
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.expressions import BEFORE, HAD

NO_TIME: Final = -1
"""Stands for the time of a sample that does not exist. No sample is older than 1970."""
_UNSET: Final = object()


@final
class Arrivals:
    """The samples that one transaction brought to one series, each list in the order of time.

    Attributes:
        latest_us: The time of the series' latest sample before the transaction, or `NO_TIME`.
        latest: The value of that sample, if the caller has it at hand. Else it is read.
        is_corrected: Whether the transaction corrected the series. The new values count as late.
    """

    def __init__(self, batches: list[Detail], latest_us: int, final_us: int) -> None:
        """`batches` are in their order. `final_us` is the series' latest time afterwards."""
        fresh = _NO_SAMPLES
        late = _NO_SAMPLES
        is_corrected = False
        for batch in batches:
            times_us, values = batch.times_us, batch.values
            if batch.is_correction:
                is_corrected = True
                for time_us, value in zip(times_us, values, strict=True):
                    if time_us != final_us:  # else it is the series' present value
                        late = late.extended([time_us], [value])
            elif times_us[0] >= latest_us:
                fresh = fresh.extended(times_us, values)
            else:
                count = bisect_left(times_us, latest_us)
                late = late.extended(times_us[:count], values[:count])
                fresh = fresh.extended(times_us[count:], values[count:])
        self.latest_us: Final = latest_us
        self.latest: object = _UNSET
        self.is_corrected: Final = is_corrected
        self.fresh: Final = fresh.in_order()
        self.late: Final = late.in_order()


@final
class _Samples:
    __slots__ = ("is_ordered", "times_us", "values")

    def __init__(self, times_us: list[int], values: list[Any]) -> None:
        self.times_us = times_us
        self.values = values
        self.is_ordered = True

    def extended(self, times_us: list[int], values: list[Any]) -> _Samples:
        if not times_us:
            return self
        if not self.times_us:  # the empty one is shared
            return _Samples(times_us[:], values[:])
        self.is_ordered = self.is_ordered and times_us[0] >= self.times_us[-1]
        self.times_us += times_us
        self.values += values
        return self

    def in_order(self) -> _Samples:
        if not self.is_ordered:
            order = sorted(range(len(self.times_us)), key=self.times_us.__getitem__)
            self.times_us = [self.times_us[at] for at in order]
            self.values = [self.values[at] for at in order]
        return self


_NO_SAMPLES: Final = _Samples([], [])


@final
class _Column:
    """One series during a pass.

    Attributes:
        is_active: Whether the condition reads it. Else only actions do, and it makes no moment.
        value: Its value at this moment; `_UNSET` where the twin's own record has it.
        previous: The value of the sample before the last that was taken, or `MISSING`.
        has_moved: Whether this moment has a sample of it.
    """

    def __init__(self, key: str, arrivals: Arrivals) -> None:
        self.key: Final = key
        self.arrivals: Final = arrivals
        self.is_active = False
        self.samples = arrivals.fresh
        self.position = 0
        self.value: object = _UNSET
        self.previous: object = MISSING
        self.has_moved = False

    def begin(self, samples: _Samples, value: object, previous: object) -> None:
        self.samples = samples
        self.position = 0
        self.has_moved = False
        self.value, self.previous = value, previous

    def take(self) -> None:
        if self.position > 0:
            self.previous = self.value
        self.value = self.samples.values[self.position]
        self.position += 1
        self.has_moved = True


@final
class Moments:
    """Reads a twin at one moment. Outside a pass, that is the end of the transaction.

    Attributes:
        next_us: The time of the pass's next moment; `NO_TIME` after its last.
        is_first: Whether this moment brings the changes of properties, so that their previous
            values differ.
        is_resting: Whether every previous value reads as the present one.
    """

    def __init__(self, present: Read, earlier: Read, budget: Budget) -> None:
        """`present` reads the twin after the transaction, and `earlier` reads it before."""
        self.next_us = NO_TIME
        self.is_first = True
        self.is_resting = False
        self._is_corrected = False
        self._present: Final = present
        self._earlier: Final = earlier
        self._budget: Final = budget
        self._columns: Final[list[_Column]] = []
        self._by_path: Final[dict[str, _Column]] = {}

    def add(self, second: Edition2Clauses, arrivals: dict[str, Arrivals]) -> None:
        """Takes those of a transaction's samples that a rule reads, given them by their series."""
        if not arrivals:
            return
        self._budget.charge(second.series_segments)
        by_key: dict[str, _Column] = {}
        for path in second.series_paths:
            key = path if path in arrivals else _first_among(leaf_keys(path), arrivals)
            if not key:
                continue
            column = by_key.get(key)
            if column is None:
                column = by_key[key] = _Column(key, arrivals[key])
                self._columns.append(column)
            self._by_path[path] = column
            if path in second.active_paths:
                column.is_active = True
                self._is_corrected = self._is_corrected or column.arrivals.is_corrected

    def read(self, path: str) -> object:
        """Returns the value at a path of an expression, or `MISSING`."""
        column = self._by_path.get(path)
        if column is not None and column.value is not _UNSET:
            return entry_at(column.value, column.key, path)
        if path.startswith(BEFORE):
            path = path[len(BEFORE) :]
            previous = self._previous(path)
            return self.read(path) if previous is MISSING else previous
        if path.startswith(HAD):
            return self._previous(path[len(HAD) :])
        return self._present(path)

    def _previous(self, path: str) -> object:
        if self.is_resting:
            return self.read(path)
        column = self._by_path.get(path)
        if column is None or column.value is _UNSET:
            return self._earlier(path) if self.is_first else self._present(path)
        return entry_at(column.previous if column.has_moved else column.value, column.key, path)

    @property
    def latest_us(self) -> int:
        """The time of the latest earlier sample of the condition's series that got samples."""
        return max(
            [column.arrivals.latest_us for column in self._columns if column.is_active],
            default=NO_TIME,
        )

    @property
    def is_corrected(self) -> bool:
        """Whether one of those series was corrected."""
        return self._is_corrected

    def begin_late(self) -> None:
        """Begins the pass over late samples. The first of a series is its own previous value."""
        self.is_first = False
        for column in self._columns:
            late = column.arrivals.late
            column.begin(late, _UNSET, late.values[0] if late.values else MISSING)
        self._look_ahead()

    def rejoin(self) -> bool:
        """Goes from the last late sample of each series to its latest before the transaction.

        Returns:
            Whether there is such a series that was not corrected.
        """
        has_moved = False
        for column in self._columns:
            last = column.value
            column.has_moved = last is not _UNSET and not column.arrivals.is_corrected
            column.value = self._latest(column) if column.has_moved else _UNSET
            column.previous = last
            has_moved = has_moved or (column.has_moved and column.is_active)
        return has_moved

    def begin_fresh(self) -> None:
        """Begins the pass over the other samples. A new series reads as its first until then."""
        self.is_first = True
        for column in self._columns:
            fresh = column.arrivals.fresh
            if fresh.values:
                last = self._latest(column)
                column.begin(fresh, fresh.values[0] if last is MISSING else last, last)
            else:
                column.begin(fresh, _UNSET, MISSING)
        self._look_ahead()

    def _latest(self, column: _Column) -> object:
        latest = column.arrivals.latest
        return self._earlier(column.key) if latest is _UNSET else latest

    def end(self) -> None:
        """Leaves a pass."""
        for column in self._columns:
            column.value = _UNSET

    @property
    def active_keys(self) -> list[str]:
        """The series of the condition that got samples or were corrected, ascending."""
        return sorted([column.key for column in self._columns if column.is_active])

    def advance(self) -> None:
        """Goes to the pass's next moment. Samples of one series with one time have one each."""
        time_us, taken = self.next_us, 0
        for column in self._columns:
            times_us = column.samples.times_us
            column.has_moved = False
            while column.position < len(times_us) and times_us[column.position] <= time_us:
                column.take()
                if column.is_active:
                    break
                taken += 1
        self._budget.charge(len(self._columns) + taken)
        self._look_ahead()

    def _look_ahead(self) -> None:
        next_us = NO_TIME
        for column in self._columns:
            times_us = column.samples.times_us
            if column.is_active and column.position < len(times_us):
                time_us = times_us[column.position]
                if next_us == NO_TIME or time_us < next_us:
                    next_us = time_us
        self.next_us = next_us


def _first_among(keys: list[str], arrivals: dict[str, Arrivals]) -> str:
    for key in keys:
        if key in arrivals:
            return key
    return ""


def at_rest(read: Read, budget: Budget) -> Read:
    """Returns a reader of one state, in which each previous value is the present one."""
    return Moments(read, read, budget).read
