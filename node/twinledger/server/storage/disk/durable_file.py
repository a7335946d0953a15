"""Small files that are durable when the call returns, directory entry included."""

from pathlib import Path

from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.system.files import durable


def write_durably(path: Path, content: bytes) -> None:
    """Replaces a file's content atomically: after a power cut it is the old or the new one.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    with as_storage_failure(f"write {path.name}"):
        durable.replace(path, content, sole_writer=True)


def share_file(path: Path, target: Path) -> None:
    """Hard-links a file that never changes, or copies it where linking is impossible.

    The name is durable once its directory is synced.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    try:
        target.hardlink_to(path)
    except OSError:  # another file system, or one without links
        with as_storage_failure(f"read {path.name}"):
            content = path.read_bytes()
        write_durably(target, content)
