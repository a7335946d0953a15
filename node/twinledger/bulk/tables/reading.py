"""Recognizes a table's format by its content, and turns the table into records."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from twinledger.bulk.file_kinds import FileKind, Unread, kind_of_file
from twinledger.bulk.packages import Scratch
from twinledger.bulk.records import KEPT_COLUMNS, PRIVATE_COLUMNS, Note, Record
from twinledger.bulk.tables.asking.first_rows import showing_lines, showing_rows
from twinledger.bulk.tables.asking.untimed import ask_for_names, asking_for_names
from twinledger.bulk.tables.headings.header import is_exported_register, names_relationships
from twinledger.bulk.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.bulk.tables.samples.reader import SampleReader
from twinledger.bulk.tables.table import Table, argument, listed
from twinledger.bulk.tables.text.opening import open_text
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    import pyarrow as pa

if TYPE_CHECKING:
    from twinledger.bulk.tables import combining, exported, members, registers
    from twinledger.bulk.tables.headings import parts
    from twinledger.bulk.tables.workbooks import sheets
else:
    combining = deferred("twinledger.bulk.tables.combining")
    exported = deferred("twinledger.bulk.tables.exported")
    members = deferred("twinledger.bulk.tables.members")
    registers = deferred("twinledger.bulk.tables.registers")
    parts = deferred("twinledger.bulk.tables.headings.parts")
    sheets = deferred("twinledger.bulk.tables.workbooks.sheets")


_WORKBOOKS: Final = {*FileKind} - {
    FileKind.TEXT,
    FileKind.PARQUET,
    FileKind.COMPRESSED,
    FileKind.PACKAGE,
}


def read_table(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table, or of all sheets. `name` is what messages call it.

    The notes come last. An error may come after some records, so use none before the end.

    Raises:
        LedgerError: FILE_AMBIGUOUS, FILE_UNREADABLE, FILE_TOO_LARGE, or BAD_REQUEST for an option.
    """
    if mapping.sheet == ALL_SHEETS and kind_of_file(path, name) in _WORKBOOKS:
        return _read_sheets(path, name, mapping)
    return _read(partial(open_table, path, name, offers_all=True), path, name, mapping)


def _read_sheets(path: Path, name: str, mapping: TableMapping) -> Iterator[Record]:
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        book = sheets.Workbook(path, name, mapping.encoding)
        if not (chosen := book.with_data(mapping)):
            for sheet in book.possible_registers(mapping):
                ask_for_names(partial(book.table, sheet), mapping)
            chosen = [book.chosen(None, book.filled)]
    readers = {
        sheet_name: partial(_read, partial(book.table, sheet_name), path, name)
        for sheet_name in chosen
    }
    shared = replace(mapping, combine=None)
    yield from combining.Combination(name, "sheet", readers, shared).records(mapping.combine)
    if others := [sheet_name for sheet_name in book.filled if sheet_name not in readers]:
        yield Note(f"{name}: sheets left out: {listed(map(argument, others))}")


def _read(
    opened: Callable[[TableMapping], Table], path: Path, name: str, mapping: TableMapping
) -> Iterator[Record]:
    with asking_for_names(opened, mapping), showing_lines(path, name, mapping.encoding):
        table = opened(mapping)
        with showing_rows(table):
            yield from _records(table, mapping)


def read_arrow(table: "pa.Table", name: str, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table in memory, as `read_table` does. Its rows count from 1."""
    with needing_extra("exchange"):
        from twinledger.bulk.tables.parquet import open_arrow  # noqa: PLC0415

    yield from _records(open_arrow(table, name), mapping)


def open_table(path: Path, name: str, mapping: TableMapping, *, offers_all: bool = False) -> Table:
    """Opens a file in the format that its first bytes show, or raises as `read_table` does."""
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        form = kind_of_file(path, name)
        if isinstance(form, Unread):
            raise form.error(name)
        if form in (FileKind.COMPRESSED, FileKind.PACKAGE):
            return _open_packed(path, name, mapping)
        if form is FileKind.PARQUET:
            with needing_extra("exchange"):
                from twinledger.bulk.tables.parquet import open_parquet  # noqa: PLC0415

            return open_parquet(path, name)
        if form is FileKind.TEXT:
            return open_text(path, name, mapping)
        return sheets.open_sheet(path, name, mapping, offers_all=offers_all)


def _open_packed(path: Path, name: str, mapping: TableMapping) -> Table:
    with ExitStack() as on_error:
        scratch = on_error.enter_context(closing(Scratch(path, name)))
        package = members.Members(path, name, mapping, scratch)
        member = package.only_table()
        table = open_table(member.path, package.name_of(member.name), package.mapping)
        on_error.pop_all()
    table.notes += (f"left out: {loss.what}" for loss in package.losses())
    table.blocks = scratch.kept_for(table.blocks)
    return table


def _exported(table: Table, options: set[str]) -> Iterator[Record] | None:
    """Returns the records of a table that an export wrote, unless options say otherwise."""
    if is_exported_register(table.header) and options <= {"id", "sheet"}:
        return exported.exported_twins(table)
    if options <= {"sheet"} and tuple(table.header) == exported.DESCRIBED_COLUMNS:
        return exported.exported_relationships(table)
    if PRIVATE_COLUMNS[-1] not in table.header or not {"twin", "series"} <= set(table.header):
        return None
    if options <= {"sheet"} and tuple(table.header) in (PRIVATE_COLUMNS, KEPT_COLUMNS):
        return exported.private_samples(table)
    detail = f"{table.name} has exported private samples; keep its columns, and give no options"
    raise LedgerError(Code.BAD_REQUEST, f"{detail} for tables")


def _records(table: Table, mapping: TableMapping) -> Iterator[Record]:
    if mapping.parts:
        return parts.read_parts(table, mapping, _records)
    given = mapping.given()
    of_samples, of_registers, of_relationships = (
        [f"--{option.replace('_', '-')}" for option in mapping.only_for(kind)]
        for kind in ("samples", "registers", "relationships")
    )
    if (
        len(
            kinds := [
                options[0] for options in (of_samples, of_registers, of_relationships) if options
            ]
        )
        > 1
    ):
        detail = f"{' and '.join(kinds)} are for different kinds of table; import each on its own"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if (records := _exported(table, set(given))) is not None:
        return records
    if of_registers and not mapping.id:
        detail = f"{table.name}: {of_registers[0]} is for a register of twins: add --id COL"
        raise LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "id"})
    if mapping.id:
        return registers.RegisterReader(table, mapping, mapping.id).records()
    if of_relationships or (not of_samples and names_relationships(table.header)):
        return registers.relationship_records(table, mapping)
    tags = None
    if mapping.tags is not None:
        tags = registers.read_tags(
            open_table(mapping.tags, str(mapping.tags), TableMapping(id="tag"))
        )
    return SampleReader(table, mapping, tags).records()
