"""A working copy of a stopped node's folder, which can be opened without changing the original.

LevelDB cannot be opened read-only: it replays its log into new files and writes a new manifest.
"""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.failure import os_failure
from twinledger.server.storage.folder.data_folder import DataFolder, Stores
from twinledger.server.storage.folder.draft import copy_folder
from twinledger.system.files import paths


@contextmanager
def held(folder: Path) -> Iterator[None]:
    """Keeps a node from starting in a folder, without writing to the folder.

    Raises:
        LedgerError: DATA_IN_USE, if a node runs there; CONFIG_INVALID, if it is no data folder.
        StorageFailure: the disk failed or is full.
    """
    if not paths.is_dir(folder / "log"):
        raise LedgerError(Code.CONFIG_INVALID, f"{folder} is no node's data folder")
    try:
        lock = os.open(folder / "lock", os.O_RDONLY)
    except FileNotFoundError:  # a copy that no node has been started in
        yield
        return
    except OSError as error:
        raise os_failure("lock the data folder", error) from error
    try:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise LedgerError(Code.DATA_IN_USE, f"another process runs in {folder}") from error
        yield
    finally:
        os.close(lock)


@contextmanager
def work_folder(folder: Path, scratch: Path | None) -> Iterator[Path]:
    """Creates a temporary folder, in `scratch` or beside `folder`, and removes it afterwards.

    Raises:
        LedgerError: CONFIG_INVALID, if `scratch` is unusable or lies within `folder`. That must not
            be changed, and a copy of it would contain itself.
        StorageFailure: the disk failed or is full.
    """
    parent = scratch or folder.parent
    refuse_within(folder, parent)
    try:
        temporary = Path(tempfile.mkdtemp(prefix="twinledger-", dir=parent.resolve()))
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        detail = f"nothing can be put into {parent}: {error.strerror}"
        raise LedgerError(Code.CONFIG_INVALID, detail) from error
    except OSError as error:
        raise os_failure("make a folder to work in", error) from error
    try:
        yield temporary
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


@contextmanager
def opened_copy(folder: Path, scratch: Path | None) -> Iterator[tuple[DataFolder, Stores]]:
    """Opens a working copy of a stopped node's folder; it is removed afterwards.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID, DATA_DAMAGED.
        StorageFailure: the disk failed or is full.
    """
    folder = folder.resolve()
    with held(folder), work_folder(folder, scratch) as temporary:
        copy_folder(folder, temporary / "data")
        with DataFolder.open(temporary / "data", min_free_bytes=1, reserve_bytes=1) as copy:
            stores = copy.open_stores()
            try:
                yield copy, stores
            finally:
                stores.close()


def refuse_within(folder: Path, path: Path) -> None:
    """Refuses a path that is `folder` or lies within it.

    Raises:
        LedgerError: CONFIG_INVALID.
    """
    if folder.resolve() in (path.resolve(), *path.resolve().parents):
        raise LedgerError(Code.CONFIG_INVALID, f"{path} lies within {folder}")
