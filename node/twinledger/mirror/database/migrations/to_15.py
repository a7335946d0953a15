"""Migrates version 10 (release 1.1.0) to version 15 (release 1.2.0).

It adds the checkpoints of past states, the index of Iceberg tables, episodes and custody. Every row
stays. Custody is filled from the records, and the running mirror fills the rest.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

from sqlalchemy import Connection

from twinledger.core.twins.approvals import APPROVALS
from twinledger.core.twins.custody import CUSTODY, ENTRIES
from twinledger.mirror.database.migrations import additions, statements
from twinledger.mirror.database.views import replace_view

_CHECKPOINT_TABLES: Final = {
    "version_summaries": """(height BIGINT NOT NULL, keys {bytes} NOT NULL, twins {bytes} NOT NULL,
        roots {bytes} NOT NULL, effort BIGINT NOT NULL, effort_max BIGINT NOT NULL,
        PRIMARY KEY (height))""",
    "version_checkpoints": """(height BIGINT NOT NULL, effort_max BIGINT NOT NULL,
        tree_from BIGINT, pending {bytes}, passing {bytes}, PRIMARY KEY (height))""",
    "tree_pages": """(node {bytes} NOT NULL, height BIGINT NOT NULL, whole_at BIGINT NOT NULL,
        slots {bytes} NOT NULL, PRIMARY KEY (node, height)){end}""",
}
"""Whole definitions, because SQLite keeps two of them with row ids."""
_LAKE_TABLES: Final = {
    "lake": """lake_id {name} NOT NULL, location TEXT NOT NULL, revision BIGINT NOT NULL,
        public_height BIGINT NOT NULL, private_height BIGINT NOT NULL,
        keeps_versions BOOLEAN NOT NULL, PRIMARY KEY (lake_id)""",
    "lake_files": """table_name {name} NOT NULL, day BIGINT NOT NULL, digest {name} NOT NULL,
        size BIGINT NOT NULL, row_count BIGINT NOT NULL, parts {bytes} NOT NULL,
        first_slot BIGINT NOT NULL, last_slot BIGINT NOT NULL,
        first_us BIGINT NOT NULL, last_us BIGINT NOT NULL,
        first_height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        first_twin {name} NOT NULL, last_twin {name} NOT NULL, run {name} NOT NULL,
        position INTEGER NOT NULL, height BIGINT NOT NULL, revision BIGINT NOT NULL,
        damaged BOOLEAN NOT NULL, PRIMARY KEY (table_name, day, digest)""",
    "iceberg_tables": """catalog_name {name} NOT NULL, table_namespace {name} NOT NULL,
        table_name {name} NOT NULL, metadata_location TEXT, previous_metadata_location TEXT,
        iceberg_type {name}, PRIMARY KEY (catalog_name, table_namespace, table_name)""",
    "iceberg_namespace_properties": """catalog_name {name} NOT NULL, namespace {name} NOT NULL,
        property_key {name} NOT NULL, property_value TEXT NOT NULL,
        PRIMARY KEY (catalog_name, namespace, property_key)""",
    "moved_days": """from_us BIGINT NOT NULL, height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        samples BIGINT NOT NULL, PRIMARY KEY (from_us)""",
    "moved_stretches": """series_id BIGINT NOT NULL, first_us BIGINT NOT NULL,
        last_us BIGINT NOT NULL, first_version BIGINT NOT NULL, last_version BIGINT NOT NULL,
        first_height BIGINT NOT NULL, last_height BIGINT NOT NULL, samples BIGINT NOT NULL,
        type {name}, PRIMARY KEY (series_id, first_us)""",
}
_EPISODE_TABLES: Final = {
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
_CUSTODY_TABLES: Final = {
    "custody": """twin_id {name} NOT NULL, custodian {name} NOT NULL, since_us BIGINT NOT NULL,
        entries BIGINT NOT NULL, report {name}, PRIMARY KEY (twin_id)""",
    "custody_entries": """twin_id {name} NOT NULL, number BIGINT NOT NULL, kind {name} NOT NULL,
        giver {name} NOT NULL, receiver {name} NOT NULL, since_us BIGINT NOT NULL, note TEXT,
        reservation TEXT, seen_height BIGINT, photo {name}, photo_version BIGINT, container {name},
        authors {name} NOT NULL, observed_at_us BIGINT, block_time_us BIGINT NOT NULL,
        height BIGINT NOT NULL, transaction_index INTEGER NOT NULL, transaction_id {name} NOT NULL,
        PRIMARY KEY (twin_id, number)""",
    "approval_hand_overs": """approval BIGINT NOT NULL, position INTEGER NOT NULL,
        twin_id {name} NOT NULL, giver {name} NOT NULL, receiver {name} NOT NULL, container {name},
        PRIMARY KEY (approval, position)""",
}
_CUSTODY_RECORDS: Final = {
    "custody": CUSTODY,
    "custody_entries": ENTRIES,
    "approval_hand_overs": APPROVALS,
}
_INDEXES: Final = {
    "episode_alarms_by_group": "episode_alarms (state, twin_id, name, height, version)",
    "episode_alarms_by_height": "episode_alarms (state, height, twin_id, version)",
    "episode_alarms_by_sequence": "episode_alarms (sequence)",
    "episode_alarms_by_time": "episode_alarms (twin_id, rule, to_us)",
    "episode_alarms_by_wake": "episode_alarms (wake_us)",
    "episode_firings_by_alarm": "episode_firings (alarm_id, version)",
    "custody_by_custodian": "custody (custodian, twin_id)",
    "custody_entries_by_receiver": "custody_entries (receiver, twin_id)",
    "custody_entries_by_height": "custody_entries (height, transaction_index)",
    "approval_hand_overs_by_twin": "approval_hand_overs (twin_id, approval)",
}

_SPAN: Final = "TIME(from_us) AS from_time, TIME(to_us) AS to_time, from_us, to_us"
_BEFORE_ENTRY: Final = """EXISTS (SELECT 1 FROM changes n
                WHERE n.twin_id = o.twin_id AND n.key = 'owner' AND n.version {} o.version
                AND (n.height, coalesce(n.transaction_index, 0)) <= (e.height, e.transaction_index)
                AND NOT EXISTS (SELECT 1 FROM updates u
                    WHERE u.twin_id = n.twin_id AND u.height = n.height AND u.version < n.version
                    AND u.kind IN ('TWIN_HANDED_OVER', 'CUSTODY_REPORTED')))"""
"""Whether a sale precedes the twin's first custody entry. A later one moved no thing by itself."""
_EPISODE_VIEWS: Final = {
    # The minutes end at the last reading if a retirement or the rule's end cut the episode off.
    "v_episodes": """twin_id, rule, rule_version, state, reason, TIME(start_us) AS start_time,
        TIME(end_us) AS end_time, start_us, end_us, (held_us - tail_us) / 6e7 AS minutes, peak,
        unit, TIME(peak_us) AS peak_time, gaps - CASE WHEN tail_us > 900000000 THEN 1 ELSE 0 END
            AS gaps,
        (gap_us - CASE WHEN tail_us > 900000000 THEN tail_us ELSE 0 END) / 6e7 AS gap_minutes,
        confirmed, lasted, backlog = '' AS up_to_date
        FROM (SELECT e.*, t.rule_version, t.unit, t.backlog,
            CASE WHEN e.state = 'held' AND (substr(t.peak_path, 1, 10) = 'telemetry/'
                OR substr(t.peak_path, 1, 8) = 'related/'
                AND replace(t.peak_path, '/telemetry/', '') <> t.peak_path) AND e.end_us IN (
                (SELECT time_us FROM blocks WHERE height = nullif(t.until_height, 0)),
                (SELECT max(block_time_us) FROM changes c
                    WHERE c.twin_id = e.twin_id AND c.key = 'retired' AND c.text = 'true'))
            THEN e.counted_us - e.moment_us ELSE 0 END AS tail_us
            FROM episodes e JOIN episode_tracks t USING (twin_id, rule) WHERE NOT as_recorded) e""",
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
_CUSTODY_VIEWS: Final = {
    "v_custodians": """t.twin_id, model, owner, coalesce(custodian, owner) AS custodian,
        TIME(since_us) AS since, report, retired AS twin_retired
        FROM twins t LEFT JOIN custody c ON c.twin_id = t.twin_id""",
    "v_ownership": f"""twin_id, owner, {_SPAN}, version, exact, authors, height, transaction_index
        FROM (SELECT o.*, lead(from_us) OVER later AS to_us,
            NOT coalesce(lead(copied) OVER later, false) AS exact
            FROM (SELECT twin_id, text AS owner, version, authors, height, transaction_index,
                copied_at_height IS NOT NULL AS copied,
                max(CASE WHEN version = 1 THEN NULL WHEN time_us < block_time_us THEN time_us
                    ELSE block_time_us END) OVER (PARTITION BY twin_id ORDER BY version) AS from_us
                FROM changes WHERE key = 'owner') o
            WINDOW later AS (PARTITION BY twin_id ORDER BY version)) p""",
    # First the owners before a twin's first entry, then the entries.
    "v_legs": f"""twin_id, member, {_SPAN}, kind, entry, giver, note, reservation, photo,
        photo_version, container, report, exact, authors, height FROM (
        SELECT o.twin_id, owner AS member, from_us,
            CASE WHEN to_us < since_us AND {_BEFORE_ENTRY.format(">")} THEN to_us
                ELSE coalesce(since_us, to_us) END AS to_us,
            CASE WHEN version = 1 THEN 'creation' ELSE 'sale' END AS kind,
            CAST(NULL AS BIGINT) AS entry, NULL AS giver, NULL AS note, NULL AS reservation,
            NULL AS photo, CAST(NULL AS BIGINT) AS photo_version, NULL AS container, NULL AS report,
            exact OR coalesce(e.giver = owner, false) AS exact, o.authors, o.height
        FROM v_ownership o LEFT JOIN custody_entries e ON e.twin_id = o.twin_id AND e.number = 1
        WHERE since_us IS NULL OR from_us IS NULL OR from_us < since_us
            AND {_BEFORE_ENTRY.format(">=")}
        UNION ALL SELECT twin_id, receiver, since_us, to_us, kind, number, giver, note, reservation,
            photo, photo_version, container, (SELECT r.kind FROM custody_entries r
                WHERE r.twin_id = l.twin_id AND r.kind IN ('lost', 'unanswered')
                AND r.number >= l.number AND (r.number < l.following OR l.following IS NULL)
                ORDER BY r.number DESC LIMIT 1), true, authors, height
        FROM (SELECT e.*, lead(since_us) OVER later AS to_us, lead(number) OVER later AS following
            FROM custody_entries e WHERE number = 1 OR kind NOT IN ('lost', 'unanswered')
            WINDOW later AS (PARTITION BY twin_id ORDER BY number)) l) legs""",
}
VIEWS: Final = _EPISODE_VIEWS | _CUSTODY_VIEWS

_SOURCES: Final = {
    **dict.fromkeys(_CHECKPOINT_TABLES, ("record_versions",)),
    **dict.fromkeys(_LAKE_TABLES, ("transactions",)),
    "moved_days": ("sample_rows",),
    "moved_stretches": ("sample_rows",),
    **dict.fromkeys(
        _EPISODE_TABLES | _EPISODE_VIEWS,
        ("sample_rows", "changes", "alarms", "firings", "corrections"),
    ),
    **dict.fromkeys(_CUSTODY_TABLES | _CUSTODY_VIEWS, ("changes", "twins")),
    "approval_hand_overs": ("approvals",),
}
"""A role may read a new table or view if it may read all of these."""


def migrate(connection: Connection) -> None:
    """Raises DATABASE_MIGRATION_BLOCKED if a user's object has one of the new names."""
    additions.require_unused(connection, *_SOURCES, *_INDEXES)
    with additions.in_tablespace_of(connection, "record_versions"):
        for name, definition in _CHECKPOINT_TABLES.items():
            statements.create(connection, f"CREATE TABLE {name} {definition}")
    with additions.in_tablespace_of(connection, "transactions"):
        statements.create_tables(connection, _LAKE_TABLES | _EPISODE_TABLES | _CUSTODY_TABLES)
        statements.create_indexes(connection, _INDEXES)
    for table, prefix in _CUSTODY_RECORDS.items():
        statements.fill_from_records(connection, table, [prefix])
    for name, query in VIEWS.items():
        replace_view(connection, name, query)
    additions.inherit_rights(connection, _SOURCES)
