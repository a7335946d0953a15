"""Counts the rows of a table, so that a plan can say what became of each."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

from twinledger.bulk.records import Fate, Item, Position, Record, Tally, fate_of_row
from twinledger.bulk.tables.table import Block, Table


def rows_read(table: Table, block: Block, count: int) -> Iterator[Record]:
    """Counts a block with `count` rows in its columns, and reports its misfits and remarks."""
    yield Tally(Item.ROWS, Fate.READ, count + len(block.misfits) + len(block.remarks))
    yield Tally(Item.ROWS, Fate.REFUSED, len(block.misfits))
    yield from table.misfits(block)
    for (line, _), what in block.remarks:
        yield Tally(Item.ROWS, Fate.LEFT_OUT, 1, what, Position(table.name, line))


def row_by_row(
    table: Table, block: Block, read: Callable[[int], Iterable[Record]]
) -> Iterator[Record]:
    """Yields what `read` makes of each row of a block, given its index, and counts the rows."""
    yield from rows_read(table, block, len(block.lines))
    fates = Counter[Fate]()
    for index in range(len(block.lines)):
        records = [*read(index)]
        fates[fate_of_row(records)] += 1
        yield from records
    yield from (Tally(Item.ROWS, *fate_count) for fate_count in fates.items())


class SampleRows:
    """Counts the rows and readings of a table of samples.

    A line that holds a whole day is many rows of a block, and may go on in the next block.
    """

    def __init__(self, table: Table) -> None:
        self._table = table
        self._last_line = -1

    def count(self, block: Block, width: int, dropped: Mapping[int, Fate]) -> Iterator[Record]:
        """Counts a block with `width` readings in a row. `dropped` has the rows without a time."""
        lines = set(block.lines)
        lines.discard(self._last_line)
        self._last_line = block.lines[-1] if block.lines else self._last_line
        yield from rows_read(self._table, block, len(lines))
        used = lines
        if dropped:
            used = lines & {line for i, line in enumerate(block.lines) if i not in dropped}
        yield Tally(Item.ROWS, Fate.WITH_DATA, len(used))
        count = len(block.lines)
        unused = dict[int, Fate]()
        for index, fate in dropped.items():
            if (line := block.lines[index]) in lines and line not in used:
                unused[line], count = fate, count - 1
            else:
                yield Tally(Item.READINGS, fate, width)
        yield from (Tally(Item.ROWS, fate) for fate in unused.values())
        yield Tally(Item.READINGS, Fate.READ, count * width)
