"""`consortium activate`, and what the other commands show and check of a protocol upgrade."""

from typing import Any, Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_answer, spinner
from twinledger.client import Ledger
from twinledger.client.internal.governing import (
    FILLER_BLOCKS,
    Readiness,
    ask_readiness,
    fill_blocks,
    last_filler,
)
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL, Protocol
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError

force_option: Final = click.option(
    "--force", is_flag=True, help="Go on although too few nodes are ready for the new protocol."
)


@exampled_command(example="twinledger consortium activate --devnet D")
@click.option(
    "--blocks",
    type=click.IntRange(1),
    default=FILLER_BLOCKS,
    show_default=True,
    help="The most blocks to make.",
)
@force_option
@writing_options
def activate(blocks: int, force: bool, connection: Connection) -> None:
    """Makes blocks until the protocol that the members agreed on begins.

    A ledger makes blocks only when somebody writes, so an idle one never reaches the agreed height.
    Each of these blocks holds one transaction that is rejected and changes nothing.
    """

    async def work(ledger: Ledger) -> tuple[Protocol, int]:
        now = await ledger.consortium(allow_uncertified=True)
        protocol, height = now.protocol or Protocol(), max(now.height, await ledger.linearize())
        last = last_filler(protocol.version, protocol.activation_height)
        if height < last:
            if not force:
                (await ask_readiness(ledger, now.consortium, protocol.version)).require_enough()
            height = await fill_blocks(ledger, height, last, blocks)
        elif protocol == GENESIS_PROTOCOL:
            raise LedgerError(Code.PROTOCOL_TOO_OLD, "no newer one is agreed on")
        return protocol, height

    with spinner("Making blocks ..."):
        protocol, height = connection.run_up_to_date(work)
    text = protocol_text(protocol, height)
    print_answer({"height": height, **protocol_json(protocol, height)}, text)


def protocol_json(protocol: Protocol | None, height: int) -> dict[str, Any]:
    """Returns the protocol of the block after `height`, and a pending one; null if unknown."""
    is_pending = protocol is not None and protocol.is_pending(height + 1)
    return {
        "protocol": protocol and protocol.at(height + 1),
        "pending_protocol": protocol.version if protocol and is_pending else None,
        "pending_protocol_height": protocol.activation_height if protocol and is_pending else None,
    }


def protocol_text(protocol: Protocol, height: int) -> str:
    """Says which protocol is in force after a block, and how to reach a pending one."""
    version = protocol.at(height + 1)
    text = f"Protocol {version} is in force."
    if protocol.is_pending(height + 1):
        text += f" {pending_text(ChangeProtocol(protocol.version, protocol.activation_height))}"
    return text


def pending_text(change: ChangeProtocol) -> str:
    """Says when an agreed protocol begins, and how an idle ledger gets there."""
    return (
        f"Protocol {change.version} begins with block"
        f" {change.activation_height:,}.\nTo get there without waiting for writes:"
        f" {next_command(Step.ACTIVATE_PROTOCOL)}"
    )


def readiness_json(readiness: Readiness) -> list[dict[str, Any]]:
    """Returns for each node whether it is ready, and why not."""
    return [
        {"node": node, "ready": not obstacle, "obstacle": obstacle or None}
        for node, obstacle in readiness.obstacles.items()
    ]


def readiness_text(readiness: Readiness) -> str:
    """Returns a line for each node."""
    return "\n".join(
        f"{node} is {'not ' if obstacle else ''}ready for protocol {readiness.version}"
        + (f": it {obstacle}." if obstacle else ".")
        for node, obstacle in readiness.obstacles.items()
    )
