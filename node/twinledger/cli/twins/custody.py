"""`twinledger twin hand-over`, `custody` and `report-custody`: who holds the physical asset."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback, seconds_of, time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import (
    Connection,
    also_sign_option,
    connection_options,
    writing_options,
)
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import full_option, rare_option
from twinledger.cli.shell.output import (
    note_lines,
    sentence,
    table_text,
    time_text,
)
from twinledger.cli.shell.rendering import value_text
from twinledger.client import (
    Custody,
    CustodyEntry,
    CustodyKind,
    HandOver,
    Identity,
    Ledger,
    Simulation,
    TransactionReceipt,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_relationship, twin_name
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.queries.handing_over import CONTAINS

_REPORTS: Final = {"lost": "has lost it", "unanswered": "does not answer"}


@exampled_command(
    "hand-over",
    example="""
twinledger twin hand-over box-5 polar --with-parts --devnet D
twinledger twin hand-over box-5 swift --at 2026-03-02T10:00Z --note "dock 3" --devnet D
""",
)
@twin_argument
@click.argument("receiver", metavar="MEMBER")
@click.option(
    "--at",
    callback=time_of,
    metavar="TIME",
    help="When it changed hands. [default: when the receiver accepts]",
)
@click.option("--note", default="", metavar="TEXT", help="A note, which every member can read.")
@click.option(
    "--photo",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A file that only you, the receiver and the owner get.",
)
@click.option(
    "--with-parts/--without-parts",
    default=None,
    help="Whether the twins that it contains go with it. Needed if there are any.",
)
@rare_option(
    "--relationship",
    default=CONTAINS,
    show_default=True,
    callback=escape_callback(escape_relationship),
    metavar="NAME",
    help="The relationship from a twin to those that it contains.",
)
@rare_option(
    "--expires",
    "expires_seconds",
    default="7d",
    show_default=True,
    callback=seconds_of,
    metavar="DURATION",
    help="How long it can be accepted; 30d at most.",
)
@dry_run_option
@connection_options
@also_sign_option
def hand_over(
    twin_id: str,
    receiver: str,
    connection: Connection,
    co_signers: tuple[Identity, ...],
    **terms: Any,
) -> Answer:
    """Hands a twin's thing over to another member, whose operator must accept it.

    The owner stays the same. The receiver sees the twin's values and open alarms, and accepts in
    its inbox or with `approval approve`. It needs protocol 3.
    """
    signing = replace(connection, co_signers=co_signers)
    result = signing.run(lambda ledger: ledger.custody.hand_over(twin_id, receiver, **terms))
    outcome = result.receipt or result.simulation
    return Answer(result, write_answer(outcome).text if outcome else _offer_lines(result))


def _offer_lines(result: HandOver) -> Iterator[str]:
    thing = printable(twin_name(result.twin_id))
    if result.parts:
        thing += f" with {plural(len(result.parts), 'part')}"
    if result.approval is None or (number := result.approval.number) is None:
        yield f"Would offer {thing} to {result.receiver}. Nothing was asked or changed."
        return
    yield sentence(
        f"Approval {number} offers {thing} to {result.receiver}. It stays with {result.giver} until"
        " that is accepted."
    )
    yield from note_lines(f"It can be accepted until {time_text(result.approval.expires_at_us)}.")
    yield f"To see the answer: {next_command(Step.SHOW_APPROVAL, number=number)}"


@exampled_command("custody", example="twinledger twin custody box-5 --devnet D")
@twin_argument
@click.option(
    "--limit",
    type=click.IntRange(1, 1_000),
    default=100,
    show_default=True,
    metavar="N",
    help="List at most so many entries.",
)
@click.option(
    "--before",
    type=click.IntRange(1, 2**63 - 1),
    metavar="NUMBER",
    help="Only the entries below this number.",
)
@full_option
@connection_options
def custody(
    twin_id: str, limit: int, before: int | None, full: bool, connection: Connection
) -> Answer:
    """Shows who has a twin's thing, and who had it when."""
    result = connection.run(
        lambda ledger: ledger.custody.get(twin_id, limit=limit, before=before or 0)
    )
    return Answer(result, _custody_lines(result, full=full))


def _custody_lines(result: Custody, *, full: bool) -> Iterator[str]:
    yield sentence(_headline(result))
    if not result.entries:
        return
    numbered = enumerate(result.entries, result.earlier + 1)
    rows = [_row(number, entry, full=full) for number, entry in numbered]
    yield ""
    yield table_text(("NO.", "TIME", "WHAT", "SIGNED BY", "REMARKS"), rows)
    if result.earlier:
        yield f"There are earlier entries: add --before {result.earlier + 1}."


def _headline(result: Custody) -> str:
    twin = printable(twin_name(result.twin_id))
    if result.since_us is None:
        return f"{twin} is with its owner, {result.owner}. It was never handed over."
    text = f"{twin} is with {result.custodian} since {time_text(result.since_us)}."
    text += f" Its owner is {result.owner}."
    if result.report:
        text += f" The owner reports that {result.custodian} {_REPORTS[result.report]}."
    return text


def _row(number: int, entry: CustodyEntry, *, full: bool) -> tuple[object, ...]:
    time_us = entry.origin.effective_time_us if entry.kind.is_report else entry.since_us
    remarks = []
    if entry.reservation:
        remarks.append(f"RESERVATION {value_text(entry.reservation, full=full)}")
    if entry.note:
        remarks.append(value_text(entry.note, full=full))
    if entry.photo:
        remarks.append(f"photo {entry.photo}")
    if entry.container:
        remarks.append(f"in {twin_name(entry.container)}")
    signers = ", ".join(entry.origin.authors)
    return number, time_text(time_us), _what(entry), signers, "; ".join(remarks) or None


def _what(entry: CustodyEntry) -> str:
    passage = f"{entry.giver} to {entry.receiver}"
    match entry.kind:
        case CustodyKind.HAND_OVER:
            return passage
        case CustodyKind.TAKE_OVER:
            return f"{passage}, NOT signed by {entry.giver}"
        case CustodyKind.SALE:
            stays = entry.giver == entry.receiver
            return f"sold, and kept by {entry.giver}" if stays else f"{passage}, by a sale"
        case _:
            return f"the owner says: {entry.giver} {_REPORTS[entry.kind]}"


@exampled_command(
    "report-custody",
    example='twinledger twin report-custody box-5 lost --reason "not on the truck" --devnet D',
)
@twin_argument
@click.argument("fault", type=click.Choice([*_REPORTS]))
@click.option("--reason", required=True, metavar="TEXT", help="What happened, for the record.")
@click.option("--at", callback=time_of, metavar="TIME", help="When it was noticed. [default: now]")
@dry_run_option
@writing_options
def report_custody(
    *, twin_id: str, fault: str, reason: str, at: int | None, dry_run: bool, connection: Connection
) -> Answer:
    """Records, as the owner, that the custodian has lost a twin's thing or does not answer.

    The custodian stays answerable for it. From then on you can hand it over in the custodian's
    place, also to yourself. The record then says that the custodian did not sign.
    """

    async def send(ledger: Ledger) -> TransactionReceipt | Simulation:
        report = await ledger.prepare.report_custody(twin_id, reason, lost=fault == "lost", at=at)
        return await submit_or_simulate(ledger, report, dry_run=dry_run)

    return write_answer(connection.run(send))
