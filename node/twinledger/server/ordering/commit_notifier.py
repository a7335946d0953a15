"""Notifies waiting callers when blocks are executed and when they are certified.

Submitters wait for the outcome of a transaction. Readers wait for a height to be executed or
certified.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId


@dataclass(slots=True)
class CommitNotifier[Outcome]:
    """The waiting callers, on the event loop. `Outcome` is the result that a submitter gets."""

    height: int
    certified_height: int = -1
    """The height of the newest certificate; -1 while there is none."""
    certificate_wanted: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a caller begins to wait for a certificate, and cleared by the signer of heads."""
    _certifiable: dict[int, list[Callable[[], None]]] = field(default_factory=dict)
    _advanced: asyncio.Event = field(default_factory=asyncio.Event)
    _waiters: dict[TransactionId, list[Callable[[Outcome], None]]] = field(default_factory=dict)
    _closed: bool = False

    def subscribe(self, transaction_id: TransactionId, callback: Callable[[Outcome], None]) -> None:
        """Registers `callback` to be called once, when the transaction is settled."""
        self._waiters.setdefault(transaction_id, []).append(callback)

    def unsubscribe(
        self, transaction_id: TransactionId, callback: Callable[[Outcome], None]
    ) -> None:
        """Removes a subscription, for example because the client went away."""
        waiting = self._waiters.get(transaction_id, [])
        if callback in waiting:
            waiting.remove(callback)
            if not waiting:
                del self._waiters[transaction_id]

    def is_awaited(self, transaction_id: TransactionId) -> bool:
        """Returns whether anybody waits for this transaction here."""
        return transaction_id in self._waiters

    @property
    def awaited(self) -> int:
        """The number of transactions and certificates that callers wait for here."""
        return len(self._waiters) + sum(len(callbacks) for callbacks in self._certifiable.values())

    def settle(self, transaction_id: TransactionId, outcome: Outcome) -> None:
        """Passes the outcome to everyone who waits for this transaction."""
        for callback in self._waiters.pop(transaction_id, ()):
            callback(outcome)

    def advance(self, height: int) -> None:
        """Wakes everyone who waits for this height or a lower one to be executed."""
        self.height = height
        self._wake()

    def certify(self, height: int) -> None:
        """Notifies everyone who waits for this height or a lower one to be certified."""
        if height <= self.certified_height:
            return
        self.certified_height = height
        for waited in [
            waiting_height for waiting_height in self._certifiable if waiting_height <= height
        ]:
            for callback in self._certifiable.pop(waited):
                callback()

    def when_certified(self, height: int, callback: Callable[[], None]) -> None:
        """Registers `callback` to be called once, when this uncertified height is certified."""
        self._certifiable.setdefault(height, []).append(callback)
        self.certificate_wanted.set()

    def forget_certified(self, height: int, callback: Callable[[], None]) -> None:
        """Removes a callback of `when_certified`, for example because the client went away."""
        waiting = self._certifiable.get(height, [])
        if callback in waiting:
            waiting.remove(callback)
            if not waiting:
                del self._certifiable[height]

    async def certified(self, height: int, *, hurry: bool = True) -> None:
        """Waits until this height is certified. Only the caller's own deadline bounds the wait.

        A stream of all blocks does not `hurry` the witnesses, or they could never pause.
        """
        if height <= self.certified_height:
            return
        reached = asyncio.Event()
        self._certifiable.setdefault(height, []).append(reached.set)
        if hurry:
            self.certificate_wanted.set()
        try:
            await reached.wait()
        finally:
            self.forget_certified(height, reached.set)

    def close(self) -> None:
        """Wakes the callers of `reached` for the last time: the node is stopping."""
        self._closed = True
        self._wake()

    def _wake(self) -> None:
        self._advanced.set()
        self._advanced = asyncio.Event()

    async def reached(self, height: int) -> None:
        """Waits until this height has been executed.

        Raises:
            LedgerError: STOPPING.
        """
        while self.height < height:
            if self._closed:
                raise LedgerError(Code.STOPPING, "this node is shutting down")
            await self._advanced.wait()

    async def reached_within(self, height: int, timeout_seconds: float) -> None:
        """Waits as `reached` does, but raises HEIGHT_NOT_REACHED after `timeout_seconds`."""
        try:
            async with asyncio.timeout(timeout_seconds):
                await self.reached(height)
        except TimeoutError:
            detail = f"it has executed {self.height} of {height}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail) from None
