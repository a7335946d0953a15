"""Adds up a quantity over the rows that name the same twin or relationship, or asks whether to.

Such rows become one. In a parts list, twice four bolts must not quietly become four.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, TypeAlias

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import ENTRIES_MAX, Record, RelationshipEntry, TwinEntry, advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Table, first_block, folded, quoted
from twinledger.core.inputs.cells import Kind, kind_of, written
from twinledger.core.inputs.findings import Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

_QUANTITY: Final = lazy_pattern(
    r"\b(qn?ty|quantit(y|ies|é|à)|pcs|pieces|qté|cantidad|quantidade|ilość|množství)\b"
    r"|^(count|amount|menge|anzahl|stück(zahl)?|stk|aantal|antal|počet|adet|数量)\.?( ?[\[(].*)?$"
)
_OF_PARTS_LISTS: Final = lazy_pattern(
    r"qn?t[yé]|[qc]u?anti|pcs|pieces|menge|stück|stk|ilość|množství|数量|\b(has ?)?part|component"
    r"|assembl|\bbom\b|material|arti[ck]|\bitem|teil|baugruppe|komponente|onderdeel"
)
_UNIT: Final = lazy_pattern(
    r".*\b(b?uom|u/?m|un|unit( of measure)?|unité|unidad|b?me|\w*einheit)\.?"
)
_MEASURES: Final = frozenset({"mm", "cm", "m", "g", "kg", "ml", "l", "ft", "lb", "pcs", "ea"})
_Key: TypeAlias = tuple[tuple[str, ...], str]
"""A twin's name or a relationship's three, and the name of a property."""


@lru_cache(maxsize=4096)
def is_quantity(header: str) -> bool:
    """Returns whether a column is called like one that counts or measures parts."""
    return bool(_QUANTITY.search(folded(header)))


def summed_columns(table: Table, mapping: TableMapping) -> list[int]:
    """Returns the columns that --sum names."""
    return [table.index(reference, "--sum") for reference in mapping.sum if reference != "none"]


class Quantities:
    """The quantities among the properties of one table."""

    def __init__(
        self,
        table: Table,
        mapping: TableMapping,
        names: Mapping[int, str],
        doubts: Doubts,
        relations: Sequence[tuple[str, int]] = (),
    ) -> None:
        """`names` has the property of each column, and `relations` the columns of targets."""
        self._table, self._doubts = table, doubts
        columns = summed_columns(table, mapping)
        self._adds = bool(columns)
        if not mapping.sum:
            columns = [index for index in names if is_quantity(table.header[index])]
        if others := [column for column in columns if column not in names]:
            detail = f"{table.name}: --sum names {table.labels(others)}, which is not imported"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self._columns = {names[column]: column for column in columns}
        words = map(folded, (*table.header, *(name for name, _ in relations)))
        self._is_parts_list = any(map(_OF_PARTS_LISTS.search, words))
        # Any other register repeats a twin's row only to name a further target.
        self._targets = [] if self._is_parts_list else [index for _, index in relations]

    def settled(self, read: Callable[[], Iterator[Record]]) -> Iterator[Record]:
        """Returns the records that `read` yields. With --sum, each has the total of its rows."""
        if not self._columns:
            return read()
        return self._with_totals(read) if self._adds else self._watched(read())

    def _watched(self, records: Iterator[Record]) -> Iterator[Record]:
        """Asks about equal quantities. Different ones are a conflict, so they cannot vanish."""
        lines: dict[tuple[_Key, float, str], int] = {}
        targets_in = self._cells_by_line(self._targets)
        note = ""
        for record in records:
            for key, value, line in self._in(record, len(lines)):
                is_number = type(value) in (int, float) and value
                row = key, value, targets_in(line)
                if is_number and (first := lines.setdefault(row, line)) != line:
                    if self._is_parts_list or isinstance(record, RelationshipEntry):
                        self._ask(key, first, line)
                    label = self._table.label(self._columns[key[1]])
                    note = f"a repeated row counts once; --sum {label} adds such rows up"
            yield record
        if note:
            yield self._table.note(advising(note, "sum", weight=Weight.NOTE))

    def _cells_by_line(self, columns: Sequence[int]) -> Callable[[int], str]:
        """Returns a function that gives some cells of a row as one text."""
        texts: dict[int, str] = {}
        for block in self._table.blocks() if columns else ():
            self._check_size(len(texts))
            for line, *cells in zip(block.lines, *(block.columns[i] for i in columns), strict=True):
                texts[line] = " ".join(map(written, cells))
        return lambda line: texts.get(line, "")

    def _unit_columns(self) -> list[int]:
        summed = self._columns.values()
        cells = first_block(self._table).columns
        return [
            index
            for index, header in enumerate(self._table.header)
            if _UNIT.fullmatch(folded(header))
            or (index - 1 in summed and any(written(cell) in _MEASURES for cell in cells[index]))
            if any(cell and kind_of(cell) is Kind.WORD for cell in cells[index])
        ]

    def _ask(self, key: _Key, first: int, line: int) -> None:
        table = self._table
        columns = self._columns.values()
        options = " ".join(f"--sum {table.label(column)}" for column in columns)
        self._doubts.add(
            f"{quoted(' '.join(key[0]))} repeats line {first}, and its {quoted(key[1])} may count"
            f" twice or once: add {options} or --sum none",
            "sum",
            topic="--sum",
            line=line,
            answers=[
                FileAnswer("repeated rows add up", {"sum": [*map(table.reference, columns)]}),
                FileAnswer("a repeated row counts once", {"sum": ["none"]}),
            ],
        )

    def _with_totals(self, read: Callable[[], Iterator[Record]]) -> Iterator[Record]:
        totals: dict[_Key, Any] = {}
        repeated = set[_Key]()
        units = dict[_Key, str]()
        unit_in = self._cells_by_line(self._unit_columns())
        for record in read():
            for key, value, line in self._in(record, len(totals)):
                if units.setdefault(key, unit := unit_in(line)).lower() != unit.lower():
                    both = f"{quoted(units[key])} and {quoted(unit)}"
                    detail = f"line {line}: --sum cannot add {both}; give these rows one unit"
                    raise LedgerError(Code.BAD_REQUEST, f"{self._table.name}, {detail}")
                if key in totals:
                    repeated.add(key)
                totals[key] = self._sum(totals[key], value, line) if key in totals else value
        for record in read():
            sums = {key[1]: totals[key] for key, _, _ in self._in(record, 0) if key in repeated}
            yield _with_values(record, sums) if sums else record
        note = f"{self._table.labels(self._columns.values())} is added up over repeated rows"
        if repeated:
            first = min(repeated)
            yield self._table.note(f"{note}, so {quoted(' '.join(first[0]))} has {totals[first]}")

    def _sum(self, total: Any, value: Any, line: int) -> float:
        if not {type(total), type(value)} <= {int, float}:
            self._doubts.stop_if_any()
            detail = f"--sum cannot add {quoted(total)} and {quoted(value)}"
            raise LedgerError(Code.BAD_REQUEST, f"{self._table.name}, line {line}: {detail}")
        exact = Decimal(repr(total)) + Decimal(repr(value))
        return int(exact) if type(total) is type(value) is int else float(exact)

    def _check_size(self, held: int) -> None:
        if held > ENTRIES_MAX * len(self._columns):
            detail = f"{self._table.name} has more than {ENTRIES_MAX:,} twins or relationships"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def _in(self, record: Record, held: int) -> list[tuple[_Key, Any, int]]:
        """Returns a record's quantities with their line. The caller has `held` in memory."""
        self._check_size(held)
        if not isinstance(record, TwinEntry | RelationshipEntry):
            return []
        names, values = _names_and_values(record)
        line = record.position.line
        return [
            ((names, column), values[column], line) for column in self._columns if column in values
        ]


