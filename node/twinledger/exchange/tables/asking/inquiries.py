"""Finds all questions about a source at once, by reading it again with possible answers.

A reader stops at its first doubts, and others hide behind them: no time is read until the header is
known. Nothing of these trial readings is imported.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from twinledger.exchange.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    FirstRows,
    Inquiry,
    questions_of,
)
from twinledger.exchange.records import Record
from twinledger.exchange.tables.asking.foresight import Foresight
from twinledger.exchange.tables.mapping import Options, TableMapping
from twinledger.ledger.errors import LedgerError

SOLUTIONS_MAX: Final = 4
READINGS_MAX: Final = 12
_ITEMS_MAX: Final = 1_000_000
"""Where a trial reading ends. Nobody should wait minutes to be asked for a twin's name."""
_NAMING: Final = frozenset({"twin", "series", "rename", "column", "relationship", "relate"})

Reader: TypeAlias = Callable[[TableMapping], Iterable[Record]]


class Trial(NamedTuple):
    """The outcome of one reading.

    Attributes:
        questions: What stopped it, or else what would stop the import.
        first_rows: The table at which it stopped.
        is_read: Whether the reader had no doubts.
        is_table: As in `Inquiry`.
    """

    questions: Sequence[FileQuestion]
    first_rows: FirstRows | None = None
    is_read: bool = False
    is_table: bool = True

    @classmethod
    def stopped_by(cls, error: LedgerError) -> "Trial":
        """Returns the outcome of a reading that raised an error."""
        rows = error.first_rows if isinstance(error, FileAmbiguous) else None
        return cls(questions_of(error), rows)


def try_reading(read: Reader, options: Options, *, knows_times: bool = True) -> Trial:
    """Reads a source once. Raises the reader's errors, except for its questions."""
    foresight = Foresight()
    try:
        for record in read(TableMapping.among(options).of_files()):
            foresight.add(record)
            if foresight.item_count > _ITEMS_MAX:
                break
    except FileAmbiguous as error:
        return Trial.stopped_by(error)
    questions = [*foresight.questions(options, knows_times=knows_times)]
    return Trial(questions, is_read=True, is_table=foresight.is_table)


def inquire(read: Reader, options: Options, error: LedgerError | None = None) -> Inquiry:
    """Returns all that is open about a source. `error` is that of a reading with these options."""
    search = _Search(read, options)
    first = Trial.stopped_by(error) if error else search.trial(())
    search.explore(first, (), is_likeliest=True)
    solutions = search.solutions if search.is_complete else []
    return Inquiry([*search.questions.values()], search.first_rows, solutions, first.is_table)


def offered(question: FileQuestion) -> Sequence[FileAnswer]:
    """Returns the answers that each deserve a command."""
    first = question.answers[:1]
    return first if first and (first[0].is_safe or first[0].blank) else question.answers


class _Search:
    """Walks the tree of answers, the likeliest first, and the others only while they are few."""

    def __init__(self, read: Reader, options: Options) -> None:
        self._read, self._options = read, options
        self._readings = 0
        self.questions: dict[object, FileQuestion] = {}
        self.first_rows: FirstRows | None = None
        self.solutions: list[Sequence[FileAnswer]] = []
        self.is_complete = True

    def trial(self, answers: Sequence[FileAnswer]) -> Trial:
        self._readings += 1
        options = self._options
        for number, each in enumerate(answers):
            if stand_in := with_stand_in(each, number):
                options = stand_in.added_to(options)
        # In a wrong zone, the hour that autumn repeats looks like a contradiction.
        knows_times = not any(each.blank and "zone" in each.options for each in answers)
        try:
            return try_reading(self._read, options, knows_times=knows_times)
        except LedgerError as error:
            (question,) = questions_of(error)
            start = "with the first answers, " if answers else ""
            return Trial([question._replace(text=start + question.text)])

    def explore(self, trial: Trial, given: Sequence[FileAnswer], *, is_likeliest: bool) -> None:
        if is_likeliest:
            self.first_rows = self.first_rows or trial.first_rows
            for each in trial.questions:
                self.questions.setdefault((each.file, repr(each.answers or each.text)), each)
        # A question stays open in a trial if nothing can stand in for its blank.
        untried = [each for each in given if not with_stand_in(each)]
        questions = [it for it in trial.questions if not any(a in untried for a in it.answers)]
        answerable = [
            it for it in questions if it.answers and not any(a in given for a in it.answers)
        ]
        if questions and not answerable:
            self.is_complete &= not is_likeliest
            return
        choices = [*islice(_combinations(answerable, ()), SOLUTIONS_MAX + 1)]
        for index, choice in enumerate(choices):
            answers, is_first = (*given, *choice), is_likeliest and not index
            self.is_complete &= len(self.solutions) + len(choices) - index <= SOLUTIONS_MAX
            if not (is_first or self.is_complete):
                return
            if trial.is_read or not choice:
                self.solutions.append(answers)
            elif self._readings < READINGS_MAX:
                self.explore(self.trial(answers), answers, is_likeliest=is_first)
            else:
                self.is_complete = False


def _combinations(
    questions: Sequence[FileQuestion], given: tuple[FileAnswer, ...]
) -> Iterator[tuple[FileAnswer, ...]]:
    """Yields the ways to answer. What an earlier answer touches is left to the next reading."""
    if not questions:
        yield given
    elif questions[0].depends_on(given):
        yield from _combinations(questions[1:], given)
    else:
        for each in offered(questions[0]):
            yield from _combinations(questions[1:], (*given, each))


def with_stand_in(answer: FileAnswer, number: int = 0, zone: str = "UTC") -> FileAnswer | None:
    """Returns an answer that can be tried, or None if its blank cannot be made up."""
    if not answer.blank:
        return answer
    if "zone" in answer.options:
        return answer.filled(zone)
    if made_up := {"TIME": "2000-01-01", "LENGTH": "1s"}.get(answer.blank):
        return answer.filled(made_up)
    is_name = answer.blank == "NAME" and not _NAMING.isdisjoint(answer.options)
    return answer.filled(f"NAME{number or ''}") if is_name else None
