"""The tables, for SQLite and PostgreSQL alike. ``docs/sql.md`` describes them for their users.

There are three groups:

* `records` is the agreed state byte for byte, from which the state root can be recomputed.
  `record_versions` and the samples give that of each height in `version_ranges` (see `versions`).
* State tables are derived from records alone, and always show the mirror's height.
* History tables are derived from blocks. They only grow, except when a recovery cuts blocks off,
  a correction changes the value in a row of `sample_rows`, old samples move to the lake, or an
  alarm is closed.

Times are microseconds since 1970, because the ledger's times exceed every database's calendar.
Hashes and ids are lowercase hex. Code that derives a row gives a tuple in the order of the columns.
Every change here needs an entry in `migrations`.
"""

from typing import Any, Final, TypeAlias

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    Index,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    Text,
    text,
    true,
)

from twinledger.mirror.database import episode_schema

TEXT_PREFIX: Final = 64
"""The characters of a text that are indexed, and by which texts are sorted."""

WITHDRAWN: Final = "withdrawn"
"""The `type` of a withdrawn sample's row in `sample_rows`, which has no value."""

metadata: Final = MetaData()

Values: TypeAlias = tuple[Any, ...]
"""A row, or its key, in the order of the table's columns."""

_NAME: Final = Text().with_variant(Text(collation="C"), "postgresql")
"""Text that sorts by bytes in both databases."""


def _table(name: str, *columns: Column[Any] | Index) -> Table:
    return Table(name, metadata, *columns, sqlite_with_rowid=False)


def _key(name: str, kind: Any = _NAME) -> Column[Any]:
    return Column(name, kind, primary_key=True, autoincrement=False)


def _required(name: str, kind: Any = _NAME) -> Column[Any]:
    return Column(name, kind, nullable=False)


def _value() -> tuple[Column[Any], ...]:
    """Returns the columns of a value. Only `json` is always exact; the others are for queries."""
    return (
        Column("type", _NAME),
        Column("number", Double),
        Column("text", _NAME),
        Column("json", Text),
    )


def _origin(*, may_be_unknown: bool = False) -> tuple[Column[Any], ...]:
    """Returns the columns of a write's source. `authors` are separated by spaces."""
    return (
        _required("authors"),
        Column("observed_at_us", BigInteger),
        _required("block_time_us", BigInteger),
        _required("height", BigInteger),
        Column("transaction_index", Integer, nullable=may_be_unknown),
        Column("transaction_id", _NAME, nullable=may_be_unknown),
    )


def _by_text(name: str, *leading: str) -> Index:
    """Returns an index of texts. It has only their beginnings: PostgreSQL refuses long entries."""
    has_text = text("text IS NOT NULL")
    beginning = text(f"substr(text, 1, {TEXT_PREFIX})")
    return Index(
        name, *leading, beginning, "twin_id", sqlite_where=has_text, postgresql_where=has_text
    )


mirror: Final = _table(
    "mirror",
    _key("chain_id"),
    _required("schema_version", Integer),
    Column("height", BigInteger),  # of records and state tables; NULL while they are being rebuilt
    _required("history_from", BigInteger),  # from this height on, no block's body is missing
    _required("changes_complete", Boolean),  # whether each key's last change is its newest value
    _required("transaction_count", BigInteger),
    _required("update_count", BigInteger),
    _required("sample_count", BigInteger),
    Column("checkpoint", LargeBinary),  # the node's signed note for a head that `blocks` reaches
    Column("proof", LargeBinary),  # a bundle that certifies a block of `blocks`, from genesis
)

