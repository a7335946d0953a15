"""Times filters over many twins and charts of many samples. The tables are filled directly.

At full size there are 1,000,000 twins and two series of 1,000,000 samples, one over a year and one
within three hours. Each figure is the median of five, without HTTP; of a list, the first page is
timed. A search has no goal: no index finds a part of a text, so it reads all ids and values.
"""

import math
import random
import statistics
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import groupby, islice
from typing import Final
from zoneinfo import ZoneInfo

from sqlalchemy import Connection, Table, update

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, Member
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.limits import DAY_US, HOUR_US, WIDEST_LIMITS
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey, periods_at
from twinledger.core.twins.state_keys import twin_key
from twinledger.mirror.database import bulk, schema, values
from twinledger.mirror.database.connecting import Database, is_sqlite
from twinledger.mirror.database.deriving.typed_values import typed_rows
from twinledger.mirror.database.sample_tables import store_samples
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering.filters import parse_search
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.view import View

from .parts import Figure, Setting

AUDITOR: Final = IdentityName("city/auditor")
OPERATOR: Final = IdentityName("maker/operator")
"""It sees its member's twins: one in a hundred."""
LISTS: Final = (
    ("pressure>9.9999", "id"),
    ("pressure>9.9", "id"),
    ("pressure>9.7", "id"),
    ("pressure>5", "id"),
    ("status=broken", "id"),
    ("flow>5", "id"),
    ("model=pump pressure>5", "id"),
    ("model=pump pressure>9.99", "id"),
    ("pressure>5", "-pressure"),
    ("model=pump", "-pressure"),
    ("status=broken", "pressure"),
    ("service/due<2024-11-01T08:00+02:00", "service/due"),
    ("service/crews.in=Süd,West", "id"),
)
"""Filters and orders. Pressures lie between 0 and 10; only the last tenth are pumps, with flows."""

