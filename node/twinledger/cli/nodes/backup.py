"""`twinledger node backup` and `node restore`: save a chain, and make a data folder from it."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click

from twinledger.cli.shell.advice import DEVNET_VARIABLE, next_command
from twinledger.cli.shell.connection import (
    caller_options,
    find_caller,
)
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE
from twinledger.cli.shell.output import (
    print_answer,
    print_json,
    print_warnings,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.passphrases import ask_passphrase, new_passphrase
from twinledger.cli.shell.profiles import find_trusted
from twinledger.consensus import NodeId
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural

if TYPE_CHECKING:
    from twinledger.server.configuration import Configuration

_NOT_CERTIFIED = (
    "The node has no certified head from which a recovery could go on with these blocks. Repeat the"
    " backup when certification has caught up."
)
_WHAT_TO_DO = (
    "Back up another node, or repeat this when the node has caught up. --allow-behind accepts it."
)
_CONTENT_SAVED = (
    "{folder} holds {items} of private values, files and series, encrypted with your passphrase."
    " Keep that apart from this machine. What is erased from now on stays in the backup until you"
    " repeat it, and in its copies until you destroy them.\nTo restore it: {command}"
)
_CONTENT_LEFT = (
    "The private content in this backup was not updated, and still has what was erased since it was"
    " saved. Repeat it without --no-content."
)
_HOW_TO_ENCRYPT = (
    "Nothing was saved. Set TWINLEDGER_PASSPHRASE or TWINLEDGER_PASSPHRASE_FILE, run the command in"
    " a terminal to be asked, or leave them out with --no-content."
)
_CONTENT_RESTORED = (
    "Restored {items} of private values, files and series. Start the node: it serves none until it"
    " has caught up, and destroys what was erased, was unshared or has expired since the backup."
    " The backup itself still has that."
)


class _ContentSource(NamedTuple):
    """The settings that locate a node's content, and the passphrase to save it with."""

    settings: "Configuration"
    passphrase: bytes


class _Result(NamedTuple):
    """The result of a backup. Its fields are the keys of the `--json` output.

    Attributes:
        current: Whether the node had the newest block; None for a stopped node.
        content_items: None if no content was saved.
    """

    backup: Path
    height: int
    current: bool | None
    certified_at_us: int | None
    content_items: int | None


@exampled_command(
    example="""
twinledger node backup node/data backup
twinledger node backup --node utility-1 --profile admin.toml --content node/node.toml backup
twinledger node backup --node utility-1 --profile admin.toml --no-content backup
""",
)
@click.argument("paths", metavar="[DATA_DIR] OUT", nargs=-1, required=True, type=DIRECTORY)
@click.option("--node", "name", metavar="NODE", help="A running node's id, or its client address.")
@click.option(
    "--allow-behind", is_flag=True, help="Exit with 0 although the node may be behind the ledger."
)
@click.option(
    "--content",
    type=FILE,
    metavar="NODE_TOML",
    help="The node's settings, which say where its private values, files and series are."
    " Default: those beside DATA_DIR, or in the devnet.",
)
@click.option("--no-content", is_flag=True, help="Leave out private values, files and series.")
@caller_options
def backup(
    *,
    paths: tuple[Path, ...],
    name: str | None,
    allow_behind: bool,
    content: Path | None,
    no_content: bool,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
) -> None:
    """Backs up a node's copy of the ledger, or extends an earlier backup.

    For a stopped node or a copy of its folder, give DATA_DIR and OUT. For a running node, give
    --node and OUT, and call as an admin or operator of its member.

    OUT is a folder. Anyone can verify its blocks. It holds nothing that would let a node vote or
    sign.

    Private values, files and series are read from the node's disk, and encrypted with a passphrase.
    It is taken from TWINLEDGER_PASSPHRASE or TWINLEDGER_PASSPHRASE_FILE, or else asked for. If the
    node holds some and they cannot be saved, the command fails.

    If a running node has no leader or is behind it, its blocks are still saved, but the exit code
    is 1. A stopped node cannot tell whether the ledger has gone on.
    """
    from twinledger.server.maintenance.backup import write_backup
    from twinledger.server.maintenance.live_backup import back_up_running

    if len(paths) != (1 if name else 2):
        raise click.UsageError("name a stopped node's DATA_DIR and OUT, or --node NODE and OUT")
    _refuse_both(content, no_content)
    out = paths[-1]
    with storage_errors():
        source = None
        if not no_content:
            local = _settings_in_devnet(name, devnet, profile) if name else _settings_of(paths[0])
            source = _content_source(content, local, name, out)
        refuse_holder = not (no_content or _finds_content(source, out))
        if name is None:
            height = write_backup(paths[0], out, refuse_holder=refuse_holder)
        else:
            trusted, caller = find_trusted(devnet, profile), find_caller(devnet, profile, key, name)
            height = back_up_running(name, trusted, caller, out, refuse_holder=refuse_holder)
        # After the blocks, so that it has all that they commit to.
        content_items = _back_up_content(source, out)
        result = _result_of(out, height, content_items, is_running=name is not None)
        warnings = _chain_warnings(out) + _content_warnings(source, out)
    _print_backup(result, warnings)
    if result.current is False and not allow_behind:
        click.get_current_context().exit(1)


