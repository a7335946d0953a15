"""Adds a node's private values, files and series to a backup, and restores them.

They are read from the node's disk, and no call returns them: the operator who may ask a node for a
backup need not be one of their readers.

    private/key            the member's name, and a random secret sealed with the passphrase
    private/content/       the items, encrypted as on the node
    private/content-keys/  their keys, each encrypted with that secret
"""

import os
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from twinledger.core.consortium.files.genesis import chain_id as chain_id_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.key_file import Purpose, StoredKey
from twinledger.core.ledger.names import owner_of
from twinledger.core.ledger.untrusted import printable
from twinledger.server.configuration import Configuration
from twinledger.server.maintenance.backup_folder import backup_invalid
from twinledger.server.remedies import require_data
from twinledger.server.storage.content import copying
from twinledger.server.storage.content.files import make_folder
from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.server.storage.folder.copy import held, refuse_within
from twinledger.system.credentials.key_files import AskPassphrase, write_key
from twinledger.system.files import durable, paths, platform
from twinledger.system.files.user_files import read_file

PRIVATE: Final = "private"
"""The folder of a backup that holds its content."""
_KEY: Final = "key"
_SECRET_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class UnlockedContent:
    """A backup that has content, and the secret of its keys; None in one of release 1.2.0."""

    backup: Path
    secret: bytes | None = field(repr=False)


def has_content(backup: Path) -> bool:
    """Returns whether content was ever added to a backup."""
    return paths.is_dir(backup / PRIVATE)


def is_encrypted(backup: Path) -> bool:
    """Returns whether a backup has a passphrase. Backups of release 1.2.0 have none."""
    return paths.exists(backup / PRIVATE / _KEY)


def node_has_content(settings: Configuration, chain_id: bytes | None = None) -> bool:
    """Returns whether a node's folders have content of a chain, by default of its own."""
    with as_storage_failure("look for private content"):
        return settings.content_store(chain_id or _chain_id(settings)).folders.has_items


def back_up_content(settings: Configuration, backup: Path, passphrase: bytes) -> int:
    """Makes a backup's content that of a running or stopped node; returns its number of items.

    Raises:
        LedgerError: BACKUP_INVALID, CONFIG_INVALID; KEY_LOCKED if the backup has another
            passphrase.
        StorageFailure: a disk refused.
    """
    # Without this check, a mere copy of the settings would seem to work.
    if not paths.is_dir(settings.node.data_dir):
        detail = f"{settings.node.data_dir} does not exist; back up content on the node's machine"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    with as_storage_failure("back up the content"):
        store = _store(settings, backup)
        make_folder(backup / PRIVATE)
        with durable.locked(backup / PRIVATE):
            if is_encrypted(backup):
                secret = _read_secret(backup, passphrase)
            else:
                secret = _create_secret(backup, owner_of(settings.node.id), passphrase)
            began_us = platform.now_us()
            count = copying.back_up(store, _folders(backup, secret))
    # A full or read-only disk must not spoil the backup. The node's alert then reports it as old.
    with suppress(OSError):
        copying.note_backup(store, began_us)
    return count


def loss_warnings(settings: Configuration, backup: Path) -> list[str]:
    """Returns a warning if a backup has content that its node has lost."""
    with as_storage_failure("back up the content"):
        count = len(copying.lost_items(_store(settings, backup), _folders(backup)))
    warning = (
        f"Items that the node has lost, and this backup keeps: {count:,}. Restore its content into"
        " the node; until then no erasure reaches them."
    )
    return [warning] if count else []


def check_passphrase(backup: Path, passphrase: bytes) -> None:
    """Raises KEY_LOCKED if a backup has another passphrase."""
    if is_encrypted(backup):
        _read_secret(backup, passphrase)


def require_member(backup: Path, member: str) -> None:
    """Raises BACKUP_INVALID if its content is another member's. Release 1.2.0 named none."""
    if is_encrypted(backup) and (holder := _read_key(backup).name) != member:
        detail = f"{backup} has the private content of {printable(holder)}, not that of {member}"
        step = "Name a backup of your own member's node."
        raise LedgerError(Code.BACKUP_INVALID, detail, next_step=step)


