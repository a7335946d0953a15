"""All content that a node holds, and the statements of other holders that it keeps."""

import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.core.ledger.content.header import open_header
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.server.storage.content.copying import Folders
from twinledger.server.storage.content.files import (
    ItemFiles,
    Label,
    as_content_error,
    hashed_name,
    items_in,
    make_folder,
    names_in,
    read_record,
    seal_record,
)
from twinledger.server.storage.content.item import Item, create_item
from twinledger.server.storage.content.room import (
    MARGIN_BYTES,
    QUOTA_BYTES,
    Margin,
    Quotas,
    room_for,
)
from twinledger.server.storage.disk.room import MIN_FREE_BYTES, FreeBytes, free_bytes
from twinledger.system.files import durable
from twinledger.v1 import content_pb2

__all__ = ["ContentStore", "Item", "Listing"]

_GROUPS: Final = tuple(f"{number:02x}" for number in range(256))
_COUNTING_S: Final = 1.0
"""How long a thread waits for another that counts the items. Erasures need the threads too."""


@dataclass(frozen=True, slots=True)
class Listing:
    """An item of which anything is on the disk.

    Attributes:
        reference: Which version it is.
        staged: Its staging; None if it was fetched as a version of the ledger.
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
        self._quotas = Quotas(quota_bytes, quotas or {})
        self._counting = threading.Lock()
        self._counted = False
        self._locks = {group: threading.RLock() for group in _GROUPS}
        """One for all paths of a group. The lock of the quotas is taken after it, never before."""

    @property
    def folders(self) -> Folders:
        """Where its files are."""
        return Folders(self._folder, self._keys_folder)

    # Writing and reading.

    def begin(
        self,
        reference: Reference,
        raw_header: bytes,
        staged: Staged | None = None,
        permit: Callable[[], object] = lambda: None,
    ) -> Item:
        """Returns the item for a header: a new one, or the one that an earlier call left.

        An item whose key or header is damaged starts afresh. `staged` replaces an earlier staging,
        but never makes staged content of a version that is on the ledger.

        `permit` may refuse by raising. A listing that starts after it was called has the item, so
        nothing that was allowed just before an erasure can appear after it.

        Raises:
            LedgerError: CONTENT_MISMATCH, BAD_CONTENT; CONTENT_QUOTA, CONTENT_DISK_FULL;
                OVERLOADED while another thread counts the items.
        """
        header = open_header(self._chain_id, reference, raw_header)
        files = self._files(reference)
        self._count()
        with self._lock(files), as_content_error("write content"):
            permit()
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

    def destroy(self, reference: Reference, *, if_staged: Staged | None = None) -> bool:
        """Destroys an item's key and then its bytes; returns whether there was an item.

        With `if_staged` it spares an item that was staged anew since it was listed.
        """
        files = self._files(reference)
        with self._lock(files), as_content_error("destroy content"):
            if if_staged is not None and _read_staged(files) != if_staged:
                return False
            return self._destroy(files)

    def _open_intact(self, reference: Reference) -> Item | None:
        with suppress_codes(Code.CONTENT_NOT_FOUND, Code.CONTENT_DAMAGED):
            return self.open(reference)
        return None

    def _create(
        self, files: ItemFiles, label: Label, raw_header: bytes, staged: Staged | None
    ) -> None:
        self._margin.require(self._folder, label.room_bytes)
        self._margin.require(self._keys_folder, room_for(0), keys=True)
        self._quotas.reserve(label)
        try:
            make_folder(files.folder)
            make_folder(files.keys_folder)
            if staged is not None:  # first, so that whatever a crash leaves will expire
                _write_staged(files, staged)
            create_item(files, label, raw_header)
        except OSError:
            self._quotas.release(_group(files), label)
            files.destroy()
            raise

    def _destroy(self, files: ItemFiles) -> bool:
        label = files.read_label()
        files.destroy()
        if label is not None:
            self._quotas.release(_group(files), label)
        return label is not None

    # Listing.

    def find(self, reference: Reference) -> Listing | None:
        """Returns what is on the disk of one item, without decrypting anything."""
        files = self._files(reference)
        with self._lock(files), as_content_error("list content"):
            return _listing(files)

    def has(self, reference: Reference) -> bool:
        """Returns whether an item is finished and has its key. It opens no file."""
        with as_content_error("list content"):
            return self._files(reference).finished

    def items(self, twin_id: str, path: str) -> Iterator[Listing]:
        """Yields the items of a path. Destroys its files that belong to no item any more."""
        return self._listings(hashed_name(twin_id, path), tidy=True)

    def all_items(self, *, tidy: bool = True) -> Iterator[Listing]:
        """Yields all items, path by path. Without `tidy` it changes nothing."""
        with as_content_error("list content"):
            present = set(names_in(self._folder, self._keys_folder))  # a new store has no group
            for group in filter(present.__contains__, _GROUPS):
                for path_name in self._path_names(group):
                    yield from self._listings(path_name, tidy=tidy)

    def _listings(self, path_name: str, *, tidy: bool) -> Iterator[Listing]:
        """Takes the lock for one item at a time, since a path may have very many."""
        lock = self._locks[path_name[:2]]
        with lock:
            pass  # an item that is being begun has its files afterwards
        with as_content_error("list content"):
            for files in items_in(*self._folders(path_name)):
                with lock:
                    listing = _listing(files)
                    if listing is None and tidy:  # left by a crash; no erasure could find it
                        files.destroy()
                if listing is not None:
                    yield listing

    def _labels(self, group: str) -> Iterator[Label]:
        for path_name in self._path_names(group):
            for files in items_in(*self._folders(path_name)):
                if label := files.read_label():
                    yield label

    def _path_names(self, group: str) -> list[str]:
        names = names_in(self._folder / group, self._keys_folder / group)
        return [name for name in names if name.startswith(group)]

    def _files(self, reference: Reference) -> ItemFiles:
        folders = self._folders(hashed_name(reference.twin_id, reference.path))
        return ItemFiles(*folders, ItemFiles.name_of(reference))

    def _folders(self, path_name: str) -> tuple[Path, Path]:
        below = f"{path_name[:2]}/{path_name}"
        return self._folder / below, self._keys_folder / below

    def _lock(self, files: ItemFiles) -> threading.RLock:
        return self._locks[_group(files)]

    # Room.

    def usage(self) -> dict[str, int]:
        """Returns the bytes that count against each member's quota. The first call counts them."""
        self._count()
        return self._quotas.usage()

    def _count(self) -> None:
        """Counts all items, once. It locks one group at a time, so the others stay in use."""
        if self._counted:
            return
        if not self._counting.acquire(timeout=_COUNTING_S):
            raise LedgerError(Code.OVERLOADED, "it has started, and still counts its content")
        try:
            with as_content_error("list content"):
                for group, lock in self._locks.items():
                    with lock:
                        self._quotas.count(group, self._labels(group))
            self._counted = True
        finally:
            self._counting.release()

    # Statements.

    def keep_statement(
        self, twin_id: str, path: str, member: str, body: bytes, signature: bytes
    ) -> None:
        """Keeps a holder's statement, which the caller has verified, instead of its last one."""
        folder = self._statements(twin_id, path)
        message = content_pb2.HolderStatement(body=body, signature=signature)
        record = seal_record(f"{member}\n".encode() + message.SerializeToString())
        with self._locks[folder.name[:2]], as_content_error("keep a statement"):
            self._margin.require(folder, room_for(0))
            make_folder(folder)
            durable.replace(folder / hashed_name(member), record, sole_writer=True)

    def kept_statements(self, twin_id: str, path: str) -> dict[str, tuple[bytes, bytes]]:
        """Returns body and signature of each member's kept statement, except damaged ones."""
        folder = self._statements(twin_id, path)
        statements = {}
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


def _group(files: ItemFiles) -> str:
    return files.folder.name[:2]


def _listing(files: ItemFiles) -> Listing | None:
    label = files.read_label()
    if label is None:
        return None
    return Listing(label.reference, _read_staged(files), files.finished)


def _read_staged(files: ItemFiles) -> Staged | None:
    record = read_record(files.staged)
    return Staged.from_message(content_pb2.StagedContent.FromString(record)) if record else None


def _write_staged(files: ItemFiles, staged: Staged) -> None:
    record = seal_record(staged.to_message().SerializeToString())
    durable.replace(files.staged, record, sole_writer=True)