def _require_same_node(of_content: str, node: str | None) -> None:
    """Refuses the content of another node. A node that is named by its address passes."""
    if node and ":" not in node and node != of_content:
        raise click.UsageError(f"--content has the settings of {of_content}, not of {node}")


def _settings_of(data_dir: Path) -> "Configuration | None":
    from twinledger.server.maintenance.auditing.content import settings_of

    return settings_of(data_dir, None)


def _settings_in_devnet(
    name: str, devnet: Path | None, profile: Path | None
) -> "Configuration | None":
    from twinledger.devnet.layout import Layout

    if profile is None and (folder := devnet or os.environ.get(DEVNET_VARIABLE)):
        layout = Layout.load(folder)
        for node in layout.nodes:
            if name in (node.name, node.client_address):
                return _settings_of(layout.node_folder(node) / "data")
    return None


def _content_source(
    named: Path | None, local: "Configuration | None", node: str | None, out: Path
) -> _ContentSource | None:
    """Returns what is needed to save the node's content; None if this machine shows none.

    Args:
        named: The settings file that the user named.
        local: The settings that were found without it.
        node: The id or address of the node, if it runs.
        out: The backup.
    """
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.backup_folder import lacks_content
    from twinledger.server.maintenance.content_backup import has_content, node_has_content

    if named is not None:
        settings = load(named)
        _require_same_node(settings.node.id, local.node.id if local else node)
        return _ContentSource(settings, _passphrase(out))
    if local is not None and (has_content(out) or node_has_content(local)):
        return _ContentSource(local, _passphrase(out))
    if has_content(out):
        raise lacks_content(f"those in {out} would not be updated")
    return None


def _passphrase(out: Path) -> bytes:
    from twinledger.server.maintenance.content_backup import PRIVATE, check_passphrase, is_encrypted

    private = out / PRIVATE
    try:
        passphrase = ask_passphrase(private) if is_encrypted(out) else new_passphrase(private, True)
    except LedgerError as error:
        if error.code is not Code.KEY_LOCKED:
            raise
        passphrase = None
    if passphrase is None:
        detail = "there is no passphrase to encrypt them with"
        raise LedgerError(Code.BACKUP_LACKS_CONTENT, detail, next_step=_HOW_TO_ENCRYPT)
    check_passphrase(out, passphrase)  # before the node sends its blocks and notes a backup
    return passphrase


def _finds_content(source: _ContentSource | None, out: Path) -> bool:
    """Settings whose folders are empty may be another node's, or their disk not mounted."""
    from twinledger.server.maintenance.content_backup import has_content, node_has_content

    return source is not None and (node_has_content(source.settings) or has_content(out))


def _back_up_content(source: _ContentSource | None, out: Path) -> int | None:
    """Returns the number of items in the backup; None if no content was saved."""
    from twinledger.server.maintenance.content_backup import back_up_content

    return back_up_content(source.settings, out, source.passphrase) if source else None


def _result_of(out: Path, height: int, content_items: int | None, *, is_running: bool) -> _Result:
    from twinledger.server.maintenance.backup_folder import BackupFolder

    saved = BackupFolder(out)
    is_current = not saved.doubt if is_running else None
    return _Result(out, height, is_current, saved.certified_at_us, content_items)


def _chain_warnings(out: Path) -> list[str]:
    from twinledger.server.maintenance.backup_folder import BackupFolder

    warnings = [] if BackupFolder(out).ends_certified else [_NOT_CERTIFIED]
    return warnings + doubt_warnings(out, _WHAT_TO_DO)


def _content_warnings(source: _ContentSource | None, out: Path) -> list[str]:
    from twinledger.server.maintenance.content_backup import has_content, loss_warnings

    if source is None:
        return [_CONTENT_LEFT] if has_content(out) else []
    return loss_warnings(source.settings, out)


def _print_backup(result: _Result, warnings: list[str]) -> None:
    from twinledger.server.maintenance.content_backup import PRIVATE

    if wants_json():
        fields = result._asdict()
        if result.content_items is None:
            del fields["content_items"]
        print_json(fields | warnings_json(warnings))
        return
    print_warnings(warnings)
    click.echo(f"{result.backup} holds the chain up to height {result.height}.")
    if result.current is None:
        click.echo(f"{_age_text(result.certified_at_us)}The ledger may have gone on since.")
    if result.content_items is not None:
        folder, items = result.backup / PRIVATE, plural(result.content_items, "item")
        command = next_command(Step.RESTORE_CONTENT, backup=result.backup)
        click.echo(_CONTENT_SAVED.format(folder=folder, items=items, command=command))


