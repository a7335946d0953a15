"""Stores samples under the ids of their series, so that no sample repeats a name."""

from collections.abc import Sequence
from itertools import count, groupby
from operator import itemgetter
from typing import Final

from sqlalchemy import Connection, func, select

from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.schema import Values

_IDS: Final = schema.series_ids.c


def store_samples(connection: Connection, samples: Sequence[Values]) -> None:
    """Adds rows of `samples`, which come in the order of their blocks."""
    if not samples:
        return
    runs = [(key, list(run)) for key, run in groupby(samples, itemgetter(0, 1))]
    stored = bulk.rows_by_key(connection, schema.series_ids, list({key for key, _ in runs}))
    ids = {row[:2]: row[2] for row in stored}
    unused = count((connection.scalar(select(func.max(_IDS.series_id))) or 0) + 1)
    new_ids: list[Values] = []
    rows: list[Values] = []
    for key, run in runs:
        if key not in ids:
            ids[key] = next(unused)
            new_ids.append((*key, ids[key], run[0][-1]))
        leading = (ids[key],)
        rows += [leading + sample[2:] for sample in run]
    bulk.insert(connection, schema.series_ids, new_ids)
    bulk.insert(connection, schema.sample_rows, rows)
