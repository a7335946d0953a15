"""Sends the day's readings to the ledger, as the gateways of a real network would.

A gateway sends its next reading only when the previous one is in a block, so every twin's history
is in time order even if readings are lost and resent. Together the gateways keep the stream full.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Mapping
from dataclasses import dataclass

from twinledger.client import Identity, Ledger, SignedTransaction, TransactionReceipt
from twinledger.demos.water.scenario import Reading

WINDOW = 256
"""The maximum number of transactions in flight."""

TIMEOUT_SECONDS = 120.0
"""How long one reading is tried: longer than any election, and within its signature's lifetime."""


@dataclass(frozen=True, slots=True)
class Delivered:
    """A reading that is in a block."""

    reading: Reading
    receipt: TransactionReceipt


class Delivery:
    """One run of readings through one client."""

    def __init__(self, ledger: Ledger, keys: Mapping[str, Identity]) -> None:
        """`keys` holds every gateway's identity by its full name."""
        self._ledger = ledger
        self._keys = keys
        self._in_flight: dict[bytes, Reading] = {}
        self._free: dict[str, asyncio.Event] = {}

    async def run(self, readings: AsyncIterable[Reading]) -> AsyncIterator[Delivered]:
        """Sends readings in their order and yields each with its receipt, in any order.

        Raises:
            LedgerError: A reading had no effect, or its outcome is not known.
        """
        outcomes = self._ledger.submit_many(
            self._signed_in_turn(readings), window=WINDOW, timeout_seconds=TIMEOUT_SECONDS
        )
        async for outcome in outcomes:
            reading = self._in_flight.pop(outcome.transaction.id)
            self._turn(reading).set()
            yield Delivered(reading, outcome.receipt)

    async def _signed_in_turn(
        self, readings: AsyncIterable[Reading]
    ) -> AsyncIterator[SignedTransaction]:
        async for reading in readings:
            turn = self._turn(reading)
            await turn.wait()
            turn.clear()
            author = self._keys[reading.gateway.identity]
            transaction = self._ledger.sign(*reading.operations, authors=[author])
            self._in_flight[transaction.id] = reading
            yield transaction

    def _turn(self, reading: Reading) -> asyncio.Event:
        """Returns the event that is set while the reading's gateway has nothing in flight."""
        name = reading.gateway.name
        if name not in self._free:
            self._free[name] = asyncio.Event()
            self._free[name].set()
        return self._free[name]