def doubt_warnings(folder: Path, advice: str = "Look for a newer backup.") -> list[str]:
    """Returns a warning if a folder is a backup that was taken from a node that was behind."""
    from twinledger.server.maintenance.backup_folder import BackupFolder

    doubt = BackupFolder(folder).doubt
    return [f"This backup may be behind the ledger: {doubt}. {advice}"] if doubt else []


def _age_text(certified_at_us: int | None) -> str:
    return f"It was last certified at {time_text(certified_at_us)}. " if certified_at_us else ""


@exampled_command(
    example="""
twinledger node restore backup --id utility-2 --dir node-2/data --no-content
twinledger node restore backup --content node-2/node.toml
"""
)
@click.argument("source", metavar="BACKUP", type=DIRECTORY)
@click.option("--id", "node_id", help="A new id: not one that was ever used.")
@click.option("--dir", "folder", type=DIRECTORY, help="The data folder to make.")
@click.option(
    "--content",
    type=FILE,
    metavar="NODE_TOML",
    help="Give this stopped node the private values, files and series that it lacks.",
)
@click.option("--no-content", is_flag=True, help="Make the data folder without those.")
def restore(
    source: Path, node_id: str | None, folder: Path | None, content: Path | None, no_content: bool
) -> None:
    """Makes a new node's data folder from a backup.

    The folder can be audited at once. Its node votes only once it is on the ledger under its new
    id, and never signs. After the loss of all nodes, see docs/operations/backup.md instead.

    Private content is not in a data folder. If the backup has some, add --content for a node of
    the same member, or else --no-content. --content alone restores nothing but the content.
    """
    require_content_choice(source, content, no_content, "--content NODE_TOML")
    if node_id is not None and folder is not None:
        _restore_node(source, NodeId(node_id), folder, content)
    elif content is not None and node_id is None and folder is None:
        _restore_content(source, content)
    else:
        raise click.UsageError("give both --id and --dir, or only --content")


def _refuse_both(content: Path | None, no_content: bool) -> None:
    if content and no_content:
        raise click.UsageError("use --content or --no-content, not both")


def require_content_choice(
    source: Path | None, content: Path | None, no_content: bool, option: str
) -> None:
    """Refuses both --content and --no-content, and neither if `source` is a backup with content.

    Only the user knows whose backup it is. `option` is how this command would restore it.
    """
    from twinledger.server.maintenance.content_backup import has_content

    _refuse_both(content, no_content)
    if source and not (content or no_content) and has_content(source):
        raise LedgerError(
            Code.BAD_REQUEST,
            f"{source} has private values, files or series, which the new node would lack",
            next_step=f"Nothing was made. If the backup is your member's, add {option}. To go"
            " without them, add --no-content.",
        )


def restored_text(count: int) -> str:
    """Returns what to tell the user once content is restored."""
    return _CONTENT_RESTORED.format(items=plural(count, "item"))


def _restore_node(source: Path, node_id: NodeId, folder: Path, config: Path | None) -> None:
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.backup import restore_backup
    from twinledger.server.maintenance.backup_folder import BackupFolder
    from twinledger.server.maintenance.content_backup import restore_content, unlock_content
    from twinledger.server.remedies import require_data

    settings = load(config) if config else None
    if settings:
        _require_same_node(settings.node.id, node_id)
        if settings.node.data_dir.resolve() != folder.resolve():
            require_data(settings)  # before the folder is made
    with storage_errors():
        content = unlock_content(source, ask_passphrase) if settings else None
        certified_at_us, warnings = BackupFolder(source).certified_at_us, doubt_warnings(source)
        height = restore_backup(source, folder, node_id)
        count = restore_content(content, settings) if content and settings else None
    if wants_json():
        made = {"data_dir": folder, "node_id": node_id, "height": height}
        restored = {} if count is None else {"content_items": count}
        print_json(made | {"certified_at_us": certified_at_us} | restored | warnings_json(warnings))
        return
    print_warnings(warnings)
    audit = next_command(Step.AUDIT, data_folder=folder)
    click.echo(f"Made {folder} up to height {height}. {_age_text(certified_at_us)}Next: {audit}")
    if count is not None:
        click.echo(restored_text(count))


def _restore_content(source: Path, config: Path) -> None:
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.content_backup import restore_content, unlock_content

    settings = load(config)
    with storage_errors():
        count = restore_content(unlock_content(source, ask_passphrase), settings)
    print_answer({"content_items": count}, restored_text(count))