def counted_parts(
    record: TwinEntry | RelationshipEntry, mapping: TableMapping
) -> list[tuple[_Key, float]]:
    """Returns the numbers of a record that may count a part, for a caller without its table."""
    if {*mapping.sum} == {"none"}:
        return []
    names, values = _names_and_values(record)
    renamed = (option.rpartition("=") for option in (*mapping.column, *mapping.rename))
    headers = {new: old for old, _, new in renamed if old}
    numbers = {
        key: headers.get(key, key) for key, value in values.items() if type(value) in (int, float)
    }
    if mapping.sum:
        summed = {*map(folded, mapping.sum)}
        by_number = any(map(str.isdecimal, (*summed, *headers.values())))
        keys = [key for key, header in numbers.items() if by_number or folded(header) in summed]
    else:
        keys = [key for key, header in numbers.items() if is_quantity(header)]
        words = map(folded, (*numbers.values(), *values, mapping.id or "", *mapping.relate))
        if keys and isinstance(record, TwinEntry) and not any(map(_OF_PARTS_LISTS.search, words)):
            return []
    return [((names, key), values[key]) for key in keys]


def _names_and_values(
    record: TwinEntry | RelationshipEntry,
) -> tuple[tuple[str, ...], Mapping[str, Any]]:
    if isinstance(record, TwinEntry):
        return (record.id,), record.reported
    return record[1:4], record.properties


def _with_values(record: Record, sums: dict[str, Any]) -> Record:
    texts = {name: str(value) for name, value in sums.items()}
    if isinstance(record, RelationshipEntry):
        properties = {**record.properties, **sums}
        return record._replace(properties=properties, texts={**record.texts, **texts})
    if isinstance(record, TwinEntry):
        record.reported, record.texts = {**record.reported, **sums}, {**record.texts, **texts}
    return record
