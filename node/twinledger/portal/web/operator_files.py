"""Reads the operator's settings and secrets, and refuses those that are open to other users."""

import grp
import logging
import os
import pwd
import stat
from collections.abc import Callable
from pathlib import Path

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.platform import is_mounted_secret
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import errors_naming

logger = logging.getLogger(__name__)


def settings_text(path: Path) -> str:
    """Returns a file that others may read but not change, or raises CONFIG_INVALID."""
    with errors_naming(path):
        status, raw = _read(path)
    is_for_group = status.st_mode & stat.S_IWGRP and not _has_private_group(status)
    if status.st_mode & stat.S_IWOTH or is_for_group:
        raise _open_to_others(path, status)
    return _text(path, raw)


def secret_text(file: Path | None, variable: str | None) -> str:
    """Returns the secret in a file, or else in a variable; it may be empty.

    Raises:
        LedgerError: CONFIG_INVALID.
    """
    if file is None:
        return os.environ.get(variable or "", "").strip()
    with errors_naming(file):
        status, raw = _read(file)
    _require_private(file, status)
    return _text(file, raw).strip()


def private_bytes(path: Path) -> bytes | None:
    """Returns a file that only its owner may use, or None if there is none.

    Raises:
        LedgerError: CONFIG_INVALID.
    """
    with errors_naming(path):
        try:
            status, raw = _read(path)
        except FileNotFoundError:
            return None
    _require_private(path, status)
    return raw


def _require_private(path: Path, status: os.stat_result) -> None:
    """Raises CONFIG_INVALID if other users may use a file, unless it is a mounted Secret."""
    if status.st_mode & 0o077 and not is_mounted_secret(status):
        raise _open_to_others(path, status)


class CurrentFile[Content]:
    """A file of a running mirror. It is read each time, so a change counts at once."""

    def __init__(self, path: Path | None, read: Callable[[Path], Content], outcome: str) -> None:
        """`outcome` says in the log what follows while `read` refuses the file."""
        self._path = path
        self._read = read
        self._outcome = outcome
        self._problem: str | None = None

    def get(self) -> Content | None:
        """Returns the file's content; None without a file, and while it cannot be used."""
        try:
            content = self._read(self._path) if self._path else None
        except LedgerError as error:
            if self._problem != error.summary:
                logger.error("%s: %s", self._outcome, error.summary)  # noqa: TRY400 - no fault
            self._problem = error.summary
            return None
        self._problem = None
        return content


def _read(path: Path) -> tuple[os.stat_result, bytes]:
    with path.open("rb") as file:
        return os.fstat(file.fileno()), file.read()


def _text(path: Path, raw: bytes) -> str:
    try:
        return plain_text(raw).decode()
    except UnicodeDecodeError:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is not UTF-8") from None


def _has_private_group(status: os.stat_result) -> bool:
    """Returns whether a file's group is only its owner. Ubuntu makes such files with mode 0664."""
    try:
        group = grp.getgrgid(status.st_gid)
        owner = pwd.getpwuid(status.st_uid).pw_name
    except KeyError:
        return False
    return {group.gr_name, *group.gr_mem} == {owner}


def _open_to_others(path: Path, status: os.stat_result) -> LedgerError:
    mode = stat.S_IMODE(status.st_mode)
    detail = f"{path} has the mode {mode:04o} and is open to other users; run chmod 600 on it"
    return LedgerError(Code.CONFIG_INVALID, detail)
