"""The totals that the ledger keeps of a series, by the hours, days and months of UTC.

Where a zone's day begins within such an hour, the samples of that part are added up instead.
Private samples are added up too. They have no versions and no digest.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from sqlalchemy import func, select

from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.series.gaps import Gap
from twinledger.core.twins.series.range_totals import (
    PERIODS_MAX,
    Totals,
    combined,
    covering_keys,
    of_periods,
)
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX, sparse_json
from twinledger.mirror.reading.holding import ANYBODY, Holding
from twinledger.mirror.reading.series import arrivals, corrections, samples, units
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Need,
)
from twinledger.mirror.reading.sql.periods import Numbers, Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View


@dataclass(frozen=True, slots=True)
class SeriesTotals:
    """The totals that the ledger itself keeps of a series.

    Attributes:
        totals: The totals of the whole range.
        periods: The months, days, hours and parts of hours that make it up, in order.
        height: The height at which they were read.
        buckets: The totals of each day, week or month, if that was asked for.
        gaps: The parts of the period that it lacks of a private series; absent if none.
    """

    twin_id: str
    series: str
    totals: Totals
    periods: tuple[Totals, ...]
    height: int
    buckets: tuple[Totals, ...] = ()
    warnings: tuple[str, ...] = ()
    gaps: tuple[Gap, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


def of_series(
    view: View,
    twin_id: str,
    series: str,
    from_us: int,
    to_us: int,
    *,
    hourly: bool = False,
    steps: Steps | None = None,
    holding: Holding = ANYBODY,
) -> SeriesTotals:
    """Returns the totals of a range that is not empty. Raises ACCESS_DENIED or BAD_REQUEST.

    With a `holding`, its `periods` are only the times that count.
    """
    hours = from_us - from_us % HOUR_US, to_us + -to_us % HOUR_US
    covering_keys(twin_id, series, *hours, hourly=hourly)  # checks the names and the range
    _require_readable(view, twin_id, series)
    period = Period(from_us, to_us)
    if holding:
        return _of_holding(view, twin_id, series, period, holding, hourly, steps)
    lacking = samples.gaps_in(view, twin_id, SERIES_PREFIX + series, period)
    gaps.check_figures(view, lacking, [twin_id])
    ranges = _ranges(period, steps) if steps else []
    parts = tuple(_parts(view, twin_id, series, period, hourly=hourly))
    buckets = tuple(combined([*_parts(view, twin_id, series, span)]) for span in ranges)
    if log := Log.of(view, twin_id, SERIES_PREFIX + series):
        parts, buckets = (tuple(_with_private(log, totals, period)) for totals in (parts, buckets))
    whole = combined(parts)
    texts = gaps.warnings(lacking) + warnings(view, twin_id, series, whole)
    if any(time_us % HOUR_US for span in (period, *ranges) for time_us in span):
        texts += arrivals.missing_in(view, period, twin_id)
    return SeriesTotals(twin_id, series, whole, parts, view.height, buckets, texts, lacking)


def require_series(view: View, twin_id: str, series: str) -> None:
    """Raises ACCESS_DENIED or SERIES_NOT_FOUND unless the reader can be given a series' totals."""
    _require_readable(view, twin_id, series)
    samples.require_known(view, twin_id, SERIES_PREFIX + series)


def _require_readable(view: View, twin_id: str, series: str) -> None:
    if not view.visibility.reads_series(view.twin(twin_id).twin_id, series):
        detail = f"telemetry/{series} of {twin_id} is hidden from this identity"
        raise LedgerError(Code.ACCESS_DENIED, detail)


def _of_holding(
    view: View,
    twin_id: str,
    series: str,
    period: Period,
    holding: Holding,
    hourly: bool,
    steps: Steps | None,
) -> SeriesTotals:
    key, (shares, texts) = SERIES_PREFIX + series, holding.cut(view, [twin_id], period)
    log = Log.of(view, twin_id, key)
    private = bindings.find(view, twin_id, key)

    def parts_in(outer: Period, *, hourly: bool = False) -> Iterator[Totals]:
        for part in filter(None, (share.period.within(outer) for share in shares)):
            parts = [*_parts(view, twin_id, series, part, hourly=hourly)]
            yield from _with_private(log, parts, part) if log else parts

    def whole_of(outer: Period, parts: Sequence[Totals]) -> Totals:
        whole = combined(parts) if parts else Totals(*outer)
        return replace(whole, from_us=outer.from_us, to_us=outer.to_us, digest=b"")

    parts = tuple(parts_in(period, hourly=hourly))
    buckets = [
        whole_of(span, [*parts_in(span)]) for span in (_ranges(period, steps) if steps else ())
    ]
    lacking = [
        gap for share in shares if private for gap in gaps.of_series(view, private, share.period)
    ]
    if private and shares and not any(totals.count for totals in parts):  # refuse if all is closed
        samples.gaps_in(view, twin_id, key, Period(parts[0].from_us, parts[-1].to_us))
    gaps.check_figures(view, lacking, [twin_id])
    whole = whole_of(period, parts)
    texts += gaps.warnings(lacking) + warnings(view, twin_id, series, whole)
    texts += arrivals.missing_in(view, period, twin_id)
    if not shares:
        texts += (holding.nothing_warning(f"{twin_id} was not"),)
    return SeriesTotals(twin_id, series, whole, parts, view.height, (*buckets,), texts, (*lacking,))


