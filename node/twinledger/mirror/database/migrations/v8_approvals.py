"""Two steps of version 8: approvals, and the properties of relationships."""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.views import replace_view

_TABLES: Final = {
    "approvals": """number BIGINT NOT NULL, status {name} NOT NULL, asker {name} NOT NULL,
        reason TEXT NOT NULL, required INTEGER NOT NULL, hash {name} NOT NULL,
        operations TEXT NOT NULL, asked_at_us BIGINT NOT NULL, expires_at_us BIGINT NOT NULL,
        height BIGINT NOT NULL, transaction_id {name} NOT NULL, closed_by {name},
        closed_height BIGINT, closed_reason TEXT, PRIMARY KEY (number)""",
    "approval_seats": """approval BIGINT NOT NULL, party {name} NOT NULL, identity {name},
        approves BOOLEAN, reason TEXT, block_time_us BIGINT, height BIGINT, transaction_id {name},
        PRIMARY KEY (approval, party)""",
    "approval_twins": """approval BIGINT NOT NULL, twin_id {name} NOT NULL, new_owner {name},
        PRIMARY KEY (approval, twin_id)""",
    "approval_attempts": """height BIGINT NOT NULL, transaction_index INTEGER NOT NULL,
        position INTEGER NOT NULL, approval BIGINT NOT NULL, executed BOOLEAN NOT NULL,
        block_time_us BIGINT NOT NULL, code {name}, detail TEXT,
        PRIMARY KEY (height, transaction_index, position)""",
}
_INDEXES: Final = {
    "approvals_by_status": "approvals (status, number)",
    "approval_twins_by_twin": "approval_twins (twin_id, approval)",
    "approval_attempts_by_approval": "approval_attempts (approval, height, transaction_index)",
}
_V_APPROVALS: Final = """number, status, asker, reason, TIME(asked_at_us) AS time,
        TIME(expires_at_us) AS expires_at, required,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND approves) AS approved,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND NOT approves) AS declined
        FROM approvals"""
_TIME: Final = "TIME(coalesce(observed_at_us, block_time_us)) AS time"
_SOURCE: Final = "authors, TIME(block_time_us) AS block_time, height, transaction_id"
_RETIRED: Final = "(SELECT retired FROM twins WHERE twins.twin_id = {})"
_V_UPDATES: Final = f"""twin_id, version, kind, {_TIME}, u.authors,
        TIME(block_time_us) AS block_time, height, transaction_id, approval
        FROM updates u JOIN transactions USING (height, transaction_index)"""
_V_RELATIONSHIPS: Final = f"""source_id, name, target_id, {_TIME}, {_SOURCE},
        {_RETIRED.format("source_id")} AS source_retired,
        {_RETIRED.format("target_id")} AS target_retired, properties FROM relationships"""


def add_approvals(connection: Connection) -> None:
    """Creates the tables for those who may read transactions, which have the same content."""
    additions.require_unused(connection, *_TABLES, *_INDEXES, "v_approvals")
    additions.create_tables(connection, _TABLES)
    additions.create_indexes(connection, _INDEXES)
    replace_view(connection, "v_approvals", _V_APPROVALS)
    additions.inherit_rights(connection, {it: ["transactions"] for it in (*_TABLES, "v_approvals")})
    additions.run(connection, "ALTER TABLE updates ADD COLUMN approval BIGINT")
    replace_view(connection, "v_updates", _V_UPDATES)


def add_relationship_properties(connection: Connection) -> None:
    """Adds a last column to `relationships` and to its view."""
    additions.run(connection, "ALTER TABLE relationships ADD COLUMN properties TEXT")
    replace_view(connection, "v_relationships", _V_RELATIONSHIPS)
