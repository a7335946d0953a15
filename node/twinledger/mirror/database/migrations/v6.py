"""Version 6: the mean in `v_totals` cannot underflow."""

from typing import Final

from sqlalchemy import Connection

from twinledger.files.migration import Migration, Progress
from twinledger.mirror.database.views import replace_view

_TOTALS: Final = """twin_id, series, period, TIME(from_us) AS time, from_us AS time_us, count, min,
        max, sum, CASE WHEN abs(sum) < numbers * CAST('5e-324' AS DOUBLE PRECISION) THEN 0.0
        ELSE sum / nullif(numbers, 0) END AS mean FROM totals"""


def _replace_totals(connection: Connection, _progress: Progress) -> None:
    replace_view(connection, "v_totals", _TOTALS)


MIGRATION: Final = Migration(
    "a tiny sum does not break v_totals", _replace_totals, is_optional=True
)