records: Final = _table("records", _key("key", LargeBinary), _required("value", LargeBinary))
record_versions: Final = _table(
    "record_versions",
    _key("key", LargeBinary),
    _key("height", BigInteger),
    Column("value", LargeBinary),  # NULL if the block deleted the record
)
version_ranges: Final = _table(
    "version_ranges", _key("first_height", BigInteger), _required("last_height", BigInteger)
)
version_summaries: Final = Table(  # its rows are too large for a table without a rowid
    "version_summaries",
    metadata,
    _key("height", BigInteger),
    *(_required(name, LargeBinary) for name in ("keys", "twins", "roots")),
    *(_required(name, BigInteger) for name in ("effort", "effort_max")),
)
version_checkpoints: Final = Table(
    "version_checkpoints",
    metadata,
    _key("height", BigInteger),
    _required("effort_max", BigInteger),
    Column("tree_from", BigInteger),  # the first height of its rows in `tree_pages`, if it has any
    Column("pending", LargeBinary),  # NULL while it has no tree
    Column("passing", LargeBinary),  # NULL while a repair makes it again
)
tree_pages: Final = _table(
    "tree_pages",
    _key("node", LargeBinary),
    _key("height", BigInteger),
    _required("whole_at", BigInteger),
    _required("slots", LargeBinary),
)
replay_failures: Final = _table(  # a row counts only while a gap between the ranges begins there
    "replay_failures", _key("height", BigInteger), _required("problem", Text)
)

# State tables.

