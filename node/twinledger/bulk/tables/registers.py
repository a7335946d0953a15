"""Turns tables without times into records: registers of twins, relationships, and tags."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import (
    Loss,
    Note,
    Position,
    Record,
    RefusedTwin,
    RelationshipEntry,
    TwinEntry,
)
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.headings.titles import or_possible, possible_units, stated_units
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.quantities import Quantities, summed_columns
from twinledger.bulk.tables.row_counts import row_by_row
from twinledger.bulk.tables.surveys import Style, Subject
from twinledger.bulk.tables.table import (
    Block,
    Row,
    Table,
    argument,
    first_block,
    quoted,
    unused_cells,
)
from twinledger.bulk.tables.values import (
    ERROR_CELL,
    GAP,
    Fault,
    ValueReader,
)
from twinledger.core.inputs.cells import (
    GAPS,
    SHEET_ERROR,
    Kind,
    kind_of,
    name_in,
    value_label,
    written,
)
from twinledger.core.inputs.headers import beyond_name, unit_under
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable

NO_ID: Final = "rows without the name of a twin"
NO_DATA: Final = (
    "rows that repeat the header, add up others or are a footer; a twin of such a name needs"
    " JSON's quotes"
)
INCOMPLETE: Final = "relationships without a source, a name or a target"
TAGS_MAX: Final = 1_000_000

_ANSWERS_MAX: Final = 5
_MODELS_MAX: Final = 10_000
_OF_NAMES: Final = re.compile(r"(?i)relation|predicate|beziehung|^(type|kind|link)$")
_PLAIN_TAG: Final = re.compile(r"[\w-]{0,100}\d")
"""Most names are like P-101, and cannot be a total or a footer."""
_LIST_MARK: Final = re.compile(r"[;,|\n]")
_NO_NAMES: Final = (GAPS - {"nat", "nan"}) | {"-", "--", "\u2013", "\u2014"}
_SUM: Final = (
    r"(grand |sub-?)?totals?|sum|(gesamt|zwischen|end|teil)?(summe|ergebnis)|(ins)?gesamt|übertrag"
)
_TOTAL: Final = re.compile(rf"(?i)({_SUM})(:.*)?")
_GROUP_TOTAL: Final = re.compile(rf"(?i).+ ({_SUM}):?|({_SUM}) .+")
"""As spreadsheets label subtotals. Meters have such names too, so the row must have no words."""
_FOOTER: Final = re.compile(
    r"(?i)(stand|erstellt|gedruckt|seite|quelle|created|printed|exported|generated|page|source)[ :]"
    r"|[*©]|.*(: |\d[./]\d\d?[./]\d{4}| \d{4}-\d\d-\d\d)|(\S+ +){5}"
)
"""Matches the start of a remark. It must be alone in its row."""


class _Names:
    """Reads the cells that name twins."""

    def __init__(self, table: Table, mapping: TableMapping, doubts: Doubts) -> None:
        self._table, self._doubts = table, doubts
        self._gaps = _NO_NAMES | {gap_mark.strip().lower() for gap_mark in mapping.gap}
        self._split = "\n" if mapping.split in ("newline", "\\n") else mapping.split
        self.known: set[str] = set()
        """The table's own twins whose names look like lists."""

    def one(self, cell: object) -> str:
        """Returns the name in a cell; an empty text if it has none."""
        if type(cell) is str and _PLAIN_TAG.fullmatch(cell) and cell.lower() not in self._gaps:
            return cell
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
            split = "newline" if mark[0] == "\n" else mark[0]
            advice = f"add --split {argument(split)} or --split none"
            answers = [
                FileAnswer("it names several twins", {"split": split}),
                FileAnswer("it is one name", {"split": "none"}),
            ]
            sentence = f"{quoted(name)} may name one twin or several: {advice}"
            self._doubts.add(sentence, "split", topic="--split", line=line, answers=answers)
        return [name] if name else []


