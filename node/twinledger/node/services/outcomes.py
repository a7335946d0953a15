"""Collects the outcomes of the transactions of one call.

A call may carry one transaction or an endless stream. Both are handled alike: each transaction has
a sequence number and an outcome, and outcomes are delivered in the order they become known.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Self

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.feed import Feed
from twinledger.node.ordering.submission import (
    Outcome,
    Settled,
    Submission,
    SubmissionStatus,
    Waiting,
)
from twinledger.node.ordering.turns import PIECE, Account
from twinledger.storage.chain.records import Location
from twinledger.v1 import ledger_service_pb2 as pb

Settle = Callable[[Sequence[Location]], Awaitable[Sequence[Settled]]]
"""Reads the outcomes of transactions from their blocks."""

Result = tuple[int, TransactionId, SubmissionStatus | LedgerError]
"""A sequence number, the transaction's id (empty if the bytes did not parse), and its status."""


class Outcomes:
    """Collects the outcomes of one call's transactions; forgets them when the call ends."""

    def __init__(self, feed: Feed[Outcome], settle: Settle, caller: Account) -> None:
        self._feed = feed
        self._settle = settle
        self._caller = caller
        self._subscribed: dict[int, tuple[TransactionId, Callable[[Outcome], None]]] = {}
        self._certifying: dict[int, tuple[int, Callable[[], None]]] = {}
        self._results: list[Result] = []
        self._changed = asyncio.Event()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        for transaction_id, notify in self._subscribed.values():
            self._feed.unsubscribe(transaction_id, notify)
        for height, certified in self._certifying.values():
            self._feed.forget_certified(height, certified)

    async def submit(
        self, submission: Submission, raws: Sequence[bytes], first: int, wait_for: int
    ) -> None:
        """Submits transactions whose sequence numbers begin at `first`."""
        if len(raws) <= PIECE:
            await self._submit_some(submission, raws, first, wait_for)
            return
        with submission.preparing(raws, self._caller):
            for begin in range(0, len(raws), PIECE):
                piece = raws[begin : begin + PIECE]
                await self._submit_some(submission, piece, first + begin, wait_for)
                await asyncio.sleep(0)

    async def _submit_some(
        self, submission: Submission, raws: Sequence[bytes], first: int, wait_for: int
    ) -> None:
        in_blocks = list[tuple[int, TransactionId, Location]]()
        statuses = await submission.submit(raws, self._caller)
        for sequence, (transaction_id, status) in enumerate(statuses, first):
            if isinstance(status, Location):
                in_blocks.append((sequence, transaction_id, status))
            elif isinstance(status, Waiting) and wait_for != pb.WAIT_FOR_NONE:
                self._subscribe(sequence, transaction_id, wait_for)
            else:
                self._deliver((sequence, transaction_id, status), wait_for)
        if in_blocks:
            try:
                outcomes = await self._settle([location for _, _, location in in_blocks])
            except LedgerError as error:
                # They are in a block, so this must not look like their refusal.
                raise LedgerError(
                    Code.OUTCOME_UNKNOWN, error.summary, error.retry_after_us
                ) from error
            for (sequence, transaction_id, _), settled in zip(in_blocks, outcomes, strict=True):
                self._deliver((sequence, transaction_id, settled), wait_for)
        if self._results:
            self._changed.set()

    def refuse(self, first: int, count: int, error: LedgerError) -> None:
        """Records that transactions were refused without being parsed."""
        unread = TransactionId(b"")
        self._results += [(sequence, unread, error) for sequence in range(first, first + count)]
        self._changed.set()

    async def next(self) -> Result:
        """Waits for the next outcome and returns it."""
        while not self._results:
            self._changed.clear()
            await self._changed.wait()
        return self._results.pop(0)

    async def batch(self, reader: "asyncio.Task[None]") -> list[Result] | None:
        """Returns between one and PIECE outcomes, or None when there will be no more.

        More can come while `reader` runs or a transaction is pending.
        """
        while not self._results:
            if reader.done() and (not self._waiting or reader.exception()):
                return None
            self._changed.clear()
            await self._changed.wait()
        known, self._results = self._results[:PIECE], self._results[PIECE:]
        self._changed.set()
        return known

    async def room(self, most: int) -> None:
        """Waits until fewer than `most` transactions are pending or have undelivered outcomes."""
        while self._waiting + len(self._results) >= most:
            self._changed.clear()
            await self._changed.wait()

    def wake(self, _: object) -> None:
        """Wakes the waiters, because the task that reads transactions has ended."""
        self._changed.set()

    @property
    def _waiting(self) -> int:
        return len(self._subscribed) + len(self._certifying)

    def _deliver(self, result: Result, wait_for: int) -> None:
        """Delivers an outcome, after its certification if the caller asked for that."""
        sequence, _, outcome = result
        certified = self._feed.certified_height
        if (
            wait_for != pb.WAIT_FOR_CERTIFIED
            or not isinstance(outcome, Settled)
            or outcome.height <= certified
        ):
            self._results.append(result)
            return

        def notify() -> None:
            del self._certifying[sequence]
            self._results.append(result)
            self._changed.set()

        self._certifying[sequence] = outcome.height, notify
        self._feed.when_certified(outcome.height, notify)

    def _subscribe(self, sequence: int, transaction_id: TransactionId, wait_for: int) -> None:
        def notify(outcome: Outcome) -> None:
            del self._subscribed[sequence]
            self._deliver((sequence, transaction_id, outcome), wait_for)
            self._changed.set()

        self._subscribed[sequence] = (transaction_id, notify)
        self._feed.subscribe(transaction_id, notify)
