"""Surveys how the labels in some columns change from row to row, and the readings with them."""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import repeat
from statistics import median
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.tables.table import Block
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import ORDERS, parse_date_and_clock
from twinledger.core.inputs.numerals import numeral_of

_TIMES_KEPT: Final = 100_000
_CELLS_KEPT: Final = 1_000_000
_ROWS_KEPT: Final = 1000
_JUMP: Final = 4
"""How many ordinary steps of a reading make a jump."""

_Cells: TypeAlias = tuple[Hashable, ...]


class _Row(NamedTuple):
    labels: _Cells
    time: _Cells
    key: _Cells
    readings: _Cells


class LabelSurvey:
    """One pass over a table, in bounded memory. Rows of different `keys` are never compared.

    Attributes:
        rows: The number of rows.
        times: The number of times, as far as they are kept.
        changes: How often each column differs from the row before.
        clashes: How often it differs from the first row of the same time.
    """

    def __init__(
        self,
        blocks: Iterable[Block],
        columns: list[int],
        times: list[int],
        keys: list[int],
        readings: list[int],
    ) -> None:
        self._columns, self._readings = columns, readings
        self.rows = 0
        self.changes = Counter[int]()
        self.clashes = Counter[int]()
        self._labels: Counter[_Cells] = Counter()
        self._steps: list[tuple[_Row, _Row]] = []
        """Rows with the one before them: the first ones, and later ones where a label changes."""
        last: dict[_Cells, _Row] = {}
        at_time: dict[Hashable, _Cells] = {}
        kept = min(_TIMES_KEPT, _CELLS_KEPT // len(columns))
        for block in blocks:
            for row in map(
                _Row,
                *(cells_of(block, indexes) for indexes in (columns, times, keys, readings)),
                strict=False,
            ):
                labels, time, key, _ = row
                if time[0] == "":
                    continue
                self.rows += 1
                if len(self._labels) < kept or labels in self._labels:
                    self._labels[labels] += 1
                if before := last.get(key):
                    self._add_step(before, row)
                if before or len(last) < kept:
                    last[key] = row
                if (other := at_time.get((key, time), labels)) != labels:
                    self.clashes.update(self._differing(labels, other))
                elif len(at_time) < kept:
                    at_time[key, time] = labels
        self.times = len(at_time)

    def _add_step(self, before: _Row, row: _Row) -> None:
        is_kept = len(self._steps) < _ROWS_KEPT
        if before.labels != row.labels:
            self.changes.update(changed := self._differing(before.labels, row.labels))
            is_kept = is_kept or (
                len(self._steps) < 2 * _ROWS_KEPT
                and any(self.changes[index] < _JUMP for index in changed)
            )
        if is_kept:
            self._steps.append((before, row))

    def _differing(self, one: _Cells, other: _Cells) -> list[int]:
        return [i for i, a, b in zip(self._columns, one, other, strict=True) if a != b]

    def texts(self, column: int) -> Counter[str]:
        """Returns how often a column has each text."""
        position = self._columns.index(column)
        counts = Counter[str]()
        for labels, count in self._labels.items():
            counts[written(labels[position])] += count
        return counts

    def shares_times(self, column: int) -> bool:
        """Returns whether a column tells rows of one time apart, too often for autumn's hour."""
        return 4 * self.clashes[column] > self.times

    def cycles(self, column: int) -> bool:
        """Returns whether a column's labels take turns, as those of polled sensors do."""
        position = self._columns.index(column)
        return takes_turns([(a.labels[position], b.labels[position]) for a, b in self._steps])

    def jumps(self, column: int) -> bool:
        """Returns whether some reading jumps with this label, and is steady under each."""
        position = self._columns.index(column)
        for index in (i for i, reading in enumerate(self._readings) if reading != column):
            across = []
            within = []
            last = dict[Hashable, float]()
            for before, row in self._steps:
                old = _number(before.readings[index])
                new = _number(row.readings[index])
                if old is None or new is None:
                    continue
                last[row.key, before.labels[position]] = old
                if before.labels[position] != row.labels[position]:
                    across.append(abs(new - old))
                if (own := last.get((row.key, row.labels[position]))) is not None:
                    within.append(abs(new - own))
            if across and within and median(across) > _JUMP * sorted(within)[len(within) * 9 // 10]:
                return True
        return False

    def restarts(self, column: int) -> bool:
        """Returns whether the times turn back wherever a label changes, as in joined files."""
        position = self._columns.index(column)
        directions: dict[bool, set[bool | None]] = {False: set(), True: set()}
        for a, b in self._steps:
            directions[a.labels[position] != b.labels[position]].add(_rises(a.time, b.time))
        within, across = (signs - {None} for signs in directions.values())
        return bool(within and across) and within.isdisjoint(across)

    def independent(self, columns: list[int]) -> list[int]:
        """Drops the columns that the ones before them determine, as an id does a name."""
        chosen = []
        count = 0
        groups = [0] * len(self._labels)
        for column in columns:
            position = self._columns.index(column)
            numbers = dict[Hashable, int]()
            pairs = zip(groups, (label[position] for label in self._labels), strict=True)
            groups = [numbers.setdefault(pair, len(numbers)) for pair in pairs]
            if len(numbers) > count:
                chosen.append(column)
            count = len(numbers)
        return chosen


def cells_of(block: Block, columns: Sequence[int]) -> Iterator[_Cells]:
    """Yields the cells of each row in some columns; without columns, endlessly none."""
    return (
        zip(*(block.columns[column] for column in columns), strict=True) if columns else repeat(())
    )


def telling_columns(block: Block, known: list[int], among: Iterable[int]) -> list[int]:
    """Returns the first columns that tell apart the rows which agree in the `known` ones.

    The labels of sensors return at every time, so they are about as many as the rows of one time.
    """
    counts = Counter(cells_of(block, known))
    rows = len(block.lines)
    if 4 * len(counts) >= 3 * rows:
        return []
    labels_max = min(2 * max(counts.values()), rows // 2)
    distinct = len(counts)
    chosen = list[int]()
    for index in among:
        if len({*cells_of(block, [*chosen, index])}) <= labels_max:
            more = len({*cells_of(block, [*known, *chosen, index])})
            if 10 * more > 11 * distinct:
                chosen = [*chosen, index]
                distinct = more
    return chosen if 10 * distinct >= 9 * rows else []


def takes_turns(steps: Sequence[tuple[Hashable, Hashable]]) -> bool:
    """Returns whether each label is mostly followed by one other, for two rounds or more."""
    usual = {a: count for (a, b), count in Counter(steps).most_common()[::-1] if a != b}
    return 5 * sum(usual.values()) >= 4 * len(steps) and 0 < 2 * len(usual) <= len(steps) + 1


def _rises(*times: _Cells) -> bool | None:
    """Returns whether the second time is the later one; None if that is open."""
    first, second = (" ".join(map(written, time))[:100] for time in times)
    if first == second:
        return None
    if first.isdecimal() and second.isdecimal():
        return int(first) < int(second)
    results = set()
    for order in ORDERS:
        with suppress(ValueError):
            a, b = (parse_date_and_clock(text, order).clock_us for text in (first, second))
            results.add(a < b)
    return results.pop() if len(results) == 1 else None


def _number(cell: object) -> float | None:
    numeral = numeral_of(written(cell)[:40])
    return numeral.value(numeral.marks[0]) if numeral else None
