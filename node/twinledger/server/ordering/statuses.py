"""What a node can say about a submitted transaction, and how it finds the block that has it."""

import asyncio
from collections.abc import AsyncIterator, Hashable, Iterable, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.receipt import Receipt, Refusal, refusals_by_index
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.proofs.building.sources import Location
from twinledger.server.ordering.fair_queue import Line
from twinledger.server.storage.chain.store import ChainStore


@dataclass(slots=True)
class Settled:
    """A transaction whose id was consumed in an executed block.

    Attributes:
        height: The block's height.
        index: The transaction's position in the block.
        block_time_us: The block's time.
        receipt: The transaction's receipt.
        refusal: This node's explanation of why it had no effect; None if it was committed.
        rule_refusals: Its explanations of a committed one's RULE_FAILED and APPROVAL_DEFERRED.
    """

    height: int
    index: int
    block_time_us: int
    receipt: Receipt
    refusal: Refusal | None
    rule_refusals: Sequence[Refusal] = ()

    @classmethod
    def of(
        cls, height: int, index: int, time_us: int, raw: bytes, refusals: Sequence[Refusal]
    ) -> Settled:
        """Returns the outcome of a stored receipt and its transaction's refusals."""
        receipt = Receipt.decode(raw)
        if receipt.committed:
            return cls(height, index, time_us, receipt, None, tuple(refusals))
        return cls(height, index, time_us, receipt, refusals[0] if refusals else None)


@dataclass(frozen=True, slots=True)
class Expired:
    """Block time has passed the expiry: the transaction will never have an effect."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """Accepted, not in an executed block yet."""


Outcome = Settled | Expired | LedgerError
SubmissionStatus = Settled | Expired | Waiting
Locations = dict[TransactionId, Location]


class TransactionLocator:
    """Finds the blocks of transactions without reading the disk on the event loop.

    Each read of the disk hands the interpreter to another thread. On a busy node the loop would
    wait a millisecond or two for every transaction, and a leader whose turns are that long is
    replaced. So a thread looks up the ids that the chain's filter cannot rule out, and the blocks
    that are executed meanwhile are added to its answer. Used by the event loop only.
    """

    def __init__(self, chain: ChainStore) -> None:
        self._chain = chain
        self._clients = Line(2)  # leaves threads for peers and for other work
        self._open: dict[object, tuple[set[TransactionId], Locations]] = {}

    @asynccontextmanager
    async def following(
        self, expiries: dict[TransactionId, int], party: Hashable = None
    ) -> AsyncIterator[Locations]:
        """Yields the locations of the transactions that are in blocks, and keeps them current.

        `expiries` has the id and the expiry of each transaction to look for. A client's
        `party` waits for its turn at the disk; a peer has none.
        """
        key = object()
        locations = Locations()
        self._open[key] = set(expiries), locations
        try:
            may_hold = self._chain.may_hold
            possible = [
                transaction_id
                for transaction_id, expires_at_us in expiries.items()
                if may_hold(transaction_id, expires_at_us)
            ]
            if possible:
                async with nullcontext() if party is None else self._clients.turn(party):
                    locations.update(await asyncio.to_thread(self._chain.locations, possible))
            yield locations
        finally:
            del self._open[key]

    def executed(self, height: int, consumed: Iterable[tuple[TransactionId, int]]) -> None:
        """Adds a stored block's transactions to the open lookups, before any of them is settled."""
        if self._open:
            indexes = dict(consumed)
            in_block = set(indexes)
            for wanted, locations in self._open.values():
                for transaction_id in wanted & in_block:
                    locations[transaction_id] = Location(height, indexes[transaction_id])


def settled(chain: ChainStore, locations: Sequence[Location]) -> list[Settled]:
    """Returns the outcomes of the transactions at these locations, which may be in any order.

    It reads all receipts of each block involved, so it is not for the event loop.
    """
    outcomes = dict[Location, Settled]()
    with chain.snapshot() as state:
        for height, group in groupby(sorted(set(locations)), attrgetter("height")):
            receipts, refused = state.outcomes(height)
            refusals = refusals_by_index(refused)
            time_us = state.header(height).time_us
            for location in group:
                index = location.transaction_index
                reasons = refusals.get(index, ())
                outcomes[location] = Settled.of(height, index, time_us, receipts[index], reasons)
    return [outcomes[location] for location in locations]