class RegisterReader:
    """Reads a table with a twin in each row."""

    def __init__(self, table: Table, mapping: TableMapping, id_column: str) -> None:
        self._table, self._mapping = table, mapping
        self._doubts = doubts = Doubts(table.name)
        self._columns = columns = Columns(table, first_block(table), mapping, doubts)
        self._id = columns.take(id_column, "--id")
        self._model = columns.take_optional(mapping.model_column, "--model-column")
        self._models: set[str] = set()
        self._relations = [_relation(columns, option) for option in mapping.relate]
        self._names = _Names(table, mapping, doubts)
        names = columns.take_rest(columns.take_chosen())
        columns.check_names(names)
        self._properties = _PropertyColumns(table, mapping, names, doubts, self._blocks_of_twins)
        self._quantities = Quantities(table, mapping, names, doubts, self._relations)

    def records(self) -> Iterator[Record]:
        """Yields the twins and their relationships, and then the notes on how they were read."""
        table = self._table
        examples: list[tuple[TwinEntry, Mapping[str, Any]]] = []
        for block in table.blocks():
            ids = map(self._names.one, block.columns[self._id])
            self._names.known.update(filter(_LIST_MARK.search, ids))
            if self._model is not None and len(self._models) < _MODELS_MAX:
                self._models.update(map(written, block.columns[self._model]))
        for record in self._quantities.settled(self._rows):
            if isinstance(record, TwinEntry):
                examples[1:] = [(record, record.reported)]  # before the import escapes its names
            yield record
        self._doubts.stop_if_any()
        yield from table.summary(self._properties.reader.remarks)
        for example, reported in examples:
            values = [f"{key} = {value_label(value, 200)}" for key, value in reported.items()]
            text = printable("   ".join(filter(None, (example.id, example.model, *values))), 200)
            yield Note(f"line {example.position.line} is read as   {text}")
        for note in (*table.notes, *self._columns.notes, *self._properties.reader.notes):
            yield table.note(note)

    def _blocks_of_twins(self) -> Iterator[Block]:
        for block in self._table.blocks():
            yield block.only([not self._fault_of(block, i) for i in range(len(block.lines))])

    def _fault_of(self, block: Block, index: int) -> str | None:
        """Returns why a row is no twin, if it is none."""
        name = written(block.columns[self._id][index])
        if _PLAIN_TAG.fullmatch(name) and name != self._table.header[self._id]:
            return None if self._names.one(name) else NO_ID
        if not self._names.one(name):
            return NO_ID
        if name != name_in(name):
            return None
        others = (written(column[index]) for i, column in enumerate(block.columns) if i != self._id)
        if _GROUP_TOTAL.fullmatch(name):
            is_data = any(other and kind_of(other) is not Kind.NUMBER for other in others)
        else:
            is_data = not _FOOTER.match(name) or any(others)
        is_data = is_data and not _TOTAL.fullmatch(name) and name != self._table.header[self._id]
        return None if is_data else NO_DATA

    def _rows(self) -> Iterator[Record]:
        for block in self._table.blocks():
            yield from unused_cells(self._table, block, self._columns.free)
            values = [*self._properties.read(block)]
            yield from row_by_row(self._table, block, partial(self._row, block, values))
            yield from filter(None, map(self._stand_in, block.misfits))

    def _stand_in(self, row: Row) -> RefusedTwin | None:
        """Returns the twin in a row of the wrong width, unless it might get a wrong model."""
        (line, cells), model = row, self._mapping.model or ""
        if len(cells) <= max(self._id, self._model or 0):
            return None
        is_in_place = self._id == 0 or not model
        if self._model is not None:  # a type that other rows have shows that nothing has shifted
            model = self._names.one(cells[self._model])
            is_known = bool(model) and written(cells[self._model]) in self._models
            is_in_place = is_known and self._id <= self._model + 1
        position = Position(self._table.name, line)
        twin = self._names.one(cells[self._id])
        entry = TwinEntry(position, twin, model, is_from_table=True)
        return RefusedTwin(entry) if twin and is_in_place else None

    def _row(self, block: Block, values: list[dict[int, Any]], index: int) -> Iterator[Record]:
        row = block.row(index)
        if not (cause := self._fault_of(block, index)):
            yield from self._twin(row, values[index])
        elif any(map(written, row[1])):
            yield self._table.refusal(row, cause)

    def _twin(self, row: Row, values: dict[int, Any]) -> Iterator[Record]:
        table, (line, cells) = self._table, row
        faults = {
            i: value.cause
            for i, value in values.items()
            if type(value) is Fault and value is not GAP
        }
        for index in (self._model, *(index for _, index in self._relations)):
            text = "" if index is None else written(cells[index])
            if index is not None and SHEET_ERROR.fullmatch(text) and text not in self._mapping.gap:
                faults[index] = ERROR_CELL
        position = Position(table.name, line)
        twin = self._names.one(cells[self._id])
        model = "" if self._model is None else self._names.one(cells[self._model])
        model = model or self._mapping.model or ""
        units = self._properties.units
        for index, cause in faults.items():
            refusal = table.refusal(row, cause, f"{quoted(cells[index])} in {table.label(index)}")
            yield refusal._replace(cell=written(cells[index]), column=table.reference(index))
            if self._model not in faults:
                yield RefusedTwin(TwinEntry(position, twin, model, is_from_table=True))
            return
        if markers := sum(value is GAP and bool(written(cells[i])) for i, value in values.items()):
            yield Loss("cells that mark a missing value, such as N/A", markers)
        reported, texts = self._properties.named(values, cells)
        yield TwinEntry(
            position, twin, model, reported, is_from_table=True, units=units, texts=texts
        )
        for name, index in self._relations:
            for target in self._names.targets(cells[index], line):
                yield RelationshipEntry(position, twin, name, target)


