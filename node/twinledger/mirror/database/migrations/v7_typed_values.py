"""A step of version 7: the table `typed_values` is derived from the records."""

import logging
from collections.abc import Callable
from typing import Final

from sqlalchemy import Connection, text

from twinledger.ledger.errors import LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.state_rows import projections_of
from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.migrations.additions import run
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.views import replace_view
from twinledger.twins.state_keys import PROPERTIES, TELEMETRY

RECORDS_AT_ONCE: Final = 200

_TABLE: Final = """CREATE TABLE typed_values (twin_id {name} NOT NULL, "key" {name} NOT NULL,
    field {name} NOT NULL, position INTEGER NOT NULL, sort_key {name} NOT NULL,
    type {name} NOT NULL, number {double}, int64 BIGINT, instant_us BIGINT, text {name},
    folded {name}, PRIMARY KEY (twin_id, "key", field, position)){end}"""
_INDEX: Final = (
    'CREATE INDEX typed_values_in_order ON typed_values ("key", field, sort_key, twin_id)'
)
_VIEW: Final = """twin_id, model, owner, key || field AS full_key, position, type, number,
        int64, TIME(instant_us) AS instant, instant_us, text, folded, retired AS twin_retired
        FROM typed_values JOIN twins USING (twin_id)"""
_INSERTION: Final = "INSERT INTO typed_values VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_RECORDS: Final = """SELECT key, value FROM records WHERE key > :after AND key < :end
    ORDER BY key LIMIT :count"""

_logger = logging.getLogger(__name__)


def create_typed_values(connection: Connection) -> None:
    """Creates the empty table and its view, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, "typed_values", "typed_values_in_order", "v_typed_values")
    additions.create(connection, _TABLE)
    replace_view(connection, "v_typed_values", _VIEW)
    for name in ("typed_values", "v_typed_values"):
        additions.copy_rights(connection, "properties", name)
        additions.keep_readers_of(connection, ("properties", "series", "twins"), name)


def fill_typed_values(connection: Connection, progress: Callable[[int], None]) -> None:
    """Adds the rows of every property and series, and then their index."""
    done, is_sqlite = 0, connection.dialect.name == "sqlite"
    insertion = _INSERTION if is_sqlite else _INSERTION.replace("?", "%s")
    for prefix in (PROPERTIES, TELEMETRY):
        bounds = {"after": prefix, "end": prefix + b"\xff", "count": RECORDS_AT_ONCE}
        while records := connection.execute(text(_RECORDS), bounds).all():
            rows = [row for record in records for row in _rows(record.key, record.value)]
            if rows:
                connection.exec_driver_sql(insertion, rows)
            bounds["after"], done = records[-1].key, done + len(records)
            progress(done)
    run(connection, _INDEX)
    if not is_sqlite:
        run(connection, "ANALYZE typed_values")


def _rows(key: bytes, raw: bytes) -> list[Values]:
    try:
        return [
            leading + rest
            for projection, leading in projections_of(key)
            if projection.table is schema.typed_values
            for rest in projection.rows(leading, raw)
        ]
    except (LedgerError, ValueError, TypeError):  # the repair needs a migrated database
        _logger.warning("the record %r is damaged: repair it (docs/operations/mirror.md)", key)
        return []
