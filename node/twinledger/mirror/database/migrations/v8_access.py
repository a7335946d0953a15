"""A step of version 8: fleet rules, and the sign-offs and model families that they depend on."""

import logging
from typing import Final

from sqlalchemy import Connection, text

from twinledger.ledger.errors import LedgerError
from twinledger.mirror.database.deriving.state_rows import projections_of
from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.schema import Values
from twinledger.twins.models.records import COMPILED_MODELS
from twinledger.twins.policy import POLICIES

_RECORDS_AT_ONCE: Final = 200
_TABLES: Final = {
    "sign_offs": """twin_id {name} NOT NULL, path {name} NOT NULL, administers BOOLEAN NOT NULL,
        permissions {name} NOT NULL, required INTEGER NOT NULL, parties {name} NOT NULL,
        expires_at_us BIGINT, PRIMARY KEY (twin_id, path)""",
    "fleet_rules": """owner {name} NOT NULL, subject {name} NOT NULL, family {name} NOT NULL,
        path {name} NOT NULL, effect {name} NOT NULL, reads BOOLEAN NOT NULL,
        permissions {name} NOT NULL, expires_at_us BIGINT,
        PRIMARY KEY (owner, subject, family, path, effect)""",
    "model_families": """model_id {name} NOT NULL, family {name} NOT NULL,
        PRIMARY KEY (model_id, family)""",
}
_INDEXES: Final = {
    "fleet_rules_by_subject": "fleet_rules (subject)",
    "model_families_by_family": "model_families (family, model_id)",
}
_READERS_OF: Final = {"sign_offs": "rules", "fleet_rules": "rules", "model_families": "models"}
_RECORDS: Final = """SELECT key, value FROM records WHERE key > :after AND key < :end
    ORDER BY key LIMIT :count"""

_logger = logging.getLogger(__name__)


def add_fleet_rules(connection: Connection) -> None:
    """Creates the three tables, and fills the two whose records protocol 1 has too."""
    additions.require_unused(connection, *_TABLES, *_INDEXES)
    for name, columns in _TABLES.items():
        additions.create(connection, f"CREATE TABLE {name} ({columns}){{end}}")
        additions.copy_rights(connection, _READERS_OF[name], name)
        additions.keep_readers_of(connection, [_READERS_OF[name]], name)
    _fill(connection, "sign_offs", POLICIES)
    _fill(connection, "model_families", COMPILED_MODELS)
    for name, columns in _INDEXES.items():
        additions.run(connection, f"CREATE INDEX {name} ON {columns}")


def _fill(connection: Connection, table: str, prefix: bytes) -> None:
    mark = "?" if connection.dialect.name == "sqlite" else "%s"
    bounds = {"after": prefix, "end": prefix + b"\xff", "count": _RECORDS_AT_ONCE}
    while records := connection.execute(text(_RECORDS), bounds).all():
        if rows := [row for record in records for row in _rows(table, record.key, record.value)]:
            marks = ", ".join([mark] * len(rows[0]))
            connection.exec_driver_sql(f"INSERT INTO {table} VALUES ({marks})", rows)  # noqa: S608
        bounds["after"] = records[-1].key


def _rows(table: str, key: bytes, raw: bytes) -> list[Values]:
    try:
        return [
            leading + rest
            for projection, leading in projections_of(key)
            if projection.table.name == table
            for rest in projection.rows(leading, raw)
        ]
    except (LedgerError, ValueError, TypeError):  # the repair needs a migrated database
        _logger.warning("the record %r is damaged: repair it (docs/operations/mirror.md)", key)
        return []
