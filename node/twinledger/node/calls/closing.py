"""Ends a call from outside, with an error that its client is told."""

import asyncio
from collections.abc import Awaitable, Coroutine
from dataclasses import dataclass, field
from typing import TypeVar

from twinledger.ledger.errors import LedgerError

Result = TypeVar("Result")


@dataclass(slots=True, eq=False)
class Closable:
    """A call that can be closed while it waits."""

    closed_by: LedgerError | None = field(default=None, init=False)
    _waiting: asyncio.Timeout | None = field(default=None, init=False)

    def close(self, error: LedgerError) -> None:
        """End it now, with this error; one that is closed already stays as it is."""
        if self.closed_by is not None:
            return
        self.closed_by = error
        if self._waiting is not None:
            self._waiting.reschedule(asyncio.get_running_loop().time())

    async def until_closed(self, work: Awaitable[Result]) -> Result:
        """Await what the call waits for, and nothing that sends an answer.

        To cut off an answer half sent would end the call without telling the other side.

        Raises:
            LedgerError: it was closed.
        """
        if self.closed_by is not None:
            if isinstance(work, Coroutine):
                work.close()
            raise self.closed_by
        try:
            async with asyncio.timeout(None) as self._waiting:
                return await work
        except TimeoutError:
            if self.closed_by is None:
                raise
            raise self.closed_by from None
        finally:
            self._waiting = None
