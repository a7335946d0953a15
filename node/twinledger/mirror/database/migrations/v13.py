"""Version 13: episodes and their alarms. They begin empty, and the running mirror fills them."""

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.views import replace_view

_TABLES: Final = {
    "episode_head": """height BIGINT NOT NULL, block_hash {name} NOT NULL, time_us BIGINT NOT NULL,
        lake_version BIGINT NOT NULL, sequence BIGINT NOT NULL, unchecked BIGINT NOT NULL,
        PRIMARY KEY (height)""",
    "episode_tracks": """twin_id {name} NOT NULL, rule {name} NOT NULL,
        rule_version BIGINT NOT NULL, since_height BIGINT NOT NULL, until_height BIGINT NOT NULL,
        judged_version BIGINT NOT NULL, is_corrected BOOLEAN NOT NULL, peak_path TEXT NOT NULL,
        unit TEXT NOT NULL, sources TEXT NOT NULL, backlog TEXT NOT NULL,
        PRIMARY KEY (twin_id, rule)""",
    "episode_pieces": """twin_id {name} NOT NULL, rule {name} NOT NULL,
        as_recorded BOOLEAN NOT NULL, start_us BIGINT NOT NULL, end_us BIGINT NOT NULL,
        figures TEXT NOT NULL, PRIMARY KEY (twin_id, rule, as_recorded, start_us)""",
    "episodes": """twin_id {name} NOT NULL, rule {name} NOT NULL, as_recorded BOOLEAN NOT NULL,
        start_us BIGINT NOT NULL, end_us BIGINT, held_us BIGINT NOT NULL,
        counted_us BIGINT NOT NULL, peak {double}, peak_us BIGINT, gaps BIGINT NOT NULL,
        gap_us BIGINT NOT NULL, confirmed BOOLEAN NOT NULL, lasted BOOLEAN NOT NULL,
        readings BIGINT NOT NULL, state {name} NOT NULL, reason {name} NOT NULL,
        basis_us BIGINT NOT NULL, moment_us BIGINT NOT NULL, score {double} NOT NULL,
        peak_height BIGINT NOT NULL, first_height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        height BIGINT NOT NULL, PRIMARY KEY (twin_id, rule, as_recorded, start_us)""",
    "episode_alarms": """alarm_id {name} NOT NULL, twin_id {name} NOT NULL, name {name} NOT NULL,
        rule {name} NOT NULL, rule_version BIGINT NOT NULL, kind {name} NOT NULL,
        state {name} NOT NULL, verdict {name} NOT NULL, firings BIGINT NOT NULL,
        version BIGINT NOT NULL, height BIGINT NOT NULL, block_time_us BIGINT NOT NULL,
        time_us BIGINT NOT NULL, known_us BIGINT NOT NULL, from_us BIGINT NOT NULL,
        to_us BIGINT NOT NULL, basis_us BIGINT NOT NULL, holds BOOLEAN, start_us BIGINT,
        end_us BIGINT, held_us BIGINT, counted_us BIGINT, peak {double}, peak_us BIGINT,
        gaps BIGINT, gap_us BIGINT, confirmed BOOLEAN, peak_path TEXT NOT NULL, unit TEXT NOT NULL,
        corrected_height BIGINT NOT NULL, recorded_start_us BIGINT, recorded_end_us BIGINT,
        recorded_held_us BIGINT, recorded_peak {double}, reason TEXT NOT NULL,
        closed_version BIGINT, wake_us BIGINT, moment_us BIGINT NOT NULL,
        last_height BIGINT NOT NULL, peak_height BIGINT NOT NULL, sequence BIGINT NOT NULL,
        opened_sequence BIGINT NOT NULL, PRIMARY KEY (alarm_id)""",
    "episode_firings": """twin_id {name} NOT NULL, version BIGINT NOT NULL,
        alarm_id {name} NOT NULL, PRIMARY KEY (twin_id, version)""",
}
_INDEXES: Final = {
    "episode_alarms_by_group": "episode_alarms (state, twin_id, name, height, version)",
    "episode_alarms_by_height": "episode_alarms (state, height, twin_id, version)",
    "episode_alarms_by_sequence": "episode_alarms (sequence)",
    "episode_alarms_by_time": "episode_alarms (twin_id, rule, to_us)",
    "episode_alarms_by_wake": "episode_alarms (wake_us)",
    "episode_firings_by_alarm": "episode_firings (alarm_id, version)",
}
_VIEWS: Final = {
    "v_episodes": """twin_id, rule, rule_version, state, reason, TIME(start_us) AS start_time,
        TIME(end_us) AS end_time, start_us, end_us, held_us / 6e7 AS minutes, peak, unit,
        TIME(peak_us) AS peak_time, gaps, gap_us / 6e7 AS gap_minutes, confirmed, lasted,
        backlog = '' AS up_to_date
        FROM episodes JOIN episode_tracks USING (twin_id, rule) WHERE NOT as_recorded""",
    "v_alarm_states": """alarm_id, twin_id, name, rule, version, kind, state, verdict, firings,
        TIME(time_us) AS time, holds, TIME(start_us) AS start_time, TIME(end_us) AS end_time,
        held_us / 6e7 AS minutes, peak, unit, gaps, confirmed,
        nullif(corrected_height, 0) AS corrected_height,
        (SELECT min(authors) FROM corrections c
            WHERE c.height = e.corrected_height AND c.twin_id = e.twin_id) AS corrected_by,
        recorded_held_us / 6e7 AS recorded_minutes, recorded_peak, closed_version, reason
        FROM episode_alarms e WHERE state NOT IN ('pending', 'merged')
        UNION ALL SELECT NULL, twin_id, name, rule, version, 'event',
        CASE WHEN closed THEN 'closed' ELSE 'open' END, 'not_checked', 1,
        TIME(coalesce(observed_at_us, block_time_us)), NULL, NULL, NULL, NULL, NULL, '', NULL, NULL,
        NULL, NULL, NULL, NULL, closed_version, '' FROM alarms a WHERE NOT EXISTS (
            SELECT 1 FROM episode_firings f
            WHERE f.twin_id = a.twin_id AND f.version = a.version)""",
}


def migrate(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_TABLES, *_INDEXES, *_VIEWS)
    with additions.in_tablespace_of(connection, "transactions"):
        additions.create_tables(connection, _TABLES)
        additions.create_indexes(connection, _INDEXES)
    for name, query in _VIEWS.items():
        replace_view(connection, name, query)
    sources = ("sample_rows", "changes", "alarms", "firings", "corrections")
    additions.inherit_rights(connection, dict.fromkeys([*_TABLES, *_VIEWS], sources))
