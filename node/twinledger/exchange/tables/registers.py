"""Turns tables without times into records: registers of twins, relationships, and tags."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from twinledger.exchange.records import Loss, Note, Position, Record, RelationshipEntry, TwinEntry
from twinledger.exchange.tables.cells import (
    BOOLEANS,
    GAPS,
    SHEET_ERROR,
    Kind,
    cell_text,
    json_value,
    kind_of,
    name_in,
    written,
)
from twinledger.exchange.tables.header import EXPORTED_COLUMNS
from twinledger.exchange.tables.layout import Columns
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import (
    Block,
    Doubts,
    Row,
    Table,
    argument,
    first_block,
    quoted,
    unused_cells,
)
from twinledger.exchange.tables.values import (
    BAD_JSON,
    ERROR_CELL,
    GAP,
    Fault,
    Style,
    Subject,
    ValueReader,
)
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable

NO_ID: Final = "rows without the name of a twin"
NO_DATA: Final = (
    "rows that repeat the header or add up the others; a twin of such a name needs JSON's quotes"
)
INCOMPLETE: Final = "relationships without a source, a name or a target"
TAGS_MAX: Final = 1_000_000

_LIST_MARK: Final = re.compile(r"[;,|\n]")
_NO_NAMES: Final = (GAPS - {"nat", "nan"}) | {"-", "--", "\u2013", "\u2014"}
_TOTAL: Final = re.compile(r"(?i)(grand |sub)?(totals?|sum|summe|gesamt):?")


class _Names:
    """Reads the cells that name twins."""

    def __init__(self, table: Table, mapping: TableMapping, doubts: Doubts) -> None:
        self._table, self._doubts = table, doubts
        self._gaps = _NO_NAMES | {each.strip().lower() for each in mapping.gap}
        self._split = "\n" if mapping.split in ("newline", "\\n") else mapping.split
        self.known: set[str] = set()
        """The table's own twins whose names look like lists."""

    def one(self, cell: object) -> str:
        """Returns the name in a cell; an empty text if it has none."""
        text = written(cell)
        is_gap = text.lower() in self._gaps or text in ("NaN", "nan") or SHEET_ERROR.fullmatch(text)
        return "" if is_gap else name_in(text)

    def targets(self, cell: object, line: int) -> list[str]:
        """Returns the names in a cell. Only --split makes several of one."""
        name = self.one(cell)
        is_whole = name != written(cell) or name in self.known or self._split == "none"
        if self._split and not is_whole:
            return list(dict.fromkeys(filter(None, map(self.one, name.split(self._split)))))
        if not is_whole and (mark := _LIST_MARK.search(name)):
            option = f"--split {'newline' if mark[0] == chr(10) else argument(mark[0])}"
            sentence = f"{quoted(name)} may name one twin or several: add {option} or --split none"
            self._doubts.add(sentence, topic="--split", line=line)
        return [name] if name else []


