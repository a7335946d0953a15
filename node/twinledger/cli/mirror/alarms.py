"""`twinledger alarm list`: lists alarms from a mirror's database."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import (
    sentence,
    table_text,
    time_text,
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
    "--twin",
    "twin_id",
    metavar="TWIN",
    callback=escape_callback(escape_twin_id),
    help="Only this twin.",
)
@click.option(
    "--name", metavar="NAME", callback=escape_callback(escape_path), help="Only this event."
)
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
) -> Answer:
    """Lists the open alarms that you may read, the newest first.

    It reads the database of your member's mirror with your identity's rights.
    """
    where = AlarmFilter.of(**wanted)
    is_grouped = not (each or where.closed or where.dismissed)
    query: Any = queries.groups if is_grouped else queries.page
    with mirror_reader(connection, files) as mirror:
        mirror.await_alarms()
        page = mirror.ask(query, where, limit=limit, after=after)
    state = "closed" if where.closed else "dismissed" if where.dismissed else "open"
    return Answer(page, _page_lines(page, state, is_grouped=is_grouped, full=full), is_bare=True)


def _page_lines(page: Any, state: str, *, is_grouped: bool, full: bool) -> Iterator[str]:
    """Yields a page of alarms, or of groups of them, with the next steps."""
    if not page.items:
        yield f"There is no such {state} alarm that you may read."
        return
    if is_grouped:
        alarms = [group.newest for group in page.items]
        counts = [group.count for group in page.items]
        listed = [
            replace(group.latest or group.newest, version=group.newest.version)
            for group in page.items
        ]
    else:
        alarms = page.items
        counts = []
        listed = page.items
    yield _table(listed, counts, full=full)
    yield from _note_lines(listed)
    if page.next:
        yield f"There are more; add --after {page.next}"
    if state == "open":
        yield from _next_steps(alarms)


def _next_steps(alarms: Sequence[RaisedAlarm]) -> Iterator[str]:
    if recall := next((alarm for alarm in alarms if alarm.kind is Kind.RECALL), None):
        rule = (recall.rule or "").partition("@")[0]
        command = next_command(Step.TRIGGER_RULE, rule=rule, twin=recall.twin_id)
        yield f"To finish the recall of {recall.twin_id}: `{command}`"
    if alarms[0].seen_at_us == 0:
        yield "The first row is still being checked. To close it, list again in a minute."
        return
    step, values = sentences.closing_step(alarms[0])
    command = next_command(step, **values)
    yield f"To close the first row, and earlier alarms of its twin and name: `{command}`"


def _table(alarms: Sequence[RaisedAlarm], counts: Sequence[int], *, full: bool) -> str:
    columns = ["TWIN", "NAME", "VERSION", "TIME", "VALUE", "RAISED BY"]
    rows = [_cells(alarm, full=full) for alarm in alarms]
    if counts:
        columns.append("OPEN")
        for row, count in zip(rows, counts, strict=True):
            row.append(f"{count:,}")
    if any(alarm.closing for alarm in alarms):
        columns += ["CLOSED", "BY", "REASON"]
        for row, alarm in zip(rows, alarms, strict=True):
            row.extend(_closing_cells(alarm, full=full))
    if any(alarm.episode or sentences.status(alarm) for alarm in alarms):
        columns += ["FOR", "PEAK", "STATUS"]
        for row, alarm in zip(rows, alarms, strict=True):
            row.extend(_episode_cells(alarm))
    return table_text(columns, rows)


def _note_lines(alarms: Sequence[RaisedAlarm]) -> Iterator[str]:
    explanations = []
    corrections = []
    custodies = []
    for alarm in alarms:
        if alarm.explanation:
            explanations.append(f"{alarm.name}: {alarm.explanation}")
        if alarm.correction:
            corrections.append(f"{alarm.twin_id}, {alarm.name}: {sentences.correction(alarm)}")
        if alarm.custodians:
            custodies.append(f"{alarm.twin_id}, {alarm.name}: {sentences.custody(alarm)}")
    yield from map(sentence, dict.fromkeys([*explanations, *corrections, *custodies]))
    yield from dict.fromkeys(_outdated_line(alarm) for alarm in alarms if alarm.is_outdated)


def _outdated_line(alarm: RaisedAlarm) -> str:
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
    spell = alarm.episode
    status = sentences.status(alarm) or None
    if spell is None:
        return [None, None, status]
    return [
        sentences.length(spell.held_us) if spell.held_us else None,
        sentences.peak(spell) or None,
        status,
    ]
