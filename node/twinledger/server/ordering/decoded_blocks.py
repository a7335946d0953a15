"""Decoded blocks, kept from an entry's arrival until its execution so that each is decoded once.

A follower needs a block three times: to start verifying its signatures, to compare its time with
the clock, and to execute it. The consensus core carries only the payload's bytes in between.
"""

import threading
from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import Entry
from twinledger.core.execution.results import Block

_BYTES_MAX: Final = 32 << 20
_BLOCK_BYTES: Final = 512
_TRANSACTION_BYTES: Final = 48
"""The memory that a block and each of its transactions take beyond their content."""


@dataclass(slots=True)
class DecodedBlocks:
    """A bounded cache of blocks. Called from the event loop and from threads.

    The oldest are evicted first, and decoded again if they are needed after all. Blocks that are
    never committed leave in the same way.
    """

    _lock: threading.Lock = field(default_factory=threading.Lock)
    _blocks: OrderedDict[bytes, tuple[Block, int]] = field(default_factory=OrderedDict)
    """Each with its size, by the entry's hash, which covers its term, kind and payload."""
    _bytes: int = 0

    def get(self, entry: Entry) -> Block:
        """Returns an entry's block, and keeps it for later."""
        with self._lock:
            if entry.hash in self._blocks:
                return self._blocks[entry.hash][0]
        block = Block.of(entry)  # outside the lock: a large payload takes long
        size = _BLOCK_BYTES + len(entry.payload) + _TRANSACTION_BYTES * len(block.body.transactions)
        with self._lock:
            self._remove(entry.hash)  # another thread may have decoded it meanwhile
            self._blocks[entry.hash] = (block, size)
            self._bytes += size
            while self._bytes > _BYTES_MAX:
                self._remove(next(iter(self._blocks)))
        return block

    def pop(self, entry: Entry) -> Block:
        """Returns an entry's block for execution, and releases it."""
        with self._lock:
            block = self._remove(entry.hash)
        return block or Block.of(entry)

    def _remove(self, entry_hash: bytes) -> Block | None:
        block, size = self._blocks.pop(entry_hash, (None, 0))
        self._bytes -= size
        return block
