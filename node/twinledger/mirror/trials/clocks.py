"""Orders the history of a twin, and of those whose values a rule reads, by one of two clocks.

By the ledger's clock, a step is a transaction, as it was recorded. By the readings' clock, a step
is all that has one own time, as if it had been recorded right and at that time. Only that shows the
gaps and deadlines in history that was imported.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, func, select

from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.limits import HOUR_US, SECOND_US
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.series.past_values import value_at
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials.second_backtest import Step
from twinledger.mirror.trials.timeline import TWIN_FIELDS, Role, Timeline, Write, causes_in
from twinledger.twins.rules.definitions import Definition, Second

_UPDATES: Final = schema.updates.c
_OLDER_THAN_TWIN_US: Final = 60 * SECOND_US
_DELAY_US: Final = HOUR_US
"""History counts as imported if it begins so long before its twin, or before its recording."""


class Course(NamedTuple):
    """The steps of one twin's replay.

    Attributes:
        first: The values before them, by twin.
        begin_us: When the rule first looks at those values; None if only a step makes it look.
        end_us: Until when time passes after the last step.
        cut_short: Whether it ends early, for lack of rows.
    """

    first: dict[str, list[Write]]
    begin_us: int | None
    steps: list[Step]
    end_us: int
    cut_short: bool


def is_imported(own: Timeline, since_us: int) -> bool:
    """Returns whether a twin's first reading from some time on was recorded long after that."""
    created_us = _block_time_us(own.view, own.twin_id, 1) - _OLDER_THAN_TWIN_US
    if (earliest := own.earliest(Period.of(since_us, None))) is None:
        return since_us < created_us and own.earliest(Period.of(None, since_us)) is not None
    time_us, version = earliest
    return time_us < max(created_us, _block_time_us(own.view, own.twin_id, version) - _DELAY_US)


def by_ledger(
    timelines: Sequence[Timeline],
    second: Second,
    period: Period,
    rows_max: int,
    definition_of: Callable[[str], Definition],
) -> Course:
    """Returns the transactions of a period. The first timeline is that of the rule's twin."""
    own, view = timelines[0], timelines[0].view
    versions, end_us = own.versions(period), min(period.to_us, view.visibility.time_us)
    if second.is_timed:  # any write may end a silence, also one of a sample from another time
        recorded = _recorded_in(own, period)
        starts = [versions.start] if versions else []
        starts += [recorded.start] if second.is_restless or not versions else []
        versions = range(min(starts), max(versions.stop, recorded.stop))
    elif not versions:
        return Course({}, None, [], end_us, False)
    earlier_us = _block_time_us(view, own.twin_id, versions.start - 1)
    last_us = max(end_us, _block_time_us(view, own.twin_id, versions.stop - 1) + 1)
    shared = Period(max(period.from_us, earlier_us), last_us)
    first, entries, stop = (
        dict[str, list[Write]](),
        list[tuple[tuple[int, int], Step]](),
        (INT_MAX, 0),
    )
    for timeline in timelines:
        wanted = versions if timeline is own else _recorded_in(timeline, shared)
        first[timeline.twin_id] = [*_values_at(timeline, wanted.start - 1)]
        position = (0, 0)
        for updates in timeline.transactions(wanted, max(rows_max, 0)):
            row = updates[-1].row
            position = (row.height, row.transaction_index)
            count = causes_in(updates, definition_of) if timeline is own else 0
            writes = [it for each in updates[: count or None] for it in each.writes]
            step = Step(row.block_time_us, {timeline.twin_id: writes})
            if timeline is own:
                effects = [it for each in updates[count or len(updates) :] for it in each.writes]
                step = _own_step(step, updates[count - 1].row, writes, count > 0, effects)
            entries.append((position, step))
        rows_max -= timeline.rows_read
        stop = min(stop, position) if timeline.cut_short else stop
    steps = _merged([each for each in entries if each[0] <= stop])
    begin_us = period.from_us if earlier_us <= period.from_us < end_us else None
    return Course(first, begin_us, steps, end_us, stop[0] < INT_MAX)


