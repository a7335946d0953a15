"""Reads the updates of twins back from their blocks, for history and watch.

A few decoded blocks are cached, because all watchers read the same newest ones.
"""

import threading
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple, Self

from cachetools import LRUCache

from twinledger.core.ledger.block import executed_transactions
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.queries.segment_notices import may_commit_segments, segment_notices
from twinledger.core.queries.updates import updates_of
from twinledger.server.storage.chain.reader import ChainReader, StoredBlock
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import twin_service_pb2 as pb

_CACHE_BYTES: Final = 8 << 20
"""The size of the cache of recently read blocks, measured by their serialized updates."""
_BLOCK_BYTES: Final = 1 << 10
_HISTORY_BYTES: Final = 8 << 20
"""The most bytes of blocks that are read for one page of a history."""


class Sendable(NamedTuple):
    """An update, and its serialized part of a WatchResponse, which many watchers share."""

    update: pb.TwinUpdate
    raw: bytes

    @classmethod
    def of(cls, update: pb.TwinUpdate) -> Self:
        """Renders an update."""
        return cls(update, pb.WatchResponse(updates=[update]).SerializeToString())


@dataclass(slots=True)
class Updates:
    """Reads updates from blocks, in any thread."""

    chain: ChainStore
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _cache: "LRUCache[int, tuple[Sendable, ...]]" = field(
        default_factory=lambda: LRUCache(_CACHE_BYTES, _size)
    )

    def of_block(self, height: int) -> tuple[Sendable, ...]:
        """Returns a block's updates and its notices of segments, in chain order."""
        with self._lock:
            if height in self._cache:
                return self._cache[height]
        updates = tuple(map(Sendable.of, _with_notices(self.chain.block(height))))
        if _size(updates) <= self._cache.maxsize:
            with self._lock:
                self._cache[height] = updates
        return updates

    def history(
        self, state: ChainReader, twin_id: TwinId, after_version: int, limit: int
    ) -> list[pb.TwinUpdate]:
        """Returns a twin's updates with greater versions, versions ascending.

        At most `limit`, and fewer where the blocks that hold them are large.
        """
        updates = list[pb.TwinUpdate]()
        read_bytes = 0
        locations = state.updates(twin_id, after_version, limit)
        for height, group in groupby(locations, attrgetter("height")):
            if read_bytes > _HISTORY_BYTES:
                break
            block = self.chain.block(height)
            in_block = list(group)
            read_bytes += len(block.payload) + sum(map(len, block.receipts))
            wanted = {location.version for location in in_block}
            updates += [
                update
                for update in stored_updates(
                    block, {location.transaction_index for location in in_block}
                )
                if update.twin_id == twin_id and update.version in wanted
            ]
        return updates


def _with_notices(block: StoredBlock) -> list[pb.TwinUpdate]:
    updates = [*stored_updates(block)]
    if indexes := [at for at, raw in enumerate(block.receipts) if may_commit_segments(raw)]:
        transactions = executed_transactions(block.payload, len(block.receipts))
        header = BlockHeader.decode(block.header)
        for at in indexes:
            updates += segment_notices(
                transactions[at], Receipt.decode(block.receipts[at]), header, at
            )
        updates.sort(key=attrgetter("origin.cursor.index"))
    return updates


def _size(updates: Iterable[Sendable]) -> int:
    """Returns the approximate memory that a block's cached updates take."""
    return _BLOCK_BYTES + sum(len(update.raw) for update in updates)


def stored_updates(
    block: StoredBlock, indexes: Container[int] | None = None
) -> Iterator[pb.TwinUpdate]:
    """Yields the updates of a stored block's transactions (all, or `indexes`) in chain order."""
    transactions = executed_transactions(block.payload, len(block.receipts))
    return updates_of(BlockHeader.decode(block.header), transactions, block.receipts, indexes)
