"""`consortium proposals|vote|withdraw`, and a member's changes to its own node."""

from pathlib import Path
from typing import Any

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    change_text,
    meaning_of,
    one_vote_warnings,
    print_basis,
    print_before_vote,
    print_outcome,
    print_proposals,
    proposal_json,
    reason_lines,
    replacement_warnings,
    way_back_lines,
)
from twinledger.cli.consortium.reviewing import print_review, review_json
from twinledger.cli.consortium.upgrading import force_option, readiness_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_answer,
    print_json,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.client import ConsortiumState, Ledger, TransactionReceipt, operations
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.governing import (
    answering_nodes,
    check_approval,
    check_move,
    node_faults,
    proposal_to_vote_on,
    replaced_content_warnings,
    review,
    with_join_file,
    with_node_changed,
)
from twinledger.client.internal.reading import best_effort, read_consortium
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.proposals import HEIGHT_PASSED, Proposal, Status
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.server.maintenance.joining import read_join_file
from twinledger.system.warning import warn

_PLAN_BYTES = 32
_force_address_option = click.option(
    "--force", is_flag=True, help="Go on although an address seems taken or unusable."
)


@exampled_command(example="twinledger consortium proposals --devnet D")
@connection_options
def proposals(connection: Connection) -> None:
    """Lists proposals, the newest first, decided ones too, and says what the open ones mean."""

    async def work(ledger: Ledger) -> tuple[list[Proposal], ConsortiumState, int]:
        return (
            await ledger.proposals(),
            await ledger.consortium(allow_uncertified=True),
            ledger.now_us,
        )

    all_proposals, now, now_us = connection.run(work)
    if wants_json():
        listed = [proposal_json(each, now, now_us) for each in all_proposals]
        print_json({"proposals": listed, "basis": basis_json(now)})
        return
    print_basis(now)
    print_proposals(all_proposals, now, now_us)
    for each in all_proposals:
        if each.reason or now.status_of(each, now_us) == Status.OPEN:
            lines = [*meaning_of(each, now, now_us), *reason_lines(each.reason)]
            click.echo("\n  ".join([f"\nProposal {each.number}:", *lines]))


@exampled_command(
    example="""
twinledger consortium vote 1 --devnet D --as maker/admin
twinledger consortium vote 1 --approve --devnet D --as maker/admin
"""
)
@click.argument("number", type=click.IntRange(1))
@click.option("--approve/--reject", default=None, help="The vote; it cannot be taken back.")
@click.option(
    "--plan",
    metavar="HEX",
    help="Fail with PLAN_CHANGED, and cast nothing, unless the proposal has this plan.",
)
@force_option
@writing_options
def vote(
    number: int, approve: bool | None, plan: str | None, force: bool, connection: Connection
) -> None:
    """Shows a proposal's plan or, with --approve or --reject, votes on it for your member.

    NUMBER is the proposal's, as `consortium proposals` lists it. The vote counts only for the
    change that is displayed; it is refused if the proposal makes another. Admins and delegates
    may vote.
    """
    expected = None if plan is None else hex_bytes(plan, _PLAN_BYTES, "--plan")

    warnings, change = one_vote_warnings(connection.co_signers), None

    async def work(ledger: Ledger) -> TransactionReceipt | None:
        nonlocal change
        proposal, now = await proposal_to_vote_on(ledger, number, expected)
        if approve is None:
            await _show_proposal(ledger, proposal, now)
            return None
        change, words = proposal.change, meaning_of(proposal, now, ledger.now_us)
        print_before_vote([_heading(proposal), *words, *reason_lines(proposal.reason)], ())
        if not wants_json():
            print_basis(now)
        if approve and (reviewed := await check_approval(ledger, proposal, now, force=force)):
            if reviewed.readiness:
                print_before_vote([readiness_text(reviewed.readiness)], ())
            print_before_vote(way_back_lines(reviewed.planned), ())
            warnings.extend(reviewed.warnings)
        if not wants_json():
            warn(warnings)  # the SDK finds some of them again, and each is printed once
        return await submit(ledger, operations.vote(number, proposal.plan, approve=approve))

    if (receipt := connection.run_up_to_date(work)) is not None:
        print_outcome(receipt, change, warnings)


def _heading(proposal: Proposal) -> str:
    # With the plan's hash: two join files may have the same names but different keys.
    return (
        f"Proposal {proposal.number} by {proposal.proposer}: {change_text(proposal.change)}\n"
        f"Its plan is {proposal.plan.hex()}."
    )


async def _show_proposal(ledger: Ledger, proposal: Proposal, now: ConsortiumState) -> None:
    """Prints a proposal and, while it can be voted on, what it would do."""
    now_us, reviewed = ledger.now_us, None
    status = now.status_of(proposal, now_us)
    if status == Status.OPEN:
        reviewed = await review(ledger, now, now.plan_of(proposal), proposal)
    if wants_json():
        content = {"proposal": proposal_json(proposal, now, now_us), "voted": False}
        print_json(
            {**content, "effects": reviewed and review_json(reviewed), "basis": basis_json(now)}
        )
        return
    print_basis(now)
    click.echo("\n".join([_heading(proposal), *reason_lines(proposal.reason), ""]))
    print_proposals([proposal], now, now_us)
    click.echo()
    if reviewed:
        print_review(reviewed)
        choice = f"--approve or --reject, and --plan {proposal.plan.hex()}"
        click.echo(f"\nNo vote was cast. To vote on exactly this, add {choice}")
        return
    click.echo("\n".join(meaning_of(proposal, now, now_us)))
    click.echo("\nNo vote was cast, and none can be any more.")
    if status == HEIGHT_PASSED:
        change = proposal.change
        is_newest = isinstance(change, ChangeProtocol) and change.version == NEWEST_VERSION
        step = Step.PROPOSE_PROTOCOL_3 if is_newest else Step.PROPOSE_PROTOCOL
        click.echo(f"To propose it with a later height: {next_command(step)}")


