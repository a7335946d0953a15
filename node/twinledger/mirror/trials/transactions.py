"""The steps of a twin as they were recorded: its transactions, and those of its related twins."""

import heapq
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Final

from sqlalchemy import FromClause, Row, Select, func, select

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.names import TwinId, is_rule_version
from twinledger.core.twins.rules.deciding import CAUSES
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.mirror.database import schema
from twinledger.mirror.database.sample_tables import as_recorded
from twinledger.mirror.database.values import sample_of
from twinledger.mirror.episodes.pieces import State
from twinledger.mirror.episodes.scanner import Unreadable
from twinledger.mirror.episodes.sources import PRUNED, Inputs, Source
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.history import EFFECTIVE_TIME
from twinledger.mirror.reading.series import past_values
from twinledger.mirror.reading.series.past_values import UNKNOWN, PastValue, version_before
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.sql.large_values import items_in
from twinledger.mirror.reading.sql.old_samples import Need, Take, table_for
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials.history import QUERY_WORK, ROW_WORK, Work
from twinledger.mirror.trials.steps import (
    MODEL,
    RETIRED,
    UPDATE_QUERY,
    UPDATES,
    Course,
    Role,
    Step,
    Update,
    Write,
    is_own_sample,
)

_CHANGES: Final = schema.changes.c
_CORRECTIONS: Final = schema.corrections.c
_TOO_LARGE: Final = "a value is too large"
_LAST: Final = (INT_MAX, 0)
_Position = tuple[int, int]
"""The height and the index of a transaction."""


def course(
    view: View, twin_id: str, inputs: Inputs, period: Period, work: Work, *, is_raw: bool
) -> Course:
    """Returns the transactions from the first to the last that wrote something of a period.

    If it `is_raw`, corrections are among them. Otherwise samples are right from the start.
    """
    sources = defaultdict[str, list[Source]](list)
    sources[twin_id] += [Source(column, twin_id, column) for column in (MODEL, RETIRED)]
    for source in inputs.sources:
        sources[source.twin_id].append(replace(source, eras=()))  # the ledger converts no unit
    hidden = [
        Write(0, source.column, Unreadable(State.UNKNOWN, source.lost[0][2]))
        for source in sources[""]
    ]
    own, *related = (
        _Timeline(view, k, own_sources, work, is_raw) for k, own_sources in sources.items() if k
    )
    end_us = min(period.to_us, view.visibility.time_us)
    second = inputs.condition.rule.second
    versions = own.versions_of(period)
    if second and second.is_timed:  # any write may end a silence, also one of an older sample
        recorded = own.recorded_in(period)
        starts = [versions.start] if versions else []
        if second.is_restless or not versions:
            starts.append(recorded.start)
        versions = range(min(starts), max(versions.stop, recorded.stop))
    elif not versions:
        return Course((), None, (), end_us)
    first_us, last_us = (
        own.block_time_us(version - 1) for version in (versions.start, versions.stop)
    )
    earlier = [Step(0, 0, hidden), *own.values_at(versions.start - 1)]
    entries, stop = own.steps(versions, is_own=True)
    for timeline in related:
        start = own.position_of(versions.start)
        stop_us = max(end_us, last_us + 1)
        shared = timeline.recorded_in(Period(max(period.from_us, first_us), stop_us))
        shared = range(
            min(shared.start, version_before(view, timeline.twin_id, *start) + 1), shared.stop
        )
        earlier += timeline.values_at(shared.start - 1)
        more, reached = timeline.steps(shared, is_own=False)
        entries = entries + more
        stop = min(stop, reached)
    steps = [*_merged([entry for entry in entries if entry[0] < stop])]
    begin_us = period.from_us if first_us <= period.from_us < end_us else None
    return Course(earlier, begin_us, steps, 0 if stop < _LAST else end_us, stop < _LAST)


