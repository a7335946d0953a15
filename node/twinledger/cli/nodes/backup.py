"""`twinledger node backup` and `node restore`: save a chain, and make a data folder from it."""

from pathlib import Path

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import caller_options, find_caller, find_trusted
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY
from twinledger.cli.shell.output import (
    print_json,
    print_warnings,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.consensus import NodeId
from twinledger.ledger.catalogue.steps import Step

_NOT_CERTIFIED = (
    "The node has no certified head from which a recovery could go on with these blocks. Repeat the"
    " backup when certification has caught up."
)
_WHAT_TO_DO = (
    "Back up another node, or repeat this when the node has caught up. --allow-behind accepts it."
)


@exampled_command(
    example="""
twinledger node backup node/data backup
twinledger node backup --node utility-1 --profile admin.toml backup
""",
)
@click.argument("paths", metavar="[DATA_DIR] OUT", nargs=-1, required=True, type=DIRECTORY)
@click.option("--node", "name", metavar="NODE", help="A running node's id, or its client address.")
@click.option(
    "--allow-behind", is_flag=True, help="Exit with 0 although the node may be behind the ledger."
)
@caller_options
def backup(
    paths: tuple[Path, ...],
    name: str | None,
    allow_behind: bool,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
) -> None:
    """Backs up a node's copy of the ledger, or extends an earlier backup.

    For a stopped node or a copy of its folder, give DATA_DIR and OUT. For a running node, give
    --node and OUT, and call as an admin or operator of its member.

    OUT is a folder. Anyone can verify its content. It holds no keys, and nothing else that would
    let a node vote or sign.

    If a running node has no leader or is behind it, its blocks are still saved, but the exit code
    is 1. A stopped node cannot tell whether the ledger has gone on.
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
        saved = BackupFolder(out)
        warnings = [] if saved.ends_certified else [_NOT_CERTIFIED]
        is_current = None if name is None else not saved.doubt
        warnings += doubt_warnings(out, _WHAT_TO_DO)
        about = {"current": is_current, "certified_at_us": saved.certified_at_us}
    if wants_json():
        print_json({"backup": out, "height": height} | about | warnings_json(warnings))
    else:
        print_warnings(warnings)
        click.echo(f"{out} holds the chain up to height {height}.")
        if name is None:
            click.echo(f"{_age_text(saved.certified_at_us)}The ledger may have gone on since.")
    if is_current is False and not allow_behind:
        click.get_current_context().exit(1)


def doubt_warnings(folder: Path, advice: str = "Look for a newer backup.") -> list[str]:
    """Returns a warning if a folder is a backup that was taken from a node that was behind."""
    from twinledger.maintenance.backup_folder import BackupFolder

    doubt = BackupFolder(folder).doubt
    return [f"This backup may be behind the ledger: {doubt}. {advice}"] if doubt else []


def _age_text(certified_at_us: int | None) -> str:
    return f"It was last certified at {time_text(certified_at_us)}. " if certified_at_us else ""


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
    from twinledger.maintenance.backup_folder import BackupFolder

    with storage_errors():
        certified_at_us, warnings = BackupFolder(source).certified_at_us, doubt_warnings(source)
        height = restore_backup(source, folder, NodeId(node_id))
    audit = next_command(Step.AUDIT, data_folder=folder)
    made = {"data_dir": folder, "node_id": node_id, "height": height}
    if wants_json():
        print_json(made | {"certified_at_us": certified_at_us} | warnings_json(warnings))
    else:
        print_warnings(warnings)
        click.echo(
            f"Made {folder} up to height {height}. {_age_text(certified_at_us)}Next: {audit}"
        )
