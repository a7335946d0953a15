"""Finds who has corrected an alarm's readings, and why."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from sqlalchemy import func, select

from twinledger.ledger.limits import DAY_US
from twinledger.mirror.alarms import access
from twinledger.mirror.alarms.answers import AlarmCorrection, Spell
from twinledger.mirror.database import schema
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.episodes import corrections
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.readings import Lookup
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.bindings import slots_of
from twinledger.mirror.reading.view import View
from twinledger.twins.records import Origin

_LISTED_MAX: Final = 1_000
"""The newest authors of a public series, or segments of a private one."""


def correction_of(view: View, row: Alarm, *, is_private: bool) -> AlarmCorrection | None:
    """Returns the correction of an alarm whose figures the reader may have."""
    if not row.corrected_height:
        return None
    before, spans = None, [] if row.start_us is None else [(row.start_us, row.end_us)]
    if row.recorded_start_us is not None:
        spans.append(span := (row.recorded_start_us, row.recorded_end_us))
        figures = row.recorded_held_us or 0, row.recorded_peak
        is_sum = row.holds is not None and span[0] + figures[0] < (span[1] or 0)
        before = Spell(*span, *figures, unit=row.unit, confirmed=True, is_sum=is_sum)
    from_us = min([row.from_us, *(it for it, _ in spans)])
    to_us = max([row.to_us, *(it or END_US for _, it in spans)])
    inputs = access.inputs_for(view, row.twin_id, row.rule, row.rule_version)
    wanted = corrections.periods(view, inputs, from_us, to_us)

    def up_to(height: int) -> list[tuple[Origin, str]]:
        past = replace(view, height=min(view.height, height))
        kinds = (_public, _private) if is_private else (_public,)
        return [it for each in wanted for kind in kinds for it in kind(past, each)]

    every = earlier = up_to(view.height)
    if any(it.height > row.corrected_height for it, _ in every):
        earlier = up_to(row.corrected_height)
    if not earlier:
        return None
    origin, reason = max(earlier, key=lambda it: it[0].height)
    others = {name for it, _ in every for name in it.authors} - {*origin.authors}
    return AlarmCorrection(reason, origin, before, tuple(sorted(others)))


def _public(view: View, lookup: Lookup) -> Iterator[tuple[Origin, str]]:
    """Yields the last correction of each author, the newest first."""
    columns, name = schema.corrections.c, lookup.source.key.removeprefix(SERIES_PREFIX)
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
    if not (lookup.source.bound and (slots := slots_of([lookup.source.bound]))):
        return
    table = view.lake.corrections(slots, lookup.from_us, lookup.to_us, height=view.height)
    query = f"""SELECT slot, max(time_us), segment, arg_max(reason, time_us) FROM {table}
        WHERE target_slot IS NOT NULL GROUP BY slot, time_us // {DAY_US}, segment, height
        ORDER BY height DESC, segment DESC LIMIT {_LISTED_MAX}"""  # noqa: S608 - only numbers
    for *address, reason in view.lake.rows_of_files(query):
        yield view.lake.origin(*address), reason
