"""Version 11: summaries, checkpoints and their trees. They begin empty, and every row stays."""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions

_TABLES: Final = {
    "version_summaries": """(height BIGINT NOT NULL, keys {bytes} NOT NULL, twins {bytes} NOT NULL,
        roots {bytes} NOT NULL, effort BIGINT NOT NULL, effort_max BIGINT NOT NULL,
        PRIMARY KEY (height))""",
    "version_checkpoints": """(height BIGINT NOT NULL, effort_max BIGINT NOT NULL,
        tree_from BIGINT, pending {bytes}, passing {bytes}, PRIMARY KEY (height))""",
    "tree_pages": """(node {bytes} NOT NULL, height BIGINT NOT NULL, whole_at BIGINT NOT NULL,
        slots {bytes} NOT NULL, PRIMARY KEY (node, height)){end}""",
}


def migrate(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_TABLES)
    with additions.in_tablespace_of(connection, "record_versions"):
        for name, definition in _TABLES.items():
            additions.create(connection, f"CREATE TABLE {name} {definition}")
    additions.inherit_rights(connection, dict.fromkeys(_TABLES, ("record_versions",)))
