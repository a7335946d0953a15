"""A step of version 8: fleet rules, and the sign-offs and model families that they depend on."""

from typing import Final

from sqlalchemy import Connection

from twinledger.core.twins.models.records import COMPILED_MODELS
from twinledger.core.twins.policy import POLICIES
from twinledger.mirror.database.migrations import additions, filling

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
_SOURCES: Final = {"sign_offs": ["rules"], "fleet_rules": ["rules"], "model_families": ["models"]}


def add_fleet_rules(connection: Connection) -> None:
    """Creates the three tables, and fills the two whose records protocol 1 has too."""
    additions.require_unused(connection, *_TABLES, *_INDEXES)
    additions.create_tables(connection, _TABLES)
    additions.inherit_rights(connection, _SOURCES)
    filling.from_records(connection, "sign_offs", [POLICIES])
    filling.from_records(connection, "model_families", [COMPILED_MODELS])
    additions.create_indexes(connection, _INDEXES)
