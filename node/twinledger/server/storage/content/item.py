"""One item of the content store: its header and chunks, encrypted with its own key.

After the label come the header's length, the header and the chunks. Each part is a random nonce and
its AES-256-GCM ciphertext, bound to the item and the part's number. So a part cannot be moved, and
one that is written again never repeats a nonce. All chunks but the last have one length, so the
length of the file says how many there are.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO, Final, Literal

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from twinledger.core.ledger.content.header import CHUNK_BYTES, Header
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.content.files import LENGTH_BYTES, ItemFiles, Label, as_content_error
from twinledger.server.storage.content.room import Margin
from twinledger.system.files import durable, paths, platform

SYNC_EVERY_CHUNKS: Final = 16
"""Bounds what a power cut can tear, and the unwritten data that a sync of the log may wait for."""
_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12
_OVERHEAD_BYTES: Final = _NONCE_BYTES + 16
_MAX_HEADER_BYTES: Final = 1 << 20
_HEADER_PART: Final = -1


def create_item(files: ItemFiles, label: Label, raw_header: bytes) -> None:
    """Durably writes a new key, and then the beginning of the item."""
    key = os.urandom(_KEY_BYTES)
    beginning = label.encode()
    header = _encrypt(AESGCM(key), files, _HEADER_PART, raw_header)
    durable.create(files.key, beginning + key, 0o600)
    durable.create(files.partial, beginning + len(header).to_bytes(LENGTH_BYTES) + header, 0o600)


def _encrypt(cipher: AESGCM, files: ItemFiles, part: int, plain: bytes) -> bytes:
    nonce = os.urandom(_NONCE_BYTES)
    return nonce + cipher.encrypt(nonce, plain, f"{files.name} {part}".encode())


class Item:
    """An item, partial or complete. It keeps no file open, and several threads may use it.

    Every method raises CONTENT_NOT_FOUND once the item is destroyed, and CONTENT_DISK_FULL,
    CONTENT_DAMAGED or CONTENT_UNAVAILABLE if the disk refuses.

    Attributes:
        reference: Which version it is.
        raw_header: The header's bytes, as they were committed to.
        header: The decoded header.
    """

    def __init__(
        self, files: ItemFiles, label: Label, lock: threading.RLock, margin: Margin
    ) -> None:
        """Use `ContentStore.begin` or `ContentStore.open` instead."""
        self.reference = label.reference
        self._files = files
        self._lock = lock
        self._margin = margin
        self._key_file = self._read_key_file()
        label_bytes = len(label.encode())
        if len(self._key_file) != label_bytes + _KEY_BYTES:
            raise self._damaged("the key")
        self._cipher = AESGCM(self._key_file[label_bytes:])
        try:
            with self._open("rb") as file:
                file.seek(label_bytes)
                length = min(int.from_bytes(file.read(LENGTH_BYTES)), _MAX_HEADER_BYTES)
                self.raw_header = self._decrypt(_HEADER_PART, file.read(length))
                self._start = file.tell()
        except FileNotFoundError as error:
            raise self._damaged("the file") from error
        self.header = Header.decode(self.raw_header)

    @property
    def complete(self) -> bool:
        """Whether it is finished: all chunks are on the disk."""
        with self._existing("read content"):
            return paths.exists(self._files.complete)

    @property
    def chunks(self) -> int:
        """The number of chunks that it has now."""
        with self._existing("read content"):
            return self._count()

    def append(self, index: int, chunk: bytes) -> None:
        """Checks and stores the next chunk. One that is there already is ignored.

        Raises:
            LedgerError: CONTENT_MISMATCH; BAD_CONTENT, if an earlier chunk is lacking.
        """
        sealed = self._seal(index, chunk)
        with self._existing("write content"):
            count = self._count()
            if index > count:
                raise LedgerError(Code.BAD_CONTENT, "the chunks are not in order")
            if index == count:
                self._margin.require(self._files.folder, len(sealed))
                with self._open("r+b") as file:
                    file.seek(self._offset(index))
                    file.write(sealed)
                    if (index + 1) % SYNC_EVERY_CHUNKS == 0:
                        self._sync(file, index + 1)

    def finish(self) -> None:
        """Makes the item complete and durable. Finishing twice is harmless.

        Raises:
            LedgerError: BAD_CONTENT, if chunks are lacking.
        """
        with self._existing("write content"):
            if self._count() < self.header.chunk_count:
                raise LedgerError(Code.BAD_CONTENT, "it ends before its last chunk")
            if not paths.exists(self._files.complete):
                with self._open("r+b") as file:
                    self._sync(file, self.header.chunk_count)
                self._files.partial.rename(self._files.complete)
            durable.sync_directory(self._files.folder)

    def read(self, index: int) -> bytes:
        """Returns a chunk, exactly as it was stored.

        Raises:
            LedgerError: CONTENT_DAMAGED; BAD_CONTENT, if it has no such chunk yet.
        """
        with self._existing("read content"), self._open("rb") as file:
            self._require_chunk(index)
            sealed = self._read_sealed(file, index)
        return self._decrypt(index, sealed)

    def repair(self, index: int, chunk: bytes) -> None:
        """Checks a chunk, and durably writes it over a damaged one.

        Raises:
            LedgerError: CONTENT_MISMATCH; BAD_CONTENT, if it has no such chunk yet.
        """
        sealed = self._seal(index, chunk)
        with self._existing("write content"), self._open("r+b") as file:
            self._require_chunk(index)
            file.seek(self._offset(index))
            file.write(sealed)
            file.flush()
            platform.sync(file.fileno())

    def drop_torn_chunks(self) -> None:
        """Cuts a partial item before the first chunk that a power cut tore, and syncs the rest."""
        with self._existing("write content"):
            if paths.exists(self._files.complete):
                return
            count = self._count()
            with self._open("r+b") as file:
                for index in range(max(0, count - SYNC_EVERY_CHUNKS), count):
                    try:
                        self._decrypt(index, self._read_sealed(file, index))
                    except LedgerError:
                        file.truncate(self._offset(index))
                        break
                self._sync(file, count)

    @contextmanager
    def _existing(self, action: str) -> Iterator[None]:
        """Holds the lock, and refuses an item that was destroyed, even if it was begun again."""
        with self._lock, as_content_error(action):
            if self._read_key_file() != self._key_file:
                raise LedgerError(Code.CONTENT_NOT_FOUND, "the node has just destroyed it")
            try:
                yield
            except FileNotFoundError as error:
                raise self._damaged("the file") from error

    def _read_key_file(self) -> bytes:
        try:
            return self._files.key.read_bytes()
        except FileNotFoundError:
            return b""

    def _open(self, mode: Literal["rb", "r+b"]) -> BinaryIO:
        files = self._files
        path = files.complete if paths.exists(files.complete) else files.partial
        return path.open(mode)

    def _count(self) -> int:
        total = self.header.chunk_count
        if paths.exists(self._files.complete):
            return total
        length = self._files.partial.stat().st_size
        if length >= self._offset(total):
            return total
        return max(0, length - self._start) // (CHUNK_BYTES + _OVERHEAD_BYTES)

    def _require_chunk(self, index: int) -> None:
        if not 0 <= index < self._count():
            raise LedgerError(Code.BAD_CONTENT, "the node has no such chunk")

    def _offset(self, index: int) -> int:
        """Returns where a chunk begins; for the one after the last, where the file ends."""
        return self._start + min(index * CHUNK_BYTES, self.header.size) + index * _OVERHEAD_BYTES

    def _read_sealed(self, file: BinaryIO, index: int) -> bytes:
        file.seek(self._offset(index))
        return file.read(self._offset(index + 1) - self._offset(index))

    def _sync(self, file: BinaryIO, count: int) -> None:
        try:
            file.flush()
            platform.sync(file.fileno())
        except OSError:
            # The kernel reports a failed write once; a second sync would succeed without the data.
            os.ftruncate(file.fileno(), self._offset(max(0, count - SYNC_EVERY_CHUNKS)))
            raise

    def _seal(self, index: int, chunk: bytes) -> bytes:
        self.header.check_chunk(index, chunk)
        return _encrypt(self._cipher, self._files, index, chunk)

    def _decrypt(self, part: int, sealed: bytes) -> bytes:
        nonce = sealed[:_NONCE_BYTES]
        ciphertext = sealed[_NONCE_BYTES:]
        try:
            return self._cipher.decrypt(nonce, ciphertext, f"{self._files.name} {part}".encode())
        except (InvalidTag, ValueError) as error:  # the latter if even the nonce is cut off
            name = "the key or the header" if part == _HEADER_PART else "a chunk"
            raise self._damaged(name) from error

    def _damaged(self, part: str) -> LedgerError:
        return LedgerError(Code.CONTENT_DAMAGED, f"{self.reference}: {part} is lost or altered")
