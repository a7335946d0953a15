"""Converts leaves to rows of Arrow tables, and back. Rows have the order of a seal's samples."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import accumulate, groupby, pairwise
from typing import Any, Final

import pyarrow as pa
from pyarrow import compute

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.leaves import Leaf, read_correction
from twinledger.core.segments.scans import concatenated, int_bytes, types_of
from twinledger.core.twins.private.keys import PART_MASK, slot_of
from twinledger.mirror.database.values import NO_VALUE, columns, sample_columns, sample_of
from twinledger.mirror.lake.manifest import Kind
from twinledger.mirror.lake.statements import COLUMNS

pc: Any = compute  # its stubs refuse plain numbers as operands
ORDER: Final = f"slot, time_us // {HOUR_US}, segment, position"
_TYPES: Final[dict[str, pa.DataType]] = {
    "BIGINT": pa.int64(),
    "DOUBLE": pa.float64(),
    "VARCHAR": pa.string(),
    "BOOLEAN": pa.bool_(),
}
SCHEMAS: Final = {
    kind: pa.schema([(name, _TYPES[type_]) for name, type_ in named.items()])
    for kind, named in COLUMNS.items()
}
_NEGATIVE_ZERO_BITS: Final = -(1 << 63)


def ints(numbers: Iterable[int]) -> Any:
    """Returns a column of ints."""
    items = numbers if isinstance(numbers, list) else list(numbers)
    buffers: Any = [None, pa.py_buffer(int_bytes(items))]
    return pa.Array.from_buffers(pa.int64(), len(items), buffers)


def sample_table(leaves: Sequence[Leaf], heights: Mapping[int, int], segment: int = 0) -> pa.Table:
    """Returns the rows of a segment's leaves, or else a seal's, given each segment's height."""
    starts = ints(accumulate([len(leaf.values) for leaf in leaves], initial=0))
    times = ints(concatenated([leaf.times_us for leaf in leaves]))
    owners = pa.LargeListArray.from_arrays(starts, times).value_parent_indices()
    slots = ints([leaf.key & ~PART_MASK for leaf in leaves]).take(owners)
    if segment:
        segments = pa.repeat(segment, len(times))
        blocks = pa.repeat(heights[segment], len(times))
    else:
        numbers = concatenated([leaf.segments for leaf in leaves])
        segments = ints(numbers)
        blocks = ints(map(heights.__getitem__, numbers))
        ends = pc.run_end_encode(pc.add(pc.shift_left(owners, 40), segments)).run_ends
        starts = pa.concat_arrays([ints([0]), ends.cast(pa.int64())])
        owners = pa.LargeListArray.from_arrays(starts, times).value_parent_indices()
    positions = pc.subtract(pc.cumulative_sum(pa.repeat(1, len(times)), -1), starts.take(owners))
    values = _value_columns(concatenated([leaf.values for leaf in leaves]))
    address = [slots, times, segments, positions, blocks]
    return pa.table([*address, *values], schema=SCHEMAS[Kind.SAMPLES])


def _value_columns(values: list[Any]) -> list[Any]:
    types = types_of(values)
    nothing = pa.nulls(len(values), pa.string())
    if types == {int}:
        exact = ints(values)
        rounded = exact.cast(pa.float64(), safe=False)
        return [pa.repeat("int", len(values)), rounded, nothing, exact.cast(pa.string())]
    if types <= {float}:
        numbers = pa.array(values, pa.float64())
        if pc.min(numbers.view(pa.int64())).as_py() != _NEGATIVE_ZERO_BITS:
            return [nothing, numbers, nothing, nothing]
    return list(zip(*map(sample_columns, values), strict=True))


