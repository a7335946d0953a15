"""Keeps the answers about one table of a package from changing how its other tables are read."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from twinledger.exchange.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    ambiguity,
    questions_of,
)
from twinledger.exchange.records import Record, Refusal, RelationshipEntry, SampleRun, TwinEntry
from twinledger.exchange.tables.asking.inquiries import Reader, with_stand_in
from twinledger.exchange.tables.mapping import Options, TableMapping
from twinledger.exchange.tables.table import argument
from twinledger.ledger.errors import LedgerError

_TABLES_MAX: Final = 8
_RECORDS_MAX: Final = 20
_DATA: Final = (SampleRun, TwinEntry, RelationshipEntry, Refusal)


def read_beside_others(
    table: str, readers: Mapping[str, Reader], mapping: TableMapping
) -> Iterator[Record]:
    """Yields the records of one of several tables that share their options."""
    try:
        yield from readers[table](mapping)
    except FileAmbiguous as error:
        raise _for_all_tables(error, table, readers, mapping) from None


def _for_all_tables(
    error: FileAmbiguous, asking: str, readers: Mapping[str, Reader], mapping: TableMapping
) -> FileAmbiguous:
    """Returns the questions of the table `asking` without the answers that would harm another.

    If that leaves one without answers, it asks which table to import. Of many tables, it compares
    the beginnings of a few that are spread over the package.
    """
    questions, others = questions_of(error), [each for each in readers if each != asking]
    for other in others[:: 1 + len(others) // _TABLES_MAX]:
        read = readers[other]
        options: Options = mapping.given()
        own = _beginning(read, options)[1]
        asked = [it.options for each in own for it in each.answers]
        for answer in (each.answers[0] for each in own if each.answers):
            options = _with(answer, options)
        for index, question in enumerate(questions):
            if all(each.options in asked for each in question.answers):
                continue
            before = _beginning(read, options)
            harmless = tuple(
                each
                for each in question.answers
                if each.options in asked or _beginning(read, _with(each, options)) == before
            )
            if not harmless or any(it.blank and it not in harmless for it in question.answers):
                return _one_at_a_time(question, other, [asking, *others])
            questions[index] = question._replace(answers=harmless)
    # The answer that was removed may be the true one for this table.
    error.questions = [
        it if it == whole else it._replace(answers=(*it.answers, _only(asking)))
        for it, whole in zip(questions, questions_of(error), strict=True)
    ]
    return error


def _only(table: str) -> FileAnswer:
    return FileAnswer(f"only {table} for now", {"table": [table]})


def _with(answer: FileAnswer, options: Options) -> Options:
    stand_in = with_stand_in(answer, zone="+05:15")  # no header states this zone
    return stand_in.added_to(options) if stand_in else options


def _beginning(read: Reader, options: Options) -> tuple[list[object], list[FileQuestion]]:
    try:
        data = (each for each in read(TableMapping.of(options)) if isinstance(each, _DATA))
        return [*islice(data, _RECORDS_MAX)], []
    except LedgerError as error:
        return [], questions_of(error)


def _one_at_a_time(question: FileQuestion, other: str, tables: list[str]) -> FileAmbiguous:
    problem = f"{question.problem}, and the answer would also change {argument(other)}"
    answers = map(_only, tables[:_TABLES_MAX])
    text = f"{problem}: import each on its own with --table NAME"
    return ambiguity([FileQuestion(question.file, text, ("table",), tuple(answers))])
