"""Small files that are on the disk when the call returns, directory entry included."""

from pathlib import Path

from twinledger.files import durable
from twinledger.storage.disk.failure import os_failure


def write_durably(path: Path, content: bytes) -> None:
    """Replace the file's content as one step: after a power cut it is the old or the new one.

    Raises:
        StorageFailure: the disk refused.
    """
    try:
        durable.replace(path, content, sole_writer=True)
    except OSError as error:
        raise os_failure(f"write {path.name}", error) from error


def share_file(path: Path, target: Path) -> None:
    """Give a file that never changes a second name, which takes no room; a copy where none can be.

    The name is durable once its directory is synced.

    Raises:
        StorageFailure: the disk refused.
    """
    try:
        target.hardlink_to(path)
    except OSError:  # another file system, or one without links
        try:
            content = path.read_bytes()
        except OSError as error:
            raise os_failure(f"read {path.name}", error) from error
        write_durably(target, content)
