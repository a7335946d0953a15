"""Finds blocks that a power cut took from the middle of the chain, and discards such a chain.

LevelDB opens without an error if its older write-ahead log lost its end and the newer one did not.
`disk/write_ahead.py` leaves only the duration of one sync for that. Each block is one write and has
one header, so a lost write is a missing header. Later blocks have overwritten part of what it
wrote, so the block cannot be executed again by itself: the whole chain must be rebuilt.
"""

import os
import shutil
from pathlib import Path
from typing import Final

from twinledger.server.storage.chain.records import header_key
from twinledger.server.storage.disk.database import View, folder_exists
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, as_storage_failure, damaged
from twinledger.system.files.durable import sync_directory

CHECKED_HEIGHTS: Final = 65_536
"""More blocks than one write buffer of the chain holds, since each takes over 256 bytes of it."""


def first_missing_height(chain: View, applied: int) -> int | None:
    """Returns the first of the recent heights below `applied` that has no header, if any."""
    expected = max(0, applied - CHECKED_HEIGHTS)
    for key, _ in chain.scan(header_key(expected), header_key(applied)):
        if key != header_key(expected):
            break
        expected += 1
    return expected if expected < applied else None


def discard(path: Path) -> None:
    """Deletes a closed chain, so that a crash leaves all of it or no chain.

    Raises:
        LedgerError: DATA_DAMAGED if it is a link or a mount point, which is the operator's.
        StorageFailure: the disk failed.
    """
    if path.is_symlink() or os.path.ismount(path):
        raise damaged("The chain must be rebuilt, but is a link or a mount point", REBUILD_CHAIN)
    finish_discarding(path)
    with as_storage_failure("discard the chain"):
        path.rename(_discarded(path))
        sync_directory(path.parent)
    finish_discarding(path)


def finish_discarding(path: Path) -> None:
    """Deletes what is left of a discarded chain.

    Raises:
        StorageFailure: the disk failed.
    """
    if folder_exists(_discarded(path)):
        with as_storage_failure("delete the discarded chain"):
            shutil.rmtree(_discarded(path))


def _discarded(path: Path) -> Path:
    return path.with_name(f"{path.name}.old")
