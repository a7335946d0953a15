"""`twinledger rule check`: checks and explains a rule's file, with a ledger or offline."""

import functools
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NoReturn

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import explains, print_json, print_notes, print_table, wants_json
from twinledger.client import InvalidDocuments
from twinledger.client.dtdl.parser import parse
from twinledger.client.internal.governing import read_rule_file
from twinledger.client.internal.writing import read_documents
from twinledger.client.rule_text import (
    Checked,
    InvalidRule,
    Problem,
    check_rule,
    models_named,
    outline,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.naming import ModelNames

file_argument = click.argument("file", type=FILE)


def _unless_offline(with_ledger: Callable[..., None]) -> Callable[..., None]:
    """Checks without a ledger if the options ask for it, so that none needs to be named."""

    @functools.wraps(with_ledger)
    def either(file: Path, models: tuple[Path, ...], offline: bool, **options: Any) -> None:
        try:
            if offline or models:
                _print_checked(_check_offline(file, models), file)
            else:
                with_ledger(file=file, **options)
        except InvalidRule as invalid:
            exit_with_problems(invalid.problems, file)

    return either


@exampled_command(
    example="""
twinledger rule check service.rule --devnet D
twinledger rule check service.rule --models machine.json
""",
)
@file_argument
@click.option(
    "--models",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Ask no ledger; take the models from this DTDL file or folder. May be repeated.",
)
@click.option("--offline", is_flag=True, help="Ask no ledger, for a rule that names no model.")
@_unless_offline
@connection_options
def check(file: Path, connection: Connection) -> None:
    """Checks a rule against its model, and explains what it would do. Changes nothing.

    It prints the rule as the ledger would show it; with --explain, also the type of each value. A
    text that names no edition gets the newest that the ledger has; without a ledger, the oldest
    that fits it. Exits 1 if there are problems.
    """
    _print_checked(connection.run(lambda ledger: ledger.rules.check(file)), file)
    if not wants_json():
        click.echo(f"To put it on the ledger: {next_command(Step.ADD_RULE, rule_file=file)}")


def _check_offline(file: Path, model_files: Sequence[Path]) -> Checked:
    text = read_rule_file(file)
    documents, _ = read_documents(model_files)
    parsed = parse(documents)
    if parsed.problems:
        raise InvalidDocuments(parsed.problems)
    models = {each.id: each for each in parsed.models}
    for model_id in models_named(outline(text, ModelNames(models))):
        if model_id not in models:
            raise LedgerError(Code.BAD_REQUEST, f"no file of --models has the model {model_id}")
    checked = check_rule(text, models=models)
    checked.require_valid()
    return checked


def _print_checked(checked: Checked, file: Path) -> None:
    if wants_json():
        print_json(checked_json(checked))
        return
    click.echo("\n".join([checked.text, "", *checked.explanation, ""]))
    print_notes(*checked.notes)
    if checked.types and explains():
        print_table(("VALUE", "TYPE"), checked.types)
        click.echo()
    print_rule_warnings(checked, file)
    warnings = plural(len(checked.warnings), "warning")
    click.echo(f"No problems, {warnings}." if checked.warnings else "No problems.")


def checked_json(checked: Checked) -> dict[str, Any]:
    """Returns the JSON object of a rule that has passed its check."""
    return {
        "text": checked.text,
        "definition": checked.definition,
        "explanation": checked.explanation,
        "notes": checked.notes,
        "types": [{"text": text, "type": name} for text, name in checked.types],
        "problems": [],
        "warnings": [str(each) for each in checked.warnings],
    }


def print_rule_warnings(checked: Checked, file: Path) -> None:
    """Prints the warnings about a rule's file on standard error."""
    for warning in checked.warnings:
        click.echo(f"Warning: {_with_excerpt(warning, file)}", err=True)


def exit_with_problems(problems: Sequence[Problem], file: Path) -> NoReturn:
    """Prints the problems of a rule's file and exits with 1."""
    if wants_json():
        print_json({"problems": list(problems)})
    else:
        count = plural(len(problems), "problem")
        click.echo("\n".join([*(_with_excerpt(each, file) for each in problems), f"{count}."]))
    click.get_current_context().exit(1)


def _with_excerpt(problem: Problem, file: Path) -> str:
    return f"{file}:{problem}\n{textwrap.indent(problem.excerpt, '    ')}"
