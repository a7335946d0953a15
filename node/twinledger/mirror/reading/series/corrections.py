"""The samples that were replaced or withdrawn. They are for those who may read their series."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from operator import itemgetter
from typing import Any, Final

from sqlalchemy import Row, Select, func, literal, select, tuple_

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.proofs.series.gaps import merged
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import schema, values
from twinledger.mirror.reading.answers import SERIES_PREFIX, Page, is_series
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.series import units
from twinledger.mirror.reading.sql import bindings, large_values, rights, sample_values
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import changes, gaps
from twinledger.mirror.reading.sql.private.changes import Correction
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

_CHANGE: Final = schema.corrections.c
_ONLY_FOR_READERS: Final = "Corrections of private series are listed only for their readers."
_REPLACED: Final = schema.replaced_samples.c
_ORDER: Final = (
    *(_CHANGE.height, _CHANGE.transaction_index),
    *(_CHANGE.twin_id, _CHANGE.version, _CHANGE.position),
)


@dataclass(frozen=True, slots=True)
class CorrectedSample:
    """The change of one sample.

    Attributes:
        time_us: The sample's time.
        old: Its value before.
        new: Its value afterwards; None if it was withdrawn.
        reason: Why it was changed, in the words of the authors.
        version: The version that the correction gave the twin; 0 for a private sample.
        origin: Who corrected it, and when.
        recorded_version: The version that recorded it; None if the mirror lacks that block.
        unit: That of both values, from the model under which it was recorded; may be empty.
    """

    twin_id: str
    series: str
    time_us: int
    old: CanonicalValue
    new: CanonicalValue
    withdrawn: bool
    reason: str
    version: int
    origin: Origin
    recorded_version: int | None = None
    unit: str = ""

    @property
    def key(self) -> str:
        """Its series among the parts of the twin."""
        return SERIES_PREFIX + self.series

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(self, old=value_to_json(self.old), new=value_to_json(self.new))


def page(
    view: View,
    twin_id: str | None = None,
    series: str | None = None,
    period: Period = ALWAYS,
    *,
    limit: int = 100,
    after: str | None = None,
) -> Page[CorrectedSample]:
    """Returns the changes of samples whose times lie in a period, the newest correction first.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_PATH, BAD_CURSOR or BAD_REQUEST.
    """
    check_limit(limit)
    question = ("corrections", twin_id, series, period)
    paging = Paging.resume(view, after, question, int, int, str, int, int)
    query = readable(paging.view).where(period.includes(_CHANGE.time_us))
    if twin_id is not None:
        query = query.where(_CHANGE.twin_id == view.twin(twin_id).twin_id)
    name = None
    if series is not None:
        name = names.path(series.removeprefix(SERIES_PREFIX), PATH_DEPTH_MAX)
        query = query.where(_CHANGE.series == name)
    if paging.position:
        start = (literal(n, column.type) for n, column in zip(paging.position, _ORDER, strict=True))
        query = query.where(_CHANGE.height <= paging.position[0], tuple_(*_ORDER) < tuple_(*start))
    rows = view.rows(query.order_by(*(column.desc() for column in _ORDER)).limit(limit + 1))
    private = _private_series(paging.view, twin_id, name, period)
    entries = [(tuple(getattr(row, column.name) for column in _ORDER), row) for row in rows]
    entries += changes.newest(paging.view, private, period, paging.position, limit + 1)
    listed, last = split(sorted(entries, key=itemgetter(0), reverse=True), limit, itemgetter(0))
    public = iter(of_rows(view, [row for _, row in listed if not isinstance(row, Correction)]))
    items = [
        of_private(view, correction) if isinstance(correction, Correction) else next(public)
        for _, correction in listed
    ]
    if after or not view.has_private_series:
        return paging.page(items, last)
    if name and twin_id and private and not items and gaps.is_closed(view, private[0], period):
        raise gaps.refusal(view, private[0], period)
    lacking = gaps.of_fleet(view, private, period)
    notes = gaps.fleet_warnings(lacking) + (
        () if twin_id else (_ONLY_FOR_READERS, *gaps.extra_warnings(view))
    )
    return replace(paging.page(items, last), warnings=notes, gaps=merged(lacking))


def _private_series(
    view: View, twin_id: str | None, name: str | None, period: Period
) -> list[ReadableSeries]:
    all_series = (
        changes.corrected(view, period) if twin_id is None else bindings.of_twin(view, twin_id)
    )
    return [series for series in all_series if name is None or series.key == SERIES_PREFIX + name]


def of_private(view: View, change: Correction) -> CorrectedSample:
    """Returns the change of a private sample."""
    twin_id, key = change.series.twin_id, change.series.key
    eras = view.once((units.Era, twin_id, key), partial(units.eras_of, view, twin_id, key))
    return CorrectedSample(
        twin_id,
        key.removeprefix(SERIES_PREFIX),
        change.time_us,
        old=large_values.decode(view, change.old_json),
        new=large_values.decode(view, change.json, change.number),
        withdrawn=change.withdrawn,
        reason=change.reason,
        version=0,
        origin=change.origin,
        unit=units.unit_at(eras, None, change.target_height),
    )


def readable(view: View) -> Select[Any]:
    """Returns the query for the rows that `of_rows` takes."""
    recorded = select(_REPLACED.version).where(
        of_series(_CHANGE.twin_id, _CHANGE.series, schema.replaced_samples),
        _REPLACED.time_us == _CHANGE.time_us,
        _REPLACED.corrected_version == _CHANGE.version,
        _REPLACED.corrected_position == _CHANGE.position,
    )
    recorded_version = recorded.correlate_except(schema.replaced_samples).scalar_subquery()
    return select(schema.corrections, recorded_version.label("recorded_version")).where(
        _CHANGE.height <= view.height,
        rights.reads(view, _CHANGE.twin_id, SERIES_PREFIX + _CHANGE.series),
    )


def of_rows(view: View, rows: Sequence[Row[Any]]) -> list[CorrectedSample]:
    """Returns the changes in rows of `readable`."""
    eras = {}
    for twin_id, series in {(row.twin_id, row.series) for row in rows}:
        rights.confirm(view, twin_id, [SERIES_PREFIX + series])
        eras[twin_id, series] = units.eras_of(view, twin_id, SERIES_PREFIX + series)

    def unit_of(row: Row[Any]) -> str:
        own = eras[row.twin_id, row.series]
        return own[units.index_at(own, row.recorded_version or row.version)].unit

    return [
        CorrectedSample(
            twin_id=row.twin_id,
            series=row.series,
            time_us=row.time_us,
            old=large_values.decode(view, row.old_json),
            new=large_values.decode(view, row.json),
            withdrawn=row.withdrawn,
            reason=row.reason,
            version=row.version,
            origin=values.origin_of(row),
            recorded_version=row.recorded_version,
            unit=unit_of(row),
        )
        for row in rows
    ]


def made_by(
    view: View, twin_id: str, version: int, limit: int
) -> tuple[list[CorrectedSample], int]:
    """Returns the first readable changes that an update made, and their number."""
    query = readable(view).where(_CHANGE.twin_id == twin_id, _CHANGE.version == version)
    return first_of(view, query, limit)


def of_values_written_by(
    view: View, twin_id: str, version: int, limit: int
) -> tuple[list[CorrectedSample], int]:
    """Returns the first readable changes of the values that an update wrote, and their number."""
    if not sample_values.corrected_height(view):
        return [], 0
    ids = schema.series_ids.c
    replaced = schema.replaced_samples.alias().c
    made = select(replaced.corrected_version, replaced.corrected_position).where(
        replaced.series_id.in_(select(ids.series_id).where(ids.twin_id == twin_id)),
        replaced.since_version == version,
    )
    query = readable(view).where(
        _CHANGE.twin_id == twin_id, tuple_(_CHANGE.version, _CHANGE.position).in_(made)
    )
    return first_of(view, query, limit)


def first_of(view: View, query: Select[Any], limit: int) -> tuple[list[CorrectedSample], int]:
    """Returns the changes of the latest samples that `readable` finds, and the number of all."""
    query = query.add_columns(func.count().over().label("total"))
    rows = view.rows(query.order_by(_CHANGE.time_us.desc(), _CHANGE.version).limit(limit))
    return of_rows(view, rows), rows[0].total if rows else 0


def count_in(view: View, twin_id: str, key: str, period: Period) -> int:
    """Returns how many times a key's samples in a period were changed, ignoring rights."""
    private = len(log.changes(period)) if (log := Log.of(view, twin_id, key)) else 0
    if not (is_series(key) and sample_values.corrected_height(view)):
        return private
    return private + int(
        view.scalar(select(func.count()).where(*within(view, twin_id, key, period)))
    )


