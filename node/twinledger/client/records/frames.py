"""Turns lists of twins, totals and other records into pandas DataFrames."""

from collections.abc import Iterable
from dataclasses import fields, is_dataclass
from typing import Any

from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.client.samples import Samples, frame_column
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.twins.series.range_totals import Totals


def to_frame(records: Iterable[Any]) -> Any:
    """Returns a pandas DataFrame with a row for each record. It needs pandas.

    Twins are indexed by their names, and have a column for each reported property. A desired one
    is called ``desired/PATH``, and a reported one whose name is taken ``reported/PATH``. Totals are
    indexed by their beginning in UTC. Other records have a column for each field.

    Args:
        records: Such as `ledger.twins.list()`, `summaries()`, `hourly_totals()` or `samples()`.
            The asynchronous client's must be collected into a list first.
    """
    import pandas as pd  # noqa: PLC0415 - whoever wants a DataFrame has it

    if isinstance(records, Samples):
        return records.to_frame()
    if not isinstance(records, Iterable):
        detail = "to_frame takes a list; collect a stream with [item async for item in stream]"
        raise LedgerError(Code.BAD_REQUEST, detail)
    items = [*records]
    rows = [*map(_row, items)]
    names = dict.fromkeys(name for row in rows for name in row)
    frame = pd.DataFrame({name: frame_column([row.get(name) for row in rows]) for name in names})
    is_indexed = items and isinstance(items[0], TwinSummary | Totals)
    return frame.set_index(next(iter(names))) if is_indexed else frame


def _row(record: Any) -> dict[str, Any]:
    if isinstance(record, TwinSummary):
        return _twin_row(record)
    if isinstance(record, Totals):
        times = {"from": Timestamp(record.from_us), "to": Timestamp(record.to_us)}
        row = times | {
            name: getattr(record, name) for name in ("count", "min", "max", "sum", "mean")
        }
        return row | ({"gaps": " ".join(map(str, record.gaps))} if record.gaps else {})
    if not is_dataclass(record):
        detail = f"to_frame takes records such as twins, not {type(record).__name__}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return {field.name: getattr(record, field.name) for field in fields(record)}


def _twin_row(twin: TwinSummary) -> dict[str, Any]:
    row: dict[str, Any] = {"twin": twin_name(twin.id)}
    row |= {name: getattr(twin, name) for name in ("model", "owner", "version", "retired")}
    if isinstance(twin, Twin):
        row["partial"] = twin.partial
        taken = {*row, "reported", "desired"}
        for path, value in twin.reported.items():
            name = path_name(path)
            row[f"reported/{name}" if name.partition("/")[0] in taken else name] = value
        row |= {f"desired/{path_name(path)}": value for path, value in twin.desired.items()}
    return row
