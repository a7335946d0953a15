"""Reads and writes files that a user names. A failure is a LedgerError that names the file."""

import os
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path, PureWindowsPath
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import durable
from twinledger.system.files.paths import is_file

_TOOL_FOLDERS: Final = frozenset({"node_modules", "site-packages", "__pycache__", "__MACOSX"})
_SEARCHED_ENTRIES_MAX: Final = 20_000
_SEARCHED_FILES_MAX: Final = 2_000
_START_BYTES: Final = 4096
_RULE_BYTES_MAX: Final = 1 << 20
_KEY_FIELD: Final = re.compile(rb'"(private_key|sealed_key)":\s*"[0-9a-f]{64}')


@contextmanager
def errors_naming(path: Path, code: Code = Code.CONFIG_INVALID) -> Iterator[None]:
    """Turns an OSError into a LedgerError with this code that names the path."""
    try:
        yield
    except OSError as error:
        raise LedgerError(code, f"{path}: {error.strerror}") from error


def is_model_file(relative_name: str) -> bool:
    """Returns whether a file in a folder or package may hold DTDL, judged by its path there.

    Hidden files and folders, such as ``.git`` and ``.vscode``, and those of tools do not.
    """
    *folders, name = PureWindowsPath(relative_name).parts or [""]  # it knows both kinds of slash
    is_json = name.lower().endswith((".json", ".jsonld"))
    return is_json and not any(map(is_of_a_tool, [*folders, name]))


def is_of_a_tool(name: str) -> bool:
    """Returns whether a file or folder is hidden, or one that a tool keeps for itself."""
    return (name.startswith(".") and name != "..") or name in _TOOL_FOLDERS


def read_model_files(
    paths: Iterable[Path], bytes_max: int, is_model: Callable[[bytes], bool]
) -> tuple[dict[str, bytes], list[str]]:
    """Reads these files, and the model files below these folders.

    Of a file with more than `bytes_max` it reads one byte more, so that the caller can refuse it.
    Identical copies count once.

    Returns:
        The contents by name, and the names of the folders' files that `is_model` rejected.

    Raises:
        LedgerError: BAD_REQUEST if a file cannot be read, or a folder has no model.
    """
    contents: dict[str, tuple[str, bytes]] = {}
    others: dict[str, str] = {}
    for path in paths:
        is_folder = os.path.isdir(path)  # noqa: PTH112 - `Path.is_dir` raises for a long name
        has_model = False
        for file in _model_files(path) if is_folder else [path]:
            with errors_naming(file, Code.BAD_REQUEST), file.open("rb") as stream:
                content = stream.read(bytes_max + 1)
            if is_folder and not is_model(content):
                others[os.path.realpath(file)] = str(file)
            else:
                contents[os.path.realpath(file)], has_model = (str(file), content), True
        if not has_model:
            hidden = next(hidden_model_files([path], is_model), None)
            hint = f"; hidden files and tools' folders are skipped: {hidden}" if hidden else ""
            raise LedgerError(Code.BAD_REQUEST, f"{path} has no .json files with DTDL{hint}")
    names: dict[bytes, str] = {}
    for name, content in contents.values():
        names.setdefault(content, name)
    skipped = [name for key, name in others.items() if key not in contents]
    return {name: content for content, name in names.items()}, skipped


def hidden_model_files(paths: Iterable[Path], is_model: Callable[[bytes], bool]) -> Iterator[Path]:
    """Yields the models below folders that are skipped for being hidden or a tool's.

    A tool's folder can be huge, so only its upper levels and the starts of files are searched.
    """
    for top in paths:
        files = (
            entry for entry in _upper_entries(top) if entry.suffix.lower() in (".json", ".jsonld")
        )
        hidden = (
            candidate for candidate in files if not is_model_file(str(candidate.relative_to(top)))
        )
        for file in islice(hidden, _SEARCHED_FILES_MAX):
            start = start_of(file)
            if b"dtmi:" in start and is_model(start):
                yield file


def _upper_entries(top: Path) -> Iterator[Path]:
    """Yields a bounded number of the files below a folder, level by level."""
    folders = deque([top])
    left = _SEARCHED_ENTRIES_MAX
    while folders and left:
        with suppress(OSError), os.scandir(folders.popleft()) as listing:
            entries = sorted(islice(listing, left), key=lambda listed: listed.name)
            left -= len(entries)
            for entry in entries:
                if not entry.is_dir(follow_symlinks=False):
                    yield Path(entry)
                elif entry.name != ".git":
                    folders.append(Path(entry))


def _model_files(top: Path) -> list[Path]:
    files = []
    for folder, below, names in os.walk(top):
        below[:] = [name for name in below if not is_of_a_tool(name)]
        files += [Path(folder, name) for name in names if is_model_file(name)]
    return sorted(filter(_may_be_a_file, files))


def _may_be_a_file(path: Path) -> bool:
    try:
        return is_file(path)
    except OSError:
        return True  # reading it names the error


def read_file(path: Path, code: Code) -> bytes:
    """Returns the file's bytes, or raises `code` if it cannot be read."""
    with errors_naming(path, code):
        return path.read_bytes()


def start_of(path: Path) -> bytes:
    """Returns the first bytes of a regular file; nothing if there is none, or it is unreadable."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as stream:
                return stream.read(_START_BYTES)
    return b""


def write_new_file(path: Path, content: bytes, *, private: bool = False) -> None:
    """Creates a file, or raises CONFIG_INVALID if it exists or cannot be written."""
    with errors_naming(path):
        if private:
            durable.create(path, content, 0o600)
        else:
            durable.create(path, content)


def replace_file(path: Path, content: bytes) -> None:
    """Replaces a file atomically, or raises CONFIG_INVALID if it is a key or cannot be written."""
    if _KEY_FIELD.search(start_of(path)):
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is a key, and keys are never overwritten")
    with errors_naming(path):
        durable.replace(path, content)


def read_rule_file(path: Path) -> str:
    """Returns the text of a rule's file, or raises BAD_REQUEST."""
    with errors_naming(path, Code.BAD_REQUEST), path.open("rb") as stream:
        raw = stream.read(_RULE_BYTES_MAX + 1)
    if len(raw) > _RULE_BYTES_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"{path} is too large for a rule")
    try:
        return raw.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise LedgerError(Code.BAD_REQUEST, f"{path} is not text in UTF-8") from None
