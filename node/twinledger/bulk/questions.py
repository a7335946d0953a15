"""The questions that only a file's user can decide, with their possible answers."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from twinledger.bulk.option_kinds import ADDED_UP
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable

QUESTIONS_MAX: Final = 50
"""Of one table at one time. A wide table could have thousands."""
_NAMED_MAX: Final = 8
_ALIKE_MAX: Final = 3


class FileAnswer(NamedTuple):
    """One way to decide a question.

    Attributes:
        label: Its meaning in the user's words, such as "the day comes first".
        options: The options to add, as `imports.plan` takes them. None removes one.
        blank: A word such as NAME that ends a value of `options`, and that the user replaces.
        is_safe: Whether it can be advised unseen: it loses, mixes and misreads nothing.
    """

    label: str
    options: Mapping[str, object]
    blank: str = ""
    is_safe: bool = False

    @property
    def is_mere_blank(self) -> bool:
        """Whether it only names an option, whose value the user must give."""
        return [*self.options.values()] == [self.blank]

    def filled(self, text: str) -> "FileAnswer":
        """Returns this answer with a text in place of its blank."""

        def fill(value: object) -> object:
            if isinstance(value, list | tuple | Mapping):
                return tuple(map(fill, _values(value)))
            if self.blank and isinstance(value, str) and f"={value}".endswith(f"={self.blank}"):
                return value.removesuffix(self.blank) + text
            return value

        return self._replace(
            options={key: fill(value) for key, value in self.options.items()}, blank=""
        )

    def added_to(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the options of an import with this answer."""
        result = {**options, **self.options}
        for key in ADDED_UP.intersection(self.options):
            if result[key] is not None:
                values = *_values(options.get(key) or ()), *_values(result[key])
                result[key] = tuple(dict.fromkeys(values))
        return {key: value for key, value in result.items() if value is not None}

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return self._asdict()


def together(*answers: FileAnswer) -> FileAnswer:
    """Combines several answers into one. At most one of them has a blank."""
    options: dict[str, Any] = {}
    for answer in answers:
        options = answer.added_to(options)
    label = "; ".join(file_answer.label for file_answer in answers)
    return FileAnswer(label, options, "".join(file_answer.blank for file_answer in answers))


def _values(value: object) -> Sequence[object]:
    if isinstance(value, Mapping):
        return [f"{left}={right}" for left, right in value.items()]
    return value if isinstance(value, list | tuple) else [value]


class FileQuestion(NamedTuple):
    """Something about a file that its user must decide.

    Attributes:
        file: The file's name in messages; empty if `text` names it.
        text: The problem, and after a colon the advice.
        options: The names of all options that can decide it.
        answers: The answers, the likeliest first. There are none if the file itself must change,
            or only its user knows which.
        line: The line that it is about; 0 if none.
        advice: The end of `text`, which names the options.
    """

    file: str
    text: str
    options: tuple[str, ...] = ()
    answers: tuple[FileAnswer, ...] = ()
    line: int = 0
    advice: str = ""

    @classmethod
    def of(
        cls, position: tuple[str, int], problem: str, advice: str, answers: Sequence[FileAnswer]
    ) -> "FileQuestion":
        """Returns a question about a file and a line, which the options of its answers decide."""
        file, line = position
        text = ": ".join(filter(None, (f"line {line}" if line else "", problem, advice)))
        options = dict.fromkeys(key for answer in answers for key in answer.options)
        return cls(file, text, tuple(options), tuple(answers), line, advice)

    @property
    def problem(self) -> str:
        """The text without its advice."""
        return self.text.removesuffix(f": {self.advice}")

    @property
    def form(self) -> str:
        """A text that is the same for questions that have the same answers to choose from."""
        return repr([answer.options for answer in self.answers] or self.text)

    def depends_on(self, answers: Iterable[FileAnswer]) -> bool:
        """Returns whether the answers to other questions may have decided or changed this one."""
        return any((answer.options.keys() - ADDED_UP) & {*self.options} for answer in answers)

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return self._asdict()

    def __str__(self) -> str:
        mark = "," if self.text.startswith("line ") else ":"
        return f"{self.file}{mark} {self.text}" if self.file else self.text


class FirstRows(NamedTuple):
    """The beginning of a table as it was read, in short printable texts.

    Attributes:
        file: Its name in messages.
        header: The names of its first columns; none if its lines are not yet split into cells.
        rows: The line and the first cells of each row.
        width: The number of all its columns.
    """

    file: str
    header: Sequence[str]
    rows: Sequence[tuple[int, Sequence[str]]]
    width: int = 0

    def columns_in(self, questions: Iterable[FileQuestion]) -> list[int]:
        """Returns the indexes of the columns that the answers to `questions` name."""
        options = (
            value
            for question in questions
            for a in question.answers
            for value in a.options.values()
        )
        texts = (value for option in options for value in _values(option) if isinstance(value, str))
        named = {form for text in texts for form in (text, text.rpartition("=")[0]) if form}
        return [index for index, name in enumerate(self.header) if {name, str(index + 1)} & named]


