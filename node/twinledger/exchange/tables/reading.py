"""Turns a table into records."""

import csv
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from twinledger.exchange.records import Record, SampleRun
from twinledger.exchange.tables.mapping import TableMapping

if TYPE_CHECKING:
    import pyarrow as pa


def read_table(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a file. So far: wide CSV of numbers, with ISO times that have a zone."""
    with path.open(newline="") as file:
        rows = csv.reader(file)
        header = next(rows)
        for line, row in enumerate(rows, start=2):
            time_us = round(datetime.fromisoformat(row[0]).timestamp() * 1e6)
            for series, cell in zip(header[1:], row[1:], strict=True):
                yield SampleRun(name, mapping.twin or "", series, [time_us], [float(cell)], [line])


def read_arrow(table: "pa.Table", name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table in memory."""
    times = [round(each.timestamp() * 1e6) for each in table.column(0).to_pylist()]
    for series in table.column_names[1:]:
        lines = list(range(1, len(times) + 1))
        yield SampleRun(name, mapping.twin or "", series, times, table[series].to_pylist(), lines)
