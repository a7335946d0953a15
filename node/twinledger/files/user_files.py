"""Reads and writes files that a user names. A failure is a LedgerError that names the file."""

import os
from collections.abc import Iterable, Iterator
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


def read_json_files(paths: Iterable[Path], bytes_max: int) -> dict[str, bytes]:
    """Returns the content of these files, and of the JSON files below these folders, by name.

    Of a file with more than `bytes_max` it reads one byte more, so that the caller can refuse it.

    Raises:
        LedgerError: BAD_REQUEST if a file cannot be read, or a folder has none.
    """
    files = {os.path.realpath(file): file for path in paths for file in _json_files(path)}
    contents = {}
    for file in files.values():
        with errors_naming(file, Code.BAD_REQUEST), file.open("rb") as stream:
            contents[str(file)] = stream.read(bytes_max + 1)
    return contents


def _json_files(path: Path) -> list[Path]:
    if not os.path.isdir(path):  # noqa: PTH112 - `Path.is_dir` raises for a name that is too long
        return [path]
    if files := sorted(each for each in path.rglob("*.json") if each.is_file()):
        return files
    raise LedgerError(Code.BAD_REQUEST, f"{path} has no .json files")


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
