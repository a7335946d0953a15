"""One twin's transactions in order, each with what it wrote to the keys that a rule reads."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import FromClause, Row, Select, func, select

from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.names import TwinId, is_rule_version
from twinledger.mirror.database import schema, values
from twinledger.mirror.database.corrected_samples import as_recorded
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.history import EFFECTIVE_TIME
from twinledger.mirror.reading.series.past_values import CHANGE_COLUMNS, changed_value, value_at
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.sql.large_values import items_in
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
    table_for,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private.log import Log, Logged
from twinledger.mirror.reading.view import View
from twinledger.twins.rules.deciding import CAUSES
from twinledger.twins.rules.definitions import Definition

TWIN_FIELDS: Final = ("model",)
"""The keys in `changes` that decide whether a rule binds a twin."""

_ITEMS_PER_ROW: Final = 8
_CHARACTERS_PER_ROW: Final = 64
_QUERY_ROWS: Final = 15
"""A lookup takes as long as reading so many rows."""
_CHANGES: Final = schema.changes.c
_CORRECTIONS: Final = schema.corrections.c
_UPDATES: Final = schema.updates.c


class Role(Enum):
    """How a `Write` counts."""

    WRITTEN = auto()
    CORRECTED = auto()
    """The new value of a sample."""
    LATEST = auto()
    """A series' latest sample after a correction."""


class Write(NamedTuple):
    """A value, MISSING or UNKNOWN for a key, with its own time and the time of its recording."""

    key: str
    value: object
    time_us: int
    written_us: int = 0
    role: Role = Role.WRITTEN


class Update(NamedTuple):
    """A row of `updates`, and its writes to the keys that are followed."""

    row: Row[Any]
    writes: list[Write]


def causes_in(transaction: Sequence[Update], definition_of: Callable[[str], Definition]) -> int:
    """Returns how many of a twin's updates in a transaction its rules saw; 0 if none ran."""
    # Conditions never see the effects of the `when`s that did fire after the same transaction.
    acted = (i for i, it in enumerate(transaction) if rules.is_when(it.row.authors, definition_of))
    first = next(acted, len(transaction))
    causes = [update for update in transaction[:first] if update.row.kind in CAUSES]
    return 0 if not causes or is_rule_version(causes[0].row.authors) else first


