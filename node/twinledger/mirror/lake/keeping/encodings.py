"""Chooses how Parquet stores columns of integers. Every reader takes all of these encodings."""

import io
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import pyarrow as pa
from pyarrow import parquet

_DELTAS: Final = "DELTA_BINARY_PACKED"
_TRIAL_ROWS: Final = 1 << 15
_DELTA_PENALTY_BYTES: Final = _TRIAL_ROWS // 10
"""DuckDB reads differences slowly, so they must save a tenth of a byte for each row."""


def writer_options(group: pa.Table, integers: Sequence[str], time: str) -> dict[str, Any]:
    """Returns the options for a file that begins with a row group, by a trial if that is large.

    Differences suit a steady clock. But where series share their times and segments, plain times
    and dictionaries compress better.
    """
    chosen: dict[str, str | None] = dict.fromkeys(integers, _DELTAS)
    if len(group) >= 2 * _TRIAL_ROWS:
        for name in integers:
            cost = partial(_cost, group.select([name])[:_TRIAL_ROWS])
            chosen[name] = min((_DELTAS, "PLAIN" if name == time else None), key=cost)
    return _options(group, chosen)


def _cost(column: pa.Table, encoding: str | None) -> int:
    output = io.BytesIO()
    parquet.write_table(column, output, **_options(column, {column.column_names[0]: encoding}))
    return output.tell() + (_DELTA_PENALTY_BYTES if encoding == _DELTAS else 0)


def _options(table: pa.Table, encodings: dict[str, str | None]) -> dict[str, Any]:
    return {
        "compression": "zstd",
        "use_dictionary": [name for name in table.column_names if not encodings.get(name)],
        "column_encoding": {name: encoding for name, encoding in encodings.items() if encoding},
        "max_rows_per_page": _TRIAL_ROWS,  # DuckDB unpacks only the pages of a wanted series
        "store_schema": False,
    }
