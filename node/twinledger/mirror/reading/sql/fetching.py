"""Fetches values with their origins, for one twin or for a page of twins."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import FromClause, Row, Select, Table, and_, case, func, literal, null, select

from twinledger.mirror.database import schema, values
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, Value, is_series
from twinledger.mirror.reading.sql import bindings, large_values, rights, sample_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Moment, Pick, Rows, original_version
from twinledger.mirror.reading.sql.private import latest
from twinledger.mirror.reading.view import View

_OF_UPDATE: Final = ("authors", "observed_at_us", "block_time_us", "height", "transaction_index")
_ORIGIN: Final = (*_OF_UPDATE, "transaction_id")


def readable_values(moment: Moment, ids: Sequence[str], key: str) -> dict[str, Value]:
    """Returns the readable values at one key, by twin."""
    moment = moment.among(tuple(ids), key)
    twin = alias(schema.twins, "values")
    if moment.from_history and not is_series(key):
        readable = rights.reads(moment.view, twin.c.twin_id, key)
        return dict(past_parts(moment, twin.c.twin_id, key, twin.c.twin_id.in_(ids), readable))
    table, of_key, _ = Rows.present_at(moment.view, key)
    where = and_(table.c.twin_id.in_(ids), of_key, rights.reads(moment.view, table.c.twin_id, key))
    fetch = last_samples if is_series(key) else current_properties
    if private := bindings.among(moment.view, key, ids):
        return dict(latest.merged(moment, private, fetch(moment, table, where)))
    return dict(fetch(moment, table, where))


def current_properties(
    moment: Moment, table: FromClause, where: Sql
) -> Iterator[tuple[str, Value]]:
    """Yields the twin and the value of the selected rows of `properties`, ignoring rights."""
    key = table.c.section + "/" + table.c.path
    version = moment.change(table.c.twin_id, key, known_version)
    columns = *_columns(table), key.label("key"), version.label("version")
    for row in moment.view.rows(select(*columns).where(where)):
        if not row.large:
            yield row.twin_id, _value(moment.view, row, row.json, row.version)
        elif not moment.view.brief:
            json = large_values.fetch(moment.view, row.large, _json_of(schema.properties, row))
            yield row.twin_id, _value(moment.view, row, json, row.version)


def _columns(table: FromClause) -> list[Sql]:
    """Returns a table's columns, with only small values; `large` is the length of any other."""
    return [
        *(column for column in table.columns if column.name not in ("text", "json")),
        large_values.small(table.c.json).label("json"),
        large_values.length(table.c.json).label("large"),
    ]


def _json_of(table: Table, row: Row[Any]) -> Select[Any]:
    same = (column == getattr(row, column.name) for column in table.primary_key)
    return select(table.c.json).where(*same)


def current_links(moment: Moment, table: FromClause, where: Sql) -> Iterator[tuple[str, Value]]:
    """Yields the selected rows of `relationships` with source and value None, ignoring rights."""
    key = link_key(table)
    version = moment.change(table.c.source_id, key, known_version)
    columns = key.label("key"), version.label("version")
    for row in moment.view.rows(select(table, *columns).where(where)):
        yield row.source_id, _value(moment.view, row, None, row.version)


def link_key(table: FromClause) -> Sql:
    """Returns the key of a row of `relationships`."""
    return RELATIONSHIP_PREFIX + table.c.name + "/" + table.c.target_id


def past_parts(
    moment: Moment, twin_id: Sql | str, key: Sql | str, *where: Sql
) -> Iterator[tuple[str, Value]]:
    """Yields the twin and the value of pairs of a twin and a key in `changes`, ignoring rights."""
    version = moment.change(twin_id, key, lambda table: table.c.version)
    pairs = select(_column(twin_id, "twin_id"), _column(key, "key"), version.label("version"))
    wanted = pairs.where(*where).cte().prefix_with("MATERIALIZED")
    change = alias(schema.changes, "past_parts")
    same = and_(*(change.c[name] == wanted.c[name] for name in ("twin_id", "key", "version")))
    query = select(*_columns(change), known_version(change).label("known")).select_from(
        wanted.outerjoin(change, same)
    )
    for row in moment.view.rows(query):
        if row.twin_id is None or row.removed:
            continue
        if row.key.startswith(RELATIONSHIP_PREFIX):  # see `link_properties`
            yield row.twin_id, _value(moment.view, row, None, row.known)
        elif row.json:
            yield row.twin_id, _value(moment.view, row, row.json, row.known)
        elif row.large and not moment.view.brief:
            json = large_values.fetch(moment.view, row.large, _json_of(schema.changes, row))
            yield row.twin_id, _value(moment.view, row, json, row.known)


