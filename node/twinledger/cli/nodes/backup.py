"""`twinledger node backup` and `node restore`: save a chain, and make a data folder from it."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.shell.advice import DEVNET_VARIABLE, next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import (
    caller_options,
    find_caller,
)
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE
from twinledger.cli.shell.output import (
    time_text,
)
from twinledger.cli.shell.passphrases import ask_passphrase, new_passphrase
from twinledger.cli.shell.profiles import find_trusted
from twinledger.consensus import NodeId
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural

if TYPE_CHECKING:
    from twinledger.server.configuration import Configuration
    from twinledger.server.maintenance.node_backup import ContentSource, SavedBackup

_CONTENT_SAVED = (
    "{folder} holds {items} of private values, files and series, encrypted with your passphrase."
    " Keep that apart from this machine. What is erased from now on stays in the backup until you"
    " repeat it, and in its copies until you destroy them.\nTo restore it: {command}"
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
) -> Answer:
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
    from twinledger.server.maintenance.node_backup import LiveNode, back_up

    if len(paths) != (1 if name else 2):
        raise click.UsageError("name a stopped node's DATA_DIR and OUT, or --node NODE and OUT")
    _refuse_both(content, no_content)
    out = paths[-1]
    with storage_errors():
        source = None
        if not no_content:
            local = _settings_in_devnet(name, devnet, profile) if name else _settings_of(paths[0])
            source = _content_source(content, local, name, out)
        node: Path | LiveNode = paths[0]
        if name is not None:
            trusted = find_trusted(devnet, profile)
            node = LiveNode(name, trusted, find_caller(devnet, profile, key, name))
        saved = back_up(node, out, source)
    record = {
        "backup": out,
        "height": saved.height,
        "current": saved.current,
        "certified_at_us": saved.certified_at_us,
        **content_json(saved.content_items),
    }
    is_behind = saved.current is False and not allow_behind
    return Answer(record, _backup_lines(saved, out), saved.warnings, exit_code=int(is_behind))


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
) -> "ContentSource":
    """Returns the settings that the user named, or else those that were found without them."""
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.node_backup import ContentSource

    settings = local
    if named is not None:
        settings = load(named)
        _require_same_node(settings.node.id, local.node.id if local else node)
    return ContentSource(settings, named is not None, lambda: _passphrase(out))


def _passphrase(out: Path) -> bytes:
    from twinledger.server.maintenance.content_backup import PRIVATE, is_encrypted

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
    return passphrase


def _backup_lines(saved: "SavedBackup", out: Path) -> Iterator[str]:
    from twinledger.server.maintenance.content_backup import PRIVATE

    yield f"{out} holds the chain up to height {saved.height}."
    if saved.current is None:
        yield f"{_age_text(saved.certified_at_us)}The ledger may have gone on since."
    if saved.content_items is not None:
        items = plural(saved.content_items, "item")
        command = next_command(Step.RESTORE_CONTENT, backup=out)
        yield _CONTENT_SAVED.format(folder=out / PRIVATE, items=items, command=command)


def content_json(items: int | None) -> dict[str, int]:
    """Returns the entry `content_items`, which is absent if no content was handled."""
    return {} if items is None else {"content_items": items}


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
) -> Answer:
    """Makes a new node's data folder from a backup.

    The folder can be audited at once. Its node votes only once it is on the ledger under its new
    id, and never signs. After the loss of all nodes, see docs/operations/backup.md instead.

    Private content is not in a data folder. If the backup has some, add --content for a node of
    the same member, or else --no-content. --content alone restores nothing but the content.
    """
    require_content_choice(source, content, no_content, "--content NODE_TOML")
    if node_id is not None and folder is not None:
        return _restore_node(source, NodeId(node_id), folder, content)
    if content is not None and node_id is None and folder is None:
        return _restore_content(source, content)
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
    from twinledger.server.maintenance.node_backup import refuse_to_drop_content

    _refuse_both(content, no_content)
    if source and not (content or no_content):
        refuse_to_drop_content(source, option)


def restored_text(count: int) -> str:
    """Returns what to tell the user once content is restored."""
    return _CONTENT_RESTORED.format(items=plural(count, "item"))


def _restore_node(source: Path, node_id: NodeId, folder: Path, config: Path | None) -> Answer:
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.node_backup import restore_node

    settings = load(config) if config else None
    if settings:
        _require_same_node(settings.node.id, node_id)
    with storage_errors():
        restored = restore_node(source, node_id, folder, settings, ask_passphrase)
    record = {
        "data_dir": folder,
        "node_id": node_id,
        "height": restored.height,
        "certified_at_us": restored.certified_at_us,
        **content_json(restored.content_items),
    }
    age = _age_text(restored.certified_at_us)
    audit = next_command(Step.AUDIT, data_folder=folder)
    lines = [f"Made {folder} up to height {restored.height}. {age}Next: {audit}"]
    if restored.content_items is not None:
        lines.append(restored_text(restored.content_items))
    return Answer(record, lines, restored.warnings)


def _restore_content(source: Path, config: Path) -> Answer:
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.node_backup import restore_only_content

    settings = load(config)
    with storage_errors():
        count = restore_only_content(source, settings, ask_passphrase)
    return Answer(content_json(count), restored_text(count))
