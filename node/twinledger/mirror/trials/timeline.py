"""One twin's transactions in order, each with what it wrote to the keys that a rule reads."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, Select, func, select

from twinledger.ledger.names import TwinId
from twinledger.mirror.database import schema, values
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.history import EFFECTIVE_TIME
from twinledger.mirror.reading.series.past_values import CHANGE_COLUMNS, changed_value
from twinledger.mirror.reading.sql.large_values import items_in
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

TWIN_FIELDS: Final = ("model",)
"""The keys in `changes` that decide whether a rule binds a twin."""

_ITEMS_PER_ROW: Final = 8
_CHARACTERS_PER_ROW: Final = 64
_CHANGES: Final = schema.changes.c
_SAMPLES: Final = schema.samples.c
_UPDATES: Final = schema.updates.c


class Write(NamedTuple):
    """A value, MISSING or UNKNOWN for a key, with its own time."""

    key: str
    value: object
    time_us: int


class Update(NamedTuple):
    """A row of `updates`, and its writes to the keys that are followed."""

    row: Row[Any]
    writes: list[Write]


@dataclass(slots=True)
class Timeline:
    """The versions of one twin from its first to its last write in a period.

    Attributes:
        keys: The properties and series that are followed. The reader may read them all.
        every_update: Whether updates that wrote none of them count too.
        rows_read: The number of rows that `transactions` has read; a long value counts as several.
        cut_short: Whether `transactions` ended early, for lack of rows.
    """

    view: View
    twin_id: TwinId
    keys: Collection[str]
    every_update: bool
    rows_read: int = field(default=0, init=False)
    cut_short: bool = field(default=False, init=False)

    def versions(self, period: Period) -> range:
        """Returns the versions to replay, as far as the mirror has every block since."""
        queries = [
            self._span(_CHANGES, self._changes(), period.includes(_CHANGES.time_us)),
            self._span(_SAMPLES, self._samples(), period.includes(_SAMPLES.time_us)),
        ]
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
        samples = select(
            *(_SAMPLES.version, _SAMPLES.series, _SAMPLES.time_us, _SAMPLES.number, _SAMPLES.json)
        ).where(*self._samples())
        changes = select(*CHANGE_COLUMNS).where(*self._changes())
        read = [
            self._rows(updates, [_UPDATES.version], versions, rows_max),
            self._rows(samples, [_SAMPLES.version, _SAMPLES.position], versions, rows_max),
            self._rows(changes, [_CHANGES.version, _CHANGES.key], versions, rows_max),
        ]
        update_rows, sample_rows, change_rows = (rows for rows, _ in read)
        end = min(version for _, version in read)
        self.cut_short = end < versions.stop
        writes: defaultdict[int, list[Write]] = defaultdict(list)
        for row in sample_rows:
            sample = values.sample_of(row.number, row.json)
            writes[row.version].append(Write(SERIES_PREFIX + row.series, sample, row.time_us))
        for row in change_rows:
            value = changed_value(self.view, self.twin_id, row)
            writes[row.version].append(Write(row.key, value, row.time_us))
        for _, rows in groupby(update_rows, attrgetter("height", "transaction_index")):
            transaction = [Update(row, writes.pop(row.version, [])) for row in rows]
            if transaction[-1].row.version >= end:
                return
            if self.every_update or any(update.writes for update in transaction):
                yield transaction

    def _changes(self) -> list[Any]:
        keys = [key for key in self.keys if not is_series(key)]
        return [_CHANGES.twin_id == self.twin_id, _CHANGES.key.in_([*keys, *TWIN_FIELDS])]

    def _samples(self) -> list[Any]:
        names = [key.removeprefix(SERIES_PREFIX) for key in self.keys if is_series(key)]
        return [_SAMPLES.twin_id == self.twin_id, _SAMPLES.series.in_(names)]

    def _span(self, table: Any, of_twin: list[Any], *conditions: Any) -> Select[Any]:
        heights = table.height.between(self.view.history_from, self.view.height)
        ends = func.min(table.version), func.max(table.version)
        return select(*ends).where(*of_twin, *conditions, heights)

    def _rows(
        self, query: Select[Any], order: list[Any], versions: range, rows_max: int
    ) -> tuple[list[Row[Any]], int]:
        """Returns a table's rows in order, and the version before which they are complete."""
        query = query.where(order[0].between(versions.start, versions.stop - 1))
        query = query.order_by(*order).limit(rows_max + 1).execution_options(yield_per=1_000)
        rows, weight, has_json = [], 0, "json" in query.selected_columns
        with self.view.connection.execute(query) as result:
            for row in result:
                rows.append(row)
                json = (row.json or "") if has_json else ""
                weight += 1 + len(json) // _CHARACTERS_PER_ROW + items_in(json) // _ITEMS_PER_ROW
                if weight > rows_max:
                    break
        self.rows_read = max(self.rows_read, weight)
        return rows, rows[-1].version if weight > rows_max else versions.stop
