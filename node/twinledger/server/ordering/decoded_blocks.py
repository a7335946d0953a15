"""Decoded blocks, kept from an entry's arrival until its execution so that each is decoded once.

A follower needs a block three times: to start verifying its signatures, to compare its time with
the clock, and to execute it. The consensus core carries only the payload's bytes in between.
"""

import threading
from operator import attrgetter
from typing import Final, NamedTuple

from cachetools import FIFOCache

from twinledger.consensus import Entry
from twinledger.core.execution.results import Block

_BYTES_MAX: Final = 32 << 20
_BLOCK_BYTES: Final = 512
_TRANSACTION_BYTES: Final = 48
"""The memory that a block and each of its transactions take beyond their content."""


class _Kept(NamedTuple):
    block: Block
    size: int


class DecodedBlocks:
    """A bounded cache of blocks. Called from the event loop and from threads.

    The oldest are evicted first, and decoded again if they are needed after all. Blocks that are
    never committed leave in the same way.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._blocks: FIFOCache[bytes, _Kept] = FIFOCache(_BYTES_MAX, attrgetter("size"))
        """By the entry's hash, which covers its term, kind and payload."""

    def get(self, entry: Entry) -> Block:
        """Returns an entry's block, and keeps it for later."""
        with self._lock:
            if entry.hash in self._blocks:
                return self._blocks[entry.hash].block
        block = Block.of(entry)  # outside the lock: a large payload takes long
        size = _BLOCK_BYTES + len(entry.payload) + _TRANSACTION_BYTES * len(block.body.transactions)
        if size <= self._blocks.maxsize:
            with self._lock:
                self._blocks[entry.hash] = _Kept(block, size)
        return block

    def pop(self, entry: Entry) -> Block:
        """Returns an entry's block for execution, and releases it."""
        with self._lock:
            kept = self._blocks.pop(entry.hash, None)
        return kept.block if kept else Block.of(entry)
