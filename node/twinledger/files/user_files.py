"""Reads and writes files that a user names. A failure is a LedgerError that names the file."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from twinledger.files import durable
from twinledger.ledger.errors import Code, LedgerError


@contextmanager
def errors_naming(path: Path, code: Code = Code.CONFIG_INVALID) -> Iterator[None]:
    """Turns an OSError into a LedgerError with this code that names the path."""
    try:
        yield
    except OSError as error:
        raise LedgerError(code, f"{path}: {error.strerror}") from error


def read_file(path: Path, code: Code) -> bytes:
    """Returns the file's bytes, or raises `code` if it cannot be read."""
    with errors_naming(path, code):
        return path.read_bytes()


def write_new_file(path: Path, content: bytes) -> None:
    """Creates a file, or raises CONFIG_INVALID if it exists or cannot be written."""
    with errors_naming(path):
        durable.create(path, content)


def replace_file(path: Path, content: bytes) -> None:
    """Replaces a file atomically, or raises CONFIG_INVALID if it cannot be written."""
    with errors_naming(path):
        durable.replace(path, content)