class _PropertyColumns:
    """The columns that hold the properties of twins or of relationships.

    Attributes:
        units: Their units by name, once a block was read.
    """

    def __init__(
        self,
        table: Table,
        mapping: TableMapping,
        names: dict[int, str],
        doubts: Doubts,
        blocks: Callable[[], Iterator[Block]],
    ) -> None:
        self._table = table
        self._names = names
        self._blocks = blocks
        self._forced = self._by_column("--number", dict.fromkeys(mapping.number, Kind.NUMBER))
        self._forced |= self._by_column("--text", dict.fromkeys(mapping.text, Kind.WORD))
        self._given_units = self._by_column("--unit", mapping.units())
        headers = dict(enumerate(table.header))
        stated = stated_units(table.general_titles, headers, only_named=True)
        self._stated_units = {index: unit for index, (unit, _) in stated.items()}
        self._possible_units = possible_units(table.general_titles, headers)
        self.units: dict[str, str] = {}
        self.reader = ValueReader(
            table, mapping, Style.REGISTER, doubts, self._all_cells, self._subject
        )

    def _by_column[Choice](self, option: str, given: dict[str, Choice]) -> dict[int, Choice]:
        """Returns an option's choices; `*` stands for all other columns."""
        rest = dict.fromkeys(self._names, given.pop("*")) if "*" in given else {}
        for index, name in self._names.items():
            if name in given and self._table.find(name) is None:  # a renamed column
                rest[index] = given.pop(name)
        return rest | {
            self._table.index(reference, option): given[reference]
            for reference in given
            if self._names
        }

    def _subject(self, column: int) -> Subject:
        return Subject(self._table.reference(column), self._forced.get(column))

    def _all_cells(self) -> Iterator[tuple[int, Sequence[int], Sequence[Any]]]:
        for block in self._blocks():
            yield from ((name, block.lines, block.columns[name]) for name in self._names)

    def read(self, block: Block) -> Iterator[dict[int, Any]]:
        """Yields the values of each row by column. A value may be a `Fault`."""
        columns = {index: self._column(index, block.columns[index]) for index in self._names}
        for index, name in self._names.items():
            given = self._given_units.get(index)
            above = self._table.unit(index) or self._stated_units.get(index, "")
            own = given or self.reader.unit(index, above)
            group_unit = self._table.group_units.get(index, "")
            if unit := given or or_possible(
                beyond_name(name, own), self._possible_units, group_unit, own=own
            ):
                self.units[name] = unit_under(self._table.header[index], unit)
        for row in range(len(block.lines)):
            yield {index: values[row] for index, values in columns.items()}

    def _column(self, index: int, cells: Sequence[Any]) -> list[Any]:
        is_typed = self._table.has_typed_columns and index not in self._forced
        if is_typed and all(type(cell) is str for cell in cells):
            return [cell or GAP for cell in cells]
        return self.reader.read(index, cells)[0]

    def named(
        self, values: dict[int, Any], cells: Sequence[Any]
    ) -> tuple[dict[str, Any], dict[str, str]]:
        """Returns a row's values by name, without gaps, and the `texts` of its entry."""
        texts = {
            self._names[index]: text
            for index, value in values.items()
            if isinstance(value, int | float)
            if (text := self.reader.digits(index, cells[index])) != str(value)
        }
        return {self._names[i]: value for i, value in values.items() if value is not GAP}, texts


