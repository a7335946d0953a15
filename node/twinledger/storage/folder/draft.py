"""The transaction in which a data folder is migrated.

A migration changes copies, in the subfolder `format-N.new`. Once they are on the disk, the file
`folder` is replaced by one that says format N, and that commits: earlier releases refuse the folder
from then on. Then the copies replace the originals. After a crash, `settle` completes a draft that
has the folder's format, and deletes any other.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from twinledger.files import paths
from twinledger.files.durable import sync_directory
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.disk.durable_file import share_file, write_durably
from twinledger.storage.disk.failure import as_storage_failure
from twinledger.storage.snapshots.files import is_chunk

_LEFT_OUT: Final = frozenset({"lock", "LOCK", "reserve"})


class Draft:
    """The next version of a data folder.

    Attributes:
        original: The folder, which a migration may only read.
    """

    def __init__(self, original: Path, path: Path) -> None:
        """Use `drafting`."""
        self.original = original
        self._path = path

    def edit(self, name: str) -> Path:
        """Returns the path at which to change or create one of the folder's files or stores.

        Raises:
            LedgerError: CONFIG_INVALID, if it is a link or a mount point.
        """
        source, copy = self.original / name, self._path / name
        if source.is_symlink() or os.path.ismount(source):
            detail = f"a migration must replace {source}, so it cannot be a link or a mount point"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        if paths.exists(source) and not paths.exists(copy):
            (copy_folder if paths.is_dir(source) else shutil.copy)(source, copy)
        return copy


@contextmanager
def drafting(folder: Path, version: int, record: bytes) -> Iterator[Draft]:
    """Yields a draft, and commits it with `record` as the new content of the file `folder`.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    path = folder / f"format-{version}.new"
    try:
        with as_storage_failure("migrate the data folder"):
            path.mkdir()
            yield Draft(folder, path)
            for each in (*path.rglob("*"), path, folder):
                _sync(each)
    except BaseException:
        shutil.rmtree(path, ignore_errors=True)  # for its room; else `settle` removes it
        raise
    write_durably(folder / "folder", record)
    settle(folder, version)


def settle(folder: Path, version: int) -> None:
    """Completes or deletes the drafts in a folder of this version. Repeating it is harmless.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    with as_storage_failure("migrate the data folder"):
        for draft in list(folder.glob("format-*.new")):
            if draft.name == f"format-{version}.new":
                sync_directory(folder)  # a kill may have come before the commit was synced
                for copy in list(draft.iterdir()):
                    if paths.is_dir(folder / copy.name):
                        shutil.rmtree(folder / copy.name)
                    copy.replace(folder / copy.name)
                sync_directory(folder)
            shutil.rmtree(draft)
            sync_directory(folder)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def copy_folder(source: Path, target: Path) -> None:
    """Creates a working copy. The target must not exist yet.

    LevelDB's tables and the chunks of snapshots never change, so they are hard-linked and take no
    space. Everything else is copied.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    with as_storage_failure(f"copy {source.name}"):
        target.mkdir()
        for path in sorted(source.iterdir()):
            if paths.is_dir(path):
                copy_folder(path, target / path.name)
            elif path.suffix == ".ldb" or is_chunk(path):
                share_file(path, target / path.name)
            elif paths.is_file(path) and path.name not in _LEFT_OUT:
                shutil.copyfile(path, target / path.name)
