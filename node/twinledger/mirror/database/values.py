"""Converts values and their origins to the columns of a table, and back.

`json` is exact: the project's JSON dialect. `number` and `text` are for filters, sorting and
charts. They round an int beyond 2^53, drop the sign of -0.0, and replace U+0000, which PostgreSQL
does not take.
"""

import json
from typing import Any, Final, TypeAlias

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.json_form import value_from_json, value_to_json
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.records import Origin
from twinledger.mirror.database.schema import Values

ValueColumns: TypeAlias = tuple[str | None, float | None, str | None, str | None]
"""The columns `type`, `number`, `text` and `json`."""

NO_VALUE: Final[ValueColumns] = (None, None, None, None)
TYPE_NAMES: Final[dict[type, str]] = {
    type(None): "null",
    bool: "bool",
    int: "int",
    float: "double",
    str: "text",
    bytes: "bytes",
    Timestamp: "time",
    list: "list",
    dict: "map",
}

json_text: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
"""Returns the text of a JSON form, as the tables hold it."""


def columns(value: CanonicalValue) -> ValueColumns:
    """Returns the columns of a value."""
    if type(value) is float:
        return "double", value + 0.0, None, repr(value)
    if type(value) is int:
        return "int", float(value), None, repr(value)
    exact = json_text(value_to_json(value))
    if type(value) is str:
        return "text", None, storable(value), exact
    return TYPE_NAMES[type(value)], None, exact if type(value) is bool else None, exact


def sample_columns(value: CanonicalValue) -> ValueColumns:
    """Returns the columns of a sample. Most are doubles, for which `number` is enough."""
    if type(value) is float and (value or repr(value) == "0.0"):
        return None, value, None, None
    return columns(value)


def storable(text: str) -> str:
    """Returns a text as the column `text` holds it."""
    return text.replace("\0", "\ufffd")


def value_of(json_column: str) -> CanonicalValue:
    """Returns the exact value that the column `json` holds."""
    return value_from_json(json.loads(json_column))


def sample_of(number: float | None, json_column: str | None) -> CanonicalValue:
    """Returns the exact value of a row of `samples`."""
    return number if json_column is None else value_of(json_column)


def origin_columns(origin: Origin) -> Values:
    """Returns the columns of a write's source."""
    return (
        " ".join(origin.authors),
        origin.observed_at_us,
        origin.block_time_us,
        origin.height,
        origin.index,
        origin.transaction_id.hex(),
    )


def origin_of(row: Any) -> Origin:
    """Returns the origin in a row. If only a pruned block knows it, it has no authors and no id."""
    return Origin(
        TransactionId(bytes.fromhex(row.transaction_id or "")),
        tuple([IdentityName(author) for author in row.authors.split()]),
        row.observed_at_us,
        row.block_time_us,
        row.height,
        row.transaction_index or 0,
    )
