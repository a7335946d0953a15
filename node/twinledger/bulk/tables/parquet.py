"""Opens Parquet files and Arrow tables. This module needs pyarrow."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from twinledger.bulk.packages import RATIO_MAX, UNPACKED_BYTES_ALLOWED
from twinledger.bulk.tables.table import (
    BLOCK_CELLS,
    Block,
    Table,
    argument,
    check_width,
    listed,
    quoted,
)
from twinledger.core.ledger.errors import Code, LedgerError

CELLS_ALLOWED: Final = 20_000_000
"""What any file may hold. One with more may have `RATIO_MAX` for each of its bytes."""
_BLOCK_BYTES_MAX: Final = 128 * 2**20


def open_parquet(path: Path, name: str) -> Table:
    """Opens a file after checking what it expands to.

    Raises:
        LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE, also while its blocks are read.
    """
    with _damage_reported(name), pq.ParquetFile(path) as file:
        check_width(name, file.metadata.num_columns)
        schema, metadata = file.schema_arrow, file.metadata
        fixed_bytes = sum(
            field.type.byte_width for field in schema if pa.types.is_fixed_size_binary(field.type)
        )
        _check_size(name, metadata, fixed_bytes, path.stat().st_size)
        groups = map(metadata.row_group, range(metadata.num_row_groups))
        row_bytes_max = max([1, *(group.total_byte_size for group in groups)]) + fixed_bytes

    def read(names: list[str], rows: int, dictionaries: list[str] | None) -> Iterator[Any]:
        with pq.ParquetFile(
            path, read_dictionary=dictionaries, buffer_size=2**16, pre_buffer=False
        ) as file:
            yield from file.iter_batches(max(1, rows), columns=names, use_threads=False)

    def batches(names: list[str], rows: int) -> Iterator[Any]:
        rows = min(rows, _BLOCK_BYTES_MAX // max(1, fixed_bytes))
        done = 0
        try:
            # As dictionaries, texts can be measured before they are repeated in memory.
            for batch in read(names, rows, names):
                done += batch.num_rows
                yield batch
        except OSError as error:
            if "not yet implemented" not in str(error).lower():
                raise
            # Texts in the delta encodings cannot be read so. A few rows at a time are safe too.
            small = read(names, min(rows, _BLOCK_BYTES_MAX // row_bytes_max), None)
            yield from _joined(small, rows, skipped=done)

    if len(set(schema.names)) < len(schema.names):
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} has two columns of one name")
    return _table(name, schema, batches)


def _joined(batches: Iterable[Any], rows: int, skipped: int) -> Iterator[Any]:
    """Joins small batches until they have these rows or too many bytes, after skipping some."""
    parts = []
    count = 0
    size = 0
    for batch in batches:
        part = batch.slice(min(skipped, batch.num_rows))
        skipped = max(0, skipped - batch.num_rows)
        parts.append(part)
        count = count + part.num_rows
        size = size + part.nbytes
        if count >= rows or size > _BLOCK_BYTES_MAX:
            yield from pa.Table.from_batches(parts).combine_chunks().to_batches()
            parts = []
            count = 0
            size = 0
    if count:
        yield from pa.Table.from_batches(parts).combine_chunks().to_batches()


def open_arrow(content: Any, name: str) -> Table:
    """Opens a table or a batch that is in memory."""
    whole = pa.table(content)
    check_width(name, whole.num_columns)
    flat = whole.select([i for i, field in enumerate(whole.schema) if _is_flat(field.type)])
    return _table(name, whole.schema, lambda _, rows: flat.to_batches(rows))


def _check_size(name: str, metadata: Any, fixed_bytes: int, file_bytes: int) -> None:
    groups = [metadata.row_group(index) for index in range(metadata.num_row_groups)]
    rows = max(metadata.num_rows, sum(group.num_rows for group in groups))
    # Not by column: pyarrow aborts the process when it describes a damaged one.
    unpacked_bytes = max(sum(group.total_byte_size for group in groups), rows * fixed_bytes)
    for size, allowed, unit in (
        (rows * metadata.num_columns, CELLS_ALLOWED, "cells"),
        (unpacked_bytes, UNPACKED_BYTES_ALLOWED, "bytes"),
    ):
        if size > max(allowed, RATIO_MAX * file_bytes):
            detail = f"{name} expands to {size:,} {unit}; the limit is {allowed:,}"
            raise LedgerError(Code.FILE_TOO_LARGE, f"{detail} or {RATIO_MAX} for each of its bytes")


def _is_flat(kind: Any) -> bool:
    return not pa.types.is_nested(kind) and not isinstance(kind, pa.BaseExtensionType)


def _table(name: str, schema: Any, batches: Callable[[list[str], int], Iterable[Any]]) -> Table:
    names = [column.name for column in schema if _is_flat(column.type)]
    if not names:
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} has no column of plain values")

    def blocks() -> Iterator[Block]:
        line = 1
        with _damage_reported(name):
            for batch in batches(names, BLOCK_CELLS // len(names)):
                if sum(map(_expanded_bytes, batch.columns)) > _BLOCK_BYTES_MAX:
                    limit = f"{_BLOCK_BYTES_MAX >> 20} MiB in {batch.num_rows:,} rows"
                    detail = f"{name} has texts that expand beyond the limit of {limit}"
                    raise LedgerError(Code.FILE_TOO_LARGE, detail)
                yield Block(range(line, line + batch.num_rows), list(map(_cells, batch.columns)))
                line += batch.num_rows

    table = Table(name, [name.strip() for name in names], blocks, has_typed_columns=True)
    if nested := [argument(column.name) for column in schema if not _is_flat(column.type)]:
        table.notes.append(f"columns of lists or structures are left out: {listed(nested)}")
    if narrow := [argument(column.name) for column in schema if column.type == pa.float32()]:
        table.notes.append(f"32-bit numbers are read as they are printed: {listed(narrow)}")
    return table


def _expanded_bytes(column: Any) -> int:
    if not pa.types.is_dictionary(column.type) or pa.types.is_primitive(column.type.value_type):
        return int(column.nbytes)
    lengths: Any = pc.binary_length(column.dictionary)
    return int(pc.sum(lengths.take(column.indices)).as_py() or 0)


def _cells(column: Any) -> list[Any]:
    if pa.types.is_dictionary(column.type):
        column = column.dictionary_decode()
    kind = column.type
    if pa.types.is_timestamp(kind):
        column = column.cast(pa.timestamp(kind.unit, kind.tz and "UTC")).cast(pa.string())
        column = pc.replace_substring_regex(column, r"\.0+(Z?)$", r"\1")
        column = pc.replace_substring(
            pc.replace_substring_regex(column, " 00:00:00$", ""), " ", "T"
        )
    elif pa.types.is_duration(kind):
        column = pa.array(
            [None if value is None else str(value) for value in column.to_pylist()], pa.string()
        )
    elif pa.types.is_temporal(kind):
        column = column.cast(pa.string())
    elif pa.types.is_decimal(kind) and kind.scale <= 0:
        return ["" if value is None else int(value) for value in column.to_pylist()]
    elif pa.types.is_decimal(kind) or kind in (pa.float32(), pa.float16()):
        # Widening 73.9 directly would give 73.9000015258789.
        column = column.cast(pa.string()).cast(pa.float64())
    if pa.types.is_floating(column.type):
        column = pc.if_else(pc.is_nan(column), None, column)
    cells: list[Any] = column.to_pylist()
    return ["" if cell is None else cell for cell in cells] if column.null_count else cells


@contextmanager
def _damage_reported(name: str) -> Iterator[None]:
    try:
        yield
    except (pa.ArrowException, OSError, ValueError, OverflowError) as error:
        detail = f"{name} is truncated or damaged: {quoted(str(error))}"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None
