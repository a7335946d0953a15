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
    """Returns the samples of the first of some blocks as recorded, and the heights left."""
    block, stored = schema.blocks.c, schema.transactions.c
    query = select(block.header).where(block.height.between(heights.start, heights.stop - 1))
    query = query.where(block.samples > 0).order_by(block.height).limit(_BLOCKS_AT_ONCE)
    bodies = select(stored.signed, stored.receipt).order_by(stored.transaction_index)
    history = HistoryRows()
    size = 0
    left = heights[len(heights) :]
    for count, header in enumerate(map(BlockHeader.decode, connection.scalars(query).all()), 1):
        pairs = connection.execute(bodies.where(stored.height == header.height)).all()
        body = Body(tuple(pair[0] for pair in pairs), tuple(pair[1] for pair in pairs))
        history.add(CertifiedBlock(header, (), body, None))
        size += sum(map(len, body.transactions))
        is_full = len(history.samples) >= _ROWS_AT_ONCE or size >= _BYTES_AT_ONCE
        if is_full or count == _BLOCKS_AT_ONCE:
            left = range(header.height + 1, heights.stop)
            break
    keys = list({row[:2] for row in history.samples})
    ids = {row[:2]: row[2] for row in bulk.rows_by_key(connection, schema.series_ids, keys)}
    authors = {row[:2]: row[6] for row in history.updates}
    rows = [
        (ids[row[:2]], *row[2:5], row[-1], *row[5:-1], authors[row[0], row[3]], None)
        for row in history.samples
    ]
    return _table(connection, SAMPLES, rows, {slot: name for name, slot in ids.items()}), left


def corrected_slots(connection: Connection, heights: range) -> list[tuple[int, int]]:
    """Returns the days and slots that some blocks correct."""
    query = _CORRECTIONS.with_only_columns(_OLD.time_us // DAY_US, _OLD.series_id).distinct()
    query = query.where(_NEW.height.between(heights.start, heights.stop - 1))
    return [(day, slot) for day, slot in connection.execute(query)]


def corrections(connection: Connection, heights: range, day: int | None) -> Iterator[pa.Table]:
    """Yields the corrections that some blocks have made, of one day's samples or of all."""
    period = () if day is None else [_OLD.time_us.between(day * DAY_US, (day + 1) * DAY_US - 1)]
    return _corrections(connection, heights, *period)


def at_height(connection: Connection, samples: pa.Table, height: int) -> pa.Table:
    """Returns samples with the corrections up to a height. They may have some of those already."""
    if len(samples):
        slots, times = (pc.min_max(samples[name]).as_py().values() for name in ("slot", "time_us"))
        near = _OLD.series_id.between(*slots), _OLD.time_us.between(*times)
        for some in _corrections(connection, range(height + 1), *near):
            samples = corrected(samples, some)
    return samples


def _corrections(connection: Connection, heights: range, *conditions: Any) -> Iterator[pa.Table]:
    within = _OLD.corrected_height.between(heights.start, heights.stop - 1)
    query = _CORRECTIONS.where(within, *conditions).order_by(*schema.replaced_samples.primary_key)
    every = chain.from_iterable(streamed(connection, query))
    while some := list(islice(every, _ROWS_AT_ONCE // 10)):
        rows = [
            (*it[:5], *(NO_VALUE if it.withdrawn else sample_columns(value_of(it.json))), *it[8:])
            for it in some
        ]
        yield _table(connection, CORRECTIONS, rows, {it[0]: (it.twin_id, it.series) for it in some})


def _table(
    connection: Connection, layout: pa.Schema, rows: Sequence[Any], names: dict[int, Any]
) -> pa.Table:
    """Returns a table of rows that lack twin, series and unit."""
    if not rows:
        return layout.empty_table()
    columns = list[Any](zip(*rows, strict=True))
    at = layout.names.index("twin")
    slots, versions = (pa.chunked_array([columns[each]], pa.int64()) for each in (0, 2))
    columns[at:at] = labels(connection, slots, names.__getitem__, "version", versions)
    return pa.table(columns, schema=layout)
