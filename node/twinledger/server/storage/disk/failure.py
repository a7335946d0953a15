"""The errors of storage: a disk that fails, and data that is damaged.

StorageFailure means that the disk is full or broken. OutOfFiles is no fault of the disk: the
process may open no more files. Then nothing was read or written, and the call may be repeated.
DataDamaged means that data does not read back as it was written.

A failed write or sync is never retried; the node stops. The kernel may have dropped the pages and
marked them clean, so that a second fsync succeeds over lost data (Rebello et al., ATC 2020).
"""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError


@dataclass(frozen=True, slots=True)
class Remedy:
    """The remedy for damaged data: the advice to the operator, and whether it takes a new node."""

    advice: str
    needs_replacement: bool = False


REPLACE_NODE: Final = Remedy(
    "This node must not vote again with this folder: it could contradict what it has acknowledged. "
    "Keep the folder for inspection and let the node join anew with a new id and an empty folder "
    "(docs/operations/replace.md).",
    needs_replacement=True,
)
REBUILD_CHAIN: Final = Remedy(
    "Nothing is lost: move the folder 'chain' out of the data folder and start the node again; "
    "it rebuilds the chain from its log."
)

_FULL: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
_NO_MORE_FILES: Final = frozenset({errno.EMFILE, errno.ENFILE})


class FailureExit(IntEnum):
    """The process's exit code (sysexits.h)."""

    BROKEN = 74
    """EX_IOERR: the disk itself needs attention."""
    FULL = 75
    """EX_TEMPFAIL: the node works again once there is space, or files can be opened."""


class StorageFailure(Exception):  # noqa: N818 - not an error of the caller's
    """A read or write failed. The node must stop."""

    def __init__(self, sentence: str, *, full: bool) -> None:
        """`full` means that there is no space left; otherwise the disk itself failed."""
        super().__init__(sentence)
        self.sentence = sentence
        self.full = full

    @property
    def code(self) -> str:
        """The stable code, as last_exit.json records it."""
        return "DISK_FULL" if self.full else "DISK_FAILED"

    @property
    def next_step(self) -> str:
        """The advice to the operator."""
        if self.full:
            return "Make room on the disk that holds the data folder, then start the node again."
        return "Check the disk (dmesg, smartctl) before starting the node again."

    @property
    def exit_code(self) -> FailureExit:
        """The process's exit code."""
        return FailureExit.FULL if self.full else FailureExit.BROKEN


class FileLimitReached(StorageFailure):
    """The process or the machine has reached its limit of open files.

    Unless it is an OutOfFiles, a store accepts no more writes until it is opened again.
    """

    def __init__(self, sentence: str) -> None:
        super().__init__(sentence, full=False)

    @property
    def code(self) -> str:
        """The stable code, as last_exit.json records it."""
        return "OUT_OF_FILES"

    @property
    def next_step(self) -> str:
        """The advice to the operator."""
        return (
            "Raise the limit of open files (LimitNOFILE, ulimit -n), then start the node again. "
            "Nothing is wrong with the disk."
        )

    @property
    def exit_code(self) -> FailureExit:
        """The process's exit code."""
        return FailureExit.FULL


class OutOfFiles(FileLimitReached):
    """A file could not be opened. Nothing was written, and the call may be repeated."""


def os_failure(action: str, error: OSError) -> StorageFailure:
    """Returns the failure for an error of the operating system; `action` completes 'could not'."""
    if error.errno in _NO_MORE_FILES:
        return OutOfFiles(f"Could not {action}: {error}.")
    return StorageFailure(f"Could not {action}: {error}.", full=error.errno in _FULL)


@contextmanager
def as_storage_failure(action: str) -> Iterator[None]:
    """Turns an OSError into a StorageFailure; `action` completes 'could not'."""
    try:
        yield
    except OSError as error:
        raise os_failure(action, error) from error


class DataDamaged(LedgerError):  # noqa: N818 - named as its code is
    """DATA_DAMAGED with its own next step: a damaged chain is rebuilt, a damaged log is not."""

    def __init__(self, detail: str, remedy: Remedy) -> None:
        """`detail` names the damage."""
        super().__init__(Code.DATA_DAMAGED, detail, next_step=remedy.advice)
        self.remedy = remedy


def damaged(detail: str, remedy: Remedy = REPLACE_NODE) -> DataDamaged:
    """Returns the error that stops the node; `detail` is a sentence without its full stop."""
    return DataDamaged(detail, remedy)
