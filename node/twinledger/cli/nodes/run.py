"""`twinledger node init` and `node run`. It imports little, since a devnet starts many nodes."""

from pathlib import Path
from typing import Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import DIRECTORY, FILE, listen_options
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.system.files import paths, platform
from twinledger.system.files.extras import production_refused

_SET_UP_EARLIER: Final = (
    "{} suggests that a node was set up here. If it has ever run, do not start it on the empty data"
    " folder: it has forgotten its votes. Replace it (docs/operations/replace.md)."
)


@exampled_command(example="twinledger node init --id utility-1 --genesis genesis.json --dir node")
@click.option("--id", "node_id", required=True, help="The node's id in the genesis file.")
@click.option(
    "--genesis", type=FILE, required=True, help="The genesis file, which founded the ledger."
)
@click.option("--dir", "folder", type=DIRECTORY, required=True, help="The node's folder.")
@click.option(
    "--join", type=FILE, help="The node's join file, if it is not one of the founding nodes."
)
@listen_options
def init(
    node_id: str,
    genesis: Path,
    folder: Path,
    join: Path | None,
    listen_client: str | None,
    listen_peer: str | None,
) -> Answer:
    """Sets up a node's folder: node.toml, genesis.json and an empty data folder.

    The folder is the one that `consortium join init` made: it holds the node's keys in keys/, and
    they must be those that the genesis file names. `node setup` does this and more.
    """
    from twinledger.server.configuration import variable_warnings
    from twinledger.server.maintenance.node_folder import make_node_folder
    from twinledger.server.remedies import ADMIN_PROFILE

    config = make_node_folder(folder, node_id, genesis, (listen_client, listen_peer), join)
    warnings = variable_warnings()
    if paths.exists(folder / ADMIN_PROFILE):
        warnings.append(_SET_UP_EARLIER.format(folder / ADMIN_PROFILE))
    if join is None:
        lines = [f"Made {config}. Next: {next_command(Step.RUN_NODE, node_toml=config)}"]
    else:
        # The nodes and certificates of the genesis file may all have changed since.
        peers = folder / "peers.toml"
        write = next_command(Step.WRITE_PEERS, peers_file=peers)
        start = next_command(Step.RUN_JOINING_NODE, node_toml=config, peers_file=peers)
        lines = [
            f"Made {config}. To find the other nodes it needs a fresh profile.",
            f"A member writes it, unless you have one already: {write}",
            f"Next: {start}",
        ]
    return Answer({"config": config, "node_id": node_id}, lines, warnings)


@exampled_command(example="twinledger node run --config node/node.toml", json=False)
@click.option("--config", type=FILE, required=True, help="The node's settings file, node.toml.")
@click.option(
    "--peers",
    type=FILE,
    help="A fresh profile, for a node that was away while others changed their certificates.",
)
@click.pass_context
def run(ctx: click.Context, config: Path, peers: Path | None) -> None:
    """Runs a node until it receives SIGTERM or Ctrl-C.

    It logs JSON lines to standard error. Exit codes: 0 stopped on request, 65 damaged data, 75
    temporary failure (disk full), 78 wrong configuration; others are faults. last_exit.json in its
    data folder records the reason, and `node status` shows it.
    """
    from twinledger.server import main

    if not platform.is_linux() and _listens_beyond_loopback(config):
        raise production_refused("node")
    ctx.exit(main.run(config, ask_passphrase, peers))


def _listens_beyond_loopback(config: Path) -> bool:
    from twinledger.server.configuration import load
    from twinledger.server.setup_faults import names_loopback

    try:
        listen = load(config).listen
    except LedgerError:  # the node reports that, with its own exit code
        return False
    hosts = [host_and_port(address)[0] for address in (listen.peer, listen.client)]
    return not all(map(names_loopback, hosts))
