"""Times queries of samples that have moved to a lake in a folder. All is filled directly.

At full size 10,000 series have a sample every five minutes for eight days, and one of them for a
year. Each day's file has at least a full row group, as it would in a lake of a billion samples.
"""

from collections.abc import Iterator
from contextlib import closing
from functools import partial
from itertools import product
from typing import Any, Final
from zoneinfo import ZoneInfo

import numpy as np
import pyarrow as pa
from sqlalchemy import Connection, select

from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.mirror.database import bulk, lake_index, schema, values
from twinledger.mirror.database.connecting import Database, is_sqlite
from twinledger.mirror.database.deriving.typed_values import typed_rows
from twinledger.mirror.database.versions.summaries import RECORDED
from twinledger.mirror.iceberg import files
from twinledger.mirror.iceberg.stores import Store, open_store
from twinledger.mirror.reading.series import ranking, samples

from . import questions
from .parts import Figure, Setting

_DAYS: Final = range(19_000, 19_365)
_IN_HOUR: Final = 12
_STEP_US: Final = HOUR_US // _IN_HOUR
_SERIES_IN_GROUP: Final = 455
_KEY: Final = "telemetry/heat"


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the median time of each question."""
    with closing(Database.open(setting.database)) as database:
        fill(database, setting)
        yield from timings(database)


def timings(database: Database) -> Iterator[Figure]:
    """Yields the times over a filled database."""
    with database.reading() as connection:
        twin_ids = _twin_ids(connection)
    time_ms, late_us = partial(questions.median_ms, database), 23 * MINUTE_US
    chart = partial(
        samples.chart, twin_id=twin_ids[0], path=_KEY, from_us=_DAYS[0] * DAY_US + late_us
    )
    for zone in ("Europe/Berlin", "Asia/Kolkata"):
        taken = time_ms(partial(chart, zone=ZoneInfo(zone)))
        yield Figure(f"a year's chart in {zone}", taken, "ms", "under 1,500 ms")
    for name, offset_us in (("at midnight", 0), ("at 10:23", 10 * HOUR_US + late_us)):
        from_us = _DAYS[-8] * DAY_US + offset_us
        rank = partial(ranking.rank, path=_KEY, from_us=from_us, to_us=from_us + 7 * DAY_US)
        title = f"a ranking of {len(twin_ids):,} series over a week that begins {name}"
        yield Figure(title, time_ms(rank), "ms", "under 2,000 ms")


def fill(database: Database, setting: Setting) -> None:
    """Fills an empty database and a lake as if all samples had moved."""
    questions.fill(database, size := setting.scaled(10_000))
    location = str(setting.folder)
    with database.writing() as connection:
        connection.exec_driver_sql("BEGIN" if is_sqlite(connection) else "SELECT 1")
        for table in (schema.series_ids, schema.sample_rows):
            connection.execute(table.delete())
        twin_ids = _twin_ids(connection)
        _fill_series(connection, twin_ids)
        lake_index.store_commit(
            connection, lake_index.Commit(None, lake_index.LakeState("", location))
        )
        for day in _DAYS:
            own = twin_ids if day in _DAYS[-8:] else twin_ids[:1]
            shape = max(len(own), min(size, _SERIES_IN_GROUP)), 24, _IN_HOUR
            numbers = np.random.default_rng(day).normal(20, 3, shape).round(1)
            _fill_file(connection, open_store(location), day, numbers)
            _fill_day(connection, own, day * DAY_US, numbers)
        connection.commit()
        if not is_sqlite(connection):  # as its autovacuum would have done by now
            connection.execution_options(isolation_level="AUTOCOMMIT")
            connection.exec_driver_sql(f"VACUUM ANALYZE {', '.join(schema.metadata.tables)}")


def _twin_ids(connection: Connection) -> list[str]:
    return sorted(connection.scalars(select(schema.twins.c.twin_id)))


def _fill_series(connection: Connection, twin_ids: list[str]) -> None:
    origin, span = ("", None, 0, 1, 0, ""), (1, _DAYS[0] * DAY_US, _DAYS.stop * DAY_US - _STEP_US)
    for table, rest in (
        (schema.series, ("heat", *span, *values.columns(1.0), *origin)),
        (schema.updates, (1, RECORDED, 1, 0, 0, "city/gateway", None, 0, None, None)),
        *((schema.typed_values, (_KEY, *row)) for row in typed_rows(_KEY, 1.0)),
    ):
        bulk.insert(connection, table, [(each, *rest) for each in twin_ids])
    ids = [(each, "heat", slot, 1) for slot, each in enumerate(twin_ids, 1)]
    bulk.insert(connection, schema.series_ids, ids)


def _fill_file(connection: Connection, store: Store, day: int, numbers: Any) -> None:
    slots, steps = np.divmod(np.arange(numbers.size), 24 * _IN_HOUR)
    known: dict[str, Any] = {"slot": slots + 1, "time_us": day * DAY_US + steps * _STEP_US}
    known |= {"number": numbers.ravel(), "twin": pa.repeat("", numbers.size)}
    known |= dict.fromkeys(("segment", "position", "height"), np.ones(numbers.size, np.int64))
    columns = [known.get(it.name, pa.nulls(numbers.size, it.type)) for it in files.SAMPLES]  # type: ignore[call-overload]
    table = pa.table(columns, schema=files.SAMPLES)
    for file, content in files.encode(lake_index.PUBLIC_SAMPLES, day, [table]):
        store.put(file.name, content)
        bulk.insert(connection, schema.lake_files, [file])


def _fill_day(connection: Connection, twin_ids: list[str], day_us: int, numbers: Any) -> None:
    def total(index: int, period: str, from_us: int, own: list[float]) -> schema.Values:
        figures = len(own), len(own), min(own), max(own), sum(own)
        return twin_ids[index], "heat", period, from_us, *figures, 0

    indexes, rows, stretches = range(len(twin_ids)), [], []
    totals = [total(index, "day", day_us, numbers[index].ravel().tolist()) for index in indexes]
    for index, hour in product(indexes, range(24)):
        own, first_us = numbers[index, hour].tolist(), day_us + hour * HOUR_US
        ends = {first_us: own[0], first_us + HOUR_US - _STEP_US: own[-1]}
        totals.append(total(index, "hour", first_us, own))
        rows += [(index + 1, us, 1, 1, None, it, None, None, 1) for us, it in ends.items()]
        stretches.append((index + 1, *ends, 1, 1, 1, 1, _IN_HOUR - 2, None))
    bulk.insert(connection, schema.totals, totals)
    bulk.insert(connection, schema.sample_rows, rows)
    bulk.insert(connection, schema.moved_stretches, stretches)
    bulk.insert(connection, schema.moved_days, [(day_us, 1, 1, len(stretches) * (_IN_HOUR - 2))])
