"""Prints why an import cannot go on: all questions, and the commands that settle them."""

import os
import shutil
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import zip_longest
from typing import Final, NamedTuple, NoReturn

import click
from rich.cells import cell_len, set_cell_size

from twinledger.bulk.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    FirstRows,
    Inquiry,
)
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.asking.inquiries import Reader, offered, try_reading
from twinledger.bulk.tables.asking.sensor_names import SensorNames
from twinledger.bulk.tables.asking.shared_parts import SharedParts
from twinledger.bulk.tables.mapping import Options, TableMapping
from twinledger.bulk.tables.source_checks import CheckedSource, is_between_tables
from twinledger.cli.bulk.next_commands import answer_words, import_command, with_answers
from twinledger.cli.shell.failures import error_text, report_with_choices
from twinledger.cli.shell.table_options import placeholder
from twinledger.client import ImportPlan, LedgerError
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import first_few, printable

_CELL_WIDTH_MAX: Final = 26


class _Next(NamedTuple):
    """A command, with the answers that its user agrees to by running it."""

    files: Sequence[str]
    choices: Sequence[str]
    command: str


def stop_at_questions(error: FileAmbiguous, files: Sequence[str], options: Options) -> NoReturn:
    """Prints all questions, and commands for each group of files that have the same."""
    lines = [f"Error {error.code}: {LedgerError(error.code).message} Nothing was recorded."]
    commands: list[_Next] = []
    groups = sharing_a_command(error.inquiries, [inquiry.form for inquiry in error.inquiries])
    if len(groups) > 1:
        lines.append("The files need different options, so import them one after the other.")
        options = {**options, "save_mapping": None}
    for group in groups:
        names = [files[index] for index in sorted(group)]
        inquiry = error.inquiries[group[0]]
        table_count = sum(bool(error.inquiries[index].questions) for index in group)
        commands += (own := [*_solution_commands(names, inquiry, options)])
        lines += ["", *_question_lines(inquiry), *map(printable, inquiry.hints)]
        if not inquiry.questions:
            lines.append(f"Nothing is open about {printable(first_few(names))}.")
        elif table_count > 1 and not any(map(is_between_tables, inquiry.questions)):
            lines.append(
                f"This applies to {table_count:,} files. If their answers differ, such as their"
                " twins, import each on its own."
            )
        lines += [f"Next: {_next_step(inquiry, own)}:", *_command_lines(own)] if own else []
    report_with_choices(
        error,
        "\n".join(lines),
        questions=to_json(error.questions),
        hints=[hint for inquiry in error.inquiries for hint in inquiry.hints],
        commands=[command._asdict() for command in commands],
    )
    click.get_current_context().exit(1)


def _next_step(inquiry: Inquiry, commands: Sequence[_Next]) -> str:
    step = "run the command that is right" if len(commands) > 1 else "run"
    for option in ("table", "sheet"):
        if (
            len({repr(with_answers({}, solution).get(option)) for solution in inquiry.solutions})
            > 1
        ):
            step = f"for each {option} that you want, run the command that is right"
    if any(placeholder("")[:-1] in command.command for command in commands):
        return f"replace each '{placeholder('...')}', and {step}"
    return step


def stop_at_plan(
    error: LedgerError, plan: ImportPlan, parts: Sequence[tuple[Sequence[str], Options]]
) -> NoReturn:
    """Prints why a plan cannot run, and for each part of the files the commands that go on."""
    commands = [
        _next(files, options, [answer])
        for files, options in parts
        for answer in plan.answers
        if _fits(answer, files, options)
    ]
    worded = error
    can_mend = any("--skip-refused" not in command.command for command in commands)
    if error.code is Code.IMPORT_REFUSED and can_mend:
        step = "Run the command that is right, or correct the file. Nothing was recorded."
        worded = LedgerError(error.code, error.detail, next_step=step)
    if (
        plan.answers and sys.stdout.isatty() and sys.stderr.isatty()
    ):  # the plan above has the detail
        worded = LedgerError(worded.code, next_step=worded.next_step)
    text = "\n".join([error_text(worded), *_command_lines(commands)])
    report_with_choices(error, text, commands=[command._asdict() for command in commands])
    click.get_current_context().exit(1)


def can_read_again(files: Sequence[str]) -> bool:
    """Returns whether none of the files is a pipe."""
    return all(file != "-" and (os.path.isfile(file) or os.path.isdir(file)) for file in files)  # noqa: PTH112, PTH113


def reader_of(file: str) -> Reader:
    """Returns a function that reads a file as an import of only that file does."""
    return CheckedSource(file, partial(read_source, file), SensorNames(), SharedParts()).trial


def _fits(answer: FileAnswer, files: Sequence[str], options: Options) -> bool:
    """Returns whether all files of a command can be read with an answer."""
    if "gap" in answer.options and files[1:]:  # in another file, the same word may be a value
        return False
    of_tables = TableMapping.among(answer.options).without_sensor_renames().given()
    if can_read_again(files) and of_tables.keys() - {"gap", "label"}:
        try:
            for file in files:
                try_reading(reader_of(file), answer.added_to(options))
        except LedgerError:
            return False
    return True


