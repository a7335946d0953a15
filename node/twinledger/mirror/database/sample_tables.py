"""Stores samples in `sample_rows`, applies the rows of `corrections` to them, and undoes that.

A corrected sample keeps its row: a correction gives it the new value or the type `withdrawn`, and
adds the old row to `replaced_samples`. The source is the state and not the blocks, because a block
that the mirror lacks may have corrected a sample that it has.

A change whose sample was recorded in such a block finds none, and changes nothing. But if the
mirror has a repetition of that sample, with the same time and value, the change takes that one.
"""

from bisect import insort
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, count, groupby, islice
from operator import attrgetter, itemgetter
from typing import Any, Final

from sqlalchemy import Connection, FromClause, Row, Select, and_, case, delete, func, select, true

from twinledger.core.twins.series.totals import sample_bytes
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.database.moved_samples import return_corrected
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.values import sample_columns, sample_of, value_of

_TIMES_AT_ONCE: Final = 500
_REPLACED: Final = schema.replaced_samples.c
_KEY: Final = [column.name for column in schema.sample_rows.primary_key]
_VALUE: Final = ("type", "number", "text", "json")
_WITHDRAWN: Final = (schema.WITHDRAWN, None, None, None)
_IS_ORIGINAL: Final = _REPLACED.since_version == _REPLACED.version

_IDS: Final = schema.series_ids.c


def store_samples(connection: Connection, samples: Sequence[Values]) -> None:
    """Adds samples in the order of their blocks, under ids so that no row repeats a name."""
    if not samples:
        return
    runs = [(key, list(run)) for key, run in groupby(samples, itemgetter(0, 1))]
    stored = bulk.rows_by_key(connection, schema.series_ids, list({key for key, _ in runs}))
    ids = {(twin_id, series): series_id for twin_id, series, series_id, *_ in stored}
    unused = count((connection.scalar(select(func.max(_IDS.series_id))) or 0) + 1)
    new_ids: list[Values] = []
    rows: list[Values] = []
    for key, run in runs:
        if key not in ids:
            ids[key] = next(unused)
            new_ids.append((*key, ids[key], run[0][-1]))
        leading = (ids[key],)
        rows += [leading + sample[2:] for sample in run]
    bulk.insert(connection, schema.series_ids, new_ids)
    bulk.insert(connection, schema.sample_rows, rows)


def same_sample(one: FromClause, other: FromClause) -> Any:
    """Returns the condition that rows of `sample_rows` or `replaced_samples` are of one sample."""
    return and_(*(one.c[name] == other.c[name] for name in _KEY))


def with_earlier_values(rows: FromClause, replaced: FromClause, held: Any) -> Select[Any]:
    """Returns the query for `sample_rows`, each with the replaced value that meets a condition."""
    is_replaced = replaced.c.series_id.is_not(None)
    columns = (
        case((is_replaced, replaced.c[column.name]), else_=column).label(column.name)
        if column.name in _VALUE
        else column
        for column in rows.c
    )
    joined = rows.outerjoin(replaced, and_(same_sample(rows, replaced), held))
    return select(*columns).select_from(joined)


def as_recorded(rows: FromClause) -> FromClause:
    """Returns `sample_rows`, or a table like it, without any correction."""
    return with_earlier_values(rows, schema.replaced_samples, _IS_ORIGINAL).subquery("as_recorded")


AS_RECORDED: Final = as_recorded(schema.sample_rows)


def apply_corrections(connection: Connection, after_height: int) -> None:
    """Applies the corrections above a height. The earlier ones must have been applied."""
    return_corrected(connection, after_height)
    for samples, replaced in _corrected(connection, schema.sample_rows, after_height):
        bulk.upsert(connection, schema.sample_rows, samples)
        bulk.insert(connection, schema.replaced_samples, replaced)


def undo_corrections(connection: Connection, after_height: int) -> None:
    """Gives the samples back the values that they had at a height; -1 stands for as recorded."""
    is_undone = _REPLACED.corrected_height > after_height
    old = select(*(_REPLACED[column.name] for column in schema.sample_rows.c))
    first = old.where(is_undone, _IS_ORIGINAL | (_REPLACED.since_height <= after_height))
    for rows in streamed(connection, first):
        bulk.upsert(connection, schema.sample_rows, [*map(tuple, rows)])
    connection.execute(delete(schema.replaced_samples).where(is_undone))


