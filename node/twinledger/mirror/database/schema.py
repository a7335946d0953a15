"""The tables, for SQLite and PostgreSQL alike. ``docs/sql.md`` describes them for their users.

There are three groups:

* `records` is the agreed state byte for byte, from which the state root can be recomputed.
* State tables are derived from records alone, and always show the mirror's height.
* History tables are derived from blocks. They only grow, except when a recovery cuts blocks off.

Times are microseconds since 1970, because the ledger's times exceed every database's calendar.
Hashes and ids are lowercase hex.
"""

from typing import Any, Final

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
)

VERSION: Final = 1
"""Raise it with every change of the tables."""

metadata: Final = MetaData()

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


def _origin() -> tuple[Column[Any], ...]:
    """Returns the columns of a write's source. `authors` are separated by spaces."""
    return (
        _required("authors"),
        Column("observed_at_us", BigInteger),
        _required("block_time_us", BigInteger),
        _required("height", BigInteger),
        _required("transaction_index", Integer),
        _required("transaction_id"),
    )


mirror: Final = _table(
    "mirror",
    _key("chain_id"),
    _required("schema_version", Integer),
    Column("height", BigInteger),  # of records and state tables; NULL while they are being rebuilt
    Column("history_from", BigInteger),  # from this height on, no block's body is missing
    Column("checkpoint", LargeBinary),  # the node's signed note for a head that `blocks` reaches
)

records: Final = _table("records", _key("key", LargeBinary), _required("value", LargeBinary))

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
properties: Final = _table(
    "properties",
    _key("twin_id"),
    _key("section"),
    _key("path"),
    *_value(),
    *_origin(),
    Index("properties_by_number", "path", "section", "number", "twin_id"),
)
relationships: Final = _table(
    "relationships",
    _key("source_id"),
    _key("name"),
    _key("target_id"),
    *_origin(),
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
)
models: Final = _table("models", _key("model_id"), _required("name", Text), _required("json", Text))
members: Final = _table("members", _key("name"), _required("json", Text))
identities: Final = _table(
    "identities",
    _key("identity"),
    _required("member"),
    _required("role"),
    _required("revoked", Boolean),
)
proposals: Final = _table(
    "proposals", _key("number", BigInteger), _required("status"), _required("json", Text)
)

# History tables.

blocks: Final = _table(
    "blocks",
    _key("height", BigInteger),
    _required("time_us", BigInteger),
    _required("hash"),
    Column("transactions", Integer),  # NULL if the node had pruned the body
    _required("certified_by"),  # the members that signed a head above it, separated by spaces
    _required("header", LargeBinary),
    Index("blocks_by_time", "time_us"),
)
transactions: Final = Table(
    "transactions",
    metadata,
    _key("height", BigInteger),
    _key("transaction_index", Integer),
    _required("transaction_id"),
    _required("authors"),
    _required("outcome"),
    Column("code", _NAME),  # why it had no effect: the node's word, which no hash covers
    _required("signed", LargeBinary),
    _required("receipt", LargeBinary),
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
)
changes: Final = _table(
    # Every value that a twin's part has had. The last row of a key equals the state tables.
    "changes",
    _key("twin_id"),
    _key("key"),  # reported/PATH, desired/PATH, relationship/NAME/TARGET, or twin
    _key("version", BigInteger),
    _required("removed", Boolean),
    *_value(),
    _required("time_us", BigInteger),  # the device's time if it was stated, else the block's
    _required("height", BigInteger),
)
samples: Final = _table(
    "samples",
    _key("twin_id"),
    _key("series"),
    _key("time_us", BigInteger),
    _key("version", BigInteger),  # the update that recorded it
    _key("position", Integer),  # among that update's samples
    Column("number", Double),
    Column("json", Text),  # NULL for a double, which `number` holds exactly
)
