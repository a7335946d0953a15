"""Temporary folders for copies of a source and for unfinished exports, which may be private.

Each is locked while it is in use, so the next run can delete those of a killed process.
"""

import shutil
import tempfile
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from twinledger.system.files import platform
from twinledger.system.files.termination import before_termination

_PREFIX: Final = "twinledger-import-"
_LOCK: Final = "lock"
_in_use: Final = set[Path]()


class TemporaryFolder:
    """A folder that is deleted by `close`, or when nothing refers to this object any more."""

    def __init__(self, parent: Path | None = None, prefix: str = _PREFIX) -> None:
        self.path: Path = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
        _in_use.add(self.path)
        (self.path / _LOCK).touch(platform.PRIVATE)
        lock = (self.path / _LOCK).open("r+b", buffering=0)
        self._delete = weakref.finalize(self, _delete, self.path, lock)
        with suppress(OSError):  # some file systems have no locks
            if platform.try_lock(lock.fileno()):
                lock.write(b"1")  # an empty file is not locked yet

    def close(self) -> None:
        """Deletes it."""
        self._delete()


def delete_abandoned(parent: Path | None = None, prefix: str = _PREFIX) -> None:
    """Deletes this user's folders whose process has ended."""
    with suppress(OSError):
        for folder in Path(parent or tempfile.gettempdir()).glob(f"{prefix}*"):
            with suppress(OSError):
                if (folder / _LOCK).stat().st_size and not (folder / _LOCK).is_symlink():
                    with (folder / _LOCK).open("r+b", buffering=0) as lock:
                        if platform.is_private(lock.fileno()) and platform.try_lock(lock.fileno()):
                            _delete(folder, lock)


@contextmanager
def deleted_on_termination() -> Iterator[None]:
    """For a command: has SIGTERM and a closed terminal delete its folders before they end it."""

    def delete() -> None:
        for folder in [*_in_use]:
            shutil.rmtree(folder, ignore_errors=True)

    with before_termination(delete):
        yield


def _delete(folder: Path, lock: BinaryIO) -> None:
    lock.close()
    shutil.rmtree(folder, ignore_errors=True)
    _in_use.discard(folder)
