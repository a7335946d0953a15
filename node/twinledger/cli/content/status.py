"""`twinledger content`: who holds private properties and files, and who has destroyed them."""

from collections.abc import Iterator, Sequence
from typing import Final

import click

from twinledger.cli.content.rendering import content_name
from twinledger.cli.shell.arguments import seconds_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.output import (
    print_json,
    print_sentence,
    print_table,
    spinner,
    time_text,
    wants_json,
)
from twinledger.client import ContentStatus, HolderState, HolderStatus, Ledger

_STATES: Final = {
    HolderState.HOLDS: "holds it",
    HolderState.FETCHING: "does not have all of it yet",
    HolderState.DESTROYED: "destroyed",
    HolderState.ASKED: "asked to destroy it, not confirmed",
    HolderState.UNKNOWN: "should hold it",
    HolderState.LEFT: "left the consortium, may still have it",
}


@click.group(cls=ExampledGroup, example="twinledger content status pump-7 price --devnet D")
def content() -> None:
    """Shows which members hold a twin's private properties and files.

    They are written and read with the commands of `twin`; see docs/privacy.md.
    """


@content.command(
    example="""
twinledger content status pump-7 --devnet D
twinledger content status patient-3 vitals --wait --within 10m --devnet D
"""
)
@twin_argument
@click.argument("name", default="")
@click.option(
    "--wait",
    is_flag=True,
    help="Wait until every holder has what it should have, and has confirmed every deletion;"
    " exit with 1 if that does not happen in time.",
)
@click.option(
    "--within",
    "seconds",
    default="1m",
    show_default=True,
    callback=seconds_of,
    metavar="DURATION",
    help="How long --wait waits, such as 30s, 10m or 2h.",
)
@connection_options
def status(twin_id: str, name: str, wait: bool, seconds: int, connection: Connection) -> None:
    """Asks each holder whether it has the content at or below NAME, or has destroyed it.

    Each answer is signed by the holder's node, and the signatures are checked.
    """

    async def work(ledger: Ledger) -> list[ContentStatus]:
        if not wait:
            return await ledger.content.status(twin_id, name)
        with spinner("Waiting for the holders"):
            return await ledger.content.wait(twin_id, name, timeout_seconds=seconds)

    statuses = connection.run_up_to_date(work)
    settled = all(each.settled for each in statuses)
    if wants_json():
        print_json({"twin": twin_id, "settled": settled, "contents": statuses})
    elif not statuses:
        print_sentence(f"{twin_id} has no private properties or files that this identity may see.")
    else:
        _print_statuses(statuses)
    # Waiting ends for a member that has left, but its silence is no confirmation.
    if wait and (not settled or _owing(statuses)):
        raise click.exceptions.Exit(1)


def _print_statuses(statuses: Sequence[ContentStatus]) -> None:
    print_table(
        ("NAME", "HOLDER", "SIGNED AT", "STATE"),
        [
            (
                content_name(each.path),
                holder.member,
                time_text(holder.statement.time_us if holder.statement else None),
                ", ".join(_state_texts(holder)),
            )
            for each in statuses
            for holder in each.holders
        ],
    )
    if owing := _owing(statuses):
        click.echo(f"\nA deletion is not confirmed by: {', '.join(owing)}.")


def _owing(statuses: Sequence[ContentStatus]) -> list[str]:
    holders = [holder for each in statuses for holder in each.holders]
    return sorted({each.member for each in holders if each.owes_deletion})


def _state_texts(holder: HolderStatus) -> Iterator[str]:
    yield _STATES[holder.state]
    if holder.owes_deletion and holder.state not in {HolderState.ASKED, HolderState.LEFT}:
        yield "has not confirmed an earlier deletion"
    if holder.statement and holder.statement.problem:
        yield f"reports {holder.statement.problem}"
    if holder.error and holder.state not in {HolderState.DESTROYED, HolderState.LEFT}:
        yield f"no answer ({holder.error.code})"
