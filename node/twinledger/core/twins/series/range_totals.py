"""The totals of a range of whole hours: which periods cover it, and what they add up to."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import reduce
from operator import add
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.limits import HOUR_US, PATH_DEPTH_MAX
from twinledger.core.twins.series.totals import (
    CALENDAR_END_US,
    Period,
    PeriodRecord,
    TotalsKey,
    hour_text,
    periods_at,
)

PERIODS_MAX: Final = 1_000
"""The most periods of one answer or proof: 41 days hour by hour, or else over 70 years."""


@frozen
class Totals:
    """The totals of a series over whole hours, by the times of its samples.

    Attributes:
        from_us: The beginning of the range, microseconds since 1970.
        to_us: Its end, which is excluded.
        count: The number of samples.
        numbers: How many of them are numbers. Only those have a part in min, max, sum and mean.
        min: The least; None without numbers.
        max: The greatest; None without numbers.
        sum: Their sum, as a double: it is rounded at each addition.
        first_version: The first version of the twin that added a sample; 0 without samples.
        last_version: The last such version. The samples are in the history between the two.
        digest: The hash chain over the samples, if the range is one hour and has any; else empty.
        corrections: How many samples were replaced or withdrawn. The figures are those afterwards.
        revisions: The number of operations that did so.
        gaps: Of a private series, a `Gap` for each period that these figures may lack.
    """

    from_us: int
    to_us: int
    count: int = 0
    numbers: int = 0
    min: float | None = None
    max: float | None = None
    sum: float = 0.0
    first_version: int = 0
    last_version: int = 0
    digest: bytes = b""
    corrections: int = 0
    revisions: int = 0
    gaps: tuple[Any, ...] = ()

    @property
    def mean(self) -> float | None:
        """The mean of the numbers, each counting once however long it held; None without any."""
        return self.sum / self.numbers if self.numbers else None

    def to_json(self) -> object:
        """Returns its JSON form, which also has the mean."""
        return record_to_json(self, without=() if self.gaps else ("gaps",), mean=self.mean)


def covering_keys(
    twin_id: str, series: str, from_us: int, to_us: int, *, hourly: bool
) -> list[TotalsKey]:
    """Returns the keys of the periods that make up a range, in order: the fewest, or all hours.

    Raises:
        LedgerError: BAD_TWIN_ID, BAD_PATH; BAD_REQUEST for bad bounds or too many periods.
    """
    check_range(from_us, to_us)
    twin = names.twin_id(twin_id)
    series = names.path(series, PATH_DEPTH_MAX)
    keys: list[TotalsKey] = []
    while from_us < to_us:
        if len(keys) == PERIODS_MAX:
            unit = "hours, when they are listed one by one" if hourly else "months, days and hours"
            detail = f"one proof or answer holds at most {PERIODS_MAX:,} {unit}; divide the range"
            raise LedgerError(Code.BAD_REQUEST, detail)
        *longer, period = periods_at(from_us)
        if not hourly:
            period = next((p for p in longer if p.from_us == from_us and p.to_us <= to_us), period)
        keys.append(TotalsKey(twin, series, period))
        from_us = period.to_us
    return keys


def check_range(from_us: int, to_us: int) -> None:
    """Raises BAD_REQUEST unless the bounds are full hours of the calendar, in order."""
    for time_us in (from_us, to_us):
        if not 0 <= time_us < CALENDAR_END_US - HOUR_US:
            raise LedgerError(Code.BAD_REQUEST, "totals exist for the years from 1970 to 9999")
        if time_us % HOUR_US:
            before = hour_text(time_us)
            after = hour_text(time_us + HOUR_US)
            given = Timestamp(time_us).isoformat()
            detail = f"totals are kept for whole hours of UTC, and {given} is not the start of one"
            raise LedgerError(Code.BAD_REQUEST, f"{detail}: use {before} or {after}")
    if to_us <= from_us:
        raise LedgerError(
            Code.BAD_REQUEST, "the range must end after it begins; its end is excluded"
        )


def of_periods(keys: Iterable[TotalsKey], get: Callable[[bytes], bytes | None]) -> list[Totals]:
    """Returns the totals of each period, read from a state with `get`; raises DATA_DAMAGED."""
    return [_of_period(key.period, get(key.encode())) for key in keys]


def _of_period(period: Period, raw: bytes | None) -> Totals:
    fields = () if raw is None else PeriodRecord.decode(raw)[1:]  # all but the salt
    return Totals(period.from_us, period.to_us, *fields)


def combined(periods: Sequence[Totals]) -> Totals:
    """Returns the totals of periods that follow one another."""
    whole = Totals(periods[0].from_us, periods[-1].to_us)
    filled = [totals for totals in periods if totals.count or totals.corrections]
    if not filled:
        return whole
    return replace(
        whole,
        count=sum(totals.count for totals in filled),
        numbers=sum(totals.numbers for totals in filled),
        min=min((totals.min for totals in filled if totals.min is not None), default=None),
        max=max((totals.max for totals in filled if totals.max is not None), default=None),
        sum=reduce(add, (totals.sum for totals in filled)),
        first_version=min(totals.first_version for totals in filled),
        last_version=max(totals.last_version for totals in filled),
        digest=periods[0].digest if len(periods) == 1 else b"",
        corrections=sum(totals.corrections for totals in filled),
        revisions=sum(totals.revisions for totals in filled),
    )