def _with_private(log: Log, parts: Sequence[Totals], period: Period) -> Iterator[Totals]:
    """Yields the totals of a period's parts with their private samples."""
    rows = log.between([part.from_us for part in parts], period) if parts else ()
    figures: dict[int, tuple[Any, ...]] = {row[0]: (*row[1:5], row[5] or 0.0) for row in rows}
    for totals in parts:
        changes = log.changes(Period(totals.from_us, totals.to_us))
        private = replace(
            Totals(totals.from_us, totals.to_us, *figures.get(totals.from_us, ())),
            corrections=len(changes),
            revisions=len(
                {(change.time_us // HOUR_US, change.slot, change.segment) for change in changes}
            ),
        )
        yield combined([totals, private]) if private.count or changes else totals


def warnings(view: View, twin_id: str, series: str, whole: Totals) -> tuple[str, ...]:
    """Returns why the totals of a readable series may not be what was meant."""
    key = SERIES_PREFIX + series
    if not whole.count:
        return ()
    if not whole.numbers:
        text = f"{key} of {twin_id} has no numbers in this range, so its samples are only counted."
        return (f"{text} /samples with `every` also adds up booleans.",)
    eras = units.eras_of(view, twin_id, key)
    result = "totals are of the numbers as they were recorded; /samples with `every` converts them"
    first = units.index_at(eras, whole.first_version)
    if not whole.first_version:  # it has private samples
        period = Period(whole.from_us, whole.to_us)
        first = eras.index(units.eras_in(Numbers(view, key), twin_id, eras, period)[0])
    return units.change_warning(twin_id, eras[first:], result)


def _ranges(period: Period, steps: Steps) -> list[Period]:
    ranges = list[Period]()
    from_us = period.from_us
    while from_us < period.to_us:
        if len(ranges) == PERIODS_MAX:
            detail = f"more than {PERIODS_MAX:,} buckets; make them longer or the range shorter"
            raise LedgerError(Code.BAD_REQUEST, detail)
        ranges.append(Period(from_us, min(steps.around(from_us)[1], period.to_us)))
        from_us = ranges[-1].to_us
    return ranges


def _parts(
    view: View, twin_id: str, series: str, period: Period, *, hourly: bool = False
) -> Iterator[Totals]:
    from_us, to_us = period
    start_us = min(from_us + -from_us % HOUR_US, to_us)
    end_us = max(to_us - to_us % HOUR_US, start_us)
    if from_us < start_us:
        yield _of_samples(view, twin_id, series, Period(from_us, start_us))
    if start_us < end_us:
        keys = covering_keys(twin_id, series, start_us, end_us, hourly=hourly)
        yield from of_periods(keys, _records(view, [key.encode() for key in keys]).get)
    if end_us < to_us:
        yield _of_samples(view, twin_id, series, Period(end_us, to_us))


def _records(view: View, keys: list[bytes]) -> dict[bytes, bytes]:
    """Reads records in one query, because a local day is made of 24 hours of UTC."""
    record = schema.records.c
    return dict(view.rows(select(record.key, record.value).where(record.key.in_(keys))))


def _of_samples(view: View, twin_id: str, series: str, period: Period) -> Totals:
    rows = Rows.logged(view, SERIES_PREFIX + series, Need(twin_id, period))
    number, version = rows.table.c.number, rows.table.c.version
    figures = func.count(number), func.min(number), func.max(number)
    total = func.coalesce(func.sum(number), 0.0)
    query = rows.of(twin_id, func.count(), *figures, total, func.min(version), func.max(version))
    row = view.row(query.where(period.includes(rows.table.c.time_us)))
    totals = Totals(*period, *row) if row[0] else Totals(*period)
    where = corrections.within(view, twin_id, SERIES_PREFIX + series, period)
    counts = func.count(), func.count(schema.corrections.c.version.distinct())
    changed, revisions = view.row(select(*counts).where(*where))
    return replace(totals, corrections=changed, revisions=revisions)