class RegisterReader:
    """Reads a table with a twin in each row."""

    def __init__(self, table: Table, mapping: TableMapping, id_column: str) -> None:
        self._table, self._mapping = table, mapping
        self._doubts = doubts = Doubts(table.name)
        self._columns = columns = Columns(table, first_block(table), mapping, doubts)
        self._id = columns.take(id_column, "--id")
        self._model = columns.take_optional(mapping.model_column, "--model-column")
        self._relations = [_relation(columns, each) for each in mapping.relate]
        self._properties = columns.take_rest(columns.take_chosen())
        columns.check_names(self._properties)
        self._forced: dict[int, Kind] = {}
        for option, kind, names in (
            ("--number", Kind.NUMBER, mapping.number),
            ("--text", Kind.WORD, mapping.text),
        ):
            for name in names:
                indexes = self._properties if name == "*" else [table.index(name, option)]
                self._forced |= dict.fromkeys(indexes, kind)
        self._names = _Names(table, mapping, doubts)
        self._values = ValueReader(
            table, mapping, Style.REGISTER, doubts, self._all_cells, self._subject
        )
        self._last_line = 0

    def records(self) -> Iterator[Record]:
        """Yields the twins and their relationships, and then the notes on how they were read."""
        table, example = self._table, None
        for block in table.blocks():
            ids = map(self._names.one, block.columns[self._id])
            self._names.known.update(filter(_LIST_MARK.search, ids))
            self._last_line = block.lines[-1] if block.lines else self._last_line
        for block in table.blocks():
            records = list(self._records_of(block))
            self._doubts.stop_if_any()
            example = example or next((it for it in records if isinstance(it, TwinEntry)), None)
            yield from records
        self._doubts.stop_if_any()
        yield from map(Note, table.summary(self._values.remarks))
        if example:
            values = [f"{key} = {cell_text(it, True)}" for key, it in example.reported.items()]
            text = printable("   ".join(filter(None, (example.id, example.model, *values))), 200)
            yield Note(f"line {example.position.line} is read as   {text}")
        for each in (*table.notes, *self._columns.notes, *self._values.notes):
            yield Note(f"{table.name}: {each}")

    def _subject(self, column: int) -> Subject:
        return Subject(self._table.label(column), self._forced.get(column))

    def _all_cells(self) -> Iterator[tuple[int, Sequence[int], Sequence[Any]]]:
        for whole in self._table.blocks():
            ids = zip(whole.lines, whole.columns[self._id], strict=True)
            block = whole.only([not self._fault_of(*each) for each in ids])
            yield from ((each, block.lines, block.columns[each]) for each in self._properties)

    def _fault_of(self, line: int, id_cell: object) -> str | None:
        if not self._names.one(id_cell):
            return NO_ID
        is_total = line == self._last_line and _TOTAL.fullmatch(written(id_cell))
        return NO_DATA if is_total or id_cell == self._table.header[self._id] else None

    def _records_of(self, block: Block) -> Iterator[Record]:
        table = self._table
        yield from table.misfits(block)
        yield from unused_cells(table, block, self._columns.free)
        values = {each: self._column(each, block.columns[each]) for each in self._properties}
        for index in range(len(block.lines)):
            row = block.row(index)
            if cause := self._fault_of(row[0], row[1][self._id]):
                if any(map(written, row[1])):
                    yield table.refusal(row, cause)
            else:
                yield from self._twin(row, {each: it[index] for each, it in values.items()})

    def _column(self, index: int, cells: Sequence[Any]) -> list[Any]:
        is_typed = self._table.has_typed_columns and index not in self._forced
        if is_typed and all(type(each) is str for each in cells):
            return [each or GAP for each in cells]
        return self._values.read(index, cells)[0]

    def _twin(self, row: Row, values: dict[int, Any]) -> Iterator[Record]:
        table, (line, cells) = self._table, row
        faults = {i: it.cause for i, it in values.items() if type(it) is Fault and it is not GAP}
        for index in (self._model, *(each for _, each in self._relations)):
            text = "" if index is None else written(cells[index])
            if index is not None and SHEET_ERROR.fullmatch(text) and text not in self._mapping.gap:
                faults[index] = ERROR_CELL
        for index, cause in faults.items():
            yield table.refusal(row, cause, f"{quoted(cells[index])} in {table.label(index)}")
            return
        if markers := sum(it is GAP and bool(written(cells[i])) for i, it in values.items()):
            yield Loss("cells that mark a missing value, such as N/A", markers)
        position, twin = Position(table.name, line), self._names.one(cells[self._id])
        model = "" if self._model is None else self._names.one(cells[self._model])
        reported = {self._properties[i]: it for i, it in values.items() if it is not GAP}
        model = model or self._mapping.model or ""
        yield TwinEntry(position, twin, model, reported, is_from_table=True)
        for name, index in self._relations:
            for target in self._names.targets(cells[index], line):
                yield RelationshipEntry(position, twin, name, target)


def _relation(columns: Columns, text: str) -> tuple[str, int]:
    name, _, column = text.partition("=")
    if not name or not column:
        detail = f"--relate takes NAME=COL, such as locatedIn=Room, not {quoted(text)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return name, columns.take(column, "--relate")


