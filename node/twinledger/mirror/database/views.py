"""Views for people and their tools: the tables with real timestamps and without raw bytes.

A time outside the years 1 to 9999 is NULL in a view. The tables keep it exactly.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

import re
from typing import Final

from sqlalchemy import Connection, text

from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.series.totals import CALENDAR_END_US

_YEAR_1_S: Final = -62_135_596_800
_EFFECTIVE: Final = "coalesce(observed_at_us, block_time_us)"
_SOURCE: Final = "authors, TIME(block_time_us) AS block_time, height, transaction_id"
_RETIRED: Final = "(SELECT retired FROM twins WHERE twins.twin_id = {})"
"""No view calls it `retired`: that would be ambiguous in a query that joins the view to `twins`."""
_CORRECTED: Final = """(SELECT max(corrected_version) FROM replaced_samples r, series_ids i
        WHERE i.twin_id = s.twin_id AND i.series = s.series AND r.series_id = i.series_id
        AND r.time_us = s.time_us AND r.version = s.version AND r.position = s.position)"""
_FLAGGED: Final = """f.height, f.transaction_index, f.position, f.rule, f.version,
        f.twin_id, f.failed, f.effects, c.series, TIME(c.time_us) AS time, c.time_us, c.old_number,
        c.old_json, c.withdrawn, c.number, c.json, c.reason, c.version AS corrected_version,
        c.position AS corrected_position, c.height AS corrected_height
        FROM replaced_samples r JOIN series_ids i ON i.series_id = r.series_id
        JOIN corrections c ON c.twin_id = i.twin_id AND c.version = r.corrected_version
            AND c.position = r.corrected_position AND c.series = i.series AND c.time_us = r.time_us
        JOIN updates u ON u.twin_id = i.twin_id AND u.version = r.since_version"""
_OF_SERIES: Final = (
    "substr(p.path || '/', 1, length(i.series) + 11) = 'telemetry/' || i.series || '/'"
)
_IS_OWN: Final = """{0}.related_id IS NULL AND NOT EXISTS (
            SELECT 1 FROM updates e JOIN alarms a ON a.twin_id = e.twin_id AND a.version = e.version
            WHERE e.height = {0}.height AND e.transaction_index = {0}.transaction_index
            AND e.operation_index = {0}.position + 1 AND a.text = a.authors
            AND a.name IN ('rule-failed', 'rule-migrated', 'rule-unrelated'))"""
"""Whether a firing is neither one part of an action on each related twin, nor a rule's notice."""
_AFFECTED: Final = """u.twin_id, u.version, u.kind, f.height, f.transaction_index, f.position,
        f.rule, f.twin_id AS source_id, f.series, f.time, f.old_json, f.withdrawn, f.json, f.reason
        FROM v_corrected_firings f"""
_SPAN: Final = "TIME(from_us) AS from_time, TIME(to_us) AS to_time, from_us, to_us"
_BEFORE_ENTRY: Final = """EXISTS (SELECT 1 FROM changes n
                WHERE n.twin_id = o.twin_id AND n.key = 'owner' AND n.version {} o.version
                AND (n.height, coalesce(n.transaction_index, 0)) <= (e.height, e.transaction_index)
                AND NOT EXISTS (SELECT 1 FROM updates u
                    WHERE u.twin_id = n.twin_id AND u.height = n.height AND u.version < n.version
                    AND u.kind IN ('TWIN_HANDED_OVER', 'CUSTODY_REPORTED')))"""
"""Whether a sale precedes the twin's first entry. A later one moved no thing by itself.

With `>=` it is the sale `o`, and with `>` the next.
"""

