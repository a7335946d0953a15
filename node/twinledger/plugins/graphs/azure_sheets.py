"""Reads the spreadsheets of Azure Digital Twins Explorer.

A row creates a twin if it names a model, and a relationship to that twin if it names a source.
"""

import zipfile
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from twinledger.bulk.json_files import values_of_text
from twinledger.bulk.properties import loss_records
from twinledger.bulk.records import (
    Fate,
    Item,
    Position,
    Record,
    Refusal,
    RefusedTwin,
    Tally,
    TwinEntry,
    counted_row,
    dropped,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.plugins.graphs.azure import AzureGraph

Rows = Iterator[tuple[int, list[object]]]

_TITLES: Final = ("modelid", "idmustbeunique", "relationshipfrom", "relationshipname", "initdata")
"""Explorer's columns, without case, spaces and brackets."""
_MARK: Final = b"must be unique"
_HEADER_ROWS_MAX: Final = 20
_PIECE_BYTES: Final = 2**18
_EXACT_MAX: Final = 10**15
"""A spreadsheet rounds longer numbers."""


def may_be_graph(package: zipfile.ZipFile) -> bool:
    """Returns whether a workbook has a title of Explorer's anywhere, without parsing it."""
    for member in package.namelist():
        is_shared = member.lower() == "xl/sharedstrings.xml"
        if is_shared or member.startswith("xl/worksheets/"):
            with package.open(member) as stream:
                text = b""
                while piece := stream.read(_PIECE_BYTES):
                    if _MARK in (text := text[-len(_MARK) :] + piece.lower()):
                        return True
                    if not is_shared:  # a sheet's titles are at its start
                        break
    return False


def read_sheet(rows: Rows, name: str) -> Iterator[Record] | None:
    """Returns the records of a sheet; None if it does not have Explorer's columns."""
    for number, cells in islice(rows, _HEADER_ROWS_MAX):
        titles = ["".join(filter(str.isalnum, str(cell).lower())) for cell in cells]
        if _TITLES[0] in titles and _TITLES[1] in titles:
            if twice := [title for title in _TITLES if titles.count(title) > 1]:
                detail = f"{Position(name, number)}: two columns are called {excerpt(twice[0])}"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            return _Sheet(name, titles).records(rows)
    return None


class _Sheet:
    """The rows below a header."""

    def __init__(self, name: str, titles: Sequence[str]) -> None:
        self._name = name
        self._columns = {titles.index(title): title for title in _TITLES if title in titles}
        self._graph = AzureGraph()
        self._twins: dict[str, tuple[str, str]] = {}

    def records(self, rows: Rows) -> Iterator[Record]:
        for number, cells in rows:
            position = Position(self._name, number)
            known = {
                self._columns[at]: cell for at, cell in enumerate(cells) if at in self._columns
            }
            others = sum(cell != "" for at, cell in enumerate(cells) if at not in self._columns)
            self._graph.losses["cells in columns that Explorer's format does not have"] += others
            if any(cell != "" for cell in cells):
                yield Tally(Item.ROWS, Fate.READ)
                yield from counted_row(self._row(position, known, cells))
        yield from loss_records(self._graph.losses)

    def _row(
        self, position: Position, known: dict[str, object], cells: list[object]
    ) -> Iterator[Record]:
        try:
            yield from self._parts(position, [known.get(title, "") for title in _TITLES])
        except _RowError as error:
            yield Refusal(position, error.args[0], error.args[1], [*map(str, cells)])

    def _parts(self, position: Position, cells: Sequence[object]) -> Iterator[Record]:
        """Yields a row's twin, and then its relationship, whose faults do not cost the twin."""
        model, twin = map(_text, cells[:2])
        if not twin:
            if any(map(_text, cells)):
                raise _RowError("a row has no ID", "")
            return
        if model:
            yield from self._twin(position, twin, model, cells[4])
        try:
            source, name = map(_text, cells[2:4])
            _check_ends(source, name, twin)
        except _RowError:
            yield from dropped(Item.RELATIONSHIPS, Fate.REFUSED, position) if model else ()
            raise
        if not model and (_text(cells[4]) or not source):
            raise _RowError("a row without a ModelID can only add a relationship", excerpt(twin))
        if source:
            yield from self._graph.relationship(position, source, name, twin)

    def _twin(self, position: Position, twin: str, model: str, cell: object) -> Iterator[Record]:
        try:
            values = _object(data := _text(cell), position)
        except _RowError:
            yield RefusedTwin(TwinEntry(position, twin, model))
            raise
        first = self._twins.get(twin)
        if first is not None and model == first[0] and data in ("", first[1]):
            yield from dropped(Item.TWINS, Fate.MERGED, position)
        else:
            yield from self._graph.twin(position, twin, model, values)
            self._twins.setdefault(twin, (model, data))


def _check_ends(source: str, name: str, twin: str) -> None:
    if bool(source) != bool(name):
        cause = "a row has only one of a relationship's source and name, so it adds no relationship"
        raise _RowError(cause, excerpt(twin))


class _RowError(Exception):
    """A row cannot be read. The arguments are the cause and the detail."""


def _text(cell: object) -> str:
    if isinstance(cell, str):
        return cell.strip()
    is_whole = isinstance(cell, int | float) and abs(cell) < _EXACT_MAX and cell % 1 == 0
    if is_whole and not isinstance(cell, bool):
        return f"{cell:.0f}"
    raise _RowError("a cell is neither a text nor a whole number; format it as text", str(cell))


def _object(data: str, position: Position) -> dict[str, object]:
    cause = "Init Data is not a JSON object"
    try:
        values = [value for _, value in values_of_text(data or "{}", position)]
    except LedgerError as error:
        raise _RowError(cause, error.fields.get("problem", error.detail)) from None
    if len(values) != 1 or not isinstance(values[0], dict):
        raise _RowError(cause, excerpt(data))
    return values[0]
