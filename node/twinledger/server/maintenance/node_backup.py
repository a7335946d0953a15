"""Backs up and restores all that a node holds: its blocks, and its private content."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

from twinledger.client import Identity, Profile
from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.server.configuration import Configuration
from twinledger.server.maintenance import content_backup
from twinledger.server.maintenance.backup import restore_backup, write_backup
from twinledger.server.maintenance.backup_folder import BackupFolder, lacks_content
from twinledger.server.maintenance.content_backup import has_content, node_has_content
from twinledger.server.maintenance.live_backup import back_up_running
from twinledger.server.remedies import require_data
from twinledger.system.credentials.key_files import AskPassphrase

_NOT_CERTIFIED: Final = (
    "The node has no certified head from which a recovery could go on with these blocks. Repeat the"
    " backup when certification has caught up."
)
_IF_BEHIND: Final = (
    "Back up another node, or repeat this when the node has caught up. --allow-behind accepts it."
)
_CONTENT_LEFT: Final = (
    "The private content in this backup was not updated, and still has what was erased since it was"
    " saved. Repeat it without --no-content."
)


@frozen
class LiveNode:
    """A running node, by its id or client address, and the identity that calls it."""

    name: str
    trusted: Profile
    caller: Identity | None


@frozen
class ContentSource:
    """Where to look for a node's private content, and how to encrypt it.

    Attributes:
        settings: The node's settings; None if this machine has none.
        is_named: Whether the user named those settings. Others count only if there is content.
        passphrase: Returns the backup's passphrase. It is called only if that is needed.
    """

    settings: Configuration | None
    is_named: bool
    passphrase: Callable[[], bytes]


@frozen
class SavedBackup:
    """The result of `back_up`.

    Attributes:
        height: The last height in the backup.
        current: Whether the node had the newest block; None for a stopped node.
        certified_at_us: When its newest head was certified; None if it has none.
        content_items: The number of private items in it; None if no content was saved.
        warnings: What the backup lacks.
    """

    height: int
    current: bool | None
    certified_at_us: int | None
    content_items: int | None
    warnings: list[str]


@frozen
class RestoredNode:
    """The result of `restore_node`. Its fields are as in `SavedBackup`."""

    height: int
    certified_at_us: int | None
    content_items: int | None
    warnings: list[str]


def back_up(node: Path | LiveNode, out: Path, content: ContentSource | None) -> SavedBackup:
    """Saves a running node or a stopped node's data folder in `out`, or extends the backup there.

    Raises:
        LedgerError: BACKUP_LACKS_CONTENT if the node holds private content that `content` does not
            lead to. With None for `content`, that is left out on purpose.
    """
    settings = _settings_to_save(content, out) if content else None
    passphrase = b""
    if content and settings:
        passphrase = content.passphrase()
        content_backup.check_passphrase(out, passphrase)  # before the node notes a backup
    # Settings whose folders are empty may be another node's, or their disk is not mounted.
    finds_content = settings is not None and (node_has_content(settings) or has_content(out))
    refuse_holder = content is not None and not finds_content
    if isinstance(node, LiveNode):
        height = back_up_running(
            node.name, node.trusted, node.caller, out, refuse_holder=refuse_holder
        )
    else:
        height = write_backup(node, out, refuse_holder=refuse_holder)
    # The content comes after the blocks, so that it has all that they commit to.
    items = content_backup.back_up_content(settings, out, passphrase) if settings else None
    saved = BackupFolder(out)
    is_current = not saved.doubt if isinstance(node, LiveNode) else None
    return SavedBackup(height, is_current, saved.certified_at_us, items, _warnings(settings, out))


def _settings_to_save(content: ContentSource, out: Path) -> Configuration | None:
    """Returns the settings whose content is to be saved; None if this machine shows none."""
    settings = content.settings
    if settings and (content.is_named or has_content(out) or node_has_content(settings)):
        return settings
    if has_content(out):
        raise lacks_content(f"those in {out} would not be updated")
    return None


def _warnings(settings: Configuration | None, out: Path) -> list[str]:
    warnings = [] if BackupFolder(out).ends_certified else [_NOT_CERTIFIED]
    warnings += doubt_warnings(out, _IF_BEHIND)
    if settings:
        warnings += content_backup.loss_warnings(settings, out)
    elif has_content(out):
        warnings.append(_CONTENT_LEFT)
    return warnings


def doubt_warnings(folder: Path, advice: str = "Look for a newer backup.") -> list[str]:
    """Returns a warning if a folder is a backup that was taken from a node that was behind."""
    doubt = BackupFolder(folder).doubt
    return [f"This backup may be behind the ledger: {doubt}. {advice}"] if doubt else []


def refuse_to_drop_content(backup: Path, option: str) -> None:
    """Raises BAD_REQUEST if a backup has private content. `option` is how to restore it."""
    if has_content(backup):
        raise LedgerError(
            Code.BAD_REQUEST,
            f"{backup} has private values, files or series, which the new node would lack",
            next_step=f"Nothing was made. If the backup is your member's, add {option}. To go"
            " without them, add --no-content.",
        )


def restore_node(
    backup: Path, node_id: NodeId, folder: Path, settings: Configuration | None, ask: AskPassphrase
) -> RestoredNode:
    """Makes a new node's data folder, and gives the node of `settings` the private content."""
    if settings and settings.node.data_dir.resolve() != folder.resolve():
        require_data(settings)  # before the folder is made
    content = content_backup.unlock_content(backup, ask) if settings else None
    certified_at_us = BackupFolder(backup).certified_at_us
    warnings = doubt_warnings(backup)
    height = restore_backup(backup, folder, node_id)
    items = content_backup.restore_content(content, settings) if content and settings else None
    return RestoredNode(height, certified_at_us, items, warnings)


def restore_only_content(backup: Path, settings: Configuration, ask: AskPassphrase) -> int:
    """Gives a stopped node the private content that it lacks; returns the number of items."""
    return content_backup.restore_content(content_backup.unlock_content(backup, ask), settings)
