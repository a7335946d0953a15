"""The table of top-level commands, each with its module and the extra that it needs."""

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE = "twinledger.cli"

DEMOS = {
    "water": LazyCommand(
        f"{_HERE}.local.water", "water", "demo", "A day of a real water network on four nodes."
    ),
}


@click.group(cls=LazyGroup, lazy_commands=DEMOS, example="twinledger demo water")
def demo() -> None:
    """Runs a demonstration on real input."""


COMMANDS = {
    "keygen": LazyCommand(
        f"{_HERE}.consortium.keygen", "keygen", "client", "Make a key for an identity."
    ),
    "genesis": LazyCommand(
        f"{_HERE}.consortium.genesis", "genesis", "client", "Make and read genesis files."
    ),
    "node": LazyCommand(
        f"{_HERE}.nodes.commands", "node", "client", "Create, run and inspect a node."
    ),
    "devnet": LazyCommand(
        f"{_HERE}.local.devnet", "devnet", "node", "A local consortium of real processes."
    ),
    "demo": LazyCommand(f"{_HERE}.commands", "demo", "demo", "Demonstrations on real input."),
    "identity": LazyCommand(
        f"{_HERE}.consortium.identity", "identity", "client", "Admit and revoke identities."
    ),
    "access": LazyCommand(
        f"{_HERE}.twins.access", "access", "client", "Who may do what to a twin, and why."
    ),
    "twin": LazyCommand(
        f"{_HERE}.twins.commands", "twin", "client", "Change, read and watch twins."
    ),
    "tx": LazyCommand(
        f"{_HERE}.transactions.tx", "tx", "client", "Submit transactions; ask what became of them."
    ),
    "block": LazyCommand(f"{_HERE}.transactions.block", "block_commands", "client", "Read blocks."),
    "consortium": LazyCommand(
        f"{_HERE}.consortium.commands", "consortium", "client", "Members and their nodes."
    ),
    "verify": LazyCommand(f"{_HERE}.verify", "verify", "client", "Check a proof, offline."),
    "sim": LazyCommand(f"{_HERE}.local.sim", "sim", "client", "Simulate consensus under faults."),
}


@click.group(
    cls=LazyGroup,
    lazy_commands=COMMANDS,
    context_settings={"help_option_names": ["-h", "--help"]},
    example="""
twinledger devnet up --nodes 4 --dir D --detach
export TWINLEDGER_DEVNET=D
twinledger twin create pump-7 flow=12.5
twinledger twin set pump-7 flow=13.0
twinledger twin history pump-7
twinledger devnet down --dir D
""",
)
@click.version_option(package_name="twinledger")
def root() -> None:
    """A permissioned ledger for digital twins."""