VIEWS: Final = {
    "samples": """twin_id, series, time_us, version, position, type,
        number, text, json, r.height FROM series_ids JOIN sample_rows r USING (series_id)
        WHERE type IS NULL OR type <> 'withdrawn'""",
    "v_properties": f"""twin_id, model, owner, section, path, type, number, text, json,
        TIME({_EFFECTIVE}) AS time, {_SOURCE}, retired AS twin_retired
        FROM properties JOIN twins USING (twin_id)""",
    "v_relationships": f"""source_id, name, target_id, TIME({_EFFECTIVE}) AS time, {_SOURCE},
        {_RETIRED.format("source_id")} AS source_retired,
        {_RETIRED.format("target_id")} AS target_retired, properties FROM relationships""",
    "v_series": """twin_id, model, owner, name, count, TIME(earliest_us) AS earliest,
        TIME(latest_us) AS latest, type, number, text, json, authors, retired AS twin_retired
        FROM series JOIN twins USING (twin_id)""",
    "v_typed_values": """twin_id, model, owner, key || field AS full_key, position, type, number,
        int64, TIME(instant_us) AS instant, instant_us, text, folded, retired AS twin_retired
        FROM typed_values JOIN twins USING (twin_id)""",
    # PostgreSQL refuses a quotient that underflows; 5e-324 is the least double.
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
    # First the samples of the firing's own transaction, then the earlier ones of a duration.
    "v_corrected_firings": f"""{_FLAGGED}
        JOIN firings f ON f.twin_id = u.twin_id AND f.height = u.height
            AND f.transaction_index = u.transaction_index AND f.position > u.operation_index
        WHERE (c.height, c.transaction_index) > (f.height, f.transaction_index)
        AND {_IS_OWN.format("f")} AND EXISTS (
            SELECT 1 FROM firings d JOIN rule_inputs p ON p.rule = d.rule AND p.version = d.version
            WHERE d.height = f.height AND d.transaction_index = f.transaction_index
            AND d.position <= f.position AND d.twin_id = f.twin_id AND {_OF_SERIES}
            AND (d.position = f.position AND NOT EXISTS (
                SELECT 1 FROM rule_versions k, updates e
                WHERE k.rule = f.rule AND k.version = f.version AND k.duration_us IS NOT NULL
                AND e.height = f.height AND e.transaction_index = f.transaction_index
                AND e.operation_index = f.position + 1 AND e.observed_at_us < c.time_us
            ) OR d.position < f.position AND EXISTS (
                SELECT 1 FROM rule_versions k, updates e, rule_inputs q, changes x
                WHERE k.rule = d.rule AND k.version = d.version AND k.kind = 'derive'
                AND e.height = d.height AND e.transaction_index = d.transaction_index
                AND e.operation_index = d.position + 1 AND q.rule = f.rule AND q.version = f.version
                AND x.twin_id = e.twin_id AND x.key = q.path AND x.version = e.version)))
        UNION ALL SELECT {_FLAGGED}
        JOIN rule_versions k ON k.duration_us > 0
        JOIN firings f ON f.twin_id = u.twin_id AND f.rule = k.rule AND f.version = k.version
            AND f.height BETWEEN u.height AND c.height
        WHERE (f.height, f.transaction_index) > (u.height, u.transaction_index)
        AND (c.height, c.transaction_index) > (f.height, f.transaction_index)
        AND {_IS_OWN.format("f")} AND EXISTS (
            SELECT 1 FROM rule_inputs p, updates e
            WHERE p.rule = f.rule AND p.version = f.version AND {_OF_SERIES}
            AND e.height = f.height AND e.transaction_index = f.transaction_index
            AND e.operation_index BETWEEN f.position + 1 AND f.position + 2 AND NOT f.failed
            AND (e.operation_index = f.position + 1 OR f.effects = 0)
            AND coalesce(e.observed_at_us, e.block_time_us) - c.time_us
                BETWEEN 0 AND k.duration_us)""",
    # First a firing's own effects, then its parts up to the rule's next firing for that twin.
    "v_affected_twins": f"""{_AFFECTED} JOIN updates u ON u.height = f.height
            AND u.transaction_index = f.transaction_index
            AND u.operation_index BETWEEN f.position + 1 AND f.position + f.effects
        UNION ALL SELECT {_AFFECTED}
        JOIN firings t ON t.twin_id = f.twin_id AND t.rule = f.rule AND t.height >= f.height
            AND (t.height, t.transaction_index, t.position)
                > (f.height, f.transaction_index, f.position)
        JOIN updates u ON u.height = t.height AND u.transaction_index = t.transaction_index
            AND u.operation_index BETWEEN t.position + 1 AND t.position + t.effects
        WHERE NOT f.failed AND t.related_id IS NOT NULL AND NOT EXISTS (
            SELECT 1 FROM firings n WHERE n.twin_id = f.twin_id AND n.rule = f.rule AND NOT n.failed
            AND n.height BETWEEN f.height AND t.height AND {_IS_OWN.format("n")}
            AND (n.height, n.transaction_index, n.position)
                BETWEEN (f.height, f.transaction_index, f.position + 1)
                AND (t.height, t.transaction_index, t.position))""",
    "v_alarms": """a.twin_id, model, owner, a.version, a.name, rule,
        TIME(coalesce(a.observed_at_us, a.block_time_us)) AS time, type, number, text, json,
        a.authors, a.height, closed, c.authors AS closed_by, TIME(c.block_time_us) AS closed_at,
        reason, retired AS twin_retired
        FROM alarms a JOIN twins t ON t.twin_id = a.twin_id
        LEFT JOIN alarm_closings c ON c.twin_id = a.twin_id AND c.version = a.closed_version""",
    # No reading ends an episode at its twin's retirement or its rule's end: that tail is left out.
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
    "v_changes": f"""twin_id, key, version, TIME(time_us) AS time, time_us, removed, type, number,
        text, json, {_SOURCE}, {_RETIRED.format("changes.twin_id")} AS twin_retired
        FROM changes""",
    "v_updates": f"""twin_id, version, kind, TIME({_EFFECTIVE}) AS time, u.authors,
        TIME(block_time_us) AS block_time, height, transaction_id, approval
        FROM updates u JOIN transactions USING (height, transaction_index)""",
    "v_transactions": """height, transaction_index, TIME(time_us) AS time, time_us, transaction_id,
        authors, outcome, code, detail FROM transactions JOIN blocks USING (height)""",
    "v_blocks": """height, TIME(time_us) AS time, time_us, hash, transactions, rejected, updates,
        samples, certified_by FROM blocks""",
    "v_identities": """identity, member, role,
        revoked OR member IN (SELECT name FROM removed_members) AS revoked,
        TIME(valid_from_us) AS valid_from, TIME(valid_until_us) AS valid_until FROM identities""",
    "v_proposals": """number, kind, status, proposer, TIME(time_us) AS time,
        TIME(expires_at_us) AS expires_at,
        (SELECT count(*) FROM votes WHERE proposal = number AND approves) AS approvals,
        (SELECT count(*) FROM votes WHERE proposal = number AND NOT approves) AS rejections
        FROM proposals JOIN blocks USING (height)""",
    "v_approvals": """number, status, asker, reason, TIME(asked_at_us) AS time,
        TIME(expires_at_us) AS expires_at, required,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND approves) AS approved,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND NOT approves) AS declined
        FROM approvals""",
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
"""Each view's query after SELECT. TIME(x) stands for the timestamp of microseconds."""
RECENT_SAMPLES: Final = (
    VIEWS["samples"].replace("WHERE ", "WHERE (")
    + f") AND time_us - {DAY_US} >= (SELECT max(from_us) FROM moved_days)"
)
"""`samples` while `moved_days` has rows. The few samples left of those days would mislead."""


def view_definition(name: str, query: str, *, sqlite: bool) -> str:
    """Returns the statement that creates a view, without its first word."""
    time = re.compile(r"TIME\(([\w.]+|coalesce\(.*?\))\)")
    columns = time.sub(lambda match: _timestamp(match[1], sqlite=sqlite), query)
    return f"VIEW {name} AS SELECT {columns}"


def replace_view(connection: Connection, name: str, query: str) -> None:
    """Gives a view another query, and keeps its grants, its options and the views on top of it."""
    if connection.dialect.name == "sqlite":
        connection.exec_driver_sql(f"DROP VIEW IF EXISTS {name}")
        connection.exec_driver_sql(f"CREATE {view_definition(name, query, sqlite=True)}")
        return
    # PostgreSQL forgets the options. Without `security_invoker`, more roles could read the view.
    options = connection.scalar(
        text("SELECT reloptions FROM pg_class WHERE oid = to_regclass(:name)"), {"name": name}
    )
    connection.exec_driver_sql(f"CREATE OR REPLACE {view_definition(name, query, sqlite=False)}")
    if options:
        connection.exec_driver_sql(f"ALTER VIEW {name} SET ({', '.join(options)})")


def _timestamp(us: str, *, sqlite: bool) -> str:
    if sqlite:  # it has no type for times, and its tools read ISO 8601
        since_year_1 = f"({us} + {-_YEAR_1_S}000000)"  # so that division rounds down
        seconds = f"{since_year_1} / 1000000 - {-_YEAR_1_S}"
        timestamp = (
            f"strftime('%Y-%m-%dT%H:%M:%S', {seconds}, 'unixepoch')"
            f" || printf('.%06dZ', {since_year_1} % 1000000)"
        )
    else:  # in two parts, because a double cannot hold every microsecond
        timestamp = f"to_timestamp({us} / 1000000) + mod({us}, 1000000) * interval '1 microsecond'"
    in_calendar = f"{us} >= {_YEAR_1_S}000000 AND {us} < {CALENDAR_END_US}"
    return f"CASE WHEN {in_calendar} THEN {timestamp} END"
