"""Creates and replaces files. When a call returns, the content and the name are on the disk."""

import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_MODE = 0o644
"""Only the owner may write: profiles and head files decide whom a client trusts."""


def create(path: Path, content: bytes, mode: int = _MODE) -> None:
    """Writes a new file, and never overwrites one. A failed write leaves no file behind.

    The file has `mode` (less the umask) from the start, so others can never open a private one.

    Raises:
        OSError: FileExistsError if the name is in use; any other if the disk refused.
    """
    _write(path, content, mode)
    try:
        sync_directory(path.parent)
    except BaseException:
        _discard(path)
        raise


def replace(
    path: Path, content: bytes, *, sole_writer: bool = False, private: bool = False
) -> None:
    """Writes a file atomically: readers, also after a power cut, see the old or the new content.

    An existing file keeps its permissions, except that nobody but its owner may write it.

    Args:
        path: The file, which need not exist.
        content: Its new content.
        sole_writer: Whether no other process can write this file at the same time. The temporary
            file is then always NAME.new, so that crashes cannot leave more than one behind.
        private: Whether only its owner may read it, whatever an existing file allowed.

    Raises:
        OSError: the disk refused.
    """
    name = f"{path.name}.new" if sole_writer else f".{path.name}.{os.urandom(8).hex()}"
    temporary = path.with_name(name)
    try:
        mode = 0o600 if private else stat.S_IMODE(path.stat().st_mode) & _MODE
    except FileNotFoundError:
        mode = None
    if sole_writer:
        temporary.unlink(missing_ok=True)  # left by a crash, or a link to somebody else's file
    _write(temporary, content, mode or _MODE, exact=mode is not None)
    try:
        temporary.replace(path)
    except BaseException:
        _discard(temporary)
        raise
    sync_directory(path.parent)


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Locks out other threads and processes that read and then replace a file of this folder.

    The lock is on the folder, because every replacement creates a new file. It is released when the
    process ends, however it ends.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def sync_directory(path: Path) -> None:
    """Makes the names in a directory durable; the fsync of a new file does not cover its name.

    Raises:
        OSError: the disk refused.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _write(path: Path, content: bytes, mode: int, *, exact: bool = False) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if exact:
                os.fchmod(descriptor, mode)  # whatever the umask is
            file.write(content)
            file.flush()
            os.fsync(descriptor)
    except BaseException:
        _discard(path)
        raise


def _discard(path: Path) -> None:
    # The caller must see the error of the write, not that of the clean-up.
    with suppress(OSError):
        path.unlink()
