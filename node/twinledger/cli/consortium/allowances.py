"""`consortium allowances`: how much each member may write in a day, and how much it has."""

from typing import Any

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_table, time_text, wants_json
from twinledger.cli.shell.sizes import size_text
from twinledger.client.internal.governing import read_uses
from twinledger.consortium.governance.allowances import TOTAL, Use
from twinledger.ledger.catalogue.steps import Step


@exampled_command(example="twinledger consortium allowances --devnet D")
@connection_options
def allowances(connection: Connection) -> None:
    """Shows how much each member may write in a day, and has written.

    It is for admins and auditors. Days are those of UTC.
    """
    uses = connection.run(read_uses)
    if wants_json():
        print_json({"members": [_json(*each) for each in uses.items()]})
    elif any(uses.values()):
        rows = [(member, *_cells(use)) for member, use in uses.items()]
        print_table(("MEMBER", "A DAY", "USED", "REFUSED UNTIL"), rows)
    else:
        command = next_command(Step.PROPOSE_ALLOWANCE)
        click.echo(f"Every member may write without a limit. To set one: {command}")


def _json(member: str, use: Use | None) -> dict[str, Any]:
    return {
        "member": member,
        "daily_bytes": use and use.daily_bytes,
        "used_bytes": use and use.counters.get(TOTAL, 0),
        "refused_until_us": (use and use.spent_until_us()) or None,
    }


def _cells(use: Use | None) -> tuple[str, str, str | None]:
    if use is None:
        return "no limit", "-", "-"
    until = time_text(use.spent_until_us()) if use.spent_until_us() else "-"
    return size_text(use.daily_bytes), size_text(use.counters.get(TOTAL, 0)), until
