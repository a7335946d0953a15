"""Version 6: the mean in `v_totals` cannot underflow."""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Migration, Progress
from twinledger.mirror.database.views import view_definition

_TOTALS: Final = """twin_id, series, period, TIME(from_us) AS time, from_us AS time_us, count, min,
        max, sum, CASE WHEN abs(sum) < numbers * CAST('5e-324' AS DOUBLE PRECISION) THEN 0.0
        ELSE sum / nullif(numbers, 0) END AS mean FROM totals"""


def _replace_view(connection: Connection, _progress: Progress) -> None:
    sqlite = connection.dialect.name == "sqlite"
    definition = view_definition("v_totals", _TOTALS, sqlite=sqlite)
    if sqlite:
        connection.exec_driver_sql("DROP VIEW IF EXISTS v_totals")
        connection.exec_driver_sql(f"CREATE {definition}")
    else:  # dropping it would drop its grants, and fail if a user's view stands on it
        connection.exec_driver_sql(f"CREATE OR REPLACE {definition}")


MIGRATION: Final = Migration(
    "a tiny sum does not break v_totals", _replace_view, affects_readers=False
)