def sharing_a_command(inquiries: Sequence[Inquiry], needs: Sequence[str]) -> list[list[int]]:
    """Returns the indexes of the files that need the same options. Each list begins with those.

    An option applies to all tables of a command, so a table never gets an answer to a question
    that only another has. Models and graphs join the first command, since others may need them.
    """
    alike = defaultdict[str, list[int]](list)
    others = list[int]()
    has_sheet = any(
        "sheet" in question.options for inquiry in inquiries for question in inquiry.questions
    )
    for index, inquiry in enumerate(inquiries):
        is_affected = inquiry.is_table or inquiry.questions or has_sheet
        has_own_start = any("start" in question.options for question in inquiry.questions)
        key = str(index) if has_own_start else needs[index]
        (alike[key] if is_affected else others).append(index)
    first, *rest = sorted(alike.values(), key=lambda indexes: bool(inquiries[indexes[0]].questions))
    return [first + others, *rest]


def _solution_commands(files: Sequence[str], inquiry: Inquiry, options: Options) -> Iterator[_Next]:
    """Yields a command for each solution, or else one that leaves the choices open."""
    if inquiry.solutions:
        yield from (_next(files, options, solution) for solution in inquiry.solutions)
        return
    answers = list[FileAnswer]()
    open_words = list[str]()
    for number, question in enumerate(inquiry.questions, 1):
        if not (question.options or question.answers):
            return
        first = question.answers[0] if len(offered(question)) == 1 else None
        # After an open choice, such as a sheet, what was safe may be about another column.
        if first and ((first.is_safe and not open_words) or first.is_mere_blank):
            answers.append(first)
        else:
            open_words.append(placeholder(f"the options for question {number}"))
    yield _Next(files, [], import_command(files, with_answers(options, answers), *open_words))


def _next(files: Sequence[str], options: Options, answers: Sequence[FileAnswer]) -> _Next:
    choices = [answer.label for answer in answers if not (answer.is_safe or answer.is_mere_blank)]
    return _Next(files, choices, import_command(files, with_answers(options, answers)))


def _command_lines(commands: Sequence[_Next]) -> Iterator[str]:
    for command in commands:
        if command.choices:
            yield printable(f"  - {'; '.join(command.choices)}:")
        yield f"    {command.command}"


def _question_lines(inquiry: Inquiry) -> Iterator[str]:
    file = ""
    if inquiry.first_rows:
        file = inquiry.first_rows.file
        yield from (*row_lines(inquiry.first_rows, inquiry.questions), "")
    for number, question in enumerate(inquiry.questions, 1):
        yield printable(f"{number}. {question.text if question.file == file else question}")
        file = question.file
        used = [answer for solution in inquiry.solutions for answer in solution]
        if not all(answer in used or answer.is_mere_blank for answer in question.answers):
            for file_answer in question.answers:
                yield f"   - {printable(file_answer.label)}: {answer_words(file_answer)}"


def row_lines(first: FirstRows, questions: Sequence[FileQuestion]) -> Iterator[str]:
    """Yields a title and the rows, aligned, with their lines' numbers, as wide as the terminal."""
    columns = f" has {first.width:,} columns, and" if first.width > 1 else ""
    is_start = first.header or not first.rows or first.rows[0][0] == 1
    yield printable(f"{first.file}{columns} {'begins' if is_start else 'has these lines'}:")
    rows = [[f"{line:>4}", *cells] for line, cells in first.rows]
    if first.header:
        rows.insert(
            0, ["line", *(heading or f"({i})" for i, heading in enumerate(first.header, 1))]
        )
    room = max(shutil.get_terminal_size().columns - 1, _CELL_WIDTH_MAX)
    widths = [max(map(cell_len, column)) for column in zip_longest(*rows, fillvalue="")]
    if first.width > 1 and sum(widths) + 3 * len(widths) > room:
        widths = [min(width, _CELL_WIDTH_MAX) for width in widths]
    kept = [*range(len(widths))]
    asked = {0, 1, *(index + 1 for index in first.columns_in(questions))}
    for index in reversed(range(max(asked))):  # make room for the columns that are asked about
        if index not in asked and sum(widths[i] + 3 for i in kept if i <= max(asked)) > room - 3:
            widths[index] = 0
            kept = [i for i in kept if i != index + 1 or widths[i]]
    for row in rows:
        cells = (_fitted(row[i], widths[i]) if widths[i] else "" for i in kept if i < len(row))
        line = ("  " + " | ".join(cells)).replace("|  |", "|..|")
        yield _fitted(line.rstrip(), room).rstrip()


def _fitted(text: str, width: int) -> str:
    if cell_len(text) <= width:
        return set_cell_size(text, width)
    return set_cell_size(text, width - 3) + "..."
