"""Version 9: alarms, and the tables, columns and views for the second edition of rules.

A mirror of version 8 stops at the first such rule and at the first closing. So only the events
that it holds need rows, and all of them are open.
"""
# ruff: noqa: S608 - only constants of this module become part of a statement

import logging
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

from google.protobuf.message import DecodeError
from sqlalchemy import Connection, Row, text

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.database.deriving.history_rows import alarms_in
from twinledger.mirror.database.migrations import additions, filling
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.views import replace_view
from twinledger.system.files.migration import Progress

_EVENTS_AT_ONCE: Final = 2_000
_ORIGIN: Final = """authors {name} NOT NULL, observed_at_us BIGINT, block_time_us BIGINT NOT NULL,
    height BIGINT NOT NULL, transaction_index INTEGER NOT NULL, transaction_id {name} NOT NULL"""
_TABLES: Final = {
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
_COLUMNS: Final = (
    *("firings ADD COLUMN related_id {name}", "rule_inputs ADD COLUMN relationship {name}"),
    *("rule_versions ADD COLUMN follows BOOLEAN", "rule_versions ADD COLUMN parties {name}"),
    "rule_versions ADD COLUMN duration_us BIGINT",
)
_INDEXES: Final = {
    "alarms_by_group": "alarms (twin_id, name, closed, rule, height, version)",
    "alarm_counts_by_height": "alarm_counts (closed, height, twin_id, version)",
    "followed_rules_by_rule": "followed_rules (rule, version, twin_id)",
    "firings_without_parts": "firings (twin_id, rule, height, transaction_index, position)"
    " WHERE related_id IS NULL",
}
_SOURCES: Final = {
    **dict.fromkeys(("alarms", "alarm_closings", "alarm_counts"), ("transactions",)),
    **dict.fromkeys(("followed_rules", "rule_runs", "fan_outs"), ("firings",)),
    "v_alarms": ("alarms", "twins"),
}
"""A role may read a new table or view if it may read all of these."""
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
_VIEWS: Final = {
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
_EVENTS: Final = """SELECT height, transaction_index, block_time_us FROM updates
    WHERE kind = 'EVENT_RAISED' AND (height, transaction_index) > (:height, :index)
    AND height >= :height ORDER BY height, transaction_index LIMIT :count"""
_TRANSACTION: Final = """SELECT signed, receipt FROM transactions
    WHERE height = :height AND transaction_index = :index"""
_COUNTS: Final = """INSERT INTO alarm_counts
    SELECT twin_id, name, closed, rule, count(*), max(version), max(height) FROM alarms
    GROUP BY twin_id, name, closed, rule"""

_logger = logging.getLogger(__name__)


def migrate(connection: Connection, progress: Progress) -> None:
    """Adds them, or raises DATABASE_MIGRATION_BLOCKED."""
    additions.require_unused(connection, *_SOURCES, *_INDEXES)
    with additions.requiring_valid_views(connection):
        additions.create_tables(connection, _TABLES)
        for column in _COLUMNS:
            additions.create(connection, f"ALTER TABLE {column}")
        for name, query in _VIEWS.items():
            replace_view(connection, name, query)
    _list_events(connection, progress)
    additions.create_indexes(connection, _INDEXES)
    additions.run(connection, _COUNTS)
    additions.inherit_rights(connection, _SOURCES)


def _list_events(connection: Connection, progress: Progress) -> None:
    total = connection.scalar(text("SELECT count(*) FROM updates WHERE kind = 'EVENT_RAISED'"))
    bounds, done = {"height": 0, "index": -1, "count": _EVENTS_AT_ONCE}, 0
    while done < total and (events := connection.execute(text(_EVENTS), bounds).all()):
        by_transaction = groupby(events, attrgetter("height", "transaction_index"))
        rows = [row for _, each in by_transaction for row in _alarms(connection, next(each))]
        filling.insert(connection, "alarms", rows)
        bounds |= {"height": events[-1].height, "index": events[-1].transaction_index}
        done += len(rows)
        progress(done, total)


def _alarms(connection: Connection, event: Row[Any]) -> list[Values]:
    """Returns the rows of all events in the transaction of one."""
    position = {"height": event.height, "index": event.transaction_index}
    try:
        ((signed, receipt),) = connection.execute(text(_TRANSACTION), position).all()
        return alarms_in(signed, receipt, (event.block_time_us, *position.values()))
    except LedgerError, DecodeError, ValueError, TypeError:  # the repair needs its migration
        _logger.warning("block %d is damaged: repair it (docs/operations/mirror.md)", event.height)
        return []
