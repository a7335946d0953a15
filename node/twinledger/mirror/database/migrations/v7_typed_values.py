"""A step of version 7: the table `typed_values` is derived from the records."""

from collections.abc import Callable
from typing import Final

from sqlalchemy import Connection

from twinledger.core.twins.state_keys import PROPERTIES, TELEMETRY
from twinledger.mirror.database.migrations import additions, filling
from twinledger.mirror.database.migrations.additions import is_sqlite, run
from twinledger.mirror.database.views import replace_view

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


def create_typed_values(connection: Connection) -> None:
    """Creates the empty table and its view, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, "typed_values", "typed_values_in_order", "v_typed_values")
    additions.create(connection, _TABLE)
    replace_view(connection, "v_typed_values", _VIEW)
    sources = "properties", "series", "twins"
    additions.inherit_rights(connection, {"typed_values": sources, "v_typed_values": sources})


def fill_typed_values(connection: Connection, progress: Callable[[int], None]) -> None:
    """Adds the rows of every property and series, and then their index."""
    filling.from_records(connection, "typed_values", [PROPERTIES, TELEMETRY], progress)
    run(connection, _INDEX)
    if not is_sqlite(connection):
        run(connection, "ANALYZE typed_values")