def last_samples(moment: Moment, table: FromClause, where: Sql) -> Iterator[tuple[str, Value]]:
    """Yields twin and last sample at a moment for selected rows of `series`, ignoring rights."""
    wanted = select(table.c.twin_id, table.c.name, *last_sample_columns(moment, table))
    corrected = _of_last_sample(
        moment, table, lambda sample: sample_values.corrected_version(moment.view, sample)
    )
    if not sample_values.corrected_height(moment.view):
        corrected = null()
    wanted = wanted.add_columns(corrected.label("corrected"), *(table.c[name] for name in _ORIGIN))
    series = wanted.where(where).cte().prefix_with("MATERIALIZED")
    update = alias(schema.updates, "last_samples")
    transaction = alias(schema.transactions, "last_samples")
    joined = series.outerjoin(
        update, and_(*(update.c[name] == series.c[name] for name in ("twin_id", "version")))
    ).outerjoin(
        transaction,
        and_(*(transaction.c[name] == update.c[name] for name in ("height", "transaction_index"))),
    )
    sources = {**dict.fromkeys(_OF_UPDATE, update), "transaction_id": transaction}
    origin = [
        case((update.c.version.is_(None), series.c[name]), else_=source.c[name]).label(name)
        for name, source in sources.items()
    ]
    names = ("twin_id", "name", "time_us", "number", "json", "version", "corrected")
    own = (series.c[name] for name in names)
    for row in moment.view.rows(select(*own, *origin).select_from(joined)):
        if row.time_us is not None:
            value = large_values.decode(moment.view, row.json, row.number)
            key = SERIES_PREFIX + row.name
            origin_row = _correction(moment.view, row) if row.corrected else row
            source = row.version, values.origin_of(origin_row)
            last = Value(key, value, row.time_us, *source, corrected_version=row.corrected)
            yield row.twin_id, last


def _correction(view: View, sample: Row[Any]) -> Any:
    query = select(*(schema.corrections.c[name] for name in _ORIGIN))
    return view.row(query.filter_by(twin_id=sample.twin_id, version=sample.corrected, position=0))


def last_sample_columns(moment: Moment, series: FromClause) -> list[Sql]:
    """Returns `number`, `json`, `time_us` and `version` of the last sample of a row of `series`."""
    covered = moment.covers(series)

    def last(name: str) -> Sql:
        return moment.sample(series.c.twin_id, series.c.name, lambda sample: sample.c[name])

    columns: list[Sql] = [
        case((covered, series.c[own]), else_=last(name)).label(name)
        if moment.from_history
        else series.c[own].label(name)
        for own, name in (("number", "number"), ("json", "json"), ("latest_us", "time_us"))
    ]
    version = _of_last_sample(moment, series, lambda sample: sample.c.version)
    return [*columns, version.label("version")]


def last_sample_of(moment: Moment, twin_id: Sql, key: str) -> list[Sql]:
    """Returns `last_sample_columns` for a twin's series, also for one that was withdrawn later."""
    rows = Rows.current(key)
    series = key.removeprefix(SERIES_PREFIX)
    columns = last_sample_columns(moment, rows.table)
    present: list[Sql] = [rows.of(twin_id, column).scalar_subquery() for column in columns]
    if sample_values.corrected_height(moment.view) <= moment.view.height:
        return present
    exists = rows.of(twin_id, rows.table.c.name).exists()
    earlier = (moment.sample(twin_id, series, attrgetter(f"c.{column.name}")) for column in columns)
    return [case((exists, now), else_=then) for now, then in zip(present, earlier, strict=True)]


def _of_last_sample(moment: Moment, series: FromClause, pick: Pick) -> Sql:
    """Returns NULL if the sample that the series' record names lies in a block the mirror lacks."""

    def if_known(sample: FromClause) -> Sql:
        is_known = ~moment.covers(series) | (sample.c.time_us == series.c.latest_us)
        return case((is_known, pick(sample)))

    return moment.sample(series.c.twin_id, series.c.name, if_known)


def _column(content: Sql | str, name: str) -> Sql:
    return (literal(content) if isinstance(content, str) else content).label(name)


def known_version(change: FromClause) -> Sql:
    """Returns the version whose operation set a row's value; NULL if the mirror lacks it."""
    return func.coalesce(
        case((change.c.copied_at_height.is_(None), change.c.version)), original_version(change)
    )


def _value(view: View, row: Row[Any], json: str | None, version: int | None) -> Value:
    origin = values.origin_of(row)
    value = large_values.decode(view, json)
    return Value(row.key, value, origin.effective_time_us, version, origin)
