"""Version 15: `v_legs` orders a sale and a twin's first entry within one transaction."""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

from sqlalchemy import Connection

from twinledger.mirror.database.views import replace_view

_SPAN: Final = "TIME(from_us) AS from_time, TIME(to_us) AS to_time, from_us, to_us"
_BEFORE_ENTRY: Final = """EXISTS (SELECT 1 FROM changes n
                WHERE n.twin_id = o.twin_id AND n.key = 'owner' AND n.version {} o.version
                AND (n.height, coalesce(n.transaction_index, 0)) <= (e.height, e.transaction_index)
                AND NOT EXISTS (SELECT 1 FROM updates u
                    WHERE u.twin_id = n.twin_id AND u.height = n.height AND u.version < n.version
                    AND u.kind IN ('TWIN_HANDED_OVER', 'CUSTODY_REPORTED')))"""
_LEGS: Final = f"""twin_id, member, {_SPAN}, kind, entry, giver, note, reservation, photo,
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
            WINDOW later AS (PARTITION BY twin_id ORDER BY number)) l) legs"""


def migrate(connection: Connection) -> None:
    """Replaces the view."""
    replace_view(connection, "v_legs", _LEGS)