def _relation(columns: Columns, text: str) -> tuple[str, int]:
    name, _, column = text.partition("=")
    if not name or not column:
        detail = f"--relate takes NAME=COL, such as locatedIn=Room, not {quoted(text)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return name, columns.take(column, "--relate")


def relationship_records(table: Table, mapping: TableMapping) -> Iterator[Record]:
    """Yields the records of a table with a relationship in each row."""
    doubts = Doubts(table.name)
    named = (reference for text in mapping.column for reference in (text, text.partition("=")[0]))
    is_meant = any(
        table.find(reference) is not None for reference in named
    )  # else for another file
    summed = map(table.reference, summed_columns(table, mapping))
    mapping = replace(mapping, column=(*summed, *(mapping.column if is_meant else ())))
    columns = Columns(table, first_block(table), mapping, doubts)
    source = columns.take(mapping.source_column or "source", "--source-column")
    target = columns.take(mapping.target_column or "target", "--target-column")
    kind = columns.take_optional(mapping.name_column, "--name-column")
    if kind is None and not mapping.relationship:
        kind = _column_of_names(table, columns, doubts)
    names = _Names(table, mapping, doubts)
    example = None
    columns.check_names(chosen := columns.take_chosen())
    described = _PropertyColumns(table, mapping, chosen, doubts, table.blocks)

    def row(block: Block, by_column: list[dict[int, Any]], index: int) -> Iterator[Record]:
        line, cells = block.row(index)
        values, spelled = described.named(by_column[index], cells)
        start = names.one(cells[source])
        targets = names.targets(cells[target], line)
        name = ("" if kind is None else names.one(cells[kind])) or mapping.relationship
        if not (start and name and targets):
            yield table.refusal((line, cells), INCOMPLETE)
        elif faults := [key for key, value in values.items() if type(value) is Fault]:
            yield table.refusal((line, cells), values[faults[0]].cause, quoted(faults[0]))
        else:
            position = Position(table.name, line)
            yield from (
                RelationshipEntry(
                    position, start, name, target, values, bool(values), described.units, spelled
                )
                for target in targets
            )

    def rows() -> Iterator[Record]:
        for block in table.blocks():
            yield from unused_cells(table, block, columns.free)
            yield from row_by_row(table, block, partial(row, block, [*described.read(block)]))

    for record in Quantities(table, mapping, chosen, doubts).settled(rows):
        example = example or _example(record)
        yield record
    doubts.stop_if_any()
    yield from table.summary(described.reader.remarks)
    yield from [example] if example else []
    yield from map(table.note, (*table.notes, *columns.notes, *described.reader.notes))


def _column_of_names(table: Table, columns: Columns, doubts: Doubts) -> int | None:
    """Returns the column with the names of relationships, or adds a doubt."""
    if (index := columns.take_usual("relationship", "name")) is not None:
        return index
    answers = [FileAnswer("they all have one name", {"relationship": "NAME"}, blank="NAME")]
    for column in columns.mostly(lambda cell: kind_of(cell) is Kind.WORD, columns.free)[
        :_ANSWERS_MAX
    ]:
        label = f"their names are in the column {table.label(column)}"
        rank = 0 if _OF_NAMES.search(table.header[column]) else len(answers)
        answers.insert(rank, FileAnswer(label, {"name_column": table.reference(column)}))
    sentence = "the relationships have no name: add --name-column or --relationship"
    doubts.add(sentence, "name_column relationship", answers=answers)
    return None


def _example(record: Record) -> Note | None:
    if not isinstance(record, RelationshipEntry):
        return None
    texts = [f"{key} = {value_label(value, 200)}" for key, value in record.properties.items()]
    words = [f"line {record.position.line} is read as", *record[1:4], *texts]
    return Note(printable("   ".join(words), 200))


def read_tags(table: Table) -> dict[str, tuple[str, str]]:
    """Returns the twin and the series of each tag.

    Raises:
        LedgerError: FILE_UNREADABLE for a row that is incomplete or contradicts another.
    """
    indexes = [table.index(header, "--tags") for header in ("tag", "twin", "series")]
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
                cell.lower() in _NO_NAMES or SHEET_ERROR.fullmatch(cell)
                for cell in (tag, twin, series)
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
