"""Finds who has corrected an alarm's readings and why, and whether its figures follow that."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from sqlalchemy import func, select

from twinledger.core.ledger.errors import suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.records import Origin
from twinledger.mirror.alarms import access, coverage
from twinledger.mirror.alarms.answers import AlarmCorrection, EpisodeOrGap
from twinledger.mirror.database import episode_schema, schema
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.episodes import corrections, terms
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, Kind
from twinledger.mirror.episodes.readings import OLD_SAMPLES, Lookup, has_later
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.stores import private_store
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.bindings import slots_of
from twinledger.mirror.reading.view import View

_LISTED_MAX: Final = 1_000
"""The newest authors of a public series, or segments of a private one."""


def correction_of(view: View, row: Alarm, *, is_private: bool) -> AlarmCorrection | None:
    """Returns the correction of an alarm whose figures the reader may have."""
    if not row.corrected_height:
        return None
    before = None
    if row.recorded_start_us is not None:
        span = row.recorded_start_us, row.recorded_end_us
        figures = row.recorded_held_us or 0, row.recorded_peak
        is_sum = row.holds is not None and span[0] + figures[0] < (span[1] or 0)
        before = EpisodeOrGap(*span, *figures, unit=row.unit, confirmed=True, is_sum=is_sum)
        if span[1] and figures[0] < condition_of(view, row.rule, row.rule_version).duration_us:
            before = replace(before, is_too_short=True)
    inputs = access.inputs_for(view, row.twin_id, row.rule, row.rule_version)
    wanted = corrections.periods(view, inputs, *_period(row))

    def up_to(height: int) -> list[tuple[Origin, str]]:
        past = replace(view, height=min(view.height, height))
        kinds = (_public, _private) if is_private else (_public,)
        return [
            correction for lookup in wanted for kind in kinds for correction in kind(past, lookup)
        ]

    all_corrections = earlier = up_to(view.height)
    if any(origin.height > row.corrected_height for origin, _ in all_corrections):
        earlier = up_to(row.corrected_height)
    if not earlier:
        return None
    origin, reason = max(earlier, key=lambda entry: entry[0].height)
    others = {name for origin, _ in all_corrections for name in origin.authors} - {*origin.authors}
    rest_us = _rest_us(view, row, is_private=is_private) if before else 0
    return AlarmCorrection(reason, origin, before, tuple(sorted(others)), rest_us)


def _rest_us(view: View, row: Alarm, *, is_private: bool) -> int:
    """Returns the length of the other alarms into which corrections have split its episode."""
    columns = episode_schema.alarms.c
    names = ("twin_id", "name", "rule", "rule_version", "kind")
    query = select(func.sum(columns.held_us)).where(
        *(columns[name] == getattr(row, name) for name in (*names, "recorded_start_us")),
        columns.alarm_id != row.alarm_id,
        columns.state.in_([AlarmState.OPEN.value, AlarmState.CLOSED.value]),
    )
    with coverage.opened_stores(view) as stores:
        own = (store.connection for store in stores if store.is_private == is_private)
        return sum(int(connection.scalar(query) or 0) for connection in own)


def is_outdated(view: View, row: Alarm, *, is_private: bool) -> bool:
    """Returns whether an alarm's readings have changed since its version was replaced.

    The reader must be one who may have its figures.
    """
    if row.kind not in (Kind.EPISODE, Kind.TOTAL) or not (height := _replaced_height(view, row)):
        return False
    inputs = access.inputs_for(view, row.twin_id, row.rule, row.rule_version)
    if not is_private:
        inputs = replace(
            inputs, sources=[replace(source, private=None) for source in inputs.sources]
        )
    period = (0, block_time_us(view, height)) if row.kind == Kind.TOTAL else _period(row)
    wanted = [Lookup(series, period[0], period[1] + 1, False) for series in inputs.series]
    last = []
    with suppress_codes(*OLD_SAMPLES):  # a lake that is down must hold up no alarm
        wanted = corrections.with_previous(view, inputs, *period)  # that may lengthen it
    with suppress_codes(*OLD_SAMPLES):
        last = corrections.newest(view, wanted, 1)
    is_later = any(correction.height > max(height, row.corrected_height) for correction in last)
    if not is_later and row.kind == Kind.EPISODE:
        span = period[0], max(period[1], row.time_us)
        with suppress_codes(*OLD_SAMPLES):
            is_later = any(has_later(view, series, span, height) for series in inputs.series)
    return is_later and not _is_tracked(view, row, is_private=is_private)


def _replaced_height(view: View, row: Alarm) -> int:
    """Returns the block that began the term after the last one of an alarm's version, or 0."""
    query = select(func.count()).select_from(schema.rule_versions).filter_by(rule=row.rule)
    if view.once((_replaced_height, row.rule), partial(view.scalar, query)) == 1:
        return 0
    load = partial(terms.terms_of, view, view.twin(row.twin_id))
    height = 0
    for term in reversed(view.once((terms.terms_of, row.twin_id), load).get(row.rule, [])):
        if term.version == row.rule_version:
            return height
        height = term.since
    return 0


def _is_tracked(view: View, row: Alarm, *, is_private: bool) -> bool:
    """Returns whether its store stays with its version, as when later ones read other series."""
    key = {"twin_id": row.twin_id, "rule": row.rule, "rule_version": row.rule_version}
    query = select(episode_schema.tracks.c.rule).filter_by(**key)
    if not is_private:
        return bool(view.row(query))
    with private_store(view) as store:
        return bool(store and store.execute(query).first())


def _period(row: Alarm) -> tuple[int, int]:
    """Returns the times that an alarm is about, with and without corrections."""
    starts = row.from_us, row.start_us, row.recorded_start_us
    return min(start for start in starts if start is not None), row.reach_us


def _public(view: View, lookup: Lookup) -> Iterator[tuple[Origin, str]]:
    """Yields the last correction of each author, the newest first."""
    columns = schema.corrections.c
    name = lookup.source.key.removeprefix(SERIES_PREFIX)
    own = select(schema.corrections).filter_by(twin_id=lookup.source.twin_id)
    query = own.with_only_columns(last := func.max(columns.version)).where(
        columns.series == name,
        columns.time_us.between(lookup.from_us, lookup.to_us - 1),
        columns.height <= view.height,
    )
    query = query.group_by(columns.authors).order_by(last.desc()).limit(_LISTED_MAX)
    for (version,) in view.rows(query):
        row = view.row(own.filter_by(version=version).limit(1))
        yield origin_of(row), row.reason


def _private(view: View, lookup: Lookup) -> Iterator[tuple[Origin, str]]:
    if not (lookup.source.private and (slots := slots_of([lookup.source.private]))):
        return
    table = view.lake.corrections(slots, lookup.from_us, lookup.to_us, height=view.height)
    query = f"""SELECT slot, max(time_us), segment, arg_max(reason, time_us) FROM {table}
        WHERE target_slot IS NOT NULL GROUP BY slot, time_us // {DAY_US}, segment, height
        ORDER BY height DESC, segment DESC LIMIT {_LISTED_MAX}"""  # noqa: S608 - only numbers
    for *address, reason in view.lake.rows_of_files(query):
        yield view.lake.origin(*address), reason
