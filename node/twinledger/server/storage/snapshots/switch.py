"""The atomic switch of a node's folder to a snapshot.

    chain.new     the snapshot's chain, built and synced beforehand
    installing    written last: it makes the switch final, and opening the folder completes it

Then the log restarts after the snapshot, and `chain.new` replaces `chain`. A crash at any point
leaves either the old folder or one that completes the switch when it is opened.
"""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from twinledger.consensus import Index, Term
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.execution.step import genesis_block
from twinledger.server.storage.chain.reader import NoBodies
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import as_storage_failure, damaged, os_failure
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.log.store import LogStore
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import Manifest
from twinledger.server.storage.snapshots.install import install_chain
from twinledger.system.files import paths
from twinledger.system.files.durable import sync_directory

INTENT: Final = "installing"
_NEW: Final = "chain.new"


def prepare_switch(
    folder: Path,
    genesis: bytes,
    files: SnapshotFiles,
    check_room: Callable[[], None] | None,
) -> None:
    """Verifies the whole snapshot and builds its chain beside the current one.

    A refused snapshot leaves nothing behind. `check_room`, if given, may refuse each write.

    Raises:
        LedgerError: SNAPSHOT_INVALID, DISK_LOW.
        StorageFailure: the disk failed or is full.
    """
    path = folder / _NEW
    shutil.rmtree(path, ignore_errors=True)
    header = genesis_block(Genesis.parse(genesis)).header_bytes
    try:
        install_chain(path, files, header, NoBodies(), check_room)
    except BaseException:
        shutil.rmtree(path, ignore_errors=True)
        raise
    _sync(path)
    _sync(folder)


def commit_switch(folder: Path, files: SnapshotFiles) -> None:
    """Commits to a prepared snapshot. The caller then closes and reopens the stores.

    From now on the node must acknowledge nothing, because the switch would discard it.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    adopted = SnapshotFolder(folder / "snapshots").adopt(files)
    write_durably(folder / INTENT, adopted.manifest_bytes)


def begin_with(folder: Path, genesis: bytes, files: SnapshotFiles) -> None:
    """Makes a new node's folder, which is not open, start from a copy of a snapshot.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
        StorageFailure: the disk failed or is full.
    """
    copy = SnapshotFolder(folder / "snapshots").copy(files)
    prepare_switch(folder, genesis, copy, check_room=None)
    commit_switch(folder, copy)


def finish_switch(folder: Path, chain_id: bytes) -> None:
    """Completes a committed switch, if there is one. Repeating it is harmless.

    Raises:
        LedgerError: DATA_DAMAGED, DATA_IN_USE.
        StorageFailure: the disk failed or is full.
    """
    try:
        intent = (folder / INTENT).read_bytes()
    except FileNotFoundError:
        shutil.rmtree(folder / _NEW, ignore_errors=True)  # the node stopped while building it
        return
    except OSError as error:
        raise os_failure(f"read {INTENT}", error) from error
    manifest = Manifest.decode(intent)
    if manifest.chain_id != chain_id:
        raise damaged("The snapshot that was being installed is of another chain")
    position = Position(Index(manifest.height), Term(manifest.term), manifest.entry_hash)
    LogStore.restart(folder / "log", folder / "log.marker", chain_id, position)
    swap_chain(folder)
    with as_storage_failure(f"remove {INTENT}"):
        (folder / INTENT).unlink()
        sync_directory(folder)


def swap_chain(folder: Path) -> None:
    """Replaces the current chain with the prepared one, unless that was already done.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    fresh = folder / _NEW
    chain = folder / "chain"
    if not paths.exists(fresh):
        return
    with as_storage_failure("put the new chain in its place"):
        shutil.rmtree(chain, ignore_errors=True)
        fresh.rename(chain)
        sync_directory(folder)


def _sync(path: Path) -> None:
    with as_storage_failure(f"sync the folder {path.name}"):
        sync_directory(path)
