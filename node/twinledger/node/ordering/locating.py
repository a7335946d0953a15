"""Finds out which of many transactions are on the ledger already, without holding the event loop.

Each read of the disk hands the interpreter to another thread. On a busy node the loop would wait a
millisecond or two for every transaction, and a leader whose turns are that long is replaced. So a
thread reads, and the blocks that are executed meanwhile are added to its answer.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable, Iterable, Sequence
from contextlib import asynccontextmanager, nullcontext

from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.preparation import MAX_INLINE
from twinledger.node.ordering.turns import Line
from twinledger.storage.chain.reader import ChainReader
from twinledger.storage.chain.records import Location

Locations = dict[TransactionId, Location]


class Locating:
    """The lookups that are in use. Used by the event loop only."""

    def __init__(self, chain: ChainReader) -> None:
        """Has no lookup open yet."""
        self._chain = chain
        self._clients = Line(2)  # leaves threads for peers and for other work
        self._open: dict[object, tuple[set[TransactionId], Locations]] = {}

    @asynccontextmanager
    async def following(
        self, transaction_ids: Sequence[TransactionId], party: Hashable = None
    ) -> AsyncIterator[Locations]:
        """Yields the locations of those that are in blocks, and keeps them current while entered.

        A few are read at once. Otherwise a client's `party` waits for its turn; a peer has none.
        """
        key, locations = object(), Locations()
        self._open[key] = set(transaction_ids), locations
        try:
            if len(transaction_ids) <= MAX_INLINE:
                locations.update(self._read(transaction_ids))
            else:
                async with nullcontext() if party is None else self._clients.turn(party):
                    locations.update(await asyncio.to_thread(self._read, transaction_ids))
            yield locations
        finally:
            del self._open[key]

    def executed(self, height: int, consumed: Iterable[tuple[TransactionId, int]]) -> None:
        """Adds a stored block's transactions to the tables, before any of them is settled."""
        if self._open:
            indexes = dict(consumed)
            in_block = set(indexes)
            for wanted, locations in self._open.values():
                for each in wanted & in_block:
                    locations[each] = Location(height, indexes[each])

    def _read(self, transaction_ids: Sequence[TransactionId]) -> Locations:
        return {
            each: location for each in transaction_ids if (location := self._chain.location(each))
        }
