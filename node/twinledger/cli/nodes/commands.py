"""`twinledger node`: the table of commands that create, run and inspect a node."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE: Final = "twinledger.cli.nodes"

COMMANDS: Final = {
    "init": LazyCommand(f"{_HERE}.run", "init", "node", "Make a node's folder."),
    "run": LazyCommand(f"{_HERE}.run", "run", "node", "Run a node until it is stopped."),
    "status": LazyCommand(
        f"{_HERE}.status", "status", "client", "Show a node's status, or why it stopped."
    ),
    "rotate-key": LazyCommand(f"{_HERE}.rotation", "rotate_key", "node", "Give a node new keys."),
    "transfer-leadership": LazyCommand(
        f"{_HERE}.operating", "transfer_leadership", "client", "Hand leadership to another node."
    ),
    "drain": LazyCommand(f"{_HERE}.operating", "drain", "client", "Make a node safe to stop."),
    "shut-out": LazyCommand(
        f"{_HERE}.operating", "shut_out", "client", "Cut a node off from a member's nodes."
    ),
    "backup": LazyCommand(f"{_HERE}.backup", "backup", "node", "Back up a node's chain."),
    "restore": LazyCommand(f"{_HERE}.backup", "restore", "node", "Restore a backup."),
    "tiles-token": LazyCommand(
        f"{_HERE}.tiles", "tiles_token", "client", "Print a token for the log over HTTP."
    ),
    "audit": LazyCommand(f"{_HERE}.audit", "audit", "node", "Check a data folder."),
    "drill": LazyCommand(f"{_HERE}.audit", "drill", "node", "Test the checks on damaged copies."),
}


@click.group(
    cls=LazyGroup,
    lazy_commands=COMMANDS,
    example="""
twinledger node init --id utility-1 --genesis genesis.json --dir node
twinledger node run --config node/node.toml
twinledger node status --config node/node.toml --key keys/admin.key
twinledger node audit node/data
""",
)
def node() -> None:
    """Creates, runs, inspects and audits a node."""
