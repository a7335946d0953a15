"""Reads the tables that an export wrote. Each cell has one meaning, so nothing is asked."""

import json
import re
import zipfile
from collections.abc import Iterator, Sequence
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.packages import open_zip
from twinledger.bulk.questions import Doubts
from twinledger.bulk.records import (
    KEPT_COLUMNS,
    PRIVATE_COLUMNS,
    Fate,
    Gaps,
    Item,
    Loss,
    Note,
    Position,
    Record,
    RelationshipEntry,
    SampleRun,
    Tally,
    TwinEntry,
    as_private,
)
from twinledger.bulk.tables.headings.header import EXPORTED_COLUMNS, is_exported_register
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.registers import INCOMPLETE, NO_ID
from twinledger.bulk.tables.row_counts import row_by_row, rows_read
from twinledger.bulk.tables.samples.reader import NO_NAME
from twinledger.bulk.tables.table import (
    Block,
    Table,
    argument,
    first_block,
    listed,
    quoted,
    unused_cells,
)
from twinledger.bulk.tables.text.delimited import open_delimited
from twinledger.bulk.tables.times.reader import TimeReader, Times
from twinledger.bulk.tables.values import BAD_JSON
from twinledger.bulk.tables.workbooks.sheets import Workbook
from twinledger.core.inputs.cells import LEFT_OUT, Kind, kind_of, name_in, sheet_value
from twinledger.core.inputs.durations import keep_days
from twinledger.core.inputs.values import BOOLEANS, json_value
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.system.files import paths
from twinledger.system.files.user_files import errors_naming

ABOUT: Final = "about.json"
DESCRIBED_COLUMNS: Final = ("source", "name", "target", "properties")
"""The header of a table of relationships that has their properties."""
_NO_OBJECT: Final = "the properties of a relationship are not a JSON object"
_TABLES: Final = ("twins", "relationships", "samples", "private_samples")
_SHEET: Final = re.compile(r"(twins|relationships|samples|private_samples)( \d+)?")
_DESCRIPTION_BYTES_MAX: Final = 2**20
_LOSSES_MAX: Final = 100
_CSV: Final = TableMapping(separator=",", header_row=1)
_TOO_LONG: Final = Loss("values of more than 32,767 characters, which the export left out")
_READ_FROM_CELLS: Final = re.compile(r"number formats of integers|values of more than 32,767")
"""What an export lists as left out, although it comes back or is counted in the cells."""


