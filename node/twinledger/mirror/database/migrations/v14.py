"""Version 14: custody, and the periods of each custodian and owner.

An episode's minutes end at its last reading if a retirement or the rule's end has cut it off.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

from sqlalchemy import Connection

from twinledger.core.twins.approvals import APPROVALS
from twinledger.core.twins.custody import CUSTODY, ENTRIES
from twinledger.mirror.database.migrations import additions, filling
from twinledger.mirror.database.views import replace_view

_TABLES: Final = {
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
_RECORDS: Final = {"custody": CUSTODY, "custody_entries": ENTRIES, "approval_hand_overs": APPROVALS}
_INDEXES: Final = {
    "custody_by_custodian": "custody (custodian, twin_id)",
    "custody_entries_by_receiver": "custody_entries (receiver, twin_id)",
    "custody_entries_by_height": "custody_entries (height, transaction_index)",
    "approval_hand_overs_by_twin": "approval_hand_overs (twin_id, approval)",
}
_SPAN: Final = "TIME(from_us) AS from_time, TIME(to_us) AS to_time, from_us, to_us"
_BEFORE_ENTRY: Final = """EXISTS (SELECT 1 FROM changes n
                WHERE n.twin_id = o.twin_id AND n.key = 'owner' AND n.version > o.version
                AND (n.height, coalesce(n.transaction_index, 0))
                    <= (e.height, e.transaction_index))"""
"""Whether the next sale precedes the twin's first entry. A later one moved no thing by itself."""
_VIEWS: Final = {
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
            CASE WHEN to_us < since_us AND {_BEFORE_ENTRY} THEN to_us
                ELSE coalesce(since_us, to_us) END AS to_us,
            CASE WHEN version = 1 THEN 'creation' ELSE 'sale' END AS kind,
            CAST(NULL AS BIGINT) AS entry, NULL AS giver, NULL AS note, NULL AS reservation,
            NULL AS photo, CAST(NULL AS BIGINT) AS photo_version, NULL AS container, NULL AS report,
            exact OR coalesce(e.giver = owner, false) AS exact, o.authors, o.height
        FROM v_ownership o LEFT JOIN custody_entries e ON e.twin_id = o.twin_id AND e.number = 1
        WHERE since_us IS NULL OR from_us IS NULL OR from_us < since_us
            AND (o.height, coalesce(o.transaction_index, 0)) <= (e.height, e.transaction_index)
        UNION ALL SELECT twin_id, receiver, since_us, to_us, kind, number, giver, note, reservation,
            photo, photo_version, container, (SELECT r.kind FROM custody_entries r
                WHERE r.twin_id = l.twin_id AND r.kind IN ('lost', 'unanswered')
                AND r.number >= l.number AND (r.number < l.following OR l.following IS NULL)
                ORDER BY r.number DESC LIMIT 1), true, authors, height
        FROM (SELECT e.*, lead(since_us) OVER later AS to_us, lead(number) OVER later AS following
            FROM custody_entries e WHERE number = 1 OR kind NOT IN ('lost', 'unanswered')
            WINDOW later AS (PARTITION BY twin_id ORDER BY number)) l) legs""",
}

_EPISODES: Final = """twin_id, rule, rule_version, state, reason, TIME(start_us) AS start_time,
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
            FROM episodes e JOIN episode_tracks t USING (twin_id, rule) WHERE NOT as_recorded) e"""


def migrate(connection: Connection) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_TABLES, *_INDEXES, *_VIEWS)
    with additions.in_tablespace_of(connection, "transactions"):
        additions.create_tables(connection, _TABLES)
        additions.create_indexes(connection, _INDEXES)
    for table, prefix in _RECORDS.items():
        filling.from_records(connection, table, [prefix])
    for name, query in _VIEWS.items():
        replace_view(connection, name, query)
    replace_view(connection, "v_episodes", _EPISODES)
    sources = dict.fromkeys([*_TABLES, *_VIEWS], ("changes", "twins"))
    additions.inherit_rights(connection, sources | {"approval_hand_overs": ("approvals",)})
