"""A snapshot's manifest and chunks, byte by byte as `docs/formats`, "Snapshot" says."""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import BadConfiguration, Configuration, Index, Snapshot, Term
from twinledger.ledger import domains
from twinledger.ledger.canonical import decode, encode
from twinledger.ledger.errors import Code, LedgerError

FORMAT: Final = 1
CHUNK_BYTES: Final = 1 << 20
"""What a chunk holds at most; one record that is larger has a chunk of its own."""
MAX_CHUNKS: Final = 1 << 20
TRAILING: Final = 1024
"""Blocks before a snapshot that consensus still sends one by one, to who is a little behind."""

Pair = tuple[bytes, bytes]

_HASH_BYTES: Final = 32
_LENGTHS: Final = struct.Struct(">II")


@dataclass(frozen=True, slots=True)
class Manifest:
    """What a snapshot is of, and what it is made of.

    Attributes:
        chain_id: The chain, 32 bytes.
        height: The block after which the state is taken.
        term: The term of its log entry.
        entry_hash: The rolling hash of its log entry.
        header_hash: The hash of its header.
        configuration: The nodes that order after it, in consensus' own encoding.
        kinds: Of which kind the records of each chunk are, one byte each.
        chunks: The hash of each chunk.
    """

    chain_id: bytes
    height: int
    term: int
    entry_hash: bytes
    header_hash: bytes
    configuration: bytes
    kinds: bytes
    chunks: tuple[bytes, ...]

    def encode(self) -> bytes:
        """The manifest's bytes."""
        return encode(
            {
                "format": FORMAT,
                "chain_id": self.chain_id,
                "height": self.height,
                "term": self.term,
                "entry_hash": self.entry_hash,
                "header_hash": self.header_hash,
                "configuration": self.configuration,
                "kinds": self.kinds,
                "chunks": b"".join(self.chunks),
            }
        )

    @property
    def id(self) -> bytes:
        """What names the snapshot: equal for all who took it after the same block."""
        return manifest_id(self.encode())

    @classmethod
    def decode(cls, raw: bytes) -> "Manifest":
        """Read a manifest.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
        """
        try:
            fields = decode(raw)
        except LedgerError as error:
            raise snapshot_invalid(f"its manifest: {error.detail}") from error
        match fields:
            case {
                "format": int(1),
                "chain_id": bytes(chain_id),
                "height": int(height),
                "term": int(term),
                "entry_hash": bytes(entry_hash),
                "header_hash": bytes(header_hash),
                "configuration": bytes(configuration),
                "kinds": bytes(kinds),
                "chunks": bytes(chunks),
                **rest,
            } if not rest and _sound(height, term, kinds, chunks):
                hashes = (chain_id, entry_hash, header_hash)
                if all(len(found) == _HASH_BYTES for found in hashes):
                    split = tuple(
                        chunks[start : start + _HASH_BYTES]
                        for start in range(0, len(chunks), _HASH_BYTES)
                    )
                    return cls(
                        chain_id, height, term, entry_hash, header_hash, configuration, kinds, split
                    )
        raise snapshot_invalid("its manifest is not well-formed")


def _sound(height: int, term: int, kinds: bytes, chunks: bytes) -> bool:
    in_order = bytes(sorted(kinds)) == kinds
    return (
        height > 0
        and term > 0
        and 0 < len(kinds) <= MAX_CHUNKS
        and len(chunks) == len(kinds) * _HASH_BYTES
        and in_order
    )


def manifest_id(raw: bytes) -> bytes:
    """The hash that names a snapshot."""
    return domains.domain_hash(domains.SNAPSHOT, raw)


def chunk_hash(chunk: bytes) -> bytes:
    """The hash of a chunk, as the manifest has it."""
    return domains.domain_hash(domains.SNAPSHOT_CHUNK, chunk)


def kind_of(chunk: bytes | bytearray) -> bytes:
    """Return the kind of a chunk's records: the first byte of their keys."""
    return bytes(chunk[_LENGTHS.size : _LENGTHS.size + 1])


def encode_chunks(pairs: Iterable[Pair]) -> Iterator[bytes]:
    """Yield the chunks of records in the order of their keys; each has records of one kind."""
    chunk = bytearray()
    for key, value in pairs:
        size = _LENGTHS.size + len(key) + len(value)
        if chunk and (len(chunk) + size > CHUNK_BYTES or kind_of(chunk) != key[:1]):
            yield bytes(chunk)
            chunk.clear()
        chunk += _LENGTHS.pack(len(key), len(value)) + key + value
    if chunk:
        yield bytes(chunk)


def decode_chunk(chunk: bytes) -> Iterator[Pair]:
    """Yield the records of a chunk.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
    """
    at = 0
    while at < len(chunk):
        if at + _LENGTHS.size > len(chunk):
            raise snapshot_invalid("a chunk ends within a record")
        key_size, value_size = _LENGTHS.unpack_from(chunk, at)
        at += _LENGTHS.size
        end = at + key_size + value_size
        if end > len(chunk):
            raise snapshot_invalid("a chunk ends within a record")
        yield chunk[at : at + key_size], chunk[at + key_size : end]
        at = end


def read_chunks(chunks: Iterable[bytes]) -> Iterator[Pair]:
    """Yield the records of chunks that are cut as `encode_chunks` cuts them.

    Otherwise a node that was given other chunks could share none with the rest.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
    """
    before = b""
    for chunk in chunks:
        pairs = list(decode_chunk(chunk))
        first = sum(map(len, pairs[0])) + _LENGTHS.size if pairs else 0
        is_one_kind = all(key[:1] == kind_of(chunk) for key, _ in pairs)
        begins_late = kind_of(before) == kind_of(chunk) and len(before) + first <= CHUNK_BYTES
        if not pairs or not is_one_kind or begins_late or len(chunk) > max(first, CHUNK_BYTES):
            raise snapshot_invalid("its records are cut into other chunks than they should be")
        yield from pairs
        before = chunk


def snapshot_invalid(what: str) -> LedgerError:
    """The error of a snapshot that is refused."""
    return LedgerError(Code.SNAPSHOT_INVALID, what)


def described(manifest: Manifest) -> Snapshot:
    """Return what consensus is told of a snapshot; its data is the snapshot's id.

    Raises:
        BadConfiguration: the configuration is none.
    """
    return Snapshot(
        Index(manifest.height),
        Term(manifest.term),
        manifest.entry_hash,
        Configuration.decode(manifest.configuration),
        manifest.id,
    )


def matches(snapshot: Snapshot, manifest: Manifest) -> bool:
    """Whether a manifest is the one that was offered, and says the same of its place."""
    try:
        return described(manifest) == snapshot
    except BadConfiguration:
        return False


def first_seen(manifest: Manifest, applied: int) -> Index:
    """Return the first index that consensus is to see of a log with this snapshot.

    Never beyond what the chain has yet to execute.
    """
    return Index(max(0, min(manifest.height - TRAILING, applied)) + 1)
