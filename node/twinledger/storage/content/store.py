"""All content that a node holds, and the statements of other holders that it keeps."""

import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.files import durable, paths
from twinledger.ledger.content.header import open_header
from twinledger.ledger.content.reference import Reference, Staged
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.content.files import (
    ItemFiles,
    Label,
    as_content_error,
    hashed_name,
    make_folder,
    names_in,
    read_record,
    seal_record,
)
from twinledger.storage.content.item import Item, create_item
from twinledger.storage.content.room import MARGIN_BYTES, QUOTA_BYTES, Margin, Quotas, room_for
from twinledger.storage.disk.room import MIN_FREE_BYTES, FreeBytes, free_bytes
from twinledger.v1 import content_pb2

__all__ = ["ContentStore", "Item", "Listing"]

_GROUPS: Final = tuple(f"{number:02x}" for number in range(256))


@dataclass(frozen=True, slots=True)
class Listing:
    """An item of which anything is on the disk.

    Attributes:
        reference: Which version it is.
        staged: Its staging; None if it was fetched as a version of the ledger, or settled.
        complete: Whether it was finished and has its key. Only reading it shows damage.
    """

    reference: Reference
    staged: Staged | None
    complete: bool


class ContentStore:
    """The content of one chain. Thread-safe; every call may block on the disk.

    Every method raises CONTENT_DISK_FULL, CONTENT_DAMAGED or CONTENT_UNAVAILABLE if the disk
    refuses. A change is durable when its call returns.
    """

    def __init__(
        self,
        chain_id: bytes,
        folder: Path,
        keys_folder: Path,
        *,
        quota_bytes: int = QUOTA_BYTES,
        quotas: Mapping[str, int] | None = None,
        min_free_bytes: int = MIN_FREE_BYTES + MARGIN_BYTES,
        free: FreeBytes = free_bytes,
    ) -> None:
        """Touches no file: the folders are made when the first item arrives.

        `quotas` replaces `quota_bytes` for some members. `free` measures the free space.
        """
        self._chain_id = chain_id
        # A node that is pointed at another chain's folders must not destroy what is in them.
        self._folder = folder / chain_id.hex()[:16]
        self._keys_folder = keys_folder / chain_id.hex()[:16]
        self._margin = Margin(min_free_bytes, free)
        self._quotas = Quotas(quota_bytes, quotas or {}, self._labels)
        self._locks = {group: threading.RLock() for group in _GROUPS}
        """One for all paths of a group. The lock of the quotas is taken after it, never before."""

    # Writing and reading.

    def begin(self, reference: Reference, raw_header: bytes, staged: Staged | None = None) -> Item:
        """Returns the item for a header: a new one, or the one that an earlier call left.

        An item whose key or header is damaged starts afresh. `staged` replaces an earlier staging,
        but never makes staged content of a version that is on the ledger.

        Raises:
            LedgerError: CONTENT_MISMATCH, BAD_CONTENT; CONTENT_QUOTA, CONTENT_DISK_FULL.
        """
        header = open_header(self._chain_id, reference, raw_header)
        files = self._files(reference)
        with self._lock(files), as_content_error("write content"):
            item = self._open_intact(reference)
            if item is None:
                self._destroy(files)
                label = Label(reference, room_for(header.size + len(raw_header)))
                self._create(files, label, raw_header, staged)
                return self.open(reference)
            item.drop_torn_chunks()
            if staged is not None and _read_staged(files) not in (None, staged):
                _write_staged(files, staged)
            return item

    def open(self, reference: Reference) -> Item:
        """Returns an item, partial or complete.

        Raises:
            LedgerError: CONTENT_NOT_FOUND; CONTENT_DAMAGED, after which `begin` starts afresh.
        """
        files = self._files(reference)
        with self._lock(files), as_content_error("read content"):
            label = files.read_label()
            if label is None:
                raise LedgerError(Code.CONTENT_NOT_FOUND, "the node does not have it")
            return Item(files, label, self._lock(files), self._margin)

    def settle(self, reference: Reference) -> None:
        """Forgets an item's staging, because its version is on the ledger."""
        files = self._files(reference)
        with self._lock(files), as_content_error("write content"), suppress(FileNotFoundError):
            files.staged.unlink()
            durable.sync_directory(files.folder)

    def destroy(self, reference: Reference, *, if_staged: Staged | None = None) -> bool:
        """Destroys an item's key and then its bytes; returns whether there was an item.

        With `if_staged` it spares an item that was staged anew or settled since it was listed.
        """
        files = self._files(reference)
        with self._lock(files), as_content_error("destroy content"):
            if if_staged is not None and _read_staged(files) != if_staged:
                return False
            return self._destroy(files)

    def _open_intact(self, reference: Reference) -> Item | None:
        try:
            return self.open(reference)
        except LedgerError as error:
            if error.code not in (Code.CONTENT_NOT_FOUND, Code.CONTENT_DAMAGED):
                raise
            return None

    def _create(
        self, files: ItemFiles, label: Label, raw_header: bytes, staged: Staged | None
    ) -> None:
        self._margin.require(self._folder, label.room_bytes)
        self._quotas.reserve(label)
        try:
            make_folder(files.folder)
            make_folder(files.keys_folder)
            if staged is not None:  # first, so that whatever a crash leaves will expire
                _write_staged(files, staged)
            create_item(files, label, raw_header)
        except OSError:
            self._quotas.release(label)
            files.destroy()
            raise

    def _destroy(self, files: ItemFiles) -> bool:
        label = files.read_label()
        if label is not None:
            with suppress(OSError):  # a folder that cannot be counted must not prevent an erasure
                self._quotas.usage()
        files.destroy()
        if label is not None:
            self._quotas.release(label)
        return label is not None

    # Listing.

    def find(self, reference: Reference) -> Listing | None:
        """Returns what is on the disk of one item, without decrypting anything."""
        files = self._files(reference)
        with self._lock(files), as_content_error("list content"):
            return _listing(files)

    def items(self, twin_id: str, path: str) -> list[Listing]:
        """Returns the items of a path. Destroys its files that belong to no item any more."""
        return self._listings(hashed_name(twin_id, path), tidy=True)

    def all_items(self, *, tidy: bool = True) -> Iterator[Listing]:
        """Yields all items, path by path. Without `tidy` it changes nothing."""
        with as_content_error("list content"):
            for path_name in self._path_names():
                yield from self._listings(path_name, tidy=tidy)

    def _listings(self, path_name: str, *, tidy: bool) -> list[Listing]:
        listings = []
        with self._locks[path_name[:2]], as_content_error("list content"):
            for files in self._files_of_path(path_name):
                if listing := _listing(files):
                    listings.append(listing)
                elif tidy:  # left by a crash or by damage; no erasure could find it
                    files.destroy()
        return listings

    def _labels(self) -> Iterator[Label]:
        for path_name in self._path_names():
            for files in self._files_of_path(path_name):
                if label := files.read_label():
                    yield label

    def _path_names(self) -> Iterator[str]:
        for group in names_in(self._folder, self._keys_folder):
            if group in self._locks:
                names = names_in(self._folder / group, self._keys_folder / group)
                yield from (name for name in names if name.startswith(group))

    def _files_of_path(self, path_name: str) -> list[ItemFiles]:
        folders = self._folders(path_name)
        return [ItemFiles(*folders, name) for name in names_in(*folders)]

    def _files(self, reference: Reference) -> ItemFiles:
        folders = self._folders(hashed_name(reference.twin_id, reference.path))
        return ItemFiles(*folders, ItemFiles.name_of(reference))

    def _folders(self, path_name: str) -> tuple[Path, Path]:
        below = f"{path_name[:2]}/{path_name}"
        return self._folder / below, self._keys_folder / below

    def _lock(self, files: ItemFiles) -> threading.RLock:
        return self._locks[files.folder.name[:2]]

    # Room.

    def usage(self) -> dict[str, int]:
        """Returns the bytes that count against each member's quota. The first call counts them."""
        with as_content_error("list content"):
            return self._quotas.usage()

    def quota_of(self, member: str) -> int:
        """Returns the most bytes that this node keeps for the authors of a member."""
        return self._quotas.of(member)

    @property
    def low(self) -> bool:
        """Whether the disk has too little free space for any more content."""
        with as_content_error("measure its disk"):
            return not self._margin.allows(self._folder, room_for(0))

    # Statements.

    def keep_statement(
        self, twin_id: str, path: str, member: str, body: bytes, signature: bytes
    ) -> None:
        """Keeps a holder's statement, which the caller has verified, instead of its last one."""
        folder = self._statements(twin_id, path)
        message = content_pb2.HolderStatement(body=body, signature=signature)
        record = seal_record(f"{member}\n".encode() + message.SerializeToString())
        with self._locks[folder.name[:2]], as_content_error("keep a statement"):
            make_folder(folder)
            durable.replace(folder / hashed_name(member), record, sole_writer=True)

    def kept_statements(self, twin_id: str, path: str) -> dict[str, tuple[bytes, bytes]]:
        """Returns body and signature of each member's kept statement, except damaged ones."""
        folder, statements = self._statements(twin_id, path), {}
        with as_content_error("read a statement"):
            for name in names_in(folder):
                if record := read_record(folder / name):
                    member, _, raw = record.partition(b"\n")
                    message = content_pb2.HolderStatement.FromString(raw)
                    statements[member.decode()] = (message.body, message.signature)
        return statements

    def _statements(self, twin_id: str, path: str) -> Path:
        path_name = hashed_name(twin_id, path)
        return self._folder / "statements" / path_name[:2] / path_name


def _listing(files: ItemFiles) -> Listing | None:
    label = files.read_label()
    if label is None:
        return None
    complete = paths.exists(files.complete) and paths.exists(files.key)
    return Listing(label.reference, _read_staged(files), complete)


def _read_staged(files: ItemFiles) -> Staged | None:
    record = read_record(files.staged)
    return Staged.from_message(content_pb2.StagedContent.FromString(record)) if record else None


def _write_staged(files: ItemFiles, staged: Staged) -> None:
    record = seal_record(staged.to_message().SerializeToString())
    durable.replace(files.staged, record, sole_writer=True)
