"""Chooses the samples that leave the SQL database, and compares each with its copy in the lake."""

from collections.abc import Hashable, Iterator
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, func, select

from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.database import moved_samples, schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import FILES, PUBLIC_SAMPLES
from twinledger.mirror.database.moved_samples import UNEXAMINED, Move
from twinledger.mirror.database.stretches import SampleRow, Stretch, divide
from twinledger.mirror.database.versions.lookups import query_rows
from twinledger.mirror.iceberg import stretch_files

LEADING_KEPT = 2
"""This many of a series' first samples begin no stretch: the explorer's overview reads three."""
_SERIES: Final = """SELECT series_id, twin_id, series FROM series_ids
    WHERE series_id BETWEEN ? AND ? ORDER BY series_id LIMIT 1000"""
_ROWS: Final = """SELECT series_id, time_us, version, position, type, number, text, json, height
    FROM sample_rows WHERE series_id = ? AND time_us >= ? AND time_us < ?
    ORDER BY time_us, version, position LIMIT ?"""
_STAYING: Final = """
    SELECT first_us, last_us FROM moved_stretches WHERE series_id = ? AND first_us BETWEEN ? AND ?
    UNION ALL SELECT time_us, time_us FROM corrections
        WHERE twin_id = ? AND series = ? AND time_us BETWEEN ? AND ?
    UNION ALL SELECT time_us, time_us
        FROM (SELECT time_us FROM sample_rows WHERE series_id = ? ORDER BY time_us LIMIT ?) f"""
_NEWEST: Final = select(schema.blocks.c.height, schema.blocks.c.hash).where(
    schema.blocks.c.height == schema.mirror.c.height
)


class DueDay(NamedTuple):
    """A day that has got files since it was examined, with their series and their last height."""

    from_us: int
    first_slot: int
    last_slot: int
    height: int


def due_days(database: Database, before_us: int) -> list[DueDay]:
    """Returns the due days that end by a time, the oldest first."""
    day = schema.moved_days.c
    from_us = FILES.day * DAY_US
    examined = select(day.height).where(day.from_us == from_us).scalar_subquery()
    is_new = FILES.height > func.coalesce(examined, UNEXAMINED)
    ends = func.min(FILES.first_slot), func.max(FILES.last_slot), func.max(FILES.height)
    query = select(from_us, *ends).where(
        FILES.table_name == PUBLIC_SAMPLES, FILES.day < before_us // DAY_US, is_new
    )
    query = query.group_by(FILES.day).having(func.count().filter(FILES.damaged) == 0)
    with database.reading(None) as connection:
        return [*map(DueDay._make, connection.execute(query.order_by(FILES.day)))]


def moves_of(database: Database, day: DueDay) -> Iterator[Move]:
    """Yields the steps of a day. Each must be stored before the next; stop at one that is refused.

    Raises:
        LedgerError: LAKE_UNAVAILABLE or LAKE_DAMAGED.
    """
    start = (day.first_slot, day.from_us)
    cached = dict[Hashable, Any]()
    while start[0] <= day.last_slot:
        with database.reading(None) as connection:
            newest = connection.execute(_NEWEST).first()
            if newest is None or newest.height < day.height:  # it copies the state, or was cut
                return
            chosen, start = _choose(connection, day, start)
            stretches = [*map(Stretch.of, chosen)]
            parts = stretch_files.read(connection, stretches, cached)
            copies = {row for part in parts for row in stretch_files.rows_of(part)}
        if copies != {row for rows in chosen for row in rows[1:-1]}:
            raise stretch_files.damaged(day.from_us, "differ from the table sample_rows")
        examined = day.height if start[0] > day.last_slot else UNEXAMINED
        yield Move(day.from_us, stretches, newest.height, newest.hash, examined)


def _choose(
    connection: Connection, day: DueDay, start: tuple[int, int]
) -> tuple[list[list[SampleRow]], tuple[int, int]]:
    """Returns the rows of the stretches from a series and a time on, and where to continue."""
    chosen = list[list[SampleRow]]()
    count = 0
    limit = moved_samples.STEP_SAMPLES
    series_id = day.last_slot
    for series_id, *name in query_rows(connection, _SERIES, (start[0], day.last_slot)):
        period = start[1] if series_id == start[0] else day.from_us, day.from_us + DAY_US
        rows = [*map(SampleRow._make, query_rows(connection, _ROWS, (series_id, *period, limit)))]
        if rows:
            times = day.from_us, rows[-1].time_us
            parameters = series_id, *times, *name, *times, series_id, LEADING_KEPT
            staying = {us for pair in query_rows(connection, _STAYING, parameters) for us in pair}
            chosen += divide(rows, staying, day.height)
        if len(rows) == limit:
            return chosen, (series_id, rows[-1].time_us + 1)
        if (count := count + len(rows)) >= limit:
            break
    return chosen, (series_id + 1, day.from_us)
