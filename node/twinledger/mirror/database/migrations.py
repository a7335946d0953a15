"""The versions of the mirror's tables and views, and the migrations between them.

A mirror may hold blocks that every node has pruned, so a migration never empties a history table.
It spells out its statements, because `schema` and `views` move on. It leaves alone the tables,
views, indexes and grants that users have added.
"""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Format, Migration, Progress
from twinledger.mirror.database.views import view_definition


def _guard_mean(connection: Connection, _progress: Progress) -> None:
    query = """twin_id, series, period, TIME(from_us) AS time, from_us AS time_us, count, min,
        max, sum, CASE WHEN abs(sum) < numbers * CAST('5e-324' AS DOUBLE PRECISION) THEN 0.0
        ELSE sum / nullif(numbers, 0) END AS mean FROM totals"""
    _replace_view(connection, "v_totals", query)


def _replace_view(connection: Connection, name: str, query: str) -> None:
    sqlite = connection.dialect.name == "sqlite"
    definition = view_definition(name, query, sqlite=sqlite)
    if sqlite:
        connection.exec_driver_sql(f"DROP VIEW IF EXISTS {name}")
        connection.exec_driver_sql(f"CREATE {definition}")
    else:  # dropping it would drop its grants, and fail if a user's view stands on it
        connection.exec_driver_sql(f"CREATE OR REPLACE {definition}")


FORMAT: Final = Format[Connection](
    oldest=5,
    migrations=(
        Migration("a tiny sum does not break v_totals", _guard_mean, affects_readers=False),
    ),
)
"""Add a migration with every change of `schema` or `views`."""
