"""Migrates version 5 (release 1.0.0) to version 10 (release 1.1.0), which `schema_10` spells out.

The one long step turns the table `samples` into a view of `series_ids` and the narrow
`sample_rows`. A mirror of version 5 stopped at the first block of protocol 2, so most other new
tables begin empty. The versions of records begin with the present state.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

import logging
import re
from collections.abc import Callable
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

from google.protobuf.message import DecodeError
from sqlalchemy import Connection, Row, text

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.models.records import COMPILED_MODELS
from twinledger.core.twins.policy import POLICIES
from twinledger.core.twins.state_keys import PROPERTIES, TELEMETRY
from twinledger.mirror.database.deriving.history_rows import alarms_in
from twinledger.mirror.database.migrations import additions, schema_10, statements
from twinledger.mirror.database.migrations.statements import is_sqlite, run
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.views import replace_view
from twinledger.system.files.migration import Progress

ROWS_IN_A_STATEMENT: Final = 100_000
_EVENTS_AT_ONCE: Final = 2_000
_OLD_SAMPLES: Final = "samples_before_7"
_DEFINITION_LENGTH_MAX: Final = 2_000
_KEY: Final = "twin_id, series, time_us, version, position"
_INDEX: Final = re.compile(
    r"(.*?\sON\s+(?:\S+\.)?)\W?samples\b[^\s(]?(\s*(?:USING \w+\s*)?\()(.*)",
    re.IGNORECASE | re.DOTALL,
)
_NAME_COLUMN: Final = re.compile(r"""["`\[]?\b(?:twin_id|series)\b["`\]]?""", re.IGNORECASE)
_ROW_COUNTS: Final = """SELECT sample_count,
    (SELECT count(*) FROM properties) + (SELECT count(*) FROM series) FROM mirror"""
_FIRST_VERSIONS: Final = (
    """INSERT INTO record_versions SELECT r.key, m.height, r.value FROM records r, mirror m
        WHERE m.height IS NOT NULL""",
    "INSERT INTO version_ranges SELECT height, height FROM mirror WHERE height IS NOT NULL",
)
_EVENTS: Final = """SELECT height, transaction_index, block_time_us FROM updates
    WHERE kind = 'EVENT_RAISED' AND (height, transaction_index) > (:height, :index)
    AND height >= :height ORDER BY height, transaction_index LIMIT :count"""
_TRANSACTION: Final = """SELECT signed, receipt FROM transactions
    WHERE height = :height AND transaction_index = :index"""
_COUNTS: Final = """INSERT INTO alarm_counts
    SELECT twin_id, name, closed, rule, count(*), max(version), max(height) FROM alarms
    GROUP BY twin_id, name, closed, rule"""

_logger = logging.getLogger(__name__)


def migrate(connection: Connection, progress: Progress) -> None:
    """Raises DATABASE_MIGRATION_BLOCKED before the long copies, if a user's object prevents it."""
    additions.require_unused(
        connection,
        *schema_10.SERIES_TABLES,
        *schema_10.SOURCES,
        *schema_10.INDEXES,
        *schema_10.UNIQUE_INDEXES,
        "series_ids_by_id",
        _OLD_SAMPLES,
    )
    additions.require_replaceable(connection, "samples", "sample_rows")
    with additions.requiring_valid_views(connection):
        _add_tables_and_views(connection)

    samples, values = connection.exec_driver_sql(_ROW_COUNTS).one()
    with additions.in_tablespace_of(connection, "samples"):
        _replace_samples(connection, lambda done: progress(done, samples + values))
    statements.fill_from_records(
        connection,
        "typed_values",
        [PROPERTIES, TELEMETRY],
        lambda done: progress(samples + done, samples + values),
    )
    statements.fill_from_records(connection, "sign_offs", [POLICIES])
    statements.fill_from_records(connection, "model_families", [COMPILED_MODELS])
    _list_alarms(connection, progress)
    for statement in _FIRST_VERSIONS:
        run(connection, statement)

    statements.create_indexes(connection, schema_10.INDEXES)
    statements.create_indexes(connection, schema_10.UNIQUE_INDEXES, unique=True)
    if not is_sqlite(connection):
        run(connection, "ANALYZE typed_values")
    additions.inherit_rights(connection, schema_10.SOURCES)


def _add_tables_and_views(connection: Connection) -> None:
    with additions.in_tablespace_of(connection, "samples"):
        statements.create_tables(connection, schema_10.SERIES_TABLES)
        run(connection, "CREATE UNIQUE INDEX series_ids_by_id ON series_ids (series_id)")
    with additions.in_tablespace_of(connection, "transactions"):
        statements.create_tables(connection, schema_10.HISTORY_TABLES)
    statements.create_tables(connection, schema_10.TABLES)
    for table, column in schema_10.COLUMNS:
        statements.create(connection, f"ALTER TABLE {table} ADD COLUMN {column}")
    for name, query in schema_10.VIEWS.items():
        replace_view(connection, name, query)


def _replace_samples(connection: Connection, progress: Callable[[int], None]) -> None:
    """Moves the samples to the new tables, and puts a view in the place of the old one."""
    indexes = additions.indexes_on(connection, "samples")
    if is_sqlite(connection):  # its views know a table only by name
        _copy_samples(connection, "samples", progress)
        run(connection, "DROP TABLE samples")
        replace_view(connection, "samples", schema_10.SAMPLES_VIEW)
    else:
        views = additions.views_on(connection, "samples")
        run(connection, f"ALTER TABLE samples RENAME TO {_OLD_SAMPLES}")
        replace_view(connection, "samples", schema_10.SAMPLES_VIEW)
        for name in ("series_ids", "sample_rows", "samples"):
            additions.copy_rights(connection, _OLD_SAMPLES, name)
        additions.rebind(connection, views, _OLD_SAMPLES, "samples")
        _copy_samples(connection, _OLD_SAMPLES, progress)
        run(connection, f"DROP TABLE {_OLD_SAMPLES}; ANALYZE series_ids, sample_rows")
    for definition in indexes:
        _move_index(connection, definition)


def _copy_samples(connection: Connection, old: str, progress: Callable[[int], None]) -> None:
    """Numbers the series in the order of the old key, so the new table grows at its end."""
    run(
        connection,
        f"""INSERT INTO series_ids SELECT twin_id, series,
        row_number() OVER (ORDER BY twin_id, series), min(height) FROM {old}
        GROUP BY twin_id, series""",
    )
    copy = text(
        f"""INSERT INTO sample_rows SELECT
        (SELECT series_id FROM series_ids i WHERE i.twin_id = s.twin_id AND i.series = s.series),
        time_us, version, position, type, number, text, json, height FROM {old} s
        WHERE ({_KEY}) > (:twin_id, :series, :time_us, :version, :position)
        ORDER BY {_KEY} LIMIT {ROWS_IN_A_STATEMENT}"""
    )
    last_copied = text(
        f"""SELECT {_KEY} FROM series_ids JOIN (SELECT * FROM sample_rows
        ORDER BY series_id DESC, time_us DESC, version DESC, position DESC LIMIT 1) r
        USING (series_id)"""
    )
    done = 0
    after = {"twin_id": "", "series": "", "time_us": 0, "version": 0, "position": 0}
    while count := connection.execute(copy, after).rowcount:
        done += count
        progress(done)
        after = connection.execute(last_copied).one()._asdict()


def _move_index(connection: Connection, definition: str) -> None:
    """Creates a user's index of `samples` on `sample_rows`, or logs that it cannot."""
    old = printable(definition, _DEFINITION_LENGTH_MAX)
    new = _on_sample_rows(definition)
    if new is None:
        _logger.warning(
            "an index of yours is dropped, because samples is a view of sample_rows, which has "
            "series_id in place of twin_id and series; create one there instead of: %s",
            old,
        )
        return
    _logger.warning("an index of yours moves to sample_rows: %s", old)
    run(connection, new)


def _on_sample_rows(definition: str) -> str | None:
    """Returns an index of `samples` as one of `sample_rows`; None if it needs the names."""
    match = _INDEX.fullmatch(definition)
    if match is None:
        return None
    beginning, method, rest = match.groups()
    keys, end, rest = rest.partition(")")
    columns = [
        "series_id" if _NAME_COLUMN.fullmatch(key.strip()) else key for key in keys.split(",")
    ]
    in_expression = "(" in keys and "series_id" in columns
    rest = ",".join(dict.fromkeys(columns)) + end + rest
    # Only a B-tree is sure to take a number where it took a text.
    needs_text = "series_id" in columns and method.split() not in (["("], ["USING", "btree", "("])
    if in_expression or needs_text or _NAME_COLUMN.search(rest):
        return None
    return f"{beginning}sample_rows{method}{rest}"


def _list_alarms(connection: Connection, progress: Progress) -> None:
    """Lists each stored event as an open alarm. Version 5 could hold no closing."""
    total = connection.scalar(text("SELECT count(*) FROM updates WHERE kind = 'EVENT_RAISED'"))
    bounds = {"height": 0, "index": -1, "count": _EVENTS_AT_ONCE}
    done = 0
    while done < total and (events := connection.execute(text(_EVENTS), bounds).all()):
        by_transaction = groupby(events, attrgetter("height", "transaction_index"))
        rows = [row for _, group in by_transaction for row in _alarms(connection, next(group))]
        statements.insert(connection, "alarms", rows)
        bounds |= {"height": events[-1].height, "index": events[-1].transaction_index}
        done += len(rows)
        progress(done, total)
    run(connection, _COUNTS)


def _alarms(connection: Connection, event: Row[Any]) -> list[Values]:
    """Returns the rows of all events in the transaction of one."""
    position = {"height": event.height, "index": event.transaction_index}
    try:
        ((signed, receipt),) = connection.execute(text(_TRANSACTION), position).all()
        return alarms_in(signed, receipt, (event.block_time_us, *position.values()))
    except LedgerError, DecodeError, ValueError, TypeError:  # the repair needs its migration
        _logger.warning("block %d is damaged: repair it (docs/operations/mirror.md)", event.height)
        return []
