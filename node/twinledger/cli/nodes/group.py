"""`twinledger node`: the table of commands that create, run and inspect a node."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE: Final = "twinledger.cli.nodes"

COMMANDS: Final = {
    "setup": LazyCommand(f"{_HERE}.setup", "setup", "node", "Make a new node ready to run."),
    "init": LazyCommand(f"{_HERE}.run", "init", "node", "Write only a node's settings and data."),
    "check": LazyCommand(f"{_HERE}.check", "check", "node", "Test a node's setup before a start."),
    "run": LazyCommand(f"{_HERE}.run", "run", "node", "Run a node until it is stopped."),
    "status": LazyCommand(
        f"{_HERE}.status", "status", "client", "Show a node's status, or why it stopped."
    ),
    "rotate-key": LazyCommand(f"{_HERE}.rotation", "rotate_key", "node", "Give a node new keys."),
    "transfer-leadership": LazyCommand(
        f"{_HERE}.operating", "transfer_leadership", "client", "Make another node the leader."
    ),
    "drain": LazyCommand(f"{_HERE}.operating", "drain", "client", "Make a node safe to stop."),
    "shut-out": LazyCommand(
        f"{_HERE}.operating", "shut_out", "client", "Cut a node off from a member's nodes."
    ),
    "token": LazyCommand(
        f"{_HERE}.token", "token", "client", "Print a header with which grpcurl may call a node."
    ),
    "backup": LazyCommand(
        f"{_HERE}.backup", "backup", "node", "Back up a node's copy of the ledger."
    ),
    "restore": LazyCommand(
        f"{_HERE}.backup", "restore", "node", "Make a new node's data folder from a backup."
    ),
    "audit": LazyCommand(
        f"{_HERE}.audit", "audit", "node", "Check every record in a stopped node's data."
    ),
    "drill": LazyCommand(
        f"{_HERE}.audit", "drill", "node", "Show on copies that damage to the data is noticed."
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
