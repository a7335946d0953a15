"""`twinledger alarm list`: lists alarms from a mirror's database."""

from dataclasses import replace
from typing import Any

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_table,
    time_text,
    wants_json,
)
from twinledger.cli.shell.rendering import value_text
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.mirror.alarms import queries, sentences
from twinledger.mirror.alarms.answers import AlarmFilter, RaisedAlarm
from twinledger.mirror.episodes.alarm_rows import Kind


@exampled_command(
    "list",
    example="""
twinledger alarm list --devnet D
twinledger alarm list --twin pump-7 --closed --devnet D
""",
)
@click.option(
    "--twin", "twin_id", metavar="TWIN", callback=escaping(escape_twin_id), help="Only this twin."
)
@click.option("--name", metavar="NAME", callback=escaping(escape_path), help="Only this event.")
@click.option("--rule", metavar="MEMBER/NAME", help="Only those that this rule raised.")
@click.option("--model", metavar="MODEL", help="Only twins of this model and its subtypes.")
@click.option("--owner", metavar="MEMBER", help="Only twins that this member owns today.")
@click.option("--each", is_flag=True, help="List each alarm, not the newest of each twin and name.")
@click.option("--closed", is_flag=True, help="List each closed alarm, with who closed it and why.")
@click.option(
    "--dismissed",
    is_flag=True,
    help="List those that ended without a closing: the readings did not bear them out, or their"
    " recall was finished.",
)
@click.option(
    "--limit",
    type=click.IntRange(1, queries.PAGE_MAX),
    default=50,
    show_default=True,
    metavar="N",
    help="List at most so many rows.",
)
@click.option("--after", metavar="CURSOR", help="Continue a list, where it said so.")
@full_option
@mirror_options
def list_alarms(
    each: bool,
    limit: int,
    after: str | None,
    full: bool,
    connection: Connection,
    files: Files,
    **wanted: Any,
) -> None:
    """Lists the open alarms that you may read, the newest first.

    It reads the database of your member's mirror with your identity's rights.
    """
    where = AlarmFilter.of(**wanted)
    is_grouped = not (each or where.closed or where.dismissed)
    query: Any = queries.groups if is_grouped else queries.page
    with mirror_reader(connection, files) as mirror:
        mirror.await_alarms()
        page = mirror.ask(query, where, limit=limit, after=after)
    if wants_json():
        print_json(page)
        return
    state = "closed" if where.closed else "dismissed" if where.dismissed else "open"
    if not page.items:
        click.echo(f"There is no such {state} alarm that you may read.")
        return
    alarms = [getattr(it, "newest", it) for it in page.items]
    latest = [
        replace(getattr(item, "latest", None) or it, version=it.version)
        for item, it in zip(page.items, alarms, strict=True)
    ]
    _print_alarms(latest, [it.count for it in page.items] if is_grouped else [], full=full)
    if page.next:
        click.echo(f"There are more; add --after {page.next}")
    if state == "open":
        for it in [it for it in alarms if it.kind is Kind.RECALL][:1]:
            rule = (it.rule or "").partition("@")[0]
            command = next_command(Step.TRIGGER_RULE, rule=rule, twin=it.twin_id)
            click.echo(f"To finish the recall of {it.twin_id}: `{command}`")
        if alarms[0].seen_at_us == 0:
            click.echo("The first row is still being checked. To close it, list again in a minute.")
            return
        step, values = sentences.closing_step(alarms[0])
        command = next_command(step, **values)
        click.echo(f"To close the first row, and earlier alarms of its twin and name: `{command}`")


def _print_alarms(alarms: list[RaisedAlarm], counts: list[int], *, full: bool) -> None:
    columns = ["TWIN", "NAME", "VERSION", "TIME", "VALUE", "RAISED BY"]
    rows = [_cells(it, full=full) for it in alarms]
    if counts:
        columns.append("OPEN")
        rows = [[*row, f"{count:,}"] for row, count in zip(rows, counts, strict=True)]
    if any(it.closing for it in alarms):
        columns += ["CLOSED", "BY", "REASON"]
        rows = [row + _closing_cells(it, full=full) for row, it in zip(rows, alarms, strict=True)]
    if any(it.episode or sentences.status(it) for it in alarms):
        columns += ["FOR", "PEAK", "STATUS"]
        rows = [row + _episode_cells(it) for row, it in zip(rows, alarms, strict=True)]
    print_table(columns, rows)
    notes = [f"{it.name}: {it.explanation}" for it in alarms if it.explanation]
    notes += [
        f"{it.twin_id}, {it.name}: {sentences.correction(it)}" for it in alarms if it.correction
    ]
    notes += [f"{it.twin_id}, {it.name}: {sentences.custody(it)}" for it in alarms if it.custodians]
    for note in dict.fromkeys(notes):
        print_sentence(note)
    for note in dict.fromkeys(_outdated(it) for it in alarms if it.is_outdated):
        click.echo(note)


def _outdated(alarm: RaisedAlarm) -> str:
    rule = (alarm.rule or "").partition("@")[0]
    command = next_command(Step.LIST_EPISODES, rule=rule, twin=alarm.twin_id)
    return f"{alarm.twin_id}, {alarm.name}: {sentences.outdated(alarm, f'`{command}`')}"


def _cells(alarm: RaisedAlarm, *, full: bool) -> list[object]:
    value = None if alarm.value is None else value_text(alarm.value, full=full)
    cells: list[object] = [alarm.twin_id, alarm.name, alarm.version, time_text(alarm.time_us)]
    return [*cells, "(large)" if alarm.value_left_out else value, ",".join(alarm.origin.authors)]


def _closing_cells(alarm: RaisedAlarm, *, full: bool) -> list[object]:
    if (closing := alarm.closing) is None:
        return [None] * 3
    reason = value_text(closing.reason, full=full) if closing.reason else None
    return [time_text(closing.origin.block_time_us), ",".join(closing.origin.authors), reason]


def _episode_cells(alarm: RaisedAlarm) -> list[object]:
    spell, status = alarm.episode, sentences.status(alarm) or None
    if spell is None:
        return [None, None, status]
    return [
        sentences.length(spell.held_us) if spell.held_us else None,
        sentences.peak(spell) or None,
        status,
    ]
