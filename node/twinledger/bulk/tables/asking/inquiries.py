"""Finds all questions about a source at once, by reading it again with possible answers.

A reader stops at its first doubts, and others hide behind them: no time is read until the header is
known. Nothing of these trial readings is imported.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    FirstRows,
    Inquiry,
    questions_of,
)
from twinledger.bulk.records import Record
from twinledger.bulk.tables.asking.foresight import Foresight
from twinledger.bulk.tables.mapping import Options, TableMapping
from twinledger.core.ledger.errors import LedgerError

SOLUTIONS_MAX: Final = 4
READINGS_MAX: Final = 12
_ITEMS_MAX: Final = 1_000_000
"""A trial reading ends after this many items, so that nobody waits minutes for a question."""
_NAMING: Final = frozenset({"twin", "series", "rename", "column", "relationship", "relate"})
_OF_ALL_COLUMNS: Final = frozenset({"twin", "zone", "time_format", "decimal"})

Reader: TypeAlias = Callable[[TableMapping], Iterable[Record]]


class Trial(NamedTuple):
    """The outcome of one reading.

    Attributes:
        questions: The questions that stopped it, or else those that would stop the import.
        first_rows: The table at which it stopped.
        is_read: Whether the reader had no doubts.
        is_table: As in `Inquiry`.
        hints: As in `Inquiry`.
    """

    questions: Sequence[FileQuestion]
    first_rows: FirstRows | None = None
    is_read: bool = False
    is_table: bool = True
    hints: Sequence[str] = ()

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
    return Trial(questions, is_read=True, is_table=foresight.is_table, hints=foresight.hints)


def inquire(read: Reader, options: Options, error: LedgerError | None = None) -> Inquiry:
    """Returns all that is open about a source. `error` is that of a reading with these options."""
    search = _Search(read, options)
    first = Trial.stopped_by(error) if error else search.trial(())
    search.explore(first, (), is_likeliest=True)
    solutions = search.solutions if search.is_complete else []
    questions = [*search.questions.values()]
    header = next(
        (i for i, question in enumerate(questions) if _is_open_header(question)), len(questions)
    )
    if later := questions[header + 1 :]:
        line = questions[header].answers[0].options.get("header_row")
        # A fault without an answer may only show that this header is the wrong one.
        questions[header + 1 :] = [
            _below_header(question, line) for question in later if question.answers
        ]
    return Inquiry(questions, search.first_rows, solutions, first.is_table, search.hints)


def _below_header(question: FileQuestion, line: object) -> FileQuestion:
    """Names the supposed header in a question about columns that another one may not have."""
    answers, problem = question.answers, question.problem
    if line is None or answers[0].options.keys() <= _OF_ALL_COLUMNS:
        return question
    advice = question.text.removeprefix(problem)
    return question._replace(text=f"{problem} (with --header-row {line}){advice}")


def offered(question: FileQuestion) -> Sequence[FileAnswer]:
    """Returns the answers that each deserve a command."""
    first = question.answers[:1]
    return first if first and (first[0].is_safe or first[0].blank) else question.answers


def _is_open_header(question: FileQuestion) -> bool:
    return sum("header_row" in answer.options for answer in offered(question)) > 1


class _Search:
    """Walks the tree of answers, the likeliest first, and the others only while they are few."""

    def __init__(self, read: Reader, options: Options) -> None:
        self._read, self._options = read, options
        self._readings = 0
        self.questions: dict[object, FileQuestion] = {}
        self.first_rows: FirstRows | None = None
        self.solutions: list[Sequence[FileAnswer]] = []
        self.hints: Sequence[str] = ()
        self.is_complete = True

    def trial(self, answers: Sequence[FileAnswer]) -> Trial:
        self._readings += 1
        options = self._options
        for number, answer in enumerate(answers):
            if stand_in := _with_stand_in(answer, number):
                options = stand_in.added_to(options)
        # In a wrong zone, the hour that autumn repeats looks like a contradiction.
        knows_times = not any(
            file_answer.blank and "zone" in file_answer.options for file_answer in answers
        )
        try:
            return try_reading(self._read, options, knows_times=knows_times)
        except LedgerError as error:
            (question,) = questions_of(error)
            start = "with the first answers, " if answers else ""
            return Trial([question._replace(text=start + question.text)])

    def _with_likely_header(
        self, question: FileQuestion, given: Sequence[FileAnswer]
    ) -> FileQuestion:
        """Puts first a line below which the table has times, if the question is for its header."""
        for answer in question.answers[: READINGS_MAX // 2] if _is_open_header(question) else ():
            later = _Search(self._read, self._options).trial((*given, answer)).questions
            if all(
                file_question.answers and "start" not in file_question.options
                for file_question in later
            ):
                others = (
                    file_answer for file_answer in question.answers if file_answer is not answer
                )
                return question._replace(answers=(answer, *others))
        return question

    def _with_one_start(self, question: FileQuestion, given: Sequence[FileAnswer]) -> FileQuestion:
        """Offers only a file's first part if it needs a start, since each part has its own."""
        for file_answer in (
            answer for answer in question.answers if answer.options == {"parts": "first"}
        ):
            later = _Search(self._read, self._options).trial((*given, file_answer)).questions
            likeliest = (
                answer.options for file_question in later for answer in file_question.answers[:1]
            )
            if any(options.get("start") for options in (self._options, *likeliest)):
                advice = "add --parts first, and import each later part with its --header-row"
                text = f"{question.problem}, and each part has its own start: {advice}"
                return question._replace(text=text, advice=advice, answers=(file_answer,))
        return question

    def _worded(self, question: FileQuestion, given: Sequence[FileAnswer]) -> FileQuestion:
        """Returns a question that neither repeats an earlier problem nor quotes a made-up start."""
        first = question.answers[0] if question.answers else FileAnswer("", {})
        is_repeat = any(
            file_question.problem == question.problem for file_question in self.questions.values()
        )
        if is_repeat and first.is_mere_blank:
            problem = f"it also needs {first.label}"
        elif "zone" in first.options and any(
            answer.blank and "start" in answer.options for answer in given
        ):
            problem = "the start needs a zone"
        else:
            return question
        return question._replace(text=f"{problem}: {question.advice}", line=0)

    def explore(self, trial: Trial, given: Sequence[FileAnswer], *, is_likeliest: bool) -> None:
        if is_likeliest:
            ranked = [
                self._with_likely_header(file_question, given) for file_question in trial.questions
            ]
            trial = trial._replace(
                questions=[self._with_one_start(file_question, given) for file_question in ranked]
            )
            self.hints = trial.hints
            self.first_rows = self.first_rows or trial.first_rows
            for question in trial.questions:
                self.questions.setdefault(
                    (question.file, question.form), self._worded(question, given)
                )
        # A question stays open in a trial if nothing can stand in for its blank.
        untried = [answer for answer in given if not _with_stand_in(answer)]
        questions = [
            file_question
            for file_question in trial.questions
            if not any(a in untried for a in file_question.answers)
        ]
        answerable = [
            file_question
            for file_question in questions
            if file_question.answers and not any(a in given for a in file_question.answers)
        ]
        if questions and not answerable:
            self.is_complete &= not is_likeliest
            return
        choices = [*islice(_combinations(answerable, ()), SOLUTIONS_MAX + 1)]
        for index, choice in enumerate(choices):
            answers = (*given, *choice)
            is_first = is_likeliest and not index
            self.is_complete &= len(self.solutions) + len(choices) - index <= SOLUTIONS_MAX
            if not (is_first or self.is_complete):
                return
            # A register's row is refused for its first bad cell, which may hide others.
            may_hide = "id" in self._options or any("id" in answer.options for answer in given)
            if (trial.is_read and not may_hide) or not choice:
                self.solutions.append(answers)
            elif self._readings < READINGS_MAX:
                self.explore(self.trial(answers), answers, is_likeliest=is_first)
            else:
                self.is_complete = False


def _combinations(
    questions: Sequence[FileQuestion], given: tuple[FileAnswer, ...]
) -> Iterator[tuple[FileAnswer, ...]]:
    """Yields each set of answers. A question that depends on one waits for the next reading."""
    if not questions:
        yield given
    elif questions[0].depends_on(given):
        yield from _combinations(questions[1:], given)
    else:
        for answer in offered(questions[0]):
            yield from _combinations(questions[1:], (*given, answer))


def _with_stand_in(answer: FileAnswer, number: int = 0) -> FileAnswer | None:
    """Returns an answer that can be tried, or None if its blank cannot be made up."""
    if not answer.blank:
        return answer
    if "zone" in answer.options:
        return answer.filled("UTC")
    if made_up := {"TIME": "2000-01-01", "LENGTH": "1s"}.get(answer.blank):
        return answer.filled(made_up)
    is_name = answer.blank == "NAME" and not _NAMING.isdisjoint(answer.options)
    return answer.filled(f"NAME{number or ''}") if is_name else None
