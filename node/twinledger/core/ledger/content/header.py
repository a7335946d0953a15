"""The header of content, and the commitment to it.

The ledger holds the commitment, which covers the header, which covers each chunk. So a receiver
checks the header once and then every chunk as it arrives. The header is as secret as the bytes:
its salt is all that keeps others from guessing a small value from its commitment.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import IO, Final

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.errors import Code, LedgerError

CHUNK_BYTES: Final = 1 << 20
FILE_BYTES_MAX: Final = 16 << 30
VALUE_BYTES_MAX: Final = 64 << 10
"""The greatest size of a private property's canonical value."""
SALT_BYTES: Final = 32
NAME_BYTES_MAX: Final = 255
_HASH_BYTES: Final = 32
HEADER_BYTES_MAX: Final = FILE_BYTES_MAX // CHUNK_BYTES * _HASH_BYTES + 1024

_FORM: Final = MapForm(chunks=bytes, media_type=str, name=str, salt=bytes, size=int)
_COMMITTED: Final = MapForm(author=str, chain_id=bytes, header=bytes, path=str, twin_id=str)
_TOKEN: Final = r"[A-Za-z0-9][A-Za-z0-9!#$&^_.+-]{0,126}"  # noqa: S105 - RFC 6838, section 4.2
_MEDIA_TYPE: Final = re.compile(rf"({_TOKEN}/{_TOKEN})?")
_NOT_IN_NAMES: Final = re.compile(r"[\x00-\x1f\x7f/\\\ud800-\udfff]")


@dataclass(frozen=True, slots=True, repr=False)
class Header:
    """The description of one version's bytes. Its printed form shows nothing of it.

    Attributes:
        salt: 32 random bytes.
        size: The number of bytes.
        media_type: Like ``image/png``, without parameters; may be empty. The author chose it.
        name: The file's original name; may be empty. The author chose it: never write to it.
        chunks: The SHA-256 of each chunk, concatenated.
    """

    salt: bytes
    size: int
    media_type: str
    name: str
    chunks: bytes

    def __post_init__(self) -> None:
        if len(self.salt) != SALT_BYTES:
            raise LedgerError(Code.BAD_CONTENT, f"a salt has {SALT_BYTES} bytes")
        if not 0 <= self.size <= FILE_BYTES_MAX:
            raise LedgerError(Code.BAD_CONTENT, "its size is out of range")
        if len(self.chunks) != self.chunk_count * _HASH_BYTES:
            raise LedgerError(Code.BAD_CONTENT, "its header has not one hash for each chunk")
        _check_labels(self.media_type, self.name)

    @classmethod
    def describe(
        cls, chunks: Iterable[bytes], media_type: str = "", name: str = "", salt: bytes = b""
    ) -> Header:
        """Hashes content, given in pieces of any length. The salt is random unless it is given.

        Raises:
            LedgerError: BAD_CONTENT.
        """
        _check_labels(media_type, name)
        size = 0
        hashes = bytearray()
        for chunk in in_chunks(chunks):
            size += len(chunk)
            if size > FILE_BYTES_MAX:
                raise LedgerError(Code.BAD_CONTENT, "it is too large")
            hashes += sha256(chunk).digest()
        return cls(salt or secrets.token_bytes(SALT_BYTES), size, media_type, name, bytes(hashes))

    @classmethod
    def decode(cls, raw: bytes) -> Header:
        """Parses a header, or raises BAD_CONTENT. For one from elsewhere use `open_header`."""
        if len(raw) > HEADER_BYTES_MAX:
            raise LedgerError(Code.BAD_CONTENT, "its header is too large")
        try:
            chunks, media_type, name, salt, size = _FORM.split(raw)
        except LedgerError:
            raise LedgerError(Code.BAD_CONTENT, "its header is malformed") from None
        return cls(salt, size, media_type, name, chunks)

    def encode(self) -> bytes:
        """Returns the bytes that the commitment covers."""
        return _FORM.encode(self.chunks, self.media_type, self.name, self.salt, self.size)

    @property
    def chunk_count(self) -> int:
        """The number of chunks; empty content has none."""
        return -(-self.size // CHUNK_BYTES)

    def chunk_size(self, index: int) -> int:
        """Returns the length of one of its chunks, counted from 0."""
        return min(CHUNK_BYTES, self.size - index * CHUNK_BYTES)

    def check_chunk(self, index: int, chunk: bytes) -> None:
        """Raises CONTENT_MISMATCH unless these bytes are the chunk at this index, from 0."""
        start = index * _HASH_BYTES
        if not (
            0 <= index < self.chunk_count
            and len(chunk) == self.chunk_size(index)
            and sha256(chunk).digest() == self.chunks[start : start + _HASH_BYTES]
        ):
            raise LedgerError(Code.CONTENT_MISMATCH, "a chunk differs from its header")

    def check_whole(self, pieces: Iterable[bytes]) -> None:
        """Raises CONTENT_MISMATCH unless these pieces, of any length, are exactly the content."""
        count = 0
        for count, chunk in enumerate(in_chunks(pieces), 1):
            self.check_chunk(count - 1, chunk)
        if count != self.chunk_count:
            raise LedgerError(Code.CONTENT_MISMATCH, "the end is missing")

    def __repr__(self) -> str:
        return "Header(...)"


def _check_labels(media_type: str, name: str) -> None:
    if not _MEDIA_TYPE.fullmatch(media_type):
        raise LedgerError(Code.BAD_CONTENT, "a media type is like image/png, without parameters")
    if _NOT_IN_NAMES.search(name) or len(name.encode()) > NAME_BYTES_MAX:
        detail = f"a file's name has at most {NAME_BYTES_MAX} bytes, and no slash or control code"
        raise LedgerError(Code.BAD_CONTENT, detail)


def in_chunks(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yields the same bytes in chunks: all of `CHUNK_BYTES` but the last, and none empty."""
    pending = bytearray()
    for piece in pieces:
        if not pending and len(piece) == CHUNK_BYTES:
            yield piece
            continue
        pending += piece
        while len(pending) >= CHUNK_BYTES:
            yield bytes(pending[:CHUNK_BYTES])
            del pending[:CHUNK_BYTES]
    if pending:
        yield bytes(pending)


def read_chunks(file: IO[bytes]) -> Iterator[bytes]:
    """Yields the chunks of a file, from its present position."""
    return in_chunks(iter(lambda: file.read(CHUNK_BYTES), b""))


def commitment(chain_id: bytes, twin_id: str, path: str, author: str, header: bytes) -> bytes:
    """Returns the commitment to an encoded header. It is worthless in any other position."""
    header_hash = domains.domain_hash(domains.CONTENT_HEADER, header)
    committed = _COMMITTED.encode(author, chain_id, header_hash, path, twin_id)
    return domains.domain_hash(domains.CONTENT, committed)


def open_header(chain_id: bytes, reference: Reference, raw: bytes) -> Header:
    """Checks a header from elsewhere against the reference, and parses it.

    Raises:
        LedgerError: CONTENT_MISMATCH if it is not the header that was committed to: the sender's
            fault. BAD_CONTENT if it is, but is not allowed: the author's fault.
    """
    expected = commitment(chain_id, reference.twin_id, reference.path, reference.author, raw)
    if expected != reference.commitment:
        raise LedgerError(Code.CONTENT_MISMATCH, f"the header of {reference}")
    header = Header.decode(raw)
    if not reference.is_file and header.size > VALUE_BYTES_MAX:
        raise LedgerError(Code.BAD_CONTENT, f"{reference} is too large for a private value")
    return header
