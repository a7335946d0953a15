"""`twinledger alarm time` and `alarm episodes`: when and for how long a rule's condition held."""

from collections.abc import Callable, Iterator
from typing import Any

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback, time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    sentence,
    table_text,
    time_text,
)
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.names import member_of
from twinledger.mirror.alarms import exposure, sentences
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.exposure_sums import Exposure
from twinledger.mirror.operating.reader import MirrorReader
from twinledger.mirror.reading.custody import Holder
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.paging import PAGE_MAX


def _period_options[Command: Callable[..., Any]](command: Command) -> Command:
    options = [
        click.option(
            "--from", "from_us", callback=time_of, metavar="TIME", help="Only from this time on."
        ),
        click.option(
            "--to", "to_us", callback=time_of, metavar="TIME", help="Only before this time."
        ),
        click.option(
            "--limit",
            type=click.IntRange(1, PAGE_MAX),
            default=50,
            show_default=True,
            metavar="N",
            help="List at most so many rows.",
        ),
        click.option("--after", metavar="CURSOR", help="Continue a list, where it said so."),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def _full_name(mirror: MirrorReader, rule: str) -> str:
    return rule if "/" in rule else f"{member_of(mirror.identity)}/{rule}"


@exampled_command(
    example="""
twinledger alarm time cold --from 2026-03-01T00:00Z --to 2026-04-01T00:00Z --devnet D
twinledger alarm time maker/cold --twin box-5 --from now-7d --devnet D
twinledger alarm time maker/cold --group-by custodian --devnet D
"""
)
@click.argument("rule")
@click.option(
    "--twin",
    "twin_id",
    metavar="TWIN",
    callback=escape_callback(escape_twin_id),
    help="Only this twin.",
)
@click.option("--held-by", metavar="MEMBER", help="Only the times in this member's custody.")
@click.option("--owned-by", metavar="MEMBER", help="Only the times in which this member was owner.")
@click.option(
    "--group-by",
    type=click.Choice([holder.value for holder in Holder]),
    help="Add up the times of each custodian or owner apart.",
)
@_period_options
@partial_option
@mirror_options
def time(
    rule: str, connection: Connection, files: Files, *, is_partial: bool, **wanted: Any
) -> Answer:
    """Adds up for how long the condition of a RULE held, for each twin that it binds.

    It goes by the corrected readings and their own times, and counts episodes that are too short
    for an alarm too. It reads the database of your member's mirror with your identity's rights.
    Asked by custodian or owner, it splits an episode where the twin changed hands.
    """
    wanted["holding"] = Holding.of(*map(wanted.pop, ("held_by", "owned_by", "group_by")))
    with mirror_reader(connection, files, must_be_whole=not is_partial) as mirror:
        mirror.await_alarms()
        answer = mirror.ask(exposure.time_out_of_range, _full_name(mirror, rule), **wanted)
    lines = _time_lines(answer, wanted["holding"].group_by, is_first_page=not wanted["after"])
    return Answer(answer, lines, is_bare=True)


def _time_lines(answer: Exposure, group_by: str | None, *, is_first_page: bool) -> Iterator[str]:
    yield sentence(answer.summary)
    group = [group_by.upper()] if group_by else []
    if answer.members and is_first_page:
        sums = [
            (
                total.member,
                sentences.minutes(total.held_us),
                f"{total.affected} of {total.twins}",
                total.remarks or None,
            )
            for total in answer.members
        ]
        yield table_text((*group, "MINUTES", "TWINS", "REMARKS"), sums)
        yield ""
    if answer.items:
        rows = [
            (
                item.twin_id,
                *([item.member] if group else []),
                sentences.minutes(item.held_us),
                item.episodes,
                item.remarks or None,
            )
            for item in answer.items
        ]
        yield table_text(("TWIN", *group, "MINUTES", "EPISODES", "REMARKS"), rows)
    if answer.next:
        yield f"There are more; add --after {answer.next}"


@exampled_command(example="twinledger alarm episodes cold box-5 --from now-7d --devnet D")
@click.argument("rule")
@twin_argument
@_period_options
@mirror_options
def episodes(
    rule: str, twin_id: str, connection: Connection, files: Files, **wanted: Any
) -> Answer:
    """Lists the stretches in which the condition of a RULE held for a TWIN, the newest first.

    Stretches that were not checked are listed too. It reads the database of your member's mirror
    with your identity's rights.
    """
    with mirror_reader(connection, files) as mirror:
        mirror.await_alarms()
        page = mirror.ask(exposure.episodes, _full_name(mirror, rule), twin_id, **wanted)
    if page.items:
        lines = [
            table_text(("START", "END", "MINUTES", "PEAK", "REMARKS"), map(_cells, page.items))
        ]
        if page.next:
            lines.append(f"There are more; add --after {page.next}")
    else:
        lines = ["Not all was checked." if page.warnings else "No reading met the condition."]
    return Answer(page, lines, is_bare=True)


def _cells(spell: EpisodeOrGap) -> tuple[object, ...]:
    minutes = peak = None
    if not spell.not_checked:
        minutes = sentences.minutes(spell.held_us)
        peak = sentences.peak(spell) or None
    period = time_text(spell.start_us or None), time_text(spell.end_us)
    return *period, minutes, peak, sentences.remarks(spell) or None
