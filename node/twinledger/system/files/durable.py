"""Creates and replaces files. When a call returns, the content and the name are on the disk."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from twinledger.system.files import platform
from twinledger.system.files.platform import locked, sync_directory

__all__ = ["create", "destroy", "locked", "replace", "sync_directory"]

_MODE = 0o644
"""Only the owner may write: profiles and head files decide whom a client trusts."""
_ZEROS_BYTES = 1 << 20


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
    _write(temporary, content, mode or _MODE, replaces=None if mode is None else path)
    try:
        platform.rename(temporary, path)
    except BaseException:
        _discard(temporary)
        raise
    sync_directory(path.parent)


def destroy(path: Path) -> None:
    """Overwrites a file with zeros and removes it, if it exists."""
    with suppress(FileNotFoundError), path.open("r+b") as file:
        for left in range(os.fstat(file.fileno()).st_size, 0, -_ZEROS_BYTES):
            file.write(bytes(min(left, _ZEROS_BYTES)))
        file.flush()
        platform.sync_data(file.fileno())
    path.unlink(missing_ok=True)


def _write(path: Path, content: bytes, mode: int, *, replaces: Path | None = None) -> None:
    # Closed to others until it has the group and the access list of the file that it replaces.
    is_closed = replaces and not platform.is_windows()
    descriptor = platform.create(path, mode & 0o700 if is_closed else mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if replaces:
                platform.set_permissions(descriptor, path, mode, replaces)  # whatever the umask is
            file.write(content)
            file.flush()
            platform.sync(descriptor)
    except BaseException:
        _discard(path)
        raise


def _discard(path: Path) -> None:
    # The caller must see the error of the write, not that of the clean-up.
    with suppress(OSError):
        path.unlink()