def authors_in(view: View, twin_id: str, key: str, period: Period) -> set[str]:
    """Returns those who gave a key's samples in a period new values, ignoring rights."""
    private = set[str]()
    if log := Log.of(view, twin_id, key):
        private.update(
            *(log.origin(change).authors for change in log.changes(period) if not change.withdrawn)
        )
    if not (is_series(key) and sample_values.corrected_height(view)):
        return private
    query = select(_CHANGE.authors).where(*within(view, twin_id, key, period), ~_CHANGE.withdrawn)
    return private | {author for (text,) in view.rows(query.distinct()) for author in text.split()}


def within(view: View, twin_id: str, key: str, period: Period) -> tuple[Sql, ...]:
    """Returns the conditions that a row of `corrections` is of a series and a period."""
    return (
        *(_CHANGE.twin_id == twin_id, _CHANGE.series == key.removeprefix(SERIES_PREFIX)),
        *(period.includes(_CHANGE.time_us), _CHANGE.height <= view.height),
    )


def warning(view: View, twin_id: str, key: str, period: Period) -> tuple[str, ...]:
    """Returns the warning for a list of samples, which does not show those that were withdrawn."""
    count = count_in(view, twin_id, key, period)
    text = f"These samples include {plural(count, 'correction')}; /corrections has the old values."
    return (text,) if count else ()
