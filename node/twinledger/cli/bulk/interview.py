"""Asks an import's questions on a terminal, beside the first rows of each file."""

from collections.abc import Sequence
from pathlib import Path

import click

from twinledger.bulk.questions import (
    FileAmbiguous,
    FileAnswer,
    FileQuestion,
    Inquiry,
    ambiguity,
)
from twinledger.bulk.tables.asking.inquiries import Reader, Trial, inquire, try_reading
from twinledger.bulk.tables.mapping import Options, TableMapping
from twinledger.bulk.tables.source_checks import is_between_tables
from twinledger.cli.bulk.next_commands import answer_words, import_command
from twinledger.cli.bulk.stops import reader_of, row_lines, sharing_a_command, stop_at_questions
from twinledger.cli.shell.output import spinner
from twinledger.client import LedgerError
from twinledger.core.ledger.untrusted import first_few, printable


def can_ask(error: FileAmbiguous) -> bool:
    """Returns whether each file with questions begins with one that has answers."""
    return all(inquiry.questions[0].answers for inquiry in error.inquiries if inquiry.questions)


def interview(
    files: Sequence[str], inquiries: Sequence[Inquiry], options: Options
) -> list[Options]:
    """Returns the options of each file. Answers reach another file only if the user says so."""
    settled = [options] * len(files)
    waiting = [index for index, inquiry in enumerate(inquiries) if inquiry.questions]
    while waiting:
        index = waiting.pop(0)
        own = options
        for question in inquiries[index].questions:
            if is_between_tables(question):
                own = _ask(question).added_to(own)
        settled[index] = own = _settle(files[index], own)
        alike = [other for other in waiting if inquiries[other].form == inquiries[index].form]
        names = printable(first_few([files[other] for other in alike]))
        twin = f", with the twin {printable(own['twin'])}," if own.get("twin") else ""
        if alike and click.confirm(f"\nDo the same answers{twin} apply to {names}?", default=None):
            for alike_index in alike:
                waiting.remove(alike_index)
                settled[alike_index] = _settle(files[alike_index], own)
    click.echo()
    return settled


def parts_of(
    files: Sequence[str], inquiries: Sequence[Inquiry], settled: Sequence[Options]
) -> list[tuple[Sequence[str], Options]]:
    """Returns the files that can share a command, with its options."""
    parts = sharing_a_command(
        inquiries, [repr(sorted(file_options.items())) for file_options in settled]
    )
    return [([files[index] for index in sorted(part)], settled[part[0]]) for part in parts]


def keep_answers(parts: Sequence[tuple[Sequence[str], Options]], save: Path | None) -> None:
    """Prints the commands that need no questions. With `save`, it saves the options they share."""
    shared: Options = {}
    if save is not None:
        first, *others = (TableMapping.among(options).given() for _, options in parts)
        shared = {
            key: value
            for key, value in first.items()
            if all(other.get(key) == value for other in others)
        }
        TableMapping.of(shared).save(save)
    click.echo("Next time, without questions:")
    for files, options in parts:
        own = {key: value for key, value in options.items() if key not in shared}
        own |= {"save_mapping": None, "mapping": save} if save else {}
        click.echo(f"    {import_command(files, own)}")
    click.echo()


def _settle(file: str, options: Options) -> Options:
    """Asks until the file can be imported. It is read again after each answer, to check that."""
    read = reader_of(file)
    trial = _trial(read, options)
    rows = None
    while trial.questions:
        question = next(
            (file_question for file_question in trial.questions if file_question.answers), None
        )
        if question is None:
            error = ambiguity(trial.questions)
            error.inquiries = [inquire(read, options)]
            stop_at_questions(error, [file], options)
        if trial.first_rows and trial.first_rows != rows:
            rows = trial.first_rows
            click.echo("\n".join(["", *row_lines(rows, trial.questions)]))
        is_named = rows is not None and rows.file == question.file
        answered = _ask(question._replace(file="") if is_named else question).added_to(options)
        try:
            trial = _trial(read, answered)
            options = answered
        except LedgerError as error:
            click.echo(printable(f"That does not work: {error.detail}"))
    return options


def _trial(read: Reader, options: Options) -> Trial:
    with spinner("Reading"):
        return try_reading(read, options)


def _ask(question: FileQuestion) -> FileAnswer:
    # The advice is worth reading only if it names options that no answer has.
    in_answers = {key for answer in question.answers for key in answer.options}
    is_covered = {*question.options} <= in_answers
    short = question._replace(text=question.problem)
    click.echo("\n" + printable(str(short if is_covered else question)))
    answer, *others = answers = question.answers
    if others or not answer.blank:
        for number, file_answer in enumerate(answers, 1):
            click.echo(f"  {number}  {printable(file_answer.label)}  ({answer_words(file_answer)})")
        click.echo("  0  stop")
        # Enter alone must not choose between two meanings.
        default = 1 if answer.is_safe or answer.blank else None
        number = click.prompt("Answer", default, type=click.IntRange(0, len(answers)))
        if not number:
            click.echo(printable(f"Nothing was recorded. What is open: {question}"))
            click.get_current_context().exit(1)
        answer = answers[number - 1]
    text = ""
    while answer.blank and not text:
        text = click.prompt(f"{printable(answer.label)} ({answer_words(answer)})").strip()
        if text.startswith("--"):
            click.echo("Type only the value. For other options, press Ctrl-C and run it with them.")
            text = ""
    return answer.filled(text)
