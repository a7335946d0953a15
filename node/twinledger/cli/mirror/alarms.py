"""`twinledger alarm list`: lists alarms from a mirror's database."""

from typing import Any

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import print_json, print_table, time_text, wants_json
from twinledger.cli.shell.rendering import value_text
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.escapes import escape_path, escape_twin_id
from twinledger.mirror.alarms import queries
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.alarms.queries import AlarmFilter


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
@click.option("--owner", metavar="MEMBER", help="Only twins of this member.")
@click.option("--each", is_flag=True, help="List each alarm, not the newest of each twin and name.")
@click.option("--closed", is_flag=True, help="List each closed alarm, with who closed it and why.")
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
    query: Any = queries.page if each or where.closed else queries.groups
    with mirror_reader(connection, files) as mirror:
        page = mirror.ask(query, where, limit=limit, after=after)
    if wants_json():
        print_json(page)
        return
    if not page.items:
        click.echo(
            f"There is no such {'closed' if where.closed else 'open'} alarm that you may read."
        )
        return
    alarms = [getattr(it, "newest", it) for it in page.items]
    columns, rows = ["TWIN", "NAME", "VERSION", "TIME", "VALUE", "RAISED BY"], []
    for item, alarm in zip(page.items, alarms, strict=True):
        rows.append([*_cells(alarm, full=full), *([] if item is alarm else [f"{item.count:,}"])])
    more = ["CLOSED", "BY", "REASON"] if where.closed else [] if each else ["OPEN"]
    print_table([*columns, *more], rows)
    for sentence in dict.fromkeys(
        f"{it.name}: {it.explanation}" for it in alarms if it.explanation
    ):
        click.echo(sentence)
    if page.next:
        click.echo(f"There are more; add --after {page.next}")
    if not where.closed:
        first = alarms[0]
        step = next_command(
            Step.CLOSE_ALARM, twin=first.twin_id, event=first.name, version=first.version
        )
        click.echo(f"To close the first row, and earlier alarms of its twin and name: `{step}`")


def _cells(alarm: RaisedAlarm, *, full: bool) -> list[object]:
    value = None if alarm.value is None else value_text(alarm.value, full=full)
    cells: list[object] = [alarm.twin_id, alarm.name, alarm.version, time_text(alarm.time_us)]
    cells += ["(large)" if alarm.value_left_out else value, ",".join(alarm.origin.authors)]
    if closing := alarm.closing:
        reason = value_text(closing.reason, full=full) if closing.reason else None
        cells += [time_text(closing.origin.block_time_us), ",".join(closing.origin.authors), reason]
    return cells
