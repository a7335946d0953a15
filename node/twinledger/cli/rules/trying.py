"""`twinledger rule try`: replays history in a mirror's database, and shows what a rule would do."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.rules.checking import problems_answer
from twinledger.cli.shell import arguments
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.client import InvalidRule
from twinledger.core.ledger.escapes import escape_twin_id, with_own_names
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording import phrases
from twinledger.mirror.causes.answers import RuleInput
from twinledger.mirror.operating.reader import MirrorReader
from twinledger.mirror.reading.paging import PAGE_MAX
from twinledger.mirror.trials.answers import OutcomeKind, Trial, TrialEpisode, UncheckedStretch
from twinledger.mirror.trials.replaying import try_rule
from twinledger.system.files.user_files import read_rule_file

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
    callback=escape_callback(escape_twin_id),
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
def try_command(file: Path, connection: Connection, files: Files, **options: Any) -> Answer:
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
            return problems_answer(invalid, file)
        narrate(_trial_lines(trial))
        narrate(_comparison_lines(mirror, trial, text, options))
    return Answer(trial, is_bare=True)


def _comparison_lines(
    mirror: MirrorReader, trial: Trial, text: str, options: dict[str, Any]
) -> Iterator[str]:
    """Repeats a trial by the other clock or sample by sample, if that could change its total."""
    if trial.unseen_samples or trial.late_samples:
        changed: dict[str, Any] = {"each_sample": True, "as_recorded": False, "limit": 1}
        singly = mirror.ask(try_rule, text, **options | changed)
        yield f"With --each-sample: {_total(singly)}"
    elif trial.twins_by_own_times and not trial.each_sample:
        changed = {"as_recorded": True, "limit": 1}
        recorded = mirror.ask(try_rule, text, **options | changed)
        if recorded.twins == trial.twins and _total(recorded) != _total(trial):
            yield f"With --as-recorded: {_total(recorded)}"


def _trial_lines(trial: Trial) -> Iterator[str]:
    yield trial.text.rstrip() + "\n"
    for outcome in trial.outcomes:
        twin = with_own_names(outcome.twin_id)
        source = "by a trigger" if outcome.triggered else f"block {outcome.height}"
        cause = f"{phrases.moment(outcome.time_us)}, {twin} ({source})"
        yield f"{cause}: {_HEADLINES[outcome.verdict]}"
        for line in (*map(_input_text, outcome.inputs), *outcome.sentences):
            yield f"  {printable(line)}"
    if trial.count > len(trial.outcomes):
        yield f"... and {trial.count - len(trial.outcomes):,} more; see --limit."
    if trial.outcomes:
        yield ""
    yield _total(trial)
    yield from map(printable, _episode_lines(trial))
    yield from map(printable, trial.notes)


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
    count = trial.episode_count
    over_total = trial.twins_over_total
    rest = ""
    if over_total is not None:
        rest = f", enough in total on {phrases.plural(over_total, 'twin')}"
    elif trial.lasting_episodes < count:
        rest = f", {trial.lasting_episodes:,} of them long enough"
    if count:
        yield f"Its condition held in {phrases.plural(count, 'episode')}{rest}:"
    for episode in trial.episodes:
        figures = _episode_figures(episode, is_added_up=over_total is not None)
        yield f"  {_stretch(episode)}: {', '.join(figures)}"
    if count > len(trial.episodes):
        yield f"  ... and {count - len(trial.episodes):,} more; see --limit."
    if trial.not_checked:
        yield "Not checked for episodes:"
        yield from (f"  {_stretch(gap)}: {gap.reason}" for gap in trial.not_checked)


def _episode_figures(episode: TrialEpisode, *, is_added_up: bool) -> Iterator[str]:
    is_open = episode.end_us is None
    minutes = phrases.plural(round(episode.minutes), "minute")
    yield f"{minutes} or more" if is_open else minutes
    if episode.peak is not None:
        yield f"peak {phrases.rounded(episode.peak)} {episode.unit}".rstrip()
    if episode.gaps:
        yield phrases.plural(episode.gaps, "gap")
    if not episode.lasted and not is_added_up:
        yield "too short so far" if is_open else "too short"
    elif not episode.confirmed:
        yield "unconfirmed"


def _stretch(stretch: TrialEpisode | UncheckedStretch) -> str:
    end = "" if stretch.end_us is None else f" to {phrases.moment(stretch.end_us)}"
    return f"{with_own_names(stretch.twin_id)}, from {phrases.moment(stretch.start_us)}{end}"


def _input_text(read: RuleInput) -> str:
    if not read.known:
        return f"{read.key} is not known"
    before = phrases.value(read.before) if read.had_value else "nothing"
    after = phrases.value(read.after) if read.has_value else "nothing"
    if before == after:
        return f"{read.key} was {after}"
    return f"{read.key} went from {before} to {after}"
