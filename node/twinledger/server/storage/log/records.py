"""The layout of the log's records in LevelDB. Big endian; a key's first byte is its kind.

    a            anchor: index u64, term u64, rolling hash 32 of the entry before the first kept one
    c index u64  empty: the entry at this index is a configuration
    e index u64  entry: term u64, kind u8, rolling hash 32, then the payload
    s            state: sequence u64, term u64, commit u64, the vote (its length u8, then UTF-8),
                 then the term's proof, as consensus encodes it; both are empty when there is none

The rolling hash is the entry's checksum: it covers the payload and everything before it. The
records a and s end with one of their own, the first 8 bytes of the SHA-256 of the other bytes.
"""

import hashlib
import struct
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Entry, EntryKind, HardState, Index, NodeId, Persist, Term
from twinledger.server.storage.disk.failure import damaged

ANCHOR_KEY: Final = b"a"
STATE_KEY: Final = b"s"

_ENTRY: Final = struct.Struct(">QB32s")
_STATE: Final = struct.Struct(">QQQB")
_POSITION: Final = struct.Struct(">QQ32s")
_INDEX: Final = struct.Struct(">cQ")
_CHECKSUM_BYTES: Final = 8


@dataclass(frozen=True, slots=True)
class Position:
    """A position in the log. Two logs with the same position are equal up to it."""

    index: Index
    term: Term
    hash: bytes


@dataclass(frozen=True, slots=True)
class LogState:
    """The record that is written together with entries."""

    sequence: int
    """The number of synced writes to this log."""
    hard_state: HardState
    commit: Index
    """May name entries that are not here yet."""

    def after(self, persist: Persist) -> "LogState":
        """Returns the state after this write."""
        return LogState(
            self.sequence + persist.must_sync,
            persist.hard_state or self.hard_state,
            max(self.commit, persist.commit),
        )


def entry_key(index: int) -> bytes:
    """Returns the key of the entry at an index."""
    return _INDEX.pack(b"e", index)


def configuration_key(index: int) -> bytes:
    """Returns the key that marks the entry at an index as a configuration."""
    return _INDEX.pack(b"c", index)


def index_of(key: bytes) -> Index:
    """Returns the index in an entry's or a configuration's key."""
    return Index(_INDEX.unpack(key)[1])


def entry_of(key: bytes, record: bytes) -> Entry:
    """Decodes an entry from a key and a record of any origin.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    if len(key) != _INDEX.size or key[:1] != b"e":
        raise damaged("A key of the log is not an entry's key")
    return decode_entry(index_of(key), record)


def encode_entry(entry: Entry) -> bytes:
    """Returns an entry's record."""
    return _ENTRY.pack(entry.term, entry.kind, entry.hash) + entry.payload


def decode_entry(index: Index, record: bytes) -> Entry:
    """Returns the entry of a record.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    try:
        term, kind, rolling_hash = _ENTRY.unpack_from(record)
        return Entry(index, Term(term), EntryKind(kind), record[_ENTRY.size :], rolling_hash)
    except (ValueError, struct.error) as error:
        raise damaged(f"The log's record at index {index} is no entry") from error


def encode_position(position: Position) -> bytes:
    """Returns an anchor's record."""
    return _with_checksum(_POSITION.pack(position.index, position.term, position.hash))


def decode_position(record: bytes) -> Position:
    """Returns the anchor of a record.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    try:
        index, term, rolling_hash = _POSITION.unpack(_without_checksum(record))
    except (ValueError, struct.error) as error:
        raise damaged("The log's anchor is not readable") from error
    return Position(Index(index), Term(term), rolling_hash)


def encode_state(state: LogState) -> bytes:
    """Returns a state's record."""
    hard = state.hard_state
    vote = (hard.vote or "").encode()
    numbers = _STATE.pack(state.sequence, hard.term, state.commit, len(vote))
    return _with_checksum(numbers + vote + hard.proof)


def decode_state(record: bytes) -> LogState:
    """Returns the state of a record.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    try:
        content = _without_checksum(record)
        sequence, term, commit, length = _STATE.unpack_from(content)
        vote = content[_STATE.size :][:length].decode()
        proof = content[_STATE.size + length :]
    except (ValueError, struct.error) as error:
        raise damaged("The log's state record is not readable") from error
    hard_state = HardState(Term(term), NodeId(vote) if vote else None, proof)
    return LogState(sequence, hard_state, Index(commit))


def _with_checksum(content: bytes) -> bytes:
    return content + hashlib.sha256(content).digest()[:_CHECKSUM_BYTES]


def _without_checksum(record: bytes) -> bytes:
    content = record[:-_CHECKSUM_BYTES]
    if record != _with_checksum(content):
        raise ValueError("the checksum is wrong")
    return content
