"""`twinledger rule check`: checks and explains a rule's file, with a ledger or offline."""

import functools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    explains,
    note_lines,
    table_text,
)
from twinledger.client import Checked, InvalidRule
from twinledger.client import offline as offline_calls
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.phrases import plural

file_argument = click.argument("file", type=FILE)


def _unless_offline(with_ledger: Callable[..., Answer]) -> Callable[..., Answer]:
    """Checks without a ledger if the options ask for it, so that none needs to be named."""

    @functools.wraps(with_ledger)
    def either(file: Path, models: tuple[Path, ...], offline: bool, **options: Any) -> Answer:
        try:
            if offline or models:
                known = offline_calls.check_models(*models).models
                return _checked_answer(offline_calls.check_rule(file, models=known), file)
            return with_ledger(file=file, **options)
        except InvalidRule as invalid:
            return problems_answer(invalid, file)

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
def check(file: Path, connection: Connection) -> Answer:
    """Checks a rule against its model, and explains what it would do. Changes nothing.

    It prints the rule as the ledger would show it; with --explain, also the type of each value. A
    text that names no edition gets the newest that the ledger has; without a ledger, the oldest
    that fits it. Exits 1 if there are problems.
    """
    checked = connection.run(lambda ledger: ledger.rules.check(file))
    advice = f"To put it on the ledger: {next_command(Step.ADD_RULE, rule_file=file)}"
    return _checked_answer(checked, file, advice)


def _checked_answer(checked: Checked, file: Path, *advice: str) -> Answer:
    narrate(_explanation_lines(checked))
    narrate(rule_warning_lines(checked, file), err=True)
    warnings = plural(len(checked.warnings), "warning")
    verdict = f"No problems, {warnings}." if checked.warnings else "No problems."
    return Answer(checked_json(checked), [verdict, *advice], is_bare=True)


def _explanation_lines(checked: Checked) -> Iterator[str]:
    yield from [checked.text, "", *checked.explanation, ""]
    yield from note_lines(*checked.notes)
    if checked.types and explains():
        yield table_text(("VALUE", "TYPE"), checked.types)
        yield ""


def checked_json(checked: Checked) -> dict[str, Any]:
    """Returns the JSON object of a rule that has passed its check."""
    return {
        "text": checked.text,
        "definition": checked.definition,
        "explanation": checked.explanation,
        "notes": checked.notes,
        "types": [{"text": text, "type": name} for text, name in checked.types],
        "problems": [],
        "warnings": [str(warning) for warning in checked.warnings],
    }


def rule_warning_lines(checked: Checked, file: Path) -> list[str]:
    """Returns the warnings about a rule's file, each with an excerpt."""
    return [f"Warning: {warning.in_file(str(file))}" for warning in checked.warnings]


def problems_answer(invalid: InvalidRule, file: Path) -> Answer:
    """Returns the problems of a rule's file, with the exit code 1."""
    lines = [problem.in_file(str(file)) for problem in invalid.problems]
    lines.append(f"{plural(len(invalid.problems), 'problem')}.")
    return Answer({"problems": invalid.problems}, lines, exit_code=1, is_bare=True)
