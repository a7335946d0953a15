"""A file beside the log that records how far the log was when it last acknowledged anything.

LevelDB opens without an error when its newest log file is missing or truncated. The marker lies
outside LevelDB and states what must be there. It is written after each sync of the log and is not
synced itself: an old marker demands less than the log holds, which is harmless. Only before a
truncation is it lowered and synced first. Otherwise a power cut could leave it demanding entries
that were rightly removed.

The file has two slots (`two_slots`). The content of one, big endian:

    u64      the log's sequence: the number of its synced writes
    u64 u64  last index and its term
    32       rolling hash of the entry at the last index
    u64      term of the hard state
"""

import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from twinledger.consensus import Index, Term
from twinledger.server.storage.disk.two_slots import TwoSlots

_FIELDS: Final = struct.Struct(">QQQ32sQ")


@dataclass(frozen=True, slots=True)
class Mark:
    """The minimum that the log must hold."""

    sequence: int
    index: Index
    term: Term
    hash: bytes
    hard_term: Term

    def encode(self) -> bytes:
        """Returns the content of a slot."""
        return _FIELDS.pack(self.sequence, self.index, self.term, self.hash, self.hard_term)

    @classmethod
    def decode(cls, content: bytes) -> Self:
        """Reads the content of a slot."""
        sequence, index, term, entry_hash, hard_term = _FIELDS.unpack(content)
        return cls(sequence, Index(index), Term(term), entry_hash, Term(hard_term))


class Marker:
    """The open marker file."""

    def __init__(self, slots: TwoSlots) -> None:
        """Use `create` or `open` instead."""
        self._slots = slots
        self.mark = Mark.decode(slots.content)

    @classmethod
    def create(cls, path: Path, mark: Mark) -> None:
        """Creates the file durably.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        TwoSlots.create(path, mark.encode())

    @classmethod
    def open(cls, path: Path) -> Self:
        """Opens the file and reads its newest intact slot.

        Raises:
            LedgerError: DATA_DAMAGED.
            StorageFailure: the disk failed or is full.
        """
        return cls(TwoSlots.open(path, _FIELDS.size))

    def write(self, mark: Mark, *, sync: bool = False) -> None:
        """Writes a mark over the older slot.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self._slots.write(mark.encode(), sync=sync)
        self.mark = mark

    def close(self) -> None:
        """Closes the file. Closing twice is harmless."""
        self._slots.close()
