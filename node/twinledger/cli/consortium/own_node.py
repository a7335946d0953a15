"""`consortium update-node`, `replace-node` and `bring-node`: a member's changes without a vote."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.consortium.rendering import basis_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_warnings
from twinledger.client import Ledger, NodeChange, TransactionReceipt, operations
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.server.maintenance.joining import read_join_file
from twinledger.system.warning import warn

_REFRESH_SECONDS_MAX: Final = 10.0
_force_address_option = click.option(
    "--force", is_flag=True, help="Go on although an address seems taken or unusable."
)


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
) -> Answer:
    """Changes the addresses of your member's node on the ledger.

    It refuses an address that another node, a service or the node's other port has. If nothing
    answers at a new address, it warns: move the node there next, or take the change back with the
    command that it prints.
    """

    async def work(ledger: Ledger) -> tuple[NodeChange, TransactionReceipt]:
        move = await ledger.governance.prepare_move(
            node_id, peer_address=peer_address, client_address=client_address, force=force
        )
        warn(move.warnings)
        receipt = await submit(ledger, move.operation)
        if len(move.state.consortium.members) == 1 and not move.warnings:
            # The profile may have learned a wrong address, and no other node would correct it.
            seconds = min(connection.timeout_seconds / 3, _REFRESH_SECONDS_MAX)
            with suppress(LedgerError):  # the change has taken effect, and must be reported
                await ledger.consortium(timeout_seconds=seconds)
        return move, receipt

    move, receipt = connection.run_up_to_date(work)
    way_back = _way_back(move)
    lines = [f"Changed the record of {node_id} in block {receipt.height}."]
    if way_back:
        lines.append(f"To take it back: {way_back['way_back']}")
    return Answer(to_json(receipt) | way_back, lines)


def _way_back(move: NodeChange) -> dict[str, Any]:
    """Returns a node's old addresses, and the command that records them again."""
    if (old := move.previous) is None:
        return {}
    addresses = {"peer_address": old.peer_address, "client_address": old.client_address}
    command = next_command(Step.MOVE_NODE, node_id=old.node_id, **addresses)
    if move.undo_needs_force:
        command += " --force"
    return {"previous": addresses, "way_back": command}


@exampled_command(example="twinledger consortium replace-node utility-1 join.json --devnet D")
@click.argument("node_id")
@click.argument("join_file", type=FILE)
@_force_address_option
@writing_options
def replace_node(node_id: str, join_file: Path, force: bool, connection: Connection) -> Answer:
    """Replaces your member's node by the node of a join file.

    The old node's id and keys can never be used again. Make the join file with `consortium join
    init --key`, so that it names your member's existing admin. It refuses an address that
    another node has.
    """
    file = read_join_file(join_file)
    (joining,) = file.member.nodes

    async def work(ledger: Ledger) -> TransactionReceipt:
        change = await ledger.governance.prepare_replacement(node_id, file.raw, force=force)
        narrate(basis_text(change.state), err=True)
        print_warnings(change.warnings)
        return await submit(ledger, change.operation)

    receipt = connection.signing_for(file.member.name).run_up_to_date(work)
    text = f"Replaced {node_id} by {joining.node_id} in block {receipt.height}."
    return Answer(receipt, text, is_bare=True)


@exampled_command(example="twinledger consortium bring-node join.json --profile recovered.toml")
@click.argument("join_file", type=FILE)
@writing_options
def bring_node(join_file: Path, connection: Connection) -> Answer:
    """Gives your member a node again, after a recovery left it without one.

    No vote is needed. Make the join file with `consortium join init --key`, so that it names
    your member's existing admin.
    """
    raw = read_join_file(join_file).raw
    receipt = connection.submit(operations.bring_node(raw))
    text = f"{receipt.events[0].subject} is on record in block {receipt.height}."
    return Answer(receipt, text, is_bare=True)