twins: Final = _table(
    "twins",
    _key("twin_id"),
    _required("model"),
    _required("owner"),
    _required("version", BigInteger),
    _required("retired", Boolean),
    Column("successor_id", _NAME),
    Index("twins_by_model", "model", "twin_id"),
    Index("twins_by_owner", "owner", "twin_id"),
)
custody: Final = _table(  # a twin without a row is with its owner
    "custody",
    _key("twin_id"),
    _required("custodian"),
    _required("since_us", BigInteger),
    _required("entries", BigInteger),
    Column("report", _NAME),
    Index("custody_by_custodian", "custodian", "twin_id"),
)
custody_entries: Final = _table(
    "custody_entries",
    _key("twin_id"),
    _key("number", BigInteger),
    *map(_required, ("kind", "giver", "receiver")),
    _required("since_us", BigInteger),
    *(Column(name, Text) for name in ("note", "reservation")),
    Column("seen_height", BigInteger),
    Column("photo", _NAME),
    Column("photo_version", BigInteger),
    Column("container", _NAME),
    *_origin(),
    Index("custody_entries_by_receiver", "receiver", "twin_id"),
    Index("custody_entries_by_height", "height", "transaction_index"),
)
properties: Final = _table(
    "properties",
    _key("twin_id"),
    _key("section"),
    _key("path"),
    *_value(),
    *_origin(),
    Index("properties_by_number", "path", "section", "number", "twin_id"),
    _by_text("properties_by_text", "path", "section"),
)
relationships: Final = _table(
    "relationships",
    _key("source_id"),
    _key("name"),
    _key("target_id"),
    *_origin(),
    Column("properties", Text),  # JSON; NULL if it has none
    Index("relationships_by_target", "target_id", "name", "source_id"),
)
series: Final = _table(
    "series",
    _key("twin_id"),
    _key("name"),
    _required("count", BigInteger),
    _required("earliest_us", BigInteger),
    _required("latest_us", BigInteger),
    *_value(),
    *_origin(),
    Index("series_by_number", "name", "number", "twin_id"),
    _by_text("series_by_text", "name"),
)
typed_values: Final = _table(
    "typed_values",
    _key("twin_id"),
    _key("key"),  # reported/PATH, desired/PATH or telemetry/SERIES
    _key("field"),
    _key("position", Integer),
    _required("sort_key"),
    _required("type"),
    Column("number", Double),
    Column("int64", BigInteger),
    Column("instant_us", BigInteger),
    Column("text", _NAME),
    Column("folded", _NAME),
    Index("typed_values_in_order", "key", "field", "sort_key", "twin_id"),
)
# Only the records of private values and files. Nothing of their bytes may be in any table.
contents: Final = _table(
    "contents",
    _key("twin_id"),
    _key("path"),
    _required("version", BigInteger),
    _required("commitment"),
    _required("readers", Text),
    _required("provider"),
    _required("erased", Boolean),
    *_origin(),
    Index("contents_by_path", "path"),
)
content_holders: Final = _table(
    "content_holders",
    _key("twin_id"),
    _key("path"),
    _key("member"),
    _required("since", BigInteger),
    _required("asked", BigInteger),
)
totals: Final = _table(
    "totals",
    _key("twin_id"),
    _key("series"),
    _key("period"),  # hour, day or month
    _key("from_us", BigInteger),
    _required("count", BigInteger),
    _required("numbers", BigInteger),
    Column("min", Double),
    Column("max", Double),
    _required("sum", Double),
    Column("corrections", BigInteger, nullable=False, server_default="0"),
)
corrections: Final = _table(  # one row for each changed sample
    "corrections",
    _key("twin_id"),
    _key("series"),
    _key("hour_us", BigInteger),
    _key("revision", BigInteger),  # counts the hour's corrections from 1
    _key("position", Integer),  # among the correction's changes
    _required("time_us", BigInteger),
    Column("old_number", Double),
    _required("old_json", Text),
    _required("withdrawn", Boolean),
    *_value(),  # the new one
    _required("reason", Text),
    _required("version", BigInteger),
    *_origin(),
    Index("corrections_by_time", "twin_id", "series", "time_us", "height"),
    # Unless it is unique, SQLite prefers to read all of a twin's rows for each lookup.
    Index("corrections_by_version", "twin_id", "version", "position", unique=True),
    Index("corrections_by_height", "height", "transaction_index", "twin_id", "version", "position"),
)
rules: Final = _table(
    "rules",
    _key("twin_id"),
    _key("subject"),
    _key("path"),
    _key("effect"),  # grant or revoke
    _required("reads", Boolean),
    _required("permissions"),
    Column("expires_at_us", BigInteger),
    Index("rules_by_subject", "subject", "twin_id"),
)
sign_offs: Final = _table(
    "sign_offs",
    _key("twin_id"),
    _key("path"),
    _required("administers", Boolean),
    _required("permissions"),
    _required("required", Integer),
    _required("parties"),
    Column("expires_at_us", BigInteger),
)
fleet_rules: Final = _table(
    "fleet_rules",
    _key("owner"),
    _key("subject"),
    _key("family"),  # a model's id without its version, or a free label
    _key("path"),
    _key("effect"),
    _required("reads", Boolean),
    _required("permissions"),
    Column("expires_at_us", BigInteger),
    Index("fleet_rules_by_subject", "subject"),
)
model_families: Final = _table(
    "model_families",
    _key("model_id"),
    _key("family"),  # the model itself or one that it extends, without a version
    Index("model_families_by_family", "family", "model_id"),
)
models: Final = _table(
    "models",
    _key("model_id"),
    _required("name", Text),
    _required("extends"),
    _required("json", Text),
    *_origin(),
)
# Rules that act on twins. The table `rules` has access rules.
twin_rules: Final = _table(
    "twin_rules", _key("rule"), _required("latest", BigInteger), _required("withdrawn", BigInteger)
)
rule_versions: Final = _table(
    "rule_versions",
    _key("rule"),
    _key("version", BigInteger),
    _required("kind"),
    _required("scope"),
    _required("text", Text),
    Column("offered_to", Text),  # names between spaces; null if every member may accept it
    *_origin(),
    # NULL in the first edition.
    Column("follows", Boolean),
    Column("parties", _NAME),
    Column("duration_us", BigInteger),  # only of a `when`
)
rule_inputs: Final = _table(
    "rule_inputs",
    _key("rule"),
    _key("version", BigInteger),
    _key("path"),  # the twin's own, related/NAME/PATH, or relationship/NAME for `on each`
    Column("relationship", _NAME),  # the NAME of those two
)
followed_rules: Final = _table(
    "followed_rules",
    _key("twin_id"),
    _key("rule"),
    _required("version", BigInteger),
    Index("followed_rules_by_rule", "rule", "version", "twin_id"),
)
rule_runs: Final = _table(
    "rule_runs",
    _key("twin_id"),
    _key("rule"),
    _required("since_us", BigInteger),
    _required("until_us", BigInteger),
    Column("acted_us", BigInteger),
)
fan_outs: Final = _table(
    "fan_outs",
    _key("twin_id"),
    _key("rule"),
    *(_required(name, BigInteger) for name in ("version", "time_us", "total", "done", "failed")),
    _required("finished", Boolean),
)
rule_acceptances: Final = _table(
    "rule_acceptances", _key("rule"), _key("member"), _required("version", BigInteger), *_origin()
)
members: Final = _table("members", _key("name"), _required("admins"), _required("json", Text))
removed_members: Final = _table("removed_members", _key("name"), _required("height", BigInteger))
nodes: Final = _table(
    "nodes",
    _key("node_id"),
    _required("member"),
    _required("peer_address"),
    _required("client_address"),
    _required("voter", Boolean),
    _required("disqualified", Boolean),
    _required("leaving", Boolean),
)
identities: Final = _table(
    "identities",
    _key("identity"),
    _required("member"),
    _required("role"),
    _required("revoked", Boolean),  # by itself: see also `removed_members`
    _required("public_key"),
    Column("valid_from_us", BigInteger),
    Column("valid_until_us", BigInteger),
)
proposals: Final = _table(
    "proposals",
    _key("number", BigInteger),
    _required("status"),
    _required("kind"),
    _required("proposer"),
    _required("height", BigInteger),
    _required("expires_at_us", BigInteger),
    Column("decided_height", BigInteger),
    _required("json", Text),
)
votes: Final = _table(
    "votes", _key("proposal", BigInteger), _key("member"), _required("approves", Boolean)
)
approvals: Final = _table(
    "approvals",
    _key("number", BigInteger),
    _required("status"),
    _required("asker"),
    _required("reason", Text),
    _required("required", Integer),
    _required("hash"),
    _required("operations", Text),  # JSON
    _required("asked_at_us", BigInteger),
    _required("expires_at_us", BigInteger),
    _required("height", BigInteger),
    _required("transaction_id"),
    Column("closed_by", _NAME),
    Column("closed_height", BigInteger),
    Column("closed_reason", Text),
    Index("approvals_by_status", "status", "number"),
)
approval_seats: Final = _table(
    "approval_seats",
    _key("approval", BigInteger),
    _key("party"),
    # The newest answer for the party; NULL until there is one.
    Column("identity", _NAME),
    Column("approves", Boolean),
    Column("reason", Text),
    Column("block_time_us", BigInteger),
    Column("height", BigInteger),
    Column("transaction_id", _NAME),
)
approval_twins: Final = _table(
    "approval_twins",
    _key("approval", BigInteger),
    _key("twin_id"),
    Column("new_owner", _NAME),
    Index("approval_twins_by_twin", "twin_id", "approval"),
)
approval_hand_overs: Final = _table(
    "approval_hand_overs",
    _key("approval", BigInteger),
    _key("position", Integer),  # among its operations
    *map(_required, ("twin_id", "giver", "receiver")),
    Column("container", _NAME),  # a part with one is not in `approval_twins`
    Index("approval_hand_overs_by_twin", "twin_id", "approval"),
)
twin_counts: Final = _table(
    "twin_counts",
    _key("model"),
    _key("owner"),
    _key("retired", Boolean),
    _required("count", BigInteger),
)

