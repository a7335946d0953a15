"""Version 12: the index and the catalogue of Iceberg tables. They begin empty."""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions

_TABLES: Final = {
    "lake": """lake_id {name} NOT NULL, location TEXT NOT NULL, revision BIGINT NOT NULL,
        public_height BIGINT NOT NULL, private_height BIGINT NOT NULL,
        keeps_versions BOOLEAN NOT NULL, PRIMARY KEY (lake_id)""",
    "lake_files": """table_name {name} NOT NULL, day BIGINT NOT NULL, digest {name} NOT NULL,
        size BIGINT NOT NULL, row_count BIGINT NOT NULL, parts {bytes} NOT NULL,
        first_slot BIGINT NOT NULL, last_slot BIGINT NOT NULL,
        first_us BIGINT NOT NULL, last_us BIGINT NOT NULL,
        first_height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        first_twin {name} NOT NULL, last_twin {name} NOT NULL, run {name} NOT NULL,
        position INTEGER NOT NULL, height BIGINT NOT NULL, revision BIGINT NOT NULL,
        damaged BOOLEAN NOT NULL, PRIMARY KEY (table_name, day, digest)""",
    "iceberg_tables": """catalog_name {name} NOT NULL, table_namespace {name} NOT NULL,
        table_name {name} NOT NULL, metadata_location TEXT, previous_metadata_location TEXT,
        iceberg_type {name}, PRIMARY KEY (catalog_name, table_namespace, table_name)""",
    "iceberg_namespace_properties": """catalog_name {name} NOT NULL, namespace {name} NOT NULL,
        property_key {name} NOT NULL, property_value TEXT NOT NULL,
        PRIMARY KEY (catalog_name, namespace, property_key)""",
    "moved_days": """from_us BIGINT NOT NULL, height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        samples BIGINT NOT NULL, PRIMARY KEY (from_us)""",
    "moved_stretches": """series_id BIGINT NOT NULL, first_us BIGINT NOT NULL,
        last_us BIGINT NOT NULL, first_version BIGINT NOT NULL, last_version BIGINT NOT NULL,
        first_height BIGINT NOT NULL, last_height BIGINT NOT NULL, samples BIGINT NOT NULL,
        type {name}, PRIMARY KEY (series_id, first_us)""",
}


def migrate(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_TABLES)
    with additions.in_tablespace_of(connection, "transactions"):
        additions.create_tables(connection, _TABLES)
    sources = {it: ("sample_rows" if it.startswith("moved") else "transactions",) for it in _TABLES}
    additions.inherit_rights(connection, sources)
