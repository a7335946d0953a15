"""`twinledger node setup`: prepares a node to run, from a signed genesis file or an admission."""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE, listen_options
from twinledger.cli.shell.output import (
    fields_text,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.signed_files import load_genesis_copies

if TYPE_CHECKING:
    from twinledger.server.maintenance.node_setup import NodeSetup


@exampled_command(
    example="""
twinledger node setup plant plant/genesis.json
twinledger node setup plant draft.json maker.signed.json insurer.signed.json
twinledger node setup newcomer newcomer/genesis.json --peers fresh.toml
"""
)
@click.argument("folder", type=DIRECTORY)
@click.argument("genesis_files", metavar="GENESIS_FILE...", type=FILE, nargs=-1, required=True)
@click.option("--peers", type=FILE, help="For a newcomer: a profile from after its admission.")
@click.option("--chain-id", metavar="HEX", help="Refuse every other chain.")
@click.option("--key", type=FILE, help="The key for admin.toml, if it is not in the folder.")
@listen_options
@click.option("--listen-http", metavar="HOST:PORT", help="Serve health probes and metrics here.")
def setup(
    folder: Path,
    genesis_files: tuple[Path, ...],
    peers: Path | None,
    chain_id: str | None,
    key: Path | None,
    listen_client: str | None,
    listen_peer: str | None,
    listen_http: str | None,
) -> Answer:
    """Makes the folder of `consortium join init` a node that is ready to run.

    It writes node.toml, genesis.json, an empty data folder, and the profile admin.toml for your
    commands. Give it the genesis file with all signatures, or the founders' signed copies, which it
    merges. Save a genesis file that you receive as FOLDER/genesis.json, so that you have only one.

    The node listens at its public addresses if this machine has them, and otherwise at all of the
    machine's addresses.
    """
    from twinledger.server.configuration import variable_warnings
    from twinledger.server.maintenance.node_setup import Listen, set_up_node
    from twinledger.server.remedies import ADMIN_PROFILE

    genesis = load_genesis_copies(genesis_files)
    if chain_id is not None and chain_id.strip().lower() != genesis.chain_id.hex():
        detail = f"its chain id is {genesis.chain_id.hex()}, not that of --chain-id"
        raise LedgerError(Code.GENESIS_INVALID, detail)
    with storage_errors():
        node = set_up_node(
            folder, genesis, peers, key, Listen(listen_client, listen_peer, listen_http)
        )
    profile = folder / ADMIN_PROFILE
    record = {
        "node_id": node.settings.node.id,
        "chain_id": genesis.chain_id,
        "config": node.config,
        "profile": profile,
        "key": node.profile.key,
        "listen": node.settings.listen.model_dump(),
    }
    lines = [*_node_lines(node, genesis.chain_id, profile, is_merged=len(genesis_files) > 1)]
    if chain_id is None:
        lines.append("Confirm the chain id with the other members over another channel.")
    lines.append(f"Next: {next_command(Step.RUN_NODE, node_toml=node.config)}")
    return Answer(record, lines, variable_warnings())


def _node_lines(
    node: "NodeSetup", chain_id: bytes, profile: Path, *, is_merged: bool
) -> Iterator[str]:
    listen, folder = node.settings.listen, profile.parent
    yield fields_text(
        [
            ("node", node.settings.node.id),
            ("chain id", chain_id.hex()),
            ("listens for peers", listen.peer),
            ("listens for clients", listen.client),
            ("data folder", node.settings.node.data_dir),
            ("genesis file", folder / "genesis.json"),
            ("profile", profile),
        ]
    )
    if node.profile.key is None:
        yield (f'{profile} names no key. Add the line key = "FILE" at its top.')
    if node.is_behind_proxy:
        yield (
            "Behind a tunnel or a proxy all callers share one address, so one that floods the node"
            " blocks them all. Let only the members' addresses in (docs/operations/tunnel.md)."
        )
    if is_merged:
        yield (
            f"Send {folder / 'genesis.json'} to the other founders: it has all signatures."
            " The draft and the signed copies are no longer needed."
        )
