"""The newest head that this node ever signed, which it must never contradict.

The mark is written and synced before a signature leaves the node. It is also the right to sign: a
witness key signs only in the folder that has its mark. `node init` creates the mark together with
the folder, and nothing creates it again. It belongs to the first key that signs with it, until a
key that was generated for this folder succeeds it (`NextSigner`). A backup leaves the mark out, so
a restored folder runs without signing. So does a folder whose mark was deleted. Such a folder
cannot know what was signed after it was copied.

The file has two slots (`two_slots`). The content of one, big endian:

    32       the witness key, zeros until something is signed
    u64      size of the newest signed head, 0 until something is signed
    32       its root
    u64      when it was last signed, in seconds since 1970
    u8 127   length of the log's origin, and the origin, padded with zeros
"""

import struct
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import damaged
from twinledger.server.storage.disk.two_slots import TwoSlots
from twinledger.system.files import paths
from twinledger.system.files.durable import sync_directory

_FIELDS: Final = struct.Struct(">32sQ32sQ128p")
_NO_KEY: Final = bytes(32)


@dataclass(frozen=True, slots=True)
class SignedMark:
    """The head that was signed last, with key and time. `size` is 0 if nothing was signed."""

    key: bytes
    origin: str
    size: int
    root: bytes
    timestamp_s: int

    @property
    def head(self) -> Checkpoint | None:
        """The head, or None if nothing was signed."""
        return Checkpoint(self.origin, self.size, self.root) if self.size else None

    def allows(self, following: Self) -> bool:
        """Returns whether a mark may follow: same key and log, and the same or a larger head.

        Its time may be earlier: a clock that was ahead gets set back, and timestamps are never
        evidence against a witness.
        """
        if not self.size:
            return following.size > 0
        if (self.key, self.origin) != (following.key, following.origin):
            return False
        return following.size > self.size or (
            following.size == self.size and following.root == self.root
        )

    def encode(self) -> bytes:
        """Returns the content of a slot."""
        origin = self.origin.encode("ascii")
        return _FIELDS.pack(self.key, self.size, self.root, self.timestamp_s, origin)

    @classmethod
    def decode(cls, content: bytes) -> Self:
        """Reads the content of a slot."""
        key, size, root, timestamp_s, origin = _FIELDS.unpack(content)
        return cls(key, origin.decode("ascii"), size, root, timestamp_s)


NOTHING_SIGNED: Final = SignedMark(_NO_KEY, "", 0, bytes(32), 0)


class HeadMark:
    """The open file. One thread writes."""

    def __init__(self, slots: TwoSlots) -> None:
        """Use `create` or `open` instead."""
        self._slots = slots
        self.mark = SignedMark.decode(slots.content)

    @classmethod
    def create(cls, path: Path) -> None:
        """Durably creates the mark of a key that has signed nothing. Only for a new key.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        TwoSlots.create(path, NOTHING_SIGNED.encode())

    @classmethod
    def open(cls, path: Path) -> Self | None:
        """Opens the mark. Returns None if there is none: then nothing may be signed here.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the disk failed or is full.
        """
        if not paths.exists(path):
            return None
        try:
            return cls(TwoSlots.open(path, _FIELDS.size))
        except UnicodeDecodeError as error:
            raise damaged(f"The file {path.name} names no log") from error

    def advance(self, mark: SignedMark) -> None:
        """Records the head that is about to be signed, durably.

        Raises:
            StorageFailure: the write failed; then nothing may be signed.
        """
        invariant(self.mark.allows(mark), "a signed head is never contradicted")
        self._slots.write(mark.encode(), sync=True)
        self.mark = mark

    def hand_over(self, key: bytes) -> None:
        """Passes the mark to another key, which must continue where the previous key ended.

        Only for a key that was made for this folder and never signed: see `NextSigner`.

        Raises:
            StorageFailure: the write failed; then nothing may be signed.
        """
        self._slots.write(replace(self.mark, key=key).encode(), sync=True)
        self.mark = replace(self.mark, key=key)

    def close(self) -> None:
        """Closes the file. Closing twice is harmless."""
        self._slots.close()


@dataclass(frozen=True, slots=True)
class NextSigner:
    """A file that allows a new witness key to succeed the old one in this folder.

    It is created together with the key and used once. So a folder that was restored from an earlier
    copy has none, and a key that signed elsewhere never signs there.
    """

    path: Path

    def allow(self, key: bytes) -> None:
        """Allows this key, which has signed nothing, to succeed the current one.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        write_durably(self.path, key.hex().encode())

    def allowed(self) -> bytes | None:
        """Returns the key that may succeed the current one; None if the file names none."""
        try:
            return bytes.fromhex(self.path.read_text(encoding="ascii"))
        except FileNotFoundError, ValueError:
            return None

    def take_over(self, mark: HeadMark, key: bytes) -> None:
        """Passes the mark to this key if it is the allowed successor, and deletes the file.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        if not paths.exists(self.path) or self.path.read_bytes() != key.hex().encode():
            return
        if mark.mark.size and mark.mark.key != key:
            mark.hand_over(key)
        self.path.unlink()
        sync_directory(self.path.parent)
