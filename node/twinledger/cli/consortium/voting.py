"""`consortium proposals|vote|withdraw`, and a member's changes to its own node."""

from pathlib import Path

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    change_text,
    plan_json,
    print_basis,
    print_outcome,
    print_plan,
    print_proposals,
    proposal_json,
    replacement_warnings,
    warn_of_one_vote,
)
from twinledger.cli.content.warnings import removal_warnings
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_answer, print_json, print_warnings, wants_json
from twinledger.client import Ledger, TransactionReceipt, operations
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.consortium.governance.changes import RemoveMember
from twinledger.consortium.governance.plan import ground_of
from twinledger.consortium.governance.proposals import Proposal, Status
from twinledger.ledger.errors import Code, LedgerError
from twinledger.maintenance.joining import read_join_file
from twinledger.maintenance.removals import answering_nodes, check_removal

_PLAN_BYTES = 32


@exampled_command(example="twinledger consortium proposals --devnet D")
@connection_options
def proposals(connection: Connection) -> None:
    """Lists proposals, the newest first, decided ones too."""

    async def work(ledger: Ledger) -> tuple[list[Proposal], ConsortiumState, int]:
        return (
            await ledger.proposals(),
            await ledger.consortium(allow_uncertified=True),
            ledger.now_us,
        )

    all_proposals, now, now_us = connection.run(work)
    if wants_json():
        listed = [proposal_json(each) for each in all_proposals]
        print_json({"proposals": listed, "basis": basis_json(now)})
    else:
        print_basis(now)
        ground = ground_of(now.consortium, now.protocol) if now.protocol else None
        print_proposals(all_proposals, ground, now_us)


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
@writing_options
def vote(number: int, approve: bool | None, plan: str | None, connection: Connection) -> None:
    """Shows a proposal's plan or, with --approve or --reject, votes on it for your member.

    NUMBER is the proposal's, as `consortium proposals` lists it. The vote counts only for the
    change that is displayed; it is refused if the proposal makes another.
    """
    expected = None if plan is None else hex_bytes(plan, _PLAN_BYTES, "--plan")

    async def work(ledger: Ledger) -> TransactionReceipt | None:
        all_proposals, now = (
            await ledger.proposals(),
            await ledger.consortium(allow_uncertified=True),
        )
        proposal = next((each for each in all_proposals if each.number == number), None)
        if proposal is None:
            raise LedgerError(Code.PROPOSAL_NOT_FOUND, f"{number}, {now.basis}")
        if expected not in (None, proposal.plan):
            raise LedgerError(Code.PLAN_CHANGED, f"the plan of {number} is {proposal.plan.hex()}")
        if approve is None:
            await _show_proposal(ledger, proposal, now)
            return None
        if not wants_json():
            click.echo(_heading(proposal), err=True)
            print_basis(now)
        if approve and isinstance(proposal.change, RemoveMember):
            await check_removal(ledger, now.plan(proposal.change))
            print_warnings(await removal_warnings(ledger, proposal.change))
        warn_of_one_vote(connection.co_signers)
        return await ledger.submit(operations.vote(number, proposal.plan, approve=approve))

    if (receipt := connection.run_up_to_date(work)) is not None:
        print_outcome(receipt)


def _heading(proposal: Proposal) -> str:
    # With the plan's hash: two join files may have the same names but different keys.
    return (
        f"Proposal {proposal.number} by {proposal.proposer}: {change_text(proposal.change)}\n"
        f"Its plan is {proposal.plan.hex()}."
    )


async def _show_proposal(ledger: Ledger, proposal: Proposal, now: ConsortiumState) -> None:
    """Prints a proposal and, while it can be voted on, what it would do."""
    ground = ground_of(now.consortium, now.protocol) if now.protocol else None
    is_open = proposal.status_text(ground, ledger.now_us) == Status.OPEN
    planned = now.plan(proposal.change) if is_open else None
    answering = await answering_nodes(ledger) if planned else ()
    if planned:
        print_warnings(await removal_warnings(ledger, proposal.change))
    if wants_json():
        effects = planned and plan_json(planned, answering)
        content = {"proposal": proposal_json(proposal), "effects": effects, "voted": False}
        print_json({**content, "basis": basis_json(now)})
        return
    print_basis(now)
    click.echo(f"{_heading(proposal)}\n")
    print_proposals([proposal], ground, ledger.now_us)
    if planned:
        click.echo()
        print_plan(planned, answering)
        choice = f"--approve or --reject, and --plan {proposal.plan.hex()}"
        click.echo(f"\nNo vote was cast. To vote on exactly this, add {choice}")
    else:
        click.echo("\nNo vote was cast, and none can be any more.")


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
@writing_options
def update_node(
    node_id: str, peer_address: str | None, client_address: str | None, connection: Connection
) -> None:
    """Changes the addresses of your member's node on the ledger."""
    operation = operations.update_node(
        node_id, peer_address=peer_address, client_address=client_address
    )
    receipt = connection.submit(operation)
    print_answer(receipt, f"Changed the record of {node_id} in block {receipt.height}.")


@exampled_command(example="twinledger consortium replace-node utility-1 join.json --devnet D")
@click.argument("node_id")
@click.argument("join_file", type=FILE)
@writing_options
def replace_node(node_id: str, join_file: Path, connection: Connection) -> None:
    """Replaces your member's node by the node of a join file.

    The old node's id and keys can never be used again. Make the join file with `consortium join
    init --key`, so that it names your member's existing admin.
    """
    file = read_join_file(join_file)
    (joining,) = file.member.nodes

    async def work(ledger: Ledger) -> TransactionReceipt:
        now, answering = (
            await ledger.consortium(allow_uncertified=True),
            await answering_nodes(ledger),
        )
        if not wants_json():
            print_basis(now)
        print_warnings(
            replacement_warnings(now.consortium, NodeId(node_id), joining.node_id, answering)
        )
        endorsement = await ledger.endorse(
            node_id, joining.witness_key, successor_id=joining.node_id
        )
        return await ledger.submit(operations.replace_node(node_id, file.raw, endorsement))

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
