"""Syncs what LevelDB does not: its previous write-ahead log, and the new log's directory entry.

When its write buffer is full, LevelDB closes its `*.log` without a sync and starts another, and a
synced write covers only the current one (db_impl.cc, MakeRoomForWrite). Until the buffer has become
a table, a power cut could keep later writes and lose earlier ones, and LevelDB would not notice.

LevelDB does not report the switch. But every write makes its log longer, so a write after which the
watched log has the same length went into a new one.
"""

import os
from contextlib import suppress
from pathlib import Path

from twinledger.system.files import paths, platform


class WriteAheadLogs:
    """The `*.log` files of one open LevelDB. Only for the thread that writes.

    Any method raises OSError. `after_write` opens no file, so it cannot run out of them.
    """

    def __init__(self, path: Path) -> None:
        """Syncs the names of the files that LevelDB made when it opened the store."""
        self._path = path
        self._log: int | None = None
        self._log_bytes = 0
        self._folder: int | None = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self.before_write()
        except BaseException:
            self.close()
            raise

    def before_write(self) -> None:
        """Watches the current log, if none is watched yet."""
        if self._log is not None:
            return
        # A compaction in another thread may start a log at any time. A log that is gone needs no
        # sync: LevelDB deletes it once its table is synced.
        logs = sorted(filter(_is_log, self._path.iterdir()), key=lambda path: int(path.stem))
        for path in logs[:-1]:
            with suppress(FileNotFoundError), path.open("rb") as file:
                platform.sync_data(file.fileno())
        self._sync_names()
        if logs:
            with suppress(FileNotFoundError):
                self._log = os.open(logs[-1], os.O_RDONLY)
                self._log_bytes = os.fstat(self._log).st_size

    def after_write(self) -> None:
        """Syncs the watched log and the folder, if the write went into a new log."""
        if self._log is not None:
            status = os.fstat(self._log)
            if status.st_size != self._log_bytes:
                self._log_bytes = status.st_size
                return
            if status.st_nlink:
                platform.sync_data(self._log)
        self._sync_names()
        self._close_log()

    def close(self) -> None:
        """Closes the files. Closing twice is harmless."""
        self._close_log()
        folder, self._folder = self._folder, None
        if folder is not None:
            os.close(folder)

    def _close_log(self) -> None:
        log, self._log = self._log, None
        if log is not None:
            os.close(log)

    def _sync_names(self) -> None:
        if self._folder is not None:
            platform.sync(self._folder)


def _is_log(path: Path) -> bool:
    return path.suffix == ".log" and path.stem.isdecimal() and paths.is_file(path)