_HEIGHT: Final = 2
_START_US: Final = 20_000 * DAY_US
_ORIGIN: Final = ("city/gateway", None, _START_US, 1, 0, "00" * 32)
_SERIES: Final = {"year": 365 * DAY_US, "burst": 3 * HOUR_US}
_ZONE: Final = ZoneInfo("Asia/Kolkata")
"""The dearest kind of zone for a chart: its days begin within an hour of the ledger's totals."""
_BROKEN: Final = 0.001
_TRIES: Final = 5


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the median time of each question."""
    size, database = setting.scaled(1_000_000), Database.open(setting.database)
    try:
        fill(database, size)
        for text, sort in LISTS:
            where = parse_search(text)
            page = partial(twins.page, where=where, sort=sort, columns=["pressure"], limit=50)
            name = f"50 of {size:,} twins with {text}, by {sort}"
            yield Figure(name, median_ms(database, page), "ms", "under 50 ms")
        page = partial(twins.page, where=parse_search("pressure>5"), limit=50)
        earlier = median_ms(database, lambda view: page(view.at(_HEIGHT - 1)))
        yield Figure("pressure>5 at an earlier height", earlier, "ms")
        yield Figure("pressure>5 for an operator", median_ms(database, page, OPERATOR), "ms")
        search = partial(twins.page, where=parse_search("nothing"))
        yield Figure("a search for a word that no twin has", median_ms(database, search), "ms")
        for series in _SERIES:
            chart = partial(plots.plot, twin_id=_twin(0, size).twin_id, path=series, zone=_ZONE)
            name = f"a chart of {size:,} samples of a {series}"
            yield Figure(name, median_ms(database, chart), "ms", "under 1,000 ms")
    finally:
        database.close()


def median_ms(
    database: Database, question: Callable[[View], object], identity: str = AUDITOR
) -> float:
    """Returns the median time of a question over a filled database."""
    times = []
    for _ in range(_TRIES):
        begun = time.perf_counter()
        with database.reading(None) as connection:
            question(View.open(connection, identity, _START_US))
        times.append(time.perf_counter() - begun)
    return 1_000 * statistics.median(times)


def fill(database: Database, size: int) -> None:
    """Fills an empty database with so many twins, and two series of so many samples."""
    writer = Writer(database, bytes(32))
    writer.position()  # creates the tables
    writer.close()
    with database.writing() as connection:
        connection.exec_driver_sql("BEGIN" if is_sqlite(connection) else "SELECT 1")
        _fill_frame(connection)
        every = partial(map, partial(_twin, size=size), range(size))
        _insert(connection, schema.records, ((twin_key(t.twin_id), t.encode()) for t in every()))
        _insert(
            connection,
            schema.twins,
            ((t.twin_id, t.model, t.owner, 1, False, None) for t in every()),
        )
        _insert(connection, schema.properties, _properties(every()))
        _insert(connection, schema.typed_values, _typed_values(every()))
        for name, length_us in _SERIES.items():
            _fill_series(connection, (_twin(0, size).twin_id, name), length_us, size)
        connection.commit()
        if not is_sqlite(connection):  # as its autovacuum would have done by now
            connection.execution_options(isolation_level="AUTOCOMMIT")
            for table in (*schema.STATE_TABLES, schema.sample_rows):
                connection.exec_driver_sql(f"VACUUM ANALYZE {table.name}")


def _fill_frame(connection: Connection) -> None:
    """Adds the blocks and the readers."""
    readers = [
        IdentityRecord(AUDITOR, bytes(32), Role.AUDITOR),
        IdentityRecord(OPERATOR, bytes(32), Role.OPERATOR),
    ]
    consortium = Consortium(
        "bench", tuple(Member(each.member, (), ()) for each in readers), WIDEST_LIMITS
    )
    records = [(CONSORTIUM_KEY, consortium.encode()), *((r.key, r.encode()) for r in readers)]
    _insert(connection, schema.records, records)
    block = {"time_us": _START_US, "hash": "", "certified_by": "", "header": b""}
    connection.execute(schema.blocks.insert(), [block | {"height": h} for h in range(_HEIGHT + 1)])
    connection.execute(update(schema.mirror).values(height=_HEIGHT, history_from=0))


def _twin(number: int, size: int) -> TwinRecord:
    model = "pump" if number >= 0.9 * size else "junction"
    owner = MemberName("maker" if number % 100 == 1 else "city")
    twin_id = TwinId(f"{model}-{number:07}")
    return TwinRecord(twin_id, model, owner, 1, bytes(32), False, None, 2, bytes(32), 1)


def _values(every: Iterable[TwinRecord]) -> Iterator[tuple[str, str, CanonicalValue]]:
    chance = random.Random(17).random  # noqa: S311 - no secret
    for twin in every:
        held: dict[str, CanonicalValue] = {"flow": 10 * chance()} if twin.model == "pump" else {}
        held |= {"pressure": 10 * chance(), "status": "broken" if chance() < _BROKEN else "ok"}
        if twin.model == "pump":
            due = Timestamp(_START_US + int(chance() * 365 * DAY_US))
            held["service"] = {"due": due, "crews": ["Süd" if chance() < _BROKEN else "Nord"]}
        yield from ((twin.twin_id, path, value) for path, value in held.items())


def _properties(every: Iterable[TwinRecord]) -> Iterator[Values]:
    for twin_id, path, value in _values(every):
        yield twin_id, "reported", path, *values.columns(value), *_ORIGIN


def _typed_values(every: Iterable[TwinRecord]) -> Iterator[Values]:
    for twin_id, path, value in _values(every):
        key = f"reported/{path}"
        yield from ((twin_id, key, *row) for row in typed_rows(key, value))


def _fill_series(connection: Connection, key: tuple[str, str], length_us: int, size: int) -> None:
    pairs = [(_START_US + index * length_us // size, math.sin(index)) for index in range(size)]
    store_samples(connection, [(*key, us, 1, 0, *values.sample_columns(n), 1) for us, n in pairs])
    last = (*key, size, _START_US, pairs[-1][0], *values.columns(pairs[-1][1]), *_ORIGIN)
    _insert(connection, schema.series, [last])
    for period, period_us, level in (("hour", HOUR_US, 2), ("day", DAY_US, 1)):
        totals, records = [], []
        for start, group in groupby(pairs, partial(_period_start, period_us)):
            numbers = [number for _, number in group]
            figures = len(numbers), len(numbers), min(numbers), max(numbers), sum(numbers)
            totals.append((*key, period, start, *figures, 0))
            name = TotalsKey(TwinId(key[0]), key[1], periods_at(start)[level])
            digest = bytes(32 if period == "hour" else 0)
            records.append(
                (name.encode(), PeriodRecord(bytes(16), *figures, 1, 1, digest).encode())
            )
        _insert(connection, schema.totals, totals)
        _insert(connection, schema.records, records)


def _period_start(period_us: int, sample: tuple[int, float]) -> int:
    return sample[0] - sample[0] % period_us


def _insert(connection: Connection, table: Table, rows: Iterable[Values]) -> None:
    rest = iter(rows)
    while batch := list(islice(rest, 50_000)):
        bulk.insert(connection, table, batch)