# History tables.

blocks: Final = _table(
    "blocks",
    _key("height", BigInteger),
    _required("time_us", BigInteger),
    _required("hash"),
    # The four counts are NULL if the node had pruned the body.
    Column("transactions", Integer),
    Column("rejected", Integer),  # transactions without effect
    Column("updates", Integer),
    Column("samples", Integer),
    _required("certified_by"),  # the members that signed a head above it, separated by spaces
    _required("header", LargeBinary),
    Index("blocks_by_time", "time_us"),
)
transactions: Final = Table(
    "transactions",
    metadata,
    _key("height", BigInteger),
    _key("transaction_index", Integer),
    Column("transaction_id", _NAME),  # NULL if it was not consumed; it has no authors then
    _required("authors"),
    _required("outcome"),
    _required("signed", LargeBinary),
    _required("receipt", LargeBinary),
    # Why it had no effect: the node's word, which no hash covers.
    Column("code", _NAME),
    Column("failed_operation", BigInteger),
    Column("detail", Text),
    Index("transactions_by_id", "transaction_id"),
)
updates: Final = _table(
    "updates",
    _key("twin_id"),
    _key("version", BigInteger),
    _required("kind"),
    _required("height", BigInteger),
    _required("transaction_index", Integer),
    _required("operation_index", Integer),
    _required("authors"),
    Column("observed_at_us", BigInteger),
    _required("block_time_us", BigInteger),
    Column("content_path", _NAME),
    Column("approval", BigInteger),
    Index("updates_by_height", "height", "transaction_index", "operation_index"),
)
_IS_PUT: Final = updates.c.content_path.is_not(None)
Index(
    "puts_by_path",
    updates.c.twin_id,
    updates.c.content_path,
    updates.c.version,
    sqlite_where=_IS_PUT,
    postgresql_where=_IS_PUT,
)
_IS_EVENT: Final = updates.c.kind == "EVENT_RAISED"
Index(
    "events_by_twin",
    updates.c.twin_id,
    updates.c.version,
    sqlite_where=_IS_EVENT,
    postgresql_where=_IS_EVENT,
)
changes: Final = _table(
    # Every value that a twin's part has had. The last row of a key equals the state tables.
    "changes",
    _key("twin_id"),
    # reported/PATH, desired/PATH, relationship/NAME/TARGET, model, owner, retired or successor
    _key("key"),
    _key("version", BigInteger),
    _required("removed", Boolean),
    *_value(),
    _required("time_us", BigInteger),  # the device's time if it was stated, else the block's
    *_origin(may_be_unknown=True),
    Column("copied_at_height", BigInteger),  # if it comes from a record, not from an operation
    Index("changes_by_time", "twin_id", "key", "time_us", "version"),
)
# For graphs of the past. An index is used only if a query spells its condition the same way.
Index(
    "changes_removed",
    changes.c.key,
    sqlite_where=changes.c.removed == true(),
    postgresql_where=changes.c.removed,
)
series_ids: Final = _table(
    "series_ids",
    _key("twin_id"),
    _key("series"),
    _required("series_id", BigInteger),  # another mirror may give the series another one
    _required("height", BigInteger),  # of its first row in `sample_rows`
    Index("series_ids_by_id", "series_id", unique=True),
)


