"""Stops an import in which several files or sheets count the same part.

They may be lists of different assemblies, or a list and its copy or summary. So quantities are
added up only within a table.
"""

from collections.abc import Hashable, Iterator
from typing import NamedTuple

from twinledger.exchange.questions import FileAnswer, FileQuestion, ambiguity
from twinledger.exchange.records import Position, Record, RelationshipEntry, TwinEntry
from twinledger.exchange.tables.asking.inquiries import Reader
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.quantities import counted_parts
from twinledger.exchange.tables.table import quoted
from twinledger.ledger.errors import Code, LedgerError


class _Count(NamedTuple):
    table: str
    source: Hashable


class SharedParts:
    """Remembers who counts each part. A source may be read many times, with other options.

    Attributes:
        are_shared: Whether a question was raised.
    """

    def __init__(self) -> None:
        self._first: dict[Hashable, _Count] = {}
        self._second: dict[Hashable, _Count] = {}
        self.are_shared = False

    def checked(self, source: Hashable, read: Reader, mapping: TableMapping) -> Iterator[Record]:
        """Yields the records of one source. Raises FILE_AMBIGUOUS, or with --sum BAD_REQUEST."""
        own: dict[Hashable, _Count] = {}
        for record in read(mapping):
            if isinstance(record, (TwinEntry, RelationshipEntry)) and record.is_from_table:
                for part, value in counted_parts(record, mapping):
                    # Different quantities are a conflict in the plan, so they cannot vanish.
                    key = part if mapping.sum else (part, value)
                    this = _Count(record.position.file, source)
                    if (value or mapping.sum) and (other := self._other(key, this, own)):
                        self.are_shared = True
                        raise _error(" ".join(part[0]), this, other, adds=bool(mapping.sum))
            yield record

    def _other(self, key: Hashable, this: _Count, own: dict[Hashable, _Count]) -> _Count | None:
        if (first := self._first.setdefault(key, this)).source != this.source:
            self._second[key] = this
            return first
        return own[key] if own.setdefault(key, this) != this else self._second.get(key)


def _error(part: str, this: _Count, other: _Count, *, adds: bool) -> LedgerError:
    problem = f"{other.table} counts {quoted(part)} too, and quantities add up only within a table"
    advice = "put the rows into one table"
    if adds:
        return LedgerError(Code.BAD_REQUEST, f"{this.table}: {problem}; {advice}")
    once = [FileAnswer("a repeated row counts once", {"sum": ["none"]})]
    advice += ", or count them once with --sum none"
    return ambiguity([FileQuestion.of(Position(this.table), problem, advice, once)])
