"""Keeps the answers about one table of a package from changing how its other tables are read.

The tables share their options. So an answer is offered only if all of them ask for it.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from twinledger.bulk.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    ambiguity,
    questions_of,
)
from twinledger.bulk.records import Gaps, Position, Record
from twinledger.bulk.tables.asking.inquiries import Reader, offered
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import argument, listed
from twinledger.core.ledger.errors import LedgerError

_GROUPS_MAX: Final = 8


def read_beside_others(
    table: str, readers: Mapping[str, Reader], mapping: TableMapping, kind: str
) -> Iterator[Record]:
    """Yields the records of one of several tables that share their options."""
    try:
        yield from readers[table](mapping)
    except FileAmbiguous as error:
        questions = questions_of(error)
        groups = {_answers(questions): [table]}
        for other in (reader for reader in readers if reader != table):
            groups.setdefault(_asked(readers[other], mapping), []).append(other)
            yield Gaps(0)  # the caller may have been cancelled
        common = frozenset.intersection(*groups)
        shared = [
            question._replace(
                answers=tuple(
                    answer for answer in question.answers if repr(answer.options) in common
                )
            )
            for question in questions
            if all(repr(answer.options) in common for answer in offered(question))
        ] or [
            question
            for question in questions
            if question.options == ("sum",) and _all_take(question, readers, mapping)
        ]
        asked = ambiguity(shared or [_in_groups(questions[0], [*groups.values()], kind)])
        asked.first_rows = error.first_rows
        raise asked from None


def only_answers(kind: str, groups: Iterable[list[str]]) -> list[FileAnswer]:
    """Returns the answers that each choose a group of tables, or one sheet."""
    if kind == "sheet":
        answers = (
            FileAnswer(f"only {name} for now", {kind: name}) for group in groups for name in group
        )
    else:
        answers = (FileAnswer(f"only {listed(group)} for now", {kind: group}) for group in groups)
    return [*islice(answers, _GROUPS_MAX)]


def _all_take(question: FileQuestion, readers: Mapping[str, Reader], mapping: TableMapping) -> bool:
    """--sum changes no table without repeats, and separate imports would hide a shared part."""
    answered = TableMapping.of(question.answers[0].added_to(mapping.given()))
    for read in readers.values():
        try:
            next(iter(read(answered)), None)
        except LedgerError:
            return False
    return True


def _asked(read: Reader, mapping: TableMapping) -> frozenset[str]:
    try:
        deque(read(mapping), maxlen=0)
    except LedgerError as error:
        return _answers(questions_of(error))
    return frozenset()


def _answers(questions: list[FileQuestion]) -> frozenset[str]:
    return frozenset(repr(answer.options) for question in questions for answer in question.answers)


def _in_groups(question: FileQuestion, groups: list[list[str]], kind: str) -> FileQuestion:
    return FileQuestion.of(
        Position(question.file),
        f"{question.problem}, and the answer may not fit {argument(groups[1][0])}",
        f"import them one after the other with --{kind} NAME, with a twin for each sensor",
        only_answers(kind, groups),
    )
