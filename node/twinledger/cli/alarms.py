"""`twinledger alarm`: closes the alarms that events open. ``mirror.alarms`` lists them."""

from functools import partial
from typing import Any, Final

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback, time_of, unless_assignment
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup
from twinledger.cli.shell.output import sentence
from twinledger.client import ClosedAlarms, Ledger, Timestamp
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.proofs.wording.phrases import plural

COMMANDS: Final = {
    "list": LazyCommand("mirror.alarms:list_alarms", "List the open or closed alarms.", "mirror"),
    "time": LazyCommand("mirror.exposure", "Add up the time out of range.", "mirror"),
    "episodes": LazyCommand("mirror.exposure", "List when a rule's condition held.", "mirror"),
    "close": LazyCommand("alarms", "Close a twin's alarms of one name."),
}


@click.group(
    cls=LazyGroup,
    lazy_commands=COMMANDS,
    example="""
twinledger alarm list --devnet D
twinledger alarm close pump-7 overheated --through 12 --reason "fan replaced" --devnet D
""",
)
def alarm() -> None:
    """Lists and closes alarms, and adds up time out of range.

    An alarm opens when a rule's condition has held for long enough, or when a device raises an
    event. It stays open until somebody closes it, which needs protocol 2.
    """


@exampled_command(
    example="""
twinledger alarm close pump-7 overheated --through 12 --reason "fan replaced" --devnet D
"""
)
@twin_argument
@click.argument("name", callback=escape_callback(partial(unless_assignment, escape_path)))
@click.option(
    "--through",
    type=click.IntRange(1, INT_MAX),
    metavar="VERSION",
    help="The version of the newest alarm that you have seen, as `alarm list` shows it. Later ones"
    " stay open. Without it, all are closed.",
)
@click.option(
    "--seen-at",
    "seen_us",
    callback=time_of,
    metavar="TIME",
    help="Up to when the listed alarms were checked, as `alarm list` prints it. An alarm that has"
    " opened or grown worse since stays open.",
)
@click.option("--reason", default="", metavar="TEXT", help="Why, for the twin's history.")
@writing_options
def close(
    twin_id: str,
    name: str,
    through: int | None,
    seen_us: int | None,
    reason: str,
    connection: Connection,
) -> Answer:
    """Closes a twin's alarms of one name. It needs the right to write event/NAME.

    To close rule-failed, rule-migrated or rule-unrelated, the parties of the twin's rules must
    agree: use --ask or --also-sign.
    """
    seen_at = None if seen_us is None else Timestamp(seen_us)
    terms: dict[str, Any] = {"through_version": through, "seen_at": seen_at, "reason": reason}

    async def work(ledger: Ledger) -> ClosedAlarms:
        if asking_terms():
            await ask(ledger, await ledger.prepare.close_alarm(twin_id, name, **terms))
        return await ledger.twins.close_alarm(twin_id, name, **terms)

    closed = connection.run_up_to_date(work)
    return Answer(closed, sentence(_outcome(closed)))


def _outcome(closed: ClosedAlarms) -> str:
    subject = f"{closed.name} of {closed.twin_id}, through version {closed.through_version}."
    text = f"Closed {plural(closed.count, 'alarm')} {subject}"
    if not closed.is_exact:
        text = f"Closed the alarms {subject}"
    if closed.count and not closed.is_exact:
        text += f" Their number is at least {closed.count:,}:"
        text += " the history is too long, or partly hidden or pruned."
    if closed.still_open:
        text += f" {plural(closed.still_open, 'later one stays', 'later ones stay')} open."
    return text
