"""A step of version 8: the tables and views of corrections. It reads and rewrites no row."""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.views import replace_view

_TABLES: Final = {
    "corrections": """twin_id {name} NOT NULL, series {name} NOT NULL, hour_us BIGINT NOT NULL,
        revision BIGINT NOT NULL, position INTEGER NOT NULL, time_us BIGINT NOT NULL,
        old_number {double}, old_json TEXT NOT NULL, withdrawn BOOLEAN NOT NULL, type {name},
        number {double}, text {name}, json TEXT, reason TEXT NOT NULL, version BIGINT NOT NULL,
        authors {name} NOT NULL, observed_at_us BIGINT, block_time_us BIGINT NOT NULL,
        height BIGINT NOT NULL, transaction_index INTEGER NOT NULL, transaction_id {name} NOT NULL,
        PRIMARY KEY (twin_id, series, hour_us, revision, position)""",
    "replaced_samples": """series_id BIGINT NOT NULL, time_us BIGINT NOT NULL,
        version BIGINT NOT NULL, position INTEGER NOT NULL, corrected_version BIGINT NOT NULL,
        type {name}, number {double}, text {name}, json TEXT, height BIGINT NOT NULL,
        since_version BIGINT NOT NULL, since_height BIGINT NOT NULL,
        corrected_height BIGINT NOT NULL, corrected_position INTEGER NOT NULL,
        PRIMARY KEY (series_id, time_us, version, position, corrected_version)""",
}
_INDEXES: Final = {
    "corrections_by_time": "corrections (twin_id, series, time_us, height)",
    "corrections_by_version": "corrections (twin_id, version, position)",
    "corrections_by_height": "corrections (height, transaction_index, twin_id, version, position)",
    "replaced_samples_by_writer": "replaced_samples (series_id, since_version)",
}
_SOURCE: Final = "authors, TIME(block_time_us) AS block_time, height, transaction_id"
_RETIRED: Final = "(SELECT retired FROM twins WHERE twins.twin_id = {})"
_CORRECTED: Final = """(SELECT max(corrected_version) FROM replaced_samples r, series_ids i
        WHERE i.twin_id = s.twin_id AND i.series = s.series AND r.series_id = i.series_id
        AND r.time_us = s.time_us AND r.version = s.version AND r.position = s.position)"""
_VIEWS: Final = {
    "samples": """twin_id, series, time_us, version, position, type,
        number, text, json, r.height FROM series_ids JOIN sample_rows r USING (series_id)
        WHERE type IS NULL OR type <> 'withdrawn'""",
    "v_totals": f"""twin_id, series, period, TIME(from_us) AS time, from_us AS time_us, count, min,
        max, sum, CASE WHEN abs(sum) < numbers * CAST('5e-324' AS DOUBLE PRECISION) THEN 0.0
        ELSE sum / nullif(numbers, 0) END AS mean,
        {_RETIRED.format("totals.twin_id")} AS twin_retired, corrections FROM totals""",
    "v_samples": f"""twin_id, series, TIME(time_us) AS time, time_us, number, text, json,
        coalesce((SELECT authors FROM corrections c
            WHERE c.twin_id = s.twin_id AND c.version = {_CORRECTED} AND c.position = 0),
        (SELECT authors FROM updates u WHERE u.twin_id = s.twin_id AND u.version = s.version))
        AS authors, version, height, {_RETIRED.format("s.twin_id")} AS twin_retired,
        {_CORRECTED} AS corrected_version FROM samples s""",
    "v_corrections": f"""twin_id, series, TIME(time_us) AS time, time_us, old_number, old_json,
        withdrawn, number, json, reason, version, {_SOURCE},
        {_RETIRED.format("corrections.twin_id")} AS twin_retired FROM corrections""",
    "v_corrected_firings": """f.height, f.transaction_index, f.position, f.rule, f.version,
        f.twin_id, f.failed, f.effects, c.series, TIME(c.time_us) AS time, c.time_us, c.old_number,
        c.old_json, c.withdrawn, c.number, c.json, c.reason, c.version AS corrected_version,
        c.position AS corrected_position, c.height AS corrected_height
        FROM replaced_samples r JOIN series_ids i ON i.series_id = r.series_id
        JOIN corrections c ON c.twin_id = i.twin_id AND c.version = r.corrected_version
            AND c.position = r.corrected_position AND c.series = i.series AND c.time_us = r.time_us
        JOIN updates u ON u.twin_id = i.twin_id AND u.version = r.since_version
        JOIN firings f ON f.twin_id = u.twin_id AND f.height = u.height
            AND f.transaction_index = u.transaction_index AND f.position > u.operation_index
        WHERE (c.height, c.transaction_index) > (f.height, f.transaction_index) AND EXISTS (
            SELECT 1 FROM firings d JOIN rule_inputs p ON p.rule = d.rule AND p.version = d.version
            WHERE d.height = f.height AND d.transaction_index = f.transaction_index
            AND d.position <= f.position AND d.twin_id = f.twin_id AND
            substr(p.path || '/', 1, length(i.series) + 11) = 'telemetry/' || i.series || '/'
            AND (d.position = f.position OR EXISTS (
                SELECT 1 FROM rule_versions k, updates e, rule_inputs q, changes x
                WHERE k.rule = d.rule AND k.version = d.version AND k.kind = 'derive'
                AND e.height = d.height AND e.transaction_index = d.transaction_index
                AND e.operation_index = d.position + 1 AND q.rule = f.rule AND q.version = f.version
                AND x.twin_id = e.twin_id AND x.key = q.path AND x.version = e.version)))""",
    "v_affected_twins": """u.twin_id, u.version, u.kind, f.height, f.transaction_index, f.position,
        f.rule, f.twin_id AS source_id, f.series, f.time, f.old_json, f.withdrawn, f.json, f.reason
        FROM v_corrected_firings f JOIN updates u ON u.height = f.height
            AND u.transaction_index = f.transaction_index
            AND u.operation_index BETWEEN f.position + 1 AND f.position + f.effects""",
}
_SOURCES: Final = {
    "corrections": ("sample_rows", "series_ids"),
    "replaced_samples": ("sample_rows",),
    "v_corrections": ("corrections", "twins"),
    "v_corrected_firings": ("corrections", "firings", "updates"),
    "v_affected_twins": ("v_corrected_firings",),
}
"""A role may read a new table or view if it may read all of these."""


def add_corrections(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_SOURCES, *_INDEXES)
    additions.create_tables(connection, _TABLES)
    for name, columns in _INDEXES.items():
        kind = "UNIQUE INDEX" if name == "corrections_by_version" else "INDEX"
        additions.run(connection, f"CREATE {kind} {name} ON {columns}")
    # Both databases keep a constant default in the catalogue, and leave the rows alone.
    additions.run(connection, "ALTER TABLE totals ADD corrections BIGINT DEFAULT '0' NOT NULL")
    for name, query in _VIEWS.items():
        replace_view(connection, name, query)
    additions.inherit_rights(connection, _SOURCES)
