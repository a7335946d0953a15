"""`twin shorten`: shortens the retention of the existing samples of a private series."""

from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, write_answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, rare_option
from twinledger.cli.shell.output import confirm, print_sentence
from twinledger.client import Shortening
from twinledger.core.inputs.durations import keep_days
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.proofs.wording.phrases import plural, time_text


@exampled_command(
    example="twinledger twin shorten patient-3 pulse --keep 30d --copy pulse.csv --devnet D"
)
@twin_argument
@click.argument("series", callback=escape_callback(escape_path))
@click.option("--keep", required=True, metavar="TIME", help="The new retention: 30d, 8w, 6mo, 10y.")
@click.option(
    "--copy",
    required=True,
    type=FILE,
    help="A new file, which has the samples that stay until they are recorded again.",
)
@click.option("--yes", is_flag=True, help="Do not ask first.")
@rare_option(
    "--ignore-rules",
    is_flag=True,
    help="Go on although a rule may have read the series. Its alarms are judged anew, or lost.",
)
@dry_run_option
@writing_options
def shorten(
    twin_id: str,
    series: str,
    keep: str,
    copy: Path,
    yes: bool,
    ignore_rules: bool,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Shortens the retention of a private series, also for the samples that it has.

    It erases the series, and records again the samples that the new retention keeps. You are then
    their author, and their corrections are no longer listed. Writers are refused meanwhile; an
    outbox keeps those readings for a retry.
    """
    refuse_to_ask("it would hold samples of a private series")

    def run(*, dry_run: bool) -> Shortening:
        return connection.run(
            lambda ledger: ledger.twins.shorten(
                twin_id, series, keep, copy, ignore_rules=ignore_rules, dry_run=dry_run
            )
        )

    def outcome(shortening: Shortening) -> str:
        return (
            f"destroys the samples of {twin_id}'s {series} that are dated before"
            f" {time_text(shortening.kept_from_us)}, and keeps"
            f" {plural(shortening.kept, 'later sample')} for {plural(keep_days(keep), 'day')}."
        )

    if dry_run:
        shortening = run(dry_run=True)
        print_sentence(f"Without --dry-run this {outcome(shortening)}", err=True)
        return write_answer(shortening.result)
    if not yes:
        print_sentence(f"This {outcome(run(dry_run=True))}", err=True)
        confirm("Shorten it?", "changed")
    is_new = not copy.exists()
    try:
        shortening = run(dry_run=False)
    finally:
        if is_new and copy.exists():
            command = next_command(Step.RECORD_COPY, twin=twin_id, series=series, file=copy)
            click.echo(
                f"The series may lack the samples that were to stay. They are in {copy}. Record the"
                f" missing ones, and then delete that file: `{command}`",
                err=True,
            )
    return write_answer(shortening.result, notes=[f"That {outcome(shortening)}"])
