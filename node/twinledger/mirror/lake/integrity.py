"""Compares files with their hashes before DuckDB reads them: damaged Parquet often still parses."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.lake.manifest import File

_REMEMBERED_MAX: Final = 200_000
_SUSPECT_FILE: Final = "suspect"


class Integrity:
    """Hashes a file once, and again whenever it was written to. Any thread may use it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._intact: set[int] = set()

    def is_intact(self, file: File) -> bool:
        """Returns whether a file is as the lake wrote it."""
        try:
            status = (self._folder / file.name).stat()
        except FileNotFoundError:
            return False
        stamp = hash((file.sha256, status.st_ino, status.st_size, status.st_ctime_ns))
        if stamp not in self._intact:
            if not file.is_intact(self._folder):
                return False
            if len(self._intact) >= _REMEMBERED_MAX:
                self._intact.clear()
            self._intact.add(stamp)
        return True

    def require(self, file: File) -> None:
        """Raises DATABASE_DAMAGED for a changed file, and leaves its id for the writer."""
        if not self.is_intact(file):
            with suppress(OSError):
                (self._folder / _SUSPECT_FILE).write_text(str(file.id))
            remedy = "Ask again soon. A running mirror takes that day from its node again."
            detail = f"the lake's {file.name} is not as it was written"
            raise LedgerError(Code.DATABASE_DAMAGED, detail, next_step=remedy)

    def take_suspect(self) -> int | None:
        """Returns, once, the id of the last file that a query has found changed."""
        path = self._folder / _SUSPECT_FILE
        with suppress(OSError, ValueError):
            file_id = int(path.read_text())
            path.unlink()
            return file_id
        return None
