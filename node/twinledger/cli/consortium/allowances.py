"""`consortium allowances`: how much each member may write in a day, and how much it has written."""

from collections.abc import Sequence
from typing import Any

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import table_text, time_text
from twinledger.cli.shell.sizes import size_text
from twinledger.client import MemberUse
from twinledger.core.consortium.governance.allowances import TOTAL
from twinledger.core.ledger.catalogue.steps import Step


@exampled_command(example="twinledger consortium allowances --devnet D")
@connection_options
def allowances(connection: Connection) -> Answer:
    """Shows how much each member may write in a day, and has written.

    It is for admins and auditors. Days are those of UTC. Where the members have voted for no
    allowance, it shows the default of the node that it asks.
    """
    uses = connection.run(lambda ledger: ledger.governance.allowances())
    return Answer({"members": [_json(entry) for entry in uses]}, _text(uses))


def _text(uses: Sequence[MemberUse]) -> str:
    if any(entry.use for entry in uses):
        return table_text(("MEMBER", "A DAY", "USED", "REFUSED UNTIL", "SET BY"), map(_cells, uses))
    command = next_command(Step.PROPOSE_ALLOWANCE)
    return f"Every member may write without a limit. To set one: {command}"


def _json(entry: MemberUse) -> dict[str, Any]:
    use = entry.use
    return {
        "member": entry.member,
        "daily_bytes": use and use.daily_bytes,
        "used_bytes": use and use.counters.get(TOTAL, 0),
        "refused_until_us": (use and use.spent_until_us()) or None,
        "default_of": entry.default_of,
    }


def _cells(entry: MemberUse) -> tuple[str | None, ...]:
    use = entry.use
    if use is None:
        return entry.member, "no limit", "-", "-", "-"
    until = time_text(use.spent_until_us()) if use.spent_until_us() else "-"
    source = f"the default of {entry.default_of}" if entry.default_of else "a vote"
    used = size_text(use.counters.get(TOTAL, 0))
    return entry.member, size_text(use.daily_bytes), used, until, source
