"""Adds a node's private values, files and series to a backup, and restores them.

They are read from the node's disk, and no call returns them: the operator who may ask a node for a
backup need not be one of their readers.
"""

import os
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from twinledger.consortium.files.genesis import chain_id
from twinledger.files import durable, paths
from twinledger.files.user_files import read_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.maintenance.backup_folder import backup_invalid
from twinledger.node.configuration import Configuration
from twinledger.storage.content import copying
from twinledger.storage.content.files import make_folder
from twinledger.storage.disk.failure import as_storage_failure
from twinledger.storage.folder.copy import held, refuse_within

PRIVATE: Final = "private"
"""The folder of a backup that holds its content."""


def has_content(backup: Path) -> bool:
    """Returns whether content was ever added to a backup."""
    return paths.is_dir(backup / PRIVATE)


def back_up_content(settings: Configuration, backup: Path) -> int:
    """Makes a backup's content that of a running or stopped node; returns its number of items.

    Raises:
        LedgerError: BACKUP_INVALID, CONFIG_INVALID.
        StorageFailure: a disk refused.
    """
    if not paths.is_dir(settings.node.data_dir):  # or a copy of the settings would seem to work
        detail = f"{settings.node.data_dir} does not exist; back up content on the node's machine"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    with as_storage_failure("back up the content"):
        store = _store(settings, backup)
        make_folder(backup / PRIVATE)
        with durable.locked(backup / PRIVATE):
            return copying.back_up(store, _folders(backup))


def loss_warnings(settings: Configuration, backup: Path) -> list[str]:
    """Returns a warning if a backup has content that its node has lost."""
    with as_storage_failure("back up the content"):
        count = len(copying.lost_items(_store(settings, backup), _folders(backup)))
    warning = (
        f"Items that the node has lost, and this backup keeps: {count:,}. Restore its content into"
        " the node; until then no erasure reaches them."
    )
    return [warning] if count else []


def restore_content(backup: Path, settings: Configuration) -> int:
    """Gives a stopped node the content that it lacks; returns the number of those items.

    Raises:
        LedgerError: BACKUP_INVALID, CONFIG_INVALID, DATA_IN_USE.
        StorageFailure: a disk refused.
    """
    if not has_content(backup):
        raise backup_invalid(f"{backup} was made without --content")
    data = settings.node.data_dir
    lock = held(data) if paths.is_dir(data / "log") else nullcontext()
    with lock, as_storage_failure("restore the content"):
        return copying.restore(_folders(backup), _store(settings, backup))


def _store(settings: Configuration, backup: Path) -> copying.Folders:
    """Returns the folders of a node, if this user may copy between them and a backup."""
    own = chain_id(read_file(settings.node.genesis, Code.CONFIG_INVALID))
    if own != chain_id(read_file(backup / "genesis.json", Code.BACKUP_INVALID)):
        raise backup_invalid(f"{backup} is of another chain than the node {settings.node.id}")
    data = settings.node.data_dir
    if paths.exists(data) and data.stat().st_uid != os.geteuid():
        detail = f"run this as the user who owns {data}, or the node could not use the new files"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    store = settings.content_store(own).folders
    for folder in store:
        refuse_within(folder, backup)
        refuse_within(backup / PRIVATE, folder)
    return store


def _folders(backup: Path) -> copying.Folders:
    return copying.Folders(backup / PRIVATE / "content", backup / PRIVATE / "content-keys")
