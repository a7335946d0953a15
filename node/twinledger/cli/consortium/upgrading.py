"""`consortium activate`, and what the other commands show and check of a protocol upgrade."""

from typing import Any, Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import spinner
from twinledger.client import Readiness
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.ledger.catalogue.steps import Step

force_option: Final = click.option(
    "--force", is_flag=True, help="Go on although too few nodes are ready for the new protocol."
)


@exampled_command(example="twinledger consortium activate --devnet D")
@click.option(
    "--blocks",
    type=click.IntRange(1),
    default=10_000,
    show_default=True,
    help="The most blocks to make.",
)
@force_option
@writing_options
def activate(blocks: int, force: bool, connection: Connection) -> Answer:
    """Makes blocks until the protocol that the members agreed on begins.

    A ledger makes blocks only when somebody writes, so an idle one never reaches the agreed height.
    Each of these blocks holds one transaction that is rejected and changes nothing.
    """
    with spinner("Making blocks ..."):
        reached = connection.run_up_to_date(
            lambda ledger: ledger.governance.activate(blocks_max=blocks, force=force)
        )
    protocol, height = reached.protocol, reached.height
    record = {"height": height, **protocol_json(protocol, height)}
    return Answer(record, protocol_text(protocol, height))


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
        f"{node} is not ready for protocol {readiness.version}: it {obstacle}."
        if obstacle
        else f"{node} is ready for protocol {readiness.version}."
        for node, obstacle in readiness.obstacles.items()
    )
