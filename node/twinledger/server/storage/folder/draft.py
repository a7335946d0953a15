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

from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.server.storage.disk.durable_file import share_file, write_durably
from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.server.storage.disk.journal import is_sealed
from twinledger.server.storage.snapshots.files import is_chunk
from twinledger.system.files import paths, platform
from twinledger.system.files.durable import sync_directory

_LEFT_OUT: Final = frozenset({"lock", "LOCK", "reserve"})
_REMOVED: Final = ".removed"
"""The suffix of an empty file in a draft, which stands for a part that the migration deleted."""


class Draft:
    """The next version of a data folder.

    Attributes:
        original: The folder, which a migration may only read.
    """

    def __init__(self, original: Path, path: Path) -> None:
        """Use `drafting`."""
        self.original = original
        self._path = path
        self._edited = set[str]()

    def edit(self, name: str) -> Path:
        """Returns the path at which to change, create or delete a whole file or subfolder.

        Nothing is there if the folder lacks it, as it may lack `chain` until that is rebuilt.

        Raises:
            LedgerError: CONFIG_INVALID, if it is a link or a mount point.
        """
        invariant(name == Path(name).name, "a draft replaces whole parts of the data folder")
        source = self.original / name
        copy = self._path / name
        if source.is_symlink() or os.path.ismount(source):
            detail = f"a migration must replace {source}, so it cannot be a link or a mount point"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        if paths.exists(source) and name not in self._edited:
            (copy_folder if paths.is_dir(source) else shutil.copy)(source, copy)
        self._edited.add(name)
        return copy

    def finish(self) -> None:
        """Notes the deleted parts, and syncs all. It is for `drafting`."""
        for name in self._edited:
            if not paths.exists(self._path / name):
                (self._path / f"{name}{_REMOVED}").touch()
        for path in (*self._path.rglob("*"), self._path, self.original):
            _sync(path)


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
            yield (draft := Draft(folder, path))
            draft.finish()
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
                    original = folder / copy.name.removesuffix(_REMOVED)
                    if paths.is_dir(original):
                        shutil.rmtree(original)
                    if copy.name.endswith(_REMOVED):
                        original.unlink(missing_ok=True)
                    else:
                        copy.replace(original)
                sync_directory(folder)
            shutil.rmtree(draft)
            sync_directory(folder)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        platform.sync(descriptor)
    finally:
        os.close(descriptor)


def copy_folder(source: Path, target: Path) -> None:
    """Creates a working copy. The target must not exist yet.

    LevelDB's tables, sealed segments and the chunks of snapshots never change, so they are
    hard-linked and take no space. Everything else is copied.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    with as_storage_failure(f"copy {source.name}"):
        target.mkdir()
        for path in sorted(source.iterdir()):
            if paths.is_dir(path):
                copy_folder(path, target / path.name)
            elif path.suffix == ".ldb" or is_chunk(path) or is_sealed(path):
                share_file(path, target / path.name)
            elif paths.is_file(path) and path.name not in _LEFT_OUT:
                shutil.copyfile(path, target / path.name)
