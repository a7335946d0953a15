"""Linearizable reads: from which height on a read sees everything acknowledged before it began.

The core confirms with a majority that its leader still led after the question was asked (the
dissertation's section 6.4, ReadIndex). Reads that come while a question is under way join the next
one, never the running one: its round may have begun before they did.
"""

import asyncio
import os
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import ConsensusError, Index, ReadsFull
from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.ordering.replica import Replica
from twinledger.node.peers.bounds import READ_CONTEXT_BYTES

_RETRY_AFTER_US: Final = 100_000
_ANSWER_S: Final = 2.0
"""The question or its answer may be lost between two nodes: then it is asked anew."""


@dataclass(slots=True)
class ReadHeights:
    """Asks the core and hands its answers to those who wait."""

    replica: Replica
    _asked: dict[bytes, "asyncio.Future[int | None]"] = field(default_factory=dict)
    _next: "asyncio.Task[int] | None" = None
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held by the question that is under way: each costs the leader a round with all others."""

    async def height(self) -> int:
        """Return the height.

        Raises:
            LedgerError: NO_LEADER when nobody leads, the leader changed, or no majority confirmed
                in time that it leads; OVERLOADED when too many reads wait for that.
        """
        if self._next is None:
            self._next = asyncio.create_task(self._ask())
            # Everybody who asked may have gone away: then nobody wants to know of a failure.
            self._next.add_done_callback(lambda task: task.cancelled() or task.exception())
        return await asyncio.shield(self._next)

    def answered(self, context: bytes, index: Index | None) -> None:
        """Take the core's answer; None when it has given up."""
        future = self._asked.pop(context, None)
        if future is not None and not future.done():
            future.set_result(index)

    async def _ask(self) -> int:
        # One turn of the event loop later: everybody who asked in this turn shares the question.
        await asyncio.sleep(0)
        async with self._turn:
            self._next = None
            return await self._ask_core()

    async def _ask_core(self) -> int:
        context = os.urandom(READ_CONTEXT_BYTES)
        future: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
        leadership = self.replica.leadership
        self._asked[context] = future
        try:
            self.replica.read_index(context)
            height = await asyncio.wait_for(future, _ANSWER_S)
        except ReadsFull as error:
            raise _not_now(Code.OVERLOADED, str(error)) from error
        except ConsensusError as error:
            raise _not_now(Code.NO_LEADER, str(error)) from error
        except TimeoutError:
            height = None
        finally:
            self._asked.pop(context, None)
        if height is not None:
            return height
        if leadership is None or self.replica.leadership != leadership:
            raise _not_now(Code.NO_LEADER, "the leader changed while it was asked")
        raise _not_now(Code.NO_LEADER, f"no majority confirmed in time that {leadership[1]} leads")


def _not_now(code: Code, detail: str) -> LedgerError:
    return LedgerError(code, detail, retry_after_us=_RETRY_AFTER_US)