@dataclass(slots=True)
class Timeline:
    """The versions of one twin from its first to its last write in a period.

    Attributes:
        keys: The properties and series that are followed. The reader may read them all.
        every_update: Whether updates that wrote none of them count too.
        with_corrections: Whether corrections are transactions of their own. Otherwise each sample
            has its corrected value from the start.
        rows_read: The number of rows that `transactions` has read; a long value counts as several.
        cut_short: Whether `transactions` ended early, for lack of rows.
    """

    view: View
    twin_id: TwinId
    keys: Collection[str]
    every_update: bool
    with_corrections: bool = False
    rows_read: int = field(default=0, init=False)
    cut_short: bool = field(default=False, init=False)

    def versions(self, period: Period) -> range:
        """Returns the versions to replay, as far as the mirror has every block since."""
        # Where blocks are missing, a stretch may begin before the first height that counts.
        ends_of = Need(self.twin_id, period, Take.ENDS, height=self.view.height)
        source = self._source(replace(ends_of, versions=self._complete_versions())).c
        queries = [
            self._span(_CHANGES, self._changes(), period.includes(_CHANGES.time_us)),
            self._span(source, self._of_series(source), period.includes(source.time_us)),
        ]
        if self.with_corrections:
            in_period = period.includes(_CORRECTIONS.time_us)
            queries.append(self._span(_CORRECTIONS, self._of_series(_CORRECTIONS), in_period))
        if self.every_update:
            of_twin = [_UPDATES.twin_id == self.twin_id]
            queries.append(self._span(_UPDATES, of_twin, period.includes(EFFECTIVE_TIME)))
        ends = [end for query in queries for end in self.view.row(query) if end is not None]
        return range(min(ends), max(ends) + 1) if ends else range(0)

    def transactions(self, versions: range, rows_max: int) -> Iterator[list[Update]]:
        """Yields whole transactions, reading at most so many rows from each table."""
        updates = select(
            *(_UPDATES.version, _UPDATES.kind, _UPDATES.height, _UPDATES.transaction_index),
            *(_UPDATES.authors, _UPDATES.block_time_us, EFFECTIVE_TIME.label("time_us")),
        ).where(_UPDATES.twin_id == self.twin_id)
        need = Need(self.twin_id, take=Take.FIRST_RECORDED, count=rows_max + 1, versions=versions)
        source, fixed = self._source(need).c, _CORRECTIONS
        samples = select(source.version, source.series, source.time_us, source.number, source.json)
        samples = samples.where(*self._of_series(source))
        changes = select(*CHANGE_COLUMNS).where(*self._changes())
        corrections = select(
            *(fixed.version, fixed.series, fixed.time_us, fixed.withdrawn, fixed.number, fixed.json)
        ).where(*self._of_series(fixed))
        read = [
            self._rows(updates, [_UPDATES.version], versions, rows_max),
            self._rows(samples, [source.version, source.position], versions, rows_max),
            self._rows(changes, [_CHANGES.version, _CHANGES.key], versions, rows_max),
            self._rows(corrections, [fixed.version, fixed.position], versions, rows_max)
            if self.with_corrections
            else ([], versions.stop),
        ]
        update_rows, sample_rows, change_rows, correction_rows = (rows for rows, _ in read)
        end = min(version for _, version in read)
        writes: defaultdict[int, list[Write]] = defaultdict(list)
        recorded = defaultdict(int, {row.version: row.block_time_us for row in update_rows})
        for row in sample_rows:
            writes[row.version].append(_sample(row.series, row, recorded[row.version]))
        for row in change_rows:
            writes[row.version].append(self._change(row, recorded[row.version]))
        for version, group in groupby(correction_rows, attrgetter("version")):
            if self.rows_read > rows_max:
                end = min(end, version)
                break
            writes[version] += self._corrected([*group], recorded[version])
        self.cut_short = end < versions.stop
        for _, rows in groupby(update_rows, attrgetter("height", "transaction_index")):
            transaction = [Update(row, writes.pop(row.version, [])) for row in rows]
            if transaction[-1].row.version >= end:
                return
            if self.every_update or any(update.writes for update in transaction):
                yield transaction

    def earliest(self, period: Period) -> tuple[int, int] | None:
        """Returns the own time and version of the first reading in a period that states a time."""
        stated = select(_CHANGES.time_us, _CHANGES.version).where(*self._changes())
        queries = [stated.where(_CHANGES.observed_at_us.is_not(None))]
        first = Need(self.twin_id, period, Take.FIRST)
        queries += [self._by_time(key, first) for key in self.keys if is_series(key)]
        firsts = []
        for query in queries:
            time_us = query.selected_columns.time_us
            if row := self.view.row(
                query.where(period.includes(time_us)).order_by(time_us).limit(1)
            ):
                firsts.append((row.time_us, row.version))
        for log in filter(None, (Log.of(self.view, self.twin_id, key) for key in self.keys)):
            firsts += [(it.time_us, log.model_version(it.height)) for it in log.first(period, 1)]
        return min(firsts, default=None)

    def by_own_time(
        self, period: Period, undated: Mapping[str, int], rows_max: int
    ) -> tuple[list[Write], list[tuple[int, Write]], int]:
        """Returns the values before a period, its writes with their versions, and where they end.

        The first value of a key in `undated` gets at the latest that time, unless it states one.
        """
        before, dated, end_us = list[Write](), list[tuple[int, Write]](), INT_MAX
        keys = dict.fromkeys((*TWIN_FIELDS, *self.keys))
        shares = max(1, sum(map(is_series, keys)))
        for key in keys:
            previous = Need(self.twin_id, Period.of(None, period.from_us), Take.LAST)
            within = Need(self.twin_id, period, Take.FIRST, rows_max // shares + 1)
            query = self._by_time(key, previous, within)
            columns = query.selected_columns
            order = [columns.time_us, columns.version, columns.get("position", columns.version)]
            last = query.where(columns.time_us < period.from_us).order_by(
                *(it.desc() for it in order)
            )
            rows, is_cut = self._weighed(
                query.where(period.includes(columns.time_us)).order_by(*order), rows_max // shares
            )
            end_us = min(end_us, rows[-1].time_us) if is_cut else end_us
            rows_max = max(0, rows_max - (0 if is_series(key) else len(rows)))
            writes = [
                (it.version, self._write(key, it)) for it in (*self.view.rows(last.limit(1)), *rows)
            ]
            if log := Log.of(self.view, self.twin_id, key):
                private, complete_us = _private(log, period, rows_max // shares)
                writes, end_us = writes + private, min(end_us, complete_us)
            if key in undated and not is_series(key):
                row = self.view.row(query.order_by(columns.version).limit(1))
                if row and row.observed_at_us is None and undated[key] < row.time_us:
                    write = self._write(key, row)._replace(
                        time_us=undated[key], written_us=undated[key]
                    )
                    writes = [(row.version, write), *(it for it in writes if it[0] != row.version)]
            before += [it for _, it in writes if it.time_us < period.from_us]
            dated += [it for it in writes if period.from_us <= it[1].time_us < period.to_us]
        self.rows_read = max(self.rows_read, len(dated))
        return before, dated, end_us

    def _by_time(self, key: str, *needs: Need) -> Select[Any]:
        if not is_series(key):
            query = select(*CHANGE_COLUMNS, _CHANGES.observed_at_us)
            return query.where(_CHANGES.twin_id == self.twin_id, _CHANGES.key == key)
        series = key.removeprefix(SERIES_PREFIX)
        named = (replace(each, series=series) for each in needs)
        table = sample_values.at_height(self.view, "trial", named)
        row = table.c
        return select(row.time_us, row.version, row.position, row.number, row.json).where(
            of_series(self.twin_id, series, table)
        )

    def _write(self, key: str, row: Row[Any]) -> Write:
        """Returns a row of `_by_time`, as if it had been recorded at its own time."""
        if is_series(key):
            return _sample(key.removeprefix(SERIES_PREFIX), row, row.time_us)
        return self._change(row, row.time_us)

    def _change(self, row: Row[Any], written_us: int) -> Write:
        return Write(row.key, changed_value(self.view, self.twin_id, row), row.time_us, written_us)

    def _corrected(self, rows: Sequence[Row[Any]], written_us: int) -> list[Write]:
        """Returns the new values of one correction, and then the latest sample that it leaves."""
        series, key = rows[0].series, SERIES_PREFIX + rows[0].series
        new = [_sample(series, row, written_us) for row in rows if not row.withdrawn]
        value, _, time_us = value_at(self.view, self.twin_id, key, rows[0].version)
        self.rows_read += _QUERY_ROWS
        latest = Write(key, value, time_us, written_us, Role.LATEST)
        return [*(each._replace(role=Role.CORRECTED) for each in new), latest]

    def _complete_versions(self) -> range:
        """Returns the versions since the last block that the mirror lacks, or more."""
        if self.view.moved_before_us is None or self.view.history_from <= 1:
            return STORED.versions
        earlier = _UPDATES.twin_id == self.twin_id, _UPDATES.height < self.view.history_from
        last = self.view.scalar(select(func.max(_UPDATES.version)).where(*earlier))
        return range((last or 0) + 1, INT_MAX)

    def _source(self, need: Need) -> FromClause:
        """Returns the needed samples with the names of their twins and series."""
        view, ids, keys = self.view, schema.series_ids, filter(is_series, self.keys)
        needs = (replace(need, series=key.removeprefix(SERIES_PREFIX)) for key in keys)
        if self.with_corrections and sample_values.corrected_height(view):
            rows = as_recorded(table_for(view, needs))
        else:
            rows = sample_values.at_height(view, "trial", needs, view.newest_height)
        joined = ids.join(rows, ids.c.series_id == rows.c.series_id)
        return select(ids.c.twin_id, ids.c.series, rows).select_from(joined).subquery()

    def _changes(self) -> list[Any]:
        keys = [key for key in self.keys if not is_series(key)]
        return [_CHANGES.twin_id == self.twin_id, _CHANGES.key.in_([*keys, *TWIN_FIELDS])]

    def _of_series(self, table: Any) -> list[Any]:
        names = [key.removeprefix(SERIES_PREFIX) for key in self.keys if is_series(key)]
        return [table.twin_id == self.twin_id, table.series.in_(names)]

    def _span(self, table: Any, of_twin: list[Any], *conditions: Any) -> Select[Any]:
        heights = table.height.between(self.view.history_from, self.view.height)
        ends = func.min(table.version), func.max(table.version)
        return select(*ends).where(*of_twin, *conditions, heights)

    def _rows(
        self, query: Select[Any], order: list[Any], versions: range, rows_max: int
    ) -> tuple[list[Row[Any]], int]:
        """Returns a table's rows in order, and the version before which they are complete."""
        query = query.where(order[0].between(versions.start, versions.stop - 1))
        rows, is_cut = self._weighed(query.order_by(*order), rows_max)
        return rows, rows[-1].version if is_cut else versions.stop

    def _weighed(self, query: Select[Any], rows_max: int) -> tuple[list[Row[Any]], bool]:
        """Returns a query's first rows, and whether it may have more."""
        query = query.limit(rows_max + 1).execution_options(yield_per=1_000)
        rows, weight, has_json = [], 0, "json" in query.selected_columns
        with self.view.connection.execute(query) as result:
            for row in result:
                rows.append(row)
                json = (row.json or "") if has_json else ""
                weight += 1 + len(json) // _CHARACTERS_PER_ROW + items_in(json) // _ITEMS_PER_ROW
                if weight > rows_max:
                    break
        self.rows_read = max(self.rows_read, weight)
        return rows, weight > rows_max


def _private(log: Log, period: Period, rows_max: int) -> tuple[list[tuple[int, Write]], int]:
    """Returns a period's private samples and the one before, and where they end.

    They update no twin, so their versions are their negated heights.
    """
    rows, series = log.first(period, rows_max + 1), log.series.key.removeprefix(SERIES_PREFIX)
    every = (*log.last(Period.of(None, period.from_us), 1), *rows)
    end_us = rows[-1].time_us if len(rows) > rows_max else INT_MAX
    return [(-each.height, _sample(series, each, each.time_us)) for each in every], end_us


def _sample(series: str, row: Row[Any] | Logged, written_us: int) -> Write:
    value = values.sample_of(row.number, row.json)
    return Write(SERIES_PREFIX + series, value, row.time_us, written_us)
