"""The objects of a lake, by their paths below its location. A folder is one kind of store."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Final, Protocol

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import durable, paths, platform
from twinledger.system.files.extras import needing_extra

MARKER_FOLDER: Final = "owner"
MARKER: Final = f"{MARKER_FOLDER}/twinledger.json"
_BUCKET: Final = re.compile(r"s3://[a-z0-9][a-z0-9._-]{1,62}(/[\w=-][\w.=-]*)*", re.ASCII)
_LOCATION_LENGTH_MAX: Final = 800


class Store(Protocol):
    """Any thread may use it. Each method may raise LAKE_UNAVAILABLE.

    Attributes:
        url: The location as Iceberg's files spell it.
    """

    url: str

    def get(self, name: str, start: int, end: int) -> bytes | None:
        """Returns those bytes of a range that an object has; None if there is no such object."""

    def put(self, name: str, content: bytes) -> None:
        """Stores an object durably, whole or not at all."""

    def sizes(self, folder: str) -> dict[str, int]:
        """Returns the size of every object in a folder, at any depth."""

    def delete(self, folder: str, is_unwanted: Callable[[str], bool]) -> None:
        """Deletes the unwanted objects of a folder, and every earlier version of any."""

    def keeps_versions(self) -> bool:
        """Returns whether it keeps what is deleted or overwritten in the usual manner."""


def parse_location(text: str) -> str:
    """Returns the one spelling of what an operator has typed.

    Raises:
        LedgerError: CONFIG_INVALID. It does not repeat the text, which may hold a secret.
    """
    text = text.strip()
    if re.match(r"(?i)s3a?://", text):
        location = "s3://" + text.partition("://")[2].rstrip("/")
        is_valid = bool(_BUCKET.fullmatch(location))
    else:
        path = re.sub("^file://(?=/)", "", text)
        path = os.path.expanduser(path)  # noqa: PTH111 - it never raises
        if re.match("[\"'\u2018-\u201e$~\\\\]", path):
            detail = f"--lake begins with {path[0]}; give the whole path, without quotes"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        location = os.path.abspath(path)  # noqa: PTH100 - it never raises
        # Readers take a file's address for a URL, and disagree on these characters.
        is_valid = bool(path) and location.isprintable() and not re.search(r"[:?#%;]", location)
    if not is_valid or len(location) > _LOCATION_LENGTH_MAX:
        raise LedgerError(
            Code.CONFIG_INVALID,
            "--lake is s3://BUCKET/PREFIX, or a folder whose path has none of : ? # % ;",
            next_step="Give an S3 server in AWS_ENDPOINT_URL, and its keys in AWS_ACCESS_KEY_ID"
            " and AWS_SECRET_ACCESS_KEY.",
        )
    return location


@lru_cache(4)
def open_store(location: str, timeout_seconds: float = 20.0) -> Store:
    """Returns the store at a location, without reaching it yet."""
    if not location.startswith("s3://"):
        return Folder(Path(location))
    with needing_extra("lake"):
        from twinledger.mirror.iceberg.s3 import Bucket  # noqa: PLC0415 - slow to import

    return Bucket(location, timeout_seconds)


class Folder:
    """A `Store` on a disk. Only its owner and its group can enter the tables."""

    def __init__(self, path: Path) -> None:
        self.url = f"file://{path}"
        self._path = path

    def get(self, name: str, start: int, end: int) -> bytes | None:
        """See `Store`."""
        with self._errors(), suppress(FileNotFoundError), (self._path / name).open("rb") as file:
            file.seek(start)
            return file.read(end - start)
        return None

    def put(self, name: str, content: bytes) -> None:
        """See `Store`."""
        path = self._path / name
        with self._errors():
            if name == MARKER:  # a table must not begin anew on an unmounted disk
                self._path.mkdir(mode=0o700, parents=True, exist_ok=True)
                platform.sync_directory(self._path.parent)
            for folder in (self._path / parent for parent in reversed(Path(name).parents[:-1])):
                if not paths.exists(folder):
                    folder.mkdir(mode=0o750)
                    platform.sync_directory(folder.parent)
            durable.replace(path, content, sole_writer=True)

    def sizes(self, folder: str) -> dict[str, int]:
        """See `Store`."""
        sizes: dict[str, int] = {}
        with self._errors(), suppress(FileNotFoundError), os.scandir(self._path / folder) as listed:
            for entry in listed:
                if entry.is_symlink():
                    detail = f"{entry.path} is a link, behind which nothing could be erased"
                    raise LedgerError(Code.LAKE_UNAVAILABLE, detail)
                if paths.is_dir(Path(entry)):
                    sizes |= self.sizes(f"{folder}/{entry.name}")
                else:
                    with suppress(FileNotFoundError):
                        sizes[f"{folder}/{entry.name}"] = entry.stat().st_size
        return sizes

    def delete(self, folder: str, is_unwanted: Callable[[str], bool]) -> None:
        """See `Store`."""
        paths = [self._path / name for name in self.sizes(folder) if is_unwanted(name)]
        with self._errors():
            for path in paths:
                path.unlink(missing_ok=True)
            for parent in {path.parent for path in paths}:
                platform.sync_directory(parent)
                if not any(parent.iterdir()):
                    parent.rmdir()

    def keeps_versions(self) -> bool:
        """See `Store`."""
        return False

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise LedgerError(Code.LAKE_UNAVAILABLE, f"{self._path}: {error.strerror}") from None
