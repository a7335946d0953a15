"""Sends readings to the ledger, as the gateways of a real network would.

A gateway sends its next reading only when the previous one is in a block, so every twin's history
is in time order even if readings are lost and resent. Together the gateways keep the stream full.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping

from twinledger.client import Identity, Ledger, SignedTransaction
from twinledger.demos.water.scenario import Reading


async def deliver(
    ledger: Ledger, keys: Mapping[str, Identity], readings: Iterable[Reading]
) -> AsyncIterator[bytes]:
    """Sends readings in their order, and yields the id of each transaction that is acknowledged.

    Raises:
        LedgerError: A reading had no effect, or its outcome is not known.
    """
    turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
    in_flight: dict[bytes, asyncio.Lock] = {}

    async def signed_in_turn() -> AsyncIterator[SignedTransaction]:
        for reading in readings:
            author = reading.gateway.identity
            await turns[author].acquire()
            transaction = ledger.sign(*reading.operations, authors=[keys[author]])
            in_flight[transaction.id] = turns[author]
            yield transaction

    async for outcome in ledger.submit_many(signed_in_turn()):
        in_flight.pop(outcome.transaction.id).release()
        yield outcome.receipt.transaction_id
