"""Sets a mirror's database back to an earlier version, as far as its migrations can tell.

`tests/integration/releases` migrates what a release really wrote.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import psycopg
from sqlalchemy import create_mock_engine
from sqlalchemy.schema import CreateTable

from twinledger.mirror.database import schema
from twinledger.mirror.database.migrations import to_15
from twinledger.mirror.database.views import VIEWS, view_definition

_NEW_VIEWS_OF_10 = (
    *("v_alarms", "v_affected_twins", "v_corrected_firings", "v_corrections", "v_approvals"),
    "v_typed_values",
)
_VIEWS_OF_5 = {
    "v_samples": """twin_id, series, TIME(time_us) AS time, time_us, number, text, json,
        (SELECT authors FROM updates u WHERE u.twin_id = s.twin_id AND u.version = s.version)
        AS authors, version, height FROM samples s""",
    "v_totals": VIEWS["v_totals"].partition("(SELECT retired")[0].rstrip(", \n") + " FROM totals",
    "v_updates": VIEWS["v_updates"].replace(", approval", ""),
    "v_relationships": VIEWS["v_relationships"].replace(", properties", ""),
}


def _connected(url: str) -> closing[Any]:
    connect: Any = sqlite3.connect if url.startswith("sqlite") else psycopg.connect
    return closing(connect(url.removeprefix("sqlite:///")))


def ask(url: str, query: str) -> list[Any]:
    with _connected(url) as connection:
        return list(connection.execute(query))


def _without_additions(version: int) -> list[str]:
    columns = [each for each, since in schema.NULL_BEFORE.items() if since == version]
    return [
        *(f"DROP TABLE {it.name}" for it, since in schema.ADDED_IN.items() if since == version),
        *(f"ALTER TABLE {each.table.name} DROP COLUMN {each.name}" for each in columns),
    ]


def downgrade(url: str, version: int) -> None:
    """Takes the version of a release: 5, 10 or 15."""
    with _connected(url) as connection:
        connection.execute(f"UPDATE mirror SET schema_version = {version}")
        for statement in _undoing(version, url.startswith("sqlite")):
            connection.execute(statement)
        connection.commit()


def _undoing(version: int, is_sqlite: bool) -> Iterator[str]:
    if version == 15:
        return
    yield from (f"DROP VIEW {name}" for name in reversed(to_15.VIEWS))
    yield from _without_additions(15)
    if version == 10:
        return
    assert version == 5
    dialect = create_mock_engine("sqlite://" if is_sqlite else "postgresql://", print).dialect
    yield from (
        "CREATE TABLE kept AS SELECT * FROM samples",
        *(f"DROP VIEW {name}" for name in (*_NEW_VIEWS_OF_10, *_VIEWS_OF_5, "samples")),
        "DROP INDEX firings_without_parts",
        "DROP INDEX contents_by_path",
        *_without_additions(10),
        str(CreateTable(schema.samples).compile(dialect=dialect)) + "WITHOUT ROWID" * is_sqlite,
        "INSERT INTO samples SELECT * FROM kept",
        "DROP TABLE kept",
        *(f"CREATE {view_definition(*view, sqlite=is_sqlite)}" for view in _VIEWS_OF_5.items()),
    )
