"""Lists the corrections of private samples, with their old values and reasons."""

from collections.abc import Collection, Sequence
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.core.twins.records import Origin
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import ReadableSeries, slots_of
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private.fleet import ORDER, in_calendar
from twinledger.mirror.reading.view import View

_INDEX: Final = -1
"""Stands for the transaction in a position: in a block, private corrections come first."""
_NAME: Final = f"printf('{'%016x' * len(ORDER)}', {', '.join(ORDER)})"
"""A text that identifies a correction."""


class Correction(NamedTuple):
    """The change of one private sample, which the block `target_height` recorded."""

    series: ReadableSeries
    origin: Origin
    time_us: int
    old_json: str
    number: float | None
    json: str | None
    withdrawn: bool
    reason: str
    target_height: int


def corrected(view: View, period: Period) -> list[ReadableSeries]:
    """Returns the series that have readable corrections in a period."""
    if not (view.has_private_series and view.lake_access) or bindings.lacks_lake(view):
        return []
    table = view.lake.corrections(None, *in_calendar(period), height=view.height)
    query = f"SELECT DISTINCT target_slot FROM {table} WHERE target_slot IS NOT NULL"
    slots = {slot for (slot,) in view.lake.rows(query)}
    return [
        series
        for series in bindings.of_slots(view, slots)
        if slots.intersection(slots_of([series]))
    ]


def newest(
    view: View,
    all_series: Collection[ReadableSeries],
    period: Period,
    after: Sequence[Any] | None,
    limit: int,
    *,
    after_height: int = 0,
) -> list[tuple[tuple[Any, ...], Correction]]:
    """Returns the newest corrections beyond a position of `corrections.page`, each with its own."""
    if not (slots := slots_of(all_series)):
        return []
    by_number = {series.number: series for series in all_series}
    result = []
    ends = in_calendar(period)
    table = view.lake.corrections(slots, *ends, after_height=after_height, height=view.height)
    query = f"""SELECT height, {_NAME} AS name, slot, segment, {", ".join(Correction._fields[2:])}
        FROM {table}
        WHERE target_slot IS NOT NULL AND (height, {_INDEX}, name) < (?::BIGINT, ?::BIGINT, ?)
        ORDER BY height DESC, name DESC LIMIT {limit:d}"""
    for height, name, slot, segment, *rest in view.lake.rows(
        query, (after or (INT_MAX, 0, ""))[:3]
    ):
        origin = view.lake.origin(slot, rest[0], segment)
        change = Correction(by_number[slot >> SERIES_SHIFT], origin, *rest)
        result.append(((height, _INDEX, name, 0, 0), change))
    return [*result]
