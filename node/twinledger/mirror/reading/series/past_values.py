"""One twin's properties and latest samples as they were at a version. It ignores rights."""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, func, select

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.rules.deciding import leaf_keys
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.mirror.database import schema, values
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import bindings, large_values, sample_values
from twinledger.mirror.reading.sql.lookups import clamped, of_series
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)
from twinledger.mirror.reading.view import View


class _Unknown(Enum):
    UNKNOWN = "unknown"


UNKNOWN: Final = _Unknown.UNKNOWN
"""Stands for a value that is too large for the query, or that only a pruned block has."""

_CHANGES: Final = schema.changes.c
_UPDATES: Final = schema.updates.c
CHANGE_COLUMNS: Final = (
    *(_CHANGES.key, _CHANGES.version, _CHANGES.time_us, _CHANGES.removed),
    large_values.small(_CHANGES.json).label("json"),
    large_values.length(_CHANGES.json).label("large"),
)
"""The columns of `changes` that `changed_value` needs."""


class PastValue(NamedTuple):
    """A value, MISSING or UNKNOWN, with the version that wrote it and its effective time."""

    value: object
    version: int = 0
    time_us: int = 0


def keys_holding(paths: Iterable[str]) -> list[str]:
    """Returns the properties and series that could hold `paths`, which may lead into maps."""
    return sorted({key for path in paths for key in leaf_keys(path)})


def keys_below(view: View, twin_id: str, path: str, limit: int) -> list[str]:
    """Returns the first properties that a twin has ever had below a path."""
    keys: list[str] = []
    query = select(_CHANGES.key).where(_CHANGES.twin_id == twin_id, _CHANGES.key < f"{path}0")
    query = query.order_by(_CHANGES.key).limit(1)
    previous = f"{path}/"
    # One lookup for each key, because DISTINCT would read every value that each has had.
    while len(keys) < limit and (previous := view.scalar(query.where(_CHANGES.key > previous))):
        keys.append(previous)
    return keys


def holder_of(path: str, value_of: Callable[[str], object]) -> str:
    """Returns the key that holds a path, given each key's value; empty if none does."""
    if value_of(path) is not MISSING:
        return path
    return next((key for key in leaf_keys(path)[1:] if value_of(key) is not MISSING), "")


def times_of_change(
    paths: Iterable[str],
    before: Callable[[str], object],
    after: Callable[[str], object],
    written: Mapping[str, int],
    block_time_us: int,
) -> list[int]:
    """Returns the own time of each written or deleted path; `written` has the times by key."""
    times_us = []
    for path in paths:
        if (key := holder_of(path, after)) in written:
            times_us.append(written[key])
        elif not key and holder_of(path, before):
            times_us.append(block_time_us)  # a deletion leaves no time of its own
    return times_us


def version_before(view: View, twin_id: str, height: int, transaction_index: int = 0) -> int:
    """Returns a twin's version before a transaction, or 0. It bisects: there may be millions."""
    newest = """SELECT max(version) FROM updates WHERE twin_id = ?
        UNION ALL SELECT version FROM twins WHERE twin_id = ?"""
    query = """SELECT height, transaction_index FROM updates WHERE twin_id = ? AND version <= ?
        ORDER BY version DESC LIMIT 1"""
    low = 0
    high = max(row[0] or 0 for row in all_rows(view.connection, newest, twin_id, twin_id))
    middle = high  # most questions are about the present
    while low < high:
        rows = all_rows(view.connection, query, twin_id, middle)
        is_earlier = not rows or tuple(rows[0]) < (height, transaction_index)
        low, high = (middle, high) if is_earlier else (low, middle - 1)
        middle = (low + high + 1) // 2
    return low


def value_at(
    view: View, twin_id: str, key: str, version: int, block_time_us: int = INT_MAX
) -> PastValue:
    """Returns a key's value after a version. Knowing that version's time saves work for series.

    Later corrections do not count. A series that was private by then is missing, as for a rule.
    """
    if _was_private(view, twin_id, key, version):
        return PastValue(MISSING)
    if not is_series(key):
        changes = select(*CHANGE_COLUMNS).where(_CHANGES.twin_id == twin_id, _CHANGES.key == key)
        changes = changes.where(_CHANGES.version <= version).order_by(_CHANGES.version.desc())
        if row := view.row(changes.limit(1)):
            value = _decoded(view, row.json) if row.json else changed_value(view, twin_id, row)
            return PastValue(value, row.version, row.time_us)
    else:
        series = key.removeprefix(SERIES_PREFIX)
        until = (0, block_time_us + SAMPLE_LEAD_US_MAX + 1)
        need = Need(twin_id, until, Take.LAST, series=series, versions=range(version + 1))
        table = sample_values.at_version(view, "value_at", need, version)
        sample = table.c
        if row := view.row(
            select(sample.time_us, sample.version, sample.number, sample.json)
            .where(of_series(twin_id, series, table))
            .where(sample.version <= version)
            .where(sample.time_us <= clamped(block_time_us + SAMPLE_LEAD_US_MAX))
            .order_by(sample.time_us.desc(), sample.version.desc(), sample.position.desc())
            .limit(1)
        ):
            return PastValue(_decoded(view, row.json, row.number), row.version, row.time_us)
    return PastValue(UNKNOWN if version and _may_be_pruned(view, twin_id, key) else MISSING)


def _was_private(view: View, twin_id: str, key: str, version: int) -> bool:
    if (series := bindings.find(view, twin_id, key)) is None:
        return False
    query = select(func.min(_UPDATES.version)).filter_by(
        twin_id=twin_id, height=series.bindings[0].begun, kind=EventKind.SERIES_BOUND.value
    )
    return version >= (view.scalar(query) or 0)


def _decoded(view: View, json: str | None, number: float | None = None) -> object:
    may_decode = large_values.may_decode(view, json)
    return large_values.decode(view, json, number) if may_decode else UNKNOWN


def changed_value(view: View, twin_id: str, change: Row[Any]) -> object:
    """Returns the value in a row of `CHANGE_COLUMNS`, or MISSING or UNKNOWN.

    A small one takes nothing from the view's allowance: the caller bounds its rows.
    """
    if change.removed:
        return MISSING
    if change.large and large_values.fits(view, change.large):
        query = select(_CHANGES.json).filter_by(
            twin_id=twin_id, key=change.key, version=change.version
        )
        return large_values.decode(view, large_values.fetch(view, change.large, query))
    return UNKNOWN if change.json is None else values.value_of(change.json)


def _may_be_pruned(view: View, twin_id: str, key: str) -> bool:
    """Returns whether a key that has no row may have got a value in a pruned block."""
    if view.history_from <= 1:
        return False
    created = select(_UPDATES.height).filter_by(twin_id=twin_id, version=1)
    if (view.scalar(created) or 0) >= view.history_from:
        return False
    if is_series(key):
        name = key.removeprefix(SERIES_PREFIX)
        return bool(view.row(select(schema.series.c.name).filter_by(twin_id=twin_id, name=name)))
    return bool(view.row(select(_CHANGES.key).filter_by(twin_id=twin_id, key=key).limit(1)))
