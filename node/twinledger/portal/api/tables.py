"""Writes rows as CSV or Parquet, a part at a time, so that no export has to fit into memory."""

import io
import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from functools import partial
from operator import attrgetter
from typing import IO, Any, Final, cast

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.json_form import value_to_json

_FORMULA_STARTS: Final = tuple("=+-@\uff1d\uff0b\uff0d\uff20")
"""A spreadsheet runs a cell that begins so, even in quotes. The last four are full-width forms."""
_CELL_AFTER_BREAK: Final = re.compile(
    rf"""(?<=[;\t\r\n])(?=(?:[^\S\t\r\n]|")*[{re.escape("".join(_FORMULA_STARTS))}])"""
)
"""A spreadsheet that splits at semicolons or tabs overlooks our quotes: a cell begins here too."""
_EXACT_DOUBLE_MAX: Final = 2**53


class Kind(Enum):
    """The type of a column's cells. Any cell may also be None."""

    TEXT = auto()
    INTEGER = auto()
    DOUBLE = auto()
    BOOLEAN = auto()
    TIME = auto()
    """A datetime in UTC."""
    VALUE = auto()
    """A typed value of the ledger."""


@dataclass(frozen=True, slots=True)
class Column:
    """A column of an export; `cell` returns its cell for one item of a list."""

    name: str
    kind: Kind
    cell: Callable[[Any], Any]


OWN_NAME: Final = Column("id:name", Kind.TEXT, lambda twin: twin_name(twin.id))


def fields(**kinds: Kind) -> tuple[Column, ...]:
    """Returns a column for each of these attributes of an item."""
    return tuple(Column(name, kind, attrgetter(name)) for name, kind in kinds.items())


def time_columns(name: str, time_us: Callable[[Any], int | None]) -> tuple[Column, Column]:
    """Returns a time's columns: NAME, which is empty beyond the calendar, and the exact NAME_us."""

    def time(item: Any) -> datetime | None:
        us = time_us(item)
        return None if us is None else Timestamp(us).in_calendar()

    return Column(name, Kind.TIME, time), Column(f"{name}_us", Kind.INTEGER, time_us)


def _as_text(value: CanonicalValue) -> str:
    return value if isinstance(value, str) else json.dumps(value_to_json(value))


class Csv:
    """Writes CSV (RFC 4180) in UTF-8. Text is always quoted, and never runs as a formula."""

    media_type = "text/csv; charset=utf-8"
    suffix = "csv"

    def __init__(self, columns: Sequence[Column]) -> None:
        self._columns = columns
        self._header = _line([column.name for column in columns])

    def write(self, items: Sequence[Any]) -> bytes:
        """Returns the next part of the file."""
        header, self._header = self._header, ""
        rows = [_line([column.cell(item) for column in self._columns]) for item in items]
        return (header + "".join(rows)).encode()

    def finish(self) -> bytes:
        """Returns the end of a complete file."""
        return b""

    def abandon(self, reason: str) -> bytes:
        """Returns the end of an incomplete file: an open quote, which parsers refuse."""
        return ('"THIS EXPORT IS INCOMPLETE. ' + reason.replace('"', "'")).encode()


def _line(cells: Sequence[Any]) -> str:
    return ",".join(map(_csv_cell, cells)) + "\r\n"


def _csv_cell(cell: Any) -> str:
    match cell:
        case None:
            return ""
        case bool():
            return "true" if cell else "false"
        case int() | float():
            return repr(cell)
        case datetime():
            return cell.isoformat(timespec="microseconds").replace("+00:00", "Z")
        case _:
            text = _as_text(cell).replace("\0", "\ufffd")  # many readers end a cell at U+0000
            guard = "'" if text.lstrip().startswith(_FORMULA_STARTS) else ""
            return '"' + guard + _CELL_AFTER_BREAK.sub("'", text).replace('"', '""') + '"'


class Parquet:
    """Writes Parquet, one row group for each part.

    A column has one type. So a typed value takes two: NAME has numbers, as doubles, and NAME:text
    has text, and the JSON of all else, including an int that a double cannot hold exactly.
    """

    media_type = "application/vnd.apache.parquet"
    suffix = "parquet"

    def __init__(self, columns: Sequence[Column]) -> None:
        # Not at the top: they take 50 MB of memory, and most mirrors never export Parquet.
        try:
            import pyarrow as pa  # noqa: PLC0415
            import pyarrow.parquet as pq  # noqa: PLC0415
        except ModuleNotFoundError as error:
            detail = (
                "Parquet needs pyarrow, which the mirror's operator can add with the extra"
                " `mirror`; CSV does not"
            )
            raise LedgerError(Code.MISSING_EXTRA, detail) from error

        types: dict[Kind, pa.DataType] = {
            Kind.TEXT: pa.string(),
            Kind.INTEGER: pa.int64(),
            Kind.DOUBLE: pa.float64(),
            Kind.BOOLEAN: pa.bool_(),
            Kind.TIME: pa.timestamp("us", "UTC"),
        }
        self._columns = [typed for column in columns for typed in _of_one_type(column)]
        schema = pa.schema([(column.name, types[column.kind]) for column in self._columns])
        self._table = partial(pa.Table.from_pydict, schema=schema)
        self._sink = _Sink()
        self._writer = pq.ParquetWriter(cast("IO[bytes]", self._sink), schema)

    def write(self, items: Sequence[Any]) -> bytes:
        """Returns the next part of the file."""
        if items:
            cells = {column.name: list(map(column.cell, items)) for column in self._columns}
            self._writer.write_table(self._table(cells))
        return self._sink.take()

    def finish(self) -> bytes:
        """Returns the end of a complete file."""
        self._writer.close()
        return self._sink.take()

    def abandon(self, _reason: str) -> bytes:
        """Returns the end of an incomplete file: nothing, as no reader takes one without footer."""
        return b""


def _of_one_type(column: Column) -> tuple[Column, ...]:
    if column.kind is not Kind.VALUE:
        return (column,)

    def number(item: Any) -> float | None:
        value = column.cell(item)
        return float(value) if type(value) in (int, float) else None

    def text(item: Any) -> str | None:
        value = column.cell(item)
        exact = type(value) is float or (type(value) is int and abs(value) <= _EXACT_DOUBLE_MAX)
        return None if exact or value is None else _as_text(value)

    return Column(column.name, Kind.DOUBLE, number), Column(f"{column.name}:text", Kind.TEXT, text)


class _Sink(io.RawIOBase):
    """A file that keeps only the bytes that were not taken from it yet."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, content: Any) -> int:
        self._parts.append(bytes(content))
        return len(self._parts[-1])

    def take(self) -> bytes:
        parts = self._parts
        self._parts = []
        return b"".join(parts)
