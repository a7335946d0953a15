"""Rewords the questions about a table, naming only the options of a command for one series."""

import re
from typing import Final

from twinledger.bulk.option_kinds import OF_ONE_SERIES
from twinledger.bulk.questions import FileQuestion, ambiguity
from twinledger.bulk.tables.asking.inquiries import Reader, inquire
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import argument
from twinledger.core.ledger.errors import LedgerError

_KNOWN: Final = frozenset(OF_ONE_SERIES)


def all_questions(read: Reader, mapping: TableMapping, error: LedgerError) -> str:
    """Returns the detail of FILE_AMBIGUOUS with the questions that hide behind its own."""
    # These commands accept two values for one time.
    options = mapping.given() | {"on_conflict": "write"}
    return ambiguity([*map(_with_own_advice, inquire(read, options, error).questions)]).detail


def _with_own_advice(question: FileQuestion) -> FileQuestion:
    advice = question.advice
    named = {flag.replace("-", "_") for flag in re.findall(r"(?<!\S)--([a-z-]+)", advice)}
    # Their --text takes no column.
    if named <= _KNOWN | {"text"} and not re.search(r"--text (?!or |reads )", advice):
        return question
    answers = [
        " ".join(
            _option_text(key, value)
            for key, value in TableMapping.of(answer.options).given().items()
        )
        + f" ({answer.label})"
        for answer in question.answers
        if answer.options.keys() <= _KNOWN and None not in answer.options.values()
    ]
    answers = answers or [_option_text(option, True) for option in sorted(named & _KNOWN)]
    advice = f"add {' or '.join(answers)}" if answers else "correct the file, or import it instead"
    return question._replace(text=f"{question.problem}: {advice}", advice=advice)


def _option_text(key: str, given: object) -> str:
    flag = f"--{key.replace('_', '-')}"
    values = given if isinstance(given, tuple) else [given]
    return flag if given is True else " ".join(f"{flag} {argument(str(value))}" for value in values)