@exampled_command(example="twinledger consortium withdraw 1 --devnet D")
@click.argument("number", type=click.IntRange(1))
@writing_options
def withdraw(number: int, connection: Connection) -> None:
    """Withdraws a proposal of your member."""
    print_outcome(connection.submit(operations.withdraw(number)))


@exampled_command(
    example="twinledger consortium update-node utility-1 --peer-address 10.0.0.9:7201 --devnet D"
)
@click.argument("node_id")
@click.option("--peer-address", metavar="HOST:PORT", help="Where other nodes reach it.")
@click.option("--client-address", metavar="HOST:PORT", help="Where clients reach it.")
@_force_address_option
@writing_options
def update_node(
    node_id: str,
    peer_address: str | None,
    client_address: str | None,
    force: bool,
    connection: Connection,
) -> None:
    """Changes the addresses of your member's node on the ledger.

    It refuses an address that another node, a service or the node's other port has. If nothing
    answers at a new address, it warns: move the node there next, or take the change back with the
    command that it prints.
    """
    operation = operations.update_node(
        node_id, peer_address=peer_address, client_address=client_address
    )
    way_back: dict[str, Any] = {}

    async def work(ledger: Ledger) -> TransactionReceipt:
        # One node's word is enough, and it is there even while addresses keep the nodes apart.
        before = (await session_of(ledger).read(read_consortium)).consortium
        after = with_node_changed(before, operation)
        uses_tls = not connection.target.trusted.insecure
        warn(silences := await check_move(before, after, uses_tls=uses_tls, force=force))
        way_back.update(_way_back(node_id, before, after))
        receipt = await submit(ledger, operation)
        if len(before.members) == 1 and not silences:
            # The profile may have learned a wrong address, and no other node would correct it.
            async with best_effort(session_of(ledger), None):
                await ledger.consortium()
        return receipt

    receipt = connection.run_up_to_date(work)
    if wants_json():
        print_json(to_json(receipt) | way_back | warnings_json([]))
        return
    click.echo(f"Changed the record of {node_id} in block {receipt.height}.")
    if way_back:
        click.echo(f"To take it back: {way_back['way_back']}")


def _way_back(node_id: str, before: Consortium, after: Consortium) -> dict[str, Any]:
    """Returns a node's old addresses, and the command that records them again."""
    for _, old in before.nodes:
        if old.node_id == node_id:
            previous = {"peer_address": old.peer_address, "client_address": old.client_address}
            command = next_command(Step.MOVE_NODE, node_id=node_id, **previous)
            if node_faults(after, before):
                command += " --force"
            return {"previous": previous, "way_back": command}
    return {}


@exampled_command(example="twinledger consortium replace-node utility-1 join.json --devnet D")
@click.argument("node_id")
@click.argument("join_file", type=FILE)
@_force_address_option
@writing_options
def replace_node(node_id: str, join_file: Path, force: bool, connection: Connection) -> None:
    """Replaces your member's node by the node of a join file.

    The old node's id and keys can never be used again. Make the join file with `consortium join
    init --key`, so that it names your member's existing admin. It refuses an address that
    another node has.
    """
    file = read_join_file(join_file)
    (joining,) = file.member.nodes

    async def work(ledger: Ledger) -> TransactionReceipt:
        now, answering = (
            await ledger.consortium(allow_uncertified=True),
            await answering_nodes(ledger),
        )
        after = with_join_file(now.consortium, file)
        if (faults := node_faults(now.consortium, after)) and not force:
            raise LedgerError(Code.ADDRESS_UNUSABLE, "; ".join(faults))
        if not wants_json():
            print_basis(now)
        print_warnings(
            replacement_warnings(now.consortium, NodeId(node_id), joining.node_id, answering)
        )
        print_warnings(await replaced_content_warnings(ledger, file.member.name))
        endorsement = await ledger.endorse(
            node_id, joining.witness_key, successor_id=joining.node_id
        )
        return await submit(ledger, operations.replace_node(node_id, file.raw, endorsement))

    receipt = connection.signing_for(file.member.name).run_up_to_date(work)
    print_answer(receipt, f"Replaced {node_id} by {joining.node_id} in block {receipt.height}.")


@exampled_command(example="twinledger consortium bring-node join.json --profile recovered.toml")
@click.argument("join_file", type=FILE)
@writing_options
def bring_node(join_file: Path, connection: Connection) -> None:
    """Gives your member a node again, after a recovery left it without one.

    No vote is needed. Make the join file with `consortium join init --key`, so that it names
    your member's existing admin.
    """
    raw = read_join_file(join_file).raw
    receipt = connection.submit(operations.bring_node(raw))
    print_answer(receipt, f"{receipt.events[0].subject} is on record in block {receipt.height}.")
