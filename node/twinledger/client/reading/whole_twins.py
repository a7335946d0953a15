"""Lists whole twins: a list names them, and each is then read as `twins.get` reads it.

So a listed twin has the same proof and hides the same parts as a single one, and no answer is
larger than one twin.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.failures import cancel_and_wait
from twinledger.client.reading.model_lists import Listing
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.ledger.errors import Code, suppress_codes

READ_AHEAD: Final = 32
"""The most twins that are being read, or wait for the caller. They share their round trips."""


async def whole_twins(reads: Reads, listing: Listing) -> AsyncGenerator[Twin, None]:
    """Yields the twins of a list in its order, with their properties and relationships."""
    reading = deque[asyncio.Task[Twin | None]]()
    try:
        async with aclosing(listing.summaries()) as summaries:
            async for summary in summaries:
                reading.append(asyncio.create_task(_if_listed(reads, summary.id, listing)))
                if len(reading) == READ_AHEAD and (twin := await reading.popleft()):
                    yield twin
        while reading:
            if twin := await reading.popleft():
                yield twin
    finally:
        await cancel_and_wait(*reading)


async def _if_listed(reads: Reads, twin_id: str, listing: Listing) -> Twin | None:
    """Returns a twin, or None if it was hidden or stopped matching since its page was read."""
    with suppress_codes(Code.TWIN_NOT_FOUND):
        if listing.matches(twin := await reads.twin(twin_id, None)):
            return twin
    return None
