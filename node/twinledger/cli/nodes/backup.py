"""`twinledger node backup` and `node restore`: save a chain, and make a data folder from it."""

from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import caller_options, find_caller, find_trusted
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY
from twinledger.cli.shell.output import (
    print_answer,
    print_json,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.consensus import NodeId
from twinledger.ledger.catalogue.steps import Step

_NOT_CERTIFIED = (
    "The node has no certified head from which a recovery could go on with these blocks. Repeat the"
    " backup when certification has caught up."
)


@exampled_command(
    example="""
twinledger node backup node/data backup
twinledger node backup --node utility-1 --profile admin.toml backup
""",
)
@click.argument("paths", metavar="[DATA_DIR] OUT", nargs=-1, required=True, type=DIRECTORY)
@click.option("--node", "name", metavar="NODE", help="A running node's id, or its client address.")
@caller_options
def backup(
    paths: tuple[Path, ...],
    name: str | None,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
) -> None:
    """Backs up a node's copy of the ledger, or extends an earlier backup.

    For a stopped node or a copy of its folder, give DATA_DIR and OUT. For a running node, give
    --node and OUT, and call as an admin or operator of its member.

    OUT is a folder. Anyone can verify its content. It holds no keys, and nothing else that would
    let a node vote or sign.
    """
    from twinledger.maintenance.backup import write_backup
    from twinledger.maintenance.backup_folder import BackupFolder
    from twinledger.maintenance.live_backup import back_up_running

    if len(paths) != (1 if name else 2):
        raise click.UsageError("name a stopped node's DATA_DIR and OUT, or --node NODE and OUT")
    out = paths[-1]
    with storage_errors():
        if name is None:
            height = write_backup(paths[0], out)
        else:
            trusted = find_trusted(devnet, profile)
            height = back_up_running(name, trusted, find_caller(devnet, profile, key, name), out)
        warnings = [] if BackupFolder(out).ends_certified else [_NOT_CERTIFIED]
    if wants_json():
        print_json({"backup": out, "height": height} | warnings_json(warnings))
    else:
        print_warnings(warnings)
        click.echo(f"{out} holds the chain up to height {height}.")


@exampled_command(example="twinledger node restore backup --id utility-2 --dir node-2/data")
@click.argument("source", metavar="BACKUP", type=DIRECTORY)
@click.option("--id", "node_id", required=True, help="A new id: not one that was ever used.")
@click.option("--dir", "folder", type=DIRECTORY, required=True, help="The data folder to make.")
def restore(source: Path, node_id: str, folder: Path) -> None:
    """Makes a new node's data folder from a backup.

    The folder can be audited at once. Its node votes only once it is on the ledger under its new
    id, and never signs. After the loss of all nodes, see docs/operations/backup.md instead.
    """
    from twinledger.maintenance.backup import restore_backup

    with storage_errors():
        height = restore_backup(source, folder, NodeId(node_id))
    audit = next_command(Step.AUDIT, data_folder=folder)
    made = {"data_dir": folder, "node_id": node_id, "height": height}
    print_answer(made, f"Made {folder} up to height {height}. Next: {audit}")
