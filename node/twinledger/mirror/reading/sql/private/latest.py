"""The last samples of private series: for one twin, and for lists, filters and maps.

A sample is the last only if no part that the reader lacks could have a later one. So a former
reader gets no value, and nobody takes the last public sample for the present.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from sqlalchemy import select

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.series.gaps import DOUBTS, Gap
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.mirror.database import schema, values
from twinledger.mirror.database.deriving.typed_values import Item, items_of
from twinledger.mirror.reading.answers import SERIES_PREFIX, Value
from twinledger.mirror.reading.sql import bindings, large_values
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.sql.private.fleet import RECENCY, SERIES
from twinledger.mirror.reading.sql.private.log import Log, PrivateSample
from twinledger.mirror.reading.view import View


def until(moment: Moment) -> Period:
    """Returns the times of the samples that count at a moment."""
    return Period.of(None, None if moment.time_us is None else moment.time_us + 1)


def rows(moment: Moment, series: Collection[ReadableSeries]) -> dict[int, PrivateSample]:
    """Returns the last readable private sample of each series, by `ReadableSeries.number`."""
    view = moment.view
    period = until(moment)

    def ask(slots: list[int]) -> dict[int, PrivateSample]:
        later = fleet.changed_later(view, ALWAYS)
        newest = _last_in(view, view.lake.totals(slots))
        unknown = later | {
            number for number, sample in newest.items() if sample.time_us >= period.to_us
        }
        result = {number: sample for number, sample in newest.items() if number not in unknown}
        end_us = min(period.to_us, view.visibility.time_us)
        for from_us in (end_us - HOUR_US, end_us - DAY_US, 0):  # most have a recent one
            if rest := [slot for slot in slots if slot >> SERIES_SHIFT in unknown]:
                table = fleet.outermost(view, rest, Period(from_us, period.to_us), 1)
                result |= _last_in(view, table)
                unknown -= result.keys()
        return result

    return fleet.by_series(view, (rows, period), series, ask)


def _last_in(view: View, table: str) -> dict[int, PrivateSample]:
    columns = ", ".join(f"arg_max_null({name}, {RECENCY})" for name in PrivateSample._fields)
    listed: list[Any] = view.lake.rows(f"SELECT {SERIES}, {columns} FROM {table} GROUP BY 1")
    return {number: PrivateSample(*sample) for number, *sample in listed}


def is_last(
    moment: Moment, series: ReadableSeries, row: PrivateSample | None, public_us: int | None
) -> bool:
    """Returns whether a private sample is the last, given the time of the last public one."""
    if row is None or (public_us is not None and public_us > row.time_us):
        return False
    if len(series.readable) == len(series.bindings):
        return True
    rest = Period(row.time_us + 1, until(moment).to_us)
    return not any(gaps.overlaps(binding, rest) for binding in series.hidden if not binding.erased)


def public_is_last(
    moment: Moment, series: ReadableSeries, row: PrivateSample | None, public_us: int
) -> bool:
    """Returns whether a series' last public sample is its last."""
    if series.hidden and moment.time_us is None:
        return False
    if row is not None and row.time_us >= public_us:
        return False
    return not gaps.of_series(moment.view, series, Period(public_us, until(moment).to_us))


def doubts(moment: Moment, all_series: Collection[ReadableSeries]) -> dict[Gap, set[str]]:
    """Returns the gaps that put a last sample in doubt, with their twins."""
    last = rows(moment, all_series)
    result = {}
    times = {
        series.twin_id: last[series.number].time_us if series.number in last else 0
        for series in all_series
    }
    period = Period(min(times.values(), default=0), until(moment).to_us)
    for gap, twin_ids in gaps.of_fleet(moment.view, all_series, period).items():
        if gap.kind in DOUBTS:
            result[gap] = {twin_id for twin_id in twin_ids if times[twin_id] < gap.to_us}
    return {gap: twin_ids for gap, twin_ids in result.items() if twin_ids}


def value_of(view: View, series: ReadableSeries, row: PrivateSample) -> Value:
    """Returns a private sample with its origin."""
    log = Log(view, series)
    value = large_values.decode(view, row.json, row.number)
    corrector = log.corrector(row)
    return Value(
        key=series.key,
        value=value,
        time_us=row.time_us,
        version=None,
        origin=corrector or log.origin(row),
        segment_height=row.height,
        corrected_height=corrector.height if corrector else 0,
    )


def merged(
    moment: Moment, all_series: Collection[ReadableSeries], public: Iterable[tuple[str, Value]]
) -> Iterator[tuple[str, Value]]:
    """Yields twins with their last samples, given the last public ones and the private series."""
    by_number = {series.number: series for series in all_series}
    fleet.changes(moment.view, all_series)
    for twin_id, latest in chosen(moment, all_series, public):
        if isinstance(latest, PrivateSample):
            yield twin_id, value_of(moment.view, by_number[latest.slot >> SERIES_SHIFT], latest)
        else:
            yield twin_id, latest


def chosen(
    moment: Moment, all_series: Collection[ReadableSeries], public: Iterable[tuple[str, Value]]
) -> Iterator[tuple[str, Value | PrivateSample]]:
    """Like `merged`, but looks up no origin of a private sample."""
    last = rows(moment, all_series)
    others = {(twin_id, value.key): value for twin_id, value in public}
    for series in all_series:
        row = last.get(series.number)
        value = others.pop((series.twin_id, series.key), None)
        if row and is_last(moment, series, row, value.time_us if value else None):
            yield series.twin_id, row
        elif value and public_is_last(moment, series, row, value.time_us):
            yield series.twin_id, value
    yield from ((twin_id, value) for (twin_id, _), value in others.items())


def items(view: View, key: str) -> dict[str, Sequence[Item]]:
    """Returns the typed last sample of each twin for which the database's does not count.

    A twin has no items if the reader gets no last sample.
    """

    def load() -> dict[str, Sequence[Item]]:
        if not (all_series := bindings.of_key(view, key)):
            return {}
        moment = Moment.of(view)
        stored = schema.series.c
        query = select(stored.twin_id, stored.latest_us)
        query = query.filter_by(name=key.removeprefix(SERIES_PREFIX))
        public = dict(view.rows(query.where(bindings.is_private(view, stored.twin_id, key))))
        last = rows(moment, all_series)
        result = dict[str, Sequence[Item]]()
        for series in all_series:
            row = last.get(series.number)
            public_us = public.get(series.twin_id)
            if row and is_last(moment, series, row, public_us):
                result[series.twin_id] = items_of(key, values.sample_of(row.number, row.json))
            elif public_us is None or not public_is_last(moment, series, row, public_us):
                result[series.twin_id] = ()
        return result

    return view.once((items, key, view.height), load) if bindings.may_be_private(view, key) else {}
