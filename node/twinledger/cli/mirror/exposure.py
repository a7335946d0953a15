"""`twinledger alarm time` and `alarm episodes`: when and for how long a rule's condition held."""

from collections.abc import Callable
from typing import Any

import click

from twinledger.cli.mirror.asking import MirrorReader, mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.arguments import escaping, time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_table,
    time_text,
    wants_json,
)
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.names import member_of
from twinledger.mirror.alarms import exposure, sentences
from twinledger.mirror.alarms.answers import Spell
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
    "--twin", "twin_id", metavar="TWIN", callback=escaping(escape_twin_id), help="Only this twin."
)
@click.option("--held-by", metavar="MEMBER", help="Only the times in this member's custody.")
@click.option("--owned-by", metavar="MEMBER", help="Only the times in which this member was owner.")
@click.option(
    "--group-by",
    type=click.Choice([each.value for each in Holder]),
    help="Add up the times of each custodian or owner apart.",
)
@_period_options
@partial_option
@mirror_options
def time(
    rule: str, connection: Connection, files: Files, *, is_partial: bool, **wanted: Any
) -> None:
    """Adds up for how long the condition of a RULE held, for each twin that it binds.

    It goes by the corrected readings and their own times, and counts episodes that are too short
    for an alarm too. It reads the database of your member's mirror with your identity's rights.
    Asked by custodian or owner, it splits an episode where the twin changed hands.
    """
    wanted["holding"] = Holding.of(*map(wanted.pop, ("held_by", "owned_by", "group_by")))
    with mirror_reader(connection, files, must_be_whole=not is_partial) as mirror:
        mirror.await_alarms()
        answer = mirror.ask(exposure.time_out_of_range, _full_name(mirror, rule), **wanted)
    if wants_json():
        print_json(answer)
        return
    print_sentence(answer.summary)
    group = [it.upper() for it in [wanted["holding"].group_by] if it]
    if answer.members and not wanted["after"]:
        sums = [
            (
                it.member,
                sentences.minutes(it.held_us),
                f"{it.affected} of {it.twins}",
                it.remarks or None,
            )
            for it in answer.members
        ]
        print_table((*group, "MINUTES", "TWINS", "REMARKS"), sums)
        click.echo()
    if answer.items:
        rows = [
            (
                it.twin_id,
                *[it.member] * len(group),
                sentences.minutes(it.held_us),
                it.episodes,
                it.remarks or None,
            )
            for it in answer.items
        ]
        print_table(("TWIN", *group, "MINUTES", "EPISODES", "REMARKS"), rows)
    if answer.next:
        click.echo(f"There are more; add --after {answer.next}")


@exampled_command(example="twinledger alarm episodes cold box-5 --from now-7d --devnet D")
@click.argument("rule")
@twin_argument
@_period_options
@mirror_options
def episodes(rule: str, twin_id: str, connection: Connection, files: Files, **wanted: Any) -> None:
    """Lists the stretches in which the condition of a RULE held for a TWIN, the newest first.

    Stretches that were not checked are listed too. It reads the database of your member's mirror
    with your identity's rights.
    """
    with mirror_reader(connection, files) as mirror:
        mirror.await_alarms()
        page = mirror.ask(exposure.episodes, _full_name(mirror, rule), twin_id, **wanted)
    if wants_json():
        print_json(page)
    elif page.items:
        print_table(("START", "END", "MINUTES", "PEAK", "REMARKS"), map(_cells, page.items))
        if page.next:
            click.echo(f"There are more; add --after {page.next}")
    else:
        click.echo("Not all was checked." if page.warnings else "No reading met the condition.")


def _cells(it: Spell) -> tuple[object, ...]:
    period = time_text(it.start_us or None), time_text(it.end_us)
    figures = (
        (None, None)
        if it.not_checked
        else (sentences.minutes(it.held_us), sentences.peak(it) or None)
    )
    return *period, *figures, sentences.remarks(it) or None
