"""Recognizes a table's format by its content, and turns the table into records."""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from twinledger.exchange.records import Record
from twinledger.exchange.tables.delimited import open_delimited
from twinledger.exchange.tables.exported import (
    DESCRIBED_COLUMNS,
    exported_relationships,
    exported_twins,
)
from twinledger.exchange.tables.header import is_exported_register, names_relationships
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.registers import (
    RegisterReader,
    read_tags,
    relationship_records,
)
from twinledger.exchange.tables.samples import SampleReader
from twinledger.exchange.tables.sheets import open_sheet
from twinledger.exchange.tables.table import Table
from twinledger.files.extras import needing_extra
from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code, LedgerError

if TYPE_CHECKING:
    import pyarrow as pa

_OTHER_FORMATS: Final = {
    b"\xd0\xcf\x11\xe0": "an old xls spreadsheet, or has a password; save it as plain xlsx or CSV",
    b"\x1f\x8b": "compressed with gzip; unpack it first",
    b"\xfd7zXZ": "compressed with xz; unpack it first",
    b"\x28\xb5\x2f\xfd": "compressed with zstd; unpack it first",
}
_OF_SAMPLES: Final = (
    *("time", "twin", "twin_column", "series", "series_column", "value_column"),
    *("tags", "quality", "good"),
)
_OF_REGISTERS: Final = ("id", "model", "model_column", "relate")
_OF_RELATIONSHIPS: Final = ("source_column", "name_column", "target_column", "relationship")


def read_table(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a CSV, xlsx or Parquet file. `name` is what messages call it.

    The notes come last. An error may come after some records, so use none before the end.

    Raises:
        LedgerError: FILE_AMBIGUOUS, FILE_UNREADABLE, FILE_TOO_LARGE, or BAD_REQUEST for an option.
    """
    yield from _records(open_table(path, name, mapping), mapping)


def read_arrow(table: "pa.Table", name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table in memory, as `read_table` does. Its rows count from 1."""
    with needing_extra("exchange"):
        from twinledger.exchange.tables.parquet import open_arrow  # noqa: PLC0415

    yield from _records(open_arrow(table, name), mapping)


def open_table(path: Path, name: str, mapping: TableMapping) -> Table:
    """Opens a file in the format that its first bytes show, or raises as `read_table` does."""
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        with path.open("rb") as file:
            start = file.read(8)
        for signature, words in _OTHER_FORMATS.items():
            if start.startswith(signature):
                raise LedgerError(Code.FILE_UNREADABLE, f"{name} is {words}")
        if start.startswith(b"PK\x03\x04"):
            return open_sheet(path, name, mapping)
        if start.startswith(b"PAR1") and not start[4:].decode("latin-1").isprintable():
            with needing_extra("exchange"):
                from twinledger.exchange.tables.parquet import open_parquet  # noqa: PLC0415

            return open_parquet(path, name)
        return open_delimited(path, name, mapping)


def _records(table: Table, mapping: TableMapping) -> Iterator[Record]:
    given = mapping.given()
    of_samples, of_registers, of_relationships = (
        [f"--{each.replace('_', '-')}" for each in keys if each in given]
        for keys in (_OF_SAMPLES, _OF_REGISTERS, _OF_RELATIONSHIPS)
    )
    if len(kinds := [it[0] for it in (of_samples, of_registers, of_relationships) if it]) > 1:
        detail = f"{' and '.join(kinds)} are for different kinds of table; import each on its own"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if is_exported_register(table.header) and not given.keys() - {"id", "sheet"}:
        return exported_twins(table)
    if tuple(table.header) == DESCRIBED_COLUMNS and not given.keys() - {"sheet"}:
        return exported_relationships(table)
    if of_registers and not mapping.id:
        detail = f"{table.name}: {of_registers[0]} is for a register of twins: add --id COL"
        raise LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "id"})
    if mapping.id:
        return RegisterReader(table, mapping, mapping.id).records()
    if of_relationships or (not of_samples and names_relationships(table.header)):
        return relationship_records(table, mapping)
    tags = None
    if mapping.tags is not None:
        tags = read_tags(open_table(mapping.tags, str(mapping.tags), TableMapping(id="tag")))
    return SampleReader(table, mapping, tags).records()
