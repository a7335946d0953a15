"""Stops an import in which several files or sheets count the same part.

They may be lists of different assemblies, or a list and its copy or summary. So quantities are
added up only within a table.
"""

from collections.abc import Hashable, Iterator, Sequence
from typing import Final

from twinledger.bulk.questions import FileAmbiguous, FileAnswer, FileQuestion, ambiguity
from twinledger.bulk.records import Position, Record, RelationshipEntry, TwinEntry
from twinledger.bulk.tables.asking.inquiries import Reader
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.quantities import counted_parts
from twinledger.bulk.tables.table import quoted
from twinledger.core.ledger.errors import Code, LedgerError

_JOIN: Final = "put the rows into one table"
ONCE: Final = FileAnswer("a repeated row counts once, in any table", {"sum": ["none"]})


class SharedParts:
    """Remembers who counts each part. A source may be read many times, with other options.

    Attributes:
        are_shared: Whether a question was raised.
    """

    def __init__(self) -> None:
        self._tables: dict[Hashable, dict[Hashable, str]] = {}
        """The first two sources of each part, and of each part with its quantity."""
        self.are_shared = False

    def checked(self, source: Hashable, read: Reader, mapping: TableMapping) -> Iterator[Record]:
        """Yields the records of one source. Raises FILE_AMBIGUOUS, or with --sum BAD_REQUEST."""
        own = dict[Hashable, str]()
        shared = list[FileQuestion]()
        try:
            for record in read(mapping):
                if isinstance(record, (TwinEntry, RelationshipEntry)) and record.is_from_table:
                    shared = [*shared, *self._questions(source, record, mapping, own)][:1]
                yield record
        except FileAmbiguous as error:
            if not shared or mapping.sum:
                raise
            both = ambiguity(_with_shared(error.questions, shared[0]))
            both.first_rows = error.first_rows
            raise both from None
        if shared and mapping.sum:
            raise LedgerError(Code.BAD_REQUEST, f"{shared[0].file}: {shared[0].problem}; {_JOIN}")
        if shared:
            raise ambiguity(shared)

    def _questions(
        self,
        source: Hashable,
        record: TwinEntry | RelationshipEntry,
        mapping: TableMapping,
        own: dict[Hashable, str],
    ) -> Iterator[FileQuestion]:
        table = record.position.file
        for part, value in counted_parts(record, mapping):
            for key in (part, (part, value)):
                if len(tables := self._tables.setdefault(key, {})) <= 1:
                    tables.setdefault(source, table)
            # The plan stops at different quantities, so they cannot vanish.
            key = part if mapping.sum else (part, value)
            others = [
                name for other_source, name in self._tables[key].items() if other_source != source
            ]
            others += {own.setdefault(key, table)} - {table}
            if others and (value or mapping.sum):
                self.are_shared = True
                problem = (
                    f"{others[0]} counts {quoted(' '.join(part[0]))} too, and quantities add up"
                    " only within a table"
                )
                advice = f"{_JOIN}, or count them once with --sum none"
                yield FileQuestion.of(Position(table), problem, advice, [ONCE])


def _with_shared(own: Sequence[FileQuestion], shared: FileQuestion) -> list[FileQuestion]:
    """Makes one question of a shared part and of repeats in a table, which cannot add up now."""
    repeats = [question.problem for question in own if question.options == ("sum",)]
    others = [question for question in own if question.options != ("sum",)]
    return [*others, shared._replace(text="; ".join([*repeats, shared.text]))]
