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
from twinledger.mirror.database.migrations import v7, v8_corrections, v13, v14
from twinledger.mirror.database.views import VIEWS, view_definition


def _connected(url: str) -> closing[Any]:
    connect: Any = sqlite3.connect if url.startswith("sqlite") else psycopg.connect
    return closing(connect(url.removeprefix("sqlite:///")))


def ask(url: str, query: str) -> list[Any]:
    with _connected(url) as connection:
        return list(connection.execute(query))


def undo_version_9(is_sqlite: bool) -> list[str]:
    """Returns the statements that undo `v9`."""
    views = ("v_corrected_firings", "v_affected_twins")
    return [
        *(f"DROP VIEW {name}" for name in ("v_alarms", *reversed(views))),
        "DROP INDEX firings_without_parts",
        *_without_additions(9),
        *(
            f"CREATE {view_definition(name, v8_corrections._VIEWS[name], sqlite=is_sqlite)}"
            for name in views
        ),
    ]


def _without_additions(version: int) -> list[str]:
    columns = [each for each, since in schema.NULL_BEFORE.items() if since == version]
    return [
        *(f"DROP TABLE {it.name}" for it, since in schema.ADDED_IN.items() if since == version),
        *(f"ALTER TABLE {each.table.name} DROP COLUMN {each.name}" for each in columns),
    ]


def undo_version_8(is_sqlite: bool) -> list[str]:
    """Returns the statements that undo the steps of `v8`."""
    views = {
        "samples": VIEWS["samples"].partition("WHERE")[0],
        "v_totals": VIEWS["v_totals"].replace(", corrections", ""),
        "v_samples": v7._VIEWS["v_samples"],
        "v_updates": VIEWS["v_updates"].replace(", approval", ""),
        "v_relationships": VIEWS["v_relationships"].replace(", properties", ""),
    }
    return [
        *(f"DROP VIEW v_{name}" for name in ("affected_twins", "corrected_firings", "corrections")),
        *(f"DROP VIEW {name}" for name in (*reversed(views), "v_approvals")),
        *_without_additions(8),
        *(f"CREATE {view_definition(*view, sqlite=is_sqlite)}" for view in views.items()),
    ]


def downgrade(url: str, version: int) -> None:
    with _connected(url) as connection:
        connection.execute(f"UPDATE mirror SET schema_version = {version}")
        for statement in _undoing(version, url.startswith("sqlite")):
            connection.execute(statement)
        connection.commit()


def _undoing(version: int, is_sqlite: bool) -> Iterator[str]:
    if version == 14:
        yield "DROP VIEW v_legs"
        yield f"CREATE {view_definition('v_legs', v14._VIEWS['v_legs'], sqlite=is_sqlite)}"
    later_views = {14: v14._VIEWS, 13: v13._VIEWS}
    for later in range(14, max(version, 9), -1):
        yield from (f"DROP VIEW {name}" for name in reversed(later_views.get(later, {})))
        yield from _without_additions(later)
    if version >= 9:
        return
    yield from undo_version_9(is_sqlite)
    if version == 8:
        return
    yield from undo_version_8(is_sqlite)
    if version == 7:
        return
    dialect = create_mock_engine("sqlite://" if is_sqlite else "postgresql://", print).dialect
    views = {name: v7._VIEWS[name] for name in ("v_samples", "v_totals")}
    without_mark = {
        name: query[: query.rindex("(SELECT retired")].rstrip(", \n") + query.split("_retired")[-1]
        for name, query in views.items()
    }
    yield from (
        "CREATE TABLE kept AS SELECT * FROM samples",
        *(f"DROP VIEW {name}" for name in (*views, "samples", "v_typed_values")),
        *(f"DROP TABLE {table.name}" for table, since in schema.ADDED_IN.items() if since == 7),
        str(CreateTable(schema.samples).compile(dialect=dialect)) + "WITHOUT ROWID" * is_sqlite,
        "INSERT INTO samples SELECT * FROM kept",
        "DROP TABLE kept",
        "DROP INDEX contents_by_path",
        *(f"CREATE {view_definition(*view, sqlite=is_sqlite)}" for view in without_mark.items()),
    )
