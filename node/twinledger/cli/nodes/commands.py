"""`twinledger node`: make, run and look at a node."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE: Final = "twinledger.cli.nodes"

COMMANDS: Final = {
    "init": LazyCommand(f"{_HERE}.run", "init", "node", "Make a node's folder."),
    "run": LazyCommand(f"{_HERE}.run", "run", "node", "Run a node until it is told to stop."),
    "status": LazyCommand(
        f"{_HERE}.status", "status", "client", "How one node is, or why it stopped last time."
    ),
    "rotate-key": LazyCommand(
        f"{_HERE}.rotation", "rotate_key", "node", "A new transport key and certificate."
    ),
    "transfer-leadership": LazyCommand(
        f"{_HERE}.operating", "transfer_leadership", "client", "Hand leadership to another node."
    ),
    "drain": LazyCommand(f"{_HERE}.operating", "drain", "client", "Make a node safe to stop."),
    "shut-out": LazyCommand(
        f"{_HERE}.operating", "shut_out", "client", "Neither hear nor call a member's nodes."
    ),
    "backup": LazyCommand(f"{_HERE}.backup", "backup", "node", "Back up a node's chain."),
    "restore": LazyCommand(f"{_HERE}.backup", "restore", "node", "A new data folder of a backup."),
    "tiles-token": LazyCommand(
        f"{_HERE}.tiles", "tiles_token", "client", "A token for the log over HTTP."
    ),
    "audit": LazyCommand(f"{_HERE}.audit", "audit", "node", "Is a data folder sound?"),
    "drill": LazyCommand(f"{_HERE}.audit", "drill", "node", "Damage copies; what finds it?"),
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
    """Makes, runs, looks at and audits a node."""
