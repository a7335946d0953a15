"""The files of the content store: their names, their labels, and how a key is destroyed.

    KEYS/CHAIN/xx/PATH/ITEM.key        label, key
    CONTENT/CHAIN/xx/PATH/ITEM.part    label, encrypted header, the first encrypted chunks
    CONTENT/CHAIN/xx/PATH/ITEM.item    the same, once it is complete and synced
    CONTENT/CHAIN/xx/PATH/ITEM.staged  the staging, if it came before its transaction
    KEYS/CHAIN/.saved/HASH             empty; a backup has the item, and it was not destroyed

PATH is a hash of twin and path, xx its beginning, and ITEM a hash of the reference. Both folders
label an item, so that an erasure finds what is left of it when the other folder was lost.
"""

import errno
import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import paths, platform
from twinledger.system.files.durable import sync_directory
from twinledger.v1 import content_pb2

LENGTH_BYTES: Final = 4
_CHECKSUM_BYTES: Final = 16
_ROOM_BYTES: Final = 8
_MAX_RECORD_BYTES: Final = 64 << 10
_CODES: Final[dict[int | None, Code]] = {
    errno.ENOSPC: Code.CONTENT_DISK_FULL,
    errno.EDQUOT: Code.CONTENT_DISK_FULL,
    errno.EFBIG: Code.CONTENT_DISK_FULL,
    errno.EIO: Code.CONTENT_DAMAGED,
}


@contextmanager
def as_content_error(action: str) -> Iterator[None]:
    """Turns an OSError into a LedgerError. Its detail names no file, since callers may see it."""
    try:
        yield
    except OSError as error:
        code = _CODES.get(error.errno, Code.CONTENT_UNAVAILABLE)
        raise LedgerError(code, f"the node cannot {action}: {error.strerror}") from error


def hashed_name(*parts: str) -> str:
    """Returns a file name for any texts without a zero byte."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:40]


def seal_record(body: bytes) -> bytes:
    """Returns bytes with their length before and a checksum after them."""
    checksum = hashlib.sha256(body).digest()[:_CHECKSUM_BYTES]
    return len(body).to_bytes(LENGTH_BYTES) + body + checksum


def read_record(path: Path, most: int = _MAX_RECORD_BYTES) -> bytes | None:
    """Returns the record with which a file begins; None if it is absent or damaged."""
    try:
        with path.open("rb") as file:
            length = file.read(LENGTH_BYTES)
            size = min(int.from_bytes(length), most)
            rest = file.read(size + _CHECKSUM_BYTES)
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.EIO):
            return None
        raise
    return rest[:size] if seal_record(rest[:size]) == length + rest else None


@dataclass(frozen=True, slots=True)
class Label:
    """The unencrypted beginning of an item's files: which item it is, and its share of a quota."""

    reference: Reference
    room_bytes: int

    def encode(self) -> bytes:
        """Returns the label as a sealed record."""
        reference = self.reference.to_message().SerializeToString()
        return seal_record(self.room_bytes.to_bytes(_ROOM_BYTES) + reference)


@dataclass(frozen=True, slots=True)
class ItemFiles:
    """The names of one item's files, which need not exist."""

    folder: Path
    keys_folder: Path
    name: str

    @staticmethod
    def name_of(reference: Reference) -> str:
        """Returns the name that the files of an item share."""
        return hashed_name(
            reference.twin_id, reference.path, reference.author, reference.commitment.hex()
        )

    @property
    def key(self) -> Path:
        """The file of the key."""
        return self.keys_folder / f"{self.name}.key"

    @property
    def partial(self) -> Path:
        """The file of the bytes while chunks are lacking."""
        return self.folder / f"{self.name}.part"

    @property
    def complete(self) -> Path:
        """The file of the bytes once all are on the disk."""
        return self.folder / f"{self.name}.item"

    @property
    def staged(self) -> Path:
        """The file of the staging."""
        return self.folder / f"{self.name}.staged"

    @property
    def finished(self) -> bool:
        """Whether all bytes and the key are there."""
        return paths.exists(self.complete) and paths.exists(self.key)

    def read_label(self) -> Label | None:
        """Returns the label from the first file that has it intact."""
        for path in (self.key, self.complete, self.partial):
            if body := read_record(path):
                message = content_pb2.ContentReference.FromString(body[_ROOM_BYTES:])
                label = Label(Reference.from_message(message), int.from_bytes(body[:_ROOM_BYTES]))
                if self.name_of(label.reference) == self.name:
                    return label
        return None

    def destroy(self) -> None:
        """Overwrites the key, then removes all files, durably.

        The staging goes last: what a crash leaves of staged content must still expire.
        """
        with suppress(FileNotFoundError), self.key.open("r+b") as file:
            file.write(bytes(os.fstat(file.fileno()).st_size))
            file.flush()
            platform.sync(file.fileno())
        _remove(self.keys_folder, self.key)
        unfinished = self.folder / f"{self.staged.name}.new"
        _remove(self.folder, self.complete, self.partial, unfinished, self.staged)
        drop_saved_mark(self.key)


def saved_mark(key: Path) -> Path:
    """Returns the file by which a backup tells a lost item from a destroyed one."""
    top = key.parent.parent.parent
    return (top.parent if top.name == "segments" else top) / ".saved" / hashed_name(*key.parts[-3:])


def drop_saved_mark(key: Path) -> None:
    """Durably tells the backups that an item is gone on purpose."""
    with suppress(FileNotFoundError, NotADirectoryError):
        (mark := saved_mark(key)).unlink()
        sync_directory(mark.parent)


def make_folder(folder: Path) -> None:
    """Creates a folder and its missing parents durably, for this user alone."""
    if not paths.is_dir(folder):
        make_folder(folder.parent)
        folder.mkdir(mode=0o700, exist_ok=True)
        sync_directory(folder.parent)


def names_in(*folders: Path) -> list[str]:
    """Returns the sorted names, without endings, in any of `folders`, which need not exist."""
    return sorted({name.partition(".")[0] for folder in folders for name in _entries(folder)})


def items_in(folder: Path, keys_folder: Path) -> Iterator[ItemFiles]:
    """Yields each item with a file in the folders of a path, without holding all their names."""
    for name in _entries(keys_folder):
        yield ItemFiles(folder, keys_folder, name.partition(".")[0])
    for name in _entries(folder):
        files = ItemFiles(folder, keys_folder, name.partition(".")[0])
        in_order = (files.key, files.complete, files.partial, files.staged)
        if next((path.name for path in in_order if paths.exists(path)), name) == name:
            yield files


def _entries(folder: Path) -> Iterator[str]:
    with suppress(FileNotFoundError, NotADirectoryError), os.scandir(folder) as entries:
        yield from (entry.name for entry in entries if not entry.name.startswith("."))


def _remove(folder: Path, *files: Path) -> None:
    """Removes files durably, and their folder if that leaves it empty."""
    if not paths.is_dir(folder):
        return
    for path in files:
        path.unlink(missing_ok=True)
    sync_directory(folder)
    with suppress(OSError):
        folder.rmdir()
