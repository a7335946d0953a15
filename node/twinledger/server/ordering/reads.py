"""Linearizable reads: the height from which a read sees everything acknowledged before it began.

The core confirms with a majority that its leader still led after the request was made (ReadIndex,
dissertation section 6.4). Reads that arrive while a request is in flight join the next one, never
the running one, whose round may have begun before they did.
"""

import asyncio
import os
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import ConsensusError, Index, ReadsFull
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.ordering.replica import Replica
from twinledger.server.peers.bounds import READ_CONTEXT_BYTES

_RETRY_AFTER_US: Final = 100_000
_ANSWER_S: Final = 2.0
"""The request or its response may be lost between two nodes; after this time the read fails."""


@dataclass(slots=True)
class ReadHeights:
    """Sends ReadIndex requests to the core, and hands the results to the waiting reads."""

    replica: Replica
    _pending: dict[bytes, "asyncio.Future[int | None]"] = field(default_factory=dict)
    _next: "asyncio.Task[int] | None" = None
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held by the request in flight: each costs the leader a heartbeat round with all nodes."""

    async def height(self) -> int:
        """Returns the height from which a read that begins now may be served.

        Raises:
            LedgerError: NO_LEADER if there is no leader, the leader changed, or no majority
                confirmed it in time; OVERLOADED if too many reads are pending.
        """
        if self._next is None:
            self._next = asyncio.create_task(self._ask())
            # Retrieve the exception, because all callers may have gone away.
            self._next.add_done_callback(lambda task: task.cancelled() or task.exception())
        asking = self._next
        await asyncio.wait([asking])  # `shield` logs what it raises after a cancellation
        return asking.result()

    def answered(self, context: bytes, index: Index | None) -> None:
        """Called with the core's answer; `index` is None if the read was aborted."""
        future = self._pending.pop(context, None)
        if future is not None and not future.done():
            future.set_result(index)

    async def _ask(self) -> int:
        # Wait one turn of the event loop, so that all reads of this turn share the request.
        await asyncio.sleep(0)
        async with self._turn:
            self._next = None
            return await self._ask_core()

    async def _ask_core(self) -> int:
        context = os.urandom(READ_CONTEXT_BYTES)
        future: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
        leadership = self.replica.leadership
        self._pending[context] = future
        try:
            self.replica.read_index(context)
            height = await asyncio.wait_for(future, _ANSWER_S)
        except ReadsFull as error:
            raise _retryable(Code.OVERLOADED, str(error)) from error
        except ConsensusError as error:
            raise _retryable(Code.NO_LEADER, "this node knows of none") from error
        except TimeoutError:
            height = None
        finally:
            self._pending.pop(context, None)
        if height is not None:
            return height
        if leadership is None or self.replica.leadership != leadership:
            raise _retryable(Code.NO_LEADER, "the leader changed while it was asked")
        raise _retryable(
            Code.NO_LEADER, f"no majority confirmed in time that {leadership[1]} leads"
        )


def _retryable(code: Code, detail: str) -> LedgerError:
    return LedgerError(code, detail, retry_after_us=_RETRY_AFTER_US)
