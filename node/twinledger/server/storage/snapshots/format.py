"""A snapshot's manifest and chunks as `docs/formats` defines them, and its form in consensus."""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from twinledger.consensus import BadConfiguration, Configuration, Index, Snapshot, Term
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError

FORMAT: Final = 1
FORMAT_OF_PROTOCOL_3: Final = 3
"""The same format. Its number shuts out release 1.1.0, which would go on under protocol 2."""
CHUNK_BYTES: Final = 1 << 20
"""The most that a chunk holds. A larger record gets a chunk of its own."""
TRAILING: Final = 1024
"""Blocks before a snapshot that consensus still sends as entries, to a node slightly behind."""

Pair = tuple[bytes, bytes]

_HASH_BYTES: Final = 32
_LENGTHS: Final = struct.Struct(">II")


@dataclass(frozen=True)
class Manifest:
    """The block that a snapshot belongs to, and the list of its chunks.

    Attributes:
        chain_id: The chain, 32 bytes.
        height: The block after which the state is taken.
        term: The term of its log entry.
        entry_hash: The rolling hash of its log entry.
        header_hash: The hash of its header.
        configuration: Raft's configuration after it, in consensus' own encoding.
        kinds: The kind of each chunk's records, one byte each.
        chunks: The hash of each chunk.
        format: The number of its format.
    """

    chain_id: bytes
    height: int
    term: int
    entry_hash: bytes
    header_hash: bytes
    configuration: bytes
    kinds: bytes
    chunks: tuple[bytes, ...]
    format: int = FORMAT

    def encode(self) -> bytes:
        """Returns the manifest's bytes."""
        return encode(
            {
                "format": self.format,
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

    @cached_property  # every round asks for it, and it hashes the whole manifest
    def id(self) -> bytes:
        """The snapshot's id. It is the same on all nodes that took it after the same block."""
        return manifest_id(self.encode())

    @classmethod
    def decode(cls, raw: bytes) -> "Manifest":
        """Reads a manifest.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
        """
        try:
            fields = decode(raw)
        except LedgerError as error:
            raise snapshot_invalid(f"its manifest: {error.detail}") from error
        match fields:
            case {
                "format": int(1 | 3) as number,
                "chain_id": bytes(chain_id),
                "height": int(height),
                "term": int(term),
                "entry_hash": bytes(entry_hash),
                "header_hash": bytes(header_hash),
                "configuration": bytes(configuration),
                "kinds": bytes(kinds),
                "chunks": bytes(chunks),
                **rest,
            } if not rest and _is_valid(height, term, kinds, chunks):
                hashes = (chain_id, entry_hash, header_hash)
                if all(len(digest) == _HASH_BYTES for digest in hashes):
                    split = tuple(
                        chunks[start : start + _HASH_BYTES]
                        for start in range(0, len(chunks), _HASH_BYTES)
                    )
                    return cls(
                        chain_id=chain_id,
                        height=height,
                        term=term,
                        entry_hash=entry_hash,
                        header_hash=header_hash,
                        configuration=configuration,
                        kinds=kinds,
                        chunks=split,
                        format=int(number),
                    )
        raise snapshot_invalid("its manifest is not well-formed")


def _is_valid(height: int, term: int, kinds: bytes, chunks: bytes) -> bool:
    in_order = bytes(sorted(kinds)) == kinds
    return (
        height > 0
        and term > 0
        and len(kinds) > 0
        and len(chunks) == len(kinds) * _HASH_BYTES
        and in_order
    )


def manifest_id(raw: bytes) -> bytes:
    """Returns the hash that identifies a snapshot."""
    return domains.domain_hash(domains.SNAPSHOT, raw)


def chunk_hash(chunk: bytes) -> bytes:
    """Returns the hash of a chunk, as the manifest lists it."""
    return domains.domain_hash(domains.SNAPSHOT_CHUNK, chunk)


def kind_of(chunk: bytes | bytearray) -> bytes:
    """Returns the kind of a chunk's records: the first byte of their keys."""
    return bytes(chunk[_LENGTHS.size : _LENGTHS.size + 1])


def encode_chunks(pairs: Iterable[Pair]) -> Iterator[bytes]:
    """Cuts records, given in key order, into chunks that each hold one kind."""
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
    """Yields the records of a chunk.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
    """
    offset = 0
    while offset < len(chunk):
        if offset + _LENGTHS.size > len(chunk):
            raise snapshot_invalid("a chunk ends within a record")
        key_size, value_size = _LENGTHS.unpack_from(chunk, offset)
        offset += _LENGTHS.size
        end = offset + key_size + value_size
        if end > len(chunk):
            raise snapshot_invalid("a chunk ends within a record")
        yield chunk[offset : offset + key_size], chunk[offset + key_size : end]
        offset = end


def read_chunks(chunks: Iterable[bytes]) -> Iterator[Pair]:
    """Yields the records of chunks, checking that they are cut as `encode_chunks` cuts them.

    A node that accepted other cuts could share no chunks with the other nodes.

    Raises:
        LedgerError: SNAPSHOT_INVALID.
    """
    previous = b""
    for chunk in chunks:
        pairs = list(decode_chunk(chunk))
        first = sum(map(len, pairs[0])) + _LENGTHS.size if pairs else 0
        is_one_kind = all(key[:1] == kind_of(chunk) for key, _ in pairs)
        begins_late = kind_of(previous) == kind_of(chunk) and len(previous) + first <= CHUNK_BYTES
        if not pairs or not is_one_kind or begins_late or len(chunk) > max(first, CHUNK_BYTES):
            raise snapshot_invalid("its records are cut into other chunks than they should be")
        yield from pairs
        previous = chunk


def snapshot_invalid(detail: str) -> LedgerError:
    """Returns the error that refuses a snapshot."""
    return LedgerError(Code.SNAPSHOT_INVALID, detail)


def raft_snapshot(manifest: Manifest) -> Snapshot:
    """Returns the snapshot as consensus sees it. Its data is the snapshot's id.

    Raises:
        BadConfiguration: the manifest's configuration cannot be decoded.
    """
    return Snapshot(
        Index(manifest.height),
        Term(manifest.term),
        manifest.entry_hash,
        Configuration.decode(manifest.configuration),
        manifest.id,
    )


def matches(snapshot: Snapshot, manifest: Manifest) -> bool:
    """Returns whether a manifest is the offered one, with the same position in the log."""
    try:
        return raft_snapshot(manifest) == snapshot
    except BadConfiguration:
        return False


def first_visible_index(manifest: Manifest, applied: int) -> Index:
    """Returns the first index of the log that consensus should see, given this snapshot.

    It is never after the next entry that the chain has to execute.
    """
    return Index(max(0, min(manifest.height - TRAILING, applied)) + 1)