def _sample() -> tuple[Column[Any], ...]:
    """Returns the columns of a sample after those of its series."""
    return (
        _key("time_us", BigInteger),
        _key("version", BigInteger),  # the update that recorded it
        _key("position", Integer),  # among that update's samples
        *_value(),  # a double has only `number`, which is exact
        _required("height", BigInteger),
    )


sample_rows: Final = _table("sample_rows", _key("series_id", BigInteger), *_sample())
samples: Final = Table("samples", MetaData(), _key("twin_id"), _key("series"), *_sample())
"""The view that joins the two. PostgreSQL sorts what it reads from it, so to read a series in order
of time, ask `sample_rows`."""
replaced_samples: Final = _table(  # the rows that `sample_rows` had before corrections
    "replaced_samples",
    _key("series_id", BigInteger),
    *_sample()[:3],
    _key("corrected_version", BigInteger),
    *_sample()[3:],
    # The update that wrote this value: the recording, or an earlier correction.
    _required("since_version", BigInteger),
    _required("since_height", BigInteger),
    _required("corrected_height", BigInteger),
    _required("corrected_position", Integer),  # as in `corrections`
    Index("replaced_samples_by_writer", "series_id", "since_version"),
)
firings: Final = _table(
    "firings",
    _key("height", BigInteger),
    _key("transaction_index", Integer),
    _key("position", Integer),  # among the receipt's events; its effects follow
    _required("rule"),
    _required("version", BigInteger),
    _required("twin_id"),
    _required("failed", Boolean),
    _required("effects", Integer),
    _required("block_time_us", BigInteger),
    # Why it failed: the node's word, which no hash covers.
    Column("code", _NAME),
    Column("detail", Text),
    Column("related_id", _NAME),  # if it is one part of an action on each related twin
    Index("firings_by_rule", "rule", "height", "transaction_index", "position"),
    Index("firings_by_twin", "twin_id", "height", "transaction_index", "position"),
)
_IS_NO_PART: Final = firings.c.related_id.is_(None)
Index(
    "firings_without_parts",
    *(firings.c[name] for name in ("twin_id", "rule", "height", "transaction_index", "position")),
    sqlite_where=_IS_NO_PART,
    postgresql_where=_IS_NO_PART,
)
alarms: Final = _table(  # one row for each raised event
    "alarms",
    _key("twin_id"),
    _key("version", BigInteger),
    _required("name"),
    _required("rule"),  # empty if no rule raised it
    *_value(),
    *_origin(),
    _required("closed", Boolean),
    Column("closed_version", BigInteger),
    Index("alarms_by_group", "twin_id", "name", "closed", "rule", "height", "version"),
)
alarm_closings: Final = _table(
    "alarm_closings",
    _key("twin_id"),
    _key("version", BigInteger),
    _required("name"),
    _required("through_version", BigInteger),
    _required("reason", Text),
    *_origin(),
)
alarm_counts: Final = _table(
    "alarm_counts",
    *(_key("twin_id"), _key("name"), _key("closed", Boolean), _key("rule")),
    _required("count", BigInteger),
    _required("version", BigInteger),  # of the newest
    _required("height", BigInteger),
    Index("alarm_counts_by_height", "closed", "height", "twin_id", "version"),
)
approval_attempts: Final = _table(
    "approval_attempts",
    _key("height", BigInteger),
    _key("transaction_index", Integer),
    _key("position", Integer),  # among the receipt's events; its effects follow
    _required("approval", BigInteger),
    _required("executed", Boolean),
    _required("block_time_us", BigInteger),
    # Why it was deferred: the node's word, which no hash covers.
    Column("code", _NAME),
    Column("detail", Text),
    Index("approval_attempts_by_approval", "approval", "height", "transaction_index"),
)
subtrees: Final = _table(  # for tiles: the history tree's hash over 256**level headers
    "subtrees",
    _key("level", Integer),
    _key("number", BigInteger),
    _required("hash", LargeBinary),
    _required("height", BigInteger),  # of the last of those headers
)

