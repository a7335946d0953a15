"""Gives a table the shape that the reader of samples needs: one whole time in each row."""

from twinledger.bulk.questions import Doubts
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.side_by_side import stacked
from twinledger.bulk.tables.samples.totals import without_totals
from twinledger.bulk.tables.table import Block, Table, first_block
from twinledger.bulk.tables.times.day_sections import with_dates
from twinledger.bulk.tables.times.elapsed import started
from twinledger.bulk.tables.times.intervals import unfolded


def reshaped(
    table: Table, mapping: TableMapping, doubts: Doubts, one_series: str | None
) -> tuple[Table, Block, TableMapping]:
    """Returns the table to read, its first block and its options. At most one step applies."""
    step = started if mapping.start or mapping.step else unfolded
    result, mapping = step(table, mapping, doubts)
    first = first_block(result)
    if result is not table:
        return result, first, mapping
    result, mapping = stacked(table, first, mapping, doubts, one_series)
    if result is table:
        result, mapping = with_dates(table, first, mapping)
    if result is table:
        return *without_totals(table, first, mapping, doubts), mapping
    return result, first_block(result), mapping
