"""`twinledger connect status`, `list`, `retry` and `discard`, for any connector."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from twinledger.cli.connect.running import set_up
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import fields_text, print_json_line, table_text
from twinledger.connectors.inspection import Inspection, StatusReport, Table
from twinledger.connectors.plugin import connector_of, connectors
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code
from twinledger.core.proofs.wording.phrases import plural


def _code(_context: click.Context, _option: object, text: str | None) -> Code | None:
    if text is not None and text not in Code.__members__:
        raise click.BadParameter("write a code that the status shows, such as TOPIC_UNMAPPED")
    return None if text is None else Code[text]


_config_option = click.option(
    "--config", type=FILE, required=True, help="The connector's settings; see docs/connectors."
)
_code_option = click.option(
    "--code", metavar="CODE", callback=_code, help="Only those with this code in the status."
)


@contextmanager
def _inspection(config: Path) -> Iterator[Inspection]:
    name = connector_of(config)
    connector = connectors().loaded[name]
    with set_up(name, connector, config) as setup:
        # These commands answer with one document, so problems go to standard error even for --json.
        print_problem = partial(click.echo, err=True)
        yield connector.inspect(replace(setup, on_problem=print_problem))


@exampled_command(example="twinledger connect status --config plant.toml")
@_config_option
def status(config: Path) -> Answer:
    """Shows a connector's counts, problems and what it has set aside, whether or not it runs."""
    with _inspection(config) as inspection:
        report = inspection.status()
    return Answer(report.record, _status_lines(report, config))


def _status_lines(report: StatusReport, config: Path) -> Iterator[str]:
    yield fields_text((name, f"{count:,}") for name, count in report.counts.items())
    for table in report.details:
        yield from _table_lines(table)
    for problem in report.problems:
        yield f"\n{problem} (count: {problem.count:,})"
    set_aside = [table for table in report.set_aside if table.rows]
    for table in set_aside:
        yield from _table_lines(table)
    if set_aside:
        steps = Step.RETRY_READINGS, Step.LIST_READINGS, Step.DISCARD_READINGS
        retry, listing, discard = (next_command(step, connector_toml=config) for step in steps)
        yield f"\nWhen the cause is removed, send them again with `{retry}`."
        yield f"See each with `{listing}`, or give them up with `{discard}`."


def _table_lines(table: Table) -> Iterator[str]:
    yield f"\n{table.heading}" if table.heading else ""
    yield table_text([column.upper() for column in table.columns], table.rows)


@exampled_command("list", example="twinledger connect list --config plant.toml")
@_config_option
@_code_option
def list_set_aside(config: Path, code: Code | None) -> None:
    """Prints each reading and message that a connector has set aside, as a line of JSON.

    The lines have the values, also private ones.
    """
    with _inspection(config) as inspection:
        inspection.list_set_aside(code, print_json_line)


@exampled_command(example="twinledger connect retry --config plant.toml")
@_config_option
@click.option(
    "--uncertain", is_flag=True, help="Also those that may be on the ledger, and so may double."
)
def retry(config: Path, uncertain: bool) -> Answer:
    """Has a connector send what it has set aside again, now or when it next runs.

    If you have changed its settings, restart it first. For a connector without an outbox, this
    command sends them itself.
    """
    with _inspection(config) as inspection:
        return Answer(*inspection.retry(uncertain=uncertain))


@exampled_command(example="twinledger connect discard --config plant.toml --code TOPIC_UNMAPPED")
@_config_option
@_code_option
@click.option("--all", "every", is_flag=True, help="Discard everything that is set aside.")
def discard(config: Path, code: Code | None, every: bool) -> Answer:
    """Deletes readings and messages that a connector has set aside. They are never recorded."""
    if (code is not None) == every:
        raise click.UsageError("Give either --code or --all.")
    with _inspection(config) as inspection:
        readings, messages = inspection.discard(code)
    text = f"Discarded {plural(readings, 'reading')} and {plural(messages, 'message')}."
    return Answer({"readings": readings, "messages": messages}, text)
