"""The rows of the public tables. A slot is the series' id, and a segment the twin's version.

Samples come from the stored blocks: `sample_rows` has no index of heights, and may lack old days.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any, Final

import pyarrow as pa
from sqlalchemy import Connection, and_, select

from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.database.deriving.history_rows import HistoryRows
from twinledger.mirror.database.values import NO_VALUE, sample_columns, value_of
from twinledger.mirror.iceberg.files import CORRECTIONS, SAMPLES
from twinledger.mirror.iceberg.labels import corrected, labels
from twinledger.mirror.lake.keeping.rows import pc

_ROWS_AT_ONCE: Final = 50_000
_BYTES_AT_ONCE: Final = 4 << 20
_BLOCKS_AT_ONCE: Final = 1_000
_OLD, _NEW, _IDS = schema.replaced_samples.c, schema.corrections.c, schema.series_ids.c
_CORRECTIONS: Final = select(
    *_OLD["series_id", "time_us", "version", "position", "corrected_height"],
    *_NEW["twin_id", "series", "json", "authors", "withdrawn", "old_json", "reason"],
).where(
    _IDS.series_id == _OLD.series_id,
    and_(_NEW.twin_id == _IDS.twin_id, _NEW.series == _IDS.series, _NEW.time_us == _OLD.time_us),
    and_(_NEW.version == _OLD.corrected_version, _NEW.position == _OLD.corrected_position),
)


def recorded(connection: Connection, heights: range) -> tuple[pa.Table, range]:
    """Reads one batch of blocks from the start of `heights`.

    Returns:
        The samples of these blocks, without any correction, and the heights still to be read.
    """
    block, stored = schema.blocks.c, schema.transactions.c
    query = select(block.header).where(block.height.between(heights.start, heights.stop - 1))
    query = query.where(block.samples > 0).order_by(block.height).limit(_BLOCKS_AT_ONCE)
    bodies = select(stored.signed, stored.receipt).order_by(stored.transaction_index)
    history = HistoryRows()
    size = 0
    left = heights[len(heights) :]
    for count, header in enumerate(map(BlockHeader.decode, connection.scalars(query).all()), 1):
        pairs = connection.execute(bodies.where(stored.height == header.height)).all()
        body = Body(tuple(signed for signed, _ in pairs), tuple(receipt for _, receipt in pairs))
        history.add(CertifiedBlock(header, (), body, None))
        size += sum(map(len, body.transactions))
        is_full = len(history.samples) >= _ROWS_AT_ONCE or size >= _BYTES_AT_ONCE
        if is_full or count == _BLOCKS_AT_ONCE:
            left = range(header.height + 1, heights.stop)
            break
    keys = list({(twin_id, series) for twin_id, series, *_ in history.samples})
    id_rows = bulk.rows_by_key(connection, schema.series_ids, keys)
    ids = {(twin_id, series): series_id for twin_id, series, series_id, *_ in id_rows}
    authors = {
        (twin_id, version): names
        for twin_id, version, _kind, _height, _transaction, _operation, names, *_ in history.updates
    }
    rows = [
        (
            ids[twin_id, series],
            time_us,
            version,
            position,
            height,
            *value,
            authors[twin_id, version],
            None,
        )
        for twin_id, series, time_us, version, position, *value, height in history.samples
    ]
    return _table(connection, SAMPLES, rows, {slot: name for name, slot in ids.items()}), left


def corrected_slots(connection: Connection, heights: range) -> list[tuple[int, int]]:
    """Returns the days and slots that the blocks in `heights` correct."""
    query = _CORRECTIONS.with_only_columns(_OLD.time_us // DAY_US, _OLD.series_id).distinct()
    query = query.where(_NEW.height.between(heights.start, heights.stop - 1))
    return [(day, slot) for day, slot in connection.execute(query)]


def corrections(connection: Connection, heights: range, day: int | None) -> Iterator[pa.Table]:
    """Yields the corrections made by the blocks in `heights`, of one day's samples or of all."""
    period = () if day is None else [_OLD.time_us.between(day * DAY_US, (day + 1) * DAY_US - 1)]
    return _corrections(connection, heights, *period)


def at_height(connection: Connection, samples: pa.Table, height: int) -> pa.Table:
    """Returns `samples` with all corrections up to a height, even if a few are already applied."""
    if len(samples):
        slots, times = (pc.min_max(samples[name]).as_py().values() for name in ("slot", "time_us"))
        near = _OLD.series_id.between(*slots), _OLD.time_us.between(*times)
        for batch in _corrections(connection, range(height + 1), *near):
            samples = corrected(samples, batch)
    return samples


def _corrections(connection: Connection, heights: range, *conditions: Any) -> Iterator[pa.Table]:
    within = _OLD.corrected_height.between(heights.start, heights.stop - 1)
    query = _CORRECTIONS.where(within, *conditions).order_by(*schema.replaced_samples.primary_key)
    all_rows = chain.from_iterable(streamed(connection, query))
    while batch := list(islice(all_rows, _ROWS_AT_ONCE // 10)):
        names = {row.series_id: (row.twin_id, row.series) for row in batch}
        yield _table(connection, CORRECTIONS, [_correction_row(row) for row in batch], names)


def _correction_row(row: Any) -> tuple[Any, ...]:
    """Converts a result of `_CORRECTIONS` to a row of `CORRECTIONS`, without the labels."""
    sample = row.series_id, row.time_us, row.version, row.position
    value = NO_VALUE if row.withdrawn else sample_columns(value_of(row.json))
    return (
        *sample,
        row.corrected_height,
        *value,
        row.authors,
        row.withdrawn,
        row.old_json,
        row.reason,
    )


def _table(
    connection: Connection, layout: pa.Schema, rows: Sequence[Any], names: dict[int, Any]
) -> pa.Table:
    """Returns a table of rows that lack twin, series and unit."""
    if not rows:
        return layout.empty_table()
    columns = list[Any](zip(*rows, strict=True))
    at = layout.names.index("twin")
    slot_column, _time_column, version_column, *_ = columns
    slots = pa.chunked_array([slot_column], pa.int64())
    versions = pa.chunked_array([version_column], pa.int64())
    columns[at:at] = labels(connection, slots, names.__getitem__, "version", versions)
    return pa.table(columns, schema=layout)
