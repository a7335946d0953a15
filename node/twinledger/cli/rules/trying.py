"""`twinledger rule try`: replays history in a mirror's database, and shows what a rule would do."""

import re
import time
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.options import Files, mirror_options, require_mirror
from twinledger.cli.rules.checking import exit_with_problems
from twinledger.cli.shell import arguments
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import FILE, json_option
from twinledger.cli.shell.output import print_json, print_warnings
from twinledger.client.rules import read_rule_file
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.reading.paging import PAGE_MAX
from twinledger.mirror.reading.rules import RuleInput
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials.answers import Trial, Verdict
from twinledger.mirror.trials.replaying import try_rule
from twinledger.proofs.wording import phrases
from twinledger.rule_text import InvalidRule

_NODE_SECONDS_MAX: Final = 5.0
_POLL_SECONDS: Final = 0.05
_VERSION: Final = re.compile(r"([^/]+/)?[^/]+@[0-9]+")
_HEADLINES: Final = {
    Verdict.FIRED: "it would have fired",
    Verdict.FAILED: "it would have failed",
    Verdict.REJECTED: "it would have rejected the transaction",
    Verdict.DERIVED: "it would have changed its property",
}
_TOTALS: Final = {
    "when": ("fired", "time", "times"),
    "require": ("rejected", "transaction", "transactions"),
    "derive": ("changed its property", "time", "times"),
}


def _day_or_time(ctx: click.Context, parameter: click.Parameter, text: str | None) -> int | None:
    is_day = text is not None and len(text) == len("2013-12-01") and text[4] == "-"
    return arguments.time_of(ctx, parameter, f"{text}T00:00Z" if is_day else text)


@click.command(
    "try",
    cls=ExampledCommand,
    example="""
twinledger rule try service.rule --since 2013-12-01 --devnet D
twinledger rule try maker/service@1 --since now-30d --devnet D
""",
)
@click.argument("file", type=FILE, metavar="FILE|NAME@VERSION")
@click.option(
    "--since",
    "since_us",
    required=True,
    callback=_day_or_time,
    metavar="TIME",
    help="Begin here, by the readings' own times and not by when they were recorded: a day in UTC,"
    " a time like 2013-12-01T08:00Z, or now-2h.",
)
@click.option(
    "--until",
    "until_us",
    callback=_day_or_time,
    metavar="TIME",
    help="End before this time, by the same clock.",
)
@click.option("--twin", "twin_id", metavar="ID", help="Only this one of the model's twins.")
@click.option(
    "--each-sample",
    is_flag=True,
    help="Replay each sample as a transaction of its own, even if it was recorded in a batch.",
)
@click.option(
    "--limit",
    type=click.IntRange(1, PAGE_MAX),
    default=20,
    show_default=True,
    metavar="N",
    help="List at most so many outcomes; all are counted.",
)
@mirror_options
@json_option
def try_command(
    file: Path, connection: Connection, files: Files, as_json: bool, **options: Any
) -> None:
    """Shows when a rule would have acted in the past, and what it would have done.

    Name a file, or a version on the ledger, such as one that another member offers you. It reads
    the database of your member's mirror with your identity's rights, and writes nothing.
    """
    if _VERSION.fullmatch(str(file)):
        record = connection.run_up_to_date(lambda ledger: ledger.rules.get(str(file)))
        text, options["member"] = record.text, record.member
    else:
        text = read_rule_file(file)
    identity = connection.target.identity
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "the profile names no key")
    with closing(Database.open(files.database)) as database:
        _require_mirror(database, connection)
        print_warnings(_await_mirror(database, files, connection))
        ask = partial(_ask, database, identity.name, text)
        try:
            trial = ask(**options)
        except InvalidRule as invalid:
            exit_with_problems(invalid.problems, file, as_json)
        if as_json:
            print_json(trial)
            return
        _print(trial)
        if trial.unseen_samples:
            singly = ask(**options | {"each_sample": True, "limit": 1})
            click.echo(f"With --each-sample: {_total(singly)}")


def _require_mirror(database: Database, connection: Connection) -> None:
    try:
        require_mirror(database, connection.target.trusted.chain_id)
    except LedgerError as error:
        if error.code is not Code.CONFIG_INVALID:
            raise
        advice = "name your member's mirror with --dir or --database"
        if devnet := connection.target.devnet:
            advice = f"`{next_command(Step.START_DEVNET, devnet=devnet.path)}` starts one"
        raise LedgerError(error.code, f"{error.detail}; {advice}") from None


def _ask(database: Database, identity: str, text: str, **options: Any) -> Trial:
    with database.reading(None) as snapshot:  # a trial limits its own work
        return try_rule(View.open(snapshot, identity, time.time_ns() // 1_000), text, **options)


def _await_mirror(database: Database, files: Files, connection: Connection) -> list[str]:
    """Waits until a running mirror has what the nodes have now. Returns warnings if it has not."""
    seconds = min(connection.timeout_seconds, _NODE_SECONDS_MAX)
    try:
        height = replace(connection, timeout_seconds=seconds).run(lambda ledger: ledger.catch_up())
    except LedgerError as error:
        return [f"the mirror may lack the newest blocks. {error.summary}"]
    deadline = time.monotonic() + connection.timeout_seconds
    while True:
        with database.reading() as snapshot:
            reached = read_position(snapshot).height or 0
        if reached >= height:
            return []
        if read_running(files.folder) is None or time.monotonic() > deadline:
            return [f"the mirror has {reached:,} of the ledger's {height:,} blocks."]
        time.sleep(_POLL_SECONDS)


def _print(trial: Trial) -> None:
    click.echo(trial.text.rstrip() + "\n")
    for outcome in trial.outcomes:
        cause = f"{phrases.moment(outcome.time_us)}, {outcome.twin_id} (block {outcome.height})"
        click.echo(f"{cause}: {_HEADLINES[outcome.verdict]}")
        for line in (*map(_input_text, outcome.inputs), *outcome.sentences):
            click.echo(f"  {printable(line)}")
    if trial.count > len(trial.outcomes):
        click.echo(f"... and {trial.count - len(trial.outcomes):,} more; see --limit.")
    click.echo(("\n" if trial.outcomes else "") + _total(trial))
    for note in trial.notes:
        click.echo(note)


def _total(trial: Trial) -> str:
    verb, one, many = _TOTALS[trial.kind]
    total = f"It would have {verb} {phrases.plural(trial.count - trial.failures, one, many)}"
    if trial.failures:
        total += f" and failed {phrases.plural(trial.failures, 'time', 'times')}"
    return total + ("." if trial.complete else ", in what could be replayed.")


def _input_text(each: RuleInput) -> str:
    if not each.known:
        return f"{each.key} is not known"
    before = phrases.value(each.before) if each.had_value else "nothing"
    after = phrases.value(each.after) if each.has_value else "nothing"
    return f"{each.key} " + (
        f"was {after}" if before == after else f"went from {before} to {after}"
    )