# The Iceberg tables' index (see `lake_index`), and their catalogue as other engines expect it.

lake: Final = _table(
    "lake",
    *(_key("lake_id"), _required("location", Text)),
    *(_required(name, BigInteger) for name in ("revision", "public_height", "private_height")),
    _required("keeps_versions", Boolean),
)
_RANGES: Final = [f"{end}_{name}" for name in ("slot", "us", "height") for end in ("first", "last")]
lake_files: Final = _table(
    "lake_files",
    *(_key("table_name"), _key("day", BigInteger), _key("digest")),
    *(_required(name, BigInteger) for name in ("size", "row_count")),
    _required("parts", LargeBinary),
    *(_required(name, BigInteger) for name in _RANGES),
    *(*map(_required, ("first_twin", "last_twin", "run")), _required("position", Integer)),
    *(_required(name, BigInteger) for name in ("height", "revision")),
    _required("damaged", Boolean),
)
iceberg_tables: Final = _table(
    "iceberg_tables",
    *map(_key, ("catalog_name", "table_namespace", "table_name")),
    *(Column(name, Text) for name in ("metadata_location", "previous_metadata_location")),
    Column("iceberg_type", _NAME),
)
iceberg_namespace_properties: Final = _table(
    "iceberg_namespace_properties",
    *map(_key, ("catalog_name", "namespace", "property_key")),
    _required("property_value", Text),
)

