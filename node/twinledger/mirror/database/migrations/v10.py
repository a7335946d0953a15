"""Version 10: the versions of records. They begin with the state that the mirror has now."""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions

_TABLES: Final = {
    "record_versions": """"key" {bytes} NOT NULL, height BIGINT NOT NULL, value {bytes},
        PRIMARY KEY ("key", height)""",
    "version_ranges": """first_height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        PRIMARY KEY (first_height)""",
    "replay_failures": "height BIGINT NOT NULL, problem TEXT NOT NULL, PRIMARY KEY (height)",
}
_ROWS: Final = (
    """INSERT INTO record_versions SELECT r.key, m.height, r.value FROM records r, mirror m
        WHERE m.height IS NOT NULL""",
    "INSERT INTO version_ranges SELECT height, height FROM mirror WHERE height IS NOT NULL",
)
_SOURCES: Final = {
    "record_versions": ("records", "transactions"),
    "version_ranges": ("blocks",),
    "replay_failures": ("blocks",),
}
"""A role may read a new table if it may read all of these."""


def migrate(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_TABLES)
    with additions.in_tablespace_of(connection, "transactions"):
        additions.create_tables(connection, _TABLES)
    for statement in _ROWS:
        additions.run(connection, statement)
    additions.inherit_rights(connection, _SOURCES)
