"""Says which values arrived out of order, and for which times the mirror may lack values."""

from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Any, Final

from sqlalchemy import func, select, true

from twinledger.core.ledger.canonical import INT_MAX, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.series.range_totals import of_periods
from twinledger.core.twins.series.totals import (
    CALENDAR_END_US,
    TOTALS,
    PeriodRecord,
    TotalsKey,
    periods_at,
)
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private.log import ARRIVALS, Log
from twinledger.mirror.reading.view import View

LATE_US: Final = DAY_US
"""A value is late if it is recorded longer than this after its time."""
TOTALS_EXAMINED: Final = 20_000
FOLLOWING_EXAMINED: Final = 10_000
"""The most later values that are looked at. Beyond them, a series' totals speak for later hours."""


def columns(rows: Rows) -> list[Sql]:
    """Returns what `marks` needs of a row: its time, its version, and whether that time was stated.

    Properties that are set twice in a block share its time, which repeats nothing.
    """
    column = rows.table.c
    is_stated = column.observed_at_us.is_not(None) if "observed_at_us" in column else true()
    return [column.time_us, column.version, is_stated.label("is_stated")]


def marks(
    view: View, twin_id: str, key: str, rows: Sequence[Any], previous_us: int | None = None
) -> list[tuple[bool, bool]]:
    """Returns for consecutive values whether each is out of order, and whether it is repeated.

    Args:
        view: The view.
        twin_id: The twin.
        key: The property or series.
        rows: The values by time and then as recorded. Each begins with `columns`.
        previous_us: The time of the value before them, if that may be the first one's.
    """
    if not rows:
        return []
    times, versions, stated, *_ = zip(*rows, strict=True)
    beyond = min(_later_versions(view, twin_id, key, times[-1]), default=INT_MAX)
    least = [*accumulate(versions[::-1], min, initial=beyond)][:0:-1]
    return [
        (first < version, bool(is_stated) and time_us == before_us)
        for time_us, version, is_stated, first, before_us in zip(
            times, versions, stated, least, (previous_us, *times[:-1]), strict=True
        )
    ]


def overtaken(view: View, twin_id: str, key: str, period: Period) -> Iterator[tuple[Period, int]]:
    """Yields the hours of a series that got a sample after a later hour did, the last first.

    With each comes the version after which its samples are out of order. This reads the ledger's
    totals, not the samples. In a period of too many hours it goes by days.
    """
    ends = (max(0, min(us, CALENDAR_END_US - 1)) for us in (period.from_us, period.to_us - 1))
    level = 2 if period.to_us - period.from_us < TOTALS_EXAMINED * HOUR_US else 1
    series = key.removeprefix(SERIES_PREFIX)
    record = schema.records.c
    first, last = (TotalsKey(TwinId(twin_id), series, periods_at(us)[level]) for us in ends)
    low = first.encode()
    high = last.encode()
    query = select(record.key, record.value).order_by(record.key.desc()).limit(TOTALS_EXAMINED)
    query = query.where(record.key.between(low, high), func.length(record.key) == len(low))
    least = min(_later_versions(view, twin_id, key, last.period.to_us - 1), default=INT_MAX)
    for name, raw in view.rows(query):
        if name.count(b"/") != low.count(b"/"):  # of a series whose name continues this one's
            continue
        totals = PeriodRecord.decode(raw)
        if not totals.samples:  # all were withdrawn
            continue
        if totals.last_version > least:
            hour = TotalsKey.parse(name.removeprefix(TOTALS).decode()).period
            yield Period(hour.from_us, hour.to_us), least
        least = min(least, totals.first_version)


def _later_versions(view: View, twin_id: str, key: str, time_us: int) -> Iterator[int]:
    """Yields versions that recorded a later time, among them the least."""
    if log := Log.of(view, twin_id, key):
        yield from (ARRIVALS + height for height in log.first_heights(Period.of(time_us + 1, None)))
    rows = Rows.logged(view, key, STORED)
    column = rows.table.c
    later = rows.of(twin_id, column.version).where(column.time_us > time_us)
    (version,) = later.order_by(column.time_us).limit(FOLLOWING_EXAMINED).subquery().c
    least, count = view.row(select(func.min(version), func.count()))
    if count:
        yield least
    if is_series(key) and time_us < (view.moved_before_us or 0):
        # Each later stretch begins with its least version, which has stayed.
        rest = Period(time_us + 1, time_us - time_us % HOUR_US + HOUR_US)
        rows = Rows.logged(view, key, Need(twin_id, rest, Take.ENDS))
        query = rows.of(twin_id, func.min(rows.table.c.version))
        if least := view.scalar(query.where(rest.includes(rows.table.c.time_us))):
            yield least
    if is_series(key) and (count == FOLLOWING_EXAMINED or view.history_from > 1):
        keys = [*_later_periods(view, twin_id, key.removeprefix(SERIES_PREFIX), time_us)]
        yield from (
            totals.first_version for totals in of_periods(keys, view.state.get) if totals.count
        )


def _later_periods(view: View, twin_id: str, series: str, time_us: int) -> Iterator[TotalsKey]:
    """Yields the later months that have samples, the days left of the month, and so the hours."""
    total, end_us = schema.totals.c, CALENDAR_END_US
    for index, name in enumerate(("month", "day", "hour")):
        query = select(total.from_us).filter_by(twin_id=twin_id, series=series, period=name)
        for (from_us,) in view.rows(query.where(total.from_us > time_us, total.from_us < end_us)):
            yield TotalsKey(TwinId(twin_id), series, periods_at(from_us)[index])
        end_us = periods_at(time_us)[index].to_us


def missing_in(view: View, period: Period, twin_id: str | None = None) -> tuple[str, ...]:
    """Returns a warning if blocks that the mirror lacks may have had values of a period.

    Raises:
        LedgerError: ANSWER_INCOMPLETE instead, if the view must be whole.
    """
    if view.history_from <= 1:
        return ()
    created = select(schema.updates.c.height).filter_by(twin_id=twin_id, version=1)
    if twin_id and (view.scalar(created) or 0) >= view.history_from:
        return ()
    block = schema.blocks.c
    last_us = view.scalar(select(block.time_us).where(block.height == view.history_from - 1))
    if period.from_us > last_us + SAMPLE_LEAD_US_MAX:
        return ()
    last = Timestamp(last_us).isoformat()
    if view.must_be_whole:
        whole_from = Timestamp(last_us + SAMPLE_LEAD_US_MAX + 1).isoformat()
        detail = (
            f"the mirror lacks blocks up to {last}. It has all values from {whole_from} on, and"
            " all totals of whole hours of UTC"
        )
        raise LedgerError(Code.ANSWER_INCOMPLETE, detail)
    text = (
        f"The mirror lacks blocks up to {last}. Their values count only in the count, min, max, sum"
        " and mean of a series over whole hours of UTC."
    )
    return (text,)
