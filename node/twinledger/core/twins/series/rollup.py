"""The periods around a corrected hour: its day and month, and the nearest hours with samples.

Both read a bounded number of records by their keys, because execution never scans.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import reduce
from operator import add

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.series.totals import Period, PeriodRecord, TotalsKey, periods_at

_MONTH, _DAY, _HOUR = range(3)
"""The positions in the result of `periods_at`."""


def find_totals(state: StateView, key: TotalsKey) -> PeriodRecord | None:
    """Returns the record of a period, or None if it never had a sample."""
    raw = state.get(key.encode())
    return None if raw is None else PeriodRecord.decode(raw)


def summed_again(state: StateView, key: TotalsKey) -> PeriodRecord:
    """Returns the record of a day or month with the figures of its hours or days.

    Subtracting the old values instead would keep their rounding errors, and could not restore an
    extreme.
    """
    records = [find_totals(state, key._replace(period=part)) for part in parts_of(key.period)]
    parts = [record for record in records if record is not None]
    return PeriodRecord(
        salt=b"",
        samples=sum(record.samples for record in parts),
        numbers=sum(record.numbers for record in parts),
        min=min((record.min for record in parts if record.min is not None), default=None),
        max=max((record.max for record in parts if record.max is not None), default=None),
        sum=reduce(add, (record.sum for record in parts), 0.0),
        first_version=min(record.first_version for record in parts),
        last_version=max(record.last_version for record in parts),
        digest=b"",
        corrections=sum(record.corrections for record in parts),
        revisions=sum(record.revisions for record in parts),
    )


def nearest_filled_hour(
    state: StateView, hour: TotalsKey, bound_us: int, on_month: Callable[[], None]
) -> TotalsKey:
    """Returns the nearest other hour with samples, towards a time at which the series has one.

    `on_month` is called for each month that is looked at, from the hour's own on.
    """
    is_later = bound_us >= hour.period.to_us

    def filled(periods: Sequence[Period]) -> Iterator[Period]:
        for period in periods if is_later else reversed(periods):
            is_ahead = (
                period.to_us > hour.period.to_us
                if is_later
                else period.from_us < hour.period.from_us
            )
            totals = find_totals(state, hour._replace(period=period)) if is_ahead else None
            if totals is not None and totals.samples:
                yield from [period] if period.is_hour else filled(parts_of(period))

    month = periods_at(hour.period.from_us)[_MONTH]
    last = periods_at(bound_us)[_MONTH]
    while True:
        on_month()
        for period in filled([month]):
            return hour._replace(period=period)
        if month == last:
            raise LedgerError(Code.DATA_DAMAGED, f"the totals of {hour.series} lack an hour")
        month = periods_at(month.to_us if is_later else month.from_us - 1)[_MONTH]


def parts_of(period: Period) -> list[Period]:
    """Returns the days of a month, or the hours of a day."""
    level = _DAY if periods_at(period.from_us)[_MONTH] == period else _HOUR
    first = periods_at(period.from_us)[level]
    step_us = first.to_us - first.from_us
    return [periods_at(time_us)[level] for time_us in range(period.from_us, period.to_us, step_us)]
