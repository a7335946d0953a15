"""One stored copy of a segment or a seal: its label and key, and its encrypted blocks.

Unlike an item of content, a copy is written before its length is known, and read at any offset. Its
key stays in memory until all of it is checked, so whatever a crash leaves of a draft is worthless.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.server.storage.content.files import (
    ItemFiles,
    as_content_error,
    hashed_name,
    read_record,
    seal_record,
)
from twinledger.server.storage.content.item import SYNC_EVERY_CHUNKS
from twinledger.system.files import platform

BLOCK_BYTES: Final = 64 << 10
_STORED_BYTES: Final = BLOCK_BYTES + 16
_NONCE_BYTES: Final = 12
"""A block's nonce is its number: each key encrypts one file, once."""


class DayId(NamedTuple):
    """One day of a collection."""

    collection: str
    day: int


class FileId(NamedTuple):
    """A segment or a seal. Anybody can copy a root or a hash, so only all fields name it."""

    day: DayId
    author: IdentityName
    root: bytes
    file: bytes
    is_seal: bool

    @property
    def name(self) -> str:
        """Its name in its day's folder."""
        return hashed_name(self.author, self.root.hex(), self.file.hex(), str(int(self.is_seal)))


class CopyLabel(NamedTuple):
    """All that a node knows of a copy without decrypting it.

    Attributes:
        id: Which file it is.
        payer: The member against whose quota it counts.
        as_of: Its author had left out the bindings that were closed by this height.
        expires_at_us: Until when its transaction may come; 0 if it came first.
        height: The node's height when it was staged or fetched.
        clean: It has nothing of the bindings that the node's member lost up to this height.
        is_original: Whether it arrived with the hash that its author committed to, and is as then.
        is_partial: Whether it may lack leaves that the node's member may hold.
        size: Its length.
        generation: Of two copies that a crash has left, the greater counts.
        is_inherited: Whether it is of another epoch, so a recovery may have cut off its block.
    """

    id: FileId
    payer: str
    as_of: int
    expires_at_us: int = 0
    height: int = 0
    clean: int = 0
    is_original: bool = False
    is_partial: bool = False
    size: int = 0
    generation: int = 0
    is_inherited: bool = False


@dataclass(frozen=True, slots=True)
class Copy:
    """A copy on the disk. It keeps no file open, and several threads may read it."""

    label: CopyLabel
    path: Path
    key: bytes = field(repr=False)

    @classmethod
    def load(cls, day: DayId, files: ItemFiles, epoch: int) -> Copy | None:
        """Reads a key file; None if it is absent or damaged."""
        if not (record := read_record(files.key)):
            return None
        items: Any = decode(record)
        key, its_epoch, name, rest = items
        label = CopyLabel(FileId(day, *name), *rest)
        if its_epoch != epoch:  # a recovery gives the last heights to other blocks
            label = label._replace(as_of=0, clean=0, is_inherited=True)
        return cls(label, files.complete, key)

    def key_file(self, epoch: int) -> bytes:
        """Returns the bytes of its key file."""
        return seal_record(encode([self.key, epoch, [*self.label.id[1:]], [*self.label[1:]]]))

    @property
    def tag(self) -> bytes:
        """Bytes that no other copy has."""
        return sha256(self.key).digest()[:8]

    def read(self, start: int, length: int, *, salvage: bool = False) -> bytes:
        """Returns a range of bytes. With `salvage`, the bytes of a damaged block are zeros.

        Raises:
            LedgerError: CONTENT_DAMAGED, also if it was replaced; CONTENT_UNAVAILABLE.
        """
        first, skipped = divmod(start, BLOCK_BYTES)
        end = min(start + length, self.label.size)
        cipher = AESGCM(self.key)
        blocks = []
        with as_content_error("read a segment"), self.path.open("rb") as file:
            file.seek(first * _STORED_BYTES)
            for number in range(first, -(-end // BLOCK_BYTES)):
                nonce = number.to_bytes(_NONCE_BYTES)
                try:
                    blocks.append(cipher.decrypt(nonce, file.read(_STORED_BYTES), None))
                except InvalidTag:
                    if not salvage:
                        raise LedgerError(Code.CONTENT_DAMAGED, "a segment is altered") from None
                    blocks.append(bytes(BLOCK_BYTES))
        return b"".join(blocks)[skipped : skipped + end - start]


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


class Draft:
    """A copy that is being written. One thread uses it at a time.

    Attributes:
        path: Its file.
        size: The bytes so far.
    """

    def __init__(self, path: Path, require_room: Callable[[int, int], None]) -> None:
        """`require_room` is called with its length and with the new bytes, and may refuse."""
        self.path, self.size = path, 0
        self._require_room = require_room
        self._key = os.urandom(32)
        self._digest = sha256()
        self._pending = bytearray()
        self._blocks = 0

    def write(self, piece: bytes) -> None:
        """Adds bytes."""
        self.size += len(piece)
        self._digest.update(piece)
        self._pending += piece
        while len(self._pending) > CHUNK_BYTES:
            chunks = self._blocks * BLOCK_BYTES // CHUNK_BYTES + 1
            self._flush(sync=chunks % SYNC_EVERY_CHUNKS == 0)

    def finish(self, label: CopyLabel) -> Copy:
        """Syncs it, and returns it for reading. It lasts only once the store keeps it."""
        self._flush(sync=True)
        is_original = self._digest.digest() == label.id.file
        return Copy(label._replace(size=self.size, is_original=is_original), self.path, self._key)

    def close(self) -> None:
        """Removes it, unless the store has kept it."""
        self._key, self._pending = b"", bytearray()
        with suppress(OSError):
            self.path.unlink()

    def _flush(self, *, sync: bool) -> None:
        chunk = bytes(self._pending[:CHUNK_BYTES])
        cipher = AESGCM(self._key)
        del self._pending[:CHUNK_BYTES]
        with as_content_error("write a segment"), open(self.path, "ab", opener=_private) as file:
            self._require_room(self.size, len(chunk))
            for start in range(0, len(chunk), BLOCK_BYTES):
                nonce = self._blocks.to_bytes(_NONCE_BYTES)
                self._blocks = self._blocks + 1
                file.write(cipher.encrypt(nonce, chunk[start : start + BLOCK_BYTES], None))
            if sync:
                file.flush()
                platform.sync(file.fileno())