# The samples that have left `sample_rows` for the lake (see `stretches`).

moved_days: Final = _table(
    "moved_days",
    _key("from_us", BigInteger),
    _required("height", BigInteger),  # of the newest file that was examined
    _required("last_height", BigInteger),  # no stretch of the day goes beyond it
    _required("samples", BigInteger),
)
moved_stretches: Final = _table(
    "moved_stretches",
    *(
        _key("series_id", BigInteger),
        _key("first_us", BigInteger),
        _required("last_us", BigInteger),
    ),
    *(_required(name, BigInteger) for name in ("first_version", "last_version")),
    *(_required(name, BigInteger) for name in ("first_height", "last_height", "samples")),
    Column("type", _NAME),  # NULL for numbers
)

EPISODE_TABLES: Final = tuple(table.to_metadata(metadata) for table in episode_schema.TABLES)
STATE_TABLES: Final = (
    *(twins, properties, relationships, series, typed_values, totals, rules, models, members),
    *(removed_members, nodes, identities, proposals, votes, twin_counts),
    *(twin_rules, rule_versions, rule_inputs, rule_acceptances, contents, content_holders),
    *(sign_offs, fleet_rules, model_families, approvals, approval_seats, approval_twins),
    *(corrections, followed_rules, rule_runs, fan_outs),
    *(custody, custody_entries, approval_hand_overs),
)
HISTORY_TABLES: Final = (
    *(blocks, transactions, updates, changes),
    *(series_ids, sample_rows, replaced_samples, firings, subtrees),
    *(approval_attempts, alarms, alarm_closings, alarm_counts),
)
VERSION_TABLES: Final = (record_versions, version_summaries, version_checkpoints, tree_pages)
ADDED_IN: Final = {
    **dict.fromkeys((series_ids, sample_rows, typed_values), 10),
    **dict.fromkeys((sign_offs, fleet_rules, model_families), 10),
    **dict.fromkeys((approvals, approval_seats, approval_twins, approval_attempts), 10),
    **dict.fromkeys((corrections, replaced_samples), 10),
    **dict.fromkeys(
        (alarms, alarm_closings, alarm_counts, followed_rules, rule_runs, fan_outs), 10
    ),
    **dict.fromkeys((record_versions, version_ranges, replay_failures), 10),
    **dict.fromkeys((version_summaries, version_checkpoints, tree_pages), 15),
    **dict.fromkeys((lake, lake_files, iceberg_tables, iceberg_namespace_properties), 15),
    **dict.fromkeys((moved_days, moved_stretches), 15),
    **dict.fromkeys(EPISODE_TABLES, 15),
    **dict.fromkeys((custody, custody_entries, approval_hand_overs), 15),
}
"""The first released version of each table that a database of release 1.0.0 lacks."""
NULL_BEFORE: Final = {
    **dict.fromkeys((relationships.c.properties, updates.c.approval, totals.c.corrections), 10),
    **dict.fromkeys((firings.c.related_id, rule_inputs.c.relationship), 10),
    **{rule_versions.c[name]: 10 for name in ("follows", "parties", "duration_us")},
}
"""The first released version of each later column. In rows of protocol 1 it is NULL or 0."""


def is_in_version(table: Table, version: int) -> bool:
    """Returns whether a database of schema `version` has a table."""
    return ADDED_IN.get(table, 0) <= version