def _merged(entries: list[tuple[_Position, Step]]) -> Iterator[Step]:
    """Yields the steps in order. The related twins' changes join the first of their transaction."""
    for _, group in groupby(sorted(entries, key=itemgetter(0)), itemgetter(0)):
        steps = [step for _, step in group]
        first, *later = [step for step in steps if step.update] or [steps[0]._replace(writes=())]
        related = [write for step in steps if not step.update for write in step.writes]
        yield first._replace(writes=[*first.writes, *related]) if related else first
        yield from later


def by_sample(whole: Course) -> Course:
    """Makes each time of a transaction's samples a transaction, after one for its other writes."""
    steps = []
    for step in whole.steps:
        series = defaultdict[str, list[Write]](list)
        for write in step.writes:
            series[write.column if is_own_sample(write.column) else ""].append(write)
        others = series.pop("", [])
        samples = [*heapq.merge(*series.values(), key=itemgetter(0))]
        if others or not samples:
            time_us = max([other.time_us for other in others], default=step.time_us)
            steps.append(step._replace(time_us=time_us, writes=others))
        groups = groupby(samples, itemgetter(0))
        steps += [step._replace(time_us=time_us, writes=[*writes]) for time_us, writes in groups]
    return whole._replace(steps=steps)


@dataclass(frozen=True, slots=True)
class _Timeline:
    """One twin's versions, with what they wrote to the given sources, which the reader may read."""

    view: View
    twin_id: str
    sources: Sequence[Source]
    work: Work
    is_raw: bool

    def versions_of(self, period: Period) -> range:
        """Returns whole transactions, as far as the mirror has every block since."""
        view, twin_id = self.view, self.twin_id
        first = version_before(view, twin_id, view.history_from) + 1 if view.history_from > 1 else 0
        need = Need(twin_id, period, Take.ENDS, versions=range(first, INT_MAX), height=view.height)
        samples = self._samples(need).c
        spans: list[tuple[Any, Any, Any]] = [
            (_CHANGES, self._is_change(), _CHANGES.time_us),
            (samples, self._is_sample(samples), samples.time_us),
        ]
        if self.is_raw:
            spans.append((_CORRECTIONS, self._is_sample(_CORRECTIONS), _CORRECTIONS.time_us))
        if self._reads_all():
            spans.append((UPDATES, UPDATES.twin_id == twin_id, EFFECTIVE_TIME))
        ends = list[int]()
        for table, is_own, time_us in spans:
            query = select(func.min(table.version), func.max(table.version))
            is_known = table.height.between(view.history_from, view.height)
            ends += filter(None, view.row(query.where(is_own, period.includes(time_us), is_known)))
        if not ends:
            return range(0)
        start, (height, index) = self.position_of(min(ends)), self.position_of(max(ends))
        return range(
            version_before(view, twin_id, *start) + 1,
            version_before(view, twin_id, height, index + 1) + 1,
        )

    def recorded_in(self, period: Period) -> range:
        """Returns the versions with block times in a period. If none, it begins in its place."""
        view = self.view
        query = select(func.max(UPDATES.version)).where(UPDATES.twin_id == self.twin_id)
        query = query.where(UPDATES.height <= view.height)
        is_earlier = (UPDATES.block_time_us < period.from_us) | (UPDATES.height < view.history_from)
        start = (view.scalar(query.where(is_earlier)) or 0) + 1
        stop = (view.scalar(query.where(UPDATES.block_time_us < period.to_us)) or 0) + 1
        return range(start, max(start, stop))

    def position_of(self, version: int) -> _Position:
        return (
            (update.height, update.transaction_index)
            if (update := self._update(version))
            else _LAST
        )

    def block_time_us(self, version: int) -> int:
        return int(update.block_time_us) if (update := self._update(version)) else 0

    def _update(self, version: int) -> Any:
        query = UPDATE_QUERY.where(UPDATES.twin_id == self.twin_id, UPDATES.version == version)
        return self.view.row(query) if version else None

    def values_at(self, version: int) -> Iterator[Step]:
        """Yields a step for each value after a version."""
        for key in sorted({source.key for source in self.sources}) if version else ():
            self.work.left -= QUERY_WORK
            past = past_values.value_at(self.view, self.twin_id, key, version)
            self.work.charge_for(past.value)
            row = self._update(past.version)
            writes = self._writes(key, past)
            yield Step(row.block_time_us if row else 0, past.time_us, _by(row, writes))

    def steps(
        self, versions: range, *, is_own: bool
    ) -> tuple[list[tuple[_Position, Step]], _Position]:
        """Returns whole transactions, and the first that there was no work for."""
        updates, writes, end = self._load(versions)
        steps = list[tuple[_Position, Step]]()
        is_listed = is_own and self._reads_all()
        for position, group in groupby(updates, itemgetter(0, 1)):
            rows = [*group]
            if end < versions.stop and rows[-1].version >= end - 1:  # it may have more updates
                return steps, position
            count = self._causes(rows) if is_own else 0
            for part, is_written in ((rows[:count], True), (rows[count:], False)):
                written = [write for row in part for write in _by(row, writes.get(row.version, []))]
                if written or (part and is_written and is_listed):
                    step = _step(part[-1], written, is_written=is_written)
                    steps.append((position, step if is_own else step._replace(update=None)))
        return steps, _LAST

    def _causes(self, rows: Sequence[Row[Any]]) -> int:
        """Returns how many updates of a transaction the rules saw: none of a `when`'s effects."""
        if not any(is_rule_version(row.authors) for row in rows):
            return len(rows) * any(row.kind in CAUSES for row in rows)
        definition_of = rules.definitions(self.view)
        effects = (at for at, row in enumerate(rows) if rules.is_when(row.authors, definition_of))
        count = next(effects, len(rows))
        causes = [row for row in rows[:count] if row.kind in CAUSES]
        return count if causes and not is_rule_version(causes[0].authors) else 0

    def _load(self, versions: range) -> tuple[list[Row[Any]], dict[int, list[Write]], int]:
        """Returns the updates, their writes by version, and the version at which they are cut."""
        view = self.view
        twin_id = self.twin_id
        fixed = _CORRECTIONS
        count = max(self.work.left, 0) // (6 * ROW_WORK)  # most of the work is left for judging
        need = Need(twin_id, take=Take.FIRST_RECORDED, count=count + 1, versions=versions)
        table = self._samples(need).c
        writes = defaultdict[int, list[Write]](list)
        samples = select(table.version, table.series, table.time_us, table.number, table.json)
        samples = samples.where(self._is_sample(table)).order_by(table.version, table.position)
        rows, end = self._rows(samples, versions, count)
        for row in rows:
            writes[row.version] += self._writes(SERIES_PREFIX + row.series, _sample(row))
        changes = select(*past_values.CHANGE_COLUMNS).where(self._is_change())
        changes = changes.order_by(_CHANGES.version, _CHANGES.key)
        rows, end = self._rows(changes, range(versions.start, end), count)
        for row in rows:
            past = PastValue(
                past_values.changed_value(view, twin_id, row), row.version, row.time_us
            )
            writes[row.version] += self._writes(row.key, past)
        if self.is_raw and sample_values.corrected_height(view):
            query = select(fixed.version, fixed.series, fixed.time_us, fixed.withdrawn)
            query = query.add_columns(fixed.number, fixed.json).where(self._is_sample(fixed))
            query = query.order_by(fixed.version, fixed.position)
            rows, end = self._rows(query, range(versions.start, end), count // 2)
            for version, group in groupby(rows, attrgetter("version")):
                if self.work.left < count * ROW_WORK or self.work.is_spent:
                    end = min(end, version)
                    break
                writes[version] += self._correction([*group])
        updates = UPDATE_QUERY.where(UPDATES.twin_id == twin_id).order_by(UPDATES.version)
        rows, reached = self._rows(
            updates, range(versions.start, min(end + 1, versions.stop)), count
        )
        return rows, writes, min(end, reached)

    def _correction(self, rows: Sequence[Row[Any]]) -> Iterator[Write]:
        """Yields its new values, and then the latest sample that it leaves."""
        key = SERIES_PREFIX + rows[0].series
        version = rows[0].version
        for row in (row for row in rows if not row.withdrawn):
            yield from self._writes(key, _sample(row), Role.CORRECTED)
        self.work.left -= QUERY_WORK
        latest = past_values.value_at(self.view, self.twin_id, key, version)
        yield from self._writes(key, latest, Role.LATEST)

    def _rows(self, query: Select[Any], versions: range, count: int) -> tuple[list[Row[Any]], int]:
        """Returns about `count` rows, and the version before which they are complete."""
        columns = query.selected_columns
        rows = []
        weight = 0
        query = query.where(columns.version.between(versions.start, versions.stop - 1))
        query = query.limit(count + 1)
        has_json = "json" in columns
        with self.view.connection.execute(query.execution_options(yield_per=1_000)) as result:
            for row in result:
                rows.append(row)
                json = has_json and row.json
                weight += 1 + (len(json) // 16 + items_in(json) if json else 0)
                if weight > count:
                    break
        self.work.left -= ROW_WORK * weight
        return rows, rows[-1].version if weight > count else versions.stop

    def _writes(self, key: str, past: PastValue, role: Role = Role.WRITTEN) -> list[Write]:
        value, version, time_us = past
        if key.startswith(RELATIONSHIP_PREFIX) and value is not MISSING and version:
            value = True  # a rule reads none of its properties
        if value is UNKNOWN:
            value = Unreadable(State.UNKNOWN, PRUNED if self.view.history_from > 1 else _TOO_LARGE)
        own = (source for source in self.sources if source.key == key)
        return [Write(*source.reading(time_us, value, 0, version)[:3], role) for source in own]

    def _samples(self, need: Need) -> FromClause:
        """Returns the needed samples with the names of their twins and series."""
        view, ids = self.view, schema.series_ids
        needs = (replace(need, series=series) for series in self._series())
        if self.is_raw and sample_values.corrected_height(view):
            rows = as_recorded(table_for(view, needs))
        else:
            rows = sample_values.at_height(view, "trial", needs)
        joined = ids.join(rows, ids.c.series_id == rows.c.series_id)
        return select(ids.c.twin_id, ids.c.series, rows).select_from(joined).subquery()

    def _series(self) -> list[str]:
        keys = {source.key for source in self.sources}
        return sorted(key.removeprefix(SERIES_PREFIX) for key in keys if is_series(key))

    def _is_sample(self, table: Any) -> Any:
        return (table.twin_id == self.twin_id) & table.series.in_(self._series())

    def _is_change(self) -> Any:
        keys = [source.key for source in self.sources if not is_series(source.key)]
        return (_CHANGES.twin_id == self.twin_id) & _CHANGES.key.in_(keys)

    def _reads_all(self) -> bool:
        """Returns whether the reader may know of the updates that wrote none of the sources."""
        return self.view.visibility.reads_all_of(TwinId(self.twin_id))


def _by(update: Any, writes: list[Write]) -> list[Write]:
    """Marks the writes of an update that a rule has made."""
    is_by_rule = update is not None and is_rule_version(update.authors)
    return [write._replace(is_by_rule=True) for write in writes] if is_by_rule else writes


def _sample(row: Row[Any]) -> PastValue:
    return PastValue(sample_of(row.number, row.json), row.version, row.time_us)


def _step(row: Row[Any], writes: list[Write], *, is_written: bool) -> Step:
    dated = [write for write in writes if write.role is not Role.LATEST]
    samples = [write for write in dated if is_series(write.column)]
    time_us = max([sample.time_us for sample in samples or dated], default=row.time_us)
    return Step(row.block_time_us, time_us, writes, Update._make(row[:4]), is_written)
