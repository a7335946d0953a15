"""`twinledger rule try`: replays history in a mirror's database, and shows what a rule would do."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.rules.checking import exit_with_problems
from twinledger.cli.shell import arguments
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_json, wants_json
from twinledger.client.internal.governing import read_rule_file
from twinledger.client.rule_text import InvalidRule
from twinledger.core.ledger.escapes import escape_twin_id, with_own_names
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording import phrases
from twinledger.mirror.causes.answers import RuleInput
from twinledger.mirror.reading.paging import PAGE_MAX
from twinledger.mirror.trials.answers import OutcomeKind, Trial, TrialEpisode, UncheckedStretch
from twinledger.mirror.trials.replaying import try_rule

_VERSION: Final = re.compile(r"([^/]+/)?[^/]+@[0-9]+")
_HEADLINES: Final = {
    OutcomeKind.FIRED: "it would have fired",
    OutcomeKind.FAILED: "it would have failed",
    OutcomeKind.REJECTED: "it would have rejected the transaction",
    OutcomeKind.DERIVED: "it would have changed its property",
}
_TOTALS: Final = {
    "when": ("fired", "time", "times"),
    "require": ("rejected", "transaction", "transactions"),
    "derive": ("changed its property", "time", "times"),
}


@exampled_command(
    "try",
    example="""
twinledger rule try service.rule --since 2013-12-01T00:00Z --devnet D
twinledger rule try maker/service@1 --since now-30d --devnet D
""",
)
@click.argument("file", type=FILE, metavar="FILE|NAME@VERSION")
@click.option(
    "--since",
    "since_us",
    required=True,
    callback=arguments.time_of,
    metavar="TIME",
    help="Begin here, by the readings' own times and not by when they were recorded: a time like"
    " 2013-12-01T08:00Z, or now-2h.",
)
@click.option(
    "--until",
    "until_us",
    callback=arguments.time_of,
    metavar="TIME",
    help="End before this time, by the same clock.",
)
@click.option(
    "--twin",
    "twin_id",
    metavar="TWIN",
    callback=escaping(escape_twin_id),
    help="Only this one of the model's twins.",
)
@click.option(
    "--each-sample",
    is_flag=True,
    help="Replay each sample as a transaction of its own, even if it was recorded in a batch; under"
    " edition 2, at its own time.",
)
@click.option(
    "--as-recorded",
    is_flag=True,
    help="Judge the transactions as the ledger does, by block time, even for a duration and in"
    " imported history.",
)
@click.option(
    "--limit",
    type=click.IntRange(1, PAGE_MAX),
    default=20,
    show_default=True,
    metavar="N",
    help="List at most so many outcomes, and so many episodes; all are counted.",
)
@mirror_options
def try_command(file: Path, connection: Connection, files: Files, **options: Any) -> None:
    """Shows when a rule would have acted in the past, what it would have done, and its episodes.

    Name a file, or a version on the ledger, such as one that another member offers you. It reads
    the database of your member's mirror with your identity's rights, and writes nothing.
    """
    if _VERSION.fullmatch(str(file)):
        record = connection.run_up_to_date(lambda ledger: ledger.rules.get(str(file)))
        text = record.text
        options |= {"member": record.member, "version": record.id}
    else:
        text = read_rule_file(file)
    with mirror_reader(connection, files) as mirror:
        try:
            trial = mirror.ask(try_rule, text, **options)
        except InvalidRule as invalid:
            exit_with_problems(invalid.problems, file)
        if wants_json():
            print_json(trial)
            return
        _print(trial)
        if trial.unseen_samples or trial.late_samples:
            changed: dict[str, Any] = {"each_sample": True, "as_recorded": False, "limit": 1}
            singly = mirror.ask(try_rule, text, **options | changed)
            click.echo(f"With --each-sample: {_total(singly)}")
        elif trial.twins_by_own_times and not trial.each_sample:
            changed = {"as_recorded": True, "limit": 1}
            recorded = mirror.ask(try_rule, text, **options | changed)
            if recorded.twins == trial.twins and _total(recorded) != _total(trial):
                click.echo(f"With --as-recorded: {_total(recorded)}")


def _print(trial: Trial) -> None:
    click.echo(trial.text.rstrip() + "\n")
    for outcome in trial.outcomes:
        twin = with_own_names(outcome.twin_id)
        source = "by a trigger" if outcome.triggered else f"block {outcome.height}"
        cause = f"{phrases.moment(outcome.time_us)}, {twin} ({source})"
        click.echo(f"{cause}: {_HEADLINES[outcome.verdict]}")
        for line in (*map(_input_text, outcome.inputs), *outcome.sentences):
            click.echo(f"  {printable(line)}")
    if trial.count > len(trial.outcomes):
        click.echo(f"... and {trial.count - len(trial.outcomes):,} more; see --limit.")
    click.echo(("\n" if trial.outcomes else "") + _total(trial))
    for line in _episode_lines(trial):
        click.echo(printable(line))
    for note in trial.notes:
        click.echo(printable(note))


def _total(trial: Trial) -> str:
    verb, one, many = _TOTALS[trial.kind]
    total = f"It would have {verb} {phrases.plural(trial.count - trial.failures, one, many)}"
    if trial.failures:
        total += f" and failed {phrases.plural(trial.failures, 'time')}"
    if over := trial.twins_over_total:
        total += f", and its total opens an alarm on {phrases.plural(over, 'twin')}"
    elif not (trial.complete or trial.count):
        return "Not checked" + (
            " in full. It would not have acted in the rest." if trial.replayed else "."
        )
    return total + ("." if trial.complete else ", in what could be checked.")


def _episode_lines(trial: Trial) -> Iterator[str]:
    count, over_total, rest = trial.episode_count, trial.twins_over_total, ""
    if over_total is not None:
        rest = f", enough in total on {phrases.plural(over_total, 'twin')}"
    elif trial.lasting_episodes < count:
        rest = f", {trial.lasting_episodes:,} of them long enough"
    if count:
        yield f"Its condition held in {phrases.plural(count, 'episode')}{rest}:"
    for it in trial.episodes:
        figures = [phrases.plural(round(it.minutes), "minute") + " or more" * (it.end_us is None)]
        if it.peak is not None:
            figures.append(f"peak {phrases.rounded(it.peak)} {it.unit}".rstrip())
        figures += [phrases.plural(it.gaps, "gap")] * (it.gaps > 0)
        if not it.lasted and over_total is None:
            figures.append("too short" + " so far" * (it.end_us is None))
        elif not it.confirmed:
            figures.append("unconfirmed")
        yield f"  {_stretch(it)}: {', '.join(figures)}"
    if count > len(trial.episodes):
        yield f"  ... and {count - len(trial.episodes):,} more; see --limit."
    if trial.not_checked:
        yield "Not checked for episodes:"
        yield from (f"  {_stretch(it)}: {it.reason}" for it in trial.not_checked)


def _stretch(it: TrialEpisode | UncheckedStretch) -> str:
    end = "" if it.end_us is None else f" to {phrases.moment(it.end_us)}"
    return f"{with_own_names(it.twin_id)}, from {phrases.moment(it.start_us)}{end}"


def _input_text(each: RuleInput) -> str:
    if not each.known:
        return f"{each.key} is not known"
    before = phrases.value(each.before) if each.had_value else "nothing"
    after = phrases.value(each.after) if each.has_value else "nothing"
    return f"{each.key} " + (
        f"was {after}" if before == after else f"went from {before} to {after}"
    )