def read_exported(path: Path, name: str, sheet: str | None = None) -> Iterator[Record] | None:
    """Returns the records of an exported xlsx file or CSV folder; None for anything else.

    With `sheet`, only that sheet is read.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE or FILE_AMBIGUOUS, also while they are read.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        return _read_folder(path, name) if paths.is_dir(path) else _read_workbook(path, name, sheet)


def _read_folder(path: Path, name: str) -> Iterator[Record] | None:
    if not (paths.is_file(path / ABOUT) and paths.is_file(path / "twins.csv")):
        return None
    with (path / ABOUT).open("rb") as file:
        raw = file.read(_DESCRIPTION_BYTES_MAX)
    try:
        about = json.loads(raw)
        left_out = [
            (omission["what"], omission["number"], omission["why"])
            for omission in about["left_out"]
        ]
        origin = _origin(name, about["chain_id"], about["height"], left_out)
    except ValueError, LookupError, TypeError, RecursionError:
        return None

    def tables() -> Iterator[Table]:
        for file in (path / f"{name}.csv" for name in _TABLES):
            with errors_naming(file, Code.FILE_UNREADABLE):
                if not paths.is_file(file):
                    continue
                table = open_delimited(file, str(Path(name, file.name)), _CSV)
            yield table

    return chain(origin, chain.from_iterable(map(_records, tables())))


def _read_workbook(path: Path, name: str, sheet: str | None) -> Iterator[Record] | None:
    if not zipfile.is_zipfile(path) or not _has_exported_sheets(path, name):
        return None
    book = Workbook(path, name)
    sheets = [name for name in book.sheets if _SHEET.fullmatch(name) and sheet in (None, name)]
    rows = [cells[:3] for _, cells in book.rows("about")] if "about" in book.sheets else []
    if not sheets or rows[:1] != [["item", "value", "remark"]]:
        return None
    items = {item: value for item, value, _ in rows}
    left_out = [
        (str(item).removeprefix("left out: "), number, why)
        for item, number, why in rows
        if str(item).startswith("left out: ")
    ]
    origin = _origin(name, items.get("chain_id"), items.get("height"), left_out)
    origin.append(Note(f"{name}: a sheet keeps 2.0 as 2; CSV and archives keep the difference"))
    if others := [name for name in book.sheets if name not in (*sheets, "about")]:
        origin.append(Note(f"{name}: sheets left out: {listed(map(argument, others))}"))
    return chain(origin, chain.from_iterable(_records(book.table(name)) for name in sheets))


def _has_exported_sheets(path: Path, name: str) -> bool:
    """Looks at the names of the sheets, which is much quicker than a scan of their cells."""
    with open_zip(path, name) as package:
        if "xl/workbook.xml" not in package.namelist():
            return False
        with package.open("xl/workbook.xml") as stream:
            text = stream.read(_DESCRIPTION_BYTES_MAX)
    return all(b'name="%s"' % name in text for name in (b"twins", b"relationships", b"about"))


def _origin(
    name: str, chain_id: object, height: object, left_out: Sequence[tuple[Any, Any, Any]]
) -> list[Record]:
    state = printable(f"chain {chain_id} at height {height}", 120)
    losses = [
        Loss(printable(f"{what}, as the export says ({why})", 300), number)
        for what, number, why in left_out[:_LOSSES_MAX]
        if type(number) is int and number > 0 and not _READ_FROM_CELLS.match(str(what))
    ]
    return [Note(f"{name}: tables of {state}; authors and proofs stay there"), *losses]


def _records(table: Table) -> Iterator[Record]:
    if is_exported_register(table.header):
        return exported_twins(table)
    if tuple(table.header) in (DESCRIBED_COLUMNS[:3], DESCRIBED_COLUMNS):
        return exported_relationships(table)
    if tuple(table.header) == ("time", "twin", "series", "value"):
        return _samples(table)
    if tuple(table.header) in (PRIVATE_COLUMNS, KEPT_COLUMNS):
        return private_samples(table)
    detail = f"{table.name} no longer has the header that the export wrote; import it on its own"
    raise LedgerError(Code.FILE_UNREADABLE, detail)


def exported_twins(table: Table) -> Iterator[Record]:
    """Yields the twins of a table that an export wrote."""
    for block in table.blocks():
        yield from unused_cells(table, block, [EXPORTED_COLUMNS.index("owner")])
        yield from row_by_row(table, block, partial(_twin, table, block))
    yield Note(f"{table.name}: an export's table of twins")


def _twin(table: Table, block: Block, index: int) -> Iterator[Record]:
    row = block.row(index)
    paths = table.header[len(EXPORTED_COLUMNS) :]
    twin, model, _, retired, successor = map(name_in, row[1][: len(EXPORTED_COLUMNS)])
    if not twin:
        yield table.refusal(row, NO_ID)
        return
    sections: dict[str, dict[str, Any]] = {"reported": {}, "desired": {}}
    try:
        for path, cell in zip(paths, row[1][len(EXPORTED_COLUMNS) :], strict=True):
            section, _, rest = path.partition("/")
            key = (section, rest) if rest and section in sections else ("reported", path)
            if _is_left_out(cell):
                yield _TOO_LONG
            elif cell != "":
                sections[key[0]][key[1]] = _value(cell, table)
    except LedgerError as error:
        yield table.refusal(row, BAD_JSON, error.detail)
        return
    position = Position(table.name, row[0])
    is_retired = BOOLEANS.get(retired.lower(), False)
    reported, desired = sections.values()
    yield TwinEntry(
        position, twin, model, reported, desired, is_retired, successor, has_stored_model=True
    )


def _is_left_out(cell: object) -> bool:
    return isinstance(cell, str) and bool(LEFT_OUT.fullmatch(cell))


def _value(cell: Any, table: Table) -> Any:
    if not isinstance(cell, str):
        return cell
    if not table.separator:
        return sheet_value(cell)
    return json_value(cell) if cell == "null" or kind_of(cell) is not Kind.WORD else cell


def exported_relationships(table: Table) -> Iterator[Record]:
    """Yields the relationships of a table that an export wrote."""
    for block in table.blocks():
        yield from row_by_row(table, block, partial(_relationship, table, block))


def _relationship(table: Table, block: Block, index: int) -> Iterator[Record]:
    row = block.row(index)
    (source, name, target), cell = map(name_in, row[1][:3]), (*row[1], "")[3]
    try:
        properties = {} if cell == "" else _value(cell, table)
    except LedgerError as error:
        yield table.refusal(row, BAD_JSON, error.detail)
        return
    if not (source and name and target):
        yield table.refusal(row, INCOMPLETE)
    elif not isinstance(properties, dict):
        yield table.refusal(row, _NO_OBJECT)
    else:
        position = Position(table.name, row[0])
        yield RelationshipEntry(position, source, name, target, properties)


def private_samples(table: Table) -> Iterator[Record]:
    """Yields the records of a table of private samples that an export wrote."""
    return map(as_private, _samples(table))


def _samples(table: Table) -> Iterator[Record]:
    doubts = Doubts(table.name)
    reader = TimeReader(
        table, first_block(table), [0], TableMapping(), doubts, lambda block: block.lines
    )
    for block in table.blocks():
        times = reader.read(block)
        doubts.stop_if_any()
        yield from rows_read(table, block, len(block.lines))
        for record in _runs(table, block, times):
            yield record
            if isinstance(record, SampleRun):
                yield Tally(Item.ROWS, Fate.WITH_DATA, len(record.lines))
            elif isinstance(record, Gaps):
                yield from (Tally(Item.ROWS, Fate.WITH_DATA), Tally(Item.READINGS, Fate.READ))
            else:
                yield Tally(Item.ROWS, Fate.LEFT_OUT if record is _TOO_LONG else Fate.REFUSED)


def _runs(table: Table, block: Block, times: Times) -> Iterator[Record]:
    runs: dict[tuple[str, ...], SampleRun] = {}
    name_of = lru_cache(maxsize=None, typed=True)(name_in)
    for index, (_, twin, series, cell, *keep) in enumerate(zip(*block.columns, strict=True)):
        key = name_of(twin), name_of(series), *map(str, keep)
        if index in times.faults:
            cause, text = times.faults[index]
            yield table.refusal(block.row(index), cause, quoted(text))
        elif not all(key[:2]):
            yield table.refusal(block.row(index), NO_NAME)
        elif cell == "" or _is_left_out(cell):
            yield Gaps(1) if cell == "" else _TOO_LONG
        else:
            try:
                value = _value(cell, table)
            except LedgerError as error:
                yield table.refusal(block.row(index), BAD_JSON, error.detail)
                continue
            if key not in runs:
                runs[key] = SampleRun(table.name, key[0], key[1], [], [], [], is_from_ledger=True)
                runs[key].keep_days = keep_days(str(keep[0])) if keep else None
            runs[key].times_us.append(times.times_us[index])
            runs[key].values.append(value)
            runs[key].lines.append(block.lines[index])
    yield from runs.values()
