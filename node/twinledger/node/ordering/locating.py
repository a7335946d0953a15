"""Finds out which of many transactions are on the ledger already, without holding the event loop.

Each read of the disk hands the interpreter to another thread. On a busy node the loop would wait a
millisecond or two for every transaction, and a leader whose turns are that long is replaced. So a
thread reads, and the blocks that are executed meanwhile are added to its answer.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext

from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.preparation import MAX_INLINE
from twinledger.storage.chain.reader import ChainReader
from twinledger.storage.chain.records import Location

Locations = dict[TransactionId, Location]


class Locating:
    """The lookups that are in use. Used by the event loop only."""

    def __init__(self, chain: ChainReader) -> None:
        """Has no lookup open yet."""
        self._chain = chain
        self._clients = asyncio.Semaphore(2)  # leaves threads for peers and for other work
        self._open: dict[object, Locations] = {}

    @contextmanager
    def following(self) -> Iterator[Locations]:
        """Yields a table that gains the transactions of each executed block, while entered."""
        key = object()
        self._open[key] = {}
        try:
            yield self._open[key]
        finally:
            del self._open[key]

    def executed(self, height: int, consumed: Iterable[tuple[TransactionId, int]]) -> None:
        """Adds a stored block's transactions to the tables, before any of them is settled."""
        if self._open:
            new = {each: Location(height, index) for each, index in consumed}
            for locations in self._open.values():
                locations.update(new)

    async def read(
        self, transaction_ids: Sequence[TransactionId], *, of_peer: bool = False
    ) -> Locations:
        """Returns the locations of those that are in stored blocks. A few are read at once."""
        if len(transaction_ids) <= MAX_INLINE:
            return self._read(transaction_ids)
        async with nullcontext() if of_peer else self._clients:
            return await asyncio.to_thread(self._read, transaction_ids)

    def _read(self, transaction_ids: Sequence[TransactionId]) -> Locations:
        return {
            each: location for each in transaction_ids if (location := self._chain.location(each))
        }
