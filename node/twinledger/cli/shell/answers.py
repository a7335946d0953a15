"""The answer that a command returns, and the one place that prints it."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

import click

from twinledger.cli.shell.output import (
    print_json,
    print_json_line,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import to_json
from twinledger.system.warning import warn


@frozen
class Answer:
    """The result of a command, for programs and for people.

    Attributes:
        record: What `--json` prints: a record, a message or plain data (docs/json.md).
        text: What people get, as one text or line by line. A generator does not run for `--json`.
        warnings: Findings. They join a JSON object, and otherwise go to standard error.
        exit_code: The command's exit code.
        error: An error to report after the answer; the command then exits with 1.
        remarks: Lines for people on standard error, after the text. `--json` leaves them out.
        is_bare: Whether the JSON is the record alone. Findings then go to standard error.
    """

    record: Any
    text: str | Iterable[str] = ()
    warnings: Sequence[str] = ()
    exit_code: int = 0
    error: LedgerError | None = None
    remarks: Iterable[str] = ()
    is_bare: bool = False


def finish(answer: Answer) -> None:
    """Prints the answer that a command has returned, and ends the command as the answer says."""
    show(answer)
    if answer.error is not None:
        raise answer.error
    if answer.exit_code:
        click.get_current_context().exit(answer.exit_code)


def show(answer: Answer, *, one_line: bool = False) -> None:
    """Prints an answer. A command with many, such as a watch, shows each as `one_line` of JSON."""
    if not wants_json():
        narrate(answer.text)
        narrate(answer.remarks, err=True)
        print_warnings(answer.warnings)
        return
    document = to_json(answer.record)
    if isinstance(document, dict) and not answer.is_bare:
        document |= warnings_json(answer.warnings)
    else:
        print_warnings(answer.warnings)
    if one_line:
        print_json_line(document)
    else:
        print_json(document)


def narrate(text: str | Iterable[str], *, err: bool = False) -> None:
    """Tells people what a command is doing, or is about to ask. `--json` leaves it out."""
    if not wants_json():
        for line in [text] if isinstance(text, str) else text:
            click.echo(line, err=err)


def warn_programs(findings: Iterable[Finding]) -> None:
    """Gives `--json` the findings that people get in other words, from `narrate`."""
    if wants_json():
        warn(findings)


def warn_people(findings: Iterable[Finding]) -> None:
    """Gives people the findings that `--json` has in the record itself."""
    if not wants_json():
        warn(findings)


async def for_people[Result](read: Callable[[], Awaitable[Result]], default: Result) -> Result:
    """Makes a read that only the text needs. With `--json` it returns `default` instead."""
    return default if wants_json() else await read()


def for_programs[Result](compute: Callable[[], Result]) -> Result | None:
    """Does slow work that only the record needs. Without `--json` it returns None instead."""
    return compute() if wants_json() else None


def is_for_people() -> bool:
    """Returns whether a command may ask questions and display progress; not with `--json`."""
    return not wants_json()