def exported_twins(table: Table) -> Iterator[Record]:
    """Yields the twins of a table that an export wrote. Each of its cells has one meaning."""
    paths = table.header[len(EXPORTED_COLUMNS) :]
    for block in table.blocks():
        yield from table.misfits(block)
        yield from unused_cells(table, block, [EXPORTED_COLUMNS.index("owner")])
        for row in map(block.row, range(len(block.lines))):
            twin, model, _, retired, successor = map(name_in, row[1][: len(EXPORTED_COLUMNS)])
            sections: dict[str, dict[str, Any]] = {"reported": {}, "desired": {}}
            try:
                for path, cell in zip(paths, row[1][len(EXPORTED_COLUMNS) :], strict=True):
                    section, _, rest = path.partition("/")
                    key = (section, rest) if rest and section in sections else ("reported", path)
                    if cell != "":
                        sections[key[0]][key[1]] = _exported_value(cell, table)
            except LedgerError as error:
                yield table.refusal(row, BAD_JSON, error.detail)
                continue
            position, is_retired = (
                Position(table.name, row[0]),
                BOOLEANS.get(retired.lower(), False),
            )
            reported, desired = sections.values()
            yield TwinEntry(position, twin, model, reported, desired, is_retired, successor)
    yield Note(f"{table.name}: an export's table of twins")


def _exported_value(cell: Any, table: Table) -> Any:
    # In a spreadsheet, only lists and objects are JSON.
    if not isinstance(cell, str) or not (table.separator or cell.startswith(("[", "{"))):
        return cell
    is_json = cell == "null" or kind_of(cell) is not Kind.WORD
    return json_value(cell) if is_json else cell


def relationship_records(table: Table, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table with a relationship in each row."""
    doubts = Doubts(table.name)
    columns = Columns(table, first_block(table), mapping, doubts)
    source = columns.take(mapping.source_column or "source", "--source-column")
    target = columns.take(mapping.target_column or "target", "--target-column")
    kind = columns.take_optional(mapping.name_column, "--name-column")
    if kind is None and not mapping.relationship:
        kind = columns.take_usual("relationship", "name")
        if kind is None:
            doubts.add("the relationships have no name: add --name-column or --relationship")
    names, example = _Names(table, mapping, doubts), None
    for block in table.blocks():
        yield from table.misfits(block)
        yield from unused_cells(table, block, columns.free)
        for line, cells in map(block.row, range(len(block.lines))):
            start, targets = names.one(cells[source]), names.targets(cells[target], line)
            name = ("" if kind is None else names.one(cells[kind])) or mapping.relationship
            doubts.stop_if_any()
            if not (start and name and targets):
                yield table.refusal((line, cells), INCOMPLETE)
                continue
            example = example or f"line {line} is read as   {start}   {name}   {targets[0]}"
            for each in targets:
                yield RelationshipEntry(Position(table.name, line), start, name, each)
    yield from map(Note, table.summary(()))
    if example:
        yield Note(printable(example, 200))
    yield from (Note(f"{table.name}: {each}") for each in (*table.notes, *columns.notes))


def read_tags(table: Table) -> dict[str, tuple[str, str]]:
    """Returns the twin and the series of each tag.

    Raises:
        LedgerError: FILE_UNREADABLE for a row that is incomplete or contradicts another.
    """
    indexes = [table.index(each, "--tags") for each in ("tag", "twin", "series")]
    tags: dict[str, tuple[str, str]] = {}
    for block in table.blocks():
        for refusal in table.misfits(block):
            detail = f"{refusal.position} has a wrong number of cells: {refusal.detail}"
            raise LedgerError(Code.FILE_UNREADABLE, detail)
        for line, *cells in zip(block.lines, *(block.columns[i] for i in indexes), strict=True):
            tag, twin, series = map(name_in, cells)
            if not twin and not series:  # a tag that nobody wants
                continue
            if any(
                it.lower() in _NO_NAMES or SHEET_ERROR.fullmatch(it) for it in (tag, twin, series)
            ):
                detail = f"{table.name}, line {line}: a tag, a twin or a series is missing"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            if tags.setdefault(tag, (twin, series)) != (twin, series):
                detail = f"{table.name}, line {line}: the tag {quoted(tag)} has a second series"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
        if len(tags) > TAGS_MAX:
            detail = f"{table.name} has more than the limit of {TAGS_MAX:,} tags"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
    return tags
