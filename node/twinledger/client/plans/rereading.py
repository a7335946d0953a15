"""Reads a twin and tries a write again when another write changed the twin in between."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

from twinledger.client.connection.failures import Rejected
from twinledger.core.ledger.errors import Code, LedgerError

ATTEMPTS_MAX: Final = 8


async def until_current[Basis, Result](
    basis: Basis,
    attempt: Callable[[Basis], Awaitable[Result]],
    renew: Callable[[Basis, Rejected], Awaitable[Basis]],
    advice: str,
) -> Result:
    """Attempts a write. After a rejection `renew` reads again, or raises if that cannot help.

    The last VERSION_MISMATCH gets the `advice`.
    """
    attempts_left = ATTEMPTS_MAX
    while True:
        try:
            return await attempt(basis)
        except Rejected as rejection:
            if not (attempts_left := attempts_left - 1):
                if rejection.code is Code.VERSION_MISMATCH:
                    rejection.detail += f". {advice}"
                raise
            basis = await renew(basis, rejection)


@asynccontextmanager
async def in_turn(lock: asyncio.Lock, seconds: float, late: LedgerError) -> AsyncIterator[None]:
    """Keeps the writes of one process from outdating each other's reads, or raises `late`."""
    try:
        async with asyncio.timeout(seconds):
            await lock.acquire()
    except TimeoutError:
        raise late from None
    try:
        yield
    finally:
        lock.release()