def correction_table(leaves: Iterable[Leaf], heights: Mapping[int, int]) -> pa.Table:
    """Returns the rows of the notes of leaves in a seal's form, still without their targets."""
    rows = []
    for leaf in leaves:
        for segment, notes in groupby(leaf.notes, lambda note: note[4]):
            for position, note in enumerate(notes):
                change, reason = read_correction(note[:4])
                address = slot_of(leaf.key), change.time_us, segment, position, heights[segment]
                new = NO_VALUE if change.withdrawn else sample_columns(change.new)
                old = columns(change.old)[-1]
                rows.append((*address, *new, change.withdrawn, old, reason, None, None, None, None))
    return table_of(Kind.CORRECTIONS, rows)


def table_of(kind: Kind, rows: Sequence[Sequence[object]]) -> pa.Table:
    """Returns `rows` as a table."""
    lists: Any = list(zip(*rows, strict=True))
    return pa.table(lists, schema=SCHEMAS[kind]) if rows else SCHEMAS[kind].empty_table()


def _keys(table: pa.Table) -> Any:
    """Returns the key of each row's leaf. The rows are of one day."""
    times = table["time_us"]
    hours = pc.divide(pc.subtract(times, times[0].as_py() // DAY_US * DAY_US), HOUR_US)
    return pc.add(table["slot"], hours).combine_chunks()


def leaves_of(table: pa.Table) -> Iterator[Leaf]:
    """Yields one or more ordered rows of samples as leaves in a seal's form."""
    lists: list[Any] = [table[name].to_pylist() for name in ("time_us", "number", "segment")]
    times, values, segments = lists
    if table["json"].null_count < len(table):
        exact: Any = zip(values, table["type"].to_pylist(), table["json"].to_pylist(), strict=True)
        values = [
            int(raw) if kind == "int" else sample_of(number, raw) for number, kind, raw in exact
        ]
    runs = pc.run_end_encode(_keys(table))
    spans = pairwise([0, *runs.run_ends.to_pylist()])
    for key, (start, end) in zip(runs.values.to_pylist(), spans, strict=True):
        yield Leaf(key, times[start:end], values[start:end], segments[start:end], [])


def in_order(tables: Sequence[pa.Table]) -> pa.Table:
    """Returns the rows of `tables` in order. The rows of each leaf and segment must be in order."""
    table = pa.concat_tables(tables)
    if not len(table):
        return table
    keys = pa.record_batch({"key": _keys(table), "segment": table["segment"].combine_chunks()})
    if all(map(_never_falls, keys.columns)):
        return table
    return table.take(pc.sort_indices(keys, [("key", "ascending"), ("segment", "ascending")]))


def _never_falls(column: Any) -> bool:
    return not pc.any(pc.less(column[1:], column[:-1])).as_py()


def merged(runs: Iterable[Iterator[pa.Table]]) -> Iterator[pa.Table]:
    """Yields the rows of ordered runs in order, and holds two tables of each at most."""
    heads = {run: table for run in runs if (table := next(run, None)) is not None}
    sizes = {run: len(table) for run, table in heads.items()}
    while heads:
        border = min(_sort_key(table, -1) for table in heads.values())
        parts = []
        for run, table in list(heads.items()):
            count = _rows_up_to(table, border)
            if count:
                parts.append(table.slice(0, count))
            heads[run] = table.slice(count)
            if len(heads[run]) * 2 < sizes[run] and (more := next(run, None)) is not None:
                heads[run], sizes[run] = pa.concat_tables([heads[run], more]), len(more)
            if not len(heads[run]):
                del heads[run]
        yield in_order(parts) if len(parts) > 1 else parts[0]


def _rows_up_to(table: pa.Table, border: tuple[int, int, int]) -> int:
    if _sort_key(table, 0) > border:  # as for all runs but one, if each has other twins
        return 0
    return bisect_right(range(len(table)), border, key=partial(_sort_key, table))


def _sort_key(table: pa.Table, row: int) -> tuple[int, int, int]:
    slot, time_us, segment = (table.column(index)[row].as_py() for index in range(3))
    return slot, time_us // HOUR_US, segment
