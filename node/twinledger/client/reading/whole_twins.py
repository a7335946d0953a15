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
from twinledger.client.reading.twin_requests import matches
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

READ_AHEAD: Final = 32
"""The most twins that are being read, or wait for the caller. They share their round trips."""


async def whole_twins(reads: Reads, request: ListTwinsRequest) -> AsyncGenerator[Twin, None]:
    """Yields the twins of a list in its order, with their properties and relationships."""
    reading = deque[asyncio.Task[Twin | None]]()
    try:
        async with aclosing(reads.summaries(request)) as summaries:
            async for summary in summaries:
                reading.append(asyncio.create_task(_if_listed(reads, summary.id, request)))
                if len(reading) == READ_AHEAD and (twin := await reading.popleft()):
                    yield twin
        while reading:
            if twin := await reading.popleft():
                yield twin
    finally:
        await cancel_and_wait(*reading)


async def _if_listed(reads: Reads, twin_id: str, request: ListTwinsRequest) -> Twin | None:
    """Returns a twin, or None if it was hidden or stopped matching since its page was read."""
    with suppress_codes(Code.TWIN_NOT_FOUND):
        if matches(twin := await reads.twin(twin_id, None), request):
            return twin
    return None
