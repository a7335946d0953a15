"""`twinledger node`: the table of commands that create, run and inspect a node."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

COMMANDS: Final = {
    "setup": LazyCommand("nodes.setup", "Make a new node ready to run.", "node"),
    "init": LazyCommand("nodes.run", "Write only a node's settings and data.", "node"),
    "check": LazyCommand("nodes.check", "Test a node's setup before a start.", "node"),
    "run": LazyCommand("nodes.run", "Run a node until it is stopped.", "node"),
    "status": LazyCommand("nodes.status", "Show a node's status, or why it stopped."),
    "rotate-key": LazyCommand("nodes.rotation", "Give a node new keys.", "node"),
    "transfer-leadership": LazyCommand("nodes.operating", "Make another node the leader."),
    "drain": LazyCommand("nodes.operating", "Make a node safe to stop."),
    "shut-out": LazyCommand("nodes.operating", "Cut a node off from a member's nodes."),
    "token": LazyCommand("nodes.token", "Print a header with which grpcurl may call a node."),
    "backup": LazyCommand("nodes.backup", "Back up a node's copy of the ledger.", "node"),
    "restore": LazyCommand("nodes.backup", "Make a new node's data folder from a backup.", "node"),
    "audit": LazyCommand("nodes.audit", "Check every record in a stopped node's data.", "node"),
    "drill": LazyCommand(
        "nodes.audit", "Show on copies that damage to the data is noticed.", "node"
    ),
}


@click.group(
    cls=LazyGroup,
    everyday="setup run status backup",
    lazy_commands=COMMANDS,
    example="""
twinledger node setup node node/genesis.json
twinledger node run --config node/node.toml
twinledger node status --config node/node.toml --key keys/admin.key
twinledger node audit node/data
""",
)
def node() -> None:
    """Sets up, runs and looks after a node: your company's server.

    Each node keeps a copy of the ledger. One of them at a time is the leader, which puts changes in
    order; the others follow it.
    """
