"""The tables, columns, indexes and views that version 10 has beyond version 5, as SQL.

`to_10` applies them. Tables and columns are written as `statements.create` takes them.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

from typing import Final

_ORIGIN: Final = """authors {name} NOT NULL, observed_at_us BIGINT, block_time_us BIGINT NOT NULL,
    height BIGINT NOT NULL, transaction_index INTEGER NOT NULL, transaction_id {name} NOT NULL"""
SERIES_TABLES: Final = {
    "series_ids": """twin_id {name} NOT NULL, series {name} NOT NULL, series_id BIGINT NOT NULL,
        height BIGINT NOT NULL, PRIMARY KEY (twin_id, series)""",
    "sample_rows": """series_id BIGINT NOT NULL, time_us BIGINT NOT NULL,
        version BIGINT NOT NULL, position INTEGER NOT NULL, type {name}, number {double},
        text {name}, json TEXT, height BIGINT NOT NULL,
        PRIMARY KEY (series_id, time_us, version, position)""",
}
"""They replace the table `samples`, and go into its tablespace."""
HISTORY_TABLES: Final = {
    "record_versions": """"key" {bytes} NOT NULL, height BIGINT NOT NULL, value {bytes},
        PRIMARY KEY ("key", height)""",
    "version_ranges": """first_height BIGINT NOT NULL, last_height BIGINT NOT NULL,
        PRIMARY KEY (first_height)""",
    "replay_failures": "height BIGINT NOT NULL, problem TEXT NOT NULL, PRIMARY KEY (height)",
}
"""They go into the tablespace of `transactions`."""
TABLES: Final = {
    "typed_values": """twin_id {name} NOT NULL, "key" {name} NOT NULL, field {name} NOT NULL,
        position INTEGER NOT NULL, sort_key {name} NOT NULL, type {name} NOT NULL, number {double},
        int64 BIGINT, instant_us BIGINT, text {name}, folded {name},
        PRIMARY KEY (twin_id, "key", field, position)""",
    "sign_offs": """twin_id {name} NOT NULL, path {name} NOT NULL, administers BOOLEAN NOT NULL,
        permissions {name} NOT NULL, required INTEGER NOT NULL, parties {name} NOT NULL,
        expires_at_us BIGINT, PRIMARY KEY (twin_id, path)""",
    "fleet_rules": """owner {name} NOT NULL, subject {name} NOT NULL, family {name} NOT NULL,
        path {name} NOT NULL, effect {name} NOT NULL, reads BOOLEAN NOT NULL,
        permissions {name} NOT NULL, expires_at_us BIGINT,
        PRIMARY KEY (owner, subject, family, path, effect)""",
    "model_families": """model_id {name} NOT NULL, family {name} NOT NULL,
        PRIMARY KEY (model_id, family)""",
    "approvals": """number BIGINT NOT NULL, status {name} NOT NULL, asker {name} NOT NULL,
        reason TEXT NOT NULL, required INTEGER NOT NULL, hash {name} NOT NULL,
        operations TEXT NOT NULL, asked_at_us BIGINT NOT NULL, expires_at_us BIGINT NOT NULL,
        height BIGINT NOT NULL, transaction_id {name} NOT NULL, closed_by {name},
        closed_height BIGINT, closed_reason TEXT, PRIMARY KEY (number)""",
    "approval_seats": """approval BIGINT NOT NULL, party {name} NOT NULL, identity {name},
        approves BOOLEAN, reason TEXT, block_time_us BIGINT, height BIGINT, transaction_id {name},
        PRIMARY KEY (approval, party)""",
    "approval_twins": """approval BIGINT NOT NULL, twin_id {name} NOT NULL, new_owner {name},
        PRIMARY KEY (approval, twin_id)""",
    "approval_attempts": """height BIGINT NOT NULL, transaction_index INTEGER NOT NULL,
        position INTEGER NOT NULL, approval BIGINT NOT NULL, executed BOOLEAN NOT NULL,
        block_time_us BIGINT NOT NULL, code {name}, detail TEXT,
        PRIMARY KEY (height, transaction_index, position)""",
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
    "alarms": f"""twin_id {{name}} NOT NULL, version BIGINT NOT NULL, name {{name}} NOT NULL,
        rule {{name}} NOT NULL, type {{name}}, number {{double}}, text {{name}}, json TEXT,
        {_ORIGIN}, closed BOOLEAN NOT NULL, closed_version BIGINT,
        PRIMARY KEY (twin_id, version)""",
    "alarm_closings": f"""twin_id {{name}} NOT NULL, version BIGINT NOT NULL,
        name {{name}} NOT NULL, through_version BIGINT NOT NULL, reason TEXT NOT NULL, {_ORIGIN},
        PRIMARY KEY (twin_id, version)""",
    "alarm_counts": """twin_id {name} NOT NULL, name {name} NOT NULL, closed BOOLEAN NOT NULL,
        rule {name} NOT NULL, count BIGINT NOT NULL, version BIGINT NOT NULL,
        height BIGINT NOT NULL, PRIMARY KEY (twin_id, name, closed, rule)""",
    "followed_rules": """twin_id {name} NOT NULL, rule {name} NOT NULL, version BIGINT NOT NULL,
        PRIMARY KEY (twin_id, rule)""",
    "rule_runs": """twin_id {name} NOT NULL, rule {name} NOT NULL, since_us BIGINT NOT NULL,
        until_us BIGINT NOT NULL, acted_us BIGINT, PRIMARY KEY (twin_id, rule)""",
    "fan_outs": """twin_id {name} NOT NULL, rule {name} NOT NULL, version BIGINT NOT NULL,
        time_us BIGINT NOT NULL, total BIGINT NOT NULL, done BIGINT NOT NULL,
        failed BIGINT NOT NULL, finished BOOLEAN NOT NULL, PRIMARY KEY (twin_id, rule)""",
}
COLUMNS: Final = (
    ("updates", "approval BIGINT"),
    ("relationships", "properties TEXT"),
    # Both databases keep a constant default in the catalogue, and leave the rows alone.
    ("totals", "corrections BIGINT DEFAULT '0' NOT NULL"),
    ("firings", "related_id {name}"),
    ("rule_inputs", "relationship {name}"),
    ("rule_versions", "follows BOOLEAN"),
    ("rule_versions", "parties {name}"),
    ("rule_versions", "duration_us BIGINT"),
)
INDEXES: Final = {
    "contents_by_path": "contents (path)",
    "typed_values_in_order": 'typed_values ("key", field, sort_key, twin_id)',
    "fleet_rules_by_subject": "fleet_rules (subject)",
    "model_families_by_family": "model_families (family, model_id)",
    "approvals_by_status": "approvals (status, number)",
    "approval_twins_by_twin": "approval_twins (twin_id, approval)",
    "approval_attempts_by_approval": "approval_attempts (approval, height, transaction_index)",
    "corrections_by_time": "corrections (twin_id, series, time_us, height)",
    "corrections_by_height": "corrections (height, transaction_index, twin_id, version, position)",
    "replaced_samples_by_writer": "replaced_samples (series_id, since_version)",
    "alarms_by_group": "alarms (twin_id, name, closed, rule, height, version)",
    "alarm_counts_by_height": "alarm_counts (closed, height, twin_id, version)",
    "followed_rules_by_rule": "followed_rules (rule, version, twin_id)",
    "firings_without_parts": "firings (twin_id, rule, height, transaction_index, position)"
    " WHERE related_id IS NULL",
}
UNIQUE_INDEXES: Final = {"corrections_by_version": "corrections (twin_id, version, position)"}

_TIME: Final = "TIME(coalesce(observed_at_us, block_time_us)) AS time"
_SOURCE: Final = "authors, TIME(block_time_us) AS block_time, height, transaction_id"
_RETIRED: Final = "(SELECT retired FROM twins WHERE twins.twin_id = {})"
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
SAMPLES_VIEW: Final = """twin_id, series, time_us, version, position, type,
        number, text, json, r.height FROM series_ids JOIN sample_rows r USING (series_id)
        WHERE type IS NULL OR type <> 'withdrawn'"""
VIEWS: Final = {
    "v_properties": f"""twin_id, model, owner, section, path, type, number, text, json,
        {_TIME}, {_SOURCE}, retired AS twin_retired
        FROM properties JOIN twins USING (twin_id)""",
    "v_series": """twin_id, model, owner, name, count, TIME(earliest_us) AS earliest,
        TIME(latest_us) AS latest, type, number, text, json, authors, retired AS twin_retired
        FROM series JOIN twins USING (twin_id)""",
    "v_changes": f"""twin_id, key, version, TIME(time_us) AS time, time_us, removed, type, number,
        text, json, {_SOURCE}, {_RETIRED.format("changes.twin_id")} AS twin_retired
        FROM changes""",
    "v_typed_values": """twin_id, model, owner, key || field AS full_key, position, type, number,
        int64, TIME(instant_us) AS instant, instant_us, text, folded, retired AS twin_retired
        FROM typed_values JOIN twins USING (twin_id)""",
    "v_approvals": """number, status, asker, reason, TIME(asked_at_us) AS time,
        TIME(expires_at_us) AS expires_at, required,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND approves) AS approved,
        (SELECT count(*) FROM approval_seats WHERE approval = number AND NOT approves) AS declined
        FROM approvals""",
    "v_updates": f"""twin_id, version, kind, {_TIME}, u.authors,
        TIME(block_time_us) AS block_time, height, transaction_id, approval
        FROM updates u JOIN transactions USING (height, transaction_index)""",
    "v_relationships": f"""source_id, name, target_id, {_TIME}, {_SOURCE},
        {_RETIRED.format("source_id")} AS source_retired,
        {_RETIRED.format("target_id")} AS target_retired, properties FROM relationships""",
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
}
"""The new views and the changed ones, each after those that it reads."""

SOURCES: Final = {
    "typed_values": ("properties", "series", "twins"),
    "v_typed_values": ("properties", "series", "twins"),
    "sign_offs": ("rules",),
    "fleet_rules": ("rules",),
    "model_families": ("models",),
    "approvals": ("transactions",),
    "approval_seats": ("transactions",),
    "approval_twins": ("transactions",),
    "approval_attempts": ("transactions",),
    "v_approvals": ("transactions",),
    "corrections": ("sample_rows", "series_ids"),
    "replaced_samples": ("sample_rows",),
    "v_corrections": ("corrections", "twins"),
    "v_corrected_firings": ("corrections", "firings", "updates"),
    "v_affected_twins": ("v_corrected_firings",),
    **dict.fromkeys(("alarms", "alarm_closings", "alarm_counts"), ("transactions",)),
    **dict.fromkeys(("followed_rules", "rule_runs", "fan_outs"), ("firings",)),
    "v_alarms": ("alarms", "twins"),
    "record_versions": ("records", "transactions"),
    "version_ranges": ("blocks",),
    "replay_failures": ("blocks",),
}
"""A role may read a new table or view if it may read all of these."""