def unlock_content(backup: Path, ask: AskPassphrase) -> UnlockedContent:
    """Opens a backup's content. Call it before anything else is restored, since it may refuse.

    Raises:
        LedgerError: KEY_LOCKED; BACKUP_INVALID if the backup has no content.
    """
    if not has_content(backup):
        raise backup_invalid(f"{backup} has no private content")
    secret = _read_secret(backup, ask(backup / PRIVATE)) if is_encrypted(backup) else None
    return UnlockedContent(backup, secret)


def restore_content(content: UnlockedContent, settings: Configuration) -> int:
    """Gives a stopped node the content that it lacks; returns the number of those items.

    Raises:
        LedgerError: CONFIG_INVALID, DATA_IN_USE, DATA_MISSING; BACKUP_INVALID, also after all that
            can be read of a damaged backup was restored.
        StorageFailure: a disk refused.
    """
    backup, secret = content.backup, content.secret
    # The content must not go to a node that can never serve or erase it.
    require_data(settings)
    with _keep_stopped(settings), as_storage_failure("restore the content"):
        store = _store(settings, backup)
        saved = _folders(backup, secret)
        count = copying.restore(saved, store)
        if unreadable := copying.unreadable_keys(saved):
            cause = "damaged" if secret else f"damaged, or {backup / PRIVATE / _KEY} is missing"
            raise LedgerError(
                Code.BACKUP_INVALID,
                f"the keys of {unreadable:,} of its items are {cause}",
                next_step=f"Items restored: {count:,}. Restore another backup to add the rest.",
            )
    return count


def copy_content(old: Configuration, fresh: Configuration, chain_id: bytes) -> int:
    """Copies a stopped node's content to a node that never ran; returns the number of items.

    The old node is only read, so neither a drill nor a discarded attempt costs it anything.

    Raises:
        LedgerError: DATA_IN_USE.
        StorageFailure: a disk refused.
    """
    source = old.content_store(chain_id).folders
    target = fresh.content_store(chain_id).folders
    with _keep_stopped(old), as_storage_failure("copy the content"):
        return copying.add_missing(source, target)


def _keep_stopped(settings: Configuration) -> AbstractContextManager[None]:
    """Refuses a node that runs, and keeps it from starting."""
    data = settings.node.data_dir
    return held(data) if paths.is_dir(data / "log") else nullcontext()


def _create_secret(backup: Path, member: str, passphrase: bytes) -> bytes:
    key = StoredKey(Purpose.BACKUP, member, b"", os.urandom(_SECRET_BYTES))
    write_key(backup / PRIVATE / _KEY, key, passphrase)
    return key.private_key


def _read_secret(backup: Path, passphrase: bytes) -> bytes:
    key = replace(_read_key(backup), name=str(backup / PRIVATE / _KEY))
    return key.opened(passphrase).private_key


def _read_key(backup: Path) -> StoredKey:
    """Unlike `read_key`, this accepts any permissions: the medium may be unable to keep them."""
    path = backup / PRIVATE / _KEY
    try:
        return StoredKey.decode(read_file(path, Code.BACKUP_INVALID).decode(errors="replace"))
    except LedgerError as error:
        raise backup_invalid(f"{path}: {error.detail}") from error


def _chain_id(settings: Configuration) -> bytes:
    return chain_id_of(read_file(settings.node.genesis, Code.CONFIG_INVALID))


def _store(settings: Configuration, backup: Path) -> copying.Folders:
    """Returns the folders of a node, if this user may copy between them and a backup."""
    own = _chain_id(settings)
    if own != chain_id_of(read_file(backup / "genesis.json", Code.BACKUP_INVALID)):
        raise backup_invalid(f"{backup} is of another chain than the node {settings.node.id}")
    require_member(backup, owner_of(settings.node.id))
    data = settings.node.data_dir
    if paths.exists(data) and data.stat().st_uid != os.geteuid():
        detail = f"run this as the user who owns {data}, or the node could not use the new files"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    store = settings.content_store(own).folders
    for folder in store:
        refuse_within(folder, backup)
        refuse_within(backup / PRIVATE, folder)
    return store


def _folders(backup: Path, secret: bytes | None = None) -> copying.Folders:
    return copying.Folders(backup / PRIVATE / "content", backup / PRIVATE / "content-keys", secret)