class Inquiry(NamedTuple):
    """The open questions about one source of an import.

    Attributes:
        questions: The questions. Later ones suppose the first answers to earlier ones.
        first_rows: The table that they are about.
        solutions: If there are few, all sets of answers with which the source can be read.
        is_table: False if it is known that the options for tables do not change its reading.
        hints: Warnings that do not stop the import, but may call for an option in the same run.
    """

    questions: Sequence[FileQuestion] = ()
    first_rows: FirstRows | None = None
    solutions: Sequence[Sequence[FileAnswer]] = ()
    is_table: bool = True
    hints: Sequence[str] = ()

    @property
    def form(self) -> str:
        """A text that is the same for sources that have the same answers to choose from."""
        return repr([question.form for question in self.questions])


class FileAmbiguous(LedgerError):  # noqa: N818 - named like its code
    """The error FILE_AMBIGUOUS, with its questions as data.

    Attributes:
        questions: The questions about all files, each with `file`, `text`, `options` and `answers`.
    """

    questions: Sequence[FileQuestion] = ()
    first_rows: FirstRows | None = None
    inquiries: Sequence[Inquiry] = ()


def ambiguity(questions: Sequence[FileQuestion]) -> FileAmbiguous:
    """Returns the error that states `questions`."""
    named = questions[: 1 + _NAMED_MAX]
    lines = [
        question.text if index and question.file == named[index - 1].file else str(question)
        for index, question in enumerate(named)
    ]
    if more := len(questions) - len(named):
        lines[-1] += f". There are {more:,} more like these"
    options = sorted({option for question in questions for option in question.options})
    fields = {"problem": "\n".join(lines), "options": " ".join(options)}
    error = FileAmbiguous(Code.FILE_AMBIGUOUS, ". Also, ".join(lines), fields=fields)
    error.questions = tuple(questions)
    return error


def questions_of(error: LedgerError) -> list[FileQuestion]:
    """Returns the questions of a reader's error. Any other error is one without answers."""
    if isinstance(error, FileAmbiguous):
        return [*_joined(error.questions)][:QUESTIONS_MAX]
    return [
        FileQuestion("", printable(error.detail), tuple(error.fields.get("options", "").split()))
    ]


def _joined(questions: Sequence[FileQuestion]) -> Iterator[FileQuestion]:
    """Makes one question of many that ask the same about different columns."""
    kinds = defaultdict[object, list[FileQuestion]](list)
    for index, question in enumerate(questions):
        form = [
            (
                answer.is_safe,
                [key if key in ADDED_UP else (key, v) for key, v in answer.options.items()],
            )
            for answer in question.answers
        ]
        can_join = form and not any(answer.blank for answer in question.answers)
        kinds[(question.file, repr(form)) if can_join else index].append(question)
    for first, *others in kinds.values():
        if len(others) < _ALIKE_MAX:
            yield from (first, *others)
            continue
        answers = []
        for alike in zip(
            *(file_question.answers for file_question in (first, *others)), strict=True
        ):
            options = dict(alike[0].options)
            for key in ADDED_UP.intersection(options):
                options[key] = options[key] and [
                    value for answer in alike for value in _values(answer.options[key])
                ]
            answers.append(alike[0]._replace(label=f"{alike[0].label} (for all)", options=options))
        advice = first.text.removeprefix(first.problem)
        text = f"{first.problem} (there are {len(others):,} more like these){advice}"
        yield first._replace(text=text, answers=tuple(answers))


class Doubts:
    """Collects the questions about a table, so that one message names all the options."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._questions: dict[object, FileQuestion] = {}

    def add(
        self,
        sentence: str,
        options: str = "",
        *,
        topic: object = None,
        line: int = 0,
        answers: Sequence[FileAnswer] = (),
    ) -> None:
        """Adds a doubt with the options that decide it, unless there is one on this topic.

        A sentence has the form "problem: advice". The first of `answers` is the likeliest.
        """
        if (topic or sentence) not in self._questions:
            match = re.match(r"(.+?): (?=(?:(?!: ).)*--[a-z])", sentence)
            problem, advice = (match[1], sentence[match.end() :]) if match else (sentence, "")
            question = FileQuestion.of((self._name, line), problem, advice, answers)
            self._questions[topic or sentence] = question._replace(options=(*options.split(),))

    def stop_if_any(self) -> None:
        """Raises FILE_AMBIGUOUS if there is a doubt."""
        if self._questions:
            raise self.error()

    def error(self) -> LedgerError:
        """Returns the error that states the doubts."""
        return ambiguity([*self._questions.values()])