def expected_rows(connection: Connection) -> Iterator[tuple[list[Values], list[Values]]]:
    """Yields the rows that corrected samples must have in `sample_rows` and `replaced_samples`."""
    return _corrected(connection, AS_RECORDED, None)


def _corrected(
    connection: Connection, source: FromClause, after_height: int | None
) -> Iterator[tuple[list[Values], list[Values]]]:
    """Yields the changed and the replaced rows in batches of times, one series after another."""
    change = schema.corrections.c
    newer = true() if after_height is None else change.height > after_height
    # Materialized, or PostgreSQL might read all corrections to get a block's few in order.
    due = select(schema.corrections).where(newer).cte().prefix_with("MATERIALIZED")
    order = (due.c[name] for name in ("twin_id", "series", "time_us", "version", "position"))
    rows = chain.from_iterable(streamed(connection, select(due).order_by(*order)))
    for name, of_series in groupby(rows, attrgetter("twin_id", "series")):
        ids = bulk.rows_by_key(connection, schema.series_ids, [name])
        times = (
            (time_us, [*changes]) for time_us, changes in groupby(of_series, attrgetter("time_us"))
        )
        while ids and (changes := dict(islice(times, _TIMES_AT_ONCE))):
            samples = list[Values]()
            replaced = list[Values]()
            for time_us, group in _samples_at(connection, source, ids[0][2], [*changes]):
                sample_values = _SamplesOfTime(group)
                replaced += sample_values.correct(changes[time_us])
                samples += sample_values.changed.values()
            yield samples, replaced


def _samples_at(
    connection: Connection, source: FromClause, series_id: int, times_us: Sequence[int]
) -> Iterator[tuple[int, Iterable[Row[Any]]]]:
    """Yields the samples of each time, with the version and the height of their values."""
    last = select(_REPLACED.corrected_version).where(same_sample(schema.replaced_samples, source))
    last = last.order_by(_REPLACED.corrected_version.desc()).limit(1)
    if source is AS_RECORDED:
        last = last.where(~true())
    height = last.with_only_columns(_REPLACED.corrected_height)
    query = select(source, last.label("since_version"), height.label("since_height"))
    query = query.where(source.c.series_id == series_id, source.c.time_us.in_(times_us))
    rows = connection.execute(query.order_by(*(source.c[name] for name in _KEY))).all()
    return groupby(rows, attrgetter("time_us"))


class _SamplesOfTime:
    """The samples that a series has for one time. It matches changes as `Corrector` does.

    Attributes:
        changed: The new rows of those that were corrected, by key.
    """

    def __init__(self, rows: Iterable[Row[Any]]) -> None:
        self.changed: dict[Values, Values] = {}
        # By value, each with the version and the height since which it has that value.
        self._alike = defaultdict[bytes, list[tuple[Values, Values]]](list)
        for row in rows:
            if row.type != schema.WITHDRAWN:
                since = (row.since_version or row.version, row.since_height or row.height)
                value = sample_of(row.number, row.json)
                self._alike[sample_bytes(0, value)].append((tuple(row)[:-2], since))

    def correct(self, changes: Sequence[Row[Any]]) -> Iterator[Values]:
        """Applies rows of `corrections` in order, and yields those of `replaced_samples`."""
        for version, of_operation in groupby(changes, attrgetter("version")):
            results: list[tuple[bytes, tuple[Values, Values]]] = []
            for change in of_operation:
                alike = self._alike[sample_bytes(0, value_of(change.old_json))]
                if not alike:
                    continue
                _, (since_version, _) = alike[0]
                if since_version >= version:
                    continue
                row, since = alike.pop(0)
                key = row[: len(_KEY)]
                old = row[len(_KEY) : -1]
                height = row[-1]
                yield *key, version, *old, height, *since, change.height, change.position
                new = _WITHDRAWN if change.withdrawn else sample_columns(value_of(change.json))
                self.changed[key] = (*key, *new, height)
                if not change.withdrawn:
                    value = sample_bytes(0, value_of(change.json))
                    results.append((value, (self.changed[key], (version, change.height))))
            for value, sample in results:  # only now: an operation changes no sample twice
                insort(
                    self._alike[value], sample, key=lambda sample_row: sample_row[0][: len(_KEY)]
                )
