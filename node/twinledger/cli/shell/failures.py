"""Reports errors: a sentence with a next step for people, or one JSON object for programs."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import click

from twinledger.cli.shell.advice import complete_commands, forget_option
from twinledger.cli.shell.output import sentence, wants_json, warnings_json
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json


def report(error: LedgerError, **more: object) -> None:
    """Writes an error to standard error. With `--json` its object gets `more` entries."""
    if error.code is Code.NO_SUCH_NODE:
        forget_option("--node")
    if wants_json():
        report_json(error, **_particulars(error), **more)
    else:
        click.echo(error_text(error), err=True)


def error_text(error: LedgerError) -> str:
    """Returns an error and its next step for people."""
    if error.code is Code.PLATFORM_UNSUPPORTED:
        return f"Error {error.code}: {error.message} {error.next_step}"
    return sentence(
        complete_commands(f"Error {error.code}: {error.message}\n  Next: {error.next_step}")
    )


def report_with_choices(error: LedgerError, text: str, **choices: object) -> None:
    """Writes an error that the user can settle: as a text, or with its `choices` for `--json`."""
    if wants_json():
        report_json(error, **choices)
    else:
        click.echo(text, err=True)


def report_to_programs(error: LedgerError) -> None:
    """With `--json`, writes the code and message of an error that people get as the answer."""
    if wants_json():
        click.echo(json.dumps({"code": error.code, "message": error.message}), err=True)


def _particulars(error: LedgerError) -> dict[str, object]:
    """Returns the entries of an error that lists several faults."""
    if error.code is Code.TWIN_DOES_NOT_FIT and (misfits := getattr(error, "misfits", None)):
        return {"misfits": to_json(misfits)}
    return {}


def report_json(error: LedgerError, **more: object) -> None:
    """Writes an error as one JSON object, with more entries and the warnings that came before."""
    click.echo(json.dumps(error_json(error) | warnings_json([]) | more), err=True)


def error_json(error: LedgerError) -> dict[str, object]:
    """Returns an error as a JSON object; the commands in it have the user's options."""
    return {
        "code": str(error.code),
        "message": complete_commands(error.message),
        "next_step": complete_commands(error.next_step),
        **({"fields": dict(error.fields)} if error.fields else {}),
    }


@contextmanager
def storage_errors() -> Iterator[None]:
    """Turns a StorageFailure into the LedgerError with the same code."""
    from twinledger.server.storage.disk.failure import StorageFailure  # needs the extra `node`

    try:
        yield
    except StorageFailure as error:
        raise LedgerError(Code(error.code), error.sentence.removesuffix(".")) from error
