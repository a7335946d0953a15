"""Reads the spreadsheets of Azure Digital Twins Explorer.

A row creates a twin if it names a model, and a relationship to that twin if it names a source.
"""

import zipfile
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from twinledger.exchange.graphs.azure import AzureGraph
from twinledger.exchange.graphs.documents import values_of_text
from twinledger.exchange.graphs.properties import loss_records
from twinledger.exchange.records import Position, Record, Refusal
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt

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
            if twice := [each for each in _TITLES if titles.count(each) > 1]:
                detail = f"{Position(name, number)}: two columns are called {excerpt(twice[0])}"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
            return _Sheet(name, titles).records(rows)
    return None


class _Sheet:
    """The rows below a header."""

    def __init__(self, name: str, titles: Sequence[str]) -> None:
        self._name = name
        self._columns = {titles.index(each): each for each in _TITLES if each in titles}
        self._graph = AzureGraph()
        self._twins: dict[str, tuple[str, str]] = {}

    def records(self, rows: Rows) -> Iterator[Record]:
        for number, cells in rows:
            position = Position(self._name, number)
            known = {self._columns[at]: it for at, it in enumerate(cells) if at in self._columns}
            others = sum(it != "" for at, it in enumerate(cells) if at not in self._columns)
            self._graph.losses["cells in columns that Explorer's format does not have"] += others
            try:
                texts = [_text(known.get(title, "")) for title in _TITLES]
                yield from self._row(position, texts) if any(texts) else ()
            except _RowError as error:
                yield Refusal(position, error.args[0], error.args[1], [*map(str, cells)])
        yield from loss_records(self._graph.losses)

    def _row(self, position: Position, texts: Sequence[str]) -> list[Record]:
        model, twin, source, name, data = texts
        if not twin:
            raise _RowError("a row has no ID", "")
        if bool(source) != bool(name):
            raise _RowError("a row has only one of a relationship's source and name", excerpt(twin))
        if not model and (data or not source):
            raise _RowError("a row without a ModelID can only add a relationship", excerpt(twin))
        records: list[Record] = []
        first = self._twins.get(twin)
        is_repeat = first is not None and model == first[0] and data in ("", first[1])
        if model and not is_repeat:
            records += self._graph.twin(position, twin, model, _object(data, position))
            self._twins.setdefault(twin, (model, data))
        if source:
            records += self._graph.relationship(position, source, name, twin)
        return records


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
