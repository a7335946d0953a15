"""Checksums for the parts of a file: each row group, and the footer.

Damaged Parquet often still parses. DuckDB ignores the checksums of pages and codecs, and Parquet
has none for its footer. So every reader checks the parts that it uses, before and after it does.
"""

import errno
import struct
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.lake.manifest import File

_PART: Final = struct.Struct(">QQQI")
"""Its end in the file, its least and greatest slot, and its CRC-32."""
_SUSPECT_FILE: Final = "suspect"


def checksums(path: Path, groups: Iterable[tuple[int, int, int]]) -> bytes:
    """Returns those of a new file, given the end and the outer slots of each row group."""
    with path.open("rb") as file:
        return b"".join(
            _PART.pack(end, first, last, zlib.crc32(file.read(end - file.tell())))
            for end, first, last in (*groups, (path.stat().st_size, 0, INT_MAX))
        )


def is_intact(folder: Path, file: File, first_slot: int = 0, last_slot: int = INT_MAX) -> bool:
    """Returns whether those parts of a file are unchanged that a range of slots needs."""
    try:
        with (folder / file.name).open("rb", buffering=0) as source:
            start = 0
            for end, first, last, checksum in _PART.iter_unpack(file.checksums):
                if first <= last_slot and last >= first_slot:
                    source.seek(start)
                    if zlib.crc32(source.read(end - start)) != checksum:
                        return False
                start = end
            return not source.read(1)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EIO):
            raise
        return False


def require_intact(folder: Path, file: File, first_slot: int, last_slot: int) -> None:
    """Raises DATABASE_DAMAGED unless a query's file `is_intact`, and tells the writer."""
    if not is_intact(folder, file, first_slot, last_slot):
        with suppress(OSError):
            (folder / _SUSPECT_FILE).write_text(str(file.id))
        remedy = "Ask again soon. A running mirror takes that day from its node again."
        detail = f"the lake's {file.name} is not as it was written"
        raise LedgerError(Code.DATABASE_DAMAGED, detail, next_step=remedy)


def take_suspect(folder: Path) -> int | None:
    """Returns, once, the id of the last file that a query has found changed."""
    path = folder / _SUSPECT_FILE
    with suppress(OSError, ValueError):
        file_id = int(path.read_text())
        path.unlink()
        return file_id
    return None
