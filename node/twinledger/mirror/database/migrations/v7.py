"""Version 7: series have ids, values can be compared, and views mark retired twins."""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.migrations.v7_series_ids import give_series_ids
from twinledger.mirror.database.migrations.v7_typed_values import (
    create_typed_values,
    fill_typed_values,
)
from twinledger.mirror.database.views import replace_view
from twinledger.system.files.migration import Progress

_ROWS: Final = """SELECT sample_count,
    (SELECT count(*) FROM properties) + (SELECT count(*) FROM series) FROM mirror"""
_TIME: Final = "TIME(coalesce(observed_at_us, block_time_us)) AS time"
_SOURCE: Final = "authors, TIME(block_time_us) AS block_time, height, transaction_id"
_RETIRED: Final = "(SELECT retired FROM twins WHERE twins.twin_id = {})"
_VIEWS: Final = {
    "v_properties": f"""twin_id, model, owner, section, path, type, number, text, json,
        {_TIME}, {_SOURCE}, retired AS twin_retired
        FROM properties JOIN twins USING (twin_id)""",
    "v_relationships": f"""source_id, name, target_id, {_TIME}, {_SOURCE},
        {_RETIRED.format("source_id")} AS source_retired,
        {_RETIRED.format("target_id")} AS target_retired FROM relationships""",
    "v_series": """twin_id, model, owner, name, count, TIME(earliest_us) AS earliest,
        TIME(latest_us) AS latest, type, number, text, json, authors, retired AS twin_retired
        FROM series JOIN twins USING (twin_id)""",
    "v_totals": f"""twin_id, series, period, TIME(from_us) AS time, from_us AS time_us, count, min,
        max, sum, CASE WHEN abs(sum) < numbers * CAST('5e-324' AS DOUBLE PRECISION) THEN 0.0
        ELSE sum / nullif(numbers, 0) END AS mean,
        {_RETIRED.format("totals.twin_id")} AS twin_retired FROM totals""",
    "v_samples": f"""twin_id, series, TIME(time_us) AS time, time_us, number, text, json,
        (SELECT authors FROM updates u WHERE u.twin_id = s.twin_id AND u.version = s.version)
        AS authors, version, height, {_RETIRED.format("s.twin_id")} AS twin_retired
        FROM samples s""",
    "v_changes": f"""twin_id, key, version, TIME(time_us) AS time, time_us, removed, type, number,
        text, json, {_SOURCE}, {_RETIRED.format("changes.twin_id")} AS twin_retired
        FROM changes""",
}


def _mark_retired_twins(connection: Connection) -> None:
    for name, query in _VIEWS.items():
        replace_view(connection, name, query)


def migrate(connection: Connection, progress: Progress) -> None:
    """Migrates version 5, or version 6, which differs from it in a view that is replaced here."""
    # Whatever may be refused comes before the long copies.
    with additions.requiring_valid_views(connection):
        _mark_retired_twins(connection)
    create_typed_values(connection)
    additions.require_unused(connection, "contents_by_path")
    additions.run(connection, "CREATE INDEX contents_by_path ON contents (path)")
    samples, values = connection.exec_driver_sql(_ROWS).one()
    with additions.in_tablespace_of(connection, "samples"):
        give_series_ids(connection, lambda done: progress(done, samples + values))
    fill_typed_values(connection, lambda done: progress(samples + done, samples + values))