def _own_step(
    step: Step, row: Row[Any], writes: list[Write], is_written: bool, effects: list[Write]
) -> Step:
    dated = [each for each in writes if each.role is not Role.LATEST]
    samples = [each for each in dated if is_series(each.key)]
    time_us = max([each.time_us for each in samples or dated], default=row.time_us)
    return Step(step.now_us, step.writes, row.version, time_us, is_written, effects)


def by_readings(timelines: Sequence[Timeline], period: Period, rows_max: int) -> Course:
    """Returns the own times of a period. The first timeline is that of the rule's twin."""
    own, ever = timelines[0], Period.of(None, None)
    now_us = own.view.visibility.time_us
    begun_us, is_import = (own.earliest(ever) or (INT_MAX, 0))[0], is_imported(own, ever.from_us)
    first, entries, stop_us = dict[str, list[Write]](), list[tuple[int, Step]](), INT_MAX
    for timeline in timelines:
        # An import states no time for the twin itself, nor for its first properties.
        undated = [*TWIN_FIELDS, "retired", *(timeline.keys if is_import else ())]
        rows = timeline.by_own_time(period, dict.fromkeys(undated, begun_us), max(rows_max, 0))
        first[timeline.twin_id], dated, complete_us = rows
        for version, write in dated:
            step = Step(write.time_us, {timeline.twin_id: [write]})
            if timeline is own:
                is_written = not write.key.startswith(RELATIONSHIP_PREFIX)
                step = Step(write.time_us, step.writes, version, write.time_us, is_written)
            entries.append((write.time_us, step))
        rows_max, stop_us = rows_max - timeline.rows_read, min(stop_us, complete_us)
    steps = _merged([each for each in entries if each[0] < stop_us])
    end_us = min(period.to_us, now_us)
    begin_us = period.from_us if period.from_us < end_us else None
    return Course(first, begin_us, steps, end_us, stop_us < INT_MAX)


def _merged(entries: list[tuple[Any, Step]]) -> list[Step]:
    """Returns one step for each position, in their order."""
    steps = []
    for _, group in groupby(sorted(entries, key=itemgetter(0)), itemgetter(0)):
        step, *more = (each for _, each in group)
        if more:
            writes = defaultdict[str, list[Write]](list)
            for each in (step, *more):
                for twin_id, own in each.writes.items():
                    writes[twin_id] += own
            step = max(step, *more, key=lambda it: (it.is_written, it.version))
            step = step._replace(writes=writes)
        steps.append(step)
    return steps


def _values_at(timeline: Timeline, version: int) -> list[Write]:
    view, twin_id, writes = timeline.view, timeline.twin_id, []
    for key in (*TWIN_FIELDS, *timeline.keys):
        value, writer, time_us = value_at(view, twin_id, key, version)
        writes.append(Write(key, value, time_us, _block_time_us(view, twin_id, writer)))
    return writes


def _block_time_us(view: View, twin_id: str, version: int) -> int:
    """Returns the block time of a version; 0 if there is none."""
    query = select(_UPDATES.block_time_us).filter_by(twin_id=twin_id, version=version)
    return int(version and (view.scalar(query) or 0))


def _recorded_in(timeline: Timeline, period: Period) -> range:
    """Returns the versions with block times in a period; if none, it begins where they would."""
    view = timeline.view
    query = select(func.max(_UPDATES.version)).where(_UPDATES.twin_id == timeline.twin_id)
    query = query.where(_UPDATES.height <= view.height)
    is_earlier = (_UPDATES.block_time_us < period.from_us) | (_UPDATES.height < view.history_from)
    start = (view.scalar(query.where(is_earlier)) or 0) + 1
    stop = (view.scalar(query.where(_UPDATES.block_time_us < period.to_us)) or 0) + 1
    return range(start, max(start, stop))
